"""Thousands of held writes: an event costs the same, and memory and requests to leaders are limited."""

import gc
import weakref
from collections.abc import Callable

import pytest

from tests.support.steps import steps_of
from tests.unit.sidecar.core.conversation import Conversation, quorum
from tests.unit.sidecar.core.routing.starts import CREATE, at_rest
from tests.unit.sidecar.core.routing.writes.finder import Finder, broker
from tests.unit.sidecar.core.routing.writes.reader import Reader, topic
from tests.unit.sidecar.core.routing.writes.steps import (
    GIVEN_UP,
    PROVEN,
    cluster_at,
    conversation,
    found,
    grants,
    heads,
    serves_topic,
    shows_topic,
    writes,
    written,
)
from tidegate.codec.api_keys import ApiKey
from tidegate.sidecar.core.routing.settings import Barrier, GateSettings
from tidegate.sidecar.core.routing.writes.coordinator_waits import HeldCoordinators
from tidegate.sidecar.core.routing.writes.leader_waits import LeaderWait
from tidegate.sidecar.core.routing.writes.write import Write
from tidegate.sidecar.core.routing.writes.write_barrier import ASKING_MAX, HeldWrite


def holding(count: int, *, connections: int) -> Conversation:
    """Broker 2 lacks these writes."""
    talk = conversation(held_requests=count + 1)
    clients = [talk.client(1) for _ in range(connections)]
    for number in range(count):
        writes(talk, clients[number % connections])
    heads(talk, 11)
    talk.shows(1, 11)
    talk.settle()
    assert len(talk.core.gate.barrier.writes) == count
    return talk


def another_write(talk: Conversation) -> None:
    writes(talk, talk.last[-1].connection)


def a_probe(talk: Conversation) -> None:
    talk.shows(2, 10)


@pytest.mark.parametrize("event", [another_write, a_probe])
@pytest.mark.parametrize("connections", [1, 40])
def test_no_event_costs_more_because_many_are_held(event: Callable[[Conversation], None], connections: int) -> None:
    few, many = (holding(count, connections=connections) for count in (40, 400))
    assert steps_of(lambda: event(many)) <= steps_of(lambda: event(few)) + 100


def deletes(talk, client, name):
    talk.write(client, ApiKey.DELETE_TOPICS, {"topics": [{"name": name}]}, {"responses": [{"name": name}]})


@pytest.mark.parametrize(
    "event", [deletes, writes, lambda talk, *_: a_probe(talk)], ids=["deletion", "creation", "probe"]
)
def test_no_event_costs_more_because_many_deletions_are_held(event):
    def steps_behind(count):
        talk = conversation(held_requests=count + 1)
        clients = [talk.client(1) for _ in range(40)]
        for number in range(count):
            deletes(talk, clients[number % 40], f"old-{number}")
        talk.settle()
        assert len(talk.core.gate.barrier.writes) == count
        client = talk.client(1)
        return steps_of(lambda: event(talk, client, "old-0"))

    # The first run also compiles the codec's tables.
    _, few, many = map(steps_behind, (1, 40, 400))
    assert many <= few + 100


def test_few_writes_prove_effect_at_a_time() -> None:
    talk = conversation(Barrier.EFFECTIVE)
    for name in ("orders", *(f"other-{number}" for number in range(19))):
        writes(talk, talk.client(1), name)
    heads(talk, 50)
    asked = talk.shows(1, 50) + talk.settle() + talk.shows(2, 50) + talk.settle()
    assert asked == ["ask 1: Metadata"] * ASKING_MAX + ["ask 2: Metadata"] * ASKING_MAX
    shows_topic(talk, 1)
    shows_topic(talk, 2)
    talk.questions.reverse()
    assert serves_topic(talk) == [PROVEN[0], "ask 1: Metadata", "ask 2: Metadata", "deliver"]


def test_requests_count_as_memory() -> None:
    settings = GateSettings(write_barrier=Barrier.VISIBLE, held_bytes_max=1000)
    talk = Conversation(brokers=1, settings=settings)
    at_rest(talk, 1)
    talk.request(talk.client(1), CREATE, payload=bytes(1000))
    assert talk.respond(talk.last[-1]) == ["CreateTopics gives up 1: stalled", *GIVEN_UP]


def steps_for_a_write(brokers: int) -> int:
    """Counts the work from the first broker that shows a topic to the response; each round arrives at once."""
    talk = conversation(Barrier.EFFECTIVE, brokers=brokers)
    written(talk)
    node_ids = range(1, brokers + 1)
    talk.wait(500)
    lines = []

    def all_respond() -> None:
        for node_id in node_ids:
            talk.probed(node_id, 11)
        talk.settle()
        for question in list(talk.questions):
            shows_topic(talk, question.node_id)
        lines.extend(talk.settle() + serves_topic(talk) + talk.settle())

    steps = steps_of(all_respond)
    assert lines == PROVEN
    return steps


def test_a_write_costs_no_more_for_each_broker_if_there_are_many() -> None:
    assert steps_for_a_write(160) <= 8 * steps_for_a_write(20)


def test_the_brokers_that_have_a_write_are_not_looked_at_again():
    def steps_while_two_lack_it(brokers):
        talk = conversation(brokers=brokers)
        written(talk)
        talk.wait(500)
        for node_id in range(3, brokers + 1):
            talk.probed(node_id, 11)
        talk.settle()
        (write,) = talk.core.gate.barrier.writes.values()
        return steps_of(lambda: write.try_complete(talk.core.cluster.view))

    assert steps_while_two_lack_it(12) == steps_while_two_lack_it(4)


@pytest.fixture
def without_collector():
    was_enabled = gc.isenabled()
    gc.disable()
    yield
    if was_enabled:
        gc.enable()


@pytest.mark.usefixtures("without_collector")
@pytest.mark.parametrize("kind", [HeldWrite, Write, LeaderWait])
def test_a_wait_that_has_asked_brokers_is_freed_without_the_garbage_collector(kind):
    if kind is LeaderWait:
        reader = Reader()
        reader.reads(topic(leaders=(1,)))
        talk = reader.talk
    else:
        talk = conversation(Barrier.EFFECTIVE if kind is HeldWrite else Barrier.ON_USE, brokers=1)
        grants(talk, talk.client(1))
        talk.uses(talk.client(1), ApiKey.PRODUCE)
        talk.head(quorum(11))
        talk.shows(1, 11)
    (wait,) = map(weakref.ref, talk.core.gate.purgatory.of_kind(kind).values())
    while talk.questions:
        talk.answers(1, {"resources": [{}]})
    talk.wait(3000)
    assert wait() is None


@pytest.mark.usefixtures("without_collector")
def test_a_wait_for_a_coordinator_that_times_out_is_freed_without_the_garbage_collector():
    finder = Finder()
    finder.finds(broker())
    (wait,) = map(weakref.ref, finder.talk.core.gate.purgatory.of_kind(HeldCoordinators).values())
    assert "deliver" in finder.talk.wait(30_000)
    finder.coordinator_says("NONE")
    assert wait() is None


@pytest.mark.usefixtures("without_collector")
def test_a_write_that_was_searched_for_is_freed_without_the_garbage_collector():
    talk = cluster_at(None, None)
    writes(talk, talk.client(1))
    (write,) = map(weakref.ref, talk.core.gate.barrier.writes.values())
    assert found(talk, 1) + found(talk, 2) == PROVEN
    talk.wait(3000)
    assert write() is None
