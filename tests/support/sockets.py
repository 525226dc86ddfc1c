"""Reads the TCP connections of a process from the kernel.

Polls, so it may miss short connections, such as those to bootstrap servers. Connections to the brokers in metadata
responses last long enough.
"""

import threading
from types import TracebackType
from typing import Final, Self

import psutil

INTERVAL_S: Final = 0.02


def remote_ports(pid: int) -> set[int]:
    """Returns the remote ports of all TCP connections of a process; empty if it has exited."""
    try:
        return {each.raddr.port for each in psutil.Process(pid).net_connections("tcp") if each.raddr}
    except (psutil.Error, OSError):
        return set()


class ConnectionWatch:
    """Watches a process while the context is open.

    Attributes:
        ports: all remote ports seen so far.
    """

    def __init__(self, pid: int) -> None:
        self.ports: set[int] = set()
        self._pid = pid
        self._over = threading.Event()
        self._thread = threading.Thread(target=self._watch, name="connection watch")

    def look(self) -> None:
        """Polls once."""
        self.ports |= remote_ports(self._pid)

    def __enter__(self) -> Self:
        self._thread.start()
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self._over.set()
        self._thread.join()

    def _watch(self) -> None:
        while not self._over.wait(INTERVAL_S):
            self.look()
