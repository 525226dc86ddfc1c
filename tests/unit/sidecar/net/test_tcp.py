"""Keepalive, resets, and peers that have left."""

import errno
import select
import socket
import sys
from unittest.mock import Mock

import pytest

from tests.support.waiting import PATIENCE_S, until
from tests.unit.sidecar.net.tcp_pair import connected, transport_of
from tidegate.sidecar.net.tcp import enable_keepalive, has_left, reset


@pytest.mark.row("6.5")
def test_accepted_connections_inherit_tcp_keepalive() -> None:
    with socket.create_server(("127.0.0.1", 0)) as listening:
        enable_keepalive(listening)
        with socket.create_connection(listening.getsockname()):
            accepted, _ = listening.accept()
            with accepted:
                assert accepted.getsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE) == 1
                idle = socket.TCP_KEEPALIVE if sys.platform == "darwin" else socket.TCP_KEEPIDLE
                assert accepted.getsockopt(socket.IPPROTO_TCP, idle) == 60


def test_a_connection_that_macos_has_seen_reset_is_still_closed():
    transport = Mock()
    connection = transport.get_extra_info.return_value
    connection.setsockopt.side_effect = OSError(errno.EINVAL, "Invalid argument")
    enable_keepalive(connection)
    reset(transport)
    transport.abort.assert_called_once()


def test_a_peer_that_has_disappeared_is_given_up_after_two_minutes():
    idle = socket.TCP_KEEPALIVE if sys.platform == "darwin" else socket.TCP_KEEPIDLE
    with socket.socket() as connection:
        enable_keepalive(connection)
        idle_s, interval_s, probes = (
            connection.getsockopt(socket.IPPROTO_TCP, each) for each in (idle, socket.TCP_KEEPINTVL, socket.TCP_KEEPCNT)
        )
    assert idle_s + probes * interval_s == 120


def test_another_failure_to_set_an_option_is_not_hidden():
    with socket.socket() as closed:
        pass
    with pytest.raises(OSError, match="Bad file descriptor"):
        enable_keepalive(closed)


async def test_a_peer_has_left_once_it_has_closed_even_if_its_data_is_unread():
    with connected() as (ours, theirs):
        theirs.send(b"unread")
        assert select.select([ours], [], [], PATIENCE_S)[0]
        assert not has_left(transport_of(ours))
        theirs.close()
        await until(lambda: has_left(transport_of(ours)))
    assert not has_left(transport_of(ours)), "our own close is not the peer's"
    assert not has_left(transport_of(None))


def test_the_peer_sees_a_reset():
    with connected() as (ours, theirs):
        reset(transport_of(ours, abort=ours.close))
        with pytest.raises(ConnectionResetError):
            theirs.recv(1)
