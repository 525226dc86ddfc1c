"""The file descriptors of the process: as many as the system allows, and none in the place of a standard stream.

Each client takes two sockets. Many systems allow a process 1024 open files, macOS 256, and more only on request.
"""

import os
import resource
import sys
from contextlib import suppress
from typing import Final

_MACOS_OPEN_MAX: Final = 10_240


def occupy_closed_streams() -> None:
    """Keeps sockets from taking the numbers of closed standard streams. After an exec they are closed again."""
    while (descriptor := os.open(os.devnull, os.O_RDWR)) <= 2:
        pass
    os.close(descriptor)
    if sys.stderr is None:
        sys.stderr = open(2, "w", closefd=False)  # noqa: SIM115 - as long as the process


def raise_limit() -> None:
    """Raises the soft limit of open files to the hard limit."""
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    # macOS calls the hard limit infinite, and may refuse that as the soft one.
    for limit in (hard, max(soft, _MACOS_OPEN_MAX)):
        with suppress(ValueError):
            resource.setrlimit(resource.RLIMIT_NOFILE, (limit, hard))
            return
