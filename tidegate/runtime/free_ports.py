"""Free loopback ports for servers that this program starts."""

import contextlib
import random
import socket
from typing import Final

LOOPBACK: Final = "127.0.0.1"
_FIRST, _LAST = 20_000, 30_000
"""Below the ephemeral ports."""


def free_ports(count: int) -> range:
    """Return consecutive free ports. Another process may take one before its server starts: then try others.

    Raises:
        OSError: None were found.
    """
    for _ in range(100):
        first = random.randrange(_FIRST, _LAST - count)
        ports = range(first, first + count)
        with contextlib.ExitStack() as stack, contextlib.suppress(OSError):
            for port in ports:
                stack.enter_context(socket.socket()).bind((LOOPBACK, port))
            return ports
    raise OSError(f"no {count} consecutive free ports from {_FIRST} to {_LAST} on {LOOPBACK}")
