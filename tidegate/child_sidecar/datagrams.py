"""Pairs of connected datagram sockets, between a program and its child sidecar.

They have no name, so only processes that have inherited them can use them, and nothing reaches the disk.
"""

import fcntl
import socket
from typing import Final

_FIRST_FREE_DESCRIPTOR: Final = 3


def datagram_pair(message_bytes_max: int) -> tuple[int, int]:
    """Returns the descriptors of the sending and the receiving end, with room for two of the largest messages."""
    sending, receiving = socket.socketpair(socket.AF_UNIX, socket.SOCK_DGRAM)
    with sending, receiving:
        # The defaults of macOS allow a datagram of only 2 KiB.
        sending.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, 2 * message_bytes_max)
        receiving.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 2 * message_bytes_max)
        return _duplicate(sending), _duplicate(receiving)


def _duplicate(end: socket.socket) -> int:
    """Neither end may keep the number of a standard stream that the program has closed.

    The child's own stream would replace that end, and the program's log lines would be sent as messages.
    """
    return fcntl.fcntl(end, fcntl.F_DUPFD_CLOEXEC, _FIRST_FREE_DESCRIPTOR)
