"""Recognises a Quarkus project by its Maven or Gradle build file.

An application's configuration may have only `kafka.*` keys, which show no framework.
"""

from __future__ import annotations

import contextlib
import re
from pathlib import Path
from typing import Final, NamedTuple

from tidegate.config.faults import ConfigError
from tidegate.config.files import read_unmarked, with_newlines


class _Syntax(NamedTuple):
    comment: re.Pattern[str]
    quarkus_plugin: re.Pattern[str]


_MAVEN: Final = _Syntax(
    re.compile(r"<!--.*?(?:-->|\Z)", re.DOTALL), re.compile(r"<artifactId>\s*quarkus-maven-plugin\s*<")
)
_GRADLE: Final = _Syntax(
    re.compile(r"//[^\n]*|/\*.*?(?:\*/|\Z)", re.DOTALL),
    re.compile(r"""\bid[ (]+["']io\.quarkus["'](?![^\n]{0,100}\bapply\b)"""),
)
_BUILD_FILES: Final = {"pom.xml": _MAVEN, "build.gradle": _GRADLE, "build.gradle.kts": _GRADLE}


def is_built_with_quarkus(file: Path) -> bool:
    """Return whether the configuration file lies in `src/main/resources` of a project that has Quarkus's build plugin.

    A dependency is not enough, because other applications use some of Quarkus's libraries too.
    """
    folder = file.parent.resolve()
    if folder.parts[-3:] != ("src", "main", "resources"):
        return False
    for name, syntax in _BUILD_FILES.items():
        if not (build_file := folder.parents[2] / name).is_file():
            continue
        with contextlib.suppress(ConfigError):
            text = with_newlines(read_unmarked(build_file).decode("latin-1"))
            if syntax.quarkus_plugin.search(syntax.comment.sub("", text)):
                return True
    return False
