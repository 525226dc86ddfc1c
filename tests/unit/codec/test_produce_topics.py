"""Topics are taken out of a Produce request, and their errors are put into the response, in every version."""

import pytest

from tidegate.codec import CodecError, decode_response, encode_request, encode_response
from tidegate.codec.api_keys import ApiKey
from tidegate.codec.headers import RequestHeader, ResponseHeader, encode_request_header, encode_response_header
from tidegate.codec.produce_topics import TopicPartitions, produced_topics, with_errors, without_topics
from tidegate.codec.registry import known_versions

pytestmark = pytest.mark.parametrize("version", known_versions(ApiKey.PRODUCE))


def key(version, number):
    return number.to_bytes(16) if version >= 13 else f"topic-{number}"


def named(version, number):
    return {"topic_id" if version >= 13 else "name": key(version, number)}


def request(version, numbers):
    header = RequestHeader(api_key=ApiKey.PRODUCE, api_version=version, correlation_id=5, client_id="producer")
    partitions = [{"index": 4, "records": b"records"}, {"index": 1, "records": None}]
    topics = [{**named(version, number), "partition_data": partitions} for number in numbers]
    body = {"transactional_id": "id", "acks": -1, "timeout_ms": 9, "topic_data": topics}
    return encode_request_header(header) + encode_request(ApiKey.PRODUCE, version, body)


@pytest.mark.parametrize("removed", [[0], [1, 126], [127], range(128)])
def test_the_rest_equals_a_request_that_never_had_the_topics(version, removed):
    """The length of 128 topics takes two bytes in the flexible versions, and that of 126 topics takes one."""
    payload = request(version, range(128))
    rest, partitions = without_topics(payload, produced_topics(payload), {key(version, n) for n in removed})
    assert rest == request(version, [number for number in range(128) if number not in removed])
    assert partitions == tuple(TopicPartitions(key(version, number), (4, 1)) for number in removed)


def test_a_truncated_request_is_malformed(version):
    payload = request(version, [0, 1])
    for length in range(8, len(payload) - 1):
        with pytest.raises(CodecError):
            produced_topics(payload[:length])


@pytest.mark.parametrize("count", [0, 126])
def test_the_response_keeps_all_that_the_broker_has_sent(version, count):
    header = encode_response_header(ResponseHeader(correlation_id=5), ApiKey.PRODUCE, version)
    accepted = [{**named(version, n), "partition_responses": [{"index": 2, "base_offset": 8}]} for n in range(count)]
    refused = {**named(version, 500), "partition_responses": [{"index": 3, "error_code": 6, "base_offset": -1}]}
    after = {"throttle_time_ms": 7, "node_endpoints": [{"node_id": 2, "host": "broker", "port": 1}]}

    def response(topics):
        return header + encode_response(ApiKey.PRODUCE, version, {"responses": topics, **after})

    changed = with_errors(response(accepted), version, [TopicPartitions(key(version, 500), (3,))], 6)
    assert changed == response([refused, *accepted])
    assert len(decode_response(ApiKey.PRODUCE, version, changed, len(header))["responses"]) == count + 1
