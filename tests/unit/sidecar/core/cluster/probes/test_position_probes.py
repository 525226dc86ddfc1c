"""When brokers are probed for their positions."""

from itertools import pairwise

import pytest

from tidegate.sidecar.core.cluster.ids import NodeId, Seq
from tidegate.sidecar.core.cluster.probes.position_probes import PositionProbes
from tidegate.sidecar.core.cluster.probes.settings import ProbeSettings

PROBE_SETTINGS = ProbeSettings(idle_interval_ms=1000, min_interval_ms=2, timeout_ms=500)
ONE, TWO = NodeId(1), NodeId(2)


def test_a_new_connection_is_probed_at_once() -> None:
    probes = PositionProbes(PROBE_SETTINGS)
    probes.opened(ONE)
    assert probes.due(0, Seq(1)) == [ONE]
    assert probes.due(5, Seq(2)) == [], "one is under way"
    assert probes.answered(ONE, Seq(1))
    assert probes.wakeup_ms() == 1000
    assert probes.due(999, Seq(3)) == []
    assert probes.due(1000, Seq(4)) == [ONE]


def test_while_a_read_waits_probes_follow_each_other() -> None:
    probes = PositionProbes(PROBE_SETTINGS)
    probes.opened(ONE)
    probes.want(frozenset({ONE}))
    probes.due(0, Seq(1))
    assert probes.due(10, Seq(2)) == []
    probes.answered(ONE, Seq(1))
    assert probes.due(10, Seq(3)) == [ONE]
    probes.answered(ONE, Seq(3))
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
            probes.answered(ONE, seq)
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
        probes.answered(node_id, Seq(1))
    assert probes.wakeup_ms() == 20
    probes.want(frozenset(nodes[:3]))
    assert probes.due(2, Seq(2)) == nodes[:3]


def test_a_response_to_an_earlier_probe_is_ignored() -> None:
    probes = PositionProbes(PROBE_SETTINGS)
    assert not probes.answered(ONE, Seq(1))
    probes.opened(ONE)
    probes.due(0, Seq(1))
    assert not probes.answered(ONE, Seq(2))
    probes.closed(ONE)
    probes.opened(ONE)
    assert not probes.answered(ONE, Seq(1)), "it was asked on the former connection"


def test_a_broker_that_does_not_respond_is_overdue() -> None:
    probes = PositionProbes(PROBE_SETTINGS)
    probes.opened(ONE)
    probes.due(0, Seq(1))
    assert probes.wakeup_ms() == 500
    assert probes.overdue(499) == []
    assert probes.overdue(500) == [ONE]
    probes.closed(ONE)
    assert probes.overdue(500) == []
    assert probes.wakeup_ms() == float("inf")


def test_the_last_of_many_awaited_brokers_is_probed_at_full_pace_at_once() -> None:
    probes, node_ids = PositionProbes(PROBE_SETTINGS), [NodeId(n) for n in range(1, 31)]
    for node_id in node_ids:
        probes.opened(node_id)
    probes.want(frozenset(node_ids))
    for node_id in probes.due(0, Seq(1)):
        probes.answered(node_id, Seq(1))
    assert probes.wakeup_ms() == 20
    probes.want(frozenset({TWO}))
    assert probes.wakeup_ms() == 2
    assert probes.due(20, Seq(2)) == [TWO]
