"""Which timeouts of writes in a row are taken for a countdown to one deadline."""

from types import SimpleNamespace

import pytest

from tidegate.sidecar.core.routing.writes.write_series import WriteSeries


def let_go(writes):
    """Returns the timeouts of the writes that are not held; each write is its timeout, and the ms until the next."""
    turn = SimpleNamespace(now_ms=0.0, add=lambda action: None)
    series, found = WriteSeries(turn), []
    # The first one has waited for longer than any timeout here.
    for timeout_ms, waited_ms in [(0, 30_000), *writes]:
        request = SimpleNamespace(client_id="job", timeout_ms=timeout_ms)
        exchange = SimpleNamespace(request=request, arrived_ms=turn.now_ms)
        if series.runs_out_of_time(exchange):
            found.append(timeout_ms)
        turn.now_ms += waited_ms
        series.released(exchange, exchange.arrived_ms)
    return found


@pytest.mark.parametrize(
    "writes",
    [[(5000, 2500), (2500, 2500)] * 5, [(7500, 2500), (5000, 2500), (2500, 2500)] * 5, [(5000, 20)] * 10],
    ids=["two, as kafka-go mixes them", "three", "one, in quick succession"],
)
def test_fixed_timeouts_are_no_countdown(writes):
    assert let_go(writes) == []


def test_countdown_is_believed_from_the_third_fall():
    assert let_go([(timeout_ms, 1000) for timeout_ms in range(9000, 4000, -1000)]) == [6000, 5000]


@pytest.mark.parametrize("passed_ms", [300, 3000])
def test_timeouts_must_fall_by_the_time_that_passed(passed_ms):
    assert let_go([(timeout_ms, passed_ms) for timeout_ms in range(9000, 4000, -1000)]) == []


def test_falls_must_be_in_a_row():
    assert let_go([(timeout_ms, 1000) for timeout_ms in (9000, 8000, 7000, 7000, 6000, 5000, 4000)]) == [4000]


def test_writes_without_a_timeout_do_not_interrupt_a_countdown():
    topics_and_acls = [write for timeout_ms in range(9000, 4000, -1000) for write in ((timeout_ms, 500), (0, 500))]
    assert let_go(topics_and_acls) == [6000, 5000]


def test_countdown_outlasts_the_jitter_of_writes_that_are_no_longer_held():
    held = [(timeout_ms, 1000) for timeout_ms in (9000, 8000, 7000)]
    assert let_go([*held, (6000, 5), (5999, 5), (5960, 5)]) == [6000, 5999, 5960]


@pytest.mark.parametrize(("waited_ms", "is_bulk"), [(9999, False), (10_000, True)])
def test_ten_seconds_of_waiting_make_a_bulk_job(waited_ms, is_bulk):
    series = WriteSeries(SimpleNamespace(now_ms=waited_ms, add=lambda action: None))
    series.released(SimpleNamespace(request=SimpleNamespace(client_id="job", timeout_ms=0), arrived_ms=0), 0)
    assert series._series["job"].is_bulk is is_bulk
