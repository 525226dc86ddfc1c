"""Closes are delayed the longer the more often a broker has failed, and connections use TCP keepalive."""

import errno
import select
import socket
import sys
from unittest.mock import Mock

import pytest

from tests.support.waiting import PATIENCE_S, until
from tests.unit.sidecar.net.tcp_pair import connected, transport_of
from tidegate.sidecar.net.backoff import (
    BACKOFF_S_MAX,
    BACKOFF_S_MIN,
    LOGIN_BACKOFF_FACTOR,
    LOGIN_BACKOFF_S_MAX,
    REMEMBERED_MAX,
    Backoff,
    enable_keepalive,
    has_left,
    reset,
)


@pytest.mark.row("6.4")
def test_the_close_delay_doubles_up_to_a_limit() -> None:
    backoff = Backoff()
    waits = [backoff.failed(1) for _ in range(40)]
    assert waits[:5] == [BACKOFF_S_MIN * factor for factor in (1, 2, 4, 8, 16)]
    assert waits[5:] == [BACKOFF_S_MAX] * 35
    assert backoff.failed(2) == BACKOFF_S_MIN
    backoff.succeeded(1)
    assert backoff.failed(1) == BACKOFF_S_MIN
    backoff.succeeded("nobody")


def test_the_number_of_remembered_failures_is_bounded() -> None:
    backoff = Backoff()
    for key in range(REMEMBERED_MAX + 1):
        backoff.failed(key)
    assert backoff.failed(0) == BACKOFF_S_MIN
    assert backoff.failed(REMEMBERED_MAX) == 2 * BACKOFF_S_MIN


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


def test_a_close_is_delayed_for_a_second_at_most_and_a_rejected_login_for_ten():
    closes, logins = Backoff(), Backoff(LOGIN_BACKOFF_FACTOR)
    assert [closes.failed(1) for _ in range(7)] == [0.05, 0.1, 0.2, 0.4, 0.8, 1, 1]
    assert [logins.failed(1, LOGIN_BACKOFF_S_MAX) for _ in range(5)] == [1.6, 3.2, 6.4, 10, 10]


@pytest.mark.parametrize(("others", "delay_s"), [(999, 0.1), (1000, 0.05)])
def test_the_failures_of_the_last_thousand_keys_are_remembered(others, delay_s):
    backoff = Backoff()
    for key in range(1 + others):
        backoff.failed(key)
    assert backoff.failed(0) == delay_s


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
