"""The storage implementation of the product on an in-memory directory, compared with the model in `disk`.

All reads must equal those of the model. After a crash, everything that was durable must still be there; then the model
adopts the recovered state. Some seeds use it; the others use only the model, which is faster.
"""

from collections.abc import Sequence
from random import Random
from typing import Final

from tests.simulation.quorum.disk import Disk, Files, Loss
from tests.simulation.trace import Violation
from tests.support.crashing_disk import CrashingDisk, CrashingStorage
from tidegate.backend.raft.batches import EpochEntry, LogBatch, SnapshotId
from tidegate.backend.raft.effects import ElectionState

ALL_BYTES: Final = 1 << 40

PAGE_BYTES: Final = 64
"""Smaller than a batch, because an fsync covers only some hundred bytes here."""


class CheckedDisk(Disk):
    """The storage implementation, checked against the model."""

    def __init__(self, segment_batches: int, voters: Sequence[int]) -> None:
        super().__init__(segment_batches)
        self._voters = voters
        self._segment_bytes = segment_batches * 120
        self._storage = self._open(CrashingDisk())

    @property
    def log_start_offset(self) -> int:
        return self._storage.log_start_offset

    @property
    def log_end_offset(self) -> int:
        return self._storage.log_end_offset

    @property
    def epochs(self) -> tuple[EpochEntry, ...]:
        return tuple(self._storage.epochs)

    @property
    def latest_snapshot(self) -> SnapshotId | None:
        return self._storage.latest_snapshot

    @property
    def high_watermark(self) -> int:
        return self._storage.high_watermark

    def write_high_watermark(self, offset: int) -> None:
        self._storage.write_high_watermark(offset)

    def flush(self) -> None:
        """Write all files back, as the kernel does after some seconds."""
        disk = self._storage.disk
        for name in disk.names():
            disk.open(name).sync()

    def read_election_state(self) -> ElectionState:
        return self._storage.read_election_state()

    def write_election_state(self, election: ElectionState) -> None:
        self._storage.write_election_state(election)
        super().write_election_state(election)

    def append(self, batches: Sequence[LogBatch]) -> None:
        self._storage.append(batches)
        super().append(batches)

    def truncate(self, end_offset: int) -> None:
        self._storage.truncate(end_offset)
        super().truncate(end_offset)

    def read(self, from_offset: int, end_offset: int, max_bytes: int) -> tuple[LogBatch, ...]:
        if from_offset >= self.live.end:
            return ()
        found = self._storage.read(from_offset, end_offset, max_bytes)
        wanted = super().read(from_offset, end_offset, ALL_BYTES)
        if found != wanted[: len(found)] or bool(found) is not bool(wanted):
            raise Violation("storage_reads_what_was_written", f"{found} from {from_offset} on, and not {wanted}")
        return found

    def write_snapshot(self, snapshot_id: SnapshotId, pieces: Sequence[bytes]) -> None:
        self._storage.write_snapshot(snapshot_id, pieces)
        super().write_snapshot(snapshot_id, pieces)

    def write_snapshot_chunk(self, snapshot_id: SnapshotId, position: int, piece: bytes) -> None:
        self._storage.write_snapshot_chunk(snapshot_id, position, piece)
        super().write_snapshot_chunk(snapshot_id, position, piece)

    def install_snapshot(self, snapshot_id: SnapshotId) -> None:
        self._storage.install_snapshot(snapshot_id)
        super().install_snapshot(snapshot_id)

    def delete_before_snapshot(self, snapshot_id: SnapshotId) -> None:
        self._storage.delete_before_snapshot(snapshot_id)
        for files in (self.live, self.durable):
            files.forget_snapshots(snapshot_id)
            files.trim(min(self._storage.log_start_offset, files.end))

    def snapshot_size(self, snapshot_id: SnapshotId) -> int | None:
        return self._storage.snapshot_size(snapshot_id)

    def read_snapshot(self, snapshot_id: SnapshotId, position: int, max_bytes: int) -> bytes:
        return self._storage.read_snapshot(snapshot_id, position, max_bytes)

    def sync(self) -> None:
        self._storage.sync()
        super().sync()

    def crash(self, random: Random) -> Loss:
        """Crash: each file keeps some of its unsynced bytes, and the directory some of its unsynced names.

        Or the log keeps its last page, and loses some before it, because pages reach the disk in any order.
        """
        loses_pages = random.random() < 0.5
        logs: dict[str, int] = {}
        is_torn = False

        def keep(name: str, unsynced: int) -> int:
            nonlocal is_torn
            if loses_pages and name.endswith(".log"):
                logs[name] = unsynced
                return unsynced
            some = random.randint(0, unsynced)
            is_torn = is_torn or 0 < some < unsynced
            return some

        disk = self._storage.disk
        disk.crash(keep)
        pages = sum(_lose_pages(disk, name, unsynced, random) for name, unsynced in logs.items())
        self._storage = storage = self._open(disk)
        before = self.live
        self.live = Files(before.segment_batches)
        self.live.election = storage.read_election_state()
        self.live.start = self.live.end = storage.log_start_offset
        if storage.log_end_offset > storage.log_start_offset:
            self.live.append(storage.read(storage.log_start_offset, storage.log_end_offset, ALL_BYTES))
        latest = storage.latest_snapshot
        if latest is not None:
            self.live.write_snapshot(latest, storage.read_snapshot(latest, 0, ALL_BYTES))
        self._compare(before)
        self.durable = self.live.copy()
        self._unsynced.clear()
        return Loss(before.end - self.live.end, is_torn, pages)

    def _open(self, disk: CrashingDisk) -> CrashingStorage:
        return CrashingStorage(disk, voters=self._voters, segment_bytes=self._segment_bytes)

    def _compare(self, before: Files) -> None:
        """Check that all durable data was recovered, unless it had been deleted."""
        after = self.live
        if after.election != before.election:
            raise Violation("synced_data_survives_a_crash", f"{before.election} was synced, {after.election} recovered")
        if before.snapshots and max(after.snapshots, default=None) != max(before.snapshots):
            raise Violation(
                "synced_data_survives_a_crash", f"{max(before.snapshots)} was synced, {after.snapshots} recovered"
            )
        for batch in self.durable.log:
            if after.start <= batch.base_offset and before.at(batch.base_offset) == batch and not after.holds(batch):
                raise Violation("synced_data_survives_a_crash", f"a synced batch is lost: {batch}")


def _lose_pages(disk: CrashingDisk, name: str, unsynced: int, random: Random) -> int:
    """Lose some pages of the last `unsynced` bytes of a file, but not the last page; returns how many.

    Where a page is lost, the file has zeros.
    """
    file = disk.open(name)
    begin = file.size - unsynced
    lost = 0
    for page in range(begin - begin % PAGE_BYTES, file.size - PAGE_BYTES, PAGE_BYTES):
        if random.random() < 0.5:
            position = max(begin, page)
            file.write(position, bytes(page + PAGE_BYTES - position))
            lost += 1
    file.sync()
    return lost
