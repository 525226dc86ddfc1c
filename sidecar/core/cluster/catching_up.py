"""Decides when the command `tidegate wait` is finished. The command waits until every live broker has all the metadata
that was committed before the command started.

The target is the log head at that time, which is the last committed offset. All changes are visible at a broker once
its metadata offset has reached the target. The broker has also applied them once it reports a still higher offset,
because it applies an image completely before it publishes the next.

`sidecar.net.brokers.commands.waiter` takes snapshots of the cluster, and this module says what each snapshot lacks. A
broker that reports no metadata offset only has to respond. It can still be asked for topics (see `topic_readiness`).
"""

from tidegate.sidecar.core.cluster.guarantee import MISDIRECTED
from tidegate.sidecar.core.cluster.ids import UNKNOWN_OFFSET, NodeId, Offset
from tidegate.sidecar.core.cluster.survey import BrokerPosition, NoHead, Survey
from tidegate.sidecar.core.cluster.view import Head

NO_HEAD = (
    "that the brokers have everything that was committed: DescribeQuorum is refused, so the brokers were only "
    "compared with the most advanced broker; grant Describe on the cluster to this principal"
)
NO_POSITIONS = (
    "that the brokers have everything that was committed: some brokers report no metadata offset, so they were "
    "checked only for the topics that you named (--topic)"
)
STILL_S = 3.0
"""How long the metadata log must stand still before a wait stops expecting a further record."""
STILL_LOG = (
    "that the brokers have applied the last change: it is visible at all of them, but only a further record would "
    f"show more, and none was written for {STILL_S:g} s (is metadata.max.idle.interval.ms 0?)"
)


class CatchingUp:
    """Checks in successive snapshots of a cluster whether all brokers have reached a target offset.

    The target is the log head in the first snapshot that has a log head.

    Attributes:
        head: the log head from which the target was taken, for the caller to reuse in later snapshots. It is None until
            the target is chosen.
        target: the offset that all brokers must reach. It is -1 until it is known, or if the brokers report no offsets.
        unproven: messages that say what cannot be checked on this cluster with the principal's privileges.
    """

    def __init__(self) -> None:
        self.head: Head | NoHead | None = None
        self.target: Offset = UNKNOWN_OFFSET
        self.unproven: tuple[str, ...] = ()

    def missing(self, survey: Survey) -> list[str]:
        """Returns messages that say why the command must keep waiting, such as one for each broker that is behind.

        The list is empty if all brokers in the snapshot have caught up.
        """
        if self.head is None and (reasons := self._find_target(survey)):
            return reasons
        missing = []
        for broker in survey.brokers:
            name = f"broker {broker.node_id}"
            if _is_unreached(broker):
                missing.append(broker.fault())
            elif broker.offset is None:
                self.unproven = (NO_POSITIONS,)
            elif broker.offset < self.target:
                missing.append(f"{name} is at metadata offset {broker.offset}, and has not reached {self.target} yet")
        if not missing and survey.listed_at < self.target and NO_POSITIONS not in self.unproven:
            # A broker that has just joined may be missing from an older list.
            return ["the list of brokers may be out of date"]
        return missing

    def _find_target(self, survey: Survey) -> list[str]:
        """Tries to determine, from a snapshot of the cluster, the offset that all brokers must reach. Returns an empty
        list on success, and otherwise the reasons for the failure.
        """
        offsets = [broker.offset for broker in survey.brokers if broker.offset is not None]
        has_no_positions = survey.answered and not offsets
        if isinstance(survey.head, Head) and not has_no_positions:
            self.head, self.target = survey.head, survey.head.offset
            return []
        unreached = [broker.fault() for broker in survey.brokers if _is_unreached(broker)]
        if isinstance(survey.head, NoHead) and not (survey.head.refused or has_no_positions):
            return [f"the head of the metadata log is unknown: {survey.head.reason}", *unreached]
        if unreached:
            return unreached
        self.head = survey.head
        self.target = max(offsets, default=UNKNOWN_OFFSET)
        self.unproven = (_unproven_without(survey.head),)
        return []


class Applying:
    """Checks in successive snapshots whether the brokers have applied everything that was visible at them when this
    object was created.

    Pass only snapshots that were begun after that time. The first offset of a broker includes what was visible, so a
    higher offset confirms it. Brokers without an offset are skipped.

    Attributes:
        confirmed: the brokers that have reported a higher offset.
    """

    def __init__(self) -> None:
        self.confirmed: set[NodeId] = set()
        self._first: dict[NodeId, Offset] = {}
        self._latest: dict[NodeId, Offset] = {}
        self._still_since_s = 0.0

    def missing(self, survey: Survey, now_s: float) -> list[str]:
        """Returns a message for each broker that is not confirmed yet."""
        offsets = {broker.node_id: broker.offset for broker in survey.brokers if broker.offset is not None}
        for node_id, offset in offsets.items():
            if node_id not in self._first or offset < self._latest.get(node_id, offset):
                # A lower offset comes from a new process, which has applied nothing that the old process had.
                self._first[node_id] = offset
                self.confirmed.discard(node_id)
            elif offset > self._first[node_id]:
                self.confirmed.add(node_id)
        if offsets != self._latest:
            self._latest, self._still_since_s = offsets, now_s
        return [
            f"broker {node_id} is at metadata offset {offset}, but may not have applied the last change yet"
            for node_id, offset in offsets.items()
            if node_id not in self.confirmed
        ]

    def take_standstill(self, now_s: float) -> Offset | None:
        """Returns the offset at which all brokers have stood for `STILL_S`, and starts that time again. Returns None if
        there is no such offset.

        The log itself has stood still only if a new log head is not higher.
        """
        if now_s - self._still_since_s < STILL_S or len(offsets := set(self._latest.values())) != 1:
            return None
        self._still_since_s = now_s
        return offsets.pop()


def without_offsets(survey: Survey) -> list[NodeId]:
    """Returns the brokers that respond, but report no metadata offset."""
    return [broker.node_id for broker in survey.brokers if broker.offset is None and not _is_unreached(broker)]


def _unproven_without(head: Head | NoHead) -> str:
    if isinstance(head, NoHead) and head.is_fault:
        return (
            "that the brokers have everything that was committed (they were only compared with the most advanced "
            f"broker): {head.reason}"
        )
    return NO_HEAD


def _is_unreached(broker: BrokerPosition) -> bool:
    """Returns whether the broker did not respond, or a different broker responded at its address."""
    return not broker.answered or broker.reason == MISDIRECTED
