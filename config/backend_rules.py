"""Checks the constraints between the keys of the backend's configuration. Each check yields a `Violation` (a key and an
error message) for every error that it finds.

`rules` has the checks for the sidecar's configuration.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import TYPE_CHECKING

from tidegate.config.faults import KeyPath
from tidegate.config.rules import Violation, client_auth_faults, is_tls, needs_sasl, ssl_faults
from tidegate.config.values import HostPort, may_collide

if TYPE_CHECKING:
    from tidegate.config.backend import BackendConfig, BackendSecurity, Node, Quorum

_BROKER_KEYS = ("listen", "advertised_host", "replay_delay_ms", "publish_delay_ms")


def node_faults(node: Node) -> Iterator[Violation]:
    """Check that a node's configuration keys match its roles (broker, controller or both). The node needs a listening
    address for each of its roles. It must not set the keys of a role that it does not have.
    """
    if len(set(node.roles)) < len(node.roles):
        yield ("roles",), "must not name a role twice"
    if "broker" in node.roles:
        if node.listen is None:
            yield ("listen",), "required for a broker"
        elif node.listen.is_wildcard and node.advertised_host is None:
            yield ("advertised_host",), "listen has a wildcard address: name the host that clients connect to"
    else:
        for key in _BROKER_KEYS:
            if getattr(node, key):
                yield (key,), "has no effect on a node without the role broker; leave it out"
    if "controller" in node.roles and node.controller_listen is None:
        yield ("controller_listen",), "required for a controller"
    if "controller" not in node.roles and node.controller_listen is not None:
        yield ("controller_listen",), "has no effect on a node without the role controller; leave it out"


def quorum_faults(quorum: Quorum) -> Iterator[Violation]:
    """Check the TLS settings for the connections between the backend's nodes. If the nodes use TLS, they must use
    mutual TLS. The key `allowed_subjects` must then list the subjects of the nodes' certificates.
    """
    ssl = quorum.ssl
    if ssl == type(ssl)():
        if quorum.allowed_subjects:
            yield ("allowed_subjects",), "has no effect without TLS between nodes; set ssl.ca_file and ssl.cert_file"
        return
    for key in ("ca_file", "cert_file"):
        if getattr(ssl, key) is None:
            yield ("ssl", key), "required for TLS between nodes: each node verifies the other node's certificate"
    if not quorum.allowed_subjects:
        yield ("allowed_subjects",), "required for TLS between nodes; list the subjects of the nodes' certificates"


def security_faults(security: BackendSecurity) -> Iterator[Violation]:
    """Check the backend's section `security`. Report each missing key that the security protocol requires. Also report
    each key that is set but has no effect.
    """
    protocol, client_auth = security.protocol, security.client_auth
    yield from ssl_faults(security.ssl, protocol)
    if is_tls(protocol):
        if security.ssl.cert_file is None:
            yield ("ssl", "cert_file"), f"required with protocol {protocol}"
        yield from client_auth_faults(security.ssl, client_auth)
    elif client_auth != "none":
        yield ("client_auth",), f"has no effect with protocol {protocol}; set protocol SSL"
    if not protocol.startswith("SASL_"):
        for key in ("users_file", "session_lifetime_ms"):
            if getattr(security, key) != type(security).model_fields[key].default:
                yield (key,), needs_sasl(protocol)
    if protocol == "PLAINTEXT" and security.delegation_token_secret_file is not None:
        yield (
            ("delegation_token_secret_file",),
            "has no effect with protocol PLAINTEXT, because clients do not authenticate; set protocol SASL_PLAINTEXT",
        )
    if security.authorizer == "none":
        for key in ("super_users", "allow_everyone_if_no_acl_found"):
            if getattr(security, key):
                yield (key,), "has no effect without an authorizer; set authorizer standard"


def backend_faults(config: BackendConfig) -> Iterator[Violation]:
    """Check the constraints that involve several nodes of the backend's cluster. For example, node ids and ports must
    be unique.

    There must also be a controller and a broker, and the default replication factor must not exceed the number of
    brokers.
    """
    brokers = sum("broker" in node.roles for node in config.nodes)
    for role in ("controller", "broker"):
        if not any(role in node.roles for node in config.nodes):
            yield ("nodes",), f"must have at least one node with the role {role}"
    if 0 < brokers < config.defaults.replication_factor:
        yield ("defaults", "replication_factor"), f"must not be above the number of brokers ({brokers})"
    seen: set[int] = set()
    for index, node in enumerate(config.nodes):
        if node.id in seen:
            yield ("nodes", index, "id"), "must be unique among the nodes"
        seen.add(node.id)
    yield from _exposed_controllers(config)
    yield from _bypassed_logins(config)
    yield from _local_faults(config)
    yield from _data_dir_faults(config)
    yield from _port_faults(config)


def doubtful_tildes(config: BackendConfig, tildes: frozenset[KeyPath]) -> frozenset[KeyPath]:
    """Return the keys with the value `~` that count as blank. YAML reads `~` as null, but a user who writes
    `data_dir: ~` may mean the home folder.
    """
    return tildes & {("data_dir",)} if _serves_other_machines(config) else frozenset()


def local_controllers(config: BackendConfig) -> set[int]:
    """Return the ids of the controllers that this process runs."""
    controllers = {node.id for node in config.nodes if "controller" in node.roles}
    return controllers if config.local is None else controllers & set(config.local)


def _serves_other_machines(config: BackendConfig) -> bool:
    return any(node.listen is not None and not node.listen.is_loopback for node in config.nodes)


def _exposed_controllers(config: BackendConfig) -> Iterator[Violation]:
    """If the nodes do not use TLS, check that every controller listens on a loopback address. On any other address, an
    attacker could connect and pretend to be a node.
    """
    if config.quorum.ssl.cert_file is not None:
        return
    for index, node in enumerate(config.nodes):
        if node.controller_listen is not None and not node.controller_listen.is_loopback:
            yield (
                ("nodes", index, "controller_listen"),
                "must be a loopback address unless the nodes use TLS, because everybody who can connect could "
                "act as a node; set quorum.ssl and quorum.allowed_subjects",
            )


def _bypassed_logins(config: BackendConfig) -> Iterator[Violation]:
    """Check that the nodes use TLS if they run in several processes, and the brokers have logins.
    Without TLS, a controller cannot tell a node from any other process on its machine.
    """
    security = config.security
    has_logins = security.protocol.startswith("SASL_") or security.client_auth != "none"
    has_remote_nodes = config.local is not None and any(node.id not in config.local for node in config.nodes)
    if has_logins and has_remote_nodes and config.quorum.ssl.cert_file is None:
        yield (
            ("quorum", "ssl"),
            "required if a cluster with logins runs in several processes, because any process on this machine could "
            "delete topics or change credentials at a controller's port without a login; set quorum.ssl and "
            "quorum.allowed_subjects, or remove `local` to run all nodes in one process",
        )


def _data_dir_faults(config: BackendConfig) -> Iterator[Violation]:
    """Check that a process that runs a controller has a `data_dir` where it needs one. If other machines can use the
    cluster, the file must say explicitly that the metadata is kept only in memory.
    """
    controllers = {node.id for node in config.nodes if "controller" in node.roles}
    local = local_controllers(config)
    if config.data_dir is not None or not local:
        return
    if local != controllers:
        yield (
            ("data_dir",),
            "required if the controllers run in several processes, because a controller must remember its vote "
            "after a restart",
        )
    elif "data_dir" not in config.model_fields_set and _serves_other_machines(config):
        yield (
            ("data_dir",),
            "required if a broker listens on more than loopback, because a restart would lose all topics, ACLs and "
            "credentials; name a folder, or write `data_dir: null` to keep them only in memory",
        )


def _local_faults(config: BackendConfig) -> Iterator[Violation]:
    """Check the key `local`, which lists the nodes that this process runs.

    Each entry must be a configured node. If a controller runs in another process, the controllers need addresses that
    other processes can connect to.
    """
    if config.local is None:
        return
    known = {node.id for node in config.nodes}
    for index, node_id in enumerate(config.local):
        if node_id not in known:
            yield ("local", index), "must be the id of a node"
        if node_id in config.local[:index]:
            yield ("local", index), "must not name a node twice"
    controllers = {node.id for node in config.nodes if "controller" in node.roles}
    if controllers <= set(config.local):
        return
    for index, node in enumerate(config.nodes):
        if node.controller_listen is not None and node.controller_listen.is_wildcard:
            yield ("nodes", index, "controller_listen"), "must be an address that the other processes can connect to"


def _port_faults(config: BackendConfig) -> Iterator[Violation]:
    claimed: list[tuple[HostPort, str]] = []
    for index, node in enumerate(config.nodes):
        for key in ("listen", "controller_listen"):
            address: HostPort | None = getattr(node, key)
            if address is None:
                continue
            if owner := _key_with_same_port(claimed, address):
                yield ("nodes", index, key), f"uses the same port as {owner}"
            claimed.append((address, f"{key} of node {node.id}"))
    if config.admin.bind is not None and (owner := _key_with_same_port(claimed, config.admin.bind)):
        yield ("admin", "bind"), f"uses the same port as {owner}"


def _key_with_same_port(claimed: list[tuple[HostPort, str]], address: HostPort) -> str | None:
    return next(
        (owner for other, owner in claimed if other.port == address.port and may_collide(other.host, address.host)),
        None,
    )
