"""What an idle core sends, and that nothing takes longer for it. Brokers and leader respond after a millisecond."""

from collections import Counter
from dataclasses import replace
from itertools import pairwise

import pytest

from tests.unit.sidecar.core.cluster.probes.running import RECORD_MS, Running
from tests.unit.sidecar.core.cluster.scripted import level_with_head
from tidegate.codec.api_keys import ApiKey
from tidegate.sidecar.core.cluster import state, tentative
from tidegate.sidecar.core.cluster.actions import IdleEnded, ProbeHead
from tidegate.sidecar.core.cluster.events import ProbeClosed
from tidegate.sidecar.core.cluster.guarantee import Guarantee
from tidegate.sidecar.core.cluster.probes.schedule import ProbeSchedule
from tidegate.sidecar.core.exchanges.events import StateRequested
from tidegate.sidecar.core.routing.settings import Barrier
from tidegate.sidecar.core.sessions.levels import Level

MINUTE_MS = 60_000
HOUR_MS = 60 * MINUTE_MS


@pytest.mark.parametrize("start", range(5))
def test_ten_minutes_beside_a_client_that_refreshes_its_metadata_every_few_seconds(start):
    core = Running(start=start)
    client, sent = core.client(1), Counter()
    for _ in range(200):
        core.read(client)
        sent += core.run(3000)
    assert 8 <= sent[None] <= 20
    # The broker that forwards a DescribeQuorum gets two requests for it, and one a minute is for discovery.
    assert 30 < max(sent[node_id] for node_id in (1, 2, 3)) <= 120 - 2 * sent[None] - 10
    assert core.guarantees == {Guarantee.FULL}


def test_sidecars_that_start_together_ask_at_different_moments():
    seconds = Counter()
    for start in range(60):
        core = Running(start=start, brokers=1)
        core.run(70_000)
        seconds[next(at_ms for at_ms, node_id in core.sent if node_id is None and at_ms > 6000) // 1000] += 1
    assert len(seconds) >= 25
    assert max(seconds.values()) <= 5


@pytest.mark.parametrize("level", [Level.SESSION, Level.LINEARIZABLE])
def test_an_explicit_interval_is_kept_and_lowers_no_guarantee(level):
    core = Running(interval_ms=5000, level=level)
    assert set(core.run(MINUTE_MS).values()) == {12}
    assert core.guarantees == {Guarantee.FULL}


def test_a_look_has_everything_probed_once_a_second_and_no_longer():
    core = Running()
    core.sent.clear()
    for _ in range(100):
        core(StateRequested())
        core.run(100)
    for target in (None, 1, 2, 3):
        times_ms = [at_ms for at_ms, each in core.sent if each == target]
        assert max(later - earlier for earlier, later in pairwise(times_ms)) <= 1005
        # Only the brokers get the further probes that measure their delays.
        assert 10 <= len(times_ms) <= (11 if target is None else 110)
    core.run(3000)
    assert not core.run(5000)


@pytest.mark.parametrize("since_record_ms", [10, 250, 450])
@pytest.mark.parametrize("level", [Level.SESSION, Level.LINEARIZABLE])
def test_after_an_hour_nothing_waits_for_the_voters(level, since_record_ms):
    core = Running(level=level, write_barrier=Barrier.VISIBLE)
    operations = [
        lambda: core.read(core.client(2, session="new")),
        lambda: core.time_until("token", core.token("another")),
        lambda: core.time_until("deliver", core.creates(core.client(3, session="new"))),
    ]
    for operation, pause_ms in zip(operations, (HOUR_MS / 6, MINUTE_MS, MINUTE_MS), strict=True):
        core.run(pause_ms - core.now_ms % RECORD_MS + since_record_ms)
        assert operation() <= 5


def test_a_session_that_has_lost_its_broker_does_not_wait_for_the_voters():
    core = Running()
    first, second = core.client(1), core.client(2)
    core.read(first)
    core.run(MINUTE_MS)
    core.read(first)
    core.down(1)
    assert core.read(second) <= 5


def test_what_a_read_has_shown_is_found_out_within_a_second():
    """Later, the session would require more, and wait for a late broker that has long had what was shown."""
    core = Running()
    core.late_ms[2] = 600
    first, second = core.client(1), core.client(2, identity=None)
    core.read(first)
    core.run(30_000)
    core.read(first)
    core.run(2000)
    assert core.read(second) <= 2


@pytest.mark.parametrize("reaches", [(1,), (1, 2)])
def test_a_resumed_leader_is_not_believed_if_a_broker_shows_more(reaches):
    assert a_new_session_has_the_head(reaches)


@pytest.mark.parametrize("bug", [{"visible": -1}, {"probe_sent": 10**9}], ids=["not compared", "not probed again"])
def test_without_fresh_positions_it_would_be(bug, monkeypatch):
    for module in (state, tentative):
        monkeypatch.setattr(
            module, "brokers_to_compare", lambda view: [replace(b, **bug) for b in view.brokers.values()]
        )
    assert not a_new_session_has_the_head((1, 2))


def a_new_session_has_the_head(reaches):
    core = Running()
    core.run(30_000)
    core.late_ms |= dict.fromkeys(reaches, 3000)
    core.now_ms += 3000
    core.resume(*reaches, suspended_ms=3000)
    required = core.offset()
    core.time_until("token", core.token("new"))
    return core.core.sessions.find("new").bound.visible >= required


def test_a_broker_that_may_have_returned_is_tried_before_a_tentative_head_counts():
    core = Running()
    core.down(3)
    core.run(30_000)
    assert core.token("new") == ["idle ended"]
    core.run(10)
    assert core.core.sessions.awaits_head
    core.down(3)
    assert core.time_until("token", []) <= 25


def test_a_tentative_head_refuses_no_token():
    core = Running()
    core.run(30_000)
    assert core.time_until("token: UNREACHED", core.token(merged=10**6)) > 100


def test_a_broker_that_stays_late_delays_no_second_write():
    core = Running(write_barrier=Barrier.VISIBLE)
    core.late_ms[3] = 4000
    client = core.client(1)
    core.run(30_000)
    assert core.time_until("deliver", core.creates(client)) >= 3000
    core.run(5 * MINUTE_MS)
    assert core.time_until("deliver", core.creates(client)) <= 5
    core.late_ms[3] = 0
    core.run(2000)
    assert not core.core.gate.given_up.node_ids
    assert core.run(MINUTE_MS)[None] <= 3


def test_a_broker_that_hangs_is_noticed_when_a_client_connects_to_it():
    core = Running()
    core.late_ms[2] = None
    core.client(2, connected=False)
    core.run(2100)
    assert core.core.cluster.live == [1, 3]


def test_a_first_look_waits_for_the_lag_of_a_broker_that_has_just_got_stuck():
    core = Running()
    core.late_ms[3] = 3000
    core(StateRequested())
    since_ms, cluster = core.now_ms, core.core.cluster
    while core.core.probes.is_refreshing_state:
        core.run(1)
    assert core.now_ms - since_ms <= 5
    assert cluster.view.head.offset == core.offset()
    assert [cluster.lag(broker).records for broker in cluster.view.brokers.values()] == [0, 0, 6]


def test_a_look_does_not_wait_long_for_a_broker_that_hangs():
    core = Running()
    core.late_ms[3] = None
    core(StateRequested())
    core.run(500)
    assert not core.core.probes.is_refreshing_state


@pytest.mark.ci
def test_most_idle_sidecars_alert_on_a_broker_that_is_fifteen_seconds_late():
    """TidegateBrokerBehind needs a scrape with more than ten seconds in every three minutes, for four minutes."""
    fired = 0
    for start in range(20):
        core, behind = Running(start=start), []
        core.late_ms[3], cluster = 15_000, core.core.cluster
        for _ in range(40):
            core.run(15_000)
            lags = [cluster.lag(broker) for broker in cluster.view.brokers.values()]
            assert lags[:2] == [(0, 0.0)] * 2
            behind.append(lags[2].ms > 10_000)
        recent = [any(behind[max(0, at - 11) : at + 1]) for at in range(40)]
        fired += any(all(recent[at : at + 17]) for at in range(40 - 16))
    assert fired >= 15


def test_a_write_ends_idling_before_it_is_sent():
    core = Running()
    client = core.client(1)
    core.read(client)
    core.run(5000)
    assert core.core.probes.is_idle
    assert core.request(client, ApiKey.METADATA) == ["send Metadata upstream"]
    core.respond(core.last[-1])
    assert core.request(client, ApiKey.CREATE_TOPICS) == ["idle ended", "send CreateTopics upstream"]


def scheduled(interval_ms=MINUTE_MS):
    """Returns a cluster whose two brokers and head were probed at 1000 ms, and its schedule."""
    script = level_with_head(1, 2, idle_interval_ms=interval_ms)
    return script, ProbeSchedule(script.cluster, script.turn)


def is_idle_at(now_ms, script, schedule, given_up=()):
    script.turn.begin(now_ms)
    schedule.select_pace((), given_up)
    return schedule.is_idle


@pytest.mark.parametrize("need", [ProbeSchedule.brokers_needed, ProbeSchedule.state_requested])
def test_a_need_for_the_brokers_ends_idling_for_two_seconds(need):
    script, schedule = scheduled()
    assert not schedule.is_idle
    assert is_idle_at(5000, script, schedule)
    need(schedule)
    assert script.turn.actions == [IdleEnded()]
    assert [is_idle_at(now_ms, script, schedule) for now_ms in (6999, 7000)] == [False, True]


@pytest.mark.parametrize(
    ("interval_ms", "given_up", "down"), [(1000, (), ()), (MINUTE_MS, (1,), ()), (MINUTE_MS, (), (1, 2))]
)
def test_there_is_no_idling_at_a_short_interval_with_a_broker_given_up_or_with_all_down(interval_ms, given_up, down):
    script, schedule = scheduled(interval_ms)
    for node_id in down:
        script(ProbeClosed(node_id, "closed"))
    assert not is_idle_at(5000, script, schedule, given_up)


@pytest.mark.parametrize(("node_id", "is_idle"), [(1, True), (2, False), (9, True)], ids=["live", "down", "unknown"])
def test_a_client_ends_idling_if_it_depends_on_a_broker_that_is_down(node_id, is_idle):
    script, schedule = scheduled()
    script(ProbeClosed(2, "closed"))
    schedule.check([node_id])
    assert is_idle_at(5000, script, schedule) is is_idle


@pytest.mark.parametrize("is_one_down", [False, True])
def test_a_wait_for_a_position_ends_idling_only_if_a_broker_is_down(is_one_down):
    script, schedule = scheduled()
    if is_one_down:
        script(ProbeClosed(2, "closed"))
    assert is_idle_at(5000, script, schedule)
    schedule.want(frozenset({1}), head=False)
    assert schedule.is_idle is not is_one_down


def test_where_the_head_is_refused_a_wait_for_it_has_all_brokers_probed_instead():
    script, schedule = scheduled()
    for via in (1, 2):
        script.head_fails(via)
    assert is_idle_at(5000, script, schedule)
    schedule.want(frozenset(), head=True)
    schedule.send()
    assert [action.node_id for action in script.turn.actions] == [1, 2]
    assert schedule.is_idle


def test_the_head_is_asked_through_the_broker_that_it_is_wanted_through():
    script, schedule = scheduled()
    script.turn.begin(1100)
    schedule.want(frozenset(), head=True, through=frozenset({2}))
    schedule.send()
    assert script.turn.actions == [ProbeHead(2, script.turn.seq)]


def test_a_look_keeps_the_head_at_the_active_pace_for_two_and_a_half_seconds():
    script, schedule = scheduled()
    schedule.state_requested()
    for now_ms, is_active in ((3499, True), (3500, False)):
        is_idle_at(now_ms, script, schedule)
        assert script.cluster.head_tracker.is_active is is_active


@pytest.mark.parametrize("old", ["head", "position"])
def test_a_first_look_waits_half_a_second_for_anything_that_is_one_and_a_half_seconds_old(old):
    script, schedule = scheduled()
    script.now_ms = 2200
    script.shows(1, 10)
    if old == "head":
        script.shows(2, 10)
    else:
        script.head(10)
    script.turn.begin(2499)
    schedule.state_requested()
    for now_ms, is_refreshing_state in ((2499, False), (2500, True), (2998, True), (2999, False)):
        script.turn.begin(now_ms)
        assert schedule.is_refreshing_state is is_refreshing_state
