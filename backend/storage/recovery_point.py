"""Stores the recovery point of the metadata log in a file. The recovery point is the offset below which all records are
known to be synced to disk. The file has two slots for this offset, each with a checksum, so that an interrupted write
damages only one slot.

    two slots, at bytes 0 and 512:  offset int64, crc32c uint32 of the offset's bytes

A crash can leave incomplete writes only in the part of the log that was not synced. So invalid data below the recovery
point is damage.

The file is not synced when the point rises, because that would double the cost of every commit. After a power loss, the
point may therefore be too low, by the writes that the kernel had not yet flushed (about 30 s). After a process was
killed, it is never too low. The log has been synced up to the offsets in both slots, so the larger offset counts, and
losing one slot does no harm. Before the log is truncated below the point, both slots are lowered and synced.

The name comes from Kafka. Kafka's file is text, is replaced as a whole, and does not cover the metadata log.

The file `high-watermark` has the same format, and says how far the log is committed. It may also be too low.
"""

import struct
from typing import Final, final

from tidegate.backend.storage.disk import Disk, File, replace_file
from tidegate.backend.storage.errors import CorruptLog
from tidegate.codec.log.checksum import crc32c

FILE_NAME: Final = "recovery-point"
HIGH_WATERMARK_FILE_NAME: Final = "high-watermark"

_OFFSET: Final = struct.Struct(">q")
_SLOT: Final = struct.Struct(">qI")
_SLOTS: Final = (0, 512)
"""The positions of the two slots. They are in different disk sectors, so that one interrupted write cannot damage
both.
"""


@final
class RecoveryPoint:
    """An open file that stores one offset. If the file does not exist, the constructor creates it with the offset 0.

    Raises:
        CorruptLog: Neither slot has a valid checksum.
    """

    def __init__(self, disk: Disk, name: str = FILE_NAME) -> None:
        self._offset = 0
        self._next = 0
        self._is_torn = False
        if name not in disk.names():
            replace_file(disk, name, _content(0))
            self._file = disk.open(name)
            return
        self._file = disk.open(name)
        first, second = (_read_slot(self._file, at) for at in _SLOTS)
        found = [offset for offset in (first, second) if offset is not None]
        if not found:
            raise CorruptLog(self._file.path, 0, "neither of its two checksums agrees")
        self._offset = max(found)
        self._is_torn = len(found) < len(_SLOTS)
        # The next write goes to the slot with the smaller offset, because losing that slot does no harm.
        self._next = found.index(min(found))

    @property
    def offset(self) -> int:
        """The stored offset. All records below it have been synced."""
        return self._offset

    def repair(self) -> None:
        """Rewrite and sync the file if one slot is damaged.

        Call this before `advance`, whose write could otherwise damage the only valid slot.
        """
        if self._is_torn:
            self._write_both(self._offset)
            self._is_torn = False

    def advance(self, offset: int) -> None:
        """Raise the stored offset to `offset`, without syncing the file. Call this only after the log has been synced
        up to `offset`.
        """
        if offset <= self._offset:
            return
        self._file.write(_SLOTS[self._next], _slot(offset))
        self._next = 1 - self._next
        self._offset = offset

    def lower(self, offset: int) -> None:
        """Lower the stored offset to `offset`, and sync the file. Call this before truncating the log to `offset`."""
        if offset < self._offset:
            self._write_both(offset)

    def sync(self) -> None:
        """Sync the file, so that the stored offset is durable."""
        self._file.sync()

    def close(self) -> None:
        """Close the file without syncing it."""
        self._file.close()

    def _write_both(self, offset: int) -> None:
        self._file.write(0, _content(offset))
        self._file.sync()
        self._offset = offset


def _content(offset: int) -> bytes:
    return _slot(offset).ljust(_SLOTS[1], b"\0") + _slot(offset)


def _slot(offset: int) -> bytes:
    return _SLOT.pack(offset, crc32c(_OFFSET.pack(offset)))


def _read_slot(file: File, at: int) -> int | None:
    data = file.read(at, _SLOT.size)
    if len(data) < _SLOT.size:
        return None
    offset, stored = _SLOT.unpack(data)
    return int(offset) if stored == crc32c(data[: _OFFSET.size]) else None
