"""Which brokers, and which head, the cluster's state has."""

import pytest

from tests.unit.sidecar.core.conversation import Conversation, quorum
from tidegate.sidecar.core.cluster.leadership import SILENCE_MS
from tidegate.sidecar.core.cluster.probes.settings import ACTIVE_MS, ProbeSettings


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
    assert "all sessions start again" in caplog.text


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
    while not talk.head_probes:
        for node_id in list(talk.probes):
            talk.probed(node_id, highest if node_id == 2 else 10)
        talk.wait(500)
    talk.now_ms += SILENCE_MS
    talk.head_response(quorum(20, fetched_ms_ago=0))
    assert talk.core.cluster.view.head.offset == head
