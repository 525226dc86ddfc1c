"""Even with `on_use`, a CreateTopics is held while a broker may still have an earlier topic of that name."""

import pytest

from tests.unit.sidecar.core.conversation import quorum, response_of
from tests.unit.sidecar.core.routing.writes.steps import heads, patient, reload
from tidegate.codec.api_keys import ApiKey
from tidegate.codec.pausing import PAUSE_BYTES
from tidegate.sidecar.core.exchanges.names import Resource, any_of
from tidegate.sidecar.core.messages.named import deleted_topics
from tidegate.sidecar.core.routing.settings import Barrier
from tidegate.sidecar.core.routing.writes import lifecycle, pending_writes


def deleted(*names, barrier=Barrier.ON_USE):
    talk = patient(barrier)
    for name in names:
        talk.write(talk.client(1), ApiKey.DELETE_TOPICS, {}, {"responses": [{"name": name}]})
    return talk


def held(talk, api_key=ApiKey.CREATE_TOPICS):
    def is_held(name):
        return "deliver" not in talk.write(talk.client(1), api_key, {"topics": [{"name": "new"}, {"name": name}]}, {})

    return "".join(filter(is_held, "abcd"))


@pytest.mark.parametrize(("showing", "names"), [((), "abc"), ((1,), "abc"), ((1, 2), "")])
def test_held_until_all_brokers_show(showing, names):
    talk = deleted(*"abc")
    heads(talk, 11)
    for node_id in showing:
        talk.shows(node_id, 11)
    assert held(talk) == names


@pytest.mark.parametrize(("listed", "names"), [((), "a"), ((1, 2, 3), "a"), ((1, 2), "")])
def test_held_until_brokers_are_listed(listed, names):
    talk = deleted("a")
    talk.lists_at_once = False
    heads(talk, 11)
    talk.shows(1, 11)
    talk.shows(2, 11)
    talk.wait(pending_writes.QUIET_MS)
    if listed:
        talk.listed(*listed)
    assert held(talk) == names


def test_only_create_topics_is_held():
    assert held(deleted("a"), ApiKey.CREATE_PARTITIONS) == ""


def test_unnamed_deletion_holds_all():
    assert held(deleted(None, "b")) == "abcd"


def test_merged_deletions_count(monkeypatch):
    monkeypatch.setattr(lifecycle, "WRITES_MAX", 2)
    assert held(deleted(*"abc")) == "abc"


def test_held_deletion_counts():
    talk = deleted("a", barrier=Barrier.AUTO)
    reload(talk, write_barrier=Barrier.ON_USE)
    assert held(talk) == "a"


def test_expired_deletion_counts():
    talk = deleted("a", "b")
    talk.wait(3000)
    assert not talk.core.gate.barrier.pending.writes
    assert held(talk) == "ab"


def test_expired_deletions_need_a_list():
    talk = deleted(*"abc")
    talk.lists_at_once = False
    heads(talk, 11)
    talk.shows(1, 11)
    talk.shows(2, 11)
    talk.wait(3000)
    assert not talk.core.gate.barrier.pending.writes
    assert held(talk) == "abc"


def test_shown_deletion_does_not_return():
    talk = deleted("a")
    talk.wait(3000)
    # The brokers are listed only for a write that is still pending.
    talk.write(talk.client(1), ApiKey.DELETE_TOPICS, {}, {"responses": [{"name": "other"}]})
    heads(talk, 11)
    talk.shows(1, 11)
    talk.shows(2, 11)
    talk.wait(pending_writes.QUIET_MS)
    talk.write(talk.client(1), ApiKey.DELETE_TOPICS, {}, {"responses": [{"name": "b"}]})
    talk.wait(3000)
    assert held(talk) == "b"


def test_new_log_ends_old_deletions():
    talk = deleted("a")
    talk.wait(3000)
    heads(talk, 5000)
    talk.head(quorum(10, epoch=6))
    assert held(talk) == ""


@pytest.mark.parametrize(("padding", "end", "is_read"), [(0, None, True), (PAUSE_BYTES, None, False), (0, -3, False)])
def test_unread_response_deletes_any(padding, end, is_read):
    response = response_of(ApiKey.DELETE_TOPICS, 6, {"responses": [{"name": "a", "error_message": "x" * padding}]})
    assert (deleted_topics(response[:end], 6) != any_of(Resource.TOPIC)) is is_read
