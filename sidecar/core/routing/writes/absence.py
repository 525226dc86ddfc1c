"""Asks the brokers whether they lack the objects that a write is about to create, while the write is on its way to the
controller.

The answers rule out older objects (`cluster.checks.older_objects`), so that checks can confirm the write. Without them,
more writes would wait for the next record of the metadata log.
"""

from collections.abc import Sequence
from typing import Final, NamedTuple

from tidegate.sidecar.core.cluster.checks.write_checks import CheckResult, Describe
from tidegate.sidecar.core.cluster.ids import UNKNOWN_OFFSET, NodeId, Offset
from tidegate.sidecar.core.cluster.view import Broker, View
from tidegate.sidecar.core.exchanges.connection import ClientConnection
from tidegate.sidecar.core.routing.purgatory import NEVER_MS, Awaited, DelayedOperation
from tidegate.sidecar.core.routing.writes.broker_checks import (
    DESCRIBERS_MAX,
    IN_FLIGHT_MAX,
    BrokerVerifier,
    CheckRequests,
)

RECENT_MS: Final = 200
"""A broker is asked at once if its metadata offset is at most this old. Otherwise it is probed first.

An old offset leaves too many records unexplained. But after a probe, a distant broker already has the write.
"""


class _Absent(NamedTuple):
    incarnation: int
    offset: Offset


class AbsenceLookup(DelayedOperation):
    """Sends the lookups of one write to each of the given brokers once.

    Args:
        looks_at_image: see `older_objects.Rule`.
    """

    def __init__(
        self,
        requests: CheckRequests,
        writer: ClientConnection,
        lookups: Sequence[Describe],
        node_ids: Sequence[NodeId],
        *,
        looks_at_image: bool,
    ) -> None:
        purgatory = requests.purgatory
        super().__init__(purgatory.turn.now_ms, purgatory.turn.now_ms + purgatory.settings.wait_timeout_ms)
        self._requests = requests
        self._writer: ClientConnection | None = writer
        self._lookups = lookups
        self._looks_at_image = looks_at_image
        self._unasked = list(node_ids)
        self._asking: dict[BrokerVerifier, Offset] = {}
        self._asked_count = 0
        self._absent: dict[NodeId, _Absent] = {}
        self._passed: BrokerVerifier | None = None

    def absent_from(self, broker: Broker) -> Offset | None:
        """Returns an offset that this broker process had reached when it lacked all the objects, or None."""
        absent = self._absent.get(broker.node_id)
        return absent.offset if absent is not None and absent.incarnation == broker.incarnation else None

    @property
    def latest(self) -> Offset | None:
        """The highest offset that a broker had reached when it lacked all the objects, or None."""
        return max((absent.offset for absent in self._absent.values()), default=None)

    def try_complete(self, woken_by: View) -> None:
        """Sends the lookups that are due."""
        purgatory = self._requests.purgatory
        cluster = purgatory.cluster
        unprobed = []
        for node_id in list(self._unasked):
            broker = cluster.view.brokers.get(node_id)
            # If a topic exists already, each response lists all its partitions. So a few brokers answer first.
            if broker is None or not broker.responds or (self._asked_count >= DESCRIBERS_MAX and not self._absent):
                continue
            if broker.visible == UNKNOWN_OFFSET or cluster.probed_ms[node_id] < self.since_ms - RECENT_MS:
                unprobed.append(node_id)
            else:
                self._ask(broker)
        retry_ms = min((verifier.ask() for verifier in list(self._asking)), default=NEVER_MS)
        purgatory.watch(self, Awaited(next_probe=frozenset(unprobed)), retry_ms)

    def _ask(self, broker: Broker) -> None:
        verifier = BrokerVerifier(
            self._requests, self, broker, self._lookups, self._writer, self._record_result, at_once=IN_FLIGHT_MAX
        )
        if self._passed is not None:
            verifier.use_principal_of(self._passed)
        self._asking[verifier] = broker.visible if self._looks_at_image else broker.effective
        self._unasked.remove(broker.node_id)
        self._asked_count += 1

    def _record_result(self, verifier: BrokerVerifier) -> None:
        offset = self._asking.pop(verifier)
        if verifier.result is CheckResult.SHOWN and offset != UNKNOWN_OFFSET:
            self._absent[verifier.node_id] = _Absent(verifier.incarnation, offset)
            self._passed = verifier

    def on_expiration(self) -> None:
        """Ends the lookups after ``wait_timeout_ms``."""
        self.end()

    def end(self) -> None:
        """Stops asking the brokers whether they lack the write's objects. The answers so far are kept."""
        if self.is_waiting:
            self._requests.purgatory.remove(self)
        self._asking.clear()
        self._writer = self._passed = None
