"""Exponential backoff for closing connections, TCP keepalive, and how TCP connections end.

A client whose connection is closed because of its broker reconnects at once. Delaying the close prevents a loop of
error and reconnect (tests/architecture/wire_rules.md 6.4).
"""

import asyncio
import errno
import select
import socket
import struct
import sys
from collections import OrderedDict
from collections.abc import Hashable
from typing import Final

BACKOFF_S_MIN: Final = 0.05
BACKOFF_S_MAX: Final = 1.0
LOGIN_BACKOFF_S_MAX: Final = 10.0
"""The same after a rejected login: with a wrong password, many sidecars would keep the brokers busy."""
LOGIN_BACKOFF_FACTOR: Final = 32
"""Its delays begin this much longer: a burst of failures may lock out the user, whom clients may share."""
REMEMBERED_MAX: Final = 1000
"""The maximum number of keys with failures; the oldest are evicted first."""

_KEEPALIVE_IDLE_S: Final = 60
_KEEPALIVE_INTERVAL_S: Final = 20
_KEEPALIVE_PROBES: Final = 3
_NO_LINGER: Final = struct.pack("ii", 1, 0)

if sys.platform == "darwin":
    _TCP_KEEPIDLE: Final = socket.TCP_KEEPALIVE
    # Linux reports this only when both sides have closed.
    _PEER_HAS_CLOSED: Final = select.POLLHUP
else:
    _TCP_KEEPIDLE: Final = socket.TCP_KEEPIDLE
    _PEER_HAS_CLOSED: Final = select.POLLRDHUP


class Backoff:
    """Counts consecutive failures by key; the first delay is ``factor`` times `BACKOFF_S_MIN`."""

    def __init__(self, factor: int = 1) -> None:
        self._factor = factor
        self._failures: OrderedDict[Hashable, int] = OrderedDict()

    def failed(self, key: Hashable, max_s: float = BACKOFF_S_MAX) -> float:
        """Counts a failure; returns the delay in seconds, which doubles up to ``max_s``."""
        failures = self._failures.pop(key, 0)
        self._failures[key] = failures + 1
        if len(self._failures) > REMEMBERED_MAX:
            self._failures.popitem(last=False)
        return min(max_s, BACKOFF_S_MIN * (self._factor << min(failures, 10)))

    def succeeded(self, key: Hashable) -> None:
        """Resets the key's failures."""
        self._failures.pop(key, None)


def enable_keepalive(connection: socket.socket) -> None:
    """Enables TCP keepalive: the kernel closes the connection two minutes after its peer has disappeared.

    Connections that a listening socket accepts inherit it.
    """
    _set_option(connection, socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
    _set_option(connection, socket.IPPROTO_TCP, _TCP_KEEPIDLE, _KEEPALIVE_IDLE_S)
    _set_option(connection, socket.IPPROTO_TCP, socket.TCP_KEEPINTVL, _KEEPALIVE_INTERVAL_S)
    _set_option(connection, socket.IPPROTO_TCP, socket.TCP_KEEPCNT, _KEEPALIVE_PROBES)


def has_left(transport: asyncio.BaseTransport) -> bool:
    """Whether the peer has closed its side, or the connection is broken, whatever data is still unread."""
    connection = transport.get_extra_info("socket")
    if connection is None or connection.fileno() < 0:
        return False
    poll = select.poll()
    poll.register(connection.fileno(), _PEER_HAS_CLOSED)
    return bool(poll.poll(0))


def reset(transport: asyncio.Transport) -> None:
    """Closes the connection with a TCP reset; written data that has not arrived may be lost."""
    connection = transport.get_extra_info("socket")
    if connection is not None:
        _set_option(connection, socket.SOL_SOCKET, socket.SO_LINGER, _NO_LINGER)
    transport.abort()


def _set_option(connection: socket.socket, level: int, option: int, value: int | bytes) -> None:
    try:
        connection.setsockopt(level, option, value)
    except OSError as error:
        # macOS refuses options once the peer has reset the connection. The next read reports the reset.
        if error.errno not in (errno.EINVAL, errno.ECONNRESET):
            raise
