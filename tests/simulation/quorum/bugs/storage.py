"""Bugs of snapshots, of the driver that obeys the replica, of the state machine and the disk."""

from collections.abc import Sequence
from typing import Any

from tests.simulation.quorum import process
from tests.simulation.quorum.bugs.registry import Patch, bug
from tests.simulation.quorum.disk import Disk
from tests.simulation.quorum.process import APPLIED_BYTES_MAX, Process
from tests.simulation.quorum.state_machine import StateMachine
from tidegate.backend.net.quorum import storage_effects
from tidegate.backend.raft import leading, log_epochs, snapshots
from tidegate.backend.raft.batches import LogBatch, SnapshotId
from tidegate.backend.raft.effects import DeleteBeforeSnapshot, Effects, LogRead, SnapshotRead
from tidegate.backend.raft.history import History
from tidegate.backend.raft.messages import FetchRequest, FetchSnapshotResponse, Response
from tidegate.backend.raft.node import Node
from tidegate.backend.raft.states import Leader
from tidegate.backend.storage import disk as storage_disk
from tidegate.backend.storage import recovery
from tidegate.backend.storage.errors import CorruptLog
from tidegate.backend.storage.log import Log
from tidegate.backend.storage.segments import Segment
from tidegate.backend.storage.storage import DiskStorage
from tidegate.codec.errors import CodecError
from tidegate.codec.log.batches import read_batch_span

# Snapshots


@bug("snapshots.trim_point", "the log is trimmed beyond the snapshot", "ValueError", first_seed=5)
def _trims_too_far(patch: Patch) -> None:
    trim = Node.trim

    def far(self: Node, written: SnapshotId) -> None:
        trim(self, written)
        end = SnapshotId(end_offset=self.high_watermark, epoch=self.epoch)
        self.log.trim(end)
        self._persist.append(DeleteBeforeSnapshot(end))

    patch.setattr(Node, "trim", far)


@bug("snapshots.trim_point", "the log is never trimmed", idle=True)
def _keeps_all(patch: Patch) -> None:
    trim_point = snapshots.Snapshots.trim_point

    def none(self: snapshots.Snapshots, written: SnapshotId) -> None:
        trim_point(self, written)

    patch.setattr(snapshots.Snapshots, "trim_point", none)


@bug("snapshots.may_install", "a snapshot older than the state is installed", "snapshots_never_go_back")
def _older_snapshot(patch: Patch) -> None:
    handle_fetch_request = leading.handle_fetch_request

    def offer(node: Node, leader: Leader, handle: int, request: FetchRequest, now_ms: int) -> None:
        latest = node.snapshots.latest
        if latest is not None and request.high_watermark is not None and request.high_watermark > latest.end_offset:
            node.reply(handle, leading._fetch_response(node, leader, None, snapshot_id=latest))
        else:
            handle_fetch_request(node, leader, handle, request, now_ms)

    patch.setattr(leading, "handle_fetch_request", offer)
    patch.setattr(snapshots, "may_install", lambda snapshot_id, high_watermark: True)


@bug(
    "snapshots.Download.accept",
    "a snapshot chunk with a wrong position is accepted",
    "AssertionError",
    "snapshots_equal_the_state",
)
def _any_piece(patch: Patch) -> None:
    def accept(self: snapshots.Download, response: FetchSnapshotResponse) -> bool:
        self.position += 2 * len(response.unaligned_records)
        self.position = min(self.position, response.size)
        return True

    patch.setattr(snapshots.Download, "accept", accept)


@bug(
    "log_epochs.covers",
    "a follower that needs a snapshot does not get its id",
    "all_requests_complete",
    "progress_resumes",
    first_seed=3,
)
def _out_of_reach(patch: Patch) -> None:
    patch.setattr(log_epochs.LogEpochs, "covers", lambda self, offset, epoch: True)


# The driver, the state machine, and the disk


@bug("effects rule 1", "the driver sends before the sync", "committed_batches_are_on_a_majority")
def _no_sync(patch: Patch) -> None:
    tell = Process._tell

    def sync(self: Process, effects: Effects) -> None:
        self.world.sync_begins(self.node_id)
        self.world.clock.after(self.world.sync_ms(self.node_id), self.disk.sync)
        tell(self, effects)

    patch.setattr(Process, "_sync", sync)


@bug("effects rule 2", "a snapshot is read from any position", "DiskFailed", first_seed=79)
def _any_position(patch: Patch) -> None:
    with_data = storage_effects.with_data

    def read(storage: Disk, response: Response, read: LogRead | SnapshotRead) -> Response | None:
        if isinstance(read, SnapshotRead):
            storage.read_snapshot(read.snapshot_id, read.position, read.max_bytes)
        return with_data(storage, response, read)

    patch.setattr(process, "with_data", read)


@bug("effects rule 3", "a snapshot lacks a record", "snapshots_equal_the_state")
def _forgets_a_record(patch: Patch) -> None:
    snapshot = StateMachine.snapshot

    def forget(self: StateMachine, history: History) -> tuple[SnapshotId, list[bytes]]:
        content, self.content = self.content, self.content[:-8]
        try:
            return snapshot(self, history)
        finally:
            self.content = content

    patch.setattr(StateMachine, "snapshot", forget)


@bug("effects rule 3", "a batch is not applied", "each_offset_is_applied_once")
def _left_out(patch: Patch) -> None:
    read = Disk.read

    def leave_out(self: Disk, from_offset: int, end_offset: int, max_bytes: int) -> tuple[LogBatch, ...]:
        found = read(self, from_offset, end_offset, max_bytes)
        return found[1:] or found if max_bytes == APPLIED_BYTES_MAX else found

    patch.setattr(Disk, "read", leave_out)


@bug("effects rule 3", "the state machine drops a record", "all_states_are_equal")
def _dropped(patch: Patch) -> None:
    apply = Process._apply

    def drop(self: Process, high_watermark: int) -> None:
        apply(self, high_watermark)
        if self.node_id == 1:
            del self.machine.content[-8:]

    patch.setattr(Process, "_apply", drop)


@bug(
    "effects rule 3",
    "a write is acknowledged if another epoch commits its offset",
    "acknowledged_writes_are_committed",
    first_seed=2,
)
def _any_epoch(patch: Patch) -> None:
    patch.setattr(Process, "_forget_writes", lambda self: None)


@bug("storage sync", "a sync does nothing", "synced_data_survives_a_crash", first_seed=13)
def _no_durability(patch: Patch) -> None:
    patch.setattr(DiskStorage, "sync", lambda self: None)


@bug("storage recovery", "a lost page counts as damage if a later one is on the disk", "CorruptLog", first_seed=20)
def _damaged(patch: Patch) -> None:
    def judge(disk: storage_disk.Disk, segments: Sequence[Segment], **state: Any) -> recovery.Verdict:
        last = segments[-1] if segments else None
        if last is not None and last.broken is not None:
            data = last.file.read(0, last.file.size)
            if any(_is_batch(data, position) for position in range(last.size, len(data))):
                raise CorruptLog(last.file.path, last.size, last.broken.reason)
        return found(disk, segments, **state)

    found = recovery.judge
    patch.setattr("tidegate.backend.storage.log.judge", judge)


def _is_batch(data: bytes, position: int) -> bool:
    try:
        return bool(read_batch_span(data, position))
    except CodecError:
        return False


@bug("storage delete_before_snapshot", "a log that grows slowly keeps its only segment", idle=True)
def _one_segment(patch: Patch) -> None:
    delete_before_snapshot = Log.delete_before_snapshot

    def delete(self: Log, offset: int) -> None:
        with patch.context() as within:
            within.setattr(Log, "_roll", lambda self: None)
            delete_before_snapshot(self, offset)

    patch.setattr(Log, "delete_before_snapshot", delete)


@bug("storage read", "a read of the log skips a batch", "storage_reads_what_was_written", first_seed=13)
def _one_later(patch: Patch) -> None:
    read = DiskStorage.read

    def later(self: DiskStorage, from_offset: int, end_offset: int, max_bytes: int) -> tuple[LogBatch, ...]:
        found = read(self, from_offset, end_offset, max_bytes)
        return found[1:] or found

    patch.setattr(DiskStorage, "read", later)
