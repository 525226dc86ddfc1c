"""Events about brokers and their metadata positions, reported by the driver."""

from collections.abc import Mapping
from dataclasses import dataclass

from tidegate.sidecar.core.cluster.head import QuorumDescription
from tidegate.sidecar.core.cluster.ids import OWN, UNKNOWN_OFFSET, Identity, NodeId, Offset, Seq


@dataclass(frozen=True, slots=True)
class Address:
    """The advertised address of a broker."""

    node_id: NodeId
    host: str
    port: int
    rack: str | None = None


@dataclass(frozen=True, slots=True)
class ChannelOpened:
    """A channel for routed reads is open.

    Attributes:
        position: the metadata position in the ApiVersions response on this channel; -1 if none.
        resolved_address: the IP address and port that it is connected to.
    """

    node_id: NodeId
    channel_id: int
    position: Offset
    identity: Identity = OWN
    resolved_address: str = ""


@dataclass(frozen=True, slots=True)
class ChannelClosed:
    """A channel for routed reads closed, or could not be opened (``channel_id`` None)."""

    node_id: NodeId
    channel_id: int | None
    identity: Identity = OWN


@dataclass(frozen=True, slots=True)
class ProbeOpened:
    """The probe connection of a broker is open, and its API versions are known.

    Attributes:
        round_trip_ms: how long the broker took for a request; with SASL, for a request after the login.
        other_addresses: as in `PositionReceived`. If the probe connection has moved to another address of the same
            process, no `ProbeClosed` comes before this event, and the former address is among these.
    """

    node_id: NodeId
    resolved_address: str = ""
    round_trip_ms: float = 0.0
    other_addresses: frozenset[str] = frozenset()


@dataclass(frozen=True, slots=True)
class ProbeClosed:
    """The probe connection of a broker closed, or could not be opened; ``cause`` is one of a fixed set."""

    node_id: NodeId
    cause: str


@dataclass(frozen=True, slots=True)
class ProbeTimedOut:
    """A broker is down in comparison with the others. Its probe stays in flight, and a late response counts."""

    node_id: NodeId


@dataclass(frozen=True, slots=True)
class LoginRefused:
    """A broker responds, but has no probe connection: it rejects the sidecar's login, or there is none.

    That holds until `ProbeOpened` or `ProbeClosed`.
    """

    node_id: NodeId
    reason: str


@dataclass(frozen=True, slots=True)
class ProbeDelayed:
    """The probe connection takes no request for a while.

    Attributes:
        throttled: because of a quota; otherwise it authenticates again.
    """

    node_id: NodeId
    delay_ms: float
    throttled: bool


@dataclass(frozen=True, slots=True)
class PositionReceived:
    """A broker reported its metadata position.

    Attributes:
        sent: that of the `actions.Probe`.
        offset: the position; None if the response has no such field.
        versions: the supported API versions, API key to (lowest, highest); None: unchanged.
        carries_state: the response header had a ConsistencyState.
        is_misdirected: the broker's address has led to another broker, so there is no ``offset``.
        other_addresses: the resolved addresses besides that of the probe connection which have shown this position.
    """

    node_id: NodeId
    sent: Seq
    offset: Offset | None
    versions: Mapping[int, tuple[int, int]] | None = None
    carries_state: bool = False
    is_misdirected: bool = False
    other_addresses: frozenset[str] = frozenset()


@dataclass(frozen=True, slots=True)
class HeadReceived:
    """A broker returned a DescribeQuorum response.

    Attributes:
        connect_ms: how long the request waited for a connection.
    """

    via: NodeId
    sent: Seq
    response: QuorumDescription
    connect_ms: float = 0.0


@dataclass(frozen=True, slots=True)
class HeadFailed:
    """DescribeQuorum failed.

    Attributes:
        refused: the controllers are not the cause, so waiting for them does not help.
        reason: Kafka's name of the error, or what happened instead of a response.
        is_fault: refused in another way than Kafka's, which is error 31 or not to support the API.
    """

    via: NodeId
    sent: Seq
    refused: bool
    reason: str = ""
    is_fault: bool = False


@dataclass(frozen=True, slots=True)
class ClusterDescribed:
    """Discovery returned these brokers. Nodes that are missing here and not reachable have left the cluster.

    Attributes:
        fenced: the registered brokers that the controllers have fenced; Kafka 3.9 lists none.
        position: what the describing broker had shown before it was asked; -1 when unknown.
        lists_fenced: the response would name fenced brokers, so a broker that is in neither list is not registered.
    """

    cluster_id: str | None
    controller_id: int
    brokers: tuple[Address, ...]
    fenced: tuple[Address, ...] = ()
    position: Offset = UNKNOWN_OFFSET
    lists_fenced: bool = False


@dataclass(frozen=True, slots=True)
class BrokersListed:
    """The response to `actions.ListBrokers`; ``cluster`` is None if the request has failed."""

    via: NodeId
    sent: Seq
    cluster: ClusterDescribed | None


@dataclass(frozen=True, slots=True)
class BrokersSeen:
    """Brokers that discovery has not found: a response to a client names them, or they are bootstrap servers."""

    brokers: tuple[Address, ...]


ClusterEvent = (
    ProbeOpened
    | ProbeClosed
    | ProbeTimedOut
    | LoginRefused
    | ProbeDelayed
    | PositionReceived
    | HeadReceived
    | HeadFailed
    | ClusterDescribed
    | BrokersListed
    | BrokersSeen
)
