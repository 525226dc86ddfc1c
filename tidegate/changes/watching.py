"""Asks the live brokers for their positions, while a change is not everywhere yet.

Each broker is asked on its own, so that one that hangs does not make the times of the others too long. `arrivals` has
the rules.
"""

from __future__ import annotations

import asyncio
import contextlib
import time
from collections.abc import AsyncIterator, Callable, Sequence
from typing import Final, final

from tidegate.changes.arrivals import Arrival, Arrivals
from tidegate.changes.change import Change
from tidegate.config.sidecar import ClusterSecurity
from tidegate.config.values import AddressMapping, HostPort
from tidegate.sidecar.survey import ClusterClient, ClusterUnreachable, Timeouts, surveying

PROBE_PAUSE_S: Final = 0.01
RETRY_PAUSE_S: Final = 0.5
LIST_PAUSE_S: Final = 1.0
TIMEOUTS: Final = Timeouts(response_ms=10_000)
"""Long, because a broker that hangs responds as soon as it goes on; on a new connection it would do so later."""


@contextlib.asynccontextmanager
async def watching(
    bootstrap: Sequence[HostPort],
    security: ClusterSecurity,
    report: Callable[[Arrival], None],
    allowed_hosts: Sequence[str] = (),
    address_map: Sequence[AddressMapping] = (),
) -> AsyncIterator[Watch]:
    """Watches the brokers of a cluster; `report` receives the arrival of each change, in their order.

    Raises:
        ClusterUnreachable: No broker describes the cluster at the start.
        config.faults.ConfigError: A configured file cannot be used.
    """
    async with surveying(bootstrap, security, TIMEOUTS, allowed_hosts, address_map) as client:
        watch = Watch(client, report)
        await watch.list_brokers()
        listing, probing = asyncio.create_task(watch.keep_listing()), asyncio.create_task(watch.keep_probing())
        try:
            yield watch
        finally:
            listing.cancel()
            probing.cancel()
            # SystemExit from `report` has ended the event loop already.
            with contextlib.suppress(asyncio.CancelledError, SystemExit):
                await probing


@final
class Watch:
    """The changes that some live broker does not have yet."""

    def __init__(self, client: ClusterClient, report: Callable[[Arrival], None]) -> None:
        self._client = client
        self._report = report
        self._arrivals = Arrivals()
        self._probes: dict[int, asyncio.Task[None]] = {}

    @property
    def cluster_id(self) -> str | None:
        """The cluster of the brokers, if they have said it."""
        return self._client.cluster_id

    def add(self, change: Change) -> None:
        """Takes a new change."""
        self._arrivals.add(change.offset, change.timestamp_ms, _now_ms())

    async def list_brokers(self) -> None:
        """Asks which brokers are live."""
        self._arrivals.set_live(await self._client.list_brokers())

    async def keep_listing(self) -> None:
        """Asks again every `LIST_PAUSE_S`."""
        while True:
            await asyncio.sleep(LIST_PAUSE_S)
            # Without a list the known brokers stay, each with the reason why it does not respond.
            with contextlib.suppress(ClusterUnreachable):
                await self.list_brokers()

    async def keep_probing(self) -> None:
        """Asks the brokers that are late, and reports the arrivals."""
        try:
            while True:
                for node_id in self._arrivals.late():
                    if node_id not in self._probes:
                        self._probes[node_id] = asyncio.create_task(self._probe(node_id))
                for arrival in self._arrivals.take(_now_ms()):
                    self._report(arrival)
                await asyncio.sleep(PROBE_PAUSE_S)
        finally:
            for probe in self._probes.values():
                probe.cancel()

    async def _probe(self, node_id: int) -> None:
        found = await self._client.position(node_id)
        if found is not None:
            position = str(found.reason) if found.offset is None else found.offset
            self._arrivals.report(node_id, position, _now_ms())
            if found.offset is None:
                await asyncio.sleep(RETRY_PAUSE_S)
        del self._probes[node_id]


def _now_ms() -> int:
    return time.time_ns() // 1_000_000
