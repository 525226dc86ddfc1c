"""Waits for the next record of the metadata log that a healthy cluster can be spared."""

import pytest

from tests.unit.sidecar.core.conversation import Conversation, quorum
from tests.unit.sidecar.core.messages.sample_requests import request
from tests.unit.sidecar.core.routing.starts import CREATE, METADATA, at_rest
from tidegate.codec.api_keys import ApiKey
from tidegate.codec.error_codes import ErrorCode
from tidegate.sidecar.core.exchanges.events import RequestReceived
from tidegate.sidecar.core.routing.settings import Barrier, GateSettings

EXISTS = ErrorCode.TOPIC_ALREADY_EXISTS
BROKER = 4


def written(api_key, response, barrier=Barrier.VISIBLE):
    """The head after a write is 12."""
    talk = Conversation(settings=GateSettings(write_barrier=barrier))
    at_rest(talk, 1, 2)
    talk.write(talk.client(1), api_key, {}, response)
    talk.head(quorum(12))
    return talk


@pytest.mark.parametrize(
    ("api_key", "response", "proven_at"),
    [
        (CREATE, {"topics": [{"error_code": EXISTS}]}, 11),
        (CREATE, {"topics": [{"error_code": EXISTS}, {"error_code": ErrorCode.NONE}]}, 12),
        (CREATE, {"topics": [{"error_code": EXISTS}, {"error_code": ErrorCode.REQUEST_TIMED_OUT}]}, 12),
        (ApiKey.CREATE_PARTITIONS, {"results": [{"error_code": ErrorCode.INVALID_PARTITIONS}]}, 12),
        (ApiKey.DELETE_TOPICS, {"responses": [{"error_code": ErrorCode.UNKNOWN_TOPIC_OR_PARTITION}]}, 12),
    ],
)
def test_record_before_the_head_proves_an_existing_topic(api_key, response, proven_at):
    talk = written(api_key, response)
    for offset in range(10, proven_at + 1):
        assert talk.core.gate.barrier.writes
        talk.shows(1, offset)
        talk.shows(2, offset)
    assert not talk.core.gate.barrier.writes


def test_read_after_an_existing_topic():
    talk = written(CREATE, {"topics": [{"error_code": EXISTS}]})
    client = talk.client(1)
    talk.shows(1, 11)
    talk.shows(2, 11)
    assert talk.request(client, METADATA) == ["send Metadata upstream"]


@pytest.mark.parametrize(("api_key", "sent_at"), [(METADATA, 11), (ApiKey.DESCRIBE_LOG_DIRS, 12)])
def test_given_up_broker_must_show_an_existing_topic(api_key, sent_at):
    talk = written(CREATE, {"topics": [{"error_code": EXISTS}]})
    client = talk.client(2, identity=None)
    talk.shows(1, 11)
    assert "deliver" in talk.wait(3000)
    talk.request(client, api_key)
    for offset in range(10, sent_at + 1):
        assert talk.core.gate.held
        talk.shows(2, offset)
    assert not talk.core.gate.held


def test_other_promises_require_the_head():
    talk = Conversation(settings=GateSettings(write_barrier=Barrier.VISIBLE))
    at_rest(talk, 1, 2)
    talk.write(talk.client(1), CREATE, {}, {"topics": [{"error_code": ErrorCode.POLICY_VIOLATION}]})
    talk.write(talk.client(1), CREATE, {}, {"topics": [{"error_code": EXISTS}]})
    talk.head(quorum(12))
    talk.shows(1, 11)
    talk.shows(2, 11)
    assert talk.request(talk.client(1), METADATA) == []
    assert "send Metadata upstream" in talk.shows(1, 12)


OWN_CONFIGS = (ApiKey.DESCRIBE_CONFIGS, {"resources": [{"resource_type": BROKER, "resource_name": "1"}]})
LOG_DIRS = (ApiKey.DESCRIBE_LOG_DIRS, {})


@pytest.mark.parametrize(
    ("write", "read", "waits"),
    [(CREATE, OWN_CONFIGS, False), (CREATE, LOG_DIRS, True), (ApiKey.INCREMENTAL_ALTER_CONFIGS, OWN_CONFIGS, True)],
)
def test_which_local_reads_wait_for_the_next_record(write, read, waits):
    talk = written(write, {}, Barrier.NONE)
    client = talk.client(1)
    talk.shows(1, 12)
    api_key, body = read
    lines = talk(RequestReceived(client, request(api_key, **body)))
    assert (lines == []) is waits
