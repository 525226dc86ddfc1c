"""Parses the properties file of a Java or librdkafka client, and records the line number of each property.

Java's files are in ISO 8859-1, and have escapes, continuation lines and config providers. librdkafka's files, as `kcat
-F` reads them, are simple lines of UTF-8 (see `kcat_lines`). The property names in a file show which kind it is.
`client_settings` interprets the properties.
"""

from __future__ import annotations

import os
import re
from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Final

import javaproperties

from tidegate.config.clients import kcat_lines
from tidegate.config.faults import ConfigError, Fault, printable
from tidegate.config.files import Inline, read_text, read_unmarked, with_newlines
from tidegate.config.redaction import HIDDEN, is_file_name, shown_key, shown_variable

_BLANKS: Final = " \t\f\r\n"
_OF_JAVA: Final = re.compile(r"\s*(sasl\.jaas\.config|ssl\.truststore\.|config\.providers)")
_OF_LIBRDKAFKA: Final = re.compile(
    r"\s*(sasl\.(username|password|mechanisms|oauthbearer\.method)|ssl\.(ca|certificate|key)\.(location|pem))\s*="
    r"|\s*(sasl\.kerberos\.keytab|(ssl\.crl|https\.ca)\.location)\s*="
    # Java refuses a `\u` without four hexadecimal digits.
    r"|\s*ssl\.keystore\.password=(?:[^\\]|\\[^u])*+\\u(?![0-9a-fA-F]{4})"
)
_KEY_PASSWORDS: Final = ("ssl.key.password", "ssl.keystore.password")
_PROVIDER_VARIABLE: Final = re.compile(r"\$\{([^{}:]*):(?:([^{}:]*):)?([^{}]*)\}")
"""Matches a variable of a Kafka config provider, `${provider:[path:]key}` (KIP-297)."""
_CONTINUATIONS_MAX: Final = 5000
"""The maximum number of continuation lines in a file, because javaproperties takes quadratic time for them. Even a file
with all the system's CA certificates inline has fewer.
"""


@dataclass(frozen=True, slots=True, kw_only=True)
class Property:
    """One property of a Kafka client: its key, its value, and the place where it is set. The place is a line of a file,
    or an environment variable.

    The value might be a secret.

    Attributes:
        is_optional: the file is usable without this property, so an error in the property is only a warning.
        jaas_entry: the entry of the JAAS file that the property is from. Error messages name this entry instead of
            `sasl.jaas.config`.
        other_readings: for the password of a private key, the values that other programs would parse from the same
            line. The right value is the one that decrypts the key.
    """

    source: str
    line: int | None
    key: str
    value: str = field(repr=False)
    is_optional: bool = False
    jaas_entry: str = ""
    other_readings: tuple[str, ...] = field(default=(), repr=False)

    def fault(self, reason: str) -> Fault:
        """Return a `Fault` (a configuration error) that names this property and its line, and gives `reason`."""
        if self.value.startswith(("'", '"')):
            reason += "; quotes around a value are part of it"
        name, blank, option = self.key.partition(" ")
        is_option = blank and name == "sasl.jaas.config" and re.fullmatch(r"[\w.-]+", option)
        path = f"{name} {shown_key(option)}" if is_option else shown_key(self.key)
        if self.jaas_entry:
            path = path.replace(name, self.jaas_entry, 1)
        return Fault(name=self.source, line=self.line, path=path, reason=reason)

    def inline(self, fallback: Property | None = None) -> Inline:
        """Return the property's value wrapped in an `Inline` object. The sidecar's configuration accepts an `Inline`
        instead of a file name, and uses the wrapped value as the file's content.

        If the value is the password of a private key, `fallback` is a second password to try.
        """
        place = str(Fault(name=self.source, line=self.line, path=self.key, reason=""))
        others = (*self.other_readings, *((fallback.value, *fallback.other_readings) if fallback else ()))
        return Inline(place, self.value, [each for each in dict.fromkeys(others) if each and each != self.value])


def read_properties(content: bytes, name: str) -> dict[str, Property]:
    """Parse the properties file of a Kafka client, and return the properties by key. If a key is repeated, the later
    line wins.

    Args:
        content: the file's bytes, without a byte order mark (see `without_mark`).

    Raises:
        ConfigError: the syntax is invalid.
    """
    lines = lines_of(content, "utf-8")
    if any(map(_OF_LIBRDKAFKA.match, lines)) and not any(map(_OF_JAVA.match, lines)):
        found = _of_librdkafka(lines, name)
    else:
        found = _of_java(content, name, "latin-1")
    # A file that sets only a key store may be for Java or for librdkafka, and they parse passwords differently.
    for key in _KEY_PASSWORDS:
        if (password := found.get(key)) and password.line:
            found[key] = replace(password, other_readings=kcat_lines.readings(lines[password.line - 1]))
    return found


def provided(setting: Property, properties: Mapping[str, Property]) -> Property:
    """Replace the variables of Kafka's config providers, such as `${env:NAME}`, in the value of `setting`. Return the
    resulting `Property`.

    As in Kafka, a variable stays unchanged if `config.providers` does not declare its provider.

    Raises:
        ConfigError: the provider is not one of Kafka's own, or does not have the value.
    """

    def replacement(variable: re.Match[str]) -> str:
        found = _provider_value(variable, setting, properties)
        return variable[0] if found is None else found

    value = _PROVIDER_VARIABLE.sub(replacement, setting.value)
    # If a secret still has surrounding spaces here, they were inside quotes, in sasl.jaas.config or in Python. So they
    # are kept.
    is_literal_secret = value == setting.value and setting.key.lower().endswith(("password", "secret"))
    return setting if is_literal_secret else replace(setting, value=value.strip(_BLANKS))


def _provider_value(variable: re.Match[str], setting: Property, properties: Mapping[str, Property]) -> str | None:
    """Return the value of a variable such as `${env:NAME}`, where `env` names a Kafka config provider. Return None if
    this provider is not declared in `properties`.

    Raises:
        ConfigError: the provider is not one of Kafka's own, or does not have the value.
    """
    name, path, key = variable.groups("")
    declared = properties.get("config.providers")
    provider = properties.get(f"config.providers.{name}.class")
    if declared is None or provider is None or name not in map(str.strip, declared.value.split(",")):
        return None
    prefix = f"config.providers.{name}.param."
    for parameter in (other for other in properties.values() if other.key.startswith(prefix)):
        if not _allows(parameter, parameter.key.removeprefix(prefix), provider, path, key):
            raise ConfigError([setting.fault(f"has a variable that line {parameter.line} does not allow")])
    if (value := _look_up(provider, path, key)) is None:
        where = f" in {printable(path)}" if path and is_file_name(path) else ""
        shown = printable(shown_variable(key, setting.key)) if where or not path else HIDDEN
        raise ConfigError([setting.fault(f"the config provider has no value for {shown}{where}")])
    return value


def _allows(parameter: Property, name: str, provider: Property, path: str, key: str) -> bool:
    """Return whether a Kafka config provider is allowed to read the value for `${provider:path:key}`. `parameter` is
    the provider's setting that limits what it can read: either `allowlist.pattern` or `allowed.paths`.
    """
    of_environment = provider.value.endswith("EnvVarConfigProvider")
    if name != (expected := "allowlist.pattern" if of_environment else "allowed.paths"):
        raise ConfigError([parameter.fault(f"is not a parameter of this provider; it has {expected}")])
    if of_environment:
        try:
            return re.fullmatch(parameter.value, key) is not None
        except (re.error, OverflowError, RecursionError):
            raise ConfigError([parameter.fault("must be a regular expression that is also valid in Python")]) from None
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
            found = _of_java(read_unmarked(path), path, "utf-8").get(key)
            return None if found is None else found.value
        case "DirectoryConfigProvider":
            return read_text(Path(path, key)) if os.path.exists(Path(path, key)) else None
        case _:
            reason = "must be Kafka's EnvVarConfigProvider, FileConfigProvider or DirectoryConfigProvider"
            raise ConfigError([provider.fault(reason)])


def lines_of(content: bytes, encoding: str) -> list[str]:
    """Decode the content of a file, and return its lines."""
    return with_newlines(content.decode(encoding, "replace")).split("\n")


def _of_librdkafka(lines: list[str], name: str) -> dict[str, Property]:
    settings = kcat_lines.read_lines(lines, name)
    return {key: Property(source=name, line=number, key=key, value=value) for key, (number, value) in settings.items()}


def _of_java(content: bytes, name: str, encoding: str) -> dict[str, Property]:
    text = with_newlines(content.decode(encoding, "replace"))
    if text.count("\\\n") > _CONTINUATIONS_MAX:
        raise ConfigError([Fault(name=name, reason=f"must have at most {_CONTINUATIONS_MAX} continuation lines")])
    found: dict[str, Property] = {}
    line = 1
    try:
        for element in javaproperties.parse(text):
            if isinstance(element, javaproperties.KeyValue):
                # To Java, all lines `export NAME=VALUE` have one key. Each is kept, so that none goes unnoticed.
                key = f"export {line}" if element.key == "export" else element.key
                found[key] = Property(source=name, line=line, key=element.key, value=element.value.strip(_BLANKS))
            line += element.source.count("\n")
    except javaproperties.InvalidUEscapeError:
        reason = "has `\\u` without four hexadecimal digits; write `\\\\` for a backslash"
        raise ConfigError([Fault(name=name, line=line, reason=reason)]) from None
    return found
