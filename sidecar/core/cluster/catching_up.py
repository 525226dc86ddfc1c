"""When all live brokers have caught up with the head of one moment: the rules behind `tidegate wait`.

A broker shows all that was committed at that moment once its position has reached the head. It acts upon it once a
later position was seen: a broker applies ACLs, credentials and quotas before it takes the next records. Snapshots in,
what is missing out; `sidecar.net.brokers.commands.waiter` takes the snapshots.

Brokers that report no position only have to respond. They can still be asked for topics (`topic_checks`).
"""

from tidegate.sidecar.core.cluster.guarantee import MISDIRECTED
from tidegate.sidecar.core.cluster.ids import UNKNOWN_OFFSET, NodeId, Offset
from tidegate.sidecar.core.cluster.survey import BrokerPosition, NoHead, Survey
from tidegate.sidecar.core.cluster.view import Head

NO_HEAD = (
    "that the brokers have everything that was committed: DescribeQuorum is refused, so only what some broker already "
    "had was checked; grant Describe on the cluster to this principal"
)
NO_POSITIONS = (
    "that the brokers have everything that was committed: not all report a metadata position, so only the topics that "
    "were named (--topic) were checked there"
)


class CatchingUp:
    """Compares snapshots of one cluster with the head in the first of them that has one.

    Args:
        effective: brokers must also act upon what they show.

    Attributes:
        head: of the first snapshot that has one, to be used in later ones; None before.
        target: the offset that all brokers have to reach; -1 until it is known, or without positions.
        unproven: what cannot be proven with the privileges of the principal.
    """

    def __init__(self, *, effective: bool) -> None:
        self.head: Head | NoHead | None = None
        self.target: Offset = UNKNOWN_OFFSET
        self.unproven: tuple[str, ...] = ()
        self._effective = effective
        self._reached: dict[NodeId, Offset] = {}

    def missing(self, survey: Survey) -> list[str]:
        """Returns what is missing in this snapshot, one clause for each broker; empty if all have caught up."""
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
                missing.append(f"{name} shows metadata offset {broker.offset}, not yet {self.target}")
            elif broker.offset == self._reached.setdefault(broker.node_id, broker.offset) and self._effective:
                missing.append(f"{name} shows metadata offset {broker.offset}, which may not be in effect yet")
        if not missing and survey.listed_at < self.target and NO_POSITIONS not in self.unproven:
            # A broker that has just joined may be missing from an older list.
            return ["the list of brokers may be out of date"]
        return missing

    def _find_target(self, survey: Survey) -> list[str]:
        """Takes the target from the first snapshot that has one; returns why this one has none."""
        offsets = [broker.offset for broker in survey.brokers if broker.offset is not None]
        has_no_positions = survey.answered and not offsets
        if isinstance(survey.head, Head) and not has_no_positions:
            self.head, self.target = survey.head, survey.head.offset
            return []
        unreached = [broker.fault() for broker in survey.brokers if _is_unreached(broker)]
        if isinstance(survey.head, NoHead) and not (survey.head.refused or has_no_positions):
            return [f"the head is unknown: {survey.head.reason}", *unreached]
        if unreached:
            return unreached
        self.head = survey.head
        self.target = max(offsets, default=UNKNOWN_OFFSET)
        self.unproven = (_unproven_without(survey.head),)
        return []


def _unproven_without(head: Head | NoHead) -> str:
    if isinstance(head, NoHead) and head.is_fault:
        return f"that the brokers have everything that was committed, rather than what some broker had: {head.reason}"
    return NO_HEAD


def _is_unreached(broker: BrokerPosition) -> bool:
    """The response of another broker says nothing about this one."""
    return not broker.answered or broker.reason == MISDIRECTED
