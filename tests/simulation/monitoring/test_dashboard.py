"""The dashboard's panels show what happened, and have no value for what is unknown."""

import pytest

from tests.simulation.monitoring.incidents import LATE_UNTIL, metrics_of, scrapes_of
from tests.simulation.monitoring.prometheus import evaluate
from tests.support.monitoring import STARTED, queries

pytestmark = [pytest.mark.slow, pytest.mark.no_cover, pytest.mark.xdist_group("monitoring")]

HELD = "Held writes that a broker lacked"


def panel(title, metrics, query=0, **labels):
    """Returns by minute the value of the series with these labels, or None. The dashboard's range is five minutes."""
    results = evaluate(queries(title)[query], metrics)
    return {
        minute: next((value for found, value in samples if labels.items() <= found.items()), None)
        for minute, samples in results.items()
    }


def during(values, since, until):
    return {value for minute, value in values.items() if since <= minute <= until}


@pytest.mark.ci
def test_writes_before_first_scrape():
    metrics = metrics_of("writes-at-start")
    held = panel(HELD, metrics)
    wait_s = panel("Average wait of held writes", metrics)
    assert during(held, 0, 4.5) == {5}
    assert wait_s[0.5] == pytest.approx(0.5, abs=0.1)
    assert held[6] == 0
    assert wait_s[6] is None


def test_job_with_one_scrape():
    assert panel(HELD, metrics_of("writes-at-start")[:1] + [{}] * 5)[3] == 5


def test_new_prometheus_omits_old_writes():
    assert panel(HELD, [scrape | {STARTED: -3600} for scrape in metrics_of("writes-at-start")])[3] == 0


def test_given_up_broker():
    metrics = metrics_of("given-up")
    for title, usual, given_up in (
        ("Weakest guarantee", 1, 0.75),
        ("Brokers that writes skip", 0, 1),
        ("Brokers that writes skip, or that are fenced", None, 1),
    ):
        values = panel(title, metrics)
        assert during(values, 3.5, 12) == {given_up}
        assert during(values, 0, 3) == during(values, 14, 20) == {usual}


def test_fenced_broker():
    fenced = panel("Fenced brokers", metrics_of("fenced"))
    assert during(fenced, 5, 12) == {1}
    assert during(fenced, 0, 2) == during(fenced, 14.5, 20) == {0}
    assert panel("Brokers that writes skip, or that are fenced", metrics_of("fenced"), 1, node_id="3")[10] == 1


def test_stopped_broker_of_kafka_3():
    metrics = metrics_of("down-3.9")
    assert during(panel("Brokers that respond", metrics, node_id="3"), 3, 12) == {0}
    assert during(panel("Metadata lag in seconds", metrics, node_id="3"), 3, 12) == {None}
    assert during(panel("Fenced brokers", metrics), 0, 18) == {None}


@pytest.mark.parametrize(
    ("title", "truth"),
    [("Delay behind the fastest broker", 2), ("Metadata lag in seconds", 2), ("Metadata lag in records", 4)],
)
def test_late_broker(title, truth):
    values = panel(title, metrics_of("late-2s"), node_id="3")
    assert all(truth / 2 <= value <= truth * 2 for value in during(values, 8, LATE_UNTIL))
    assert all(value is None or value < 0.1 for value in during(values, LATE_UNTIL + 2, 30))


@pytest.mark.parametrize("title", ["Metadata lag in seconds", "Metadata lag in records"])
def test_lag_without_head_is_relative(title):
    absolute, relative = (panel(title, metrics_of("no-controller"), query) for query in (0, 1))
    assert during(absolute, 4, 12) == during(relative, 14, 18) == {None}
    assert during(relative, 4, 12) == during(absolute, 14, 18) == {0}


def test_consistency_states():
    for title in ("Reads stamped (KIP-1243)", "Consistency tokens received"):
        assert panel(title, metrics_of("patched-busy"))[3] > 20
        assert panel(title, metrics_of("writes-at-start"))[3] == 0
    assert panel("Reads refused by brokers (KIP-1243)", metrics_of("patched-busy"), error="STALE_METADATA")[3] == 0


def test_cut_off_node_of_backend():
    metrics = [scrape.backend for scrape in scrapes_of("fenced")]
    assert during(panel("Nodes with a leader", metrics, node_id="3"), 3, 12) == {0}
    assert during(panel("Records that brokers lack", metrics, node_id="3"), 3, 12) == {None}
