"""Recognises applications that use one of the frameworks Micronaut, Helidon, Ktor and Grails. Their configuration files
look like the files of Quarkus. But these frameworks select profiles (variants of the configuration, such as `prod`) by
their own rules, which `interpretations` approximates.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping, Sequence
from typing import Final, NamedTuple

from tidegate.config.clients.properties import java_options
from tidegate.config.frameworks.command_line import assignments

MICRONAUT: Final = "Micronaut"
HELIDON: Final = "Helidon"

_NAMES: Final = "micronaut|helidon|ktor|grails"
_KEY: Final = re.compile(
    rf"""^["']?({_NAMES})["']?[ \t]*[.:]|^[ \t]+({_NAMES})\.[^\s:=]*[ \t]*=|connector[.:= \t]+(helidon)-kafka""",
    re.MULTILINE,
)
_VARIABLE: Final = re.compile(
    r"(micronaut)[._](?:environments|config[._]files|env[._]deduction|application[._]name)"
    r"|(helidon)[._]config[._]profile|(ktor|grails)[._]env",
    re.IGNORECASE,
)
"""Matches the environment variables and options that identify a framework. The prefix alone is not enough, because
SDKMAN sets `MICRONAUT_HOME` for all projects of a developer.
"""
_SELECTS_PROFILES: Final = re.compile(r".*[._](environments|profile|env)", re.IGNORECASE)
_GENERIC_OF_HELIDON: Final = re.compile(r"(?i:mp[._]config[._]profile)|config\.profile")
_GOAL: Final = re.compile(r"(?<!\S)mn:run(?!\S)")


class OtherFramework(NamedTuple):
    """A detected framework (Micronaut, Helidon, Ktor or Grails), with the settings that select the application's
    profiles and configuration files.

    Attributes:
        selections: the value of each environment variable and option that selects the framework's profiles. Each value
            is a comma-separated list of names.
        generic_selections: the values of variables and options that select profiles but do not identify the framework,
            such as `mp.config.profile`.
        file_lists: for each variable and option that names additional configuration files, the list of those files. A
            later file overrides an earlier one.
        is_certain: a key in the files shows Micronaut, and no option selects other profiles or files than the
            environment variables do. A start script might not pass an option on to the application.
    """

    name: str
    selections: tuple[str, ...]
    generic_selections: tuple[str, ...]
    file_lists: tuple[tuple[str, ...], ...]
    is_certain: bool


def find_other_framework(
    texts: Iterable[str], environment: Mapping[str, str], command: Sequence[str], *, needs_key: bool
) -> OtherFramework | None:
    """Detect whether the application uses Micronaut, Helidon, Ktor or Grails. Return the detected framework, or None.
    The function searches the configuration files (`texts`), the environment variables and the command line.

    Args:
        needs_key: only a key in the files can identify the framework. Set this if the files suggest Quarkus, because a
            variable is then more likely meant for another project.
    """
    settings = [
        *environment.items(),
        *((each.key, each.value) for each in java_options(environment)),
        *((each.key, each.value) for each in assignments(command)),
    ]
    variables = [(found, value) for key, value in settings if (found := _VARIABLE.fullmatch(key))]
    names = [_name(found) for found in map(_KEY.search, texts) if found]
    shows_micronaut = names[:1] == [MICRONAUT]
    if not needs_key:
        names += [_name(found) for found, _ in variables]
        names += [MICRONAUT] if _GOAL.search(" ".join(command)) else []
    if not names:
        return None
    own = [(found[0], value) for found, value in variables if _name(found) == names[0]]
    selections = tuple(value for key, value in own if _SELECTS_PROFILES.fullmatch(key))
    generic = tuple(value for key, value in settings if names[0] == HELIDON and _GENERIC_OF_HELIDON.fullmatch(key))
    file_lists = tuple(_files(value) for key, value in own if key.lower().endswith("files"))
    chosen = [(key, value) for key, value in own if _SELECTS_PROFILES.fullmatch(key) or key.lower().endswith("files")]
    is_certain = shows_micronaut and all(environment.get(key.upper().replace(".", "_")) == text for key, text in chosen)
    return OtherFramework(names[0], selections, generic, file_lists, is_certain)


def _files(value: str) -> tuple[str, ...]:
    return tuple(re.sub("^file:(//)?", "", name.strip()) for name in value.split(",") if name.strip())


def _name(found: re.Match[str]) -> str:
    return "".join(found.groups("")).title()
