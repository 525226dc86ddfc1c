"""Ends connections without losing what was written to them.

A transport's own ``close`` gives TLS two seconds, and does not tell whether the peer still reads. So the bytes that
wait in the transport and in the kernel are watched, and the transport is closed when there are none.
"""

import asyncio
import fcntl
import socket
import sys
import termios
from collections.abc import Callable, Iterable
from contextlib import suppress
from typing import Any, Final

from tidegate.sidecar.net.tls import take_unread

STALLED_S: Final = 120.0
"""How long a peer may read nothing of what waits for it: longer than clients' request timeouts."""
_CHECK_S_MIN: Final = 0.005
_CHECK_S_MAX: Final = 0.25
_MACOS_SO_NWRITE: Final = 0x1024


def unsent_bytes(transport: asyncio.WriteTransport) -> int:
    """Returns how many written bytes have not reached the peer's kernel."""
    in_kernel = 0
    if sys.platform == "linux":
        in_kernel = _queued_bytes(transport, termios.TIOCOUTQ)
    elif (connection := transport.get_extra_info("socket")) is not None:
        with suppress(OSError):
            in_kernel = connection.getsockopt(socket.SOL_SOCKET, _MACOS_SO_NWRITE)
    return transport.get_write_buffer_size() + in_kernel


def unread_bytes(transport: asyncio.BaseTransport) -> int:
    """Returns how many bytes have arrived, and have not been given to the protocol."""
    early: int = getattr(transport, "get_read_buffer_size", int)()
    return early + _queued_bytes(transport, termios.FIONREAD)


def discard_input(transport: asyncio.BaseTransport) -> int:
    """Discards what `unread_bytes` counts; returns how much of it was for the protocol, which a TLS alert is not."""
    in_partial_record: Callable[[], int] = getattr(transport, "get_read_buffer_size", int)
    return len(take_unread(transport)) + in_partial_record()


def _queued_bytes(transport: asyncio.BaseTransport, request: int) -> int:
    if (connection := transport.get_extra_info("socket")) is not None:
        with suppress(OSError, ValueError):
            return int.from_bytes(fcntl.ioctl(connection.fileno(), request, bytes(4)), sys.byteorder)
    return 0


def shut_down_output(transport: asyncio.BaseTransport) -> None:
    """Sends FIN and goes on receiving; unlike ``write_eof``, also with TLS."""
    if (connection := transport.get_extra_info("socket")) is not None:
        with suppress(OSError, ValueError):
            borrowed = socket.socket(fileno=connection.fileno())
            try:
                borrowed.shutdown(socket.SHUT_WR)
            finally:
                borrowed.detach()


class SendWatch:
    """Watches whether a peer reads what was written, until `cancel`.

    Args:
        on_stalled: called when it has read nothing for `STALLED_S`.
        on_sent: called once all is sent, to close the transport; nothing may be written any more.

    Attributes:
        unsent_bytes: as of the latest check; -1 before the first.
    """

    def __init__(
        self, transport: asyncio.Transport, on_stalled: Callable[[], None], on_sent: Callable[[], None] | None = None
    ) -> None:
        self.unsent_bytes = -1
        self._transport = transport
        self._on_stalled = on_stalled
        self._on_sent = on_sent
        self._loop = asyncio.get_running_loop()
        self._progress_s = self._loop.time()
        self._timer: asyncio.TimerHandle | None = None
        self._interval_s = _CHECK_S_MIN if on_sent else _CHECK_S_MAX
        if on_sent:
            self._check()
        else:
            self._timer = self._loop.call_later(self._interval_s, self._check)

    def cancel(self) -> None:
        """Stops watching."""
        if self._timer is not None:
            self._timer.cancel()

    def _check(self) -> None:
        transport, now_s = self._transport, self._loop.time()
        before, self.unsent_bytes = self.unsent_bytes, unsent_bytes(transport)
        if self.unsent_bytes != before:
            self._progress_s = now_s
        if self._on_sent and not self.unsent_bytes:
            self._on_sent()
        elif self.unsent_bytes and now_s >= self._progress_s + STALLED_S:
            self._on_stalled()
        else:
            self._timer = self._loop.call_later(self._interval_s if self.unsent_bytes else _CHECK_S_MIN, self._check)
            self._interval_s = min(2 * self._interval_s, _CHECK_S_MAX)


class Sink(asyncio.Transport):
    """Stands in for a transport that takes no more output, and discards it.

    Args:
        on_closed: called soon after the first `close` or `abort`.
    """

    def __init__(self, replaced: asyncio.BaseTransport, on_closed: Callable[[], None] | None = None) -> None:
        super().__init__()
        self._replaced = replaced
        self._on_closed = on_closed

    def get_extra_info(self, name: str, default: Any = None) -> Any:
        """Returns what the replaced transport knows, except for its socket."""
        return default if name == "socket" else self._replaced.get_extra_info(name, default)

    def get_write_buffer_size(self) -> int:
        """Nothing is buffered."""
        return 0

    def is_closing(self) -> bool:
        """It has no protocol, and takes none."""
        return True

    def write(self, data: Any) -> None:
        """Discards the data."""

    def writelines(self, list_of_data: Iterable[Any]) -> None:
        """Discards the data."""

    def pause_reading(self) -> None:
        """Nothing arrives."""

    def resume_reading(self) -> None:
        """Nothing arrives."""

    def close(self) -> None:
        """Reports the end."""
        on_closed, self._on_closed = self._on_closed, None
        if on_closed is not None:
            asyncio.get_running_loop().call_soon(on_closed)

    abort = close
