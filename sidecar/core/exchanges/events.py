"""Defines the events that the I/O code (the driver) reports to the sidecar's state machine, `Sidecar`. "The client's
broker" is the broker that a client has connected to through the sidecar.
"""

from collections.abc import Mapping
from dataclasses import dataclass
from enum import Enum
from typing import Any

from tidegate.codec.consistency_state import ConsistencyState
from tidegate.sidecar.core.cluster.checks.known_topics import NewTopics
from tidegate.sidecar.core.cluster.events import ChannelClosed, ChannelOpened, ClusterEvent
from tidegate.sidecar.core.cluster.ids import UNKNOWN_OFFSET, Identity, NodeId, Offset
from tidegate.sidecar.core.cluster.view import Channel
from tidegate.sidecar.core.exchanges.connection import ClientConnection
from tidegate.sidecar.core.exchanges.consistency_state import Rejection
from tidegate.sidecar.core.exchanges.exchange import Exchange, Request
from tidegate.sidecar.core.exchanges.names import Use

# Clients


@dataclass(frozen=True, slots=True)
class ForwardingResumed:
    """The sidecar has resumed forwarding a client's requests. It had stopped forwarding them because it was about to
    close the connection.

    The connection's `is_stopped` was cleared, because the client will not resend these requests.
    """

    connection: ClientConnection


@dataclass(frozen=True, slots=True)
class ClientClosing:
    """The driver is about to close a client's connection. The sidecar should now deliver the responses that it has been
    holding back.
    """

    connection: ClientConnection


@dataclass(frozen=True, slots=True)
class ClientClosed:
    """A client's connection has been closed, either by the client or by the driver."""

    connection: ClientConnection


@dataclass(frozen=True, slots=True)
class UpstreamOpened:
    """The connection to the client's broker has opened. ``resolved_address`` is the broker's IP address and port."""

    connection: ClientConnection
    channel_id: int
    resolved_address: str = ""


@dataclass(frozen=True, slots=True)
class UpstreamClosed:
    """The connection to the client's broker was closed, or could not be opened."""

    connection: ClientConnection


@dataclass(frozen=True, slots=True)
class IdentityChanged:
    """A client has authenticated, or has begun to reauthenticate. ``identity`` is None until the login is complete."""

    connection: ClientConnection
    identity: Identity | None


@dataclass(frozen=True, slots=True)
class IdentityGone:
    """The sidecar can no longer log in to brokers as this Kafka user (``identity``). Either the last client of that
    user has disconnected, or a broker has refused the login.

    The driver closes the identity's broker connections without reporting further events. A client that still has the
    identity sends its reads only to its own broker from now on.
    """

    identity: Identity


@dataclass(frozen=True, slots=True)
class RequestReceived:
    """A client has sent a request that reads or writes metadata.

    Plain requests, such as Produce and Fetch, do not cause this event.
    """

    connection: ClientConnection
    request: Request
    correlation_id: int = 0


@dataclass(frozen=True, slots=True)
class UseRequested:
    """A client's request must wait until brokers have applied a recent metadata write. An example is a produce to a new
    topic.

    The driver reads no further requests from the client until it gets `actions.ResumeClient`.
    """

    connection: ClientConnection
    api_key: int
    use: Use


@dataclass(frozen=True, slots=True)
class DeleterLeft:
    """A client has closed its side of the connection while its write was keeping a deletion open (`OpenDeletions`)."""

    connection: ClientConnection


@dataclass(frozen=True, slots=True)
class ProducerLeft:
    """A producer has disconnected while the sidecar was holding back its Produce request.

    The request is released now. `backlog.is_released_at_departure` says to which requests this applies.
    """

    connection: ClientConnection


@dataclass(frozen=True, slots=True)
class RecordsForOldLog:
    """A client has sent records for a deleted topic whose log the client's broker may still have."""

    connection: ClientConnection


@dataclass(frozen=True, slots=True)
class ResponseReceived:
    """A broker has sent a response that shows metadata to a client. Usually this is the response to a metadata read or
    write.

    Attributes:
        payload: the response for the client, with the client's correlation id and the sidecar's addresses. It is
            empty if ``creates`` is set, or if the broker has rejected the read's ConsistencyState.
        creates: the request was sent with topic creation turned off, and a topic is missing.
        leader_changed: the response reports a new leader of a partition.
        state: the ConsistencyState in the response's header, if the broker implements KIP-1243.
        rejection: the reason why the client must not get this response. The read is then routed again.
        new_topics: the topics in a Metadata response whose leaders may not be ready yet.
        topic_errors: the error codes by topic name. This is set if the response lacks topics that the request would
            create or has created.
        listed: the brokers in a Metadata response. They are needed only if `unlisted_brokers.other_writing_connections`
            finds a connection.
    """

    exchange: Exchange
    payload: bytes
    creates: bool = False
    leader_changed: bool = False
    state: ConsistencyState | None = None
    rejection: Rejection | None = None
    new_topics: NewTopics | None = None
    topic_errors: Mapping[str, int] | None = None
    listed: frozenset[NodeId] = frozenset()


@dataclass(frozen=True, slots=True)
class LeaderChanged:
    """A large response that is being streamed to the client reports a new leader of a partition.

    The driver sends the last bytes of the response only after this event.
    """

    exchange: Exchange
    state: ConsistencyState | None = None


@dataclass(frozen=True, slots=True)
class ResponseBlocked:
    """A response from the client's broker, for example to a Produce, has to wait because an earlier request has no
    response yet.

    The earlier request is held, or was sent to another broker.
    """

    connection: ClientConnection


@dataclass(frozen=True, slots=True)
class ChannelThrottled:
    """A broker has throttled a connection that the sidecar uses for rerouted metadata reads.

    The broker mutes the connection for the throttle time in its response (KIP-219).
    """

    channel: Channel


@dataclass(frozen=True, slots=True)
class ChannelCongested:
    """A large response has begun to arrive on a connection that the sidecar uses for rerouted metadata reads.

    The driver may leave the response in the socket until memory is available.
    """

    channel: Channel


@dataclass(frozen=True, slots=True)
class ResponseBuilt:
    """The driver has built the error response that `actions.Refuse` requested."""

    exchange: Exchange
    payload: bytes


class NoAnswer(Enum):
    """The reasons why the sidecar got no usable response when it asked a broker whether the broker has applied a
    metadata write (`actions.AskBroker`).
    """

    UNREACHABLE = "the connection is not open, or broke"
    LOGIN_REFUSED = "the broker rejects the login"
    UNSUPPORTED = "the broker does not offer the API or the mechanism, or its response is too long or malformed"


@dataclass(frozen=True, slots=True)
class BrokerAnswered:
    """Reports the result of a request that checked whether a broker has applied a metadata write (`actions.AskBroker`).

    ``answer`` is the body of the response. For a login check, it has the credential's ``salt`` and ``iterations``.
    """

    number: int
    answer: Mapping[str, Any] | NoAnswer


@dataclass(frozen=True, slots=True, eq=False)
class TokenRequested:
    """An HTTP client asks for the consistency token of a `Session`, which is a group of Kafka clients. The token is a
    metadata offset that includes all metadata that these clients have read or written.

    The core responds with `actions.TokenAnswered`.

    Attributes:
        merged: an offset from another process, which the session requires from now on, or -1 if there is none.
    """

    session_name: str
    merged: Offset = UNKNOWN_OFFSET


@dataclass(frozen=True, slots=True)
class StateRequested:
    """A user has asked for the cluster's status, so the sidecar should update the metadata offsets that it reports.

    Metrics scrapes and health checks do not cause this event.
    """


@dataclass(frozen=True, slots=True)
class ProgramEnded:
    """The application for which this sidecar was started has exited. The sidecar exits too, after a last wait for the
    brokers (see `FinalWait`).

    Attributes:
        is_strict: the next step of a script relies on the program's writes, so the result of the wait is an exit code.
    """

    is_strict: bool = False


# Time


@dataclass(frozen=True, slots=True)
class Tick:
    """A timer event. The driver sends it no later than the time that `Sidecar.wakeup_ms` returns."""


Event = (
    ClientClosing
    | ForwardingResumed
    | ClientClosed
    | UpstreamOpened
    | UpstreamClosed
    | IdentityChanged
    | IdentityGone
    | RequestReceived
    | UseRequested
    | DeleterLeft
    | ProducerLeft
    | RecordsForOldLog
    | ResponseReceived
    | LeaderChanged
    | ResponseBuilt
    | BrokerAnswered
    | TokenRequested
    | StateRequested
    | ProgramEnded
    | ResponseBlocked
    | ChannelThrottled
    | ChannelCongested
    | ChannelOpened
    | ChannelClosed
    | ClusterEvent
    | Tick
)
