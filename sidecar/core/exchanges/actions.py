"""Actions that the core returns to the driver, to be executed in order."""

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
    """Send the request of ``exchange`` on ``channel``; if ``read_only``, with topic creation turned off."""

    exchange: Exchange
    channel: Channel
    read_only: bool = False


@dataclass(frozen=True, slots=True)
class Deliver:
    """Deliver the responses that are ready: `ClientConnection.take_ready`."""

    connection: ClientConnection


@dataclass(frozen=True, slots=True)
class Refuse:
    """Build the response to a read that timed out (`codec.timeouts`); report `events.ResponseBuilt`."""

    exchange: Exchange
    reason: str


@dataclass(frozen=True, slots=True)
class CloseClient:
    """Close the client connection; ``cause`` is one of a fixed set, for log and metrics.

    Attributes:
        at: close in place of the response to this read: earlier responses go first, if they arrive soon; None: at once.
    """

    connection: ClientConnection
    cause: str
    at: Exchange | None = None


class Outcome(StrEnum):
    """How a hold has ended; the values are those of the metrics."""

    PROVEN = "proven"
    """What it waited for has happened."""
    GIVEN_UP = "given_up"
    """A response or a use went on without that."""
    STALLED = "stalled"
    """It delayed produce or fetch, or its connection was about to be closed."""
    CLIENT_LEFT = "client_left"
    # The ends of a read that timed out, by the names in ``consistency.on_timeout``.
    ERROR = "error"
    FRESHEST = "freshest"
    STALE = "stale"
    CLOSE = "close"


@dataclass(frozen=True, slots=True)
class Released:
    """For metrics: a hold has ended.

    ``late_ms``: of a write that a probe found missing at a broker, how long it was held until all showed it; else 0.
    """

    exchange: Exchange
    why: str
    outcome: Outcome
    held_ms: float
    late_ms: float = 0.0


@dataclass(frozen=True, slots=True)
class AskBroker:
    """Send the request of a check; report `events.BrokerAnswered` with the same number, unless the broker has left.

    Attributes:
        identity: who asks; that of a client uses its channel for routed reads.
        is_repeat: a login that was begun before, which has to wait for the limit on new connections.
    """

    number: int
    node_id: NodeId
    check: Describe | BeginLogin
    identity: Identity
    is_repeat: bool = False


@dataclass(frozen=True, slots=True)
class WatchUses:
    """Have the relay show the next request of each kind on every connection, so that `Uses.watches` is asked."""


@dataclass(frozen=True, slots=True)
class ResumeClient:
    """Forward the request of `events.UseRequested`, and read on."""

    connection: ClientConnection


class TokenRefusal(Enum):
    """Why a request for a token has no token in its response."""

    UNREACHED = (
        "the token is above the head of the metadata log: this cluster has never reached it. "
        "If the cluster was made anew, drop the tokens and stores from before"
    )
    UNCONFIRMED = "the head of the metadata log could not be confirmed in time: try again"


@dataclass(frozen=True, slots=True)
class TokenAnswered:
    """The offset that a session requires, or why it could not be told."""

    request: TokenRequested
    result: Offset | TokenRefusal


@dataclass(frozen=True, slots=True)
class GaveUp:
    """For log and metrics: the response to a write did not wait for these brokers; see `write_barrier.Cause`."""

    exchange: Exchange
    node_ids: tuple[NodeId, ...]
    cause: str
    is_delayed_by_quota: bool = False


@dataclass(frozen=True, slots=True)
class Unanswered:
    """For metrics: the response to a read that was sent is no longer expected; the read is rerouted."""

    exchange: Exchange
    out_ms: float


@dataclass(frozen=True, slots=True)
class Decided:
    """For metrics: how a gated request was routed.

    Attributes:
        decision: forward, route, hold, write or unproven.
        expects_refusal: the client's own ConsistencyState is invalid, and the broker checks that state.
    """

    exchange: Exchange
    decision: str
    expects_refusal: bool = False


@dataclass(frozen=True, slots=True)
class Prevented:
    """For metrics: a read was kept from its own broker while that lacked a change of its session."""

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
