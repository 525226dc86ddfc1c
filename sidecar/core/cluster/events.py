"""The events with which the I/O code tells the sidecar's state machine about brokers. Many concern probes, which are
the sidecar's own requests for a broker's metadata offset. Each broker has one connection for probes.
"""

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
    """Reports that the sidecar has opened a connection on which it can reroute its clients' metadata reads to this
    broker.

    Attributes:
        position: the metadata offset in the ApiVersions response on this connection, or -1 if it had no offset.
        resolved_address: the IP address and port at the broker's end of the connection.
    """

    node_id: NodeId
    channel_id: int
    position: Offset
    identity: Identity = OWN
    resolved_address: str = ""


@dataclass(frozen=True, slots=True)
class ChannelClosed:
    """Reports that a connection has closed which the sidecar used to reroute its clients' metadata reads to a broker.
    If the connection could not be opened at all, ``channel_id`` is None.
    """

    node_id: NodeId
    channel_id: int | None
    identity: Identity = OWN


@dataclass(frozen=True, slots=True)
class PortAccepts:
    """Reports whether a broker that has never responded seems to be behind its address.

    It seems so once the address has accepted a TCP connection, because the kernel accepts connections for a paused
    broker too. It no longer seems so if the connection is then closed, or leads elsewhere, as a broken tunnel does.
    """

    node_id: NodeId
    accepts: bool


@dataclass(frozen=True, slots=True)
class ProbeOpened:
    """Reports that the probe connection to a broker is open, and that the broker's API versions are known.

    Attributes:
        round_trip_ms: how long the broker took to answer a request. With SASL, this is a request after the login.
        other_addresses: see `PositionReceived`. The probe connection may have moved to another address of the same
            broker process. Then this set includes the former address, and no `ProbeClosed` precedes this event.
    """

    node_id: NodeId
    resolved_address: str = ""
    round_trip_ms: float = 0.0
    other_addresses: frozenset[str] = frozenset()


@dataclass(frozen=True, slots=True)
class ProbeClosed:
    """Reports that the probe connection to a broker has closed, or could not be opened.

    ``cause`` is one of a fixed set of strings. ``is_refused`` says that nothing listens at the broker's address.
    """

    node_id: NodeId
    cause: str
    is_refused: bool = False


@dataclass(frozen=True, slots=True)
class ProbeTimedOut:
    """Reports that a broker is considered down, because it has not answered a probe while other brokers respond
    quickly.

    The probe stays in flight, and its response is still used if it arrives.
    """

    node_id: NodeId


@dataclass(frozen=True, slots=True)
class LoginRefused:
    """Reports that a broker responds, but the sidecar cannot log in. Either the broker rejects the login, or the
    sidecar has no credentials.

    The broker has no probe connection. This state lasts until `ProbeOpened` or `ProbeClosed`.
    """

    node_id: NodeId
    reason: str


@dataclass(frozen=True, slots=True)
class ProbeDelayed:
    """Reports that no request can be sent on a broker's probe connection for the next ``delay_ms``.

    Attributes:
        throttled: a quota causes the delay. If False, the connection is re-authenticating.
    """

    node_id: NodeId
    delay_ms: float
    throttled: bool


@dataclass(frozen=True, slots=True)
class PositionReceived:
    """Reports a broker's response to a probe, which contains the broker's metadata offset.

    Attributes:
        sent: the sequence number from the `actions.Probe`.
        offset: the metadata offset, or None if the response has no such field.
        versions: the lowest and highest supported version for each API key. None means that they have not changed.
        carries_state: the response header had a ConsistencyState.
        is_misdirected: a different broker has responded at this broker's address, so there is no ``offset``.
        other_addresses: the broker's other IP addresses that have reported this offset too, without the address of the
            probe connection.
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
    """Reports a successful DescribeQuorum response, which came through the broker ``via``.

    Attributes:
        connect_ms: how long the request waited for a connection.
    """

    via: NodeId
    sent: Seq
    response: QuorumDescription
    connect_ms: float = 0.0


@dataclass(frozen=True, slots=True)
class HeadFailed:
    """Reports that a DescribeQuorum request to the broker ``via`` has failed.

    Attributes:
        refused: the controllers are not the cause, so waiting for them does not help.
        reason: Kafka's name for the error, or what happened instead of a response.
        is_fault: the request was refused in an unexpected way. Kafka refuses with error 31, or does not support the
            API.
        login_retry_ms: set if the sidecar could not log in on its connection for DescribeQuorum. It is the delay until
            the next login may be sent.
    """

    via: NodeId
    sent: Seq
    refused: bool
    reason: str = ""
    is_fault: bool = False
    login_retry_ms: float | None = None


@dataclass(frozen=True, slots=True)
class ClusterDescribed:
    """Reports the cluster id and the list of brokers that the sidecar has fetched from the cluster.

    A known broker has left the cluster if it is missing from ``brokers`` and is not reachable.

    Attributes:
        fenced: the registered brokers that the controllers have fenced. Kafka 3.9 does not list them.
        position: the metadata offset that the responding broker had reported before it was asked, or -1 if unknown.
        lists_fenced: the response includes fenced brokers, so a broker that is in neither list is not registered.
    """

    cluster_id: str | None
    controller_id: int
    brokers: tuple[Address, ...]
    fenced: tuple[Address, ...] = ()
    position: Offset = UNKNOWN_OFFSET
    lists_fenced: bool = False


@dataclass(frozen=True, slots=True)
class BrokersListed:
    """Reports the result of an `actions.ListBrokers` request. If the request has failed, ``cluster`` is None."""

    via: NodeId
    sent: Seq
    cluster: ClusterDescribed | None


@dataclass(frozen=True, slots=True)
class BrokersSeen:
    """Reports broker addresses that the sidecar did not request itself. They come from a response that a client has
    requested, or from the configured bootstrap servers.

    Discovery has not found these brokers.
    """

    brokers: tuple[Address, ...]


ClusterEvent = (
    PortAccepts
    | ProbeOpened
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
