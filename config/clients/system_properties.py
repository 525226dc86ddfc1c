"""Finds Java system properties (`-Dname=value`) in environment variables such as `KAFKA_OPTS`. Kafka's command-line
tools read some login settings from these properties.
"""

from __future__ import annotations

import getpass
import os
import re
import shlex
from collections.abc import Iterator, Mapping
from contextlib import suppress
from pathlib import Path
from typing import Final, NamedTuple, TypeAlias
from urllib.parse import unquote

from tidegate.config.faults import Fault

JAAS_FILE: Final = "java.security.auth.login.config"

_TUNING_VARIABLES: Final = (
    "KAFKA_HEAP_OPTS",
    "KAFKA_JVM_PERFORMANCE_OPTS",
    "KAFKA_GC_LOG_OPTS",
    "KAFKA_JMX_OPTS",
    "KAFKA_LOG4J_OPTS",
    "JAVA_DEBUG_OPTS",
)
"""The environment variables that kafka-run-class.sh passes to Java before KAFKA_OPTS."""
SECONDARY_VARIABLES: Final = (*_TUNING_VARIABLES, "JAVA_OPTS_APPEND")
"""Environment variables with JVM options. A JAAS file in their options is often meant for JMX, and not for Kafka."""
_VARIABLES: Final = (
    "JAVA_TOOL_OPTIONS",
    "JDK_JAVA_OPTIONS",
    *_TUNING_VARIABLES,
    "JAVA_OPTS",
    "JAVA_OPTS_APPEND",
    "KAFKA_OPTS",
    "_JAVA_OPTIONS",
)
"""The environment variables with JVM options, in the order in which Java gets them. A later variable overrides an
earlier one.
"""
_REFERENCE: Final = re.compile(r"\$\{\{.*?(?:\}\}|\Z)|\$\{([^{}]*)\}", re.DOTALL)
"""Matches `${name}`. It also matches `${{text}}`, which Java leaves unchanged."""
_BUILT_IN: Final = {
    "/": os.sep,
    "file.separator": os.sep,
    "path.separator": os.pathsep,
    "line.separator": os.linesep,
    "java.io.tmpdir": "/tmp",  # noqa: S108 - Java's value on Linux; nothing is written there
}


class SystemProperty(NamedTuple):
    """One `-Dname=value` option, and the environment variable that contains it.

    `overridden` is the earlier option with the same name, if there is one.
    """

    variable: str
    name: str
    value: str
    overridden: SystemProperty | None = None

    def fault(self, reason: str) -> Fault:
        """Return a `Fault` (a configuration error) that names this option and gives `reason`. The option's value is not
        included.
        """
        return Fault(name=self.variable, path=f"-D{self.name}", reason=reason)


SystemProperties: TypeAlias = Mapping[str, SystemProperty]


def system_properties(environment: Mapping[str, str] = os.environ) -> SystemProperties:
    """Return the Java system properties that Kafka's command-line tools would get from the variables in `environment`.
    The result is a dict whose keys are the property names.
    """
    found: dict[str, SystemProperty] = {}
    for variable in _VARIABLES:
        if variable != "JAVA_DEBUG_OPTS" or environment.get("KAFKA_DEBUG"):
            for each in _properties_in(variable, environment):
                found[each.name] = each._replace(overridden=found.get(each.name))
    return found


def _properties_in(variable: str, environment: Mapping[str, str]) -> Iterator[SystemProperty]:
    """Yield the `-Dname=value` options that one environment variable contains."""
    try:
        words = shlex.split(environment.get(variable, ""))
    except ValueError:
        words = environment[variable].split()
    for name, _, value in (word[2:].partition("=") for word in words if word.startswith("-D")):
        yield SystemProperty(variable, name, value)


def expand(text: str, system: SystemProperties) -> str:
    """Replace each `${name}` in the text with the value of that system property, as Java does in a JAAS file. Raise
    `KeyError` if a property is not set.
    """
    return _REFERENCE.sub(lambda found: found[0] if found[1] is None else _value(found[1], system), text)


def _value(name: str, system: SystemProperties) -> str:
    if name in system:
        return system[name].value
    with suppress(OSError):
        match name:
            case "java.home":
                return os.environ["JAVA_HOME"]
            case "user.home":
                return os.path.expanduser("~")
            case "user.dir":
                return os.getcwd()
            case "user.name":
                return getpass.getuser()
    return _BUILT_IN[name]


def jaas_file(system: SystemProperties) -> Path | None:
    """Return the path of the JAAS file that `java.security.auth.login.config` names, or None if that property is not
    set.

    The property may be a path or a `file:` URL. The file may not exist.
    """
    if JAAS_FILE not in system:
        return None
    # A second `=` tells Java to read no other file.
    name = system[JAAS_FILE].value.removeprefix("=")
    with suppress(KeyError):
        name = expand(name, system)
    if url := re.fullmatch("file:(?://(?:localhost)?)?(.*)", name):
        name = unquote(url[1])
    return Path(name) if name else None
