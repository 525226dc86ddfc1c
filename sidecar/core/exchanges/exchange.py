"""Defines `Exchange`, the record of one client request and its response. A "read" is a request for metadata. "The
client's broker" is the broker that the client has connected to through the sidecar. If that broker is behind, the
sidecar holds a read back or sends it to another broker.

`ClientConnection` keeps the exchanges in order, and `sidecar.core.routing.gate` decides when and where to send them.
"""

from dataclasses import dataclass
from enum import IntEnum, auto
from typing import TYPE_CHECKING, Final

from tidegate.codec.api_keys import ApiKey
from tidegate.codec.consistency_state import ConsistencyState
from tidegate.codec.produce_topics import TopicPartitions
from tidegate.sidecar.core.cluster.checks.known_topics import NewTopics
from tidegate.sidecar.core.cluster.ids import NEVER, UNKNOWN_OFFSET, Offset, Seq
from tidegate.sidecar.core.cluster.view import Broker, Channel
from tidegate.sidecar.core.exchanges.consistency_state import Rejection
from tidegate.sidecar.core.exchanges.names import EVERYTHING, Names, Use
from tidegate.sidecar.core.sessions.apis import Kind, SessionEffect
from tidegate.sidecar.core.sessions.bounds import GONE, Bound, position_covers

if TYPE_CHECKING:
    from tidegate.sidecar.core.exchanges.connection import ClientConnection
    from tidegate.sidecar.core.exchanges.recent_reads import RecentRead

CLOSED_CHANNELS_MAX: Final = 3
"""A read that has met this many closes of shared broker connections is taken to be their cause. Kafka closes the
connection if it cannot parse a request. A harmless read can meet two restarts.
"""


# This class has no `repr`, because the payload may contain a password.
@dataclass(eq=False, repr=False, slots=True, kw_only=True)
class Request:
    """The parsed properties of a client's request. Requests that differ only in their correlation id can share one
    instance.

    Attributes:
        session_effect: what the client's session requires of brokers after the response.
        pinned: only the client's broker may answer the request.
        is_about_one_broker: the request asks only for the log directories, configs or loggers of that broker.
        describes_broker_configs: the request asks for a broker's configs, and not only for its loggers.
        effective: the response comes from the state that the broker has applied, not only from its metadata image.
        shows_shared_effects: the response includes applied state that other brokers have too, such as ACLs. Later
            reads at those brokers must not return an older state.
        mixed: one part of the response is such shared state, and another part is not.
        topics_end: the offset in ``payload`` at which the topics end, if this is a Metadata request that may
            auto-create topics. It is 0 for any other request.
        lists_all_topics: this is a Metadata request for all topics.
        response_is_opaque: the response is forwarded without being parsed.
        is_data: only producers and consumers send this request (`sidecar.core.sessions.apis.DATA`).
        payload: the frame without its size prefix. Its correlation id is arbitrary. It is empty for a plain
            request, except for FindCoordinator.
        is_streamed: this is a write that is too large to buffer, so ``payload`` has only its first bytes. The relay
            forwards the write as it arrives.
        state: the ConsistencyState that the client itself has put into the header.
        client_id: the client id of a gated request, for reports. A long client id is truncated.
        timeout_ms: the timeout field of a write. A value of 0 or less says nothing about how long the client waits.
        validate_only: the broker only validates the write, and changes nothing.
        names: the resources that a write changes, or the topics of a Metadata request.
        altered_brokers: the resource names of the brokers whose configs a write changes. The empty name stands for
            the defaults of all brokers.
        refused: the partitions that the sidecar has taken out of a Produce request, and has to add to the response.
    """

    api_key: int
    api_version: int
    kind: Kind
    session_effect: SessionEffect
    pinned: bool = False
    is_about_one_broker: bool = False
    describes_broker_configs: bool = False
    effective: bool = False
    shows_shared_effects: bool = False
    mixed: bool = False
    topics_end: int = 0
    lists_all_topics: bool = False
    response_is_opaque: bool = False
    is_data: bool = False
    payload: bytes = b""
    is_streamed: bool = False
    state: ConsistencyState | None = None
    client_id: str = ""
    timeout_ms: int = 0
    validate_only: bool = False
    names: Names = EVERYTHING
    altered_brokers: frozenset[str] = frozenset()
    refused: tuple[TopicPartitions, ...] = ()

    @property
    def shows_logs(self) -> bool:
        """Whether this is a DescribeLogDirs request.

        No other read returns topics from a broker's applied state instead of its metadata image.
        """
        return self.api_key == ApiKey.DESCRIBE_LOG_DIRS


class State(IntEnum):
    """The stage that an `Exchange` has reached between the arrival of the request and the delivery of the response.

    Only `ClientConnection` changes the state of an exchange.
    """

    QUEUED = auto()
    """A read or write has not been sent yet, because it is held or waits for an earlier request."""
    FORWARDED = auto()
    """A plain request or a read was sent as soon as it arrived. Its response may take the fast path."""
    SENT = auto()
    """Any other request was sent to a broker. This state lasts until `Gate` accepts or drops the response."""
    SETTLED = auto()
    """No broker owes a response. Either the response has arrived and is held, or the sidecar builds the response."""
    READY = auto()
    """The response can be delivered as soon as all earlier responses are delivered."""
    DELIVERED = auto()


# These aliases save time, because looking up an enum member takes longer than a function call in Python 3.11.
QUEUED, FORWARDED, SENT, SETTLED, READY, DELIVERED = State

TRANSITIONS: Final[dict[State, tuple[State, ...]]] = {
    QUEUED: (FORWARDED, SENT, SETTLED),
    FORWARDED: (DELIVERED, READY, SETTLED),
    SENT: (SETTLED,),
    SETTLED: (READY, QUEUED),
    READY: (DELIVERED, QUEUED),
    DELIVERED: (),
}
"""The states that may follow each state.

A read is queued again if its own response, or the response to an earlier read, is lost or rejected.
"""


class Exchange:
    """A client's request and its response.

    The fields that decide how long a read waits, and which broker gets the read, are explained in `__init__`. Only the
    methods of this class assign those fields. The one exception is `FastPath.sent`, which sets ``is_refresh`` itself.

    Attributes:
        kind: whether the request is a read, a write or a plain request.
        creates: a Metadata request is sent with automatic creation turned on (see `topic_creation`).
        is_creation_withheld: a Metadata request names a topic whose deletion was open when the request was last sent,
            so the request must not create that topic (see `open_deletions`).
        only_topics: if not empty, a Metadata request is sent for these topics alone, so that it creates them. The
            client does not get that response.
        was_split: ``only_topics`` has been set, which happens at most once.
        has_awaited_deletions: an earlier response to the request was held until deletions had closed.
        missing: the topics that the request is creating. This is set while the response is held or the request is
            repeated.
        created_by: a head of the metadata log that includes the creation of those topics. It is -1 until the
            request is repeated.
        channel: the broker connection on which a read or write was sent, or None while the request is queued.
        expected_incarnation: the incarnation of the broker that is expected to respond, or -1 if it is unknown.
        certain_incarnation: the only incarnation that can respond, or -1 if that is not certain.
        response: the bytes for the client, or None until the response is ready.
        held_or_upstream_ms: the total time for which the exchange was held or waited for a broker's response.
        queued_ms: how long the request waited for earlier requests before it was sent.
        blocked_since_ms: the time at which the response began to wait for an earlier response, or 0 if it never
            waited.
        arrived: the sequence number of the event with which the request arrived.
        arrived_ms, sent_ms: the times at which the request arrived and was sent. Each is 0 until that moment.
        prevented: a probe has found that the client's broker lacked a change that the client's session had made.
        counted: `prevented_reads` has recorded this read, and must not count the read again if it is resent.
        sent: the sequence number of the event during which the request was sent, or `NEVER` before that.
        stamp: the ConsistencyState that the sidecar has put into the request's header, if any.
        token: the offset in the response's ConsistencyState, or -1 if the response has no valid ConsistencyState.
        new_topics: the topics in the response whose leaders may not be ready yet.
        use: set for a Metadata request that has to wait for pending writes to its topics.
        rejection: the reason why an earlier response to this request was not delivered.
        overtaken: an earlier read was put back into the queue, and may now return newer metadata than this read. So
            this read has to be sent again too.
        recent: the read's entry in `/recent`. It is None until the read is sent or fails, and on the fast path.
    """

    __slots__ = (
        "arrived",
        "arrived_ms",
        "blocked_since_ms",
        "bound",
        "certain_incarnation",
        "channel",
        "closed_channels",
        "connection",
        "correlation_id",
        "counted",
        "created_by",
        "creates",
        "eligible_ms",
        "expected_incarnation",
        "has_awaited_deletions",
        "held_or_upstream_ms",
        "is_creation_withheld",
        "is_refresh",
        "kind",
        "missing",
        "new_topics",
        "only_topics",
        "overtaken",
        "pinned",
        "prevented",
        "queued_ms",
        "recent",
        "rejection",
        "request",
        "response",
        "sent",
        "sent_ms",
        "session_bound",
        "stalled",
        "stamp",
        "state",
        "token",
        "use",
        "was_refresh",
        "was_split",
    )

    def __init__(
        self,
        connection: "ClientConnection",
        request: Request,
        correlation_id: int,
        arrived: Seq,
        now_ms: float,
        state: State = QUEUED,
    ) -> None:
        self.state = state
        self.connection = connection
        self.request = request
        self.correlation_id = correlation_id
        self.kind = request.kind
        self.arrived = arrived
        self.arrived_ms = now_ms
        self.sent_ms = 0.0
        self.held_or_upstream_ms = 0.0
        self.queued_ms = 0.0
        self.blocked_since_ms = 0.0

        # The time at which the request could first have been sent, or 0 before that. A read's timeout runs from then.
        self.eligible_ms = 0.0

        # The offsets that a broker must have reached before it may answer this read. The read copies the `Bound` from
        # its session when `ClientConnection.eligible` returns the read, or takes an earlier copy from `SharedBounds`.
        # None means that the read needs a new copy before it can be sent. A read on the fast path makes no copy.
        #
        # Invariant: later responses to the session add nothing to the copy, so the read cannot wait forever.
        #
        # Invariant: a read that is put back into the queue has no bound, because earlier responses may have returned
        # newer metadata in the meantime.
        self.bound: Bound | None = None

        # A copy of `bound` from before the pending writes of other sessions were added, or None if none were added.
        # After a timeout the read falls back to this copy, because the writes of other sessions must not fail a read.
        #
        # Invariant: this field has a meaning only while `bound` is set.
        #
        # Invariant: this copy stays unchanged until it replaces `bound`. Only `bound` has its promises (see `Bound`)
        # resolved, and only `bound` is relaxed while the controllers are down.
        self.session_bound: Bound | None = None

        # Whether this is a producer's or consumer's Metadata request for topics that the client has asked for before.
        # Such a request is held only for `stall_limit_ms`. If no broker can take it then, it waits as an ordinary read.
        #
        # Invariant: this is set on arrival, and never together with `use`. Only `send_next_for` sets it again.
        #
        # Invariant: only `refresh_timed_out` clears this, and that method also sets `stalled` and `was_refresh`.
        self.is_refresh = self.was_refresh = False

        # Whether this read may not delay produce or fetch any longer. Such a read does not wait for a quicker broker or
        # for new topics. While a produce or fetch is in flight, the read may go to a broker that is behind.
        #
        # Invariant: only `recalled` clears this, and only if nothing but other gated reads is behind the read.
        self.stalled = False

        # Whether something that has happened to this read restricts it to the client's broker. Either another broker
        # did not respond in time, or records can wait no longer, or `bound` omits pending writes that other brokers
        # would need. `channel_dropped` and `recalled` may lift this restriction again.
        #
        # Invariant: this only adds to the restrictions of the API and of the client's login. `is_pinned` has them all.
        self.pinned = False

        # How many shared broker connections have closed while this was their oldest unanswered read.
        self.closed_channels = 0

        self.missing: tuple[str, ...] = ()
        self.created_by: Offset = UNKNOWN_OFFSET
        self.channel: Channel | None = None
        self.expected_incarnation = -1
        self.certain_incarnation = -1
        self.response: bytes | None = None
        self.prevented = self.counted = False
        self.sent = NEVER
        self.stamp: ConsistencyState | None = None
        self.token: Offset = UNKNOWN_OFFSET
        self.new_topics: NewTopics | None = None
        self.rejection: Rejection | None = None
        self.recent: RecentRead | None = None
        self.use: Use | None = None
        self.creates = self.is_creation_withheld = self.was_split = self.has_awaited_deletions = False
        self.only_topics: tuple[str, ...] = ()
        self.overtaken = False

    def enter(self, state: State) -> None:
        """Moves the exchange to ``state``, and asserts that `TRANSITIONS` allows this step."""
        assert state in TRANSITIONS[self.state], f"an exchange that is {self.state.name} cannot become {state.name}"
        self.state = state

    # What can happen to a read

    def metadata_request_arrived(self, use: Use | None, *, is_refresh: bool) -> None:
        """Stores two facts about a new Metadata request. ``use`` is set if the request must wait for recent changes to
        its topics. ``is_refresh`` says that a producer or consumer is only refreshing topics that it has asked for
        before.

        A request that must wait never counts as a refresh.
        """
        self.use = use
        self.is_refresh = is_refresh and use is None

    def became_eligible(self, now_ms: float) -> None:
        """Starts the request's timeout, because no earlier write delays the request any more. A timeout that has
        already started keeps running.
        """
        self.eligible_ms = self.eligible_ms or now_ms

    def requeued(self, now_ms: float) -> None:
        """Records that the read is back in its connection's queue. The read's timeout starts again, and the read needs
        a new `Bound`.
        """
        self.bound = None
        self.eligible_ms = now_ms

    def response_rejected(self, rejection: Rejection, eligible_ms: float) -> None:
        """Records that the read was queued again because its response was unusable.

        The read's timeout keeps running from ``eligible_ms``, its value before `requeued`. Otherwise brokers that
        reject every attempt would keep the read waiting forever.
        """
        self.rejection = rejection
        self.eligible_ms = eligible_ms

    def bound_captured(self, bound: Bound) -> None:
        """Sets the metadata offsets that a broker must reach before it is allowed to answer this read."""
        self.bound = bound
        self.session_bound = None

    def bound_outdated(self) -> None:
        """Discards the metadata offsets that a broker must reach to answer this read. They are computed again before
        the read is sent.
        """
        self.bound = None

    def pending_writes_found(self, writes: Bound) -> None:
        """Makes the read also wait until brokers have applied ``writes``, which are recent metadata writes of other
        clients.
        """
        assert self.bound is not None, "the read has captured its bound"
        self.session_bound = self.bound.copy()
        self.bound.include(writes)

    def pending_writes_timed_out(self) -> None:
        """Makes the read stop waiting for other clients' metadata writes, because that wait has timed out.

        This undoes `pending_writes_found`. The read then waits only for the metadata that its own `Session` requires.
        """
        self.bound = self.session_bound
        self.session_bound = None

    def stall_limit_reached(self) -> None:
        """Records that this read has used up the time for which it is allowed to delay the client's Produce and Fetch
        requests.
        """
        self.stalled = True

    def refresh_timed_out(self) -> None:
        """Records that the sidecar has held back a producer's or consumer's metadata refresh for the short time that is
        allowed for refreshes (``stall_limit_ms``).

        From now on, the request has the timeout of an ordinary read.
        """
        self.stalled = self.was_refresh = True
        self.is_refresh = False

    def other_brokers_ruled_out(self) -> None:
        """Restricts the read to the client's broker."""
        self.pinned = True

    def channel_dropped(self, *, has_timed_out: bool) -> None:
        """Records that the sidecar has dropped the read's broker connection, because no responses arrived on it.

        A read that has waited there for the whole timeout goes to the client's broker next. Any other read is routed
        again.
        """
        self.pinned = has_timed_out

    def channel_closed(self) -> None:
        """Records that a shared broker connection has closed while this was its oldest unanswered read."""
        self.closed_channels += 1

    def recalled(self, *, delays_records: bool) -> None:
        """Records that the read will be sent again, because the broker to which it was rerouted has not responded in
        time.

        A read that delays produce, fetch or a write goes to the client's broker without waiting again.
        """
        self.stalled = delays_records
        self.pinned = delays_records

    @property
    def needs_upstream(self) -> bool:
        """Whether this read must use the client's own connection, and no shared connection even to the same broker.

        That is so if the read asks for that broker's own data, because a shared connection may lead to another process.
        It is also so if brokers seem to reject the read by closing the connection, which would harm other clients.
        """
        return self.request.pinned or self.closed_channels >= CLOSED_CHANNELS_MAX

    @property
    def is_pinned(self) -> bool:
        """Whether this read must go to the client's broker, and cannot be rerouted.

        That is so if the read `needs_upstream`, if the sidecar cannot repeat the client's login at other brokers, or if
        ``pinned`` is set.
        """
        return self.needs_upstream or self.connection.identity is None or self.pinned

    @property
    def is_read_only(self) -> bool:
        """Whether the sidecar turns topic auto-creation off in this Metadata request, although the client has turned it
        on.
        """
        return self.request.topics_end > 0 and not self.creates

    @property
    def is_repeated(self) -> bool:
        """Whether this Metadata request is being sent again, to read the topics that it has auto-created the first
        time.

        The next response does not start another wait for the topics, even if they are still missing.
        """
        return self.created_by != UNKNOWN_OFFSET

    @property
    def may_be_resent(self) -> bool:
        """Whether it is possible that the sidecar will discard the response and send this read again.

        No write is sent behind such a read, because the repeated read would see the later write.
        """
        return self.stamp is not None or self.request.topics_end > 0

    def choose_creation(self, channel: Channel) -> None:
        """Decides whether to leave topic auto-creation turned on in a Metadata request that is about to be sent on the
        broker connection ``channel``.

        A routed request is first sent with creation turned off. The sidecar may stop waiting for that copy, and a
        broker that handled the copy much later could recreate a topic that has been deleted since. A request that
        delays produce or fetch is sent unchanged, because it has no time for a second round trip.
        """
        self.is_creation_withheld, self.only_topics = False, ()
        if not self.is_repeated:
            self.creates |= channel is self.connection.upstream or self.stalled

    def withhold_creation(self, *, only_topics: tuple[str, ...]) -> None:
        """Keeps a Metadata request that is about to be sent from creating any topic except ``only_topics``."""
        self.is_creation_withheld, self.only_topics = True, only_topics
        self.creates = bool(only_topics)

    def send_next_for(self, only_topics: tuple[str, ...]) -> None:
        """Records that a Metadata request will be sent again for ``only_topics``, or for all its topics if that is
        empty.

        A refresh gets its short timeout back. Otherwise these attempts could wait for seconds at a late broker, and
        then fail.
        """
        self.only_topics, self.was_split = only_topics, True
        self.is_refresh |= self.was_refresh

    def record_incarnation(self, channel: Channel, broker: Broker | None, seq: Seq) -> None:
        """Records that the request is being sent on the broker connection ``channel``. Also stores the broker's restart
        counter (its incarnation), so that a restart of the broker can be detected later.

        Args:
            broker: what is known about the broker at the other end of ``channel``.
        """
        self.certain_incarnation, self.expected_incarnation = process_behind(channel, broker)
        self.sent = seq


def process_behind(channel: Channel, broker: Broker | None) -> tuple[int, int]:
    """Returns two values of the broker's restart counter (its incarnation) for a request that is sent on ``channel``
    now. The first is the value that the responding broker certainly has, and the second is the value that it probably
    has.

    They are stored as `Exchange.certain_incarnation` and `Exchange.expected_incarnation`.

    Args:
        broker: what is known about the broker at the other end of ``channel``.
    """
    if broker is None or not position_covers(broker, channel):
        return GONE, channel.incarnation
    # The channel may still be connected to an earlier process of the broker, but that process has ended and cannot
    # respond.
    return broker.incarnation, broker.incarnation
