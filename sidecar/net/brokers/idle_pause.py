"""The time by which an idle sidecar puts off discovery and logins (`sidecar.core.cluster.probes.schedule`)."""

import asyncio
import contextlib

from tidegate.sidecar.core.cluster.probes.schedule import ProbeSchedule


class IdlePause:
    """A pause of one task."""

    def __init__(self, probes: ProbeSchedule) -> None:
        self._probes = probes
        self._ended = asyncio.Event()

    async def take(self, duration_s: float) -> None:
        """Waits this long if the sidecar is idle, or until `end` is called."""
        if self._probes.is_idle:
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(duration_s):
                    await self._ended.wait()
        self._ended.clear()

    def end(self) -> None:
        """Ends the present pause, or else the next."""
        self._ended.set()
