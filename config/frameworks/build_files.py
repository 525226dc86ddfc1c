"""Recognises a Quarkus project by its Maven or Gradle build file.

An application's configuration may have only `kafka.*` keys, which show no framework. A wrong yes could send the
application to its production cluster, so every doubt means no. Parent projects are not read.
"""

from __future__ import annotations

import re
from pathlib import Path
from typing import Final
from xml.etree import ElementTree as ET

from tidegate.config.faults import ConfigError
from tidegate.config.files import read_bytes

_GRADLE_COMMENT: Final = re.compile(rb"//[^\r\n]*|/\*.*?(?:\*/|\Z)", re.DOTALL)
_GRADLE_PLUGIN: Final = re.compile(rb"""\bid[ (]+["']io\.quarkus["']|\balias\(libs\.plugins\.(?:io\.)?quarkus\)""")
_NOT_APPLIED: Final = re.compile(rb"\bapply[ (]+false\b")


def is_built_with_quarkus(file: Path) -> bool:
    """Return whether the configuration file lies in `src/main/resources` of a project that uses Quarkus's build plugin.

    A dependency is not enough, because other applications use some of Quarkus's libraries too. If the project has
    several build files, all of them must use the plugin.
    """
    folder = file.parent.resolve()
    if folder.parts[-3:] != ("src", "main", "resources"):
        return False
    readers = {
        "pom.xml": _maven_uses_plugin,
        "build.gradle": _gradle_uses_plugin,
        "build.gradle.kts": _gradle_uses_plugin,
    }
    try:
        found = [path for name in readers if (path := folder.parents[2] / name).is_file()]
        return bool(found) and all(readers[path.name](read_bytes(path)) for path in found)
    except (ConfigError, OSError):
        return False


def _maven_uses_plugin(content: bytes) -> bool:
    try:
        project = ET.fromstring(content)  # noqa: S314 - expat limits entities, and loads no external ones
    except (ET.ParseError, ValueError, LookupError):
        return False
    return any(
        plugin.findtext("{*}artifactId", "").strip() == "quarkus-maven-plugin"
        and plugin.findtext("{*}configuration/{*}skip", "false").strip() == "false"
        for plugin in project.iterfind("{*}build/{*}plugins/{*}plugin")
    )


def _gradle_uses_plugin(content: bytes) -> bool:
    code = _GRADLE_COMMENT.sub(b"", content)
    return bool(_GRADLE_PLUGIN.search(code)) and not _NOT_APPLIED.search(code)
