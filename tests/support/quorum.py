"""An in-memory quorum with one voter, for tests of components that use the metadata log."""

import asyncio
from types import TracebackType
from typing import Final, Self

from tests.support.crashing_disk import CrashingStorage
from tests.support.waiting import PATIENCE_S
from tidegate.backend.net.controller.peers import Network
from tidegate.backend.net.controller.replica_host import ReplicaHost
from tidegate.backend.net.quorum.driver import Driver
from tidegate.backend.net.quorum.metadata_log import MetadataLog
from tidegate.backend.raft.settings import QuorumSettings

VOTER: Final = 3001
SEGMENT_BYTES: Final = 1000
"""Small segments, so that the log is truncated early."""


class SoloQuorum:
    """One voter and its observers.

    Attributes:
        log: The log of the voter.
        network: Connects the voter and its observers.
    """

    log: MetadataLog

    def __init__(self, cluster_id: str = "cluster-a", *, segment_bytes: int = SEGMENT_BYTES) -> None:
        self._segment_bytes = segment_bytes
        self.network = Network(cluster_id, {VOTER: ("127.0.0.1", 0)})
        self._voter = self._host(VOTER)
        self._observers: list[MetadataLog] = []
        self._failures: list[BaseException] = []

    @property
    def driver(self) -> Driver:
        """The driver of the voter."""
        return self._voter.driver

    async def observer(self, node_id: int) -> MetadataLog:
        """Start an observer; returns its log."""
        log = await self._host(node_id).start(self._failed)
        self._observers.append(log)
        return log

    async def __aenter__(self) -> Self:
        self.log = await self._voter.start(self._failed)
        async with asyncio.timeout(PATIENCE_S):
            await self.log.find_leader()
        return self

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        for log in (*self._observers, self.log):
            await log.close()
        assert self._failures == []

    def _host(self, node_id: int) -> ReplicaHost:
        settings = QuorumSettings(node_id=node_id, voters=(VOTER,), election_timeout_ms=20)
        return ReplicaHost(settings, self.network, self._storage, blocks=False, elect_immediately=False)

    def _failed(self, what: str, error: BaseException) -> None:
        self._failures.append(error)

    def _storage(self) -> CrashingStorage:
        return CrashingStorage(segment_bytes=self._segment_bytes)
