"""A snapshot of a cluster for `tidegate lag` and `tidegate wait`. It has each broker's metadata offset, and the log
head, which is the last committed offset of the metadata log.

`sidecar.net.brokers.commands.cluster_client` first fetches a new log head, and then every broker's offset. So a
broker's lag is the number of records that were committed before the log head was read, and that the broker still lacked
afterwards. A broker may already have later records. Its lag is then 0, never negative.
"""

from collections.abc import Sequence
from dataclasses import dataclass

from tidegate.codec.error_codes import ErrorCode
from tidegate.runtime.printable import one_line
from tidegate.sidecar.core.cluster.guarantee import HEAD_DENIED, no_head, verdict_lines
from tidegate.sidecar.core.cluster.ids import UNKNOWN_OFFSET, NodeId, Offset, Seq, broker_names
from tidegate.sidecar.core.cluster.state import Cluster
from tidegate.sidecar.core.cluster.support import ClusterSupport
from tidegate.sidecar.core.cluster.view import Head

NO_DESCRIBE_QUORUM = "the brokers do not offer DescribeQuorum"
NO_POSITION = "reports no metadata offset: not a KRaft broker"
_REFUSED = (
    "DescribeQuorum was refused with CLUSTER_AUTHORIZATION_FAILED; the principal needs Describe on the cluster resource"
)
_OFFERS = {
    ClusterSupport.HEAD: "the full guarantee",
    ClusterSupport.POSITIONS: "only a part of the guarantee",
}


@dataclass(frozen=True, slots=True, kw_only=True)
class BrokerPosition:
    """One broker's address and metadata offset in a snapshot.

    Attributes:
        answered: whether the broker responded at all.
        offset: the offset of the last record in the broker's metadata image, or None if unknown.
        reason: why the offset is unknown, or None if it is known.
    """

    node_id: NodeId
    host: str
    port: int
    answered: bool
    offset: Offset | None = None
    reason: str | None = None

    def fault(self) -> str:
        """Returns one line with the broker's id, its address, and the reason why its offset is unknown.

        The line contains no control characters, even if the cluster has sent some.
        """
        host = f"[{self.host}]" if ":" in self.host else self.host
        return one_line(f"broker {self.node_id} at {host}:{self.port}: {self.reason}")


@dataclass(frozen=True, slots=True, kw_only=True)
class NoHead:
    """The reason why a snapshot has no log head.

    Attributes:
        refused: trying again would not help.
        is_fault: DescribeQuorum was refused for another reason than a missing permission or an unsupported API.
            ``reason`` then includes the remedy.
    """

    reason: str
    refused: bool = False
    is_fault: bool = False


@dataclass(frozen=True, slots=True, kw_only=True)
class Survey:
    """A snapshot of the log head and of all brokers' metadata offsets.

    Attributes:
        brokers: the brokers that are not fenced, by ascending node id.
        listed_at: the list of brokers comes from a metadata image at or after this offset. It is -1 if unknown.
        offer: which information the cluster gives to this login, as far as that is known.
        weaknesses: why a sidecar with this login would not have the full guarantee, with the remedies.
        fenced: the fenced brokers, if they were asked for and the cluster lists them.
    """

    cluster_id: str | None
    head: Head | NoHead
    brokers: tuple[BrokerPosition, ...]
    listed_at: Offset = UNKNOWN_OFFSET
    offer: ClusterSupport = ClusterSupport.UNKNOWN
    weaknesses: tuple[str, ...] = ()
    fenced: tuple[BrokerPosition, ...] = ()

    @property
    def answered(self) -> bool:
        """Whether any broker responded."""
        return any(position.answered for position in self.brokers)

    @property
    def highest_position(self) -> Offset:
        """The highest metadata offset of any unfenced broker, or -1 if no offset is known."""
        return max((each.offset for each in self.brokers if each.offset is not None), default=UNKNOWN_OFFSET)

    @property
    def committed(self) -> Offset:
        """The highest offset that is known to be committed: the log head if it is known, and otherwise the highest
        broker offset.

        It is -1 if the brokers report no usable offsets.
        """
        if self.offer is ClusterSupport.NOTHING:
            return UNKNOWN_OFFSET
        return self.highest_position if isinstance(self.head, NoHead) else self.head.offset

    def lacking(self, offset: Offset) -> list[NodeId]:
        """Returns the ids of the unfenced brokers whose metadata offset is below ``offset``."""
        return [each.node_id for each in self.brokers if each.offset is not None and each.offset < offset]

    def verdict(self, overdue: Sequence[NodeId] = (), wait_ms: int = 0) -> list[str]:
        """Returns lines of text that tell the user which guarantee a sidecar can give with the user's Kafka
        credentials. The lines also say how to get a stronger guarantee.

        Args:
            overdue: the brokers that have lacked a committed record for longer than ``wait_ms``.
            wait_ms: how long a sidecar waits for a broker by default.
        """
        verdict, *reasons = verdict_lines(self.offer, self.weaknesses)
        fenced = [each.node_id for each in self.fenced if each.answered]
        silent = [each.node_id for each in self.brokers if not each.answered]
        if (unsafe := sorted({*overdue, *fenced, *silent})) and self.offer in _OFFERS:
            verdict = (
                f"Verdict: Tidegate can normally give you {_OFFERS[self.offer]} on this cluster. "
                f"At present, an acknowledged change may be missing at {broker_names(unsafe)}. "
                "Check the logs and the network connections of each broker named here."
            )
        if overdue:
            reasons.append(overdue_line(overdue, wait_ms))
        if fenced:
            reasons.append(
                f"Fenced, but responding: {broker_names(fenced)}. That is normal while a broker starts or stops; "
                "otherwise check its connection to the controllers."
            )
        return [verdict, *reasons]

    def lag_records(self, position: BrokerPosition) -> int | None:
        """Returns by how many records a broker is behind the log head, or None if either offset is unknown."""
        if position.offset is None or isinstance(self.head, NoHead):
            return None
        return max(0, self.head.offset - position.offset)


def overdue_line(node_ids: Sequence[NodeId], wait_ms: int) -> str:
    """Returns a warning for the user that these brokers lag by more than ``wait_ms``. That is how long a sidecar waits
    for a broker by default.
    """
    return (
        f"More than {wait_ms / 1000:g} s behind: {broker_names(node_ids)}. "
        "By default, the sidecar stops waiting for a broker after that time. "
        "If such delays are normal on your cluster, raise consistency.wait_timeout_ms (run --wait-timeout)."
    )


def head_since(cluster: Cluster, since: Seq) -> Head | NoHead:
    """Returns the log head if the sidecar has requested it after the logical time ``since``. Otherwise returns a
    `NoHead` that says why no such log head is known.

    Only a log head from a DescribeQuorum response counts.
    """
    head, tracker = cluster.view.head, cluster.head_tracker
    if head is not None and head.leader_epoch >= 0 and head.probe_sent > since:
        return head
    if not cluster.logged_in:
        return NoHead(reason="no broker is connected")
    if not cluster.head_is_refused:
        return NoHead(reason=tracker.problem or tracker.silence)
    refusals = set(tracker.refusals.values())
    if refusals == {ErrorCode.UNSUPPORTED_VERSION.name}:
        return NoHead(reason=NO_DESCRIBE_QUORUM, refused=True)
    if HEAD_DENIED in refusals:
        return NoHead(reason=_REFUSED, refused=True)
    return NoHead(reason=no_head(refusals), refused=True, is_fault=bool(tracker.faulty))
