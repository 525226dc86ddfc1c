"""Checks the constraints between the keys of the sidecar's configuration. Each check yields a `Violation` (a key and an
error message) for every error that it finds.

The models call a check only after each single value of the section has been validated. The path of a `Violation` is
relative to that section.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from typing import TYPE_CHECKING, Any, TypeAlias, cast

from pydantic import model_validator
from pydantic_core import PydanticCustomError

from tidegate.config.faults import KeyPath
from tidegate.config.values import HostPort, may_collide

if TYPE_CHECKING:
    from tidegate.config.sidecar import (
        ClientAuth,
        ClusterSecurity,
        Listener,
        ListenerSecurity,
        Probe,
        Sasl,
        SecurityProtocol,
        SidecarConfig,
        Ssl,
    )

Violation: TypeAlias = tuple[KeyPath, str]
"""An error in a section. It consists of the key's path, relative to the section, and the error message."""

RULES_VIOLATED = "rules_violated"
NEEDS_ADVERTISED_HOST = "bind has a wildcard address: name the host that clients connect to"
NEEDS_SIDECAR_IDENTITY = (
    "must be sidecar: the sidecar terminates TLS, so brokers see its certificate and not the client's"
)


def validator(faults: Callable[[Any], Iterator[Violation]]) -> Any:
    """Wrap the check function `faults` in a pydantic validator for a configuration section, and return the validator.
    If the check yields violations, the validator raises one error that contains all of them.
    """

    def validate(section: Any) -> Any:
        if found := list(faults(section)):
            reasons = "; ".join(reason for _, reason in found)
            raise PydanticCustomError(RULES_VIOLATED, "{reasons}", {"reasons": reasons, "violations": found})
        return section

    return model_validator(mode="after")(validate)


def violations_in(context: dict[str, object]) -> list[Violation]:
    """Extract and return the list of violations from a pydantic error. `context` is the `ctx` dictionary of an error
    that was raised by this module's `validator`.
    """
    return cast("list[Violation]", context["violations"])


def security_faults(security: ClusterSecurity) -> Iterator[Violation]:
    """Check the section `cluster.security`. Report each missing key that the SASL mechanism requires. Also report each
    key that is set but has no effect.
    """
    yield from ssl_faults(security.ssl, security.protocol)
    sasl = security.sasl
    given = [key for key, value in sasl if value != type(sasl).model_fields[key].default]
    if not security.protocol.startswith("SASL_"):
        for key in given:
            yield ("sasl", key), needs_sasl(security.protocol)
        return
    if sasl.mechanism is None:
        yield ("sasl", "mechanism"), f"required with protocol {security.protocol}"
        return
    cause, needed, optional = _keys_of_login(sasl)
    for key in type(sasl).model_fields:
        if key in needed and key not in given:
            others = ", or token_endpoint or token_command" if key == "token_file" else ""
            yield ("sasl", key), f"required with {cause}{others}"
        elif key in given and key not in ("mechanism", cause, *needed, *optional):
            yield ("sasl", key), f"has no effect with {cause}; leave it out"


def _keys_of_login(sasl: Sasl) -> tuple[str, tuple[str, ...], tuple[str, ...]]:
    """Return the keys of the section `sasl` that apply to the configured SASL mechanism. The result is the tuple
    (label, required keys, optional keys). The label is a text for error messages, such as "mechanism PLAIN".
    """
    mechanism = f"mechanism {sasl.mechanism}"
    retries = ("token_retry_backoff_ms", "token_retry_backoff_max_ms")
    match sasl.mechanism:
        case "OAUTHBEARER" if sasl.token_endpoint:
            trust = ("token_endpoint_ca_file", "token_endpoint_ca_password_file", "token_endpoint_verify_hostname")
            request = ("scope", "token_parameters", "token_connect_timeout_ms", "token_read_timeout_ms")
            return "token_endpoint", ("client_id", "client_secret_file"), ("extensions", *request, *trust, *retries)
        case "OAUTHBEARER" if sasl.token_command:
            return "token_command", (), ("extensions",)
        case "OAUTHBEARER":
            return mechanism, ("token_file",), ("extensions",)
        case "AWS_MSK_IAM" if sasl.aws_role_arn:
            role = ("aws_role_session_name", "aws_role_external_id", "aws_sts_region")
            return "aws_role_arn", (), ("aws_region", *role, *retries)
        case "AWS_MSK_IAM":
            return mechanism, (), ("aws_region", "aws_profile", *retries)
        case "GSSAPI" if sasl.kerberos_keytab_file:
            return "kerberos_keytab_file", ("kerberos_principal",), ("kerberos_service_name", *retries)
        case "GSSAPI":
            return mechanism, (), ("kerberos_service_name", "kerberos_principal", "kerberos_ticket_cache", *retries)
        case "PLAIN" if sasl.token_command:
            return "token_command", ("username",), ()
        case "PLAIN":
            return mechanism, ("username", "password_file"), ()
        case _:
            return mechanism, ("username", "password_file"), ("extensions",)


def ssl_faults(ssl: Ssl, protocol: SecurityProtocol) -> Iterator[Violation]:
    """Report each key of the section `ssl` that is set but has no effect. For example, no TLS key has an effect if the
    protocol is PLAINTEXT.
    """
    if not is_tls(protocol):
        remedy = "SASL_SSL" if protocol.startswith("SASL_") else "SSL"
        for key, field in type(ssl).model_fields.items():
            if getattr(ssl, key) != field.default:
                yield ("ssl", key), f"has no effect with protocol {protocol}; set protocol {remedy}"
        return
    if ssl.ca_file is None and ssl.ca_password_file is not None:
        yield ("ssl", "ca_password_file"), "has no effect without ca_file; name the trust store too"
    if ssl.cert_file is None:
        for key in ("key_file", "key_password_file"):
            if getattr(ssl, key) is not None:
                yield ("ssl", key), "has no effect without cert_file; name the certificate too"


def listener_security_faults(security: ListenerSecurity) -> Iterator[Violation]:
    """Check the TLS keys of a listener.

    A TLS listener needs its own certificate. The sidecar must terminate TLS, because it rewrites addresses in
    responses.
    """
    ssl, client_auth = security.ssl, security.client_auth
    yield from ssl_faults(ssl, security.protocol)
    if not is_tls(security.protocol):
        for key in ("client_auth", "allowed_clients"):
            if getattr(security, key) not in ("none", ()):
                yield (key,), f"has no effect with protocol {security.protocol}; set protocol SSL"
        return
    if ssl.cert_file is None:
        reason = f"required with protocol {security.protocol}: the sidecar terminates TLS to rewrite addresses"
        yield ("ssl", "cert_file"), reason
    yield from client_auth_faults(ssl, client_auth)
    if security.allowed_clients and client_auth != "required":
        yield ("allowed_clients",), f"has no effect with client_auth {client_auth}; set client_auth required"


def client_auth_faults(ssl: Ssl, client_auth: ClientAuth) -> Iterator[Violation]:
    """Check a listener's TLS settings against `client_auth`, which says whether the listener asks for client
    certificates. If the listener asks for them, the key `ca_file` is required.

    Keys that are set but have no effect are reported too.
    """
    if client_auth == "none":
        for key in ("ca_file", "crl_file"):
            if getattr(ssl, key) is not None:
                yield ("ssl", key), "has no effect with client_auth none; set client_auth, or leave it out"
    elif ssl.ca_file is None:
        yield (
            ("ssl", "ca_file"),
            f"required with client_auth {client_auth}; name the CA that signs the clients' certificates",
        )
    if not ssl.verify_hostname:
        yield (
            ("ssl", "verify_hostname"),
            "has no effect on a listener, because clients' host names are not checked; leave it out",
        )


def needs_sasl(protocol: SecurityProtocol) -> str:
    """Return an error message which says that a SASL key has no effect, because `protocol` does not use SASL."""
    remedy = "SASL_SSL" if is_tls(protocol) else "SASL_PLAINTEXT"
    return f"has no effect with protocol {protocol}; set protocol {remedy}"


def is_tls(protocol: SecurityProtocol) -> bool:
    """Whether connections of this protocol are encrypted."""
    return protocol in ("SSL", "SASL_SSL")


def probe_faults(probe: Probe) -> Iterator[Violation]:
    """Check that `min_interval_ms` is not longer than `idle_interval_ms`."""
    if probe.idle_interval_ms is not None and probe.min_interval_ms > probe.idle_interval_ms:
        yield ("min_interval_ms",), f"must not be above idle_interval_ms ({probe.idle_interval_ms})"


def listener_faults(listener: Listener) -> Iterator[Violation]:
    """Check the addresses and ports of one listener. For example, a listener with a wildcard address needs
    `advertised_host`, and the bootstrap port must not be one of the `node_ports`.
    """
    if listener.bind.is_wildcard and listener.advertised_host is None:
        yield ("advertised_host",), NEEDS_ADVERTISED_HOST
    if listener.bind.port in listener.node_ports:
        yield ("node_ports",), f"must not contain the port of bind ({listener.bind.port})"
    advertised = listener.advertised_node_ports
    if advertised is not None and len(advertised) != len(listener.node_ports):
        counts = f"{len(listener.node_ports)} ports, not {len(advertised)}"
        yield ("advertised_node_ports",), f"must be as long as node_ports: {counts}"
    if listener.identity == "sidecar":
        yield from _sidecar_identity_faults(listener)


def _sidecar_identity_faults(listener: Listener) -> Iterator[Violation]:
    """Check that a listener with `identity: sidecar` either binds a loopback address or requires client certificates.
    This is needed because every client of such a listener uses the sidecar's own Kafka login.

    The listener also must not have a SASL protocol, because its clients do not log in.
    """
    security = listener.security
    if security.protocol.startswith("SASL_"):
        plain = security.protocol.removeprefix("SASL_")
        yield (
            ("security", "protocol"),
            f"must not use SASL with identity sidecar, because clients do not log in then; set protocol {plain}",
        )
    if not listener.bind.is_loopback and security.client_auth != "required":
        reason = (
            f"must be required: with identity sidecar, everybody who reaches {listener.bind} has the sidecar's "
            "permissions. Alternatively, bind a loopback address, or set identity to client"
        )
        yield ("security", "client_auth"), reason


def sidecar_faults(config: SidecarConfig) -> Iterator[Violation]:
    """Check the constraints that involve several sections of the configuration. For example, the listeners must have
    unique names and ports, and no bootstrap server can be an address of this sidecar.
    """
    yield from _name_faults(config.listeners)
    yield from _identity_faults(config)
    for index, listener in enumerate(config.listeners):
        found = (list(_collisions(earlier, index, listener)) for earlier in config.listeners[:index])
        yield from next(filter(None, found), ())
    for index, listener in enumerate(config.listeners):
        yield from _admin_collisions(config.admin.bind, index, listener)
    for index, server in enumerate(config.cluster.bootstrap_servers):
        if any(_is_own_port(server, listener) for listener in config.listeners) or server == config.admin.bind:
            yield ("cluster", "bootstrap_servers", index), "is a port of this sidecar; name a broker"


def _name_faults(listeners: tuple[Listener, ...]) -> Iterator[Violation]:
    seen: set[str] = set()
    for index, listener in enumerate(listeners):
        if listener.name in seen:
            yield ("listeners", index, "name"), "must be unique among the listeners"
        seen.add(listener.name)


def _identity_faults(config: SidecarConfig) -> Iterator[Violation]:
    """If the sidecar authenticates to the brokers with only a TLS client certificate (no SASL), check that every
    listener has the setting `identity: sidecar`. This setting means that the listener's clients use the sidecar's own
    Kafka login.

    The brokers see this certificate on the connections of all clients, so every client gets the sidecar's permissions.
    """
    security = config.cluster.security
    if security.protocol != "SSL" or security.ssl.cert_file is None:
        return
    for index, listener in enumerate(config.listeners):
        if listener.identity == "client":
            yield ("listeners", index, "identity"), NEEDS_SIDECAR_IDENTITY


def _collisions(one: Listener, index: int, other: Listener) -> Iterator[Violation]:
    """Yield a `Violation` for each port conflict between the listeners `one` and `other`. `index` is the index of
    `other` in the list of listeners.
    """
    if not may_collide(one.bind.host, other.bind.host):
        return
    if other.bind.port == one.bind.port:
        yield ("listeners", index, "bind"), f"uses the same port as listener `{one.name}`"
    if other.bind.port in one.node_ports:
        yield ("listeners", index, "bind"), f"uses a node port of listener `{one.name}` ({one.node_ports})"
    if one.bind.port in other.node_ports:
        yield ("listeners", index, "node_ports"), f"must not contain the port of listener `{one.name}`"
    if other.node_ports.overlaps(one.node_ports):
        yield ("listeners", index, "node_ports"), f"must not overlap those of listener `{one.name}` ({one.node_ports})"


def _admin_collisions(admin: HostPort, index: int, listener: Listener) -> Iterator[Violation]:
    if not may_collide(admin.host, listener.bind.host):
        return
    if admin.port == listener.bind.port:
        yield ("admin", "bind"), f"uses the same port as listener `{listener.name}`"
    if admin.port in listener.node_ports:
        yield ("listeners", index, "node_ports"), f"must not contain the port of admin.bind ({admin.port})"


def _is_own_port(server: HostPort, listener: Listener) -> bool:
    return server.host == listener.bind.host and (
        server.port == listener.bind.port or server.port in listener.node_ports
    )
