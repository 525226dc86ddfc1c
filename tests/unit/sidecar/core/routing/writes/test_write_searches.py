"""The write barrier without a head, and without positions."""

from tests.unit.sidecar.core.conversation import Conversation
from tests.unit.sidecar.core.routing.writes.test_leader_waits import METADATA, MISSING, find_new, topic
from tests.unit.sidecar.core.routing.writes.test_write_barrier import GIVEN_UP, PROVEN, shows_topic, writes
from tidegate.codec.api_keys import ApiKey
from tidegate.sidecar.core.exchanges.events import NoAnswer, ResponseReceived
from tidegate.sidecar.core.routing.settings import Barrier, GateSettings
from tidegate.sidecar.core.routing.writes.write_barrier import ASKING_MAX
from tidegate.sidecar.core.routing.writes.write_searches import BLIND_WAIT_MS_MAX, WriteSearch

SEARCH = ["ask 1: Metadata", "ask 2: Metadata"]


def cluster_at(*positions, barrier=Barrier.VISIBLE):
    talk = Conversation(settings=GateSettings(write_barrier=barrier))
    for node_id, position in enumerate(positions, start=1):
        talk.up(node_id, at=position)
    if any(positions):
        talk.all_refuse_head()
    return talk


def found(talk, node_id):
    """A broker answers all that it was asked, and shows the topic."""
    return [line for _ in range(asked(talk).count(node_id)) for line in shows_topic(talk, node_id)]


def asked(talk):
    return [question.node_id for question in talk.questions]


def test_the_first_broker_that_shows_the_object_gives_the_bound():
    talk = cluster_at(10, 10)
    assert writes(talk, talk.client(1)) == []
    assert talk.shows(1, 10) + talk.shows(2, 10) == SEARCH, "level brokers may all lack it"
    assert found(talk, 1) + talk.shows(1, 12) + talk.shows(2, 11) == []
    assert talk.answers(2, {"topics": [MISSING]}) + talk.wait(100) == [], "its position will tell"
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
    assert talk.shows(1, 10) + found(talk, 1) + talk.shows(1, 11) == ["ask 1: Metadata"]
    assert found(talk, 2) == PROVEN


def test_a_dead_broker_without_a_position_is_not_waited_for():
    talk = cluster_at(None, None)
    writes(talk, talk.client(1))
    assert found(talk, 1) + talk.down(2) == PROVEN


def test_an_overwritten_object_costs_the_timeout_and_blames_nobody():
    for talk in (cluster_at(10, 10), cluster_at(None, None)):
        writes(talk, talk.client(1))
        assert talk.wait(3000) == ["CreateTopics gives up 1, 2: unproven", *GIVEN_UP]
        assert "deliver" not in writes(talk, talk.client(1))


def test_a_broker_that_does_not_tell_is_not_counted_as_proven():
    talk = cluster_at(None, None)
    writes(talk, talk.client(1))
    assert found(talk, 1) + talk.answers(2, NoAnswer.UNSUPPORTED) == []
    assert talk.wait(BLIND_WAIT_MS_MAX) == ["CreateTopics gives up 2: unproven", *GIVEN_UP]


def test_a_late_broker_delays_one_write_and_counts_again_once_it_is_prompt():
    talk = cluster_at(None, None)
    late = ["CreateTopics gives up 2: late", *GIVEN_UP]
    writes(talk, talk.client(1))
    assert found(talk, 1) + talk.wait(3000) == late
    writes(talk, talk.client(1))
    assert found(talk, 1) == late
    assert asked(talk) == [2, 2]
    found(talk, 2)
    writes(talk, talk.client(1))
    assert found(talk, 1) == []
    assert found(talk, 2) == PROVEN


def test_a_broker_that_is_late_with_credentials_is_still_awaited_for_topics():
    talk = cluster_at(None, None)
    deletion, result = {"deletions": [{"name": "carol", "mechanism": 1}]}, {"results": [{"user": "carol"}]}
    talk.write(talk.client(1), ApiKey.ALTER_USER_SCRAM_CREDENTIALS, deletion, result)
    assert "AlterUserScramCredentials gives up 2: late" in talk.answers(1, {}) + talk.wait(3000)
    talk.questions.clear()
    writes(talk, talk.client(1))
    assert found(talk, 1) == []
    assert found(talk, 2) == PROVEN


def test_searches_take_turns_and_leave_nothing_behind():
    talk = cluster_at(None, None)
    started = [line for _ in range(ASKING_MAX + 5) for line in writes(talk, talk.client(1))]
    assert started == SEARCH * ASKING_MAX
    assert shows_topic(talk, 1) + shows_topic(talk, 2) == [PROVEN[0], *SEARCH, "deliver"]
    talk.wait(3000)
    talk.settle()
    assert talk.core.gate.barrier.writes == talk.core.gate.purgatory.of_kind(WriteSearch) == {}


def test_brokers_are_named_in_one_order_whoever_responds_first():
    talk = cluster_at(None, None)
    writes(talk, talk.client(1))
    talk.answers(2, NoAnswer.UNSUPPORTED)
    talk.wait(BLIND_WAIT_MS_MAX)
    assert talk.answers(1, NoAnswer.UNSUPPORTED) == ["CreateTopics gives up 1, 2: unproven", *GIVEN_UP]


def test_a_broker_that_was_too_late_for_a_write_does_not_delay_new_topics():
    talk = cluster_at(None, None, barrier=Barrier.EFFECTIVE)
    writes(talk, talk.client(1))
    found(talk, 1)
    talk.wait(3000)
    talk.request(reader := talk.client(1), METADATA)
    new = find_new(talk.core.gate.leader_waits.known, topic(leaders=(2,)))
    assert "deliver" in talk(ResponseReceived(reader.upstream_responded(), b"response", new_topics=new))
