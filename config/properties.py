"""Reads a file of client properties as its own client would, and keeps the line of each.

Java's have escapes, continuation lines and config providers, and are ISO 8859-1. librdkafka's, as `kcat -F` reads them,
are UTF-8 lines in which a backslash is a backslash. The names in a file tell which it is. What the properties mean is
in `client_settings`.
"""

from __future__ import annotations

import os
import re
from bisect import bisect
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Final

import javaproperties

from tidegate.config.faults import ConfigError, Fault, printable
from tidegate.config.files import Inline, decode, read_bytes, read_text
from tidegate.config.redaction import HIDDEN, is_file_name, shown_key, shown_variable

_LINE_END: Final = re.compile(r"\r\n?|\n")
_BLANKS: Final = " \t\f\r\n"
_OF_YAML: Final = re.compile(r"""[{\s]*["']?(cluster|cluster_id|security|protocol|ssl|sasl)["']?\s*:""")
_PROPERTY: Final = re.compile(r"\s*(export |%[\w,-]+\.)?[\w.-]+\s*=|\w+\.[\w.]+[\s:]")
_OF_APPLICATION_YAML: Final = re.compile(r"""(spring|quarkus|kafka|mp|["']%[\w,-]+["']):\s*(#.*)?$""")
_OF_KAFKA: Final = re.compile(r"bootstrap([.-]?servers)?:|brokers:|security[.:]", re.IGNORECASE)
_NEXT_DOCUMENT: Final = re.compile(r"[#!]---\s*")
_OF_JAVA: Final = re.compile(r"\s*(sasl\.jaas\.config|ssl\.truststore\.|config\.providers)")
_OF_LIBRDKAFKA: Final = re.compile(
    r"\s*(sasl\.(username|password|mechanisms|oauthbearer\.method)|ssl\.(ca|certificate|key)\.(location|pem))\s*="
)
_VARIABLE: Final = re.compile(r"\$\{([^{}:]*):(?:([^{}:]*):)?([^{}]*)\}")
"""`${provider:[path:]key}` (KIP-297)."""
_CONTINUATIONS_MAX: Final = 5000
"""javaproperties takes quadratic time for them; the system's authorities, inline, have fewer."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Property:
    """One setting and where it stands; the value may be a secret.

    Attributes:
        is_optional: the file is of use without it, so a fault in it is only a warning.
    """

    source: str
    line: int | None
    key: str
    value: str = field(repr=False)
    is_optional: bool = False

    def fault(self, reason: str) -> Fault:
        """Return a fault of this property."""
        if self.value.startswith(("'", '"')):
            reason += "; quotes around a value are part of it"
        name, blank, option = self.key.partition(" ")
        is_option = blank and name == "sasl.jaas.config" and re.fullmatch(r"[\w.-]+", option)
        path = f"{name} {shown_key(option)}" if is_option else shown_key(self.key)
        return Fault(name=self.source, line=self.line, path=path, reason=reason)

    def inline(self) -> Inline:
        """Return the value in the place of a file."""
        return Inline(str(Fault(name=self.source, line=self.line, path=self.key, reason="")), self.value)


def are_properties(content: bytes) -> bool:
    """Whether a file has the properties of a client or of an application, and not Tidegate's YAML."""
    lines = _LINE_END.split(decode(content, "latin-1"))
    if _is_application_yaml(lines):
        return True
    return any(map(_PROPERTY.match, lines)) and not any(map(_OF_YAML.match, lines))


def _is_application_yaml(lines: list[str]) -> bool:
    is_ours = any(_OF_YAML.match(line) for line in lines if not line.startswith((" ", "\t")))
    return not is_ours and any(map(_OF_APPLICATION_YAML.match, lines)) and any(map(_OF_KAFKA.search, lines))


def read_properties(content: bytes, name: str) -> list[dict[str, Property]]:
    """Return the properties of a file by key; of two with the same key, the later one.

    Spring's files may have several documents, with `#---` between them; each has its own dictionary.

    Raises:
        ConfigError: the syntax is invalid.
    """
    lines = _LINE_END.split(decode(content, "utf-8"))
    if _is_application_yaml(lines):
        # Imported here: a sidecar with properties does without a parser of YAML.
        from tidegate.config.application_yaml import read_application_yaml

        return read_application_yaml("\n".join(lines), name)
    if any(map(_OF_LIBRDKAFKA.match, lines)) and not any(map(_OF_JAVA.match, lines)):
        return [{each.key: each for each in _of_librdkafka(lines, name)}]
    starts = [number for number, line in enumerate(lines, 1) if _NEXT_DOCUMENT.fullmatch(line)]
    documents: list[dict[str, Property]] = [{} for _ in range(len(starts) + 1)]
    for each in _of_java(content, name):
        documents[bisect(starts, each.line or 0)][each.key] = each
    return documents


def provided(setting: Property, properties: Mapping[str, Property]) -> Property:
    """Return a property with the variables of `config.providers` replaced; as in Kafka, others are text.

    Raises:
        ConfigError: the provider is not one of Kafka's own, or does not have the value.
    """
    declared = properties.get("config.providers")
    names = [] if declared is None else [name.strip() for name in declared.value.split(",")]

    def replacement(variable: re.Match[str]) -> str:
        name, path, key = variable.groups("")
        provider = properties.get(f"config.providers.{name}.class")
        if name not in names or provider is None:
            return variable[0]
        prefix = f"config.providers.{name}.param."
        for parameter in (other for other in properties.values() if other.key.startswith(prefix)):
            if not _allows(parameter, parameter.key.removeprefix(prefix), provider, path, key):
                raise ConfigError([setting.fault(f"has a variable that line {parameter.line} does not allow")])
        if (value := _look_up(provider, path, key)) is None:
            where = f" in {printable(path)}" if path and is_file_name(path) else ""
            shown = printable(shown_variable(key, setting.key)) if where or not path else HIDDEN
            raise ConfigError([setting.fault(f"the config provider has no value for {shown}{where}")])
        return value

    value = _VARIABLE.sub(replacement, setting.value)
    # Blanks that a secret still has were within quotes, in sasl.jaas.config or in Python.
    is_literal_secret = value == setting.value and setting.key.lower().endswith(("password", "secret"))
    return setting if is_literal_secret else replace(setting, value=value.strip(_BLANKS))


def _allows(parameter: Property, name: str, provider: Property, path: str, key: str) -> bool:
    """Whether a provider's `allowlist.pattern` or `allowed.paths` lets it read a variable."""
    of_environment = provider.value.endswith("EnvVarConfigProvider")
    if name != (expected := "allowlist.pattern" if of_environment else "allowed.paths"):
        raise ConfigError([parameter.fault(f"is not a parameter of this provider; it has {expected}")])
    if of_environment:
        try:
            return re.fullmatch(parameter.value, key) is not None
        except (re.error, OverflowError, RecursionError):
            raise ConfigError([parameter.fault("must be a regular expression that Python reads too")]) from None
    file = Path(os.path.normpath(os.path.join(path, key if "Directory" in provider.value else "")))
    return not parameter.value or any(
        file.is_relative_to(os.path.normpath(allowed.strip())) for allowed in parameter.value.split(",")
    )


def _look_up(provider: Property, path: str, key: str) -> str | None:
    match provider.value.rpartition(".")[2]:
        case "EnvVarConfigProvider":
            return os.environ.get(key)
        case "FileConfigProvider" if not os.path.exists(path):
            return None
        case "FileConfigProvider":
            return {each.key: each.value for each in _of_java(read_bytes(path), path, "utf-8")}.get(key)
        case "DirectoryConfigProvider":
            return read_text(Path(path, key)) if os.path.exists(Path(path, key)) else None
        case _:
            reason = "must be Kafka's EnvVarConfigProvider, FileConfigProvider or DirectoryConfigProvider"
            raise ConfigError([provider.fault(reason)])


def _of_librdkafka(lines: list[str], name: str) -> Iterator[Property]:
    for number, line in enumerate(lines, 1):
        key, equals, value = line.strip(_BLANKS).partition("=")
        if not key or key.startswith("#"):
            continue
        if not equals:
            raise ConfigError([Fault(name=name, line=number, reason="must be NAME=VALUE, on one line")])
        yield Property(source=name, line=number, key=key.strip(), value=value.strip(_BLANKS))


def _of_java(content: bytes, name: str, encoding: str = "latin-1") -> Iterator[Property]:
    text = _LINE_END.sub("\n", decode(content, encoding))
    if text.count("\\\n") > _CONTINUATIONS_MAX:
        raise ConfigError([Fault(name=name, reason=f"must have at most {_CONTINUATIONS_MAX} continuation lines")])
    line = 1
    try:
        for element in javaproperties.parse(text):
            if isinstance(element, javaproperties.KeyValue):
                yield Property(source=name, line=line, key=element.key, value=element.value.strip(_BLANKS))
            line += element.source.count("\n")
    except javaproperties.InvalidUEscapeError:
        reason = "has `\\u` without four hexadecimal digits; write `\\\\` for a backslash"
        raise ConfigError([Fault(name=name, line=line, reason=reason)]) from None
