"""Decides whether the metadata writes of a program that has ended are confirmed at every listed, unfenced broker.

A write counts if its request has arrived before the program's end. So does a topic that a client has possibly
auto-created, but not a topic that a client has merely seen. If a write gets no response, the sidecar cannot know what
it has changed, and the head of the metadata log stands for it. This module does not wait; `FinalWait` does.
"""

from collections.abc import Iterable
from itertools import chain

from tidegate.sidecar.core.cluster.ids import NEVER, UNLISTED, NodeId, Seq
from tidegate.sidecar.core.cluster.view import Broker
from tidegate.sidecar.core.exchanges.connection import ClientConnection
from tidegate.sidecar.core.exchanges.exchange import QUEUED, SENT, Exchange
from tidegate.sidecar.core.exchanges.names import Names
from tidegate.sidecar.core.routing.settings import Barrier
from tidegate.sidecar.core.routing.writes.doubts import (
    EXCUSES,
    Doubt,
    doubt_without_checks,
    hides_offsets,
    listed_brokers,
)
from tidegate.sidecar.core.routing.writes.write import Write
from tidegate.sidecar.core.routing.writes.write_barrier import WriteBarrier
from tidegate.sidecar.core.sessions.apis import Kind, is_metadata_write


class Verdict:
    """Collects the `Doubt` about each broker.

    Attributes:
        reached: the brokers that have ever responded to this sidecar.
    """

    def __init__(self, barrier: WriteBarrier) -> None:
        self.reached: set[NodeId] = set()
        self._barrier = barrier
        self._cluster = barrier.purgatory.cluster
        self._lifecycle = barrier.lifecycle
        # The writes whose responses had not been sent to their clients when the program ended.
        self._open: list[Exchange] = []
        self._awaits_responses = True
        self._lacks_response = False

    def include_whole_log(self) -> None:
        """Counts the next head of the metadata log as one write of the program.

        Call this if the program may have made writes whose responses the sidecar has not seen.
        """
        barrier = self._barrier.purgatory.settings.write_barrier
        if barrier is not Barrier.NONE:
            write = Write(self._barrier.requests, Names(), needs_effect=barrier.awaits_effect)
            self._lifecycle.unfound.whole_log = write

    def client_closed(self, connection: ClientConnection) -> None:
        """Records that the writes which are in flight on this connection will get no response."""
        if any(exchange.state is SENT and self._counts(exchange) for exchange in connection.exchanges):
            self._lacks_response = True
            self.include_whole_log()

    def program_ended(self, connections: Iterable[ClientConnection], *, is_strict: bool) -> None:
        """Decides which writes count, which are those that have arrived by now."""
        self._lifecycle.program_ended = self._barrier.purgatory.turn.seq
        self._open = [each for connection in connections for each in connection.exchanges if self._counts(each)]
        if is_strict and self._lacks_response:
            # The controller may have committed the write long after its connection had closed.
            self.include_whole_log()

    def stop_awaiting_responses(self) -> None:
        """Lets the log head stand for the writes that still have no response."""
        if self._is_response_awaited:
            self._lacks_response = True
            self.include_whole_log()
        self._awaits_responses = False

    @property
    def has_open_writes(self) -> bool:
        """Whether a write that counts is still held, or is still waiting for its response."""
        return self._is_response_awaited or bool(self._held_writes())

    @property
    def covers_whole_log(self) -> bool:
        """Whether an offset of the metadata log stands for the writes whose responses the sidecar has not seen."""
        return self._lifecycle.unfound.whole_log in self._awaited_writes()

    @property
    def whole_log_without_head(self) -> Write | None:
        """The `Write` that stands for the program's direct writes, if the brokers' highest offset has to replace the
        log head. It is None after a write without a response, which has the excuse `Doubt.UNANSWERED` instead.
        """
        cluster, write = self._cluster, self._lifecycle.unfound.whole_log
        if write is None or write.head is not None or self._lacks_response or hides_offsets(cluster):
            return None
        is_located = not write.bound.head_promised
        # Offsets that have never moved count as missing, but the wait's first probes may show that they have moved.
        may_have_offsets = not cluster.offsets_are_hidden or (cluster.validator.stands_still and not is_located)
        return write if may_have_offsets and (is_located or cluster.head_is_denied) else None

    def writes(self) -> list[Write]:
        """Returns the writes that may be unconfirmed, except those that are held."""
        return [*self._awaited_writes(), *self._lifecycle.unfound.writes]

    def doubts(self, *, refused_after: Seq) -> dict[NodeId, Doubt]:
        """Returns the brokers at which some write is not confirmed, in ascending order, each with the reason.

        Args:
            refused_after: the cluster counts as stopped only if each broker has refused a connection after this time.
        """
        cluster, writes = self._cluster, self._awaited_writes()
        brokers = sorted(listed_brokers(cluster), key=lambda broker: broker.node_id)
        accepting = self.reached | cluster.obstacles.accepting
        reached = {each.node_id for each in brokers if each.node_id in accepting or cluster.may_be_up(each)}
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
        whole_log = self.whole_log_without_head
        if self._is_response_awaited or (whole_log is not None and whole_log.bound.head_promised):
            return Doubt.LATE
        for write in self._held_writes():
            if not (write.is_proven_at(broker) or broker.node_id in write.read_back):
                return Doubt.LATE
        is_uncovered = self._lacks_response and self._lifecycle.unfound.whole_log not in writes
        worst = Doubt.UNANSWERED if is_uncovered else Doubt.NONE
        own = (doubt_without_checks(write, broker, self._cluster) for write in reversed(writes))
        for doubt in chain(own, self._lifecycle.unfound.doubts_at(broker)):
            if (worst := max(worst, doubt)) is Doubt.LATE:
                break
        return worst

    def _counts(self, exchange: Exchange) -> bool:
        request = exchange.request
        has_barrier = self._barrier.purgatory.settings.write_barrier is not Barrier.NONE
        is_write = exchange.kind is Kind.WRITE and is_metadata_write(request.api_key) and not request.validate_only
        return is_write and has_barrier and self._lifecycle.is_before_the_end(exchange.arrived)

    @property
    def _is_response_awaited(self) -> bool:
        unanswered = (each for each in self._open if each.state in (QUEUED, SENT))
        return self._awaits_responses and not all(each.connection.closed for each in unanswered)

    def _held_writes(self) -> list[Write]:
        held = self._barrier.writes
        return [held[exchange].write for exchange in self._open if exchange in held]

    def _awaited_writes(self) -> list[Write]:
        """Returns the program's pending writes, and the write that stands for the whole log."""
        writes = list(filter(self._lifecycle.counts_at_the_end, self._lifecycle.pending))
        whole_log = self._lifecycle.unfound.whole_log
        if whole_log is not None and (whole_log.head or self.whole_log_without_head or not self._is_without_head):
            writes.append(whole_log)
        return writes

    @property
    def _is_without_head(self) -> bool:
        """Whether the cluster refuses DescribeQuorum, or has no metadata offsets that a log head could be compared
        with.
        """
        cluster = self._cluster
        # Offsets that have never moved count as missing, but the brokers may just be stuck.
        return cluster.head_is_denied or (cluster.offsets_are_hidden and not cluster.validator.stands_still)
