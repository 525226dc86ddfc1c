"""Keeps the latest unconfirmed writes on a cluster that does not report the log head or the brokers' metadata offsets,
so that `FinalWait` can repeat their checks.

On such a cluster, a `WriteSearch` asks the brokers for the written object, but only until ``wait_timeout_ms``. If the
search has found the write's offset, that offset confirms the write. Otherwise only the object itself can.

A broker never shows an object that a later write has replaced. So if that may have happened, a broker counts as late
only if another broker still shows the object.
"""

from collections import deque
from collections.abc import Sequence
from typing import Final

from tidegate.sidecar.core.cluster.checks.write_checks import CheckResult
from tidegate.sidecar.core.cluster.ids import NodeId
from tidegate.sidecar.core.cluster.view import Broker
from tidegate.sidecar.core.exchanges.exchange import Exchange
from tidegate.sidecar.core.routing.purgatory import NEVER_MS, DelayedOperation
from tidegate.sidecar.core.routing.writes.broker_checks import BrokerVerifier, CheckReader, CheckRequests
from tidegate.sidecar.core.routing.writes.write import Write

WRITES_MAX: Final = 16
"""The largest number of writes in the list. When the list is full, the oldest write is dropped.

A broker that has the latest writes has the earlier writes too, if the cluster has a single metadata log.
"""


class UnfoundWrite:
    """A write that some broker was not known to have when its response was sent, and the checks for that write.

    Attributes:
        may_be_gone: the written object possibly exists at no broker, because the write has failed or was overwritten.
    """

    def __init__(self, requests: CheckRequests, exchange: Exchange, response: bytes, write: Write) -> None:
        self.write = write
        self.may_be_gone = write.may_not_exist
        self._requests = requests
        self._purgatory = requests.purgatory
        self._writer = exchange.connection
        self._reader = CheckReader(exchange.request, response)
        # The first step frees a response that is too large for checks.
        self._reader.decode_next_part()
        self._verifiers: dict[NodeId, BrokerVerifier] = {}
        self._is_gone = False

    def not_found_at(self, brokers: Sequence[Broker]) -> set[NodeId]:
        """Returns the ids of those of ``brokers`` at which only a check can confirm the write, and none has yet."""
        if self._is_gone:
            return set()
        cluster = self._purgatory.cluster
        finished = {node_id for node_id, verifier in self._verifiers.items() if verifier.result is not None}
        has_offset = not self.write.bound.head_promised
        node_ids = {broker.node_id for broker in brokers if not (has_offset and cluster.has_position(broker))}
        return node_ids - finished - self.write.found.keys()

    def send_checks(self, waiter: DelayedOperation, brokers: Sequence[Broker]) -> float | None:
        """Works like `Write.send_checks`. All of ``brokers`` are asked, to find out whether the object still exists."""
        if not self.not_found_at(brokers):
            return NEVER_MS
        if not self._reader.decode_next_part():
            return None
        retry_ms = min((self._verifier_of(waiter, broker).ask() for broker in brokers if broker.up), default=NEVER_MS)
        if any(verifier.result is CheckResult.SHOWN for verifier in self._verifiers.values()):
            return retry_ms
        # If a broker has shown the object earlier, somebody who bypasses the sidecar may have overwritten it since.
        if self.may_be_gone or any(self.write.found.values()):
            gone_ms = waiter.since_ms + self._purgatory.settings.wait_timeout_ms
            self._is_gone = self._purgatory.turn.now_ms >= gone_ms and all(broker.up for broker in brokers)
            return min(retry_ms, gone_ms) if self._purgatory.turn.now_ms < gone_ms else retry_ms
        return retry_ms

    def _verifier_of(self, waiter: DelayedOperation, broker: Broker) -> BrokerVerifier:
        verifier = self._verifiers.get(broker.node_id)
        if verifier is None or verifier.incarnation != broker.incarnation:
            can_show_effect = self._reader.shows_effect or not self._purgatory.cluster.has_position(broker)
            in_effect = self._purgatory.settings.write_barrier.awaits_effect and can_show_effect
            verifier = self._verifiers[broker.node_id] = BrokerVerifier(
                self._requests, waiter, broker, self._reader.checks, self._writer, in_effect=in_effect
            )
        return verifier


class UnfoundWrites:
    """The list of the latest `UnfoundWrite` objects."""

    def __init__(self) -> None:
        self._entries: deque[UnfoundWrite] = deque(maxlen=WRITES_MAX)

    @property
    def writes(self) -> list[Write]:
        """The writes in the list, the oldest first."""
        return [entry.write for entry in self._entries]

    def add(self, requests: CheckRequests, exchange: Exchange, response: bytes, write: Write) -> None:
        """Records a write whose response is being sent. It joins the list unless it is confirmed at every broker."""
        for entry in self._entries:
            # Some writes have no names, such as a change of a broker's configs.
            entry.may_be_gone |= not entry.write.names or entry.write.names.overlaps(write.names)
        cluster = requests.purgatory.cluster
        if write.lacking(cluster.with_position) or write.not_found or cluster.down_without_position:
            self._entries.append(UnfoundWrite(requests, exchange, response, write))

    def send_checks(self, waiter: DelayedOperation, brokers: Sequence[Broker]) -> float | None:
        """Works like `Write.send_checks`, for all writes in the list."""
        retry_ms = NEVER_MS
        for entry in self._entries:
            if (entry_ms := entry.send_checks(waiter, brokers)) is None:
                return None
            retry_ms = min(retry_ms, entry_ms)
        return retry_ms

    def not_found_at(self, brokers: Sequence[Broker]) -> set[NodeId]:
        """Returns the ids of those of ``brokers`` that have yet to show the object of some write."""
        return {node_id for entry in self._entries for node_id in entry.not_found_at(brokers)}

    def clear(self) -> None:
        """Removes all writes, because the metadata log was replaced."""
        self._entries.clear()
