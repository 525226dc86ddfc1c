"""Which responses to group heartbeats reveal metadata."""

import pytest

from tests.unit.sidecar.core.conversation import response_of
from tidegate.codec.api_keys import ApiKey
from tidegate.sidecar.core.messages.assignments import reveals_metadata
from tidegate.sidecar.core.messages.disposition import plain_request

CONSUMER, STREAMS = ApiKey.CONSUMER_GROUP_HEARTBEAT, ApiKey.STREAMS_GROUP_HEARTBEAT


@pytest.mark.parametrize(
    ("api_key", "body", "reveals"),
    [
        (CONSUMER, {"assignment": None}, False),
        (CONSUMER, {"assignment": {"topic_partitions": []}}, True),
        (STREAMS, {}, False),
        (STREAMS, {"standby_tasks": []}, True),
    ],
)
def test_a_heartbeat_reveals_metadata_with_any_assignment_even_an_empty_one(api_key, body, reveals):
    assert reveals_metadata(plain_request(api_key, 0), response_of(api_key, 0, body)) is reveals


def test_a_heartbeat_that_is_long_or_too_new_to_be_read_may_reveal_metadata():
    def padded(size):
        length = size - len(response_of(CONSUMER, 0, {"error_message": "x" * 200})) + 200
        return response_of(CONSUMER, 0, {"error_message": "x" * length})

    assert [reveals_metadata(plain_request(CONSUMER, 0), padded(size)) for size in (1024, 1025)] == [False, True]
    assert reveals_metadata(plain_request(CONSUMER, 99), padded(500))


def test_other_responses_count_by_their_api():
    apis = ApiKey.OFFSET_FETCH, ApiKey.HEARTBEAT
    assert [reveals_metadata(plain_request(api_key, 0), b"") for api_key in apis] == [True, False]
