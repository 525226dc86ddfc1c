"""Says for each Kafka API how the sidecar treats it: as a gated read, as a metadata write, or as a request that is
simply forwarded. A session is a group of client connections whose reads must never return older metadata than the group
has already seen. A gated read is sent only to a broker that has caught up with the session.

Only gated reads are protected from stale metadata. The response to a forwarded (`PLAIN`) request may raise the metadata
offset that its session requires, but that response itself may be stale.

An API that is newer than the table `TRAITS` is treated as `PLAIN`, so the sidecar assumes that its requests change
something. The sidecar also logs a warning. For the reasons behind the table, see ARCHITECTURE.md, "Promises" and
"Routing".
"""

from dataclasses import dataclass, replace
from enum import Enum
from typing import Final

from tidegate.codec.api_keys import ApiKey


class Kind(Enum):
    """The three ways in which the sidecar handles a request: as a request to forward, as a gated read, or as a write.

    The kind also decides how the request is ordered among the other requests of its connection (see
    `sidecar.core.exchanges.connection`).
    """

    PLAIN = "plain"
    """The sidecar forwards the request to the client's broker at once."""
    READ = "read"
    """The request is a gated read. It waits until a broker is known to have all metadata that the session has seen."""
    WRITE = "write"
    """The request is a metadata write or a step of SASL authentication. It goes to the client's broker, and never
    overtakes an earlier read on its connection.
    """


class SessionEffect(Enum):
    """Says how a response of this API affects the session's later reads. After the response, these reads can require a
    higher offset in the metadata log.

    See ARCHITECTURE.md, "Promises".
    """

    NONE = "none"
    BROKER = "broker"
    """Later reads need at least the metadata offset that the responding broker had."""
    HEAD = "head"
    """Later reads need at least the head of the metadata log, because the response may reflect newer metadata than the
    responding broker has.
    """
    HEAD_EFFECTIVE = "head_effective"
    """Later reads need at least the head of the metadata log, and the broker must also have applied the log up to that
    offset. Writes of ACLs, SCRAM credentials and delegation tokens need this.
    """


@dataclass(frozen=True, slots=True, kw_only=True)
class Traits:
    """Describes how the sidecar treats the requests of one API.

    Attributes:
        pinned: whether a gated read must go to the client's broker, because no other broker has the data. There is no
            default, so that every gated read has to state it. For the other kinds it is False, although their requests
            are never rerouted.
        effective: whether the response comes from state that the broker updates after its metadata image, such as the
            authorizer's ACLs.
        changes: whether a request may repeat or undo a change if it reaches the broker late, after the client has
            retried it. Before the sidecar closes a connection, it waits for the responses to these requests.
            It is False for logins, fetches, heartbeats, JoinGroup, SyncGroup and telemetry. Their clients recover from
            a late duplicate. Also, brokers delay some of these responses on purpose, so the sidecar could never close
            a consumer's connection if it waited for them.
    """

    kind: Kind
    session_effect: SessionEffect
    pinned: bool
    effective: bool = False
    changes: bool = False

    @property
    def shows_shared_effects(self) -> bool:
        """Whether the response contains cluster-wide state, such as ACLs, that a broker updates a moment later than its
        metadata image.

        It is False for one broker's own state, such as its log directories.
        """
        return self.effective and not self.pinned


def api_name(api_key: int) -> str:
    """Returns Kafka's name of an API, such as ``Metadata``, for logs and metrics. Returns ``Unknown`` for every unknown
    key.
    """
    try:
        return "".join(word.capitalize() for word in ApiKey(api_key).name.split("_"))
    except ValueError:
        return "Unknown"


def _read(*, pinned: bool, effective: bool = False) -> Traits:
    return Traits(kind=Kind.READ, session_effect=SessionEffect.BROKER, pinned=pinned, effective=effective)


PLAIN: Final = Traits(kind=Kind.PLAIN, session_effect=SessionEffect.NONE, pinned=False, changes=True)
_REPEATABLE: Final = replace(PLAIN, changes=False)
_REVEALS: Final = Traits(kind=Kind.PLAIN, session_effect=SessionEffect.BROKER, pinned=False)
_REVEALS_HEAD: Final = Traits(kind=Kind.PLAIN, session_effect=SessionEffect.HEAD, pinned=False)
_WRITE: Final = Traits(kind=Kind.WRITE, session_effect=SessionEffect.HEAD, pinned=False, changes=True)
_ACCESS: Final = Traits(kind=Kind.WRITE, session_effect=SessionEffect.HEAD_EFFECTIVE, pinned=False, changes=True)

TRAITS: Final[dict[int, Traits]] = {
    # Gated reads
    ApiKey.METADATA: _read(pinned=False),
    ApiKey.DESCRIBE_ACLS: _read(pinned=False, effective=True),
    ApiKey.DESCRIBE_CONFIGS: _read(pinned=False),
    ApiKey.DESCRIBE_LOG_DIRS: _read(pinned=True, effective=True),
    ApiKey.DESCRIBE_DELEGATION_TOKEN: _read(pinned=False, effective=True),
    ApiKey.DESCRIBE_CLIENT_QUOTAS: _read(pinned=False),
    ApiKey.DESCRIBE_USER_SCRAM_CREDENTIALS: _read(pinned=False),
    ApiKey.DESCRIBE_CLUSTER: _read(pinned=False),
    ApiKey.LIST_CONFIG_RESOURCES: _read(pinned=False),
    ApiKey.DESCRIBE_TOPIC_PARTITIONS: _read(pinned=False),
    # Metadata writes
    ApiKey.CREATE_TOPICS: _WRITE,
    ApiKey.DELETE_TOPICS: _WRITE,
    ApiKey.CREATE_ACLS: _ACCESS,
    ApiKey.DELETE_ACLS: _ACCESS,
    ApiKey.ALTER_CONFIGS: _WRITE,
    ApiKey.CREATE_PARTITIONS: _WRITE,
    ApiKey.CREATE_DELEGATION_TOKEN: _ACCESS,
    ApiKey.RENEW_DELEGATION_TOKEN: _ACCESS,
    ApiKey.EXPIRE_DELEGATION_TOKEN: _ACCESS,
    ApiKey.ELECT_LEADERS: _WRITE,
    ApiKey.INCREMENTAL_ALTER_CONFIGS: _WRITE,
    ApiKey.ALTER_PARTITION_REASSIGNMENTS: _WRITE,
    ApiKey.ALTER_CLIENT_QUOTAS: _WRITE,
    ApiKey.ALTER_USER_SCRAM_CREDENTIALS: _ACCESS,
    ApiKey.UPDATE_FEATURES: _WRITE,
    ApiKey.UNREGISTER_BROKER: _WRITE,
    ApiKey.ADD_RAFT_VOTER: _WRITE,
    ApiKey.REMOVE_RAFT_VOTER: _WRITE,
    ApiKey.UNREGISTER_CONTROLLER: _WRITE,
    # Authentication, including re-authentication on an open connection. A broker accepts no other request until the
    # authentication has finished.
    ApiKey.SASL_HANDSHAKE: Traits(kind=Kind.WRITE, session_effect=SessionEffect.NONE, pinned=False),
    ApiKey.SASL_AUTHENTICATE: Traits(kind=Kind.WRITE, session_effect=SessionEffect.NONE, pinned=False),
    # The response names a partition leader of an internal topic. The request may create that topic, but the response
    # does not wait for the creation.
    ApiKey.FIND_COORDINATOR: _REVEALS,
    # These responses contain topics and partitions from the coordinator's metadata image. A heartbeat's response
    # contains them only if it has an assignment.
    ApiKey.CONSUMER_GROUP_HEARTBEAT: _REVEALS,
    ApiKey.SHARE_GROUP_HEARTBEAT: _REVEALS,
    ApiKey.STREAMS_GROUP_HEARTBEAT: _REVEALS,
    ApiKey.CONSUMER_GROUP_DESCRIBE: _REVEALS,
    ApiKey.SHARE_GROUP_DESCRIBE: _REVEALS,
    ApiKey.STREAMS_GROUP_DESCRIBE: _REVEALS,
    ApiKey.OFFSET_FETCH: _REVEALS,
    ApiKey.DESCRIBE_SHARE_GROUP_OFFSETS: _REVEALS,
    ApiKey.ALTER_SHARE_GROUP_OFFSETS: replace(_REVEALS, changes=True),
    ApiKey.DELETE_SHARE_GROUP_OFFSETS: replace(_REVEALS, changes=True),
    ApiKey.DESCRIBE_TRANSACTIONS: _REVEALS,
    # The response contains an assignment. The leader of a classic group has computed it from a Metadata response, which
    # may have come from any broker.
    ApiKey.SYNC_GROUP: _REVEALS_HEAD,
    # The response contains the same assignments as SyncGroup, but does not affect the session. Monitoring tools send
    # this request in bulk, and each response would cost the controller one DescribeQuorum request.
    ApiKey.DESCRIBE_GROUPS: _REPEATABLE,
    # A controller answers these requests, and it may be ahead of every broker. It may also be behind the brokers. A
    # controller that has lost its leadership still lists its reassignments, and describes the quorum until it learns of
    # the new leader.
    ApiKey.LIST_PARTITION_REASSIGNMENTS: _REVEALS_HEAD,
    ApiKey.DESCRIBE_QUORUM: _REVEALS_HEAD,
    # These responses contain metadata only if a partition has a new leader. The sidecar searches them for new leaders.
    ApiKey.PRODUCE: PLAIN,
    ApiKey.FETCH: _REPEATABLE,
    ApiKey.SHARE_FETCH: _REPEATABLE,
    ApiKey.SHARE_ACKNOWLEDGE: PLAIN,
    # The response contains the finalized features, which no gated read returns. Anybody may send this request, even
    # before logging in.
    ApiKey.API_VERSIONS: _REPEATABLE,
    # These requests depend on metadata, but their responses name only topics, partitions and brokers from the request.
    ApiKey.LIST_OFFSETS: _REPEATABLE,
    ApiKey.OFFSET_COMMIT: PLAIN,
    ApiKey.DELETE_RECORDS: PLAIN,
    ApiKey.OFFSET_FOR_LEADER_EPOCH: _REPEATABLE,
    ApiKey.ADD_PARTITIONS_TO_TXN: PLAIN,
    ApiKey.WRITE_TXN_MARKERS: PLAIN,
    ApiKey.TXN_OFFSET_COMMIT: PLAIN,
    ApiKey.ALTER_REPLICA_LOG_DIRS: PLAIN,
    ApiKey.OFFSET_DELETE: PLAIN,
    ApiKey.DESCRIBE_PRODUCERS: _REPEATABLE,
    # These APIs concern the state of groups, transactions and clients, which is not in the metadata log.
    ApiKey.JOIN_GROUP: _REPEATABLE,
    ApiKey.HEARTBEAT: _REPEATABLE,
    ApiKey.LEAVE_GROUP: PLAIN,
    ApiKey.LIST_GROUPS: _REPEATABLE,
    ApiKey.DELETE_GROUPS: PLAIN,
    ApiKey.STREAMS_GROUP_TOPOLOGY_DESCRIPTION_UPDATE: PLAIN,
    ApiKey.INIT_PRODUCER_ID: PLAIN,
    ApiKey.ADD_OFFSETS_TO_TXN: PLAIN,
    ApiKey.END_TXN: PLAIN,
    ApiKey.LIST_TRANSACTIONS: _REPEATABLE,
    ApiKey.PUSH_TELEMETRY: _REPEATABLE,
    # The response is derived from the client metrics configs, but only the client library sees it, not the application.
    ApiKey.GET_TELEMETRY_SUBSCRIPTIONS: _REPEATABLE,
    # Brokers and controllers send these requests to each other. Clients never send them.
    ApiKey.LEADER_AND_ISR: PLAIN,
    ApiKey.STOP_REPLICA: PLAIN,
    ApiKey.UPDATE_METADATA: PLAIN,
    ApiKey.CONTROLLED_SHUTDOWN: PLAIN,
    ApiKey.VOTE: PLAIN,
    ApiKey.BEGIN_QUORUM_EPOCH: PLAIN,
    ApiKey.END_QUORUM_EPOCH: PLAIN,
    ApiKey.ALTER_PARTITION: PLAIN,
    ApiKey.ENVELOPE: PLAIN,
    ApiKey.FETCH_SNAPSHOT: _REPEATABLE,
    ApiKey.BROKER_REGISTRATION: PLAIN,
    ApiKey.BROKER_HEARTBEAT: _REPEATABLE,
    ApiKey.ALLOCATE_PRODUCER_IDS: PLAIN,
    ApiKey.CONTROLLER_REGISTRATION: PLAIN,
    ApiKey.ASSIGN_REPLICAS_TO_DIRS: PLAIN,
    ApiKey.UPDATE_RAFT_VOTER: PLAIN,
    ApiKey.INITIALIZE_SHARE_GROUP_STATE: PLAIN,
    ApiKey.READ_SHARE_GROUP_STATE: _REPEATABLE,
    ApiKey.WRITE_SHARE_GROUP_STATE: PLAIN,
    ApiKey.DELETE_SHARE_GROUP_STATE: PLAIN,
    ApiKey.READ_SHARE_GROUP_STATE_SUMMARY: _REPEATABLE,
}

DATA: Final = frozenset(
    {
        ApiKey.PRODUCE,
        ApiKey.FETCH,
        ApiKey.SHARE_FETCH,
        ApiKey.SHARE_ACKNOWLEDGE,
        ApiKey.JOIN_GROUP,
        ApiKey.SYNC_GROUP,
        ApiKey.HEARTBEAT,
        ApiKey.CONSUMER_GROUP_HEARTBEAT,
        ApiKey.SHARE_GROUP_HEARTBEAT,
        ApiKey.STREAMS_GROUP_HEARTBEAT,
        ApiKey.ADD_PARTITIONS_TO_TXN,
        ApiKey.TXN_OFFSET_COMMIT,
        ApiKey.END_TXN,
    }
)
"""The APIs that producers and consumers send, but admin clients do not.

On a connection that has sent one of these APIs, a held read must not delay the other requests for long.
"""

RECORDS: Final = frozenset({ApiKey.PRODUCE, ApiKey.FETCH, ApiKey.SHARE_FETCH, ApiKey.SHARE_ACKNOWLEDGE})
"""The APIs that produce, fetch or acknowledge records.

After a connection's first such request, `sidecar.net.relay` forwards these requests without involving the core.
"""
COORDINATED: Final = DATA - RECORDS | {ApiKey.OFFSET_COMMIT, ApiKey.ADD_OFFSETS_TO_TXN}
"""The APIs that a consumer or a transactional producer sends to its coordinator again and again while it works."""
FROM_COORDINATOR_IMAGE: Final = frozenset(
    {ApiKey.CONSUMER_GROUP_HEARTBEAT, ApiKey.SHARE_GROUP_HEARTBEAT, ApiKey.ALTER_SHARE_GROUP_OFFSETS}
)
"""The APIs that the group coordinator answers from its own copy of the metadata image.

A broker updates that copy last. Until then, these requests do not find a new topic.
"""
LOGINS: Final = frozenset({ApiKey.SASL_HANDSHAKE, ApiKey.SASL_AUTHENTICATE})

_NO_USES: Final = frozenset(
    {
        ApiKey.API_VERSIONS,
        ApiKey.GET_TELEMETRY_SUBSCRIPTIONS,
        ApiKey.PUSH_TELEMETRY,
        # The controller answers these requests, so the broker's metadata does not matter.
        ApiKey.DESCRIBE_QUORUM,
        ApiKey.LIST_PARTITION_REASSIGNMENTS,
    }
)


def is_metadata_write(api_key: int) -> bool:
    """Returns whether requests of this API change metadata. A login does not, although it is ordered like a write."""
    traits = TRAITS.get(api_key, PLAIN)
    return traits.kind is Kind.WRITE and traits.session_effect is not SessionEffect.NONE


def is_change(api_key: int) -> bool:
    """Returns whether a delayed request of this API can do harm, by repeating or undoing a change after the client has
    retried the request.

    See `Traits.changes`.
    """
    return TRAITS.get(api_key, PLAIN).changes


def is_use(api_key: int) -> bool:
    """Returns whether a request of this API, such as Produce, can fail because the broker does not know a new topic,
    ACL or credential yet. The result is False for gated reads and metadata writes, which the sidecar handles
    separately.

    The result is True for logins and for nearly all forwarded APIs, including unknown ones.
    """
    is_plain = TRAITS.get(api_key, PLAIN).kind is Kind.PLAIN
    return api_key in LOGINS or (is_plain and api_key not in _NO_USES)


GATED_READS: Final = frozenset(key for key, traits in TRAITS.items() if traits.kind is Kind.READ)
