"""An idle cluster over a year: three voters, a NoOp each half second, snapshots, and a restart every few days.

Replicas, storage, recovery and the policy for snapshots are those of the product. Two things are compressed, because
nothing here depends on them: the NoOps of six minutes are appended as one batch with as many offsets and bytes, and the
voters' clocks advance by `TURN_MS` meanwhile. Messages arrive at once.

A start reads all files of a node, and applies the records after the latest snapshot. Both must stay bounded.
"""

import asyncio
from collections import deque
from collections.abc import Callable
from dataclasses import dataclass, replace
from functools import partial
from random import Random
from typing import Any, Final, cast

from tests.simulation.trace import Violation
from tests.support.crashing_disk import CrashingStorage
from tidegate.backend.metadata.image.image import Image
from tidegate.backend.metadata.image.records import NoOpRecord
from tidegate.backend.net.quorum.log_batches import encode_records, snapshot_pieces
from tidegate.backend.net.quorum.snapshots import SNAPSHOT_RECORDS, SnapshotGenerator
from tidegate.backend.net.quorum.storage_effects import persist, recovered_state, with_data
from tidegate.backend.raft.batches import SnapshotId
from tidegate.backend.raft.effects import Effects
from tidegate.backend.raft.interfaces import Snapshot
from tidegate.backend.raft.replica import Replica
from tidegate.backend.raft.settings import QuorumSettings
from tidegate.backend.storage.log import SEGMENT_BYTES
from tidegate.codec.log.batches import encode_batch
from tidegate.codec.log.records import LogRecord

VOTERS: Final = (1, 2, 3)
NOOPS_A_DAY: Final = 2 * 86_400
BATCH_NOOPS: Final = 720
TURN_MS: Final = 400
"""Less than the fetch timeout, so that there are elections only after restarts."""
DAYS_BETWEEN_RESTARTS: Final = 3

NOOP_BYTES: Final = len(encode_records([NoOpRecord()], 0))
RECORDS_MAX: Final = SNAPSHOT_RECORDS + 2 * BATCH_NOOPS
"""What a start may have to apply: the records between two snapshots."""
BYTES_MAX: Final = 4 * RECORDS_MAX * NOOP_BYTES
"""What a start may have to read: the log is deleted up to the snapshot before the latest, in complete segments."""


def encode_noops() -> bytes:
    """One batch with the offsets and the bytes of `BATCH_NOOPS` batches of one NoOp each."""
    small = [LogRecord(key=None, value=b"")] * (BATCH_NOOPS - 1)
    encode = partial(encode_batch, base_offset=0, partition_leader_epoch=0, timestamp_ms=0)
    missing = BATCH_NOOPS * NOOP_BYTES - len(encode([*small, LogRecord(key=None, value=b"")]))
    return encode([*small, LogRecord(key=None, value=bytes(missing))])


@dataclass(slots=True)
class Voter:
    """One node: its storage survives a restart."""

    node_id: int
    storage: CrashingStorage
    replica: Replica
    image: Image
    snapshots: SnapshotGenerator


class IdleCluster:
    """The cluster.

    Attributes:
        most_records: the most records that a start had to apply.
        most_bytes: the most bytes that a start had to read.
    """

    def __init__(self) -> None:
        self._random = Random(0)
        self._now_ms = 0
        self._noops = encode_noops()
        self._calls: deque[Callable[[], None]] = deque()
        self._asked: dict[tuple[int, int], tuple[Replica, int]] = {}
        self._handles = 0
        self._voters: dict[int, Voter] = {}
        self.most_records = self.most_bytes = 0
        for node_id in VOTERS:
            self._start(node_id, CrashingStorage(voters=VOTERS, segment_bytes=SEGMENT_BYTES))

    async def run(self, days: int) -> None:
        """Let days pass, with a restart every few days.

        Raises:
            Violation: A start has to read too much.
        """
        for day in range(days):
            for _ in range(NOOPS_A_DAY // BATCH_NOOPS):
                await self._append()
                self._starts_stay_short()
            if day % DAYS_BETWEEN_RESTARTS == 0:
                node_id = self._random.choice(VOTERS)
                self._start(node_id, self._voters[node_id].storage.crash())

    @property
    def noops(self) -> int:
        """The number of committed records."""
        return min(voter.replica.high_watermark for voter in self._voters.values())

    async def _append(self) -> None:
        while (leader := self._leader()) is None:
            self._pass_time()
        self._do(leader, leader.replica.propose([(self._noops, BATCH_NOOPS)], self._now_ms)[1])
        self._pass_time()
        for voter in self._voters.values():
            voter.snapshots.applied(voter.image)
        # The snapshots are tasks, which are done after two turns of the event loop.
        await asyncio.sleep(0)
        await asyncio.sleep(0)
        self._deliver()

    def _leader(self) -> Voter | None:
        return next((voter for voter in self._voters.values() if voter.replica.state == "Leader"), None)

    def _pass_time(self) -> None:
        self._now_ms += TURN_MS
        for voter in self._voters.values():
            self._do(voter, voter.replica.tick(self._now_ms))
        self._deliver()

    def _starts_stay_short(self) -> None:
        for voter in self._voters.values():
            disk, latest = voter.storage.disk, voter.storage.latest_snapshot
            size = sum(disk.open(name).size for name in disk.names())
            records = voter.storage.log_end_offset - (latest.end_offset if latest else 0)
            self.most_records, self.most_bytes = max(self.most_records, records), max(self.most_bytes, size)
        if self.most_records > RECORDS_MAX or self.most_bytes > BYTES_MAX:
            raise Violation(
                "starts_stay_short", f"after {self.noops} NoOps: {self.most_records} records, {self.most_bytes} bytes"
            )

    def _start(self, node_id: int, storage: CrashingStorage) -> None:
        """Start a node from what is in its storage. Requests to its old process fail, those from there are dropped."""
        for (receiver, _), (sender, correlation_id) in self._asked.items():
            if receiver == node_id:
                self._answer(sender, partial(sender.request_failed, correlation_id))
        self._asked = {asked: sender for asked, sender in self._asked.items() if asked[0] != node_id}
        settings = QuorumSettings(node_id=node_id, voters=VOTERS)
        replica = Replica(settings, recovered_state(storage), jitter=self._random.random, now_ms=self._now_ms)
        log = cast("Any", _SnapshotWriter(self, node_id))
        voter = Voter(node_id, storage, replica, Image.empty("idle"), SnapshotGenerator(log))
        self._voters[node_id] = voter
        self._do(voter, replica.start(self._now_ms))

    def _do(self, voter: Voter, effects: Effects) -> None:
        """Execute effects as `backend.raft.effects` requires; `_deliver` passes on the messages."""
        storage = voter.storage
        if effects.persist:
            persist(storage, effects.persist)
        for sent in effects.requests:
            self._handles += 1
            self._asked[sent.to, self._handles] = voter.replica, sent.correlation_id
            self._calls.append(partial(self._ask, sent.to, self._handles, sent.request))
        for reply in effects.replies:
            sender, correlation_id = self._asked.pop((voter.node_id, reply.handle))
            response = reply.response if reply.read is None else with_data(storage, reply.response, reply.read)
            if response is not None:
                self._answer(sender, partial(sender.receive_response, correlation_id, response))
        if effects.load_snapshot is not None:
            voter.image = _image_at(voter.image, effects.load_snapshot)
            voter.snapshots.loaded(voter.image)
        if effects.high_watermark is not None:
            voter.image = _image_at(
                voter.image, SnapshotId(end_offset=effects.high_watermark, epoch=storage.epochs[-1].epoch)
            )

    def _ask(self, node_id: int, handle: int, request: Any) -> None:
        if (node_id, handle) in self._asked:
            voter = self._voters[node_id]
            self._do(voter, voter.replica.receive_request(handle, request, self._now_ms))

    def _answer(self, sender: Replica, respond: Callable[[int], Effects]) -> None:
        def answer() -> None:
            for voter in self._voters.values():
                if voter.replica is sender:
                    self._do(voter, respond(self._now_ms))

        self._calls.append(answer)

    def _deliver(self) -> None:
        while self._calls:
            self._calls.popleft()()

    def write_snapshot(self, node_id: int, snapshot: Snapshot[Image]) -> int:
        """Write a snapshot of a node's image; returns the number of its records."""
        voter = self._voters[node_id]
        snapshot_id = SnapshotId(end_offset=snapshot.end_offset, epoch=snapshot.leader_epoch)
        pieces = list(snapshot_pieces(snapshot.content, snapshot_id, self._now_ms, voter.replica.history))
        voter.storage.write_snapshot(snapshot_id, pieces)
        self._do(voter, voter.replica.snapshot_written(snapshot_id, self._now_ms))
        return len(pieces)


@dataclass(frozen=True, slots=True)
class _SnapshotWriter:
    """What `SnapshotGenerator` uses of `Observer`."""

    cluster: IdleCluster
    node_id: int

    async def write_snapshot(self, snapshot: Snapshot[Image]) -> int:
        return self.cluster.write_snapshot(self.node_id, snapshot)


def _image_at(image: Image, end: SnapshotId) -> Image:
    """The image after more NoOps."""
    return replace(image, highest_offset=end.end_offset - 1, highest_epoch=end.epoch)
