"""The write barrier without a head, and without positions."""

from tests.unit.sidecar.core.conversation import Conversation
from tests.unit.sidecar.core.routing.test_leader_waits import METADATA, find_new, topic
from tests.unit.sidecar.core.routing.test_write_barrier import GIVEN_UP, PROVEN, writes
from tidegate.codec.api_keys import ApiKey
from tidegate.sidecar.core.exchanges.events import ResponseReceived, WriteFound
from tidegate.sidecar.core.routing.settings import Barrier, GateSettings
from tidegate.sidecar.core.routing.write_searches import RUNNING_MAX

SEARCH = ["search CreateTopics"]


def cluster_at(*positions, barrier=Barrier.VISIBLE):
    talk = Conversation(settings=GateSettings(write_barrier=barrier))
    for node_id, position in enumerate(positions, start=1):
        talk.up(node_id, at=position)
    if any(positions):
        talk.all_refuse_head()
    return talk


def found(talk, node_id, **how):
    return talk(WriteFound(talk.last[-1], node_id, **how))


def asked(talk):
    return talk.core.gate.barrier.searches.to_ask(talk.last[-1])


def test_the_first_broker_that_shows_the_object_gives_the_bound():
    talk = cluster_at(10, 10)
    assert writes(talk, talk.client(1)) == SEARCH
    assert talk.shows(1, 10) + talk.shows(2, 10) == [], "level brokers may all lack it"
    assert found(talk, 1) + talk.shows(1, 12) + talk.shows(2, 11) == []
    assert asked(talk) == []
    assert talk.core.sessions.find("service").bound.visible == 12
    assert talk.shows(2, 12) == PROVEN


def test_a_broker_that_is_known_to_be_behind_is_not_asked():
    talk = cluster_at(10, 10)
    writes(talk, talk.client(1))
    assert asked(talk) == []
    talk.shows(1, 11)
    talk.shows(2, 10)
    assert asked(talk) == [1]


def test_a_broker_that_dies_before_its_next_probe_gives_no_bound():
    talk = cluster_at(10, 10)
    writes(talk, talk.client(2))
    talk.shows(1, 10)
    talk.shows(2, 10)
    assert found(talk, 1) + talk.down(1) + talk.shows(2, 10) == []
    assert asked(talk) == [2]


def test_without_positions_every_broker_has_to_show_the_object():
    talk = cluster_at(None, None)
    assert writes(talk, talk.client(1)) == SEARCH
    assert found(talk, 2) == []
    assert asked(talk) == [1]
    assert found(talk, 1) == PROVEN


def test_one_broker_without_a_position_has_to_show_it_itself():
    talk = cluster_at(10, None)
    writes(talk, talk.client(1))
    assert talk.shows(1, 10) + found(talk, 1) + talk.shows(1, 11) == []
    assert found(talk, 2) == PROVEN


def test_a_dead_broker_without_a_position_is_not_waited_for():
    talk = cluster_at(None, None)
    writes(talk, talk.client(1))
    assert found(talk, 1) + talk.down(2) == PROVEN


def test_an_overwritten_object_costs_the_timeout_and_blames_nobody():
    for talk in (cluster_at(10, 10), cluster_at(None, None)):
        writes(talk, talk.client(1))
        assert talk.wait(3000) == ["CreateTopics gives up 1, 2: unproven", *GIVEN_UP]
        assert writes(talk, talk.client(1)) == SEARCH


def test_a_broker_that_does_not_tell_is_not_counted_as_proven():
    talk = cluster_at(None, None)
    writes(talk, talk.client(1))
    assert found(talk, 1) + found(talk, 2, is_proven=False) == ["CreateTopics gives up 2: unproven", *GIVEN_UP]


def test_a_late_broker_delays_one_write_and_counts_again_once_it_is_prompt():
    talk = cluster_at(None, None)
    late = ["CreateTopics gives up 2: late", *GIVEN_UP]
    writes(talk, talk.client(1))
    assert found(talk, 1) + talk.wait(3000) == late
    writes(talk, talk.client(1))
    assert found(talk, 1) == late
    assert asked(talk) == [2]
    found(talk, 2)
    writes(talk, talk.client(1))
    assert found(talk, 1) == []
    assert found(talk, 2) == PROVEN


def test_a_broker_that_is_late_with_credentials_is_still_awaited_for_topics():
    talk = cluster_at(None, None)
    talk.request(talk.client(1), ApiKey.ALTER_USER_SCRAM_CREDENTIALS)
    talk.respond(talk.last[-1])
    assert "AlterUserScramCredentials gives up 2: late" in found(talk, 1) + talk.wait(3000)
    writes(talk, talk.client(1))
    assert found(talk, 1) == []
    assert found(talk, 2) == PROVEN


def test_searches_take_turns_and_leave_nothing_behind():
    talk = cluster_at(None, None)
    started = [line for _ in range(RUNNING_MAX + 5) for line in writes(talk, talk.client(1))]
    assert started == SEARCH * RUNNING_MAX
    assert talk(WriteFound(talk.last[0], 1)) + talk(WriteFound(talk.last[0], 2)) == SEARCH + PROVEN
    talk.wait(3000)
    talk.wait(1)
    barrier = talk.core.gate.barrier
    assert (barrier.writes, barrier.searches.running) == ({}, {})


def test_brokers_are_named_in_one_order_whoever_responds_first():
    talk = cluster_at(None, None)
    writes(talk, talk.client(1))
    found(talk, 2, is_proven=False)
    assert found(talk, 1, is_proven=False) == ["CreateTopics gives up 1, 2: unproven", *GIVEN_UP]


def test_a_broker_that_was_too_late_for_a_write_does_not_delay_new_topics():
    talk = cluster_at(None, None, barrier=Barrier.EFFECTIVE)
    writes(talk, talk.client(1))
    found(talk, 1)
    talk.wait(3000)
    talk.request(reader := talk.client(1), METADATA)
    new = find_new(talk.core.gate.leader_waits.known, topic(leaders=(2,)))
    assert "deliver" in talk(ResponseReceived(reader.upstream_responded(), b"response", new_topics=new))
