"""The listening sockets that outlive a process: those that it has inherited, and those that it passes on.

A socket is recognised by its address. Its name says whose it is, and which broker has its port:

    own/node/LISTENER/ID    own/bootstrap/LISTENER    own/admin    bound by a sidecar
    own/admin/ipv4          the second socket of an admin listener at `[::]`
    unit/...                the same for a socket of a systemd socket unit, passed on by a sidecar
    any other name          a socket of a socket unit

`sidecar.systemd` knows how they are passed.
"""

import logging
import socket
from collections.abc import Callable, Iterable
from contextlib import suppress
from ipaddress import ip_address
from typing import Final, NamedTuple
from urllib.parse import quote

from tidegate.config.values import HostPort
from tidegate.runtime.http_server import accepts_ipv4
from tidegate.sidecar.core.cluster.ids import NodeId
from tidegate.sidecar.net.clients.port import release

log = logging.getLogger("tidegate.listener")

ADMIN: Final = "admin"
ADMIN_IPV4: Final = "admin/ipv4"
_OWN: Final = "own/"
_UNIT: Final = "unit/"
_LISTENER_CHARACTERS_MAX: Final = 200
"""systemd allows 255 characters in a name."""


class NamedSocket(NamedTuple):
    """A listening socket, which may be shut down."""

    name: str
    socket: socket.socket

    @property
    def is_shared(self) -> bool:
        """Whether it belongs to a socket unit."""
        return not self.name.startswith(_OWN)


def purpose_of(listener: str, node_id: NodeId | None) -> str:
    """Returns the part of a name that says which port of a listener it is."""
    listener = quote(listener, safe="")[:_LISTENER_CHARACTERS_MAX]
    return f"bootstrap/{listener}" if node_id is None else f"node/{listener}/{node_id}"


def named(purpose: str, bound: socket.socket, *, is_shared: bool = False) -> NamedSocket:
    """Returns a socket with the name for its purpose."""
    return NamedSocket((_UNIT if is_shared else _OWN) + purpose, bound)


class Sockets:
    """The inherited sockets that are not in use yet.

    Args:
        store: lets the service manager keep a socket of ours for the next process.
        remove: lets it close those of a name.

    Attributes:
        had_predecessor: another sidecar had these ports, so clients depend on this one from its start.
    """

    def __init__(
        self,
        inherited: Iterable[NamedSocket] = (),
        store: Callable[[NamedSocket], None] = lambda _socket: None,
        remove: Callable[[str], None] = lambda _name: None,
    ) -> None:
        self.unused = list(inherited)
        self.had_predecessor = any(each.name.startswith((_OWN, _UNIT)) for each in self.unused)
        self.store = store
        self.remove = remove

    def node_ports(self, listener: str) -> dict[NodeId, int]:
        """Returns the port that each broker had on a listener of the predecessor."""
        prefix, found = purpose_of(listener, NodeId(0))[:-1], {}
        for name, bound in self.unused:
            node_id = name.removeprefix(_OWN).removeprefix(_UNIT).removeprefix(prefix)
            if name.endswith(prefix + node_id) and node_id.isdecimal():
                found[NodeId(int(node_id))] = bound.getsockname()[1]
        return found

    def take(self, address: HostPort, purpose: str) -> NamedSocket | None:
        """Returns the socket with this address, if there is one; it is in use from now on."""
        for each in self.unused:
            if _is_at(each, address):
                self.unused.remove(each)
                renamed = named(purpose, each.socket, is_shared=each.is_shared)
                if not each.is_shared and renamed.name != each.name:
                    self.remove(each.name)
                    self.store(renamed)
                return renamed
        return None

    def keep_only(self, wanted: Iterable[tuple[str, range]]) -> None:
        """Closes the sockets that are at none of these hosts and ranges of ports: the configuration has changed."""
        wanted = list(wanted)
        for each in list(self.unused):
            host, port = each.socket.getsockname()[:2]
            if not any(port in ports and _is_at(each, HostPort(at, port)) for at, ports in wanted):
                if each.is_shared:
                    log.warning("the socket at %s from systemd is not in the configuration", HostPort(host, port))
                self._drop(each)

    def drop_own(self) -> None:
        """Closes the unused sockets of a predecessor. Those of a socket unit stay, for brokers that may join."""
        for each in [each for each in self.unused if not each.is_shared]:
            self._drop(each)

    def give_back(self, each: NamedSocket) -> None:
        """Takes a socket that is no longer in use, so that its port can serve another broker."""
        self.unused.append(each)
        if not each.is_shared:
            self._drop(each)

    def close(self) -> None:
        """Closes all unused sockets."""
        while self.unused:
            self.unused.pop().socket.close()

    def _drop(self, each: NamedSocket) -> None:
        self.unused.remove(each)
        if each.is_shared:
            each.socket.close()
        else:
            self.remove(each.name)
            release(each.socket)


def _is_at(each: NamedSocket, address: HostPort) -> bool:
    host, port = each.socket.getsockname()[:2]
    if port != address.port:
        return False
    with suppress(OSError):
        for *_, configured in socket.getaddrinfo(address.host, port, type=socket.SOCK_STREAM):
            ours, theirs = ip_address(configured[0]), ip_address(host)
            if ours == theirs:
                return True
            # A socket unit with only a port listens on all addresses of both families.
            if ours.is_unspecified and theirs.is_unspecified and theirs.version == 6:
                return each.is_shared or accepts_ipv4(each.socket)
    return False
