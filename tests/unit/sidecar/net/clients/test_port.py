"""A port queues as many connections as the system allows: the acceptor takes a few at a time."""

import socket
import struct
import sys
from pathlib import Path
from unittest.mock import Mock

import pytest

from tidegate.config.values import HostPort
from tidegate.sidecar.net.clients.port import Port

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="only Linux reports the backlog of a socket")


def backlog_of(bound):
    """Of a listening socket, ``tcpi_sacked`` is the backlog."""
    return struct.unpack_from("I", bound.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, 32), 28)[0]


@pytest.mark.parametrize("origin", ["new", "a predecessor", "a socket unit"])
def test_the_backlog_is_the_longest_possible_unless_a_socket_unit_has_set_it(origin):
    inherited = None if origin == "new" else socket.create_server(("127.0.0.1", 0), backlog=7)
    port = Port(Mock(), HostPort("127.0.0.1", 0), Mock(), inherited, is_shared=origin == "a socket unit")
    longest = min(int(Path("/proc/sys/net/core/somaxconn").read_text()), 65_535)
    with port.socket:
        assert backlog_of(port.socket) == (7 if origin == "a socket unit" else longest)
