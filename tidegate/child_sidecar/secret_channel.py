"""How a program, and each process that it forks, offers a client's secret to its child sidecar.

The channel is a pair of connected sockets. They have no name, so only processes that have inherited them can send, and
nothing reaches the disk. An offer is one datagram, which offers from several processes cannot tear apart. A sender that
wants the result passes a socket of its own with the datagram, and gets one byte there.
"""

import fcntl
import os
import socket
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from typing import Final, final

SECRET_BYTES_MAX: Final = 65_536
_IN_USE: Final = b"1"
_NOT_IN_USE: Final = b"0"
_ENCODING: Final = ("utf-8", "surrogatepass")
_FIRST_FREE_DESCRIPTOR: Final = 3


@final
class SecretChannel:
    """The program's side of the socket pair.

    The child's end stays open here too, so that an offer during a restart waits for the next process.
    """

    def __init__(self) -> None:
        sending, receiving = socket.socketpair(socket.AF_UNIX, socket.SOCK_DGRAM)
        with sending, receiving:
            # The defaults of macOS allow a datagram of only 2 KiB.
            sending.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, 2 * SECRET_BYTES_MAX)
            receiving.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 2 * SECRET_BYTES_MAX)
            # Neither end may keep the number of a standard stream that the program has closed. The child's own stream
            # would replace `childs_end`, and log lines written to `_sending` would be offered as secrets.
            self.childs_end = fcntl.fcntl(receiving, fcntl.F_DUPFD_CLOEXEC, _FIRST_FREE_DESCRIPTOR)
            self._sending = socket.socket(fileno=fcntl.fcntl(sending, fcntl.F_DUPFD_CLOEXEC, _FIRST_FREE_DESCRIPTOR))
        self._sending.setblocking(False)
        self._identity = os.fstat(self._sending.fileno())

    def offer(self, secret: str, wait_s: float = 0.0) -> bool | None:
        """Returns whether the sidecar uses the secret now; None if that is not known within `wait_s`."""
        message = secret.encode(*_ENCODING)
        with suppress(OSError):
            # A daemon may close all that it has inherited, and the descriptor then belongs to another connection.
            if len(message) > SECRET_BYTES_MAX or not os.path.samestat(
                self._identity, os.fstat(self._sending.fileno())
            ):
                return None
            if not wait_s:
                self._sending.send(message)
                return None
            own, childs = socket.socketpair()
            with own, childs:
                socket.send_fds(self._sending, [message], [childs.fileno()])
                own.settimeout(wait_s)
                return own.recv(1) == _IN_USE
        return None

    def close(self) -> None:
        """Closes both ends in this process; a second call does nothing."""
        if self._sending.fileno() >= 0:
            self._sending.close()
            os.close(self.childs_end)


def receive_offer(receiving: socket.socket, take: Callable[[str, Callable[[bool], None] | None], None]) -> None:
    """The child's side: passes one offer to `take`, with the function that sends the result if one is wanted."""
    try:
        message, descriptors, _, _ = socket.recv_fds(receiving, SECRET_BYTES_MAX, 1)
    except BlockingIOError:
        return
    on_result = partial(_send_result, descriptors[0]) if descriptors else None
    take(message.decode(*_ENCODING), on_result)


def _send_result(descriptor: int, is_in_use: bool) -> None:
    # The sender may have stopped waiting.
    with suppress(OSError):
        os.write(descriptor, _IN_USE if is_in_use else _NOT_IN_USE)
    os.close(descriptor)
