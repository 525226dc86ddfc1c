"""When the head is requested, and through which broker."""

from dataclasses import replace

from tests.unit.sidecar.core.conversation import quorum
from tidegate.sidecar.core.cluster.events import HeadFailed, HeadReceived
from tidegate.sidecar.core.cluster.head import HEDGE_MS, Verdict
from tidegate.sidecar.core.cluster.ids import NodeId, Seq
from tidegate.sidecar.core.cluster.probes.head_tracker import RETRY_MS, HeadTracker
from tidegate.sidecar.core.cluster.probes.settings import ProbeSettings
from tidegate.sidecar.core.exchanges.turn import Turn

PROBE_SETTINGS = ProbeSettings(idle_interval_ms=1000, min_interval_ms=2, timeout_ms=500)
ONE, TWO = NodeId(1), NodeId(2)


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
