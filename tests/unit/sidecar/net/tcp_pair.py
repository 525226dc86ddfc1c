"""Both ends of a TCP connection on loopback."""

import contextlib
import socket
from types import SimpleNamespace


@contextlib.contextmanager
def connected():
    with socket.create_server(("127.0.0.1", 0)) as server, socket.create_connection(server.getsockname()) as ours:
        theirs, _ = server.accept()
        with theirs:
            yield ours, theirs


def transport_of(connection, **methods):
    return SimpleNamespace(get_extra_info={"socket": connection}.get, **methods)
