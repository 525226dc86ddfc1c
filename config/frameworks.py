"""Finds the properties of Kafka's client in the configuration of a Spring Boot or Quarkus application.

    spring.kafka.properties.sasl.mechanism, kafka.sasl.mechanism      for all clients of the application
    spring.kafka.producer.properties.*, mp.messaging.incoming.NAME.*  for one; used for what the former lack

Only servers and security settings are read, with the active profiles, and with `${NAME:default}` replaced.
"""

from __future__ import annotations

import contextlib
import logging
import os
import re
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import replace
from typing import Final

from tidegate.config.faults import ConfigError
from tidegate.config.properties import Property
from tidegate.config.redaction import shown_variable

log = logging.getLogger("tidegate.config")

_SERVERS: Final = "bootstrap.servers"
_PROTOCOL: Final = "security.protocol"
_SPRING: Final = re.compile(r"spring\.kafka\.(?:(admin|producer|consumer|streams)\.)?(.+)")
_SPRING_MAP: Final = re.compile(r"properties(?:\.?\[(.+)\]|\.(.+))")
_SPRING_NAMES: Final = {
    "bootstrapservers": _SERVERS,
    _PROTOCOL: _PROTOCOL,
    "ssl.protocol": "ssl.protocol",
    "ssl.bundle": "ssl.bundle",
    "ssl.keypassword": "ssl.key.password",
    "ssl.keystorekey": "ssl.keystore.key",
    "ssl.keystorecertificatechain": "ssl.keystore.certificate.chain",
    "ssl.truststorecertificates": "ssl.truststore.certificates",
    **{
        f"ssl.{store}{part}": f"ssl.{store}.{part}"
        for store in ("keystore", "truststore")
        for part in ("location", "password", "type")
    },
}
"""By Spring's name in lower case and without dashes, which is how Spring compares them."""
_BINDER: Final = "spring.cloud.stream.kafka.binder."
_PREFIXES: Final = (
    r"kafka-streams\.()",
    r"quarkus\.kafka-streams\.()",
    r"kafka\.()",
    r"mp\.messaging\.connector\.smallrye-kafka\.()",
    r"mp\.messaging\.((?:incoming|outgoing)\.(?:\"[^\"]+\"|[^.]+))\.",
    r"spring\.cloud\.stream\.kafka\.binder\.configuration(?:\.|(?=\[))()",
    r"spring\.cloud\.stream\.kafka\.binder\.(producer|consumer)(?:P|-p)roperties(?:\.|(?=\[))",
)
"""Each is followed by Kafka's own name, and has the client as its group. A later one overrides an earlier one."""
_WITH_DASHES: Final = re.compile(r"(quarkus\.kafka-streams|kafka)\.(?!tls-configuration-name)")
"""Quarkus writes `sasl.jaas-config` below the first, and turns dashes into dots below the second."""
_OF_LOGIN: Final = re.compile(r"bootstrap\.servers|(security|ssl|sasl|config\.providers)(\..*)?|tls-configuration-name")
_OF_FRAMEWORK: Final = re.compile(r"%|spring\.")
_OWN_STORES: Final = ("ssl.bundle", "tls-configuration-name")
_PLACEHOLDER: Final = re.compile(r"\$\{([^${}:]+)(?::((?:[^{}]|\{[^{}]*\})*))?\}")
_REPLACEMENTS_MAX: Final = 100
_VALUE_LENGTH_MAX: Final = 1 << 20


def client_properties(documents: Sequence[Mapping[str, Property]]) -> dict[str, Property]:
    """Return the properties of a file, and under Kafka's names those that it has behind a framework's prefix.

    Args:
        documents: the parts of the file, each of which Spring may restrict to a profile.

    Raises:
        ConfigError: a setting of the login has a placeholder without a value, or cannot be followed.
    """
    # Kafka's own names know no profiles.
    plain = {key: setting for document in documents for key, setting in document.items()}
    if _PROTOCOL in plain:
        return plain
    written = _of_active_profiles(documents)
    plain = {key: setting for key, setting in plain.items() if key in written or not _OF_FRAMEWORK.match(key)}
    clients = _by_client(written)
    chosen = _chosen(clients)
    if _PROTOCOL in chosen:
        found = {name: _resolved(setting, written, chosen) for name, setting in chosen.items()}
        return plain | {name: _followed(setting) for name, setting in found.items()}
    if unused := next((setting for name, setting in chosen.items() if name != _SERVERS), None):
        log.warning("%s", unused.fault("has no effect, and nothing is secured; set security.protocol"))
    if _SERVERS in chosen and _SERVERS not in plain:
        try:
            return plain | {_SERVERS: replace(_resolved(chosen[_SERVERS], written, chosen), is_optional=True)}
        except ConfigError as error:
            log.warning("%s", error)  # The brokers may be named elsewhere.
    return plain


def _of_active_profiles(documents: Iterable[Mapping[str, Property]]) -> dict[str, Property]:
    written: dict[str, Property] = {}
    for document in documents:
        condition = document.get("spring.config.activate.on-profile")
        active = _profiles("spring.profiles.active", "default", written)
        if condition is None or any(
            (name.lstrip("!") in active) != name.startswith("!") for name in re.split(r"\s*[,|]\s*", condition.value)
        ):
            written |= document
    for profile in _profiles("quarkus.profile", "prod", written):
        for key, setting in list(written.items()):
            profiles, _, name = key.partition(".")
            if key.startswith("%") and profile in profiles[1:].split(","):
                written[name] = replace(setting, key=name)
    return {key: setting for key, setting in written.items() if not key.startswith("%")}


def _profiles(key: str, default: str, written: Mapping[str, Property]) -> list[str]:
    names = _PLACEHOLDER.sub(lambda it: _look_up(it[1], written) or it[2] or "", _look_up(key, written) or "")
    return [name.strip() for name in (names or default).split(",")]


def _by_client(written: Mapping[str, Property]) -> dict[str, dict[str, Property]]:
    """Return the settings under Kafka's names; those for all clients under the empty name."""
    clients: dict[str, dict[str, Property]] = {"": {}}

    def add(client: str | None, name: str, setting: Property) -> None:
        if _OF_LOGIN.fullmatch(name):
            clients.setdefault(client or "", {})[name] = replace(setting, key=name)

    enabled = written.get("spring.kafka.jaas.enabled")
    for prefix in ("spring.kafka.", _BINDER) if enabled and enabled.value.lower() == "true" else (_BINDER,):
        if module := _spring_login_module(written, f"{prefix}jaas."):
            add("", module.key, module)
    if brokers := _binder_brokers(written):
        add("", _SERVERS, brokers)
    of_spring = [(found, setting) for key, setting in written.items() if (found := _SPRING.fullmatch(key))]
    for found, setting in of_spring:
        name, is_entry = re.subn(r"\[\d+\]$", "", re.sub("[-_]", "", found[2]).lower())
        name = _SPRING_NAMES.get(name, "")
        if is_entry and (earlier := clients.get(found[1] or "", {}).get(name)):
            add(found[1], name, replace(earlier, value=f"{earlier.value},{setting.value}"))
        else:
            add(found[1], name, setting)
    for found, setting in of_spring:
        if entry := _SPRING_MAP.fullmatch(found[2]):
            add(found[1], entry[1] or entry[2], setting)
    # In an application that gives Spring its login, `kafka.*` are settings of its own, which no client reads.
    is_spring = any(key.startswith("spring.") and _PROTOCOL in key for key in written)
    prefixed = {key: setting for key, setting in written.items() if not (is_spring and key.startswith("kafka."))}
    for prefix in _PREFIXES:
        for key, setting in prefixed.items():
            if start := re.match(prefix, key):
                name = key[start.end() :].strip("[]").replace("bootstrap-servers", _SERVERS)
                add(start[1], name.replace("-", ".") if _WITH_DASHES.match(key) else name, setting)
    return clients


def _binder_brokers(written: Mapping[str, Property]) -> Property | None:
    """Return the brokers of Spring Cloud Stream, which has a setting for the port of those without one."""
    brokers = written.get(f"{_BINDER}brokers")
    port = written.get(f"{_BINDER}default-broker-port") or written.get(f"{_BINDER}defaultBrokerPort")
    if brokers is None or port is None:
        return brokers
    with contextlib.suppress(ConfigError):  # Reported later, if these brokers are used.
        hosts = _resolved(brokers, written, {}).value.replace(",", " ").split()
        return replace(brokers, value=",".join(host if ":" in host else f"{host}:{port.value}" for host in hosts))
    return brokers


def _spring_login_module(written: Mapping[str, Property], prefix: str) -> Property | None:
    """Return the section `jaas` of Spring as `sasl.jaas.config`."""
    module = written.get(f"{prefix}login-module") or written.get(f"{prefix}loginModule")
    if module is None:
        return None
    options = []
    for key, setting in written.items():
        if key.startswith(f"{prefix}options."):
            value = setting.value
            with contextlib.suppress(ConfigError):  # Reported later, if this module is used.
                value = re.sub(r'["\\]', r"\\\g<0>", _resolved(setting, written, {}).value)
            if value:
                options.append(f'{key.removeprefix(f"{prefix}options.")}="{value}"')
    return replace(module, key="sasl.jaas.config", value=f"{module.value} required {' '.join(options)};")


def _chosen(clients: Mapping[str, Mapping[str, Property]]) -> dict[str, Property]:
    """Return the common settings; if they lack servers or a part of the login, with those of the first client."""
    common, *others = clients.values()
    protocol = common[_PROTOCOL].value.upper() if _PROTOCOL in common else ""
    is_complete = protocol == "PLAINTEXT" or (protocol.startswith("SASL_") and "sasl.jaas.config" in common)
    if protocol == "SSL":
        is_complete = any(name.startswith("ssl.") for name in common)
    chosen = dict(common)
    if not is_complete:
        chosen |= next((client for client in others if client.keys() - {_SERVERS}), {})
    if _SERVERS not in chosen:
        chosen |= next(({_SERVERS: client[_SERVERS]} for client in others if _SERVERS in client), {})
    for setting in (setting for client in others for setting in client.values()):
        if setting.key not in chosen or chosen[setting.key].value != setting.value:
            reason = "is that of one client, and is not used; to log in as that client, give the sidecar its own file"
            log.warning("%s", setting.fault(reason))
            break
    return chosen


def _resolved(setting: Property, written: Mapping[str, Property], chosen: Mapping[str, Property]) -> Property:
    """Replace the placeholders, except those of Kafka's config providers."""
    providers = chosen["config.providers"].value.replace(",", " ").split() if "config.providers" in chosen else []
    value, start = setting.value, 0
    for _ in range(_REPLACEMENTS_MAX):
        if (found := _PLACEHOLDER.search(value, start)) is None:
            return replace(setting, value=value)
        if found[1] in providers:
            start = found.end()
            continue
        text = _look_up(found[1], written)
        if text is None and (text := found[2]) is None:
            name = shown_variable(found[1], setting.key)
            raise ConfigError([setting.fault(f"neither the environment nor the file has a value for ${{{name}}}")])
        if len(value := value[: found.start()] + text + value[found.end() :]) > _VALUE_LENGTH_MAX:
            break
    raise ConfigError([setting.fault("has placeholders that refer to each other")])


def _look_up(name: str, written: Mapping[str, Property]) -> str | None:
    for variable in (name, re.sub(r"\W", "_", name).upper()):
        if variable in os.environ:
            return os.environ[variable]
    return written[name].value if name in written else None


def _followed(setting: Property) -> Property:
    """Turn Spring's resources into names of files, and refuse what only the application can find."""
    if setting.key in _OWN_STORES and setting.value:
        reason = "refers to the framework's own stores; name their files in ssl.truststore.* and ssl.keystore.*"
        raise ConfigError([setting.fault(reason)])
    if not setting.key.endswith(".location"):
        return setting
    if setting.value.startswith("classpath:"):
        raise ConfigError([setting.fault("is on the application's class path; name a file: file:PATH")])
    return replace(setting, value=re.sub("^file:(//)?", "", setting.value))
