"""Actions that concern the sidecar's own connections to brokers."""

from dataclasses import dataclass, field
from typing import Protocol

from tidegate.sidecar.core.cluster.events import Address
from tidegate.sidecar.core.cluster.ids import Identity, NodeId, Seq


@dataclass(frozen=True, slots=True)
class OpenChannel:
    """Open another channel for routed reads to this broker; report `ChannelOpened` or `ChannelClosed`.

    Attributes:
        identity: the principal that it must be authenticated as.
    """

    node_id: NodeId
    identity: Identity


@dataclass(frozen=True, slots=True)
class CloseChannel:
    """Close this channel for routed reads and report nothing: the core has rerouted its reads already."""

    node_id: NodeId
    channel_id: int


@dataclass(frozen=True, slots=True)
class Watch:
    """Serve this broker: open a port on every listener, and a probe connection that is reopened when it breaks."""

    address: Address


@dataclass(frozen=True, slots=True)
class Unwatch:
    """The broker left the cluster or changed its address: close all connections to the old address."""

    node_id: NodeId


@dataclass(frozen=True, slots=True)
class CheckProbe:
    """A probe of this broker is overdue: check its port, and try one new connection.

    If the new connection cannot be opened, or responds after its login while the probe connection is still silent,
    close all connections to the broker, and report `events.ProbeClosed`.
    """

    node_id: NodeId


@dataclass(frozen=True, slots=True)
class MarkDown:
    """This broker counts as down until it answers its overdue probe: close all connections but the probe connection.

    The core has rerouted the reads of its channels. Other requests on the probe connection fail.
    """

    node_id: NodeId


@dataclass(frozen=True, slots=True)
class ResetProbe:
    """A probe of this broker is no longer awaited: close its probe connection and open a new one.

    Also close its channels for routed reads, whose reads the core has rerouted.
    """

    node_id: NodeId


@dataclass(frozen=True, slots=True)
class Probe:
    """Request this broker's metadata position; report `events.PositionReceived` with the same ``sent``."""

    node_id: NodeId
    sent: Seq


@dataclass(frozen=True, slots=True)
class ProbeHead:
    """Send DescribeQuorum to this broker; report `HeadReceived` or `HeadFailed` with the same ``sent``."""

    via: NodeId
    sent: Seq


@dataclass(frozen=True, slots=True)
class ListBrokers:
    """Ask this broker for all brokers, on its probe connection; report `BrokersListed` with the same ``sent``."""

    via: NodeId
    sent: Seq


@dataclass(frozen=True, slots=True)
class Rediscover:
    """Run discovery at once: a broker has reported another cluster id, or accepts the login again."""


@dataclass(frozen=True, slots=True)
class IdleEnded:
    """Run discovery, and reconnect to brokers, if that was put off because the sidecar was idle."""


@dataclass(frozen=True, slots=True)
class LogMessage:
    """Write this to the log.

    Attributes:
        subject: whose state has changed, such as a broker's name. Throttling and filters use this, never the message.
    """

    level: str
    message: str
    subject: str = field(default="", compare=False)


ClusterAction = (
    OpenChannel
    | CloseChannel
    | Watch
    | Unwatch
    | CheckProbe
    | MarkDown
    | ResetProbe
    | Probe
    | ProbeHead
    | ListBrokers
    | Rediscover
    | IdleEnded
    | LogMessage
)


class ClusterTurn(Protocol):
    """The part of `sidecar.core.exchanges.turn.Turn` that the cluster uses."""

    seq: Seq
    now_ms: float

    def add(self, action: ClusterAction) -> None:
        """Adds an action for the driver."""

    def next_seq(self) -> Seq:
        """Returns the next sequence number."""
