"""One host cannot take all connections."""

import pytest

from tidegate.sidecar.net.clients.connection_limit import refusal


@pytest.mark.parametrize(
    ("total", "of_host", "why"),
    [(100, 90, ""), (101, 1, "limits.connections (100) is reached"), (91, 91, "its host has 90 connections")],
)
def test_a_connection_is_refused_above_the_limit_or_above_nine_tenths_of_it_from_one_host(total, of_host, why):
    assert refusal(100, total, of_host).partition(",")[0] == why
