"""Defines the errors that a node's storage raises. Each error message names the affected file, and says what the
operator can do.

A node cannot continue after any of these errors. It stops if its disk fails or its files are damaged.
"""

from typing import Final, final

REPLACE: Final = "Replacing a controller's directory in docs/reference/backend.md"
START_EMPTY: Final = (
    "Nothing was changed. Move the node's directory away and start it again: it fetches everything from the other "
    f"nodes. For a controller, first read {REPLACE}."
)
"""The advice to the operator for damage that can be repaired only by fetching the data from other nodes."""
CHANGE_VOTERS: Final = "Changing the controllers in docs/reference/backend.md"
LOST_DATA: Final = (
    "The controllers were restored from a backup, or have lost their directories. This node has kept its records. "
    "Stop all nodes, and restore all of them from one directory: see Backup and restore in docs/reference/backend.md."
)


class StorageError(Exception):
    """The base class of the errors which mean that a node's data directory cannot be used."""


@final
class DiskFailed(StorageError):
    """Raised if a file operation fails, and for all later operations on the same storage. The state of the files is
    unknown until the storage is opened again.

    A failed sync is never retried, because the kernel may have discarded the data that it could not write.

    Attributes:
        errno: The error number of the operating system, if it has reported the failure.
    """

    def __init__(self, message: str, errno: int | None = None) -> None:
        super().__init__(message)
        self.errno = errno


class CorruptFile(StorageError):
    """A file is damaged, so its content differs from what was written.

    Attributes:
        path: The path of the file.
        position: The byte position in the file near which the damage was found.
        reason: One clause that says what is wrong.
    """

    def __init__(self, path: str, position: int, reason: str) -> None:
        super().__init__(path, position, reason)
        self.path = path
        self.position = position
        self.reason = reason

    def __str__(self) -> str:
        return f"{self.path} is damaged at byte {self.position}: {self.reason}. {START_EMPTY}"


@final
class CorruptLog(CorruptFile):
    """Raised if a file of the metadata log is damaged. The file is a segment, or an auxiliary file such as
    `leader-epoch-checkpoint`.
    """


@final
class CorruptSnapshot(CorruptFile):
    """A snapshot is damaged."""


@final
class WrongDirectory(StorageError):
    """Raised if a node must not use a data directory. For example, the directory belongs to another node or cluster, or
    another process is using it.
    """
