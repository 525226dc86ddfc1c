"""Lets all brokers read the log of a single controller. Replicating the log would take most of an incident's time."""

import asyncio
from dataclasses import replace


class SharedLog:
    """The controller's log, in which brokers that wait at the same offset share one read."""

    def __init__(self, backend):
        (self._controller,) = backend.controllers.values()
        self._log = None
        self._reads = {}
        for broker in backend.brokers.values():
            broker._open_quorum_access = self._open

    def __getattr__(self, name):
        return getattr(self._log, name)

    async def _open(self):
        access = await self._controller.open_quorum_access()
        self._log = access.log
        return replace(access, log=self)

    def fetch(self, offset, records_max):
        if offset not in self._reads:
            self._reads[offset] = asyncio.create_task(self._log.fetch(offset, records_max))
            self._reads[offset].add_done_callback(lambda _: self._reads.pop(offset))
        return asyncio.shield(self._reads[offset])
