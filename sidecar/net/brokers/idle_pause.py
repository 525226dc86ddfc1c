"""The time by which an idle sidecar puts off discovery and logins (`sidecar.core.cluster.idling`)."""

import asyncio
import contextlib

from tidegate.sidecar.core.cluster.idling import Idling


class IdlePause:
    """A pause of one task."""

    def __init__(self, idling: Idling) -> None:
        self._idling = idling
        self._ended = asyncio.Event()

    async def take(self, duration_s: float) -> None:
        """Waits this long if the sidecar is idle, or until `end` is called."""
        if self._idling.is_idle:
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(duration_s):
                    await self._ended.wait()
        self._ended.clear()

    def end(self) -> None:
        """Ends the present pause, or else the next."""
        self._ended.set()
