"""Exponential backoff."""

import pytest

from tidegate.sidecar.net.backoff import (
    BACKOFF_S_MAX,
    BACKOFF_S_MIN,
    LOGIN_BACKOFF_FACTOR,
    LOGIN_BACKOFF_S_MAX,
    REMEMBERED_MAX,
    Backoff,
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
