"""Chooses the brokers and the login settings for the sidecar from the settings of an application's Kafka clients.

It raises an error if there is no safe choice. It knows neither Spring Boot nor Quarkus.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Sequence
from dataclasses import replace
from typing import Final, NamedTuple, TypeAlias

from tidegate.config.clients.client_options import CANONICAL_LOOKUP, OF_LIBRDKAFKA, why_not_followed
from tidegate.config.clients.properties import Property
from tidegate.config.faults import ConfigError, Fault
from tidegate.config.frameworks.sources import place, split, with_doubt
from tidegate.config.values import parse_servers

Settings: TypeAlias = dict[str, Property]

SERVERS: Final = "bootstrap.servers"
PROTOCOL: Final = "security.protocol"
JAAS_CONFIG: Final = "sasl.jaas.config"
DNS_LOOKUP: Final = "client.dns.lookup"
OF_LOGIN: Final = re.compile(
    r"bootstrap\.servers|security\.(protocol|providers)|(ssl|sasl)\..+|config\.providers(\..+)?|tls-configuration-name"
    r"|client\.dns\.lookup"
)
PLAIN_FILE: Final = "give the sidecar a plain properties file of its own"

_OWN_STORES: Final = ("ssl.bundle", "tls-configuration-name")


class Client(NamedTuple):
    """The settings of one Kafka client of the application, under Kafka's property names.

    Attributes:
        is_main: the client certainly exists, and it uses the application's general login rather than a login for a
            special purpose.
    """

    settings: Settings
    is_main: bool


class Reading(NamedTuple):
    """The brokers and the login settings that were read from an application's configuration files, with any warnings.

    The files can be interpreted in several ways, and each gives one `Reading`. The warnings are logged only for the
    `Reading` that is used.
    """

    settings: Settings
    warnings: list[str]


def choose(clients: Sequence[Client], warn: Callable[[str], None], *, needs_servers: bool) -> Settings:
    """Choose the brokers and the login settings for the sidecar from the settings of the application's Kafka `clients`.
    Return the chosen settings as a dict, by Kafka's property names.

    A client that lacks brokers or a login, while another client has them, is assumed to be unused. If the logins
    differ, the login of a main client is preferred.

    Args:
        needs_servers: the brokers are not configured anywhere else. If False, uncertain brokers cause only a warning.

    Raises:
        ConfigError: a needed setting is uncertain (see `Property.doubt`), or the clients differ and none can be
            preferred.
    """
    logins = [login_of(client.settings) for client in clients]
    users = [index for index, login in enumerate(logins) if _is_complete(login)]
    users = users or [index for index, login in enumerate(logins) if PROTOCOL in login] or list(range(len(logins)))
    chosen = next((index for index in users if clients[index].is_main), users[0])
    login = logins[chosen]
    _refuse_doubts(login)
    servers, are_several = _servers(
        clients, [each for each, own in zip(clients, logins, strict=True) if values_of(own) == values_of(login)]
    )
    for index, other in enumerate(logins):
        if (differing := _difference(other, login) or _difference(login, other)) is None:
            continue
        if are_several or (index in users and not clients[chosen].is_main):
            _refuse_doubts(other)
            reason = f"is not the same for all clients of the application; {PLAIN_FILE}"
            raise ConfigError([differing.fault(reason)])
        if index in users:
            reason = (
                "applies to only one client of the application, and the sidecar does not use it; to log in as "
                "that client, give the sidecar its own file"
            )
            warn(str(differing.fault(reason)))
            break
    if not login and (unused := next((each for each in clients[0].settings.values() if _is_unused(each)), None)):
        warn(str(unused.fault("has no effect, so TLS and SASL are not used; set security.protocol")))
    # Spring Boot treats a trust store setting with an empty value as not set. Remove such settings here, because they
    # would later be refused, as Java's Kafka client refuses them.
    login = {name: each for name, each in login.items() if each.value or not name.startswith("ssl.truststore.")}
    found = {name: _adapted_for_sidecar(setting) for name, setting in login.items()}
    for client in clients:
        # Canonical names are tried only after the written name has failed, so the clients need not agree on them.
        lookup = client.settings.get(DNS_LOOKUP)
        if lookup and not lookup.doubt and lookup.value.strip().lower() == CANONICAL_LOOKUP:
            found[DNS_LOOKUP] = lookup
    if servers and servers.doubt:
        fault = _with_remedy(servers.doubt, "name the brokers with --bootstrap, or " + PLAIN_FILE)
        if needs_servers:
            raise ConfigError([fault])
        warn(str(servers.doubt))
    elif servers:
        found[SERVERS] = servers
    return found


def _is_unused(setting: Property) -> bool:
    return setting.key not in (SERVERS, PROTOCOL, DNS_LOOKUP) and setting.line is not None


def login_of(settings: Settings) -> Settings:
    """Return only those security settings of a client that its `security.protocol` uses. For example, if the protocol
    is SSL, the `sasl.*` settings are left out.

    Surrounding whitespace is removed from the values, as in Kafka.
    """
    if (protocol := settings.get(PROTOCOL)) is None or not (protocol.value.strip() or protocol.doubt):
        return {}
    word = protocol.value.upper()
    used = (
        "security.",
        "config.",
        *(("ssl.", "tls-") if "SSL" in word else ()),
        *(("sasl.",) if "SASL" in word else ()),
    )
    return {
        name: replace(each, value=each.value.strip(" \t\f\r\n"))
        for name, each in settings.items()
        # Java's client ignores librdkafka's names. An environment variable with such a name is meant for a placeholder
        # or for another program.
        if name.startswith(used) and not (each.line is None and OF_LIBRDKAFKA.fullmatch(name))
    }


def _is_complete(login: Settings) -> bool:
    if PROTOCOL not in login:
        return False
    if any(each.doubt for each in login.values()):
        return True
    protocol = login[PROTOCOL].value.upper()
    if protocol == "SSL":
        return any(name.startswith("ssl.") for name in login)
    return JAAS_CONFIG in login or not protocol.startswith("SASL_")


def values_of(login: Settings) -> dict[str, str]:
    """Return a dict that maps the name of each setting in `login` to its value, so that two logins can be compared. In
    this dict, `security.protocol` is in upper case, and is PLAINTEXT if `login` does not set it.
    """
    values = {name: each.value.upper() if name == PROTOCOL else each.value for name, each in login.items()}
    return {PROTOCOL: "PLAINTEXT"} | values


def _difference(one: Settings, other: Settings) -> Property | None:
    ours, theirs = values_of(one), values_of(other)
    return next((each for name, each in one.items() if each.doubt or ours[name] != theirs.get(name)), None)


def _refuse_doubts(login: Settings) -> None:
    if doubts := dict.fromkeys(each.doubt for each in login.values() if each.doubt):
        raise ConfigError(_with_remedy(doubt, PLAIN_FILE) for doubt in doubts)


def _with_remedy(fault: Fault, remedy: str) -> Fault:
    return replace(fault, reason=f"{fault.reason}. Otherwise {remedy}")


def _servers(clients: Sequence[Client], with_login: Sequence[Client]) -> tuple[Property | None, bool]:
    """Find the `bootstrap.servers` property of the clients, and return the pair (property, has_conflict). The property
    is None if no client sets it. `has_conflict` is True if two clients list different servers.
    """
    named = [each for client in clients if (each := client.settings.get(SERVERS)) and (split(each) or each.doubt)]
    if not named:
        return None, False
    if other := next((each for each in named if set(split(each)) != set(split(named[0]))), None):
        reason = f"has other brokers than {place(named[0])}, for another client of the application"
        return named[0] if named[0].doubt else with_doubt(other, reason), True
    servers = next((each for each in named if each.doubt), named[0])
    if not any(client.settings.get(SERVERS) in named for client in with_login):
        reason = "has the brokers of one client of the application, but the login settings belong to another client"
        return with_doubt(servers, reason), False
    try:
        parse_servers(servers.value)
    except ValueError as error:
        return replace(servers, doubt=servers.doubt or servers.fault(str(error))), False
    return servers, False


def _adapted_for_sidecar(setting: Property) -> Property:
    """Return a copy of an application's setting that the sidecar can use. For example, Spring's `file:` URL becomes a
    plain path.

    Raise `ConfigError` if the setting refers to something that only the application can access, such as its class path.
    """
    if setting.key in _OWN_STORES and setting.value:
        reason = "refers to the framework's own stores; name their files in ssl.truststore.* and ssl.keystore.*"
        raise ConfigError([setting.fault(reason)])
    # The application may use any environment variable in a placeholder, so an unknown variable is not reported as a
    # misspelt setting.
    is_optional = setting.line is None and why_not_followed(setting.key, setting.value) is None
    setting = replace(setting, is_optional=is_optional and setting.key != JAAS_CONFIG)
    if not setting.key.endswith(".location"):
        return setting
    if setting.value.startswith("classpath:"):
        raise ConfigError([setting.fault("is on the application's class path; name a file: file:PATH")])
    return replace(setting, value=re.sub("^file:(//)?", "", setting.value))
