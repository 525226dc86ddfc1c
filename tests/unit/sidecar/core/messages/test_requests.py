"""What the sidecar reads in a gated request, and what it sends to the broker."""

import pytest

from tidegate.codec import decode_request, encode_request
from tidegate.codec.api_keys import ApiKey
from tidegate.codec.consistency_state import ConsistencyState
from tidegate.codec.headers import RequestHeader, encode_request_header, peek_request, request_body_offset
from tidegate.codec.pausing import PAUSE_BYTES, finish
from tidegate.sidecar.core.exchanges.exchange import Request
from tidegate.sidecar.core.messages.requests import payload_to_send, read_only_version, read_request


def metadata(topic: str | None, *, correlation_id: int = 7, version: int = 12, token: int | None = None) -> bytes:
    state = None if token is None else ConsistencyState(cluster_id="c", consistency_token=token)
    header = RequestHeader(
        api_key=ApiKey.METADATA,
        api_version=version,
        correlation_id=correlation_id,
        client_id="client",
        consistency_state=state,
    )
    topics = None if topic is None else [{"name": topic}]
    return encode_request_header(header) + encode_request(ApiKey.METADATA, version, {"topics": topics})


def read(payload: bytes) -> Request:
    return finish(read_request(payload))


@pytest.mark.parametrize("version", [3, 12])
def test_each_request_is_sent_with_its_own_correlation_id(version: int) -> None:
    request = read(metadata("orders", correlation_id=7, version=version))
    for correlation_id in (7, 8):
        sent = payload_to_send(request, correlation_id, read_only=False)
        assert sent == metadata("orders", correlation_id=correlation_id, version=version)


@pytest.mark.parametrize("version", [1, 3, 4, 12])
def test_a_read_only_request_creates_no_topics(version: int) -> None:
    request = read(metadata("orders", version=version))
    sent = payload_to_send(request, -8, read_only=True)
    sent_version = read_only_version(request)
    assert peek_request(sent) == (ApiKey.METADATA, sent_version, -8)
    body = decode_request(ApiKey.METADATA, sent_version, sent, request_body_offset(sent))
    assert body["allow_auto_topic_creation"] is False
    assert [topic["name"] for topic in body["topics"]] == ["orders"]


def test_only_a_request_that_names_topics_may_create_them() -> None:
    assert read(metadata("orders")).topics_end > 0
    assert read(metadata("orders", version=3)).topics_end > 0
    assert read(metadata(None)).topics_end == 0


def test_the_consistency_state_of_the_client_is_read() -> None:
    states = [read(metadata("orders", token=token)).state for token in (1, 2)]
    assert [state and state.consistency_token for state in states] == [1, 2]


def test_large_requests_are_read_like_small_ones() -> None:
    payload = metadata("o" * 2 * PAUSE_BYTES)
    assert read(payload).topics_end > PAUSE_BYTES


@pytest.mark.parametrize(
    ("version", "topics", "lists_all"),
    [(0, [], True), (0, [{"name": "a"}], False), (1, None, True), (1, [], False), (12, None, True), (12, [], False)],
)
def test_a_request_for_all_topics_is_recognised(version: int, topics: list | None, lists_all: bool) -> None:
    header = RequestHeader(api_key=ApiKey.METADATA, api_version=version, correlation_id=1, client_id="")
    payload = encode_request_header(header) + encode_request(ApiKey.METADATA, version, {"topics": topics})
    assert read(payload).lists_all_topics is lists_all
