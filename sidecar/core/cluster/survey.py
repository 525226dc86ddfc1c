"""A snapshot of a cluster for `tidegate lag` and `tidegate wait`: its head, and the position of each broker.

`sidecar.net.brokers.commands.cluster_client` waits first for a new head, then for every position. So the lag counts the
records that were committed before the head was read and that the broker had not applied after that. A broker may have
applied later records too; then its lag is 0, never negative.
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
NO_POSITION = "reports no metadata position: not a KRaft broker"
_REFUSED = (
    "DescribeQuorum was refused with CLUSTER_AUTHORIZATION_FAILED; the principal needs Describe on the cluster resource"
)
_OFFERS = {
    ClusterSupport.HEAD: "the full guarantee",
    ClusterSupport.POSITIONS: "the brokers' positions but not the head",
}


@dataclass(frozen=True, slots=True, kw_only=True)
class BrokerPosition:
    """The position of one broker.

    Attributes:
        answered: whether it responded at all.
        offset: that of its metadata image, inclusive; None when unknown.
        reason: why the offset is unknown; None when it is known.
    """

    node_id: NodeId
    host: str
    port: int
    answered: bool
    offset: Offset | None = None
    reason: str | None = None

    def fault(self) -> str:
        """Returns the reason behind the broker's id and address, without control characters from the cluster."""
        host = f"[{self.host}]" if ":" in self.host else self.host
        return one_line(f"broker {self.node_id} at {host}:{self.port}: {self.reason}")


@dataclass(frozen=True, slots=True, kw_only=True)
class NoHead:
    """Why the head is unknown.

    Attributes:
        refused: trying again would not help.
        is_fault: refused in another way than for lack of a permission or of the API, so ``reason`` has the remedy.
    """

    reason: str
    refused: bool = False
    is_fault: bool = False


@dataclass(frozen=True, slots=True, kw_only=True)
class Survey:
    """The snapshot.

    Attributes:
        brokers: the brokers that are not fenced, by ascending node id.
        listed_at: a position that the broker which listed them had reached before that; -1 when unknown.
        offer: what the cluster offers to this login, as far as that is known.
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
        """The position of the most advanced broker; -1 when unknown."""
        return max((each.offset for each in self.brokers if each.offset is not None), default=UNKNOWN_OFFSET)

    @property
    def committed(self) -> Offset:
        """The head, or without one the highest position; -1 if the cluster has no positions."""
        if self.offer is ClusterSupport.NOTHING:
            return UNKNOWN_OFFSET
        return self.highest_position if isinstance(self.head, NoHead) else self.head.offset

    def lacking(self, offset: Offset) -> list[NodeId]:
        """Returns the unfenced brokers whose position is below an offset."""
        return [each.node_id for each in self.brokers if each.offset is not None and each.offset < offset]

    def verdict(self, overdue: Sequence[NodeId] = (), wait_ms: int = 0) -> list[str]:
        """Returns what a sidecar with this login gets, and what would give more; a line each.

        Args:
            overdue: the brokers that have lacked a committed record for longer than ``wait_ms``, the default wait.
        """
        verdict, *reasons = verdict_lines(self.offer, self.weaknesses)
        fenced = [each.node_id for each in self.fenced if each.answered]
        silent = [each.node_id for each in self.brokers if not each.answered]
        if (unsafe := sorted({*overdue, *fenced, *silent})) and self.offer in _OFFERS:
            verdict = (
                f"Verdict: this cluster offers this login {_OFFERS[self.offer]}. "
                f"At present, an acknowledged change may be missing at {broker_names(unsafe)}."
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
        """Returns how many committed records the broker had not applied; None if that is unknown."""
        if position.offset is None or isinstance(self.head, NoHead):
            return None
        return max(0, self.head.offset - position.offset)


def overdue_line(node_ids: Sequence[NodeId], wait_ms: int) -> str:
    """Returns the line about brokers whose lag exceeds the default wait."""
    return (
        f"More than {wait_ms / 1000:g} s behind: {broker_names(node_ids)}. "
        "By default, writes wait no longer than that (consistency.wait_timeout_ms)."
    )


def head_since(cluster: Cluster, since: Seq) -> Head | NoHead:
    """Returns the head if a leader has confirmed it to a request sent after ``since``, or why none has."""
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
