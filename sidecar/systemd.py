"""systemd's protocols: readiness (sd_notify(3)), and listening sockets that a process inherits (sd_listen_fds(3)).

An upgrade passes sockets in the same way, with or without systemd. The messages do nothing without it.
"""

import array
import contextlib
import fcntl
import logging
import os
import socket
from collections.abc import Sequence
from typing import Final

from tidegate.sidecar.net.clients.sockets import NamedSocket

log = logging.getLogger("tidegate.app")

START_TIMEOUT_S: Final = 10.0
"""How long units that are ordered after the sidecar wait for Kafka: without a sidecar, they would start as well."""
_FIRST_DESCRIPTOR: Final = 3
_DESCRIPTORS_MAX: Final = 65_536


def notify_started(status: str) -> None:
    """Reports the start, with one line for `systemctl status`."""
    _notify(f"READY=1\nSTATUS={status}")


def notify_status(status: str) -> None:
    """Replaces the line for `systemctl status`."""
    _notify(f"STATUS={status}")


def is_listening() -> bool:
    """Returns whether a service manager has asked for messages."""
    return bool(os.environ.get("NOTIFY_SOCKET"))


def store(each: NamedSocket) -> None:
    """Lets systemd keep a copy of a socket for the next process, if the unit has a `FileDescriptorStoreMax`."""
    # Otherwise systemd would close a socket as soon as it refuses connections.
    _notify(f"FDSTORE=1\nFDPOLL=0\nFDNAME={each.name}", each.socket.fileno())


def remove(name: str) -> None:
    """Lets systemd close its copies of the sockets with this name."""
    _notify(f"FDSTOREREMOVE=1\nFDNAME={name}")


def _notify(message: str, *descriptors: int) -> None:
    if address := os.environ.get("NOTIFY_SOCKET"):
        rights = [(socket.SOL_SOCKET, socket.SCM_RIGHTS, array.array("i", descriptors))] if descriptors else []
        # Containers inherit the variable without the socket.
        with contextlib.suppress(OSError), socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as notify:
            notify.settimeout(1)
            notify.sendmsg([message.encode()], rights, 0, f"\0{address[1:]}" if address[0] == "@" else address)


def inherited_sockets() -> list[NamedSocket]:
    """Returns the TCP sockets that were passed to this process, and hides them from the programs that it starts."""
    pid, count, names = (os.environ.pop(name, "") for name in ("LISTEN_PID", "LISTEN_FDS", "LISTEN_FDNAMES"))
    if pid != str(os.getpid()) or not count.isdecimal():
        return []
    found, given = [], dict(enumerate(names.split(":")))
    for index in range(min(int(count), _DESCRIPTORS_MAX)):
        if (inherited := _tcp_socket(_FIRST_DESCRIPTOR + index)) is None:
            log.warning("descriptor %d from systemd is ignored: it is no TCP socket", _FIRST_DESCRIPTOR + index)
        else:
            found.append(NamedSocket(given.get(index) or "unknown", inherited))
    return found


def _tcp_socket(descriptor: int) -> socket.socket | None:
    try:
        found = socket.socket(fileno=descriptor)
    except OSError:
        return None
    if found.family not in (socket.AF_INET, socket.AF_INET6) or found.type != socket.SOCK_STREAM:
        found.detach()
        return None
    found.set_inheritable(False)
    return found


def pass_on(sockets: Sequence[NamedSocket]) -> dict[str, str]:
    """Moves sockets to the descriptors from 3 on, in the place of what is there; only an exec may follow.

    Returns:
        The environment variables that describe them.
    """
    end = _FIRST_DESCRIPTOR + len(sockets)
    copies = [fcntl.fcntl(each.socket, fcntl.F_DUPFD_CLOEXEC, end) for each in sockets]
    for descriptor, copy in enumerate(copies, _FIRST_DESCRIPTOR):
        os.dup2(copy, descriptor)
    names = ":".join(each.name for each in sockets)
    return {"LISTEN_PID": str(os.getpid()), "LISTEN_FDS": str(len(sockets)), "LISTEN_FDNAMES": names}
