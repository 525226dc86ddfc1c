"""Implements a directory of files in memory. A backend without `data_dir` uses it, and so does a restore, which must
not change the backup.
"""

from typing import Final, final

from tidegate.backend.storage.errors import DiskFailed

POSITION_MAX: Final = 2**63 - 1
"""The largest file position that operating systems accept for a read."""


@final
class MemoryFile:
    """A file of a `MemoryDisk`."""

    def __init__(self, path: str, content: bytearray) -> None:
        self.path = path
        self._content = content

    @property
    def size(self) -> int:
        """See `File.size`."""
        return len(self._content)

    def read(self, position: int, size: int) -> bytes:
        """See `File.read`."""
        if position < 0 or size < 0 or position + size > POSITION_MAX:
            raise DiskFailed(f"{self.path}: cannot read: invalid argument")
        return bytes(memoryview(self._content)[position : position + size])

    def write(self, position: int, data: bytes) -> None:
        """See `File.write`."""
        assert position <= self.size, "a file has no holes"
        self._content[position : position + len(data)] = data

    def truncate(self, size: int) -> None:
        """See `File.truncate`."""
        del self._content[size:]

    def sync(self) -> None:
        """See `File.sync`."""

    def close(self) -> None:
        """See `File.close`."""


@final
class MemoryDisk:
    """A directory in memory. ``name`` stands for the path of the directory in messages."""

    def __init__(self, name: str = "memory") -> None:
        self._name = name
        self._contents: dict[str, bytearray] = {}

    def path(self, name: str) -> str:
        """See `Disk.path`."""
        return f"{self._name}/{name}"

    def names(self) -> list[str]:
        """See `Disk.names`."""
        return sorted(self._contents)

    def open(self, name: str, *, create: bool = False) -> MemoryFile:
        """See `Disk.open`."""
        if create:
            self._contents.setdefault(name, bytearray()).clear()
        elif name not in self._contents:
            raise DiskFailed(f"{self.path(name)}: cannot open: no such file")
        return MemoryFile(self.path(name), self._contents[name])

    def rename(self, old: str, new: str) -> None:
        """See `Disk.rename`."""
        self._contents[new] = self._contents.pop(old)

    def remove(self, name: str) -> None:
        """See `Disk.remove`."""
        del self._contents[name]

    def sync(self) -> None:
        """See `Disk.sync`."""
