"""Each part of a request's latency is counted once, in seconds."""

from types import SimpleNamespace

import pytest

from tidegate.codec.api_keys import ApiKey
from tidegate.sidecar.core.exchanges.actions import Outcome, Released
from tidegate.sidecar.core.exchanges.exchange import Exchange
from tidegate.sidecar.core.messages.disposition import plain_request
from tidegate.sidecar.net.admin.counters import Counters
from tidegate.sidecar.net.admin.timings import Timings, note_queued

KEY = ApiKey.CREATE_TOPICS


def observed(histogram):
    return sum(histogram.counts), round(histogram.total, 6)


@pytest.mark.parametrize(("is_next", "in_line_s", "own_s"), [(True, 0.02, 0.004), (False, 0.024, 0)])
def test_the_parts_of_a_held_write(is_next, in_line_s, own_s):
    counters = Counters()
    timings = Timings(counters)
    exchange = Exchange(SimpleNamespace(is_next=lambda _: is_next), plain_request(KEY, 0), 0, 1, 1000)
    note_queued(exchange, 1020)
    timings.upstream(exchange, 300)
    timings.response_received(exchange, 1320)
    timings.released(Released(exchange, "write barrier", Outcome.PROVEN, 500, 100))
    timings.delivered(exchange, 1824)
    assert counters.holds == {(KEY, "write barrier", "proven"): 1}
    assert observed(counters.late_broker_seconds) == (1, 0.1)
    parts = {"request": 0.824, "upstream": 0.3, "held": 0.5, "head_of_line": in_line_s, "sidecar": own_s}
    for part, seconds in parts.items():
        assert observed(getattr(counters, f"{part}_seconds")[KEY]) == (1, seconds), part


def test_time_that_a_request_was_held_is_not_time_in_line():
    exchange = Exchange(None, plain_request(KEY, 0), 0, 1, 1000)
    Timings(Counters()).released(Released(exchange, "new session", Outcome.PROVEN, 300, 0))
    note_queued(exchange, 1320)
    assert exchange.queued_ms == 20


@pytest.mark.parametrize(("queued_ms", "count"), [(1e-9, 0), (0.1, 1)])
def test_a_fraction_of_a_millisecond_in_line_counts_and_a_rounding_error_does_not(queued_ms, count):
    counters, exchange = Counters(), Exchange(None, plain_request(KEY, 0), 0, 1, 1000)
    note_queued(exchange, 1000 + queued_ms)
    Timings(counters).delivered(exchange, 1001)
    assert sum(counters.head_of_line_seconds[KEY].counts) == count
