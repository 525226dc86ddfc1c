"""The interfaces for a directory of files (`Disk`) and an open file (`File`), and their implementation on a real file
system.

`Disk` separates the file formats from the operating system. `FileDisk` is a real directory, and
`backend.storage.memory_disk` has a directory in memory. A `Disk` gives only the weakest guarantee of POSIX. A file's
bytes are durable once the file is synced. Creating, renaming or removing a file is durable once the directory is
synced.

This module knows no file format. An error from the operating system becomes `DiskFailed`, which includes the path.
"""

import contextlib
import errno
import fcntl
import os
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Final, Protocol, final

from tidegate.backend.storage.errors import DiskFailed, WrongDirectory

TEMPORARY: Final = ".tmp"
"""The suffix of the temporary file that `replace_file` writes."""

_OWNER_ONLY: Final = 0o600
"""The mode of new files. Only the owner may read them, because the log contains credentials."""

_FREE_SPACE: Final = ". Free some space and start the node again; no acknowledged write is lost."
_REMEDIES: Final[dict[int | None, str]] = {
    errno.ENOSPC: _FREE_SPACE,
    errno.EDQUOT: _FREE_SPACE,
    errno.EACCES: ". Let this user write to data_dir.",
    errno.EROFS: ". Put data_dir on a writable volume.",
}

if sys.platform == "darwin":

    def _sync_all(descriptor: int) -> None:
        """Sync a file to disk on macOS, with F_FULLFSYNC. A plain fsync on macOS leaves the data in the drive's cache,
        so a power loss could destroy the data.
        """
        try:
            fcntl.fcntl(descriptor, fcntl.F_FULLFSYNC)
        except OSError as error:
            if error.errno not in (errno.ENOTSUP, errno.ENOTTY, errno.EINVAL):
                raise
            os.fsync(descriptor)  # A network file system supports only fsync.

    _sync_data = _sync_all
else:

    def _sync_all(descriptor: int) -> None:
        os.fsync(descriptor)

    def _sync_data(descriptor: int) -> None:
        os.fdatasync(descriptor)


class File(Protocol):
    """An open file."""

    @property
    def path(self) -> str:
        """The path of the file, for error messages."""
        ...

    @property
    def size(self) -> int:
        """The size of the file in bytes."""
        ...

    def read(self, position: int, size: int) -> bytes:
        """Read and return `size` bytes, starting at byte `position`. The result is shorter only if the file ends
        earlier.
        """
        ...

    def write(self, position: int, data: bytes) -> None:
        """Write all of `data` at `position`, overwriting or extending the file. The data is durable after `sync`."""
        ...

    def truncate(self, size: int) -> None:
        """Shorten the file to `size` bytes. The change is durable after `sync`."""
        ...

    def sync(self) -> None:
        """Sync the file to disk, so that its content and its size survive a power loss."""
        ...

    def close(self) -> None:
        """Close the file without syncing it."""
        ...


class Disk(Protocol):
    """A directory without subdirectories."""

    def path(self, name: str) -> str:
        """Return the path of a file in this directory, for error messages."""
        ...

    def names(self) -> list[str]:
        """Return the names of all files in this directory, sorted."""
        ...

    def open(self, name: str, *, create: bool = False) -> File:
        """Open the file `name`, and return it. If `create` is false, the file must exist. If `create` is true, a
        missing file is created and an existing file is emptied.

        The name of a new file is durable after `sync`.
        """
        ...

    def rename(self, old: str, new: str) -> None:
        """Rename a file, replacing any file that has the new name. The change is durable after `sync`."""
        ...

    def remove(self, name: str) -> None:
        """Remove a file. The change is durable after `sync`."""
        ...

    def sync(self) -> None:
        """Sync the directory, so that all earlier creations, renames and removals of files are durable."""
        ...


def read_file(disk: Disk, name: str, size_max: int) -> bytes:
    """Return the content of the file `name`. At most `size_max` bytes are read."""
    file = disk.open(name)
    try:
        return file.read(0, size_max)
    finally:
        file.close()


def replace_file(disk: Disk, name: str, content: bytes) -> None:
    """Replace a file's content atomically and durably. After a crash, the file has either the old or the complete new
    content.
    """
    temporary = name + TEMPORARY
    file = disk.open(temporary, create=True)
    try:
        file.write(0, content)
        file.sync()
    finally:
        file.close()
    disk.rename(temporary, name)
    disk.sync()


@final
class FileDisk:
    """A `Disk` in a real directory. The constructor creates the directory and its parents if they are missing.

    After a call has failed, all later calls on the directory and its files fail too, because nobody knows which writes
    the kernel has discarded.
    """

    def __init__(self, folder: Path) -> None:
        self._folder = folder
        self._health = _Health()
        made = [parent for parent in (folder, *folder.parents) if not os.path.exists(parent)]
        with self._health.of(str(folder), "make the directory"):
            folder.mkdir(parents=True, exist_ok=True)
            for path in made:
                _sync_folder(path.parent)

    def path(self, name: str) -> str:
        """See `Disk.path`."""
        return str(self._folder / name)

    def names(self) -> list[str]:
        """See `Disk.names`."""
        with self._health.of(str(self._folder), "list"), os.scandir(self._folder) as entries:
            return sorted(entry.name for entry in entries if entry.is_file())

    def open(self, name: str, *, create: bool = False) -> "RealFile":
        """See `Disk.open`."""
        path = self.path(name)
        flags = os.O_RDWR | os.O_CLOEXEC | (os.O_CREAT | os.O_TRUNC if create else 0)
        with self._health.of(path, "open"):
            return RealFile(path, os.open(path, flags, _OWNER_ONLY), self._health)

    def rename(self, old: str, new: str) -> None:
        """See `Disk.rename`."""
        with self._health.of(self.path(old), f"rename to {new}"):
            os.replace(self.path(old), self.path(new))

    def remove(self, name: str) -> None:
        """See `Disk.remove`."""
        with self._health.of(self.path(name), "remove"):
            os.remove(self.path(name))

    def sync(self) -> None:
        """See `Disk.sync`."""
        with self._health.of(str(self._folder), "sync"):
            _sync_folder(self._folder)


@final
class RealFile:
    """An open file in a real directory. `FileDisk.open` creates it."""

    def __init__(self, path: str, descriptor: int, health: "_Health") -> None:
        self._path = path
        self._descriptor = descriptor
        self._health = health
        self._size = os.fstat(descriptor).st_size

    @property
    def path(self) -> str:
        """See `File.path`."""
        return self._path

    @property
    def size(self) -> int:
        """The size of the file in bytes. It is cached, because no other process writes to the file."""
        return self._size

    def read(self, position: int, size: int) -> bytes:
        """See `File.read`."""
        with self._health.of(self._path, "read"):
            data = os.pread(self._descriptor, size, position)
            while len(data) < size and (more := os.pread(self._descriptor, size - len(data), position + len(data))):
                data += more
            return data

    def write(self, position: int, data: bytes) -> None:
        """See `File.write`."""
        with self._health.of(self._path, "write"):
            written = os.pwrite(self._descriptor, data, position)
            while written < len(data):
                written += os.pwrite(self._descriptor, memoryview(data)[written:], position + written)
        self._size = max(self._size, position + len(data))

    def truncate(self, size: int) -> None:
        """See `File.truncate`."""
        with self._health.of(self._path, "truncate"):
            os.ftruncate(self._descriptor, size)
        self._size = size

    def sync(self) -> None:
        """See `File.sync`."""
        with self._health.of(self._path, "sync"):
            _sync_data(self._descriptor)

    def close(self) -> None:
        """See `File.close`."""
        os.close(self._descriptor)


@final
class DirectoryLock:
    """Locks the file `.lock` in a directory, so that no other process uses the directory. Kafka locks the same file.

    Raises:
        WrongDirectory: Another process holds the lock.
    """

    def __init__(self, folder: Path) -> None:
        path = folder / ".lock"
        with _Health().of(str(path), "open"):
            self._descriptor = os.open(path, os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, _OWNER_ONLY)
        try:
            fcntl.lockf(self._descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except OSError:
            os.close(self._descriptor)
            raise WrongDirectory(
                f"{folder} is in use by another process. End it, or give this node another data_dir."
            ) from None

    def release(self) -> None:
        """Release the lock, so that other processes can use the directory."""
        os.close(self._descriptor)


def _sync_folder(folder: Path) -> None:
    descriptor = os.open(folder, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
    try:
        _sync_all(descriptor)
    finally:
        os.close(descriptor)


@final
class _Health:
    """Remembers whether a system call on a directory or on one of its files has failed. After the first failure, all
    later operations on that directory fail too.
    """

    def __init__(self) -> None:
        self._failure: tuple[str, int | None] | None = None

    @contextlib.contextmanager
    def of(self, path: str, action: str) -> Iterator[None]:
        """Return a context manager that converts an `OSError` to `DiskFailed`. If an earlier operation on the directory
        has failed, the context manager raises `DiskFailed` without running its block.
        """
        if self._failure is not None:
            raise DiskFailed(*self._failure)
        try:
            yield
        except OSError as error:
            self._failure = f"{path}: cannot {action}: {error.strerror}{_REMEDIES.get(error.errno, '')}", error.errno
            raise DiskFailed(*self._failure) from error
