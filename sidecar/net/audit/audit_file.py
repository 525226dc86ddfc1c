"""Writes lines to the file of the audit log, and supports log rotation.

The file may be renamed at any time, for example by logrotate. The next line then goes to a new file.

If the disk is still full when the file is closed, the file can end with half a line. Whoever opens the file next ends
that line first, so that the next event can be parsed.
"""

import os
from contextlib import suppress
from pathlib import Path
from typing import BinaryIO, Final

from tidegate.config.faults import ConfigError, Fault

_BUFFER_BYTES: Final = 1_048_576
"""The size of the write buffer.

It is larger than any argument of `AuditFile.write`, so that a disk that is full for a while does not leave half a line
in the file.
"""
_MODE: Final = 0o640


class AuditFile:
    """Appends lines to a file. Its methods block, so call them in a separate thread.

    Raises:
        config.faults.ConfigError: the file cannot be opened.
    """

    def __init__(self, path: Path) -> None:
        self._path = path
        self._has_written = False
        try:
            self._file = _open_for_appending(path)
        except OSError as error:
            reason = f"cannot be opened for logging.audit_file: {error.strerror or error}"
            raise ConfigError([Fault(name=str(path), reason=reason)]) from error

    def write(self, lines: bytes) -> None:
        """Appends complete lines to the file, and flushes them.

        Raises:
            OSError: the lines may be missing from the file.
        """
        try:
            self._reopen_if_moved()
        finally:
            # If a new file cannot be opened, at least write the lines to the renamed file.
            # Not checked when the file is opened, because at a reload the former `AuditFile` may still end its line.
            needs_newline = not self._has_written and _ends_within_a_line(self._path)
            self._file.write(b"\n" + lines if needs_newline else lines)
            self._has_written = True
            self._file.flush()

    def close(self) -> None:
        """Closes the file. Errors are ignored, because `write` has already reported any lines that could not be
        written.
        """
        with suppress(OSError):
            self._file.close()

    def _reopen_if_moved(self) -> None:
        """Opens a new file at the configured path if the open file has been renamed or deleted."""
        with suppress(FileNotFoundError):
            if os.path.samestat(os.stat(self._path), os.fstat(self._file.fileno())):
                return
        new = _open_for_appending(self._path)
        self.close()
        self._file = new
        self._has_written = False


def _ends_within_a_line(path: Path) -> bool:
    """Returns whether ``path`` is a readable regular file whose last byte is not a newline."""
    with suppress(OSError):
        if path.is_file() and path.stat().st_size:
            with path.open("rb") as file:
                file.seek(-1, os.SEEK_END)
                return file.read(1) != b"\n"
    return False


def _open_for_appending(path: Path) -> BinaryIO:
    return open(path, "ab", _BUFFER_BYTES, opener=_descriptor)


def _descriptor(path: str, flags: int) -> int:
    # Opening a named pipe without a reader would block. With O_NONBLOCK, it fails instead.
    descriptor = os.open(path, flags | os.O_NONBLOCK, _MODE)
    os.set_blocking(descriptor, True)
    return descriptor
