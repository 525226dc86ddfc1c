"""A request for committed offsets waits until its coordinator has dropped those of a deleted topic."""

import pytest

from tests.unit.sidecar.core.conversation import topics
from tests.unit.sidecar.core.routing.writes.steps import OLD, heads, patient, resumed, writes
from tidegate.codec.api_keys import ApiKey
from tidegate.sidecar.core.exchanges.names import ALL_OFFSETS, EVERYTHING, Names, Resource
from tidegate.sidecar.core.routing.settings import Barrier
from tidegate.sidecar.core.routing.writes.pending_writes import QUIET_MS

FETCH = ApiKey.OFFSET_FETCH
GROUP = Names(frozenset({(Resource.GROUP, "g")}))
ALL = GROUP | Names(frozenset({ALL_OFFSETS}))


def delete(talk):
    body = {"topics": [{"name": "old"}]}
    return talk.write(talk.client(1), ApiKey.DELETE_TOPICS, body, {"responses": body["topics"]})


def shown_everywhere(barrier):
    """Both brokers show the deletion of "old", at offset 11, and no later record."""
    talk = patient(barrier, wait_timeout_ms=60_000)
    delete(talk)
    heads(talk, 11)
    talk.shows(1, 11)
    talk.shows(2, 11)
    talk.wait(QUIET_MS)
    assert not talk.core.gate.barrier.writes
    assert not talk.core.gate.barrier.pending.writes
    return talk


@pytest.mark.parametrize("barrier", [Barrier.AUTO, Barrier.ON_USE])
@pytest.mark.parametrize("names", [OLD, ALL, EVERYTHING], ids=["topic", "all", "unreadable"])
def test_waits_for_next_record(barrier, names):
    talk = shown_everywhere(barrier)
    assert talk.uses(talk.client(2), FETCH, names) == []
    assert talk.shows(2, 12) == resumed(api="OffsetFetch")
    assert talk.uses(talk.client(2), FETCH, names) is None


@pytest.mark.parametrize("names", [OLD, ALL], ids=["topic", "all"])
def test_waits_for_pending_deletion(names):
    talk = patient(Barrier.ON_USE, wait_timeout_ms=60_000)
    delete(talk)
    assert talk.uses(talk.client(2), FETCH, names) == []
    heads(talk, 11)
    assert talk.shows(2, 11) == []
    assert talk.shows(2, 12) == resumed(api="OffsetFetch")


@pytest.mark.parametrize("names", [GROUP, topics("other")], ids=["no topic", "other topic"])
def test_other_topics_do_not_wait(names):
    talk = shown_everywhere(Barrier.AUTO)
    assert talk.uses(talk.client(2), FETCH, names) is None


@pytest.mark.parametrize("names", [topics("other"), ALL, EVERYTHING], ids=["other topic", "all", "unreadable"])
def test_rebalance_does_not_wait(names):
    talk = shown_everywhere(Barrier.AUTO)
    member = talk.client(2)
    for api_key in (ApiKey.JOIN_GROUP, ApiKey.SYNC_GROUP):
        assert talk.uses(member, api_key, GROUP) is None
    assert talk.uses(member, FETCH, names) is None


def test_heartbeat_does_not_wait():
    talk = shown_everywhere(Barrier.AUTO)
    assert talk.uses(talk.client(2), ApiKey.CONSUMER_GROUP_HEARTBEAT, GROUP | OLD) is None


def test_all_offsets_ignore_pending_creation():
    talk = patient(Barrier.ON_USE, wait_timeout_ms=60_000)
    writes(talk, talk.client(1))
    assert talk.uses(talk.client(2), FETCH, ALL) is None


def test_lower_barrier_does_not_wait():
    talk = shown_everywhere(Barrier.VISIBLE)
    assert talk.uses(talk.client(2), FETCH, OLD) is None
