"""Which brokers, and which head, the cluster's state has."""

import pytest

from tests.unit.sidecar.core.cluster.scripted import Scripted, level_with_head
from tests.unit.sidecar.core.conversation import CLUSTER, Conversation, address, quorum
from tidegate.codec.api_keys import ApiKey
from tidegate.codec.consistency_state import ConsistencyState
from tidegate.sidecar.core.cluster import guarantee
from tidegate.sidecar.core.cluster.actions import LogMessage, Rediscover
from tidegate.sidecar.core.cluster.events import (
    BrokersSeen,
    ClusterDescribed,
    HeadReceived,
    LoginRefused,
    PositionReceived,
    ProbeClosed,
    ProbeDelayed,
    ProbeOpened,
    ProbeTimedOut,
)
from tidegate.sidecar.core.cluster.followers import FOLLOWS_MS
from tidegate.sidecar.core.cluster.guarantee import obstacle_of
from tidegate.sidecar.core.cluster.load import Load
from tidegate.sidecar.core.cluster.probes.settings import ACTIVE_MS, ProbeSettings
from tidegate.sidecar.core.cluster.state import Change
from tidegate.sidecar.core.cluster.support import ClusterSupport
from tidegate.sidecar.core.cluster.view import Channel


def test_a_bootstrap_server_stands_in_until_a_listed_broker_responds():
    talk = Conversation(brokers=0)
    talk.described(-1)
    talk.up(-1, at=10)
    assert talk.described(1) == ["watch 1"]
    talk.up(1, at=10)
    assert talk.described(1) == ["unwatch -1"]
    assert list(talk.core.cluster.view.brokers) == [1]


def test_a_recreated_log_replaces_the_head_and_is_logged(caplog):
    talk = Conversation(brokers=1)
    talk.up(1, at=5)
    talk.head(quorum(20))
    talk.head(quorum(7))
    assert talk.core.cluster.view.head.offset == 7
    assert "the sidecar discards the metadata offsets that its clients had seen" in caplog.text


def test_a_position_beyond_the_end_of_a_recreated_log_is_discarded():
    script = level_with_head(1, 2)
    script.shows(1, 11)
    script.head(20)
    change = script.head(10, epoch=6)
    assert (change.brokers, change.voids_offsets) == ([1], True)
    assert (script.broker(1).visible, script.broker(1).up, script.cluster.highest_position) == (-1, True, 10)


def test_a_position_of_the_former_log_does_not_count_as_a_false_one():
    script = Scripted(1)
    script.head(20)
    script.shows(1, 20)
    script.head(10, epoch=6)
    script.head(11, epoch=6)
    assert script.broker(1).positions
    assert not script.cluster.has_no_offsets


def test_late_probe_of_the_former_log_is_repeated():
    script = level_with_head(1)
    probes = script.cluster.position_probes
    probes.opened(1)
    probes.due(script.now_ms, sent := script.turn.next_seq())
    script.head(3, epoch=6)
    script(PositionReceived(1, sent, 10))
    script.head(4, epoch=6)
    assert script.broker(1).visible == -1
    assert not script.cluster.has_no_offsets
    assert probes.due(script.now_ms + ACTIVE_MS, script.turn.next_seq()) == [1]


def test_once_all_brokers_refuse_the_head_their_highest_position_replaces_it():
    talk = Conversation()
    talk.up(1, 2, at=10)
    talk.head(quorum(20))
    talk.all_refuse_head()
    head = talk.core.cluster.view.head
    assert (head.offset, head.leader_epoch) == (10, -1)


@pytest.mark.parametrize(("highest", "head"), [(20, 20), (21, 10)])
def test_after_a_pause_a_head_below_what_any_broker_has_shown_does_not_count(highest, head):
    talk = Conversation(probe_settings=ProbeSettings(idle_interval_ms=ACTIVE_MS + 1, timeout_ms=60_000))
    talk.up(1, 2, at=10)
    talk.head(quorum(10))
    talk.shows(2, highest)
    talk.head_response(quorum(10))
    for node_id in list(talk.probes):
        talk.probed(node_id, highest if node_id == 2 else 10)
    talk.now_ms += FOLLOWS_MS
    talk.wait(500)
    talk.head_response(quorum(20, fetched_ms_ago=0))
    assert talk.core.cluster.view.head.offset == head


def without_head(*node_ids):
    """Returns a cluster whose brokers are at offset 10, and have always refused DescribeQuorum."""
    script = Scripted(*node_ids)
    for node_id in node_ids:
        script.shows(node_id, 10)
    for node_id in node_ids:
        script.head_fails(node_id)
    return script


def answer_due(script, now_ms, offset):
    """The brokers whose probes are due at this time respond at once."""
    script.now_ms, sent = now_ms, script.turn.next_seq()
    for node_id in script.cluster.position_probes.due(now_ms, sent):
        script(PositionReceived(node_id, sent, offset))


# Brokers come and go


def test_each_change_of_a_broker_is_a_revision():
    script = Scripted(1, 2, 3)
    assert script.cluster.revision == 3
    for node_id in (2, 1, 2):
        script.shows(node_id, 10)
    assert [list(script.cluster.changed_since(revision)) for revision in (3, 5, 6)] == [[2, 1], [2], []]


def test_a_broker_is_new_if_it_is_unknown_or_has_another_address():
    script = Scripted(1)
    assert script.cluster.should_adopt_address(address(2))
    assert script(BrokersSeen((address(1),))) == ((), [], False, False, False)
    assert script(BrokersSeen((address(2),))) == Change(gone=[], has_new_brokers=True)
    moved = ClusterDescribed(CLUSTER, -1, (address(1, port=9999), address(2)))
    assert script(moved) == Change(gone=[1], has_new_brokers=True)


def test_a_broker_that_is_no_longer_listed_stays_while_it_responds_and_then_leaves_nothing_behind():
    script = level_with_head(1, 2)
    cluster = script.cluster
    script.head_fails(2)
    assert script.described(1) == Change(gone=[])
    script(ProbeClosed(2, "closed"))
    assert script.described(1) == Change(gone=[2])
    assert [list(each) for each in (cluster.view.brokers, cluster.loads, cluster.probed_ms)] == [[1]] * 3
    assert (list(cluster.changed_since(0)), cluster.head_tracker.refusals) == ([1], {})


def test_of_another_cluster_nothing_is_known():
    script = level_with_head(1)
    cluster = script.cluster
    assert script.described(cluster_id="another") == Change(gone=[1], voids_offsets=True)
    assert (cluster.live, cluster.view.head, cluster.support) == ([], None, ClusterSupport.UNKNOWN)
    assert cluster.position_probes.wakeup_ms() == float("inf")


@pytest.mark.parametrize(("offset", "line"), [(10, "broker 1 is up at metadata offset 10"), (None, "broker 1 is up")])
def test_the_first_response_of_a_broker_is_logged(offset, line):
    script = Scripted(1)
    for actions in ([LogMessage("info", line)], []):
        assert script.shows(1, offset) == Change(brokers=(1,))
        assert script.turn.actions == actions


# Probe connections


@pytest.mark.parametrize(
    ("live", "refusing", "actions"), [((2,), (1, 2), [Rediscover()]), ((2,), (1,), []), ((), (), [])]
)
def test_discovery_runs_when_a_login_works_again_after_none_did(live, refusing, actions):
    script = Scripted(1, 2)
    for node_id in live:
        script.shows(node_id, 10)
    for node_id in refusing:
        script(LoginRefused(node_id, "wrong password"))
    script(ProbeOpened(1, "192.0.2.7:9092"))
    assert (script.turn.actions, script.broker(1).resolved_address) == (actions, "192.0.2.7:9092")


def test_a_refused_login_ends_the_probes_and_is_forgotten_when_the_broker_goes_down():
    script = level_with_head(1)
    sent = script.ask_head(1)
    script(LoginRefused(1, "wrong password"))
    assert script.cluster.position_probes.wakeup_ms() == float("inf")
    assert script(HeadReceived(1, sent, quorum(11))) == Change()
    script(ProbeClosed(1, "closed"))
    assert script.cluster.obstacles.refused_logins == {}


def test_a_broker_that_may_have_restarted_loses_its_position_but_stays_live():
    script = level_with_head(1)
    script.cluster.invalidate(1)
    assert (script.broker(1).visible, script.cluster.live) == (-1, [1])


@pytest.mark.parametrize(
    ("delay_ms", "is_quota", "throttled"), [(250, True, True), (249, True, False), (5000, False, False)]
)
def test_a_broker_is_throttled_if_a_quota_delays_its_probes_by_250_ms(delay_ms, is_quota, throttled):
    script = level_with_head(1)
    for node_id in (1, 9):
        script(ProbeDelayed(node_id, delay_ms, is_quota))
    assert script.broker(1).throttled is throttled


def test_a_broker_counts_as_throttled_for_ten_seconds_after_its_last_delay():
    script = level_with_head(1)
    script(ProbeDelayed(1, 2000, throttled=True))
    for script.now_ms, expected in ((12_999, guarantee.THROTTLED), (13_000, None)):
        script.shows(1, 10)
        assert obstacle_of(script.cluster, 1) == expected
    script(ProbeDelayed(1, 2000, throttled=True))
    assert obstacle_of(script.cluster, 1) == guarantee.THROTTLED


def test_late_response_ends_being_down():
    script = Scripted(1)
    script(ProbeOpened(1))
    probes = script.cluster.position_probes
    probes.due(script.now_ms, sent := script.turn.next_seq())
    script.now_ms += 3000
    script(ProbeTimedOut(1))
    script(PositionReceived(1, sent, 10))
    assert (script.broker(1).up, script.broker(1).visible) == (True, 10)
    assert probes.will_measure(1), "the position is old"


# Positions


def test_an_address_that_leads_to_another_broker_starts_discovery_once_for_each_time():
    script = level_with_head(1)
    for _ in range(2):
        for actions in ([Rediscover()], []):
            script.shows(1, None, is_misdirected=True)
            assert (script.turn.actions, obstacle_of(script.cluster, 1)) == (actions, guarantee.MISDIRECTED)
        script.shows(1, 10)
        assert obstacle_of(script.cluster, 1) is None


def test_epoch_0_is_a_false_position_only_where_a_position_is_claimed():
    script = Scripted(1)
    for api_key, obstacle in (
        (ApiKey.DESCRIBE_QUORUM, guarantee.NOT_AN_OFFSET),
        (ApiKey.STOP_REPLICA, guarantee.NO_POSITION),
    ):
        script.shows(1, 0, versions={api_key: (0, 1)})
        assert obstacle_of(script.cluster, 1) == obstacle


def test_a_position_above_a_later_head_is_discarded_at_once():
    script = Scripted(1, 2)
    script.shows(1, 10)
    script.shows(2, 11)
    assert script.head(10) == Change(brokers=[2], voids_offsets=True, has_head=True)
    assert (script.cluster.highest_position, obstacle_of(script.cluster, 2)) == (10, guarantee.NOT_AN_OFFSET)


def test_without_a_head_positions_that_stand_still_for_30_seconds_are_none():
    script = without_head(1)
    for script.now_ms, obstacle in ((10_000, None), (39_999, None), (40_000, guarantee.STANDSTILL)):
        script.shows(1, 10)
        assert obstacle_of(script.cluster, 1) == obstacle


@pytest.mark.parametrize(("token", "is_accepted"), [(0, True), (-1, False)])
def test_a_consistency_state_needs_an_offset(token, is_accepted):
    script = Scripted(1)
    script.shows(1, 10, carries_state=True)
    channel = Channel(channel_id=1, node_id=1, established=1, position=-1, load=Load())
    state = ConsistencyState(cluster_id=CLUSTER, consistency_token=token)
    assert script.cluster.accepts_state(state, channel) is is_accepted


def test_a_position_in_the_response_to_a_read_counts_as_a_probe():
    script = level_with_head(1)
    script.turn.begin(1500)
    script.cluster.position_reported(1, process=0, sent=script.turn.seq, sent_ms=1499, offset=12)
    assert (script.broker(1).visible, script.cluster.probed_ms) == (12, {1: 1500})


@pytest.mark.parametrize(("offset", "wakeup_ms"), [(10, 3050), (11, 3002)])
def test_a_broker_that_was_long_awaited_is_probed_at_full_pace_again_once_it_moves(offset, wakeup_ms):
    script = level_with_head(1)
    script.cluster.position_probes.want(frozenset({1}))
    answer_due(script, 2000, 10)
    answer_due(script, 3000, offset)
    assert script.cluster.position_probes.wakeup_ms() == wakeup_ms


@pytest.mark.parametrize(
    ("interval_ms", "ahead", "records"),
    [(None, 1, 5), (1000, 1, 0), (None, 3, 0)],
    ids=["idle", "active", "new broker"],
)
def test_for_an_idle_sidecar_the_position_of_a_proven_broker_shows_the_lag_of_another(interval_ms, ahead, records):
    script = level_with_head(1, 2, idle_interval_ms=interval_ms)
    script.described(1, 2, 3)
    script.shows(ahead, 15)
    script.shows(2, 10)
    assert script.cluster.lag(script.broker(2)).records == records


def test_without_a_head_the_lag_is_that_behind_the_highest_position():
    script = without_head(1, 2)
    script.shows(1, 15)
    script.now_ms += 300
    script.shows(2, 10)
    assert script.cluster.lag(script.broker(2)) == (5, 300)


def returns_with(script, node_id, offset):
    """A broker restarts; returns whether its first position is one of another log."""
    script(ProbeClosed(node_id, "closed"))
    return script.shows(node_id, offset).voids_offsets


def test_without_a_head_a_broker_that_returns_with_less_than_it_ever_had_has_another_log():
    script = without_head(1, 2)
    assert not script(PositionReceived(9, 0, 10)).voids_offsets
    for node_id in (1, 2):
        assert not script.shows(node_id, 10).voids_offsets
    assert [returns_with(script, 1, offset) for offset in (10, None, 9)] == [False, False, True]
    assert script.cluster.view.head is None
    assert not returns_with(script, 2, 9), "that log is the present one now"


def test_late_position_below_newer_token_is_same_log():
    script = without_head(1)
    late = script.turn.next_seq()
    script.cluster.position_probes.opened(1)
    script.cluster.position_probes.due(script.now_ms, late)
    read = script.turn.next_seq()
    script.cluster.position_reported(1, process=script.broker(1).incarnation, sent=read, sent_ms=0, offset=15)
    script(ProbeTimedOut(1))
    assert not script(PositionReceived(1, late, 12)).voids_offsets
    assert returns_with(script, 1, 12)


def test_without_a_head_ignores_probe_of_former_log():
    script = without_head(1, 2)
    late = script.turn.next_seq()
    script.cluster.position_probes.opened(2)
    script.cluster.position_probes.due(script.now_ms, late)
    assert returns_with(script, 1, 3)
    script(PositionReceived(2, late, 11))
    script.shows(1, 3)
    assert script.cluster.highest_position == 3


def test_where_there_is_a_head_no_position_proves_another_log():
    script = level_with_head(1)
    assert [returns_with(script, 1, offset) for offset in (10, 9)] == [False, False]


# The head


def test_the_head_is_refused_once_every_live_broker_has_refused_it():
    script = level_with_head(1, 2, 3)
    script(ProbeClosed(3, "closed"))
    script.head_fails(1)
    assert (script.cluster.head_is_refused, script.cluster.view.head.leader_epoch) == (False, 5)
    script.head_fails(2)
    assert (script.cluster.head_is_refused, script.cluster.support) == (True, ClusterSupport.POSITIONS)


def test_a_leader_of_epoch_0_is_a_leader():
    script = Scripted(1)
    script.shows(1, 10)
    script.head(10, epoch=0)
    assert script.cluster.support is ClusterSupport.HEAD


def test_a_tentative_head_counts_with_the_last_position_that_it_waited_for():
    script = level_with_head(1, 2, idle_interval_ms=None)
    script.now_ms += 30_000
    script.head(11, fetched_ms_ago=0)
    assert [script.shows(node_id, 11).has_head for node_id in (1, 2)] == [False, True]
    assert script.cluster.view.head.is_tentative


def test_a_position_that_was_probed_along_with_a_tentative_head_does_not_refute_it():
    script = level_with_head(1, idle_interval_ms=None)
    script.now_ms += 30_000
    sent = script.ask_head(1)
    script.cluster.position_probes.due(script.now_ms, sent)
    script(PositionReceived(1, sent, 12))
    script(HeadReceived(1, sent, quorum(11, fetched_ms_ago=0)))
    assert (script.broker(1).visible, script.cluster.view.head.offset) == (12, 11)
