"""Defines every configuration key of the backend, with its default, its valid range and its description.

The descriptions also appear in the JSON Schema and in the manual. Constraints between keys are in `backend_rules`.
"""

from __future__ import annotations

from typing import Annotated, Literal, TypeAlias

from tidegate.config import backend_rules, rules
from tidegate.config.blanks import NoBlank
from tidegate.config.sidecar import DAY_MS, HOUR_MS, INT32_MAX, ClientAuth, Logging, Section, SecurityProtocol, Ssl
from tidegate.config.values import (
    ANY_CASE,
    SPLIT_AT_COMMAS,
    SPLIT_AT_SEMICOLONS,
    Address,
    Entries,
    File,
    Flag,
    Principal,
    ReachableHost,
    Text,
    Whole,
)

Role: TypeAlias = Annotated[Literal["controller", "broker"], ANY_CASE]
Authorizer: TypeAlias = Annotated[Literal["none", "standard"], ANY_CASE]
ReadConsistency: TypeAlias = Annotated[Literal["local", "linearizable"], ANY_CASE]

NodeId: TypeAlias = Annotated[int, Whole(0, INT32_MAX)]
NodeIds: TypeAlias = Annotated[tuple[NodeId, ...], Entries(1, 100), SPLIT_AT_COMMAS]
INT16_MAX = 2**15 - 1
_NO_BLANK_DATA_DIR = NoBlank(
    "name a folder",
    "to keep everything only in memory",
    only_if=lambda config: bool(backend_rules.local_controllers(config)),
)
_NO_BLANK_LOCAL = NoBlank(
    "list the nodes of this process", "to run all nodes here", only_if=lambda config: len(config.nodes) > 1
)


class Node(Section):
    """One node of the cluster: a controller, a broker, or both."""

    id: NodeId
    """Node id, which must be unique in the cluster."""
    roles: Annotated[tuple[Role, ...], Entries(1, 2), SPLIT_AT_COMMAS]
    """Roles of the node. Write a list or a comma-separated string."""
    listen: Address | None = None
    """Address at which this broker accepts clients. Required for a broker."""
    controller_listen: Address | None = None
    """Address at which this controller accepts connections from other nodes and from Kafka's command-line tools.
    Required for a controller.
    """
    advertised_host: ReachableHost | None = None
    """Host that this broker tells clients to connect to. If null, the host in `listen` is used."""
    replay_delay_ms: Annotated[int, Whole(0, HOUR_MS)] = 0
    """How long this broker waits before it applies committed metadata. Use this key to simulate a broker that gets
    metadata changes late.
    """
    publish_delay_ms: Annotated[int, Whole(0, HOUR_MS)] = 0
    """How long this broker waits before it enforces changes of ACLs and credentials. This delay is added to
    `replay_delay_ms`.
    """

    _keys_agree = rules.validator(backend_rules.node_faults)


class Quorum(Section):
    """The settings of the metadata quorum: its timeouts, and the mutual TLS for the connections between nodes."""

    election_timeout_ms: Annotated[int, Whole(10, HOUR_MS)] = 1000
    """How long a controller that wants to become the leader waits for a majority of the votes. After this time, it
    starts another election.
    """
    fetch_timeout_ms: Annotated[int, Whole(10, HOUR_MS)] = 2000
    """A follower controller starts an election if it has not fetched successfully from the leader for this time."""
    ssl: Ssl = Ssl()
    allowed_subjects: Annotated[tuple[Text, ...], Entries(0, 1000), SPLIT_AT_SEMICOLONS] = ()
    """Subjects of the TLS certificates that belong to the cluster's nodes, such as `CN=node-1,O=Acme`. Only a
    certificate with one of these subjects is accepted as a node's certificate. Write a list or a semicolon-separated
    string.
    """

    _keys_agree = rules.validator(backend_rules.quorum_faults)


class Defaults(Section):
    """The default number of partitions and the default replication factor for new topics."""

    num_partitions: Annotated[int, Whole(1, 100_000)] = 1
    """Default number of partitions of a new topic."""
    replication_factor: Annotated[int, Whole(1, INT16_MAX)] = 1
    """Default replication factor of a new topic. It must not exceed the number of brokers."""


class BackendSecurity(Section):
    """The TLS, SASL and authorization settings for the connections from clients to the brokers."""

    protocol: SecurityProtocol = "PLAINTEXT"
    """Security protocol of the brokers' ports for clients."""
    ssl: Ssl = Ssl()
    client_auth: ClientAuth = "none"
    """Whether clients must present a TLS certificate."""
    users_file: File | None = None
    """File with the users for SASL PLAIN, with one `NAME:PASSWORD` on each line. If null, only SCRAM is supported."""
    session_lifetime_ms: Annotated[int, Whole(0, DAY_MS)] = HOUR_MS
    """Time after which a client must authenticate again with SASL. With 0, clients never have to authenticate again."""
    delegation_token_secret_file: File | None = None
    """File with the secret key for delegation tokens. If null, delegation tokens are disabled."""
    authorizer: Authorizer = "none"
    """Whether ACLs are enforced. `standard` behaves like Kafka's StandardAuthorizer, and `none` allows everything."""
    super_users: Annotated[tuple[Principal, ...], Entries(0, 1000), SPLIT_AT_SEMICOLONS] = ()
    """Principals that have all permissions, such as `User:admin`. Write a list or a semicolon-separated string."""
    allow_everyone_if_no_acl_found: Flag = False
    """Whether everybody is allowed to access a resource that has no ACL."""

    _keys_agree = rules.validator(backend_rules.security_faults)


class BackendAdmin(Section):
    """The HTTP server for the metrics and the health checks."""

    bind: Address | None = None
    """Address of the HTTP server for the metrics and the health checks. If null, the server is not started."""


class BackendConfig(Section):
    """The whole configuration of a backend, which is Tidegate's own Kafka cluster for metadata only."""

    cluster_id: Text
    """Id of the cluster. Use the same id for all nodes of the cluster."""
    data_dir: Annotated[File | None, _NO_BLANK_DATA_DIR] = None
    """Directory for the metadata logs and snapshots, with one folder for each node. If null, the logs and snapshots are
    kept only in memory. If the process runs a controller and a broker listens on more than loopback, you must set this
    key, to a directory or to null.
    """
    local: Annotated[NodeIds | None, _NO_BLANK_LOCAL] = None
    """One backend process can run several nodes (brokers and controllers). This key lists the ids of the nodes that
    this process runs. If null, the process runs all nodes.
    """
    noop_interval_ms: Annotated[int, Whole(0, HOUR_MS)] = 500
    """How often the active controller appends an empty record (NoOp) to the metadata log. These records make the log's
    offset advance even in an idle cluster. With 0, the controller appends no NoOp records.
    """
    state_wait_ms: Annotated[int, Whole(0, 300_000)] = 3000
    """A request can demand that the broker has read the metadata log up to a certain offset (KIP-1243). This key is the
    maximum time that the broker waits to reach that offset. If the broker does not reach the offset in time, it
    responds with STALE_METADATA. With 0, the broker does not wait.
    """
    read_consistency: ReadConsistency = "local"
    """How a broker answers an ordinary metadata read, which does not demand a minimum offset of the metadata log
    (KIP-1243). With `local`, the broker answers at once with the metadata that it has. With `linearizable`, the broker
    first catches up with the active controller.
    """
    nodes: Annotated[tuple[Node, ...], Entries(1, 100)]
    quorum: Quorum = Quorum()
    defaults: Defaults = Defaults()
    security: BackendSecurity = BackendSecurity()
    admin: BackendAdmin = BackendAdmin()
    logging: Logging = Logging()

    _keys_agree = rules.validator(backend_rules.backend_faults)
