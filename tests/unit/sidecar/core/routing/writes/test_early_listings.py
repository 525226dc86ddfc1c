"""A connection's later listings do not wait for a stranger's new topic. The first request that names it waits."""

import pytest

from tests.unit.sidecar.core.conversation import quorum, response_of, topics
from tests.unit.sidecar.core.messages.sample_requests import metadata, read
from tests.unit.sidecar.core.routing.starts import METADATA
from tests.unit.sidecar.core.routing.writes.reader import Reader, topic
from tests.unit.sidecar.core.routing.writes.steps import COMMIT, OLD, ORDERS, PRODUCE, configures, reload, resumed
from tidegate.codec.api_keys import ApiKey
from tidegate.codec.pausing import finish
from tidegate.sidecar.core.cluster.checks import known_topics
from tidegate.sidecar.core.exchanges.events import ProgramEnded, RequestReceived, ResponseReceived
from tidegate.sidecar.core.exchanges.names import EVERYTHING, Names, Resource
from tidegate.sidecar.core.routing.settings import Barrier
from tidegate.sidecar.core.routing.writes import leader_waits

OFFSETS = ApiKey.LIST_OFFSETS
RELEASED = ["release Metadata: proven (new topic)", "deliver"]


class Lister(Reader):
    """A client of broker 1 that has listed all topics once. Broker 2 leads the new topics."""

    def __init__(self):
        super().__init__()
        assert self.lists() == ["deliver"]

    def lists(self, *listed, name=None, client=None):
        """A client asks for all topics, or for the topic ``name``, and its broker responds with ``listed``."""
        talk, client, request = self.talk, client or self.client, read(metadata(name))
        said = talk(RequestReceived(client, request))
        assert "send Metadata upstream" in (said if said else talk.shows(1, 10))
        payload = response_of(METADATA, 12, {"topics": list(listed)})
        new = finish(talk.core.cluster.log.topics.find_new(payload, 12, is_listing=request.lists_all_topics))
        said = talk(ResponseReceived(client.upstream_responded(), payload, new_topics=new))
        talk.delivered(client)
        return said


def after_early_listing(**changes):
    lister = Lister()
    assert "deliver" in lister.lists(topic(**changes))
    return lister, lister.talk


def test_later_listings_do_not_wait():
    lister, _ = after_early_listing()
    assert lister.lists(topic()) == ["deliver"]


def test_first_listing_of_a_connection_waits():
    lister, talk = after_early_listing()
    assert lister.lists(topic(), client=talk.client(1)) == []
    assert lister.leader_says(True) == RELEASED


def test_a_listing_on_the_fast_path_is_the_first():
    lister = Lister()
    talk, request = lister.talk, read(metadata(None))
    client = talk.client(1)
    lister.lists(name="old", client=client)
    talk.wait(0)
    route = talk.core.fast_path.route_of_request(client, request, talk.now_ms)
    talk.respond(talk.core.fast_path.sent(route, request, 0, talk.now_ms))
    assert "deliver" in lister.lists(topic(), client=client)


def test_metadata_request_for_the_topic_waits():
    lister, _ = after_early_listing()
    assert lister.lists(topic(), name="orders") == []
    assert lister.leader_says(True) == RELEASED


@pytest.mark.parametrize("names", [ORDERS, Names(frozenset({(Resource.TOPIC_ID, (b"a" * 16).hex())})), EVERYTHING])
@pytest.mark.parametrize(("api_key", "api"), [(OFFSETS, "ListOffsets"), (PRODUCE, "Produce"), (ApiKey.FETCH, "Fetch")])
def test_request_at_the_leader_waits(api_key, api, names):
    lister, talk = after_early_listing()
    assert talk.uses(talk.client(2), api_key, names) == []
    assert lister.leader_says(False) + talk.wait(1000) == ["ask 2: ListOffsets"]
    assert lister.leader_says(True) == resumed(api=api)
    assert talk.uses(talk.client(2), api_key, names) is None
    assert not talk.core.gate.uses.watches(talk.client(2), api_key)


def test_the_relay_is_told_to_pass_on_a_request_that_it_has_forwarded_before():
    lister = Lister()
    lister.lists(topic("earlier"))
    lister.leader_says(True)
    client = lister.talk.client(2)
    assert lister.talk.uses(client, OFFSETS, OLD) is None
    assert "watch uses" in lister.lists(topic())
    assert lister.talk.uses(client, OFFSETS, ORDERS) == []


def test_other_requests_do_not_wait():
    _, talk = after_early_listing()
    assert talk.uses(talk.client(2), OFFSETS, OLD) is None
    assert talk.uses(talk.client(2), ApiKey.DESCRIBE_GROUPS) is None
    member = talk.client(2)
    talk.uses(member, ApiKey.HEARTBEAT, Names())
    assert talk.uses(member, ApiKey.OFFSET_FETCH, ORDERS) is None


def test_a_leader_needs_only_itself_and_a_coordinator_needs_all_leaders():
    lister, talk = after_early_listing(leaders=(1, 2))
    assert talk.uses(talk.client(1), OFFSETS, ORDERS) + talk.uses(talk.client(1), COMMIT, ORDERS) == []
    assert lister.leader_says(True, 1) == resumed(api="ListOffsets")
    assert lister.leader_says(True, 2) == resumed(api="OffsetCommit")


def test_records_have_priority():
    lister = Lister()
    talk, producer = lister.talk, lister.talk.client(2)
    talk.uses(producer, PRODUCE, OLD)
    lister.lists(topic())
    assert talk.uses(producer, PRODUCE, ORDERS) is None
    assert talk.uses(producer, OFFSETS, ORDERS) + talk.wait(99) == []
    assert talk.wait(1) == resumed("stalled", "ListOffsets")


def test_request_goes_on_when_the_leader_is_given_up():
    _, talk = after_early_listing()
    talk.wait(1000)
    assert talk.uses(talk.client(2), OFFSETS, ORDERS) + talk.wait(1999) == []
    assert talk.wait(1) == resumed("given_up", "ListOffsets")


@pytest.mark.parametrize("how", ["asked", "created"])
def test_listing_waits_for_a_clients_topic_but_not_for_a_strangers_beside_it(how):
    lister = Lister()
    talk = lister.talk
    if how == "asked":
        lister.lists(name="own")
    else:
        talk.request(talk.client(1), ApiKey.CREATE_TOPICS, names=topics("own"))
    assert "deliver" not in lister.lists(topic(), topic("own", topic_id=b"b"))
    assert [[each["name"] for each in asked.check.request["topics"]] for asked in talk.questions] == [
        ["own"],
        ["orders"],
    ]
    assert lister.leader_says(True) == RELEASED


def test_in_a_burst_a_strangers_topic_does_not_join_the_wait_for_a_clients_topic(monkeypatch):
    monkeypatch.setattr(leader_waits, "BURST_WAITS", 0)
    lister = Lister()
    lister.lists(name="own")
    lister.lists(topic(), topic("own", topic_id=b"b"))
    assert lister.talk.wait(leader_waits.GATHER_MS) == ["ask 2: ListOffsets"] * 2
    assert lister.leader_says(True) == RELEASED


def test_listing_waits_for_a_pending_write_to_a_strangers_topic():
    lister = Lister()
    talk = lister.talk
    reload(talk, write_barrier=Barrier.ON_USE)
    talk.uses(talk.client(2), PRODUCE, OLD)
    assert "deliver" in configures(talk, talk.client(1))
    talk.head(quorum(11))
    talk.shows(1, 11)
    talk.shows(1, 12)
    assert "deliver" not in lister.lists(topic()) + lister.leader_says(True) + talk.shows(2, 11)
    assert talk.shows(2, 12) == ["release Metadata: proven (first use)", "deliver"]


def test_listing_waits_where_pending_writes_are_not_supported():
    lister = Lister()
    lister.talk.shows(2, None)
    assert "deliver" not in lister.lists(topic())
    assert lister.leader_says(True) == RELEASED


def test_final_wait_and_other_sessions_ignore_a_strangers_topic():
    lister, talk = after_early_listing()
    talk(ProgramEnded())
    assert not talk.core.gate.final_wait.is_waiting
    other = talk.client(2, session="other")
    talk.shows(1, 11)
    assert "send Metadata upstream" in talk.request(other, METADATA) + talk.head(quorum(10)) + talk.shows(2, 10)
    assert lister.leader_says(True) == []


def test_skipped_waits_are_limited(monkeypatch):
    monkeypatch.setattr(leader_waits, "SKIPPED_WAITS_MAX", 1)
    lister, _ = after_early_listing()
    assert lister.lists(topic()) == ["deliver"]
    assert "deliver" not in lister.lists(topic(), topic("payments", topic_id=b"b"))


def test_named_topics_are_limited(monkeypatch):
    monkeypatch.setattr(known_topics, "TOPICS_MAX", 2)
    lister = Lister()
    for name in ("orders", "b", "c"):
        lister.lists(name=name)
    assert "deliver" in lister.lists(topic())
    assert lister.talk.uses(lister.talk.client(2), OFFSETS, ORDERS) == []
