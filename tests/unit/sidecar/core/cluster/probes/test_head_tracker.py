"""When the head is requested, and through which broker."""

from dataclasses import replace

import pytest

from tests.unit.sidecar.core.conversation import quorum
from tidegate.sidecar.core.cluster.events import HeadFailed, HeadReceived
from tidegate.sidecar.core.cluster.head import HEDGE_MS, Verdict
from tidegate.sidecar.core.cluster.ids import NodeId, Seq
from tidegate.sidecar.core.cluster.probes.head_tracker import RETRY_MS, SUSPECTS, HeadTracker
from tidegate.sidecar.core.cluster.probes.settings import ProbeSettings
from tidegate.sidecar.core.cluster.view import Head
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
    probes.tracker.compare_with(2 * HEDGE_MS)
    probes.turn.begin(PROBE_SETTINGS.timeout_ms)
    assert probes.tracker.update_unavailable()
    assert probes.tracker.wakeup_ms([ONE, TWO]) == PROBE_SETTINGS.election_ms
    probes.turn.begin(PROBE_SETTINGS.election_ms)
    assert probes.tracker.is_outage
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


KNOWN = Head(offset=10, leader_epoch=5, probe_sent=Seq(1))
WOKEN = quorum(10, fetched_ms_ago=0)


class Asking:
    """A tracker whose requests are sent when they are due."""

    def __init__(self, *live, wanted=False, **settings):
        self.live, self.turn, self.sent = live, Turn(), {}
        self.turn.begin(1000)
        self.tracker = HeadTracker(self.turn, ProbeSettings(**{"timeout_ms": 60_000} | settings))
        self.tracker.want(wanted)

    def ask(self):
        """Returns the broker that gets the next request."""
        (via,) = self.ask_all()
        return via

    def ask_all(self):
        """Returns the brokers that are asked next, in one turn."""
        self.turn.begin(max(self.turn.now_ms, self.tracker.wakeup_ms(self.live)))
        self.tracker.probe(self.live)
        self.sent |= {request.via: request.sent for request in self.turn.actions}
        self.sent_ms = self.turn.now_ms
        return [request.via for request in self.turn.actions]

    def wait(self, ms):
        self.turn.begin(self.turn.now_ms + ms)

    def responds(self, via, response=None, *, known=None, took_ms=0, **fields):
        self.wait(took_ms)
        return self.tracker.received(HeadReceived(via, self.sent[via], response or quorum(10), **fields), known)

    def fails(self, via, reason="", *, refused=False, **fields):
        self.wait(0)
        return self.tracker.failed(HeadFailed(via, self.sent[via], refused, reason, **fields))

    @property
    def interval_ms(self):
        return self.tracker.wakeup_ms(self.live) - self.sent_ms


@pytest.mark.parametrize(
    ("response", "interval_ms"),
    [
        ({"took_ms": 200}, 1000),
        ({"took_ms": 450}, 750),
        ({"took_ms": 450, "connect_ms": 100}, 850),
        ({"took_ms": 900}, 500),
    ],
)
def test_a_long_round_trip_shortens_the_interval_by_up_to_half(response, interval_ms):
    asking = Asking(ONE)
    asking.responds(asking.ask(), **response)
    assert asking.interval_ms == interval_ms
    asking.fails(asking.ask())
    assert asking.interval_ms == 1000


@pytest.mark.parametrize(
    ("interval_ms", "needs_lease", "expects"),
    [(None, False, True), (1001, False, True), (1000, False, False), (None, True, False), (1001, True, False)],
)
def test_a_tentative_head_is_expected_only_after_a_pause_of_the_sidecars_own(interval_ms, needs_lease, expects):
    asking = Asking(ONE, idle_interval_ms=interval_ms)
    asking.tracker.needs_lease |= needs_lease
    asking.responds(asking.ask())
    assert not asking.tracker.expects_tentative
    asking.wait(1401)
    assert asking.tracker.expects_tentative is expects


def test_a_new_tracker_idles_unless_it_is_told_otherwise():
    asking = Asking(ONE, idle_interval_ms=5000)
    asking.responds(asking.ask())
    assert asking.interval_ms == 5000
    asking.tracker.is_active = True
    assert asking.interval_ms == 1000


@pytest.mark.parametrize(
    ("needs_lease", "forwarder", "interval_ms"), [(False, ONE, 2), (True, ONE, 20), (False, TWO, 20)]
)
def test_the_head_is_asked_less_often_while_another_tentative_one_would_not_help(needs_lease, forwarder, interval_ms):
    asking = Asking(ONE, wanted=True, idle_interval_ms=5000)
    asking.tracker.needs_lease = needs_lease
    asking.tracker.prefer(forwarder, asking.turn.seq)
    assert asking.responds(asking.ask(), WOKEN, known=KNOWN) is Verdict.TENTATIVE
    assert asking.interval_ms == interval_ms


def test_a_confirmed_head_includes_the_writes_through_any_broker():
    asking = Asking(ONE)
    asking.tracker.prefer(TWO, asking.turn.seq)
    assert list(asking.tracker.tentative.forwarders) == [TWO]
    asking.responds(asking.ask())
    assert not asking.tracker.tentative.forwarders


def test_after_each_response_that_does_not_count_the_next_broker_is_asked_20_ms_later():
    asking, asked = Asking(1, 2, 3, wanted=True), []
    for _ in range(4):
        asked.append(via := asking.ask())
        asking.tracker.prefer(via, asking.turn.seq)
        asking.responds(via, quorum(10, fetched_ms_ago=2000))
        assert (asking.interval_ms, asking.tracker.problem) == (20, Verdict.NO_LEASE.value)
    assert asked == [1, 2, 3, 1]


@pytest.mark.parametrize(
    ("reason", "shown"),
    [("NOT_CONTROLLER", f"NOT_CONTROLLER; the broker responds, so {SUSPECTS}"), ("", "no response")],
)
def test_a_failure_names_the_broker_and_the_reason(reason, shown):
    asking = Asking(TWO)
    assert not asking.fails(asking.ask(), reason)
    assert asking.tracker.problem == f"DescribeQuorum through broker 2 failed: {shown}"


def test_the_head_is_overdue_after_200_ms_and_unavailable_from_the_timeout_until_a_response():
    asking = Asking(ONE, timeout_ms=1000)
    tracker, states = asking.tracker, []
    assert not tracker.update_unavailable()
    asking.ask()
    tracker.compare_with(asking.turn.now_ms)
    for ms in (199, 1, 799, 1, 1):
        asking.wait(ms)
        states.append((tracker.is_overdue, tracker.update_unavailable()))
    assert states == [(False, False), (True, False), (True, False), (True, True), (True, False)]
    assert tracker.unavailable
    assert tracker.problem.startswith("the brokers respond, but not to DescribeQuorum")
    asking.responds(ONE)
    assert (tracker.unavailable, tracker.problem, tracker.is_overdue) == (False, None, False)


@pytest.mark.parametrize(("fault", "retry_ms", "faulty"), [({}, 30_000, set()), ({"is_fault": True}, 5000, {ONE})])
def test_a_broker_that_refuses_is_asked_again_later_and_a_response_ends_its_refusal(fault, retry_ms, faulty):
    asking = Asking(ONE)
    tracker = asking.tracker
    assert asking.fails(asking.ask(), "DENIED", refused=True, **fault)
    assert (asking.interval_ms, tracker.refusals, tracker.faulty) == (retry_ms, {ONE: "DENIED"}, faulty)
    asking.responds(asking.ask())
    asking.live = (ONE, TWO)
    assert (asking.interval_ms, tracker.refusals, tracker.faulty, tracker.has_refusals) == (1000, {}, set(), False)


def retries_while_loading(asking, count):
    """Every broker refuses as a restarted controller does. Returns the ms from the first refusal to each retry."""
    times_ms = []
    for _ in range(len(asking.live) + count):
        assert asking.fails(asking.ask(), "UNKNOWN_SERVER_ERROR", refused=True, is_fault=True)
        if asking.tracker.are_refused(asking.live):
            asking.tracker.mark_refused_by_all()
        times_ms.append(asking.sent_ms)
    assert asking.tracker.are_refused(asking.live), "no request waits for the retries"
    return [time_ms - times_ms[0] for time_ms in times_ms[-count:]]


@pytest.mark.parametrize("live", [(ONE,), (ONE, TWO, NodeId(3))])
def test_idle_sidecar_soon_asks_a_loading_controller_again(live):
    asking = Asking(*live, idle_interval_ms=None)
    assert retries_while_loading(asking, 4) == [1000, 3000, 7000, 15_000]
    assert asking.interval_ms >= 22_500


def test_response_ends_the_refusals_of_a_loading_controller_at_all_brokers():
    asking = Asking(ONE, TWO, idle_interval_ms=None)
    retries_while_loading(asking, 2)
    asking.responds(asking.ask())
    assert (asking.tracker.refusals, asking.tracker.has_refusals) == ({}, False)
    assert retries_while_loading(asking, 2) == [1000, 3000], "the next restart gets the same retries"


def test_of_several_brokers_that_refuse_the_first_is_asked_again_first():
    asking = Asking(ONE, TWO)
    for _ in range(2):
        asking.fails(asking.ask(), refused=True)
    assert (asking.ask(), asking.sent_ms) == (ONE, 31_000)


def refuse(asking, count):
    for _ in range(count):
        asking.fails(asking.ask(), refused=True)


def test_rest_is_asked_together_after_three_refusals():
    asking = Asking(*range(100), wanted=True)
    refuse(asking, 3)
    refusing = list(asking.sent)
    assert sorted(asking.ask_all() + refusing) == list(range(100))
    assert asking.sent_ms == 1000 + 3 * RETRY_MS


@pytest.mark.parametrize("other_response", [Asking.responds, Asking.fails])
def test_scattered_refusals_cause_no_storm(other_response):
    asking = Asking(*range(100), wanted=True)
    refuse(asking, 2)
    other_response(asking, asking.ask())
    refuse(asking, 2)
    assert len(asking.ask_all()) == 1


def test_refusing_brokers_are_retried_one_by_one():
    asking = Asking(*range(100))
    refuse(asking, 3)
    for via in asking.ask_all():
        asking.fails(via, refused=True)
    asking.wait(60_000)
    assert len(asking.ask_all()) == 1


@pytest.mark.parametrize(
    ("sent_ms", "took_ms", "unavailable_ms"),
    [(500, 100, 1000), (0, 1200, 6000), (0, 3000, 10_000), (-100, 100, 10_000), (3000, 100, 4000)],
    ids=["quick", "slow", "very slow", "earlier probe", "quick again"],
)
def test_head_is_unavailable_in_comparison(sent_ms, took_ms, unavailable_ms):
    asking = Asking(ONE, timeout_ms=1000)
    asking.ask()
    asked_ms = asking.turn.now_ms
    asking.wait(sent_ms + took_ms)
    asking.tracker.compare_with(asked_ms + sent_ms)
    while not asking.tracker.update_unavailable():
        asking.wait(100)
    assert asking.turn.now_ms == asked_ms + unavailable_ms


def test_missing_head_orders_one_comparison():
    asking = Asking(ONE, timeout_ms=1000)
    asking.ask()
    ordered = []
    for ms in (499, 1, 1):
        asking.wait(ms)
        ordered.append(asking.tracker.take_comparison())
    assert ordered == [False, True, False]


def test_a_refusal_by_all_is_new_once_for_each_time_and_no_unavailability():
    asking = Asking(ONE, timeout_ms=1000)
    tracker = asking.tracker
    for _ in range(2):
        asking.ask()
        tracker.compare_with(asking.turn.now_ms)
        asking.wait(1000)
        assert tracker.update_unavailable()
        asking.fails(ONE, refused=True)
        assert [tracker.mark_refused_by_all() for _ in range(2)] == [True, False]
        assert (tracker.unavailable, tracker.is_overdue) == (False, False)
        asking.responds(asking.ask())


@pytest.mark.parametrize(("is_fault", "still_counts"), [(False, True), (True, False)])
def test_a_broker_that_has_refused_is_asked_at_the_usual_interval_once_it_reconnects(is_fault, still_counts):
    asking = Asking(ONE)
    asking.fails(asking.ask(), refused=True, is_fault=is_fault)
    asking.tracker.lost(ONE)
    assert asking.tracker.are_refused([ONE]) is still_counts
    assert asking.interval_ms == (1000 if still_counts else 20)


def test_nothing_counts_of_a_broker_that_has_left():
    asking = Asking(ONE)
    tracker = asking.tracker
    asking.responds(asking.ask())
    asking.fails(asking.ask(), refused=True)
    asking.ask()
    tracker.forget(ONE)
    assert not asking.fails(ONE, refused=True), "its request was lost"
    assert (tracker.refusals, tracker.was_confirmed_through(ONE, Seq(0))) == ({}, False)


def test_the_brokers_that_the_head_is_wanted_through_take_turns():
    asking, asked = Asking(1, 2, 3, wanted=True), []
    asking.tracker.want_through(frozenset({2, 3}))
    for _ in range(4):
        asked.append(via := asking.ask())
        asking.responds(via)
        sent = asking.sent[via]
        assert [asking.tracker.was_confirmed_through(via, since) for since in (sent - 1, sent)] == [True, False]
    assert asked in ([2, 3, 2, 3], [3, 2, 3, 2])


def test_controllers_are_no_suspects_while_brokers_are_silent():
    asking = Asking(ONE, timeout_ms=1000)
    asking.ask()
    asking.tracker.compare_with(asking.turn.now_ms)
    asking.responds(ONE)
    asking.ask()
    asking.wait(10_000)
    assert asking.tracker.update_unavailable()
    assert asking.tracker.problem == "no broker has responded to DescribeQuorum in time"
