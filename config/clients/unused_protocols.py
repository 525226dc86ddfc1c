"""Warns if the sidecar will connect to the brokers in plaintext, although a properties file sets a `security.protocol`
with TLS or SASL.

Programs such as Kafka Connect and MirrorMaker have Kafka's properties also below their own prefixes, which the sidecar
does not read. This module refuses nothing.
"""

from __future__ import annotations

import logging
import re
from collections.abc import Mapping
from typing import Final

from tidegate.config.clients.properties import Property
from tidegate.config.faults import SHOWN_MAX, Fault

log = logging.getLogger("tidegate.config")

_PROTOCOL: Final = re.compile(r"""security[._-]?protocol["\]]?$""", re.IGNORECASE)
_OF_LDAP: Final = re.compile(r"java\.naming\.|\bldap\b", re.IGNORECASE)
_SECURE: Final = re.compile("SSL|SASL|TLS", re.IGNORECASE)
_UNUSED: Final = (
    "is not used, so connections are in plaintext; "
    "if it is meant for these brokers, give the sidecar a plain properties file of its own"
)


def warn_of_unused_protocols(properties: Mapping[str, Property]) -> None:
    """Log a warning for each property that sets a `security.protocol` with TLS or SASL. Call this only if the sidecar
    will connect in plaintext.
    """
    for each in list(filter(_is_secure_protocol, properties.values()))[:SHOWN_MAX]:
        log.warning("%s", Fault(name=each.source, line=each.line, path="security.protocol", reason=_UNUSED))


def _is_secure_protocol(setting: Property) -> bool:
    return bool(_PROTOCOL.search(setting.key) and not _OF_LDAP.search(setting.key) and _SECURE.search(setting.value))
