"""Builds the configuration section `cluster` from the arguments of a command or of Tidegate's Python library."""

from __future__ import annotations

import os
from collections.abc import Iterable, Mapping
from pathlib import Path
from typing import Any, Final

from tidegate.config.faults import ConfigError, Fault, KeyPath, dotted
from tidegate.config.files import Inline
from tidegate.config.origin import Form, Interface, Origin
from tidegate.config.redaction import shown_key
from tidegate.config.sidecar import Cluster
from tidegate.config.validation import SECRETS, validate
from tidegate.config.values import AddressMapping, HostPort, parse_servers

_NOT_PYTHON_NAMES: Final = (
    "takes the names of librdkafka or Java, whichever library the clients use, such as "
    '{"security.protocol": "SASL_SSL", "ssl.ca.location": "<file>", "sasl.mechanism": "PLAIN", '
    '"sasl.username": "<user>", "sasl.password": "<password>"}'
)


def load_cluster(
    bootstrap: str | Iterable[str | HostPort] | None,
    command_config: str | Path | None = None,
    security: Mapping[str, Any] | None = None,
    address_map: Iterable[str | AddressMapping] = (),
    *,
    interface: Interface = "python",
) -> Cluster:
    """Return the validated section `cluster`, which has the bootstrap servers, the allowed hosts, the address map and
    the security settings.

    Args:
        bootstrap: the bootstrap servers. They override any servers in `command_config` or `security`.
        command_config: a file in one of the formats that `load.read_command_config` reads.
        security: an alternative to `command_config`. It has a Kafka client's properties, or the keys of
            `cluster.security` with the secrets themselves instead of file names.
        address_map: entries of the form `ADVERTISED=DIALLED`. They replace the address map of `command_config`.
        interface: how the user has passed the arguments. A command passes `options`.

    Raises:
        ValueError: `bootstrap` is invalid or missing, or both `command_config` and `security` are given.
        ConfigError: the file, `security` or `address_map` is invalid.
    """
    if command_config is None:
        keys = _keys_of(security or {})
    elif security:
        raise ValueError("pass either command_config or security")
    else:
        # Imported here, like the modules for properties below, so that a sidecar that the client factory starts is
        # ready sooner.
        from tidegate.config.load import read_command_config

        keys = read_command_config(command_config, interface=interface, needs_brokers=bootstrap is None)
    if bootstrap is not None:
        try:
            keys["bootstrap_servers"] = parse_servers(bootstrap)
        except ValueError as error:
            raise ValueError(f"bootstrap_servers: {error}") from None
    elif "bootstrap_servers" not in keys:
        raise ValueError("pass the brokers' addresses as bootstrap, or pass properties with bootstrap.servers")
    if mappings := list(address_map):
        keys["address_map"] = mappings
    cluster, violations = validate(Cluster, keys)
    if cluster is None:
        raise ConfigError(Fault(name=_name(at), reason=reason) for at, reason in violations)
    if command_config is not None:
        return cluster
    form: Form = "nothing" if not security else "keys" if _is_section(security) else "properties"
    return _with_origin(cluster, Origin(interface=interface, form=form, key_prefix=""))


def of_first_client(cluster: Cluster, option_names: Mapping[str, str] | None) -> Cluster:
    """Return a copy of the section `cluster`, with a note that its settings came from the options of a Python Kafka
    client. Because of this note, error messages call each setting by its name in that client's library.

    Use this if the settings were taken from the first client that the client factory created. See
    `Origin.option_names`.
    """
    return _with_origin(cluster, Origin(interface="python", form="client_options", option_names=option_names))


def _with_origin(cluster: Cluster, origin: Origin) -> Cluster:
    return cluster.model_copy(update={"security": cluster.security.with_origin(origin)})


def _name(path: KeyPath) -> str:
    return dotted(("cluster", *(shown_key(part, has_value=True) if isinstance(part, str) else part for part in path)))


def _is_section(security: Mapping[str, Any]) -> bool:
    """Return True if the dict `security` uses the keys of Tidegate's section `cluster.security`, such as `protocol`.
    Return False if it uses a Kafka client's property names, such as `security.protocol`.
    """
    return not any("." in key for key in security) or not {"protocol", "ssl", "sasl"}.isdisjoint(security)


def _keys_of(security: Mapping[str, Any]) -> dict[str, Any]:
    if _is_section(security):
        if security.get("security_protocol") is not None:
            # These are options of kafka-python or aiokafka. Validation would report each as an unknown key.
            raise ConfigError([Fault(name="security", reason=_NOT_PYTHON_NAMES)])
        return {"security": _with_inline_secrets(security)}
    from tidegate.config.clients.client_settings import cluster_keys
    from tidegate.config.clients.properties import Property

    texts = {key: _text(value) for key, value in security.items() if value is not None}
    return cluster_keys({key: Property(source="security", line=None, key=key, value=texts[key]) for key in texts})


def _with_inline_secrets(section: Mapping[str, Any]) -> dict[str, Any]:
    keys: dict[str, Any] = {}
    for key, value in section.items():
        if isinstance(value, Mapping):
            keys[key] = _with_inline_secrets(value)
        elif value is None:
            continue  # None means that the key is not set. As the text "None", it would be a wrong password.
        elif key not in SECRETS:
            keys[key] = value
        elif isinstance(value, str | bytes | int):
            keys[f"{key}_file"] = Inline(key, _text(value))
        else:
            raise TypeError(f"{key} must be text, not {type(value).__name__}")
    return keys


def _text(value: object) -> str:
    if isinstance(value, list | tuple):
        return ",".join(map(_text, value))
    if isinstance(value, str):
        # `str` would return the name of a member of a `(str, Enum)`.
        return str.__str__(value)
    return os.fsdecode(value) if isinstance(value, bytes | os.PathLike) else str(value)
