"""When brokers are probed for their positions."""

from dataclasses import replace
from itertools import pairwise

import pytest

from tidegate.sidecar.core.cluster.ids import NodeId, Seq
from tidegate.sidecar.core.cluster.probes.late_probes import Step
from tidegate.sidecar.core.cluster.probes.position_probes import PositionProbes
from tidegate.sidecar.core.cluster.probes.settings import ProbeSettings

PROBE_SETTINGS = ProbeSettings(idle_interval_ms=1000, min_interval_ms=2, timeout_ms=500)
ONE, TWO = NodeId(1), NodeId(2)
COMPARE, CHECK, RESET = Step.COMPARE, Step.CHECK, Step.RESET


def test_a_new_connection_is_probed_at_once() -> None:
    probes = PositionProbes(PROBE_SETTINGS)
    probes.opened(ONE)
    assert probes.due(0, Seq(1)) == [ONE]
    assert probes.due(5, Seq(2)) == [], "one is under way"
    assert probes.answered(ONE, Seq(1), 5)
    assert probes.wakeup_ms() == 1000
    assert probes.due(999, Seq(3)) == []
    assert probes.due(1000, Seq(4)) == [ONE]


def test_while_a_read_waits_probes_follow_each_other() -> None:
    probes = PositionProbes(PROBE_SETTINGS)
    probes.opened(ONE)
    probes.want(frozenset({ONE}))
    probes.due(0, Seq(1))
    assert probes.due(10, Seq(2)) == []
    probes.answered(ONE, Seq(1), 10)
    assert probes.due(10, Seq(3)) == [ONE]
    probes.answered(ONE, Seq(3), 10)
    assert probes.due(11, Seq(4)) == [], "they keep their distance"
    assert probes.due(12, Seq(5)) == [ONE]


def test_a_broker_that_stays_behind_is_probed_less_often() -> None:
    probes = PositionProbes(PROBE_SETTINGS)
    sent: list[float] = []
    probes.opened(ONE)
    probes.want(frozenset({ONE}))

    def probe_until(end_ms: float) -> None:
        while (now_ms := max(probes.wakeup_ms(), 0.0)) < end_ms:
            seq = Seq(len(sent) + 1)
            assert probes.due(now_ms, seq) == [ONE]
            probes.answered(ONE, seq, now_ms)
            sent.append(now_ms)

    probe_until(3000)
    pauses = [after - before for before, after in pairwise(sent)]
    assert pauses[:20] == [2] * 20, "most are not late"
    assert all(pause <= max(2, 0.051 * at_ms) for pause, at_ms in zip(pauses, sent, strict=False))
    assert pauses[-1] == 50
    probes.moved(ONE)
    moved = len(sent)
    probe_until(3100)
    assert sent[moved + 1] - sent[moved] == pytest.approx(2)


def test_many_brokers_are_probed_less_often_each() -> None:
    probes = PositionProbes(PROBE_SETTINGS)
    nodes = [NodeId(number) for number in range(30)]
    for node_id in nodes:
        probes.opened(node_id)
    probes.want(frozenset(nodes))
    probes.due(0, Seq(1))
    for node_id in nodes:
        probes.answered(node_id, Seq(1), 0)
    assert probes.wakeup_ms() == 20
    probes.want(frozenset(nodes[:3]))
    assert probes.due(2, Seq(2)) == nodes[:3]


def test_a_response_to_an_earlier_probe_is_ignored() -> None:
    probes = PositionProbes(PROBE_SETTINGS)
    assert not probes.answered(ONE, Seq(1), 0)
    probes.opened(ONE)
    probes.due(0, Seq(1))
    assert not probes.answered(ONE, Seq(2), 0)
    probes.closed(ONE)
    probes.opened(ONE)
    assert not probes.answered(ONE, Seq(1), 0), "it was asked on the former connection"


def test_a_broker_that_does_not_respond_is_overdue() -> None:
    probes = PositionProbes(PROBE_SETTINGS)
    probes.opened(ONE)
    probes.due(0, Seq(1))
    assert steps_until(probes, 20_000) == [(250, ONE, COMPARE), (500, ONE, CHECK), (10_000, ONE, RESET)]
    assert probes.wakeup_ms() == float("inf")


def test_the_last_of_many_awaited_brokers_is_probed_at_full_pace_at_once() -> None:
    probes, node_ids = PositionProbes(PROBE_SETTINGS), [NodeId(n) for n in range(1, 31)]
    for node_id in node_ids:
        probes.opened(node_id)
    probes.want(frozenset(node_ids))
    for node_id in probes.due(0, Seq(1)):
        probes.answered(node_id, Seq(1), 0)
    assert probes.wakeup_ms() == 20
    probes.want(frozenset({TWO}))
    assert probes.wakeup_ms() == 2
    assert probes.due(20, Seq(2)) == [TWO]


def answer_due(probes, now_ms):
    """All brokers that are due respond at once. The number of the probe, and so the idle interval, stays the same."""
    for node_id in probes.due(now_ms, Seq(1)):
        probes.answered(node_id, Seq(1), now_ms)


def probed_at_0(*node_ids, **settings):
    probes = PositionProbes(replace(PROBE_SETTINGS, **settings))
    for node_id in node_ids:
        probes.opened(node_id)
    answer_due(probes, 0)
    return probes


def steps_until(probes, end_ms):
    """Returns the steps for late probes with their times; no probe is sent or answered meanwhile."""
    steps = []
    for now_ms in range(0, end_ms + 1, 50):
        for node_id, step in probes.late_steps(now_ms):
            steps.append((now_ms, node_id, step))
            if step is RESET:
                probes.closed(node_id)
    return steps


@pytest.mark.parametrize(("round_trip_ms", "timeout_ms"), [(150, 500), (200, 600), (4000, 10_000)])
def test_timeout_is_at_least_three_response_times(round_trip_ms, timeout_ms):
    probes = PositionProbes(PROBE_SETTINGS)
    probes.opened(ONE, round_trip_ms)
    probes.due(0, Seq(1))
    assert probes.wakeup_ms() == timeout_ms / 2
    probes.answered(ONE, Seq(1), 1)
    probes.due(1000, Seq(2))
    assert probes.wakeup_ms() == 1250, "a quick response restores the configured timeout"


def test_two_slow_responses_mean_that_a_broker_stays_slow():
    probes = probed_at_0(ONE)
    found = []
    for sent_ms, took_ms in ((1000, 501), (2000, 501), (3000, 500)):
        probes.due(sent_ms, Seq(2))
        probes.answered(ONE, Seq(2), sent_ms + took_ms)
        found.append(probes.stays_slow(ONE))
    assert found == [False, True, False]


def test_comparison_probes_the_two_quickest_brokers():
    probes = PositionProbes(PROBE_SETTINGS)
    for node_id in (1, 2, 3, 4):
        probes.opened(node_id)
    probes.due(0, Seq(1))
    for node_id in (4, 3, 2):
        probes.answered(node_id, Seq(1), 10 - node_id)
    assert probes.late_steps(250) == [(1, COMPARE)]
    probes.compare(250)
    assert probes.due(250, Seq(2)) == [3, 4]


def test_a_muted_broker_is_not_probed_earlier_because_a_request_waits():
    probes = probed_at_0(ONE)
    probes.mute(ONE, 300)
    probes.want(frozenset({ONE}))
    assert probes.wakeup_ms() == 300


def test_an_awaited_broker_is_probed_less_often_as_soon_as_many_others_are_awaited():
    probes = probed_at_0(ONE)
    for count, wakeup_ms in ((1, 2), (30, 20)):
        probes.want(frozenset(range(1, count + 1)))
        assert probes.wakeup_ms() == wakeup_ms


def test_a_broker_without_a_probe_connection_is_not_probed_for_any_reason():
    probes = PositionProbes(PROBE_SETTINGS)
    probes.request(ONE)
    probes.advance(ONE, 0)
    probes.position_reported(ONE, 0)
    assert probes.wakeup_ms() == float("inf")


def test_a_position_in_a_response_counts_as_a_probe_unless_one_is_in_flight():
    probes = probed_at_0(ONE)
    for sent_ms in (100, 50):
        probes.position_reported(ONE, sent_ms)
    assert probes.wakeup_ms() == 1100
    probes.want(frozenset({ONE}))
    assert probes.wakeup_ms() == 102
    probes.due(102, Seq(2))
    probes.position_reported(ONE, 200)
    assert probes.wakeup_ms() == 102 + 250


def test_each_probe_times_out_at_its_own_time():
    probes = PositionProbes(PROBE_SETTINGS)
    for node_id in (1, 2, 3):
        probes.opened(node_id)
        probes.due(100 * node_id, Seq(node_id))
    for node_id in (1, 2, 3):
        assert probes.late_steps(100 * node_id + 250) == [(node_id, COMPARE)]
        probes.closed(node_id)


def test_a_probe_that_is_brought_forward_replaces_the_next_idle_one():
    probes = probed_at_0(ONE, idle_interval_ms=None)
    idle_ms = probes.wakeup_ms()
    probes.advance(ONE, 0)
    assert probes.wakeup_ms() == 1000
    answer_due(probes, 1000)
    assert probes.wakeup_ms() == 2 * idle_ms


@pytest.mark.parametrize(("interval_ms", "is_requested"), [(None, True), (5000, False)])
def test_it_replaces_none_if_it_was_due_anyway_or_the_interval_is_configured(interval_ms, is_requested):
    probes = probed_at_0(ONE, idle_interval_ms=interval_ms)
    idle_ms = probes.wakeup_ms()
    probes.advance(ONE, 0)
    if is_requested:
        probes.request(ONE)
    answer_due(probes, 1000)
    assert probes.wakeup_ms() == 1000 + idle_ms


@pytest.mark.parametrize(("now_ms", "wakeup_ms"), [(9999, 50_000), (10_000, 1000)])
def test_an_idle_probe_is_brought_forward_by_40_seconds_at_most(now_ms, wakeup_ms):
    probes = probed_at_0(ONE, idle_interval_ms=50_000)
    probes.advance(ONE, now_ms)
    assert probes.wakeup_ms() == wakeup_ms
