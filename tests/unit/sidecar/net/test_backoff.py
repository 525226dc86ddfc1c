"""Closes are delayed the longer the more often a broker has failed, and connections use TCP keepalive."""

import errno
import socket
import sys
from unittest.mock import Mock

import pytest

from tidegate.sidecar.net.backoff import BACKOFF_S_MAX, BACKOFF_S_MIN, REMEMBERED_MAX, Backoff, enable_keepalive, reset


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
