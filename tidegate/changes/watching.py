"""Polls the live (unfenced) brokers for their metadata offsets, to measure when a metadata change reaches each broker.

Each broker is polled by a separate task, so that a hung broker does not distort the times of the others. `arrivals`
computes the results.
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
"""The timeout is long, because a hung broker responds as soon as it resumes. A new connection would take longer."""


@contextlib.asynccontextmanager
async def watching(
    bootstrap: Sequence[HostPort],
    security: ClusterSecurity,
    report: Callable[[Arrival], None],
    allowed_hosts: Sequence[str] = (),
    address_map: Sequence[AddressMapping] = (),
) -> AsyncIterator[Watch]:
    """Connects to the cluster, and provides a `Watch` to the `async with` block. The `Watch` polls the brokers until
    the block ends.

    `report` receives an `Arrival` for each change that is added to the `Watch`, in the order of the changes.

    Raises:
        ClusterUnreachable: At the start, no broker returns the list of brokers.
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
            # If `report` raised SystemExit, that has already stopped the event loop.
            with contextlib.suppress(asyncio.CancelledError, SystemExit):
                await probing


@final
class Watch:
    """Measures how long metadata changes take to reach each broker. The caller passes each change to `add`. While
    `keep_probing` runs, it polls the brokers and reports the delays to a callback.

    A change is reported once all live brokers have it, or else after `arrivals.WAIT_MS`.
    """

    def __init__(self, client: ClusterClient, report: Callable[[Arrival], None]) -> None:
        self._client = client
        self._report = report
        self._arrivals = Arrivals()
        self._probes: dict[int, asyncio.Task[None]] = {}

    @property
    def cluster_id(self) -> str | None:
        """The cluster id that the brokers have reported, or None if it is not known."""
        return self._client.cluster_id

    def add(self, change: Change) -> None:
        """Starts to measure how long this change takes to reach each broker."""
        self._arrivals.add(change.offset, change.timestamp_ms, _now_ms())

    async def list_brokers(self) -> None:
        """Asks the cluster for its live brokers, and updates the set of brokers to poll."""
        self._arrivals.set_live(await self._client.list_brokers())

    async def keep_listing(self) -> None:
        """Updates the list of live brokers every `LIST_PAUSE_S` seconds, until the task is cancelled."""
        while True:
            await asyncio.sleep(LIST_PAUSE_S)
            # If the request fails, keep the known brokers. Each is then reported with the reason why it is silent.
            with contextlib.suppress(ClusterUnreachable):
                await self.list_brokers()

    async def keep_probing(self) -> None:
        """Runs a loop that polls each broker which does not have the newest metadata change yet. The loop also reports
        each finished measurement, by passing an `Arrival` (the delays of one change) to the callback that the
        constructor got.

        It runs until the task is cancelled.
        """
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
