"""Events that the driver reports to the core, which handles them one at a time (`sidecar.core.sidecar`)."""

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
    """A connection no longer `is_stopped`, because its client will not send the remaining requests again."""

    connection: ClientConnection


@dataclass(frozen=True, slots=True)
class ClientClosing:
    """The driver is about to close the connection; what can be delivered still is."""

    connection: ClientConnection


@dataclass(frozen=True, slots=True)
class ClientClosed:
    """The client or the driver closed the connection."""

    connection: ClientConnection


@dataclass(frozen=True, slots=True)
class UpstreamOpened:
    """The connection to the client's own broker is open; ``resolved_address`` is its IP address and port."""

    connection: ClientConnection
    channel_id: int
    resolved_address: str = ""


@dataclass(frozen=True, slots=True)
class UpstreamClosed:
    """The upstream connection was closed, or could not be opened."""

    connection: ClientConnection


@dataclass(frozen=True, slots=True)
class IdentityChanged:
    """A client has authenticated, or has begun to authenticate again (None until that is complete)."""

    connection: ClientConnection
    identity: Identity | None


@dataclass(frozen=True, slots=True)
class IdentityGone:
    """No client has this identity any more, or a broker refused it. The driver closes its channels without an event.

    The reads of clients that still have it stay with their own brokers from now on.
    """

    identity: Identity


@dataclass(frozen=True, slots=True)
class RequestReceived:
    """A client sent a gated read or a metadata write. Plain requests are not reported."""

    connection: ClientConnection
    request: Request
    correlation_id: int = 0


@dataclass(frozen=True, slots=True)
class UseRequested:
    """A request has to wait for pending writes. The driver reads no further until `actions.ResumeClient`."""

    connection: ClientConnection
    api_key: int
    use: Use


@dataclass(frozen=True, slots=True)
class ProducerLeft:
    """The client of a held use has left, and the use `backlog.is_released_at_departure`."""

    connection: ClientConnection


@dataclass(frozen=True, slots=True)
class ResponseReceived:
    """A broker responded to a gated request, or to a plain one that affects the session.

    Attributes:
        payload: the response for the client: with its correlation id, and the sidecar's addresses.
        creates: the request was sent with topic creation turned off, and a topic is missing.
        leader_changed: the leader of a partition in the response has changed.
        state: the ConsistencyState in its header, if the broker implements KIP-1243.
        rejection: why the client does not get this response, so that the read is rerouted.
        new_topics: those in a Metadata response whose leaders may not be ready.
        topic_errors: by name, where topics are missing that the request would create or has created.
        listed: the brokers in a Metadata response; needed only if `unlisted_brokers.writers_beside` finds a connection.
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
    """A streamed response reports a new leader of a partition. Its last bytes are sent after this event."""

    exchange: Exchange
    state: ConsistencyState | None = None


@dataclass(frozen=True, slots=True)
class ResponseBlocked:
    """A response to a plain request has arrived, but waits for an earlier one from another broker."""

    connection: ClientConnection


@dataclass(frozen=True, slots=True)
class ChannelThrottled:
    """The response to a routed read reports a throttle time: the broker mutes this channel for that long (KIP-219)."""

    channel: Channel


@dataclass(frozen=True, slots=True)
class ChannelCongested:
    """A large response has begun on a channel for routed reads; the driver may leave it there for lack of memory."""

    channel: Channel


@dataclass(frozen=True, slots=True)
class ResponseBuilt:
    """The driver built the response that `actions.Refuse` requested."""

    exchange: Exchange
    payload: bytes


class NoAnswer(Enum):
    """Why `actions.AskBroker` has no response."""

    UNREACHABLE = "the connection is not open, or broke"
    LOGIN_REFUSED = "the broker rejects the login"
    UNSUPPORTED = "the broker does not offer the API or the mechanism, or its response is too long or malformed"


@dataclass(frozen=True, slots=True)
class BrokerAnswered:
    """The outcome of `actions.AskBroker`: the body of the response; of a login, its ``salt`` and ``iterations``."""

    number: int
    answer: Mapping[str, Any] | NoAnswer


@dataclass(frozen=True, slots=True, eq=False)
class TokenRequested:
    """Somebody asks for the token of a session; the response is `actions.TokenAnswered`.

    Attributes:
        merged: an offset from elsewhere, which the session requires from then on; -1 for none.
    """

    session_name: str
    merged: Offset = UNKNOWN_OFFSET


@dataclass(frozen=True, slots=True)
class StateRequested:
    """Somebody looks at the brokers' positions or the head; scrapes and health checks do not count."""


@dataclass(frozen=True, slots=True)
class ProgramEnded:
    """The program has ended that this sidecar was started for; the sidecar ends once `FinalWait` has."""


# Time


@dataclass(frozen=True, slots=True)
class Tick:
    """Time has passed; due at `Sidecar.wakeup_ms`."""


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
    | ProducerLeft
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
