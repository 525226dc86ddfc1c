"""When brokers are probed for their positions, and when for the head."""

from dataclasses import replace
from itertools import pairwise

import pytest

from tests.unit.sidecar.core.conversation import quorum
from tidegate.sidecar.core.cluster.events import HeadFailed, HeadReceived
from tidegate.sidecar.core.cluster.head import HEDGE_MS, Verdict
from tidegate.sidecar.core.cluster.ids import NodeId, Seq
from tidegate.sidecar.core.cluster.probes.head_tracker import RETRY_MS, HeadTracker
from tidegate.sidecar.core.cluster.probes.position_probes import PositionProbes
from tidegate.sidecar.core.cluster.probes.settings import ProbeSettings
from tidegate.sidecar.core.exchanges.turn import Turn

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


class HeadProbes:
    def __init__(self, probe_settings):
        self.turn = Turn()
        self.tracker = HeadTracker(self.turn, probe_settings)

    def due(self, now_ms, seq, live):
        """The broker that is asked at this time, if any."""
        self.turn.begin(now_ms)
        self.turn.seq = seq
        self.tracker.probe(live)
        (via,) = [action.via for action in self.turn.actions] or [None]
        return via

    def answered(self, via, sent):
        return self.tracker.received(HeadReceived(via, sent, quorum(10)), None)


def test_describe_quorum_goes_through_one_broker_at_a_time() -> None:
    probes = HeadProbes(PROBE_SETTINGS)
    assert probes.due(0, Seq(1), []) is None
    assert probes.due(0, Seq(1), [TWO, ONE]) == ONE
    assert probes.due(0, Seq(2), [ONE, TWO]) is None
    assert probes.answered(ONE, Seq(1)) is Verdict.CONFIRMED
    assert probes.answered(ONE, Seq(1)) is None
    assert probes.due(999, Seq(3), [ONE, TWO]) is None
    assert probes.due(1000, Seq(4), [ONE, TWO]) == ONE


def test_sidecars_differ_in_the_broker_that_they_send_describe_quorum_to() -> None:
    chosen = [HeadProbes(replace(PROBE_SETTINGS, start=start)).due(0, Seq(1), [ONE, TWO]) for start in range(4)]
    assert chosen == [ONE, TWO, ONE, TWO]


def test_a_slow_describe_quorum_is_repeated_through_another_broker() -> None:
    probes = HeadProbes(PROBE_SETTINGS)
    probes.due(0, Seq(1), [ONE, TWO])
    assert probes.due(HEDGE_MS, Seq(2), [ONE, TWO]) is None, "nobody waits"
    probes.tracker.want(True)
    assert probes.tracker.wakeup_ms([ONE, TWO]) == HEDGE_MS
    assert probes.due(HEDGE_MS - 1, Seq(2), [ONE, TWO]) is None
    assert probes.due(HEDGE_MS, Seq(3), [ONE, TWO]) == TWO
    assert probes.due(2 * HEDGE_MS, Seq(4), [ONE, TWO]) is None, "nobody is left to ask"
    probes.turn.begin(PROBE_SETTINGS.timeout_ms)
    assert probes.tracker.became_unavailable()
    assert probes.tracker.wakeup_ms([ONE, TWO]) == float("inf")
    assert probes.answered(ONE, Seq(1)) is Verdict.CONFIRMED, "however late"


def test_after_an_unusable_response_another_broker_is_asked_later() -> None:
    probes = HeadProbes(PROBE_SETTINGS)
    probes.tracker.want(True)
    probes.due(0, Seq(1), [ONE, TWO])
    probes.turn.begin(10)
    probes.tracker.failed(HeadFailed(ONE, Seq(1), refused=False))
    assert probes.due(10 + RETRY_MS - 1, Seq(2), [ONE, TWO]) is None
    assert probes.due(10 + RETRY_MS, Seq(3), [ONE, TWO]) == TWO


def test_the_broker_that_relayed_a_write_is_asked_first() -> None:
    probes = HeadProbes(PROBE_SETTINGS)
    probes.tracker.want(True)
    probes.tracker.prefer(TWO, Seq(1))
    assert probes.due(0, Seq(1), [ONE, TWO]) == TWO
    probes.answered(TWO, Seq(1))
    assert probes.due(2, Seq(2), [ONE, TWO]) == ONE


def test_a_lost_connection_ends_its_probe() -> None:
    probes = HeadProbes(PROBE_SETTINGS)
    probes.due(0, Seq(1), [ONE])
    probes.tracker.lost(ONE)
    assert not probes.answered(ONE, Seq(1))
    assert probes.due(1000, Seq(2), [ONE]) == ONE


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
