"""Decides whether the metadata writes of a program that has ended are confirmed at every listed, unfenced broker.

Only the writes whose responses were sent to a client count. So does a topic that a client has possibly auto-created,
but not a topic that a client has merely seen. This module does not wait; `FinalWait` does.
"""

from itertools import chain

from tidegate.sidecar.core.cluster.ids import NEVER, UNLISTED, NodeId, Seq
from tidegate.sidecar.core.cluster.view import Broker
from tidegate.sidecar.core.exchanges.names import Names
from tidegate.sidecar.core.routing.purgatory import Purgatory
from tidegate.sidecar.core.routing.settings import Barrier
from tidegate.sidecar.core.routing.writes.broker_checks import CheckRequests
from tidegate.sidecar.core.routing.writes.doubts import EXCUSES, Doubt, doubt_without_checks, listed_brokers
from tidegate.sidecar.core.routing.writes.lifecycle import Lifecycle
from tidegate.sidecar.core.routing.writes.write import Write


class Verdict:
    """Collects the `Doubt` about each broker.

    Attributes:
        reached: the brokers that have ever responded to this sidecar.
    """

    def __init__(self, purgatory: Purgatory, lifecycle: Lifecycle) -> None:
        self.reached: set[NodeId] = set()
        self._cluster = purgatory.cluster
        self._lifecycle = lifecycle
        self._whole_log: Write | None = None

    def include_whole_log(self, requests: CheckRequests) -> None:
        """Counts the present head of the metadata log as one write of the program, if the cluster reports a head.

        Call this if the program may have made its writes without the sidecar.
        """
        barrier = requests.purgatory.settings.write_barrier
        if barrier is not Barrier.NONE and not self._is_without_head:
            self._whole_log = Write(requests, Names(), needs_effect=barrier.awaits_effect)

    def writes(self) -> list[Write]:
        """Returns the writes that may be unconfirmed."""
        return [*self._awaited_writes(), *self._lifecycle.unfound.writes]

    def doubts(self, *, refused_after: Seq) -> dict[NodeId, Doubt]:
        """Returns the brokers at which some write is not confirmed, in ascending order, each with the reason.

        Args:
            refused_after: the cluster counts as stopped only if each broker has refused a connection after this time.
        """
        cluster, writes = self._cluster, self._awaited_writes()
        brokers = sorted(listed_brokers(cluster), key=lambda broker: broker.node_id)
        reached = {each.node_id for each in brokers if each.node_id in self.reached or cluster.may_be_up(each)}
        refusals = cluster.obstacles.refused_connections
        is_stopped = all(refusals.get(node_id, NEVER) > refused_after for node_id in reached)
        doubts: dict[NodeId, Doubt] = {}
        for broker in brokers:
            if doubt := self._doubt_at(broker, writes):
                is_reached = broker.node_id in reached
                doubts[broker.node_id] = (Doubt.STOPPED if is_stopped else doubt) if is_reached else Doubt.NEVER_REACHED
        if Doubt.LATE not in doubts.values() and any(write.lacks_list for write in self.writes()):
            return {UNLISTED: Doubt.LATE} | {node_id: each for node_id, each in doubts.items() if each in EXCUSES}
        return doubts

    def _doubt_at(self, broker: Broker, writes: list[Write]) -> Doubt:
        worst = Doubt.NONE
        own = (doubt_without_checks(write, broker, self._cluster) for write in reversed(writes))
        for doubt in chain(own, self._lifecycle.unfound.doubts_at(broker)):
            if (worst := max(worst, doubt)) is Doubt.LATE:
                break
        return worst

    def _awaited_writes(self) -> list[Write]:
        """Returns the program's pending writes, and the write that stands for the whole log."""
        writes = list(filter(self._lifecycle.counts_at_the_end, self._lifecycle.pending))
        if (whole_log := self._whole_log) is not None:
            whole_log.resolve(self._cluster.view.head)
            if whole_log.head is not None or not self._is_without_head:
                writes.append(whole_log)
        return writes

    @property
    def _is_without_head(self) -> bool:
        """Whether the cluster refuses DescribeQuorum, or has no metadata offsets that a log head could be compared
        with.
        """
        cluster = self._cluster
        # Offsets that have never moved count as missing, but the brokers may just be stuck.
        return cluster.head_is_refused or (cluster.has_no_offsets and not cluster.validator.stands_still)
