"""The state machine of the simulation: each record is a unique number, and the state is the sequence of all numbers.

So a missing, duplicate or misplaced record changes the state and all later snapshots. `Writings` creates the batches.
"""

import struct
from dataclasses import replace
from typing import Final

from tidegate.backend.raft.batches import LogBatch, SnapshotId
from tidegate.backend.raft.history import History
from tidegate.codec.log.batches import encode_batch, encode_control_batch, read_batches
from tidegate.codec.log.control_records import ControlRecord, ControlType
from tidegate.codec.log.records import LogRecord

_HEAD: Final = struct.Struct(">qq")
_HEADER: Final = ControlRecord(
    type=ControlType.SNAPSHOT_HEADER, version=0, value={"version": 0, "last_contained_log_timestamp": 0}
)
_FOOTER: Final = ControlRecord(type=ControlType.SNAPSHOT_FOOTER, version=0, value={"version": 0})
_NUMBER: Final = struct.Struct(">q")
_PLACED: Final = 16
"""The bytes of a batch that the leader overwrites: base offset, length and epoch."""


class Writings:
    """All proposed batches and their numbers."""

    def __init__(self) -> None:
        self._content: dict[bytes, bytes] = {}
        self._numbers = 0

    def write(self, records: int) -> tuple[bytes, bytes]:
        """Create a batch with this many new numbers; returns it with its content."""
        numbers = [_NUMBER.pack(self._numbers + index) for index in range(records)]
        self._numbers += records
        encoded = encode_batch(
            [LogRecord(key=None, value=number) for number in numbers],
            base_offset=0,
            partition_leader_epoch=0,
            timestamp_ms=0,
        )
        content = b"".join(numbers)
        self._content[encoded[_PLACED:]] = content
        return encoded, content

    def read(self, batch: LogBatch) -> bytes:
        """The content of a batch; empty for control batches."""
        return self._content.get(batch.encoded[_PLACED:], b"")


class StateMachine:
    """The state of one process.

    Attributes:
        next_offset: the next offset to apply.
        epoch: leader epoch of the last applied batch.
        content: the state.
    """

    def __init__(self, writings: Writings) -> None:
        self.next_offset = 0
        self.epoch = 0
        self.content = bytearray()
        self._writings = writings

    def apply(self, batch: LogBatch) -> None:
        """Apply the next batch."""
        self.content += self._writings.read(batch)
        self.next_offset = batch.last_offset + 1
        self.epoch = batch.leader_epoch

    def snapshot(self, history: History) -> tuple[SnapshotId, list[bytes]]:
        """A snapshot of the current state: header, one record with the content, footer."""
        state = encode_batch(
            [LogRecord(key=None, value=_HEAD.pack(self.next_offset, self.epoch) + self.content)],
            base_offset=1,
            partition_leader_epoch=self.epoch,
            timestamp_ms=0,
        )
        tagged = replace(_HEADER, value=_HEADER.value | history.snapshot_tags(self.next_offset))
        header, footer = (
            encode_control_batch([record], base_offset=place, partition_leader_epoch=self.epoch, timestamp_ms=0)
            for record, place in ((tagged, 0), (_FOOTER, 2))
        )
        return SnapshotId(end_offset=self.next_offset, epoch=self.epoch), [header, state, footer]

    def load(self, snapshot: bytes) -> None:
        """Replace the state with a snapshot.

        Raises:
            CodecError: The snapshot is invalid.
        """
        _, batch, _ = read_batches(snapshot)
        state = batch.records[0].value or b""
        self.next_offset, self.epoch = _HEAD.unpack_from(state)
        self.content = bytearray(state[_HEAD.size :])


def number_of(content: bytes) -> int:
    """The first number of a content, to identify a write in the history."""
    return int(_NUMBER.unpack_from(content)[0])
