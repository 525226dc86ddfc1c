"""Pairs of similar cases, in which one fact decides whether a client waits for a write."""

import pytest

from tests.unit.sidecar.core.conversation import quorum, response_of
from tests.unit.sidecar.core.messages.sample_requests import payload_of
from tests.unit.sidecar.core.routing.starts import CREATE, METADATA
from tests.unit.sidecar.core.routing.writes.reader import MISSING, Reader, topic
from tests.unit.sidecar.core.routing.writes.steps import (
    COMMIT,
    ORDERS,
    PROVEN,
    configures,
    grants,
    heads,
    patient,
    resumed,
    serves_topic,
    shows_topic,
    writes,
)
from tidegate.codec.api_keys import ApiKey
from tidegate.codec.error_codes import ErrorCode
from tidegate.sidecar.core.exchanges.names import Names, Resource
from tidegate.sidecar.core.routing.settings import Barrier
from tidegate.sidecar.core.routing.writes import lifecycle
from tidegate.sidecar.core.routing.writes.absence import RECENT_MS

TOPIC = {"topics": [{"name": "orders"}]}
HEARTBEAT = ApiKey.CONSUMER_GROUP_HEARTBEAT
PATTERN = Names(frozenset({(Resource.TOPIC_PATTERN, "ord.*")}))
SENT = "send Metadata upstream"


def deletes(talk, name="orders"):
    return talk.write(
        talk.client(1), ApiKey.DELETE_TOPICS, {"topics": [{"name": name}]}, {"responses": [{"name": name}]}
    )


def test_checks_confirm_the_first_write_after_a_pause():
    """The log has grown from 10 to 20 since the last probes. An older topic could hide in these ten records."""
    talk = patient()
    talk.wait(RECENT_MS + 1)
    talk.request(talk.client(1), CREATE, payload=payload_of(CREATE, 7, TOPIC), api_version=7, names=ORDERS)
    talk.settle()
    for node_id in (1, 2):
        talk.probed(node_id, 20)
        talk.answers(node_id, {"topics": [MISSING]})
    talk.respond(talk.last[-1], payload=response_of(CREATE, 7, TOPIC))
    talk.head(quorum(23))
    assert talk.shows(1, 23) == ["ask 1: Metadata"]
    shows_topic(talk, 1)
    talk.shows(2, 23)
    assert serves_topic(talk) == PROVEN


@pytest.mark.parametrize("error", [ErrorCode.NONE, ErrorCode.TOPIC_ALREADY_EXISTS])
def test_a_passed_check_ends_the_wait_of_a_commit_but_not_of_a_pattern_subscription(error):
    """A topic that exists already may have been created by another program just now."""
    talk = patient(Barrier.ON_USE)
    talk.write(talk.client(1), CREATE, TOPIC, {"topics": [{"name": "orders", "error_code": error}]})
    heads(talk, 12)
    assert talk.uses(talk.client(2), HEARTBEAT, PATTERN) + talk.uses(talk.client(2), COMMIT, ORDERS) == []
    talk.shows(2, 12)
    shows_topic(talk, 2)
    assert serves_topic(talk) == resumed(api="OffsetCommit")
    assert talk.shows(2, 13) == resumed(api="ConsumerGroupHeartbeat")


@pytest.mark.parametrize(
    ("first", "second", "waits"),
    [(grants, configures, True), (configures, grants, True), (configures, configures, False)],
)
def test_a_read_waits_until_an_acl_in_a_merged_write_is_applied(monkeypatch, first, second, waits):
    monkeypatch.setattr(lifecycle, "WRITES_MAX", 2)
    talk = patient(Barrier.ON_USE, brokers=1)
    for write in (first, second, configures):
        write(talk, talk.client(1))
    heads(talk, 13)
    lines = talk.request(talk.client(1, session="another"), METADATA) + talk.head(quorum(13)) + talk.shows(1, 13)
    assert (SENT not in lines) is waits
    assert (SENT in talk.shows(1, 14)) is waits


@pytest.mark.parametrize("is_own", [True, False])
def test_a_commit_does_not_wait_again_for_a_topic_whose_creation_was_confirmed(is_own):
    """The topic was missing at first. Broker 2 may still lack it only if Kafka has created it automatically."""
    reader = Reader()
    talk = reader.talk
    reader.reads(MISSING)
    if is_own:
        writes(talk, talk.client(1))
        talk.head(quorum(12))
        talk.shows(1, 12)
        shows_topic(talk, 1)
        talk.shows(2, 12)
        assert serves_topic(talk) == PROVEN
    reader.reads(topic())
    assert (talk.uses(talk.client(2), COMMIT, ORDERS) is None) is is_own


@pytest.mark.parametrize(("showing", "is_held"), [((1,), True), ((1, 2), False)])
def test_a_topic_is_created_again_at_once_while_its_deletion_is_pending_behind_another_write(showing, is_held):
    talk = patient(Barrier.ON_USE)
    configures(talk, talk.client(1), "other")
    deletes(talk)
    heads(talk, 12)
    for node_id in showing:
        talk.shows(node_id, 12)
    assert ("deliver" not in writes(talk, talk.client(1))) is is_held
