"""A fake socket: keeps what a protocol writes, and delivers bytes in pieces of the test's choice."""

from collections.abc import Callable, Iterator
from typing import Any

from tests.unit.sidecar.net.messages import STREAM_BYTES_MIN

Feed = Callable[[bytes], Iterator[bytes]]


def whole(data: bytes) -> Iterator[bytes]:
    """Delivers as much at once as a real socket would, but less than the streaming limit."""
    for position in range(0, len(data), STREAM_BYTES_MIN):
        yield data[position : position + STREAM_BYTES_MIN]


def at_once(data: bytes) -> Iterator[bytes]:
    """Delivers everything in one piece."""
    if data:
        yield data


def bytewise(data: bytes) -> Iterator[bytes]:
    """Delivers one byte at a time."""
    for position in range(len(data)):
        yield data[position : position + 1]


class Socket:
    """A transport: keeps what is written, and gives its protocol what comes while reading is not paused.

    Attributes:
        gone: its end was noticed, and its protocol has yet to be told: uvloop takes no more bytes then.
    """

    def __init__(self, feed: Feed) -> None:
        self.protocol: Any = None
        self.written = bytearray()
        self.paused = False
        self.closed = False
        self.gone = False
        self.fed = 0
        self._feed = feed
        self._taken = 0
        self._waiting = b""
        self._ends = False

    # asyncio.Transport

    def write(self, data: bytes) -> None:
        if self.gone:
            raise RuntimeError("the handler is closed")
        self.written += data

    def is_closing(self) -> bool:
        return self.closed or self.gone

    def writelines(self, parts: list[bytes]) -> None:
        for part in parts:
            self.write(part)

    def get_extra_info(self, name: str, default: Any = None) -> Any:
        return ("192.0.2.1", 50000) if name == "peername" else default

    def get_write_buffer_size(self) -> int:
        return 0

    def set_protocol(self, protocol: Any) -> None:
        self.protocol = protocol

    def pause_reading(self) -> None:
        self.paused = True

    def resume_reading(self) -> None:
        self.paused = False

    def close(self) -> None:
        self.closed = True

    def abort(self) -> None:
        self.closed = True

    # The other end of it

    def taken(self) -> bytes:
        """Returns what was written since the last call."""
        start, self._taken = self._taken, len(self.written)
        return bytes(self.written[start:])

    def comes(self, data: bytes) -> None:
        """Adds received data; `pump` delivers it to the protocol."""
        self._waiting += data

    def ends(self) -> None:
        """Marks the end of the received data."""
        self._ends = True

    @property
    def has_unread(self) -> bool:
        """Whether data has come that the protocol has not been given."""
        return bool(self._waiting)

    def _takes(self) -> bool:
        return not (self.paused or self.closed)

    def pump(self) -> bool:
        """Delivers received data to the protocol; returns whether there was any."""
        before = self.fed, self._ends
        waiting, self._waiting = self._waiting, b""
        if self._takes():
            for part in self._feed(waiting):
                if not self._takes():
                    break
                waiting = waiting[len(part) :]
                self.fed += len(part)
                self.protocol.data_received(part)
        self._waiting = waiting
        if self._ends and not waiting and self._takes():
            self._ends = False
            self.protocol.eof_received()
        return before != (self.fed, self._ends)
