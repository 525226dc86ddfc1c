"""Implements a directory of files in memory, which can simulate a power loss.

It gives the durability guarantees of POSIX, and no more. Each file records the writes since its last sync, and the
directory records the creations, renames and removals since its own last sync. `CrashingDisk.crash` undoes all or some
of these changes, as the caller chooses. Nothing here is random.
"""

from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from typing import Final, final

from tidegate.backend.storage.errors import DiskFailed, StorageError
from tidegate.backend.storage.log import SEGMENT_BYTES
from tidegate.backend.storage.memory_disk import POSITION_MAX
from tidegate.backend.storage.storage import DiskStorage

DIRECTORY: Final = ""
"""The name that `CrashingDisk.crash` passes to `keep` for the directory itself."""

Keep = Callable[[str, int], int]
"""A function that decides how many of a file's unsynced bytes, or of the directory's unsynced changes, survive a crash.

Its arguments are the name and the number of unsynced bytes or changes.
"""


@final
class PowerLost(StorageError):
    """Raised when a `CrashingDisk` simulates a power loss.

    `CrashingDisk.fuse` sets how many changes and syncs succeed before this exception is raised.
    """


def nothing_survives(_name: str, _unsynced: int) -> int:
    """Return 0, the number of unsynced bytes that survive a simulated power loss. Pass this function to
    `CrashingDisk.crash` to lose all unsynced data.
    """
    return 0


@final
@dataclass(frozen=True, slots=True)
class _Write:
    position: int
    before: bytes
    """The bytes that the write has overwritten. They are fewer than `after` if the write extended the file."""
    after: bytes


@final
@dataclass(frozen=True, slots=True)
class _Cut:
    position: int
    before: bytes
    """The bytes that the truncation has removed."""


@final
@dataclass(slots=True)
class _Content:
    data: bytearray = field(default_factory=bytearray)
    unsynced: list[_Write | _Cut] = field(default_factory=list)

    def write(self, position: int, after: bytes) -> None:
        assert position <= len(self.data), "a file has no holes"
        end = position + len(after)
        self.unsynced.append(_Write(position, bytes(self.data[position:end]), bytes(after)))
        self.data[position:end] = after

    def cut(self, position: int) -> None:
        self.unsynced.append(_Cut(position, bytes(self.data[position:])))
        del self.data[position:]

    @property
    def unsynced_bytes(self) -> int:
        """The number of bytes written since the last sync. A truncation counts as one byte."""
        return sum(len(change.after) if isinstance(change, _Write) else 1 for change in self.unsynced)

    def lose(self, kept: int) -> None:
        """Simulate a power loss for this file. Of the bytes that were written since the last sync, only the first
        `kept` bytes survive. All later changes are undone.

        A write can survive in part.
        """
        changes, self.unsynced = self.unsynced, []
        for change in reversed(changes):
            if isinstance(change, _Write):
                self.data[change.position : change.position + len(change.after)] = change.before
            else:
                self.data += change.before
        for change in changes:
            if isinstance(change, _Cut):
                if not kept:
                    break
                kept -= 1
                del self.data[change.position :]
                continue
            part = change.after[:kept]
            kept -= len(part)
            self.data[change.position : change.position + len(part)] = part
            if len(part) < len(change.after):
                break


_Names = dict[str, _Content]


@final
class CrashingDisk:
    """A directory in memory.

    Args:
        name: Stands for the path of the directory in messages.

    Attributes:
        fuse: The number of further changes and syncs before `PowerLost` is raised, or None for never. A change that
            raises the error has been made, but not synced. A sync that raises the error has had no effect.
    """

    def __init__(self, name: str = "memory") -> None:
        self._name = name
        self._names: _Names = {}
        self._synced: _Names = {}
        self._unsynced: list[Callable[[_Names], object]] = []
        self._power_losses = 0
        self.fuse: int | None = None

    def path(self, name: str) -> str:
        """See `Disk.path`."""
        return f"{self._name}/{name}"

    def names(self) -> list[str]:
        """See `Disk.names`."""
        return sorted(self._names)

    def open(self, name: str, *, create: bool = False) -> "CrashingFile":
        """See `Disk.open`."""
        content = self._names.get(name)
        if content is None and not create:
            raise DiskFailed(f"{self.path(name)}: cannot open: no such file")
        if content is None:
            content = _Content()
            self._change(_Create(name, content))
        elif create:
            content.cut(0)
        return CrashingFile(self, name, content)

    def rename(self, old: str, new: str) -> None:
        """See `Disk.rename`."""
        self._change(_Rename(old, new))

    def remove(self, name: str) -> None:
        """See `Disk.remove`."""
        self._change(_Remove(name))

    def sync(self) -> None:
        """See `Disk.sync`."""
        self.count_operation()
        self._synced = dict(self._names)
        self._unsynced.clear()

    def crash(self, keep: Keep = nothing_survives) -> None:
        """Simulate a power loss. All open files become unusable. The function `keep` is called to decide how much of
        the unsynced data survives.

        Args:
            keep: Called first for `DIRECTORY`, and then for each file with unsynced bytes, sorted by name. The earliest
                changes survive. A write may survive in part, and a truncation counts as one byte.
        """
        self._power_losses += 1
        self.fuse = None
        changes, self._unsynced = self._unsynced, []
        kept = keep(DIRECTORY, len(changes)) if changes else 0
        self._names = dict(self._synced)
        for change in changes[:kept]:
            change(self._names)
        self._synced = dict(self._names)
        for name in sorted(self._names):
            content = self._names[name]
            if content.unsynced:
                content.lose(keep(name, content.unsynced_bytes))

    @property
    def power_losses(self) -> int:
        """The number of times that `crash` has been called."""
        return self._power_losses

    def count_operation(self) -> None:
        """Count one write, sync or other change. `fuse` is the number of such operations that remain before a simulated
        power loss. Raise `PowerLost` if none remain.
        """
        if self.fuse is not None:
            self.fuse -= 1
            if self.fuse < 0:
                raise PowerLost(f"{self._name} has lost power")

    def _change(self, change: Callable[[_Names], object]) -> None:
        change(self._names)
        self._unsynced.append(change)
        self.count_operation()


@final
@dataclass(frozen=True, slots=True)
class _Create:
    name: str
    content: _Content

    def __call__(self, names: _Names) -> None:
        names[self.name] = self.content


@final
@dataclass(frozen=True, slots=True)
class _Rename:
    old: str
    new: str

    def __call__(self, names: _Names) -> None:
        names[self.new] = names.pop(self.old)


@final
@dataclass(frozen=True, slots=True)
class _Remove:
    name: str

    def __call__(self, names: _Names) -> None:
        del names[self.name]


@final
class CrashingFile:
    """An open file of a `CrashingDisk`. It cannot be read or written after a simulated power loss."""

    def __init__(self, disk: CrashingDisk, name: str, content: _Content) -> None:
        self._disk = disk
        self._power_losses = disk.power_losses
        self._path = disk.path(name)
        self._content = content

    @property
    def path(self) -> str:
        """See `File.path`."""
        return self._path

    @property
    def size(self) -> int:
        """See `File.size`."""
        return len(self._content.data)

    def read(self, position: int, size: int) -> bytes:
        """See `File.read`."""
        self._check()
        if position < 0 or size < 0 or position + size > POSITION_MAX:
            raise DiskFailed(f"{self.path}: cannot read: invalid argument")
        return bytes(memoryview(self._content.data)[position : position + size])

    def write(self, position: int, data: bytes) -> None:
        """See `File.write`."""
        self._check()
        self._content.write(position, data)
        self._disk.count_operation()

    def truncate(self, size: int) -> None:
        """See `File.truncate`."""
        self._check()
        self._content.cut(size)
        self._disk.count_operation()

    def sync(self) -> None:
        """See `File.sync`."""
        self._check()
        self._disk.count_operation()
        self._content.unsynced.clear()

    def close(self) -> None:
        """See `File.close`."""

    def _check(self) -> None:
        if self._power_losses != self._disk.power_losses:
            raise DiskFailed(f"{self._path}: power was lost since it was opened")


@final
class CrashingStorage(DiskStorage):
    """A replica's storage on a `CrashingDisk`.

    Args:
        disk: The directory; a new one by default. Another storage may have written it, and must not use it any more.
        voters: Ids of the voters.
        segment_bytes: The maximum size of a log segment. A single batch may be larger.

    Attributes:
        disk: The directory; set its `fuse` to simulate a power loss in the middle of a call.
    """

    def __init__(
        self, disk: CrashingDisk | None = None, *, voters: Sequence[int] = (), segment_bytes: int = SEGMENT_BYTES
    ) -> None:
        self.disk = disk if disk is not None else CrashingDisk()
        self._segment_bytes = segment_bytes
        super().__init__(self.disk, voters=voters, segment_bytes=segment_bytes)

    def crash(self, keep: Keep = nothing_survives) -> "CrashingStorage":
        """Simulate a power loss, and return a new `CrashingStorage` with the data that has survived. Do not use this
        object again afterwards.

        Args:
            keep: How much of what was not synced survives; see `CrashingDisk.crash`. Nothing by default.

        Raises:
            CorruptFile: The caller has damaged a file. A power loss alone never causes this error.
        """
        self.disk.crash(keep)
        return CrashingStorage(self.disk, voters=self._voters, segment_bytes=self._segment_bytes)
