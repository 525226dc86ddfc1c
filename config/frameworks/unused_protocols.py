"""Warns if the sidecar will connect to the brokers in plaintext, although a configuration file sets a
`security.protocol` with TLS or SASL.

Programs such as AKHQ keep Kafka's properties below their own prefixes, which the sidecar does not read. This module
implements no framework's rules, and refuses nothing.
"""

from __future__ import annotations

import contextlib
import logging
import re
from collections.abc import Collection, Mapping
from dataclasses import replace
from pathlib import Path
from typing import Final

from tidegate.config.clients.properties import PropertiesFile, Property, is_yaml, java_documents
from tidegate.config.faults import SHOWN_MAX, ConfigError, Fault
from tidegate.config.frameworks.clients import PLAIN_FILE, PROTOCOL
from tidegate.config.frameworks.own_prefixes import is_secure

log = logging.getLogger("tidegate.config")

_PROTOCOL: Final = re.compile(r"""security[._-]?protocol["\]]?$""", re.IGNORECASE)
_OF_LDAP: Final = re.compile(r"java\.naming\.|\bldap\b", re.IGNORECASE)
_VARIABLE: Final = re.compile(r"\$\{([\w.-]{1,200})(?::([^${}]{0,200}))?\}")
_UNUSED: Final = (
    "is not used, so connections are in plaintext; "
    f"if it is meant for these brokers, activate its profile if it has one, or {PLAIN_FILE}"
)


def warn_of_unused_protocols(
    file: PropertiesFile, environment: Mapping[str, str], warned: Collection[str], *, in_all_profiles: bool
) -> None:
    """Log a warning for each line of the file that sets a `security.protocol` with TLS or SASL. Call this only if the
    sidecar will connect in plaintext.

    Args:
        warned: the warnings that were logged while the file was read. A line that they mention gets no second warning.
        in_all_profiles: also look at later documents and at Quarkus's `%profile.` keys, which may be inactive.
    """
    documents = _documents(file)
    settings = [each for document in documents[: None if in_all_profiles else 1] for each in document.values()]
    lines = {
        each.line or 0
        for each in settings
        if _is_secure_protocol(each, environment) and (in_all_profiles or not each.key.startswith("%"))
    }
    for line in sorted(lines)[:SHOWN_MAX]:
        if not any(text.startswith(f"{file.name}:{line}:") for text in warned):
            log.warning("%s", Fault(name=file.name, line=line, path=PROTOCOL, reason=_UNUSED))


def _is_secure_protocol(setting: Property, environment: Mapping[str, str]) -> bool:
    if not _PROTOCOL.search(setting.key) or _OF_LDAP.search(setting.key):
        return False
    value = _VARIABLE.sub(lambda found: environment.get(found[1], found[2] or ""), setting.value)
    return is_secure(replace(setting, value=value, doubt=None))


def _documents(file: PropertiesFile) -> list[dict[str, Property]]:
    """Parse a properties or YAML file, and return one dict of properties for each document in the file. A document is a
    part of the file between separator lines, such as `---` in YAML.
    """
    if not is_yaml(file.content, Path(file.name).name):
        try:
            return java_documents(file.content, file.name, "latin-1")
        except ConfigError:
            # librdkafka's files have no escapes, so Java may refuse them.
            return [file.of_client()]
    # This import is late, because a properties file needs no YAML parser.
    from tidegate.config.frameworks.application_yaml import read_application_yaml

    # Only Spring's dialect keeps the keys within a list, but it refuses a key that is repeated.
    for dialect in ("spring", "unknown"):
        with contextlib.suppress(ConfigError):
            return read_application_yaml(file.content.decode(errors="replace"), file.name, dialect)
    return []
