"""How a program, and each process that it forks, offers a client's secret to its child sidecar.

An offer is one of the `datagrams`, which offers from several processes cannot tear apart. A sender that wants the
result passes a socket of its own with the datagram, and gets one byte there.
"""

import os
import socket
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from typing import Final, final

from tidegate.child_sidecar.datagrams import datagram_pair

SECRET_BYTES_MAX: Final = 65_536
_IN_USE: Final = b"1"
_NOT_IN_USE: Final = b"0"
_ENCODING: Final = ("utf-8", "surrogatepass")


@final
class SecretChannel:
    """The program's side of the socket pair.

    The child's end stays open here too, so that an offer during a restart waits for the next process.
    """

    def __init__(self) -> None:
        sending, self.childs_end = datagram_pair(SECRET_BYTES_MAX)
        self._sending = socket.socket(fileno=sending)
        self._sending.setblocking(False)
        self._identity = os.fstat(self._sending.fileno())

    def offer(self, secret: str, wait_s: float = 0.0) -> bool | None:
        """Returns whether the sidecar uses the secret now; None if that is not known within `wait_s`."""
        if not wait_s:
            self.send(secret)
            return None
        with suppress(OSError):
            own, childs = socket.socketpair()
            with own, childs:
                if self.send(secret, childs):
                    own.settimeout(wait_s)
                    return own.recv(1) == _IN_USE
        return None

    def send(self, secret: str, for_result: socket.socket | None = None) -> bool:
        """Offers a secret without waiting; returns whether the offer is on its way."""
        message = secret.encode(*_ENCODING)
        try:
            # A daemon may close all that it has inherited, and the descriptor then belongs to another connection.
            is_own = os.path.samestat(self._identity, os.fstat(self._sending.fileno()))
            if not is_own or len(message) > SECRET_BYTES_MAX:
                return False
            if for_result is None:
                self._sending.send(message)
            else:
                socket.send_fds(self._sending, [message], [for_result.fileno()])
        except OSError:
            return False
        return True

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
