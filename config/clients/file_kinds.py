"""Tells three kinds of files apart: a Kafka client's properties, Tidegate's own YAML, and the configuration of an
application, such as Spring's `application.yaml`.

An application's file is refused. Its brokers and its login depend on profiles, on other files and on the variables of
the application's container, so any reading of it could lead to another cluster, or drop the login. This module
therefore knows no framework's rules, reads no other file, and looks at no environment variable.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from pathlib import Path
from typing import Final, NoReturn

from tidegate.config.clients.properties import Property, lines_of, read_properties
from tidegate.config.faults import ConfigError, Fault, printable

_OF_YAML: Final = re.compile(r"""[{\s]*["']?(cluster|cluster_id|security|protocol|ssl|sasl)["']?\s*:""")
_PROPERTY: Final = re.compile(r"\s*(export |%[\w,-]+\.)?[\w.-]+\s*=|\w+\.[\w.]+[\s:]")
_SECTION_OF_FRAMEWORK: Final = re.compile(r"""["']?(spring|quarkus|%[\w,-]+)(\.[\w.-]+)?["']?\s*:\s*([#&{].*)?$""")
_SECTION_OF_ANY: Final = re.compile(r"""["']?(kafka|kafka-streams|mp)(\.[\w.-]+)?["']?\s*:\s*([#&{].*)?$""")
_KEY_OF_FRAMEWORK: Final = re.compile(r"""["']?(spring|quarkus|mp|kafka)\.[\w.-]+["']?:\s""")
_ASSIGNMENT: Final = re.compile(r"[%\w.,-]+\s*=")
_OF_KAFKA: Final = re.compile(r"bootstrap([.-]?servers)?:|brokers:|security[.:]", re.IGNORECASE)
_PREFIX_OF_FRAMEWORK: Final = re.compile(
    r"(spring(?!\.json\.|\.deserializer\.)|quarkus|micronaut|mp|kafka-streams|%[\w,-]+)\."
)
"""Matches the start of a framework's key. `spring.json.*` and `spring.deserializer.*` are ordinary properties of a
Kafka client, which configure Spring's serializers.
"""
_OF_CLIENT: Final = ("bootstrap.servers", "metadata.broker.list", "security.protocol")
_PREFIXED_CONNECTION: Final = re.compile(r"kafka\.(bootstrap\.servers$|security\.protocol$|ssl\.|sasl\.)")
_NONE_OF_CLIENT: Final = "it has neither bootstrap.servers nor security.protocol"
_OWN_FILE: Final = """\
Give the sidecar a file of its own, such as this client.properties, with --command-config or cluster.command_config:
  bootstrap.servers=kafka-1.example.com:9093
  security.protocol=SASL_SSL
  sasl.mechanism=SCRAM-SHA-512
  sasl.username=orders
  sasl.password=${env:KAFKA_PASSWORD}
  config.providers=env
  config.providers.env.class=org.apache.kafka.common.config.provider.EnvVarConfigProvider"""
"""The password's variable is not inside `sasl.jaas.config`, where a backslash would change the password."""


def are_properties(content: bytes, name: str = "") -> bool:
    """Return True if the file configures a Kafka client or an application. Return False if the file seems to be
    Tidegate's own YAML configuration.
    """
    lines = lines_of(content, "latin-1")
    if _is_application_yaml(lines, name) or any(map(_KEY_OF_FRAMEWORK.match, lines)):
        return True
    return any(map(_PROPERTY.match, lines)) and not any(map(_OF_YAML.match, lines))


def client_properties(content: bytes, path: str | Path) -> dict[str, Property]:
    """Return the properties of a Kafka client's file by key. Call this only if `are_properties` has returned True.

    Raises:
        ConfigError: the file looks like an application's, or its syntax is invalid.
    """
    lines = lines_of(content, "latin-1")
    if _is_application_yaml(lines, Path(path).name):
        _refuse_yaml(lines, path)
    properties = read_properties(content, str(path))
    _refuse_application_properties(properties, path)
    return properties


def _is_application_yaml(lines: list[str], name: str) -> bool:
    """Return whether a file is the YAML configuration of an application, such as Spring's `application.yaml`.

    The result is False for Tidegate's own YAML. An application's file may have keys with the same names as Tidegate's
    keys.
    """
    is_named = name.endswith((".yaml", ".yml"))
    has_section = any(map(_SECTION_OF_FRAMEWORK.match, lines))
    # In YAML, the continuation lines of a quoted value need no indentation, and may look like properties.
    if any(map(_ASSIGNMENT.match, lines)) and not (is_named and has_section):
        return False
    if has_section or (is_named and any(map(_KEY_OF_FRAMEWORK.match, lines))):
        return not name.endswith(".properties") or any(line.startswith(" ") for line in lines)
    has_kafka = any(map(_SECTION_OF_ANY.match, lines)) and any(map(_OF_KAFKA.search, lines))
    is_ours = any(_OF_YAML.match(line) for line in lines if not line.startswith((" ", "\t")))
    if is_named and re.match(r"application[.-]", name):
        return has_kafka or not (is_ours or any(re.match(r"(bootstrap|security)\.", line) for line in lines))
    return has_kafka and not is_ours


def _refuse_yaml(lines: list[str], path: str | Path) -> NoReturn:
    for number, line in enumerate(lines, 1):
        if key := _SECTION_OF_FRAMEWORK.match(line) or _KEY_OF_FRAMEWORK.match(line) or _SECTION_OF_ANY.match(line):
            _refuse(path, f"this YAML key begins with `{_shown(key[1])}`", number)
    _refuse(path, "it is YAML, and its name begins with `application`")


def _refuse_application_properties(properties: Mapping[str, Property], path: str | Path) -> None:
    for each in properties.values():
        if prefix := _PREFIX_OF_FRAMEWORK.match(each.key):
            _refuse(path, f"this key begins with `{_shown(prefix[1])}.`", each.line)
    file = Path(path)
    if properties.keys().isdisjoint(_OF_CLIENT):
        if prefixed := next((each for each in properties.values() if each.key.startswith("kafka.")), None):
            _refuse(path, f"{_NONE_OF_CLIENT}, and this key begins with `kafka.`", prefixed.line)
        if file.name.startswith("application"):
            _refuse(path, f"{_NONE_OF_CLIENT}, and its name begins with `application`")
    if ignored := next((each for each in properties.values() if _would_be_ignored(each, properties)), None):
        _refuse(path, "only a key that begins with `kafka.` has this setting of the connection", ignored.line)
    if other := min(_related_files(file), default=None):
        _refuse(path, f"{printable(other)} lies beside it, and may set other brokers or a login")


def _would_be_ignored(setting: Property, properties: Mapping[str, Property]) -> bool:
    """Return whether the sidecar would miss brokers, a login or a TLS setting, because the key begins with `kafka.`.

    That is so if the file lacks the same key without the prefix, or names other brokers there.
    """
    if not _PREFIXED_CONNECTION.match(setting.key):
        return False
    plain = properties.get(setting.key.removeprefix("kafka."))
    return plain is None or (plain.key == "bootstrap.servers" and plain.value != setting.value)


def _related_files(file: Path) -> list[str]:
    """Return the names of the files that a framework would read together with `file`, relative to its folder."""
    stems = ["application"]
    if file.name.startswith("application."):
        stems += ["application-*", "config/application", "config/application-*"]
    elif not file.name.startswith("application-"):
        return []
    patterns = (f"{stem}.{suffix}" for stem in stems for suffix in ("properties", "yaml", "yml"))
    found = (other for pattern in patterns for other in file.parent.glob(pattern))
    return [str(other.relative_to(file.parent)) for other in found if other != file and not other.is_dir()]


def _shown(prefix: str) -> str:
    """Return the start of a key for an error message. A profile's name is hidden, because a word that begins with `%`
    might be a misplaced password.
    """
    return "%PROFILE" if prefix.startswith("%") else prefix


def _refuse(path: str | Path, cause: str, line: int | None = None) -> NoReturn:
    reason = f"the file looks like an application's configuration, which the sidecar does not read: {cause}"
    raise ConfigError([Fault(name=str(path), line=line, reason=reason, example=_OWN_FILE)])
