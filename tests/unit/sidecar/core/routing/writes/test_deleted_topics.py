"""Which CreateTopics requests may create a topic that a broker still has from before."""

from dataclasses import replace

import pytest

from tests.unit.sidecar.core.conversation import response_of
from tests.unit.sidecar.core.messages.test_write_outcomes import request
from tidegate.codec.api_keys import ApiKey
from tidegate.codec.pausing import PAUSE_BYTES
from tidegate.sidecar.core.cluster.known_topics import KnownTopics
from tidegate.sidecar.core.cluster.view import Broker, Head
from tidegate.sidecar.core.routing.writes import deleted_topics
from tidegate.sidecar.core.routing.writes.deleted_topics import DeletedTopics

DELETE = request(ApiKey.DELETE_TOPICS)
LATE, PROMPT = Broker(node_id=1, visible=10), Broker(node_id=2, visible=11)
BOTH = [LATE, PROMPT]


def response(*names, message=""):
    results = [{"name": name, "error_message": message} for name in names]
    return response_of(ApiKey.DELETE_TOPICS, DELETE.api_version, {"responses": results})


def creation(*names):
    return request(ApiKey.CREATE_TOPICS, topics=[{"name": name} for name in names])


def after(*responses):
    """The topics in these responses were deleted by offset 11."""
    deleted = DeletedTopics(KnownTopics())
    for payload in responses:
        deleted.add(DELETE, payload, 1, BOTH)
    deleted.head_confirmed(Head(offset=11, leader_epoch=1, probe_sent=2))
    return deleted


def held(deleted, brokers=BOTH):
    return "".join(name for name in "abcd" if deleted.are_created_by(creation("new", name), brokers))


def test_deletions_add_up_until_all_brokers_show_them():
    deleted = after(response("a"), response("b", "c"))
    assert held(deleted) == "abc"
    assert held(deleted, [PROMPT]) == ""


def test_a_later_deletion_does_not_bring_back_those_that_all_brokers_show():
    deleted = after(response("a"))
    deleted.add(DELETE, response("b"), 3, [PROMPT])
    assert held(deleted, [PROMPT]) == "b"


def test_only_create_topics_creates_them():
    assert not after(response(None)).are_created_by(request(ApiKey.CREATE_PARTITIONS, topics=[{"name": "a"}]), BOTH)


@pytest.mark.parametrize("unclear", [response("a", None), response("a")[:-3]], ids=["without a name", "malformed"])
def test_after_an_unclear_deletion_any_topic_may_be_among_them(unclear):
    deleted = after(unclear, response("b"))
    assert held(deleted) == "abcd"
    assert held(deleted, [PROMPT]) == ""


@pytest.mark.parametrize(("size", "names"), [(PAUSE_BYTES, "a"), (PAUSE_BYTES + 1, "abcd")])
def test_a_long_response_is_not_read(size, names):
    padding = size - len(response("a", message="x" * 1000)) + 1000
    assert held(after(response("a", message="x" * padding))) == names


@pytest.mark.parametrize(("size", "is_held"), [(PAUSE_BYTES, False), (PAUSE_BYTES + 1, True)])
def test_a_long_request_is_not_read_and_counts_only_while_a_deletion_is_under_way(size, is_held):
    long = replace(creation("b"), payload=creation("b").payload.ljust(size))
    assert after(response("a")).are_created_by(long, BOTH) is is_held
    assert not after().are_created_by(long, BOTH)


@pytest.mark.parametrize(("limit", "names"), [(3, "abc"), (2, "abcd")])
def test_beyond_a_limit_names_are_not_kept(monkeypatch, limit, names):
    monkeypatch.setattr(deleted_topics, "NAMES_MAX", limit)
    assert held(after(*map(response, "abc"))) == names


def test_the_deletions_of_another_log_are_forgotten():
    deleted = after(response("a"))
    deleted.reset()
    assert held(deleted) == ""
