"""Defines the actions that the sidecar's state machine returns. The I/O code (the driver) executes them in order. A
"read" or "write" is a client's request that reads or changes metadata. The sidecar can make a request or response wait
until brokers have applied a write.
"""

from dataclasses import dataclass
from enum import Enum, StrEnum

from tidegate.sidecar.core.cluster.actions import ClusterAction
from tidegate.sidecar.core.cluster.checks.write_checks import BeginLogin, Describe
from tidegate.sidecar.core.cluster.ids import Identity, NodeId, Offset
from tidegate.sidecar.core.cluster.view import Channel
from tidegate.sidecar.core.exchanges.connection import ClientConnection
from tidegate.sidecar.core.exchanges.events import TokenRequested
from tidegate.sidecar.core.exchanges.exchange import Exchange


@dataclass(frozen=True, slots=True)
class Send:
    """Tells the driver to send the request of ``exchange`` on the broker connection ``channel``.

    If ``read_only`` is set, the driver turns topic auto-creation off in the request. It also applies
    `Exchange.stamp` and `Exchange.only_topics`.
    """

    exchange: Exchange
    channel: Channel
    read_only: bool = False


@dataclass(frozen=True, slots=True)
class Deliver:
    """Tells the driver to send the client all responses that `ClientConnection.take_ready` yields."""

    connection: ClientConnection


@dataclass(frozen=True, slots=True)
class Refuse:
    """Tells the driver to build an error response for a read that the sidecar fails, for example because no broker has
    caught up in time.

    This applies to a read that has timed out or cannot wait.

    The driver builds the response with `codec.timeouts`, and reports it with `events.ResponseBuilt`.
    """

    exchange: Exchange
    reason: str


@dataclass(frozen=True, slots=True)
class CloseClient:
    """Tells the driver to close a client's connection.

    Attributes:
        cause: a label from a fixed set, for the log and the metrics.
        at: the read that gets the close instead of a response. Earlier responses are delivered first, if they
            arrive soon. None closes the connection immediately.
    """

    connection: ClientConnection
    cause: str
    at: Exchange | None = None


class Outcome(StrEnum):
    """Says how the wait of a request or response in the sidecar has ended. The values are labels in the metrics."""

    PROVEN = "proven"
    """The condition of the wait was confirmed."""
    GIVEN_UP = "given_up"
    """The sidecar stopped waiting, and let the request or response continue without confirmation."""
    STALLED = "stalled"
    """The wait was cut short, because it delayed produce or fetch, or because the connection was about to close."""
    CLIENT_LEFT = "client_left"
    # The outcomes of a read that has timed out. They have the same names as in ``consistency.on_timeout``.
    ERROR = "error"
    FRESHEST = "freshest"
    STALE = "stale"
    CLOSE = "close"


@dataclass(frozen=True, slots=True)
class Released:
    """Reports to the metrics that a request or response has finished waiting in the sidecar.

    Attributes:
        late_ms: how long a write was held until it was visible at all brokers. It is 0 unless the sidecar found the
            write missing at a broker.
    """

    exchange: Exchange
    why: str
    outcome: Outcome
    held_ms: float
    late_ms: float = 0.0


@dataclass(frozen=True, slots=True)
class AskBroker:
    """Tells the driver to send a request that checks whether a broker has applied a metadata write.

    The driver reports the result as `events.BrokerAnswered` with the same number, unless the broker has left the
    cluster.

    Attributes:
        identity: the principal that sends the request. For a client's principal, the driver uses the connection
            that also carries that principal's routed reads.
        is_repeat: this login check was tried before, so it has to respect the limit on new connections.
    """

    number: int
    node_id: NodeId
    check: Describe | BeginLogin
    identity: Identity
    is_repeat: bool = False


@dataclass(frozen=True, slots=True)
class WatchUses:
    """Tells the driver to check again which kinds of requests possibly have to wait for a recent write.

    On every connection, the driver inspects the next request of each API instead of just forwarding it, and asks
    `Uses.watches` again.
    """


@dataclass(frozen=True, slots=True)
class ResumeClient:
    """Tells the driver that a client's request has finished waiting. The driver forwards the request, and resumes
    reading from the client's socket.

    The wait began with `events.UseRequested`.
    """

    connection: ClientConnection


class TokenRefusal(Enum):
    """The reasons why the sidecar cannot answer a request for a consistency token, which is a metadata offset."""

    UNREACHED = (
        "the consistency token is above the head of the metadata log: this cluster has never reached that offset. If "
        "the cluster was recreated, discard the consistency tokens and stores of the old cluster"
    )
    UNCONFIRMED = "the head of the metadata log could not be confirmed in time: try again"


@dataclass(frozen=True, slots=True)
class TokenAnswered:
    """The answer to an HTTP client's request for a consistency token (`events.TokenRequested`). It has either the
    token, which is a metadata offset, or the reason for a refusal.

    The offset is the one that the session requires of brokers.
    """

    request: TokenRequested
    result: Offset | TokenRefusal


@dataclass(frozen=True, slots=True)
class GaveUp:
    """Reports that the sidecar has stopped waiting for these brokers to apply a write, and has released the write's
    response. The driver logs and counts this.

    ``cause`` is a value of `write_barrier.Cause`.
    """

    exchange: Exchange
    node_ids: tuple[NodeId, ...]
    cause: str
    is_delayed_by_quota: bool = False


@dataclass(frozen=True, slots=True)
class Unanswered:
    """Reports to the metrics that a broker has taken too long to answer a read. The sidecar will send the read
    again.
    """

    exchange: Exchange
    out_ms: float


@dataclass(frozen=True, slots=True)
class Decided:
    """Reports to the metrics how a metadata read or write was routed.

    Attributes:
        decision: one of forward, route, hold, write and unproven.
        expects_refusal: the client's own ConsistencyState is invalid, and the broker checks that state.
    """

    exchange: Exchange
    decision: str
    expects_refusal: bool = False


@dataclass(frozen=True, slots=True)
class Prevented:
    """Reports to the metrics that a stale read was prevented.

    The read was held or rerouted while the client's broker lacked a change that the client's session had made.
    """

    api_key: int


Action = (
    Send
    | Deliver
    | Refuse
    | CloseClient
    | Released
    | AskBroker
    | WatchUses
    | ResumeClient
    | TokenAnswered
    | GaveUp
    | Unanswered
    | Decided
    | Prevented
    | ClusterAction
)
