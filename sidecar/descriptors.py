"""Lets the process open as many files as the system allows.

Each client takes two sockets. Many systems allow a process 1024 open files, macOS 256, and more only on request.
"""

import resource
from contextlib import suppress
from typing import Final

_MACOS_OPEN_MAX: Final = 10_240


def raise_limit() -> None:
    """Raises the soft limit of open files to the hard limit."""
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    # macOS calls the hard limit infinite, and may refuse that as the soft one.
    for limit in (hard, max(soft, _MACOS_OPEN_MAX)):
        with suppress(ValueError):
            resource.setrlimit(resource.RLIMIT_NOFILE, (limit, hard))
            return
