"""Keeps partition leaders evenly spread over the brokers when the whole cluster is stopped and started again. A broker
that stops loses the leadership of its partitions, and should get that leadership back after the restart.

A broker that shuts down hands its leaderships to those that remain, so the last one would lead every partition.
`Shutdowns` avoids that if the brokers stop together, and `FullRestart` repairs it if they stopped one by one. Both
belong to one active controller, and know neither the log nor the requests.
"""

import asyncio
import contextlib
from collections.abc import Set
from typing import Final, final

from tidegate.backend.metadata.image.image import Image
from tidegate.backend.metadata.image.records import RegisterBrokerRecord

SHUTDOWN_GRACE_MS: Final = 500
"""Brokers that request a shutdown within this time count as stopped together."""


@final
class Shutdowns:
    """Delays each broker's controlled shutdown briefly, to find out whether all brokers are shutting down together."""

    def __init__(self, grace_ms: int) -> None:
        self._grace_ms = grace_ms
        self._waiting: dict[int, asyncio.Event] = {}

    async def is_part_of_full_stop(self, broker_id: int, image: Image) -> bool:
        """Record that the broker `broker_id` wants to shut down. Wait up to `grace_ms` for all other unfenced brokers
        to request a shutdown too, and return whether they all did.
        """
        if not self._grace_ms:
            return False
        full_stop = self._waiting.setdefault(broker_id, asyncio.Event())
        if all(broker.broker_id in self._waiting for broker in image.cluster.alive()):
            for event in self._waiting.values():
                event.set()
        try:
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(self._grace_ms / 1000):
                    await full_stop.wait()
        finally:
            self._waiting.pop(broker_id, None)
        return full_stop.is_set()


@final
class FullRestart:
    """Decides which brokers get their partition leaderships back after a restart of the whole cluster.

    The controller creates an instance when no broker is known to be running. The brokers that are fenced at that time
    get their leaderships back. If a broker turns out to have kept running, the cluster was not restarted, and leaders
    move back only on request.
    """

    def __init__(self, image: Image) -> None:
        self._start_offset = image.highest_offset
        self._displaced = {broker.broker_id for broker in image.cluster.registered() if broker.fenced}
        self._awaited = set(self._displaced)

    def record_heartbeat(self, broker: RegisterBrokerRecord) -> None:
        """Check whether the broker that sent a heartbeat has restarted. If it has not, there was no restart of the
        whole cluster, so stop waiting for the other brokers to return.
        """
        if not self._has_restarted(broker):
            self._awaited.clear()

    def take_due(self, image: Image) -> Set[int]:
        """Return the ids of the brokers that should get their leaderships back now. Each of them should lead the
        partitions for which it is the preferred replica.

        The result is empty unless a broker has newly returned and every unfenced broker has restarted. Each returning
        broker causes only one result that is not empty.
        """
        alive = image.cluster.alive()
        returned = self._awaited.intersection(broker.broker_id for broker in alive)
        if not returned or not all(map(self._has_restarted, alive)):
            return frozenset()
        self._awaited -= returned
        # Includes those that returned earlier: their partitions may have had no leader then, and so no ISR to join.
        return self._displaced

    def record_fencing(self, broker_id: int) -> None:
        """Record that a broker was fenced. If this happens after the broker has returned from the cluster's restart,
        the broker no longer gets its partition leaderships back.
        """
        if broker_id not in self._awaited:
            self._displaced.discard(broker_id)

    def _has_restarted(self, broker: RegisterBrokerRecord) -> bool:
        return broker.broker_epoch > self._start_offset
