"""A port accepts, queues, drops or refuses connections; it queues as many as the system allows."""

import select
import socket
import struct
import sys
from itertools import product
from pathlib import Path
from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from tests.support.kafka.ports import free_ports
from tests.support.waiting import PATIENCE_S
from tidegate.config.values import HostPort
from tidegate.sidecar.net.brokers.probes.reachability import PortState
from tidegate.sidecar.net.clients import port as module
from tidegate.sidecar.net.clients.port import Port, release

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="only Linux reports the backlog of a socket")

ACCEPTS, QUEUES, DROPS, REFUSES = PortState.ACCEPTS, PortState.QUEUES, PortState.DROPS, PortState.REFUSES


class Acceptor(dict):
    """The sockets whose connections are accepted, with the arguments for that."""

    def listen(self, bound, *arguments):
        self[bound] = arguments

    def stop(self, bound):
        self.pop(bound, None)


@pytest.fixture
def acceptor():
    return Acceptor()


@pytest.fixture
def address():
    return HostPort("127.0.0.1", *free_ports(1))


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


def listens(bound):
    return bool(bound.getsockopt(socket.SOL_SOCKET, socket.SO_ACCEPTCONN))


def is_free(address):
    try:
        socket.create_server((address.host, address.port)).close()
    except OSError:
        return False
    return True


def observed(port, acceptor):
    """Returns the state that a client would meet."""
    if port.socket is None or not listens(port.socket):
        assert not acceptor
        return REFUSES
    if not backlog_of(port.socket):
        assert not acceptor
        assert select.select([port.socket], [], [], PATIENCE_S)[0], "the queue is full"
        return DROPS
    return ACCEPTS if port.socket in acceptor else QUEUES


def test_each_state_can_follow_each_other_and_no_other_process_gets_the_address(acceptor, address):
    port = Port(acceptor, address, "factory", must_wait="must_wait")
    assert port.state is observed(port, acceptor) is QUEUES
    for states in product(PortState, repeat=2):
        for state in states:
            port.enter(state)
            assert port.state is observed(port, acceptor) is state
            assert not is_free(address)
    port.enter(ACCEPTS)
    assert list(acceptor.values()) == [("factory", "must_wait")]
    bound = port.socket
    port.close()
    port.close()
    assert (port.socket, bound.fileno(), acceptor) == (None, -1, {})


@pytest.mark.parametrize("state", [DROPS, REFUSES])
def test_the_socket_of_a_socket_unit_neither_drops_nor_refuses(acceptor, address, state):
    with socket.create_server((address.host, address.port)) as inherited:
        port = Port(acceptor, address, None, inherited, is_shared=True)
        port.enter(state)
        assert port.state is observed(port, acceptor) is ACCEPTS


@pytest.mark.parametrize("is_inherited", [False, True])
def test_a_port_never_blocks_and_its_connections_notice_a_lost_peer(acceptor, address, is_inherited):
    inherited = socket.create_server((address.host, address.port)) if is_inherited else None
    with Port(acceptor, address, None, inherited).socket as bound:
        assert bound.getsockname() == (address.host, address.port)
        assert not bound.getblocking()
        assert bound.getsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE)
        assert bound.getsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR), "connections of the last run may linger"


def test_a_port_that_refused_at_the_predecessor_still_does(acceptor, address):
    former = Port(acceptor, address, None)
    former.enter(REFUSES)
    with former.socket:
        port = Port(acceptor, address, None, former.socket)
        assert port.state is observed(port, acceptor) is REFUSES
        port.enter(ACCEPTS)
        assert observed(port, acceptor) is ACCEPTS


@pytest.mark.parametrize("state", [QUEUES, REFUSES])
def test_a_released_address_is_free_although_systemd_has_a_copy_of_its_socket(acceptor, address, state):
    port = Port(acceptor, address, None)
    port.enter(state)
    with port.socket.dup():
        release(port.socket)
        assert is_free(address)


def test_the_socket_of_a_port_that_is_taken_is_closed_at_once(acceptor, address, monkeypatch):
    made, make = [], socket.socket
    with socket.create_server((address.host, address.port)):
        monkeypatch.setattr(socket, "socket", lambda family: made.append(make(family)) or made[-1])
        with pytest.raises(OSError, match="Address already in use"):
            Port(acceptor, address, None)
    assert [bound.fileno() for bound in made] == [-1]


def test_on_other_systems_a_port_never_drops_and_refuses_by_giving_its_address_up(acceptor, address, monkeypatch):
    monkeypatch.setattr(module, "sys", SimpleNamespace(platform="darwin"))
    port = Port(acceptor, address, None)
    port.enter(DROPS)
    assert port.state is observed(port, acceptor) is ACCEPTS
    port.enter(REFUSES)
    with socket.create_server((address.host, address.port)), pytest.raises(OSError, match="Address already in use"):
        port.enter(ACCEPTS)
    assert port.state is observed(port, acceptor) is REFUSES
    port.enter(ACCEPTS)
    assert observed(port, acceptor) is ACCEPTS
    port.close()


def test_a_port_that_stays_in_its_state_does_not_end_a_pause_of_its_acceptor(address):
    acceptor = Mock()
    port = Port(acceptor, address, None)
    with port.socket:
        port.enter(ACCEPTS)
        port.enter(ACCEPTS)
    assert acceptor.listen.call_count == 1
