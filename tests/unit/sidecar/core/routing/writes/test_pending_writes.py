"""Writes that were acknowledged early: what they delay, when brokers are asked for them, and when they end."""

import pytest

from tests.unit.sidecar.core.conversation import quorum, response_of, topics
from tests.unit.sidecar.core.messages.sample_requests import payload_of
from tests.unit.sidecar.core.routing.starts import ACLS, CREATE, METADATA
from tests.unit.sidecar.core.routing.writes.steps import (
    COMMIT,
    OLD,
    ORDERS,
    PRODUCE,
    configures,
    heads,
    patient,
    recorded,
    resumed,
    serves_topic,
    shows_topic,
    wait_until,
    writes,
)
from tidegate.codec.api_keys import ApiKey
from tidegate.sidecar.core.cluster.actions import LogMessage
from tidegate.sidecar.core.exchanges.names import Resource, any_of
from tidegate.sidecar.core.routing.settings import Barrier
from tidegate.sidecar.core.routing.writes import lifecycle
from tidegate.sidecar.core.routing.writes.broker_checks import PAUSE_MS_MAX
from tidegate.sidecar.core.routing.writes.pending_writes import QUIET_MS
from tidegate.sidecar.core.routing.writes.write import Write

SENT = "send Metadata upstream"


def after(*steps, head=11, **settings):
    """These writes were acknowledged, up to this offset, and are waited for a minute."""
    talk = patient(Barrier.ON_USE, wait_timeout_ms=60_000, **settings)
    for write in steps:
        write(talk, talk.client(1))
    heads(talk, head)
    return talk


def deletes(talk, client):
    return talk.write(client, ApiKey.DELETE_TOPICS, {"topics": [{"name": "old"}]}, {"responses": [{"name": "old"}]})


def waits(talk, names, api_key=PRODUCE, node_id=2):
    return talk.uses(talk.client(node_id), api_key, names) is not None


def acts_upon(talk, node_id, offset):
    return talk.shows(node_id, offset) + talk.shows(node_id, offset + 1)


def is_pending(talk):
    return talk.core.gate.barrier.pending.is_waiting


def test_a_deletion_only_has_to_be_shown():
    talk = after(deletes)
    assert talk.uses(talk.client(2), PRODUCE, OLD) + talk.shows(2, 11) == resumed()
    talk.shows(1, 11)
    talk.wait(QUIET_MS)
    assert not is_pending(talk)


@pytest.mark.parametrize(("kind", "is_delayed"), [(Resource.TOPIC, True), (Resource.GROUP, False)])
def test_a_use_that_may_concern_any_of_a_kind_waits_for_the_writes_of_that_kind(kind, is_delayed):
    acls = [{"resource_type": each, "resource_name": "a", "resource_pattern_type": 3} for each in (2, 5)]
    talk = after(lambda talk, client: talk.write(client, ACLS, {"creations": acls}, {}))
    assert waits(talk, any_of(kind)) is is_delayed


@pytest.mark.parametrize("pattern", [3, 4], ids=["literal", "prefixed"])
@pytest.mark.parametrize(("count", "names_everything"), [(2, False), (3, True)])
def test_a_write_with_too_many_names_delays_every_use(monkeypatch, pattern, count, names_everything):
    monkeypatch.setattr("tidegate.sidecar.core.routing.writes.write.NAMES_MAX", 2)
    acls = [{"resource_type": 2, "resource_name": name, "resource_pattern_type": pattern} for name in "abc"[:count]]
    talk = after(lambda talk, client: talk.write(client, ACLS, {"creations": acls}, {}))
    assert (waits(talk, topics("a")), waits(talk, OLD)) == (True, names_everything)


@pytest.mark.parametrize(("size", "asked"), [(32_768, ["ask 2: Metadata"]), (32_769, [])])
def test_a_long_write_is_read_in_pieces_and_a_longer_one_waits_for_the_next_record(size, asked):
    created = {"topics": [{"name": "orders", "error_message": "x" * 10_000}] * 2}

    def creates(talk, client):
        request = payload_of(CREATE, 7, created)
        talk.request(client, CREATE, payload=request, api_version=7, names=ORDERS)
        talk.respond(talk.last[-1], payload=response_of(CREATE, 7, created).ljust(size - len(request)))

    talk = after(creates)
    assert talk.uses(talk.client(2), PRODUCE, ORDERS) + talk.shows(2, 11) == []
    assert talk.settle() == asked
    assert talk.shows(2, 12) == resumed()


def test_a_broker_that_fails_a_check_is_asked_again_while_a_use_waits():
    talk = after(writes)
    talk.uses(talk.client(2), PRODUCE, ORDERS)
    talk.shows(2, 11)
    assert talk.answers(2, {"topics": [{"name": "orders", "error_code": 3}]}) == []
    assert talk.wait(PAUSE_MS_MAX) == ["ask 2: Metadata"]


def test_uses_at_two_brokers_go_on_one_by_one():
    talk = after(writes)
    talk.shows(1, 11)
    assert talk.uses(talk.client(2), PRODUCE, ORDERS) == []
    assert talk.uses(talk.client(1), ApiKey.FETCH, ORDERS) == ["ask 1: Metadata"]
    assert shows_topic(talk, 1) == resumed(api="Fetch")
    assert acts_upon(talk, 2, 11) == ["ask 2: ListOffsets", *resumed()]


def proven_at_broker_2():
    talk = after(writes)
    talk.uses(talk.client(2), PRODUCE, ORDERS)
    talk.shows(2, 11)
    shows_topic(talk, 2)
    assert serves_topic(talk) == resumed()
    return talk


def test_a_check_does_not_count_for_the_next_process_of_its_broker():
    talk = proven_at_broker_2()
    talk.down(2)
    talk.up(2, at=11)
    assert talk.uses(talk.client(2), PRODUCE, ORDERS) + talk.shows(2, 11) == []
    assert talk.shows(2, 12) == resumed()


def test_a_check_does_not_count_for_another_log():
    talk = proven_at_broker_2()
    talk.wait(1000)
    talk.head_response(quorum(10, epoch=6))
    talk.head(quorum(11, epoch=6))
    assert waits(talk, ORDERS)


def test_writes_end_without_the_next_record_once_every_broker_has_passed_their_checks():
    talk = proven_at_broker_2()
    talk.uses(talk.client(1), PRODUCE, ORDERS)
    talk.shows(1, 11)
    shows_topic(talk, 1)
    messages = recorded(talk, LogMessage)
    talk.wait(60_000)
    assert (is_pending(talk), messages) == (False, [])


@pytest.mark.parametrize(("late", "names"), [((2,), "broker 2"), ((1, 2), "brokers 1, 2")])
def test_the_brokers_that_lack_them_after_the_timeout_are_named_and_given_up(late, names):
    talk = patient(Barrier.ON_USE)
    writes(talk, talk.client(1))
    talk.wait(1000)
    configures(talk, talk.client(1))
    since_ms, messages = talk.now_ms, recorded(talk, LogMessage)
    heads(talk, 12)
    for node_id in {1, 2}.difference(late):
        acts_upon(talk, node_id, 12)
    wait_until(talk, since_ms + 2999)
    assert is_pending(talk), "the timeout counts from the last write"
    talk.wait(1)
    assert (is_pending(talk), talk.core.gate.given_up.node_ids) == (False, set(late))
    assert not talk.core.gate.barrier.pending.writes
    assert [each.message for each in messages if each.level == "warning"] == [
        f"acknowledged metadata writes were not known to be applied on {names} within consistency.wait_timeout_ms"
    ]


def test_the_first_head_after_a_write_counts_and_no_later_one():
    talk = after(writes, brokers=1)
    talk.head(quorum(50))
    assert talk.uses(talk.client(1), PRODUCE, ORDERS) + acts_upon(talk, 1, 11) == ["ask 1: Metadata", *resumed()]
    talk.wait(QUIET_MS)
    assert not is_pending(talk)


def test_writes_that_all_brokers_act_upon_are_dropped_while_more_keep_coming():
    talk = after(writes)
    configures(talk, talk.client(1))
    heads(talk, 20)
    acts_upon(talk, 1, 20)
    acts_upon(talk, 2, 11)
    configures(talk, talk.client(1), "old")
    assert [write.names for write in talk.core.gate.barrier.pending.writes] == [ORDERS, OLD]


def test_a_broker_that_acts_upon_only_some_of_them_is_given_up_in_the_end():
    talk = after(writes, brokers=1)
    configures(talk, talk.client(1))
    heads(talk, 20)
    acts_upon(talk, 1, 11)
    talk.wait(60_000)
    assert talk.core.gate.given_up.node_ids == {1}


@pytest.mark.parametrize("has_producer", [True, False])
def test_brokers_are_probed_without_a_pause_in_the_writes_while_one_keeps_a_new_producer_from_the_relay(has_producer):
    talk = after(writes)
    if has_producer:
        producer = talk.client(2)
        for _ in range(2):
            assert talk.uses(producer, PRODUCE, OLD) is None
    configures(talk, talk.client(1))
    talk.head(quorum(12))
    assert talk.core.gate.wanted_probes() == ({1, 2} if has_producer else set(), False)


@pytest.fixture
def two_at_most(monkeypatch):
    monkeypatch.setattr(lifecycle, "WRITES_MAX", 2)


def configures_other(talk, client):
    configures(talk, client, "other")


@pytest.mark.usefixtures("two_at_most")
class TestWritesThatBecomeOne:
    def test_they_need_the_effect_of_the_older(self):
        talk = after(configures, deletes, configures_other)
        assert talk.uses(talk.client(2), PRODUCE, ORDERS) + talk.shows(2, 11) == []
        assert talk.shows(2, 12) == resumed()

    def test_two_deletions_only_have_to_be_shown(self):
        talk = after(deletes, deletes, configures_other)
        assert talk.uses(talk.client(2), PRODUCE, OLD) + talk.shows(2, 11) == resumed()

    def test_they_keep_the_offset_of_the_later(self):
        talk = after(configures, configures)
        configures_other(talk, talk.client(1))
        talk.head(quorum(50))
        assert talk.uses(talk.client(2), PRODUCE, ORDERS) + acts_upon(talk, 2, 11) == resumed()

    def test_the_checks_of_the_later_prove_nothing(self):
        talk = after(lambda talk, client: configures(talk, client, "old"), writes)
        talk.uses(talk.client(2), PRODUCE, ORDERS)
        talk.shows(2, 11)
        assert shows_topic(talk, 2) + serves_topic(talk) == ["ask 2: ListOffsets", *resumed()]
        configures_other(talk, talk.client(1))
        assert talk.uses(talk.client(2), PRODUCE, OLD) == []

    def test_they_have_the_new_partitions_of_the_older(self):
        talk = patient(Barrier.ON_USE)
        talk.uses(consumer := talk.client(2), COMMIT, ORDERS)
        for write in (writes, configures_other, configures_other):
            write(talk, talk.client(1))
        assert talk.uses(consumer, COMMIT, ORDERS) == []


def test_in_another_log_they_require_its_head_and_their_effect():
    talk = after(writes, head=5000, brokers=1)
    talk.head(quorum(10, epoch=6))
    talk.head(quorum(10, epoch=6))
    talk.wait(QUIET_MS)
    assert is_pending(talk)
    assert talk.uses(talk.client(1), PRODUCE, ORDERS) + talk.shows(1, 10) == []
    assert talk.shows(1, 11) == resumed()
    assert not is_pending(talk)


def writes_in(session, write=writes):
    return lambda talk, _: write(talk, talk.client(1, session=session))


@pytest.mark.parametrize(
    ("sessions", "requires_them"), [(["service"], False), (["service"] * 2, False), (["service", "other"], True)]
)
def test_reads_require_them_unless_all_are_of_their_own_session(sessions, requires_them):
    talk = after(*map(writes_in, sessions))
    required = talk.core.gate.barrier.pending.required_of_reads(talk.client(1), concerns_pending_writes=True)
    assert (required and required.offset) == (11 if requires_them else None)


@pytest.mark.parametrize(
    ("is_running", "names", "is_held"), [(True, OLD, False), (True, ORDERS, True), (False, OLD, True)]
)
def test_the_read_of_a_running_client_waits_only_if_it_names_them(is_running, names, is_held):
    talk = after(writes_in("writer"), brokers=1)
    reader = talk.client(1)
    reader.is_running = is_running
    talk.shows(1, 10)
    assert (SENT not in talk.request(reader, METADATA, names=names)) is is_held
    assert (SENT in talk.shows(1, 11)) is is_held, "a topic only has to be shown"


def test_a_produce_that_is_looked_at_waits_for_no_write_after_the_first_of_its_connection():
    talk = patient(Barrier.ON_USE)
    talk.uses(producer := talk.client(2), PRODUCE, OLD)
    writes(talk, talk.client(1))
    uses = talk.core.gate.uses
    assert not uses.must_wait(producer, uses.record_use(producer, PRODUCE, ORDERS))


def test_a_broker_is_no_longer_asked_a_timeout_after_the_last_use_there():
    talk = after(writes)
    talk.uses(client := talk.client(2), PRODUCE, ORDERS)
    talk.close(client)
    talk.wait(50_000)
    configures_other(talk, talk.client(1))
    talk.wait(10_000)
    assert not talk.core.gate.purgatory.of_kind(Write)
    assert talk.uses(talk.client(1), PRODUCE, ORDERS) + talk.shows(2, 11) == []


def test_a_topic_is_created_again_at_once_when_all_brokers_show_the_first_head_after_its_deletion():
    talk = after(deletes, brokers=1)
    talk.shows(1, 11)
    created = {"topics": [{"name": "old"}]}
    assert "deliver" in talk.write(talk.client(1), CREATE, created, created)


def test_many_prefixes_spare_other_topics():
    talk = after()
    writer = talk.client(1)
    for number in range(3 * lifecycle.WRITES_MAX):
        acl = {"resource_type": 2, "resource_name": f"team-{number}.", "resource_pattern_type": 4}
        talk.write(writer, ACLS, {"creations": [acl]}, {})
    assert [waits(talk, topics(name)) for name in ("orders", "team-0.a", "team-400.a")] == [False, True, True]
    assert max(len(write.names) for write in talk.core.gate.barrier.pending.writes) <= 8


def test_one_write_with_many_prefixes():
    acls = [{"resource_type": 2, "resource_name": f"{n}.", "resource_pattern_type": 4} for n in range(100)]
    talk = after(lambda talk, client: talk.write(client, ACLS, {"creations": acls}, {}))
    assert [waits(talk, topics(name)) for name in ("7", "7.", "7.a", "a7.")] == [False, True, True, False]
