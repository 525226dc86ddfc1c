"""Finds out which brokers have a metadata write by asking them for the written object, such as the new topic. Normally
the sidecar compares each broker's metadata offset with the write's offset in the metadata log. A search is needed if
one of these offsets is unavailable.

That happens if the cluster refuses DescribeQuorum, or if brokers do not report their metadata offsets.

These requests are called checks (`broker_checks`). There are two cases:

- The cluster refuses DescribeQuorum, so the head of the metadata log is unknown. Once a broker has returned the object,
  that broker's next metadata offset includes the write. The write is then *located*, and the barrier continues as if
  the offset had come from DescribeQuorum.
- A broker reports no metadata offset. That broker has to return the object itself.

One broker is enough to locate a write, and each Metadata response is large, because it lists all brokers and
partitions. So at first the sidecar asks only a few brokers, those with the highest metadata offsets. In case they hang
or lag, it adds the other brokers one by one.

A search may continue after the response has been sent, until the write's deadline. The writer's session then still gets
the offset. Also, the sidecar starts waiting for a given-up broker again if that broker returns the object within half
of the timeout.
"""

from heapq import nlargest
from typing import Final

from tidegate.sidecar.core.cluster.checks.write_checks import CheckResult
from tidegate.sidecar.core.cluster.ids import NodeId, Offset
from tidegate.sidecar.core.cluster.view import View
from tidegate.sidecar.core.routing.held_responses import HeldResponse
from tidegate.sidecar.core.routing.purgatory import NEVER_MS, Awaited, DelayedOperation
from tidegate.sidecar.core.routing.reads.requirements import delays_broker_state_reads
from tidegate.sidecar.core.routing.writes.broker_checks import BrokerVerifier, CheckReader, CheckRequests
from tidegate.sidecar.core.routing.writes.given_up_brokers import GivenUpBrokers
from tidegate.sidecar.core.routing.writes.write import Write
from tidegate.sidecar.core.sessions.apis import SessionEffect
from tidegate.sidecar.core.sessions.bounds import AfterBroker

UNCHECKED_WAIT_MS_MAX: Final = 1000
"""The longest time to wait for a write that no request can confirm. After this time, the sidecar assumes that the
broker has the write.

This is twice the time that a write takes to become visible at a healthy broker of Kafka 3.9.
"""
FIRST_ASKED: Final = 3
"""How many brokers are asked for the written object at first, to find the write's offset in the metadata log."""
NEXT_ASKED_MS: Final = 100
"""While the write's offset is still unknown, one more broker is asked for the written object after each interval of
this length.
"""


class WriteSearch(DelayedOperation):
    """Asks the brokers for the object that one write has changed. It stores each broker's result in the `Write`, and
    then wakes the write's delayed response.

    Attributes:
        late_ms: how long the write took to reach a broker whose first responses did not include it; 0 if there was no
            such broker.
    """

    def __init__(self, held: HeldResponse, write: Write, requests: CheckRequests, given_up: GivenUpBrokers) -> None:
        super().__init__(held.since_ms, held.deadline_ms)
        self.late_ms = 0.0
        self._held = held
        self._write = write
        self._exchange = held.exchange
        self._checks = write.checks or CheckReader(held.exchange.request, held.payload)
        self._requests = requests
        self._purgatory = requests.purgatory
        self._cluster = requests.purgatory.cluster
        self._given_up = given_up
        self._floor: Offset | None = None
        self._shown_by: dict[NodeId, AfterBroker] = {}
        self._asking: dict[NodeId, BrokerVerifier] = {}
        self._next_asked_ms = self.since_ms

    def try_complete(self, woken_by: View) -> None:
        """Sends the requests for the written object that are due, and records the results. Ends the search once the
        write's offset and the needed results are known.

        On a cluster without metadata offsets, only the results are needed.
        """
        if not self._checks.decode_next_part():
            self._purgatory.pause(self)
            return
        self._locate()
        head = self._cluster.view.head
        if self._floor is None and head is not None and head.probe_sent > self._write.received:
            self._floor = head.offset
        locating, retry_ms = self._choose_locating()
        for node_id in self._cluster.without_position + locating:
            if node_id not in self._write.found:
                retry_ms = min(retry_ms, self._ask(node_id))
        # Keep searching while the write has no offset, even if the cluster answers DescribeQuorum again. The next
        # DescribeQuorum may be refused.
        if self._write.not_found or (self._write.bound.head_promised and not self._cluster.has_no_offsets):
            self._purgatory.watch(self, Awaited(next_probe=frozenset(self._cluster.view.brokers)), retry_ms)
        else:
            self.end()

    def on_expiration(self) -> None:
        """Ends the search after the timeout, and makes later writes of the same API skip the brokers that were too
        slow.

        These are the brokers that report no metadata offset and still lack the object.

        If no broker has a result, the sidecar assumes that another write has overwritten the object, and keeps waiting
        for all brokers in future.
        """
        self.end()
        for node_id in self._write.not_found if self._write.found else ():
            self._given_up.add_for(node_id, self._exchange.request.api_key)

    def end(self) -> None:
        """Ends the search.

        This also breaks the reference cycle with the `BrokerVerifier` objects, so that the write's memory is freed at
        once.
        """
        self._purgatory.remove(self)
        self._asking.clear()

    def _choose_locating(self) -> tuple[list[NodeId], float]:
        """Chooses which brokers to ask for the written object while the write's offset is unknown. Returns their ids,
        and the time at which to choose one more broker.

        Only brokers that report a metadata offset are chosen. Lagging brokers are skipped, because an older version of
        the object could pass the check there.
        """
        cluster = self._cluster
        if not (self._write.bound.head_promised and cluster.lacks_head) or self._floor is None:
            return [], NEVER_MS
        now_ms = self._purgatory.turn.now_ms
        floor = min(self._floor, cluster.highest_position)
        eligible = [broker for broker in cluster.with_position if broker.up and broker.visible >= floor]
        asked = [broker for broker in eligible if broker.node_id in self._asking]
        others = [broker for broker in eligible if broker.node_id not in self._asking]
        count = max(FIRST_ASKED - len(asked), 1 if now_ms >= self._next_asked_ms else 0)
        added = nlargest(count, others, key=lambda broker: (broker.responds, broker.visible))
        if added:
            self._next_asked_ms = now_ms + NEXT_ASKED_MS
        retry_ms = self._next_asked_ms if len(others) > len(added) else NEVER_MS
        return [broker.node_id for broker in asked + added], retry_ms

    def _ask(self, node_id: NodeId) -> float:
        """Asks one broker for the written object, or records the result if no further request to that broker is needed.
        Returns the time at which to call this method again.

        A request is sent only when it is due.
        """
        broker = self._cluster.view.brokers[node_id]
        turn = self._purgatory.turn
        has_position = self._cluster.has_position(broker)
        in_effect = self._purgatory.settings.write_barrier.awaits_effect and not has_position
        check = self._asking.get(node_id)
        if check is None or check.incarnation != broker.incarnation:
            check = self._asking[node_id] = BrokerVerifier(
                self._requests, self, broker, self._checks.checks, self._exchange.connection, in_effect=in_effect
            )
        retry_ms = check.ask()
        if check.result is None:
            return retry_ms
        is_proven = check.result is CheckResult.SHOWN and (self._checks.shows_effect or not in_effect)
        timeout_ms = self.deadline_ms - self.since_ms
        # If no check can confirm this write, assume that the broker has the write after a fixed time. That time is at
        # most a third of the timeout, because other brokers may have to catch up afterwards.
        blind_until_ms = self.since_ms + min(UNCHECKED_WAIT_MS_MAX, timeout_ms / 3)
        if not is_proven and turn.now_ms < blind_until_ms:
            return blind_until_ms
        # A write that changed nothing has no checks. It need not wait, but nothing has confirmed it either.
        self._write.found[node_id] = is_proven and bool(self._checks.checks)
        is_shown = check.result is CheckResult.SHOWN and bool(self._checks.checks)
        if is_shown and not has_position and (is_proven or not broker.positions):
            self._write.read_back[node_id] = is_proven
        if check.was_late:
            self.late_ms = turn.now_ms - self.since_ms
        if turn.now_ms <= self.since_ms + timeout_ms / 2:
            self._given_up.discard_for(node_id, self._exchange.request.api_key)
        if has_position:
            self._shown_by[node_id] = AfterBroker(broker.incarnation, turn.seq)
        self._purgatory.wake(self._held)
        return NEVER_MS

    def _locate(self) -> None:
        """Sets the write's offset if it can now be determined. For that, a broker must first return the written object,
        and then report its metadata offset.

        The broker must not have restarted in between.

        That broker's offset includes the write. So does the highest metadata offset of all brokers, which is the one
        that is used.
        """
        for node_id, promise in list(self._shown_by.items()) if self._write.bound.head_promised else ():
            broker = self._cluster.view.brokers.get(node_id)
            if broker is None or broker.incarnation != promise.incarnation:
                del self._shown_by[node_id]
                self._write.found.pop(node_id, None)
            elif promise.resolved_by(broker):
                offset = self._cluster.highest_position
                self._write.locate(offset)
                self._write.is_assumed = not self._write.found[node_id]
                if (session := self._exchange.connection.session) is not None:
                    # Make the session require the write's offset. The session's reads then avoid a broker that lacks
                    # the write, even after the barrier has stopped waiting for that broker.
                    effective = self._exchange.request.session_effect is SessionEffect.HEAD_EFFECTIVE
                    session.bound.at_least(offset, effective=effective)
                    session.bound.raise_for_log_dir_reads(offset)
                    if delays_broker_state_reads(self._exchange.request):
                        session.bound.at_least_applied(offset)
                self._purgatory.wake(self._held)
                return
