"""Controls one listening TCP port, which can accept, queue, drop or refuse new connections.

To refuse connections on Linux, the listening socket is shut down. The socket keeps its address, and without
``SO_REUSEADDR`` no other process can take the address. On other systems the socket is closed, and the port is bound
again later.

To drop connection attempts on Linux, the socket's queue is filled. On other systems, a port that should drop connection
attempts accepts them.
"""

import errno
import socket
import sys
from collections.abc import Callable
from contextlib import suppress
from typing import Final

from tidegate.config.values import HostPort
from tidegate.sidecar.net.brokers.probes.reachability import PortState
from tidegate.sidecar.net.clients.acceptor import Acceptor, Factory
from tidegate.sidecar.net.tcp import enable_keepalive

_BACKLOG: Final = 65_535
"""The length of a port's queue of new connections. The kernel lowers it to its own limit (``somaxconn``).

When the queue is full, further clients retry after seconds, or are reset.
"""


class Port:
    """One listening port. New connections wait in the kernel's queue until `enter` sets another state.

    Args:
        inherited: an existing listening socket, or None to bind a new socket.
        must_wait: see `Acceptor.listen`.
        is_shared: the socket belongs to a systemd socket unit. The unit would fail if the socket were shut down, so the
            port never refuses connections.

    Attributes:
        socket: the listening socket. On systems other than Linux, it is None while the port refuses connections.

    Raises:
        OSError: the port cannot be bound.
    """

    def __init__(
        self,
        acceptor: Acceptor,
        address: HostPort,
        factory: Factory,
        inherited: socket.socket | None = None,
        *,
        is_shared: bool = False,
        must_wait: Callable[[], bool] | None = None,
    ) -> None:
        self.is_shared = is_shared
        self._acceptor = acceptor
        self._address = address
        self._factory = factory
        self._must_wait = must_wait
        self.socket = inherited
        self.state = PortState.QUEUES
        if inherited is None:
            self._listen()
            return
        inherited.setblocking(False)
        enable_keepalive(inherited)
        if sys.platform == "linux" and not inherited.getsockopt(socket.SOL_SOCKET, socket.SO_ACCEPTCONN):
            self.state = PortState.REFUSES
        elif not is_shared:
            # If the previous process was killed while this port dropped connections, the queue is still the shortest.
            inherited.listen(_BACKLOG)

    def enter(self, state: PortState) -> None:
        """Sets whether the port accepts, queues, drops or refuses new connections.

        When the port starts to refuse, the connections in its queue are reset.

        Raises:
            OSError: another process has taken the port. The state stays `REFUSES`.
        """
        if state is PortState.REFUSES and self.is_shared:
            state = PortState.ACCEPTS
        if state is PortState.DROPS and (self.is_shared or sys.platform != "linux"):
            state = PortState.ACCEPTS
        if state is self.state:
            return
        if self.state in (PortState.DROPS, PortState.REFUSES):
            self._listen()
        bound = self.socket
        assert bound is not None, "it listens"
        if state is PortState.ACCEPTS:
            self._acceptor.listen(bound, self._factory, self._must_wait)
        else:
            self._acceptor.stop(bound)
        self.state = state
        if state is PortState.DROPS:
            _fill_queue(bound)
        if state is not PortState.REFUSES:
            return
        if sys.platform == "linux":
            bound.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 0)
            bound.shutdown(socket.SHUT_RD)
        else:
            self.close()

    def close(self) -> None:
        """Closes the socket; established connections stay open."""
        if self.socket is not None:
            self._acceptor.stop(self.socket)
            self.socket.close()
            self.socket = None

    def _listen(self) -> None:
        bound = self.socket or socket.socket(_family(self._address))
        try:
            bound.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            if self.socket is None:
                bound.bind((self._address.host, self._address.port))
                bound.setblocking(False)
                enable_keepalive(bound)
            bound.listen(_BACKLOG)
        except OSError:
            if self.socket is None:
                bound.close()
            raise
        self.socket = bound


def _fill_queue(bound: socket.socket) -> None:
    """Fills the queue of a listening socket, so that Linux drops further connection attempts.

    The shortest possible queue has room for one connection. That connection stays in the queue even after it is closed.
    """
    bound.listen(0)
    with suppress(OSError), socket.socket(bound.family) as filler:
        filler.setblocking(False)
        filler.connect_ex(bound.getsockname())


def is_taken(address: HostPort) -> bool:
    """Returns whether the address is already in use, by trying to bind a temporary socket to it.

    The temporary socket does not listen, so on Linux it does not keep another process from binding the address.
    """
    try:
        with socket.socket(_family(address)) as trial:
            trial.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            trial.bind((address.host, address.port))
    except OSError as error:
        return error.errno == errno.EADDRINUSE
    return False


def _family(address: HostPort) -> socket.AddressFamily:
    return socket.AF_INET6 if ":" in address.host else socket.AF_INET


def release(bound: socket.socket) -> None:
    """Shuts down and closes a listening socket, so that its address is free at once even if systemd has a copy of the
    socket.
    """
    with bound, suppress(OSError):
        bound.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        bound.shutdown(socket.SHUT_RD)
