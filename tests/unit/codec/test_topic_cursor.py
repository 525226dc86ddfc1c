"""The cursor reads of each topic what the decoder reads, in both builds."""

from functools import cache
from unittest.mock import patch

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from tests.support.message_values import values
from tests.unit.codec.interpreted import from_source
from tidegate.codec import decode_response, encode_response, topics
from tidegate.codec.api_keys import ApiKey
from tidegate.codec.errors import CodecError
from tidegate.codec.fields import response_fields
from tidegate.codec.registry import known_versions, response_table

KEY = ApiKey.METADATA
VERSIONS = known_versions(KEY)
LEADERS = {1, 2}


def responses(version):
    scalars = (("leader_id", st.integers(-1, 3)),)
    return st.tuples(st.just(version), values(response_table(KEY), version, scalars))


RESPONSES = st.sampled_from(VERSIONS).flatmap(responses)


@cache
def interpreted_topics():
    with patch.dict("sys.modules", {"tidegate.codec.topic_cursor": from_source("topic_cursor")}):
        return from_source("topics")


@pytest.fixture(params=["running", "interpreted"], scope="module")
def build(request):
    return topics if request.param == "running" else interpreted_topics()


def assert_reads(build, payload, version):
    cursor = build.topic_cursor(payload, version, 0)
    spans = response_fields(KEY, version)["topics"].spans(payload, 0)
    for topic, span in zip(decode_response(KEY, version, payload)["topics"], spans, strict=True):
        name, topic_id = topic["name"] or "", topic.get("topic_id", b"")
        assert cursor.advance()
        assert (cursor.offset, cursor.end) == span
        assert (cursor.error_code, cursor.name(), cursor.topic_id()) == (topic["error_code"], name, topic_id)
        assert cursor.partition_count == len(topic["partitions"])
        assert cursor.has_name(name.encode())
        assert not cursor.has_name(name.encode() + b"\0")
        assert not (name and cursor.has_name(name.encode()[:-1]))
        assert cursor.may_have_id(topic_id)
        assert cursor.may_have_id(b"") == cursor.may_have_id(b"another topic id") == (not topic_id)
        if cursor.is_led_by(LEADERS):
            assert {partition["leader_id"] for partition in topic["partitions"]} <= LEADERS
    assert not cursor.advance()


@settings(max_examples=100, deadline=None)
@given(RESPONSES)
def test_cursor_equals_decoding(build, response):
    version, body = response
    assert_reads(build, encode_response(KEY, version, body), version)


@settings(max_examples=150, deadline=None)
@given(RESPONSES, st.data())
def test_damaged_bytes_raise_only_codec_errors(build, response, data):
    version, body = response
    damaged = bytearray(encode_response(KEY, version, body))
    for _ in range(data.draw(st.integers(1, 3))):
        damaged[data.draw(st.integers(0, len(damaged) - 1))] = data.draw(st.integers(0, 255))
    payload = bytes(damaged[: data.draw(st.none() | st.integers(0, len(damaged)))])
    try:
        decode_response(KEY, version, payload)
    except CodecError:
        read_all(build, payload, version)
    else:
        assert_reads(build, payload, version)


def read_all(build, payload, version):
    """Returns whether the topics are well-formed."""
    try:
        cursor = build.topic_cursor(payload, version, 0)
        while cursor.advance():
            cursor.name()
            cursor.is_led_by(LEADERS)
            assert cursor.offset < cursor.end <= len(payload)
    except CodecError:
        return False
    return True


def topic(name="orders", partitions=2, replicas=3):
    partition = {"leader_id": 1, "replica_nodes": [1] * replicas, "isr_nodes": [1]}
    return {"name": name, "partitions": [partition] * partitions}


@pytest.mark.parametrize("version", VERSIONS)
def test_usual_topics_need_no_decoder(build, version):
    """Only for a topic that the cursor has read itself does it know the leaders."""
    usual = [topic(), topic("n" * 126), topic("n" * 127), topic("n" * 249), topic(partitions=127), topic(replicas=126)]
    payload = encode_response(KEY, version, {"topics": usual})
    assert_reads(build, payload, version)
    cursor = build.topic_cursor(payload, version, 0)
    while cursor.advance():
        assert (cursor.is_led_by({1}), cursor.is_led_by({2})) == (True, False)


@pytest.mark.parametrize("version", [8, 12])
def test_long_lengths(build, version):
    unusual = [topic(replicas=127), topic(replicas=256), topic("n" * 16_383), topic()]
    assert_reads(build, encode_response(KEY, version, {"topics": unusual}), version)


def test_tagged_fields_are_skipped(build):
    payload = encode_response(KEY, 12, {"topics": [topic(partitions=1), topic("next")]})
    (_, end), _ = response_fields(KEY, 12)["topics"].spans(payload, 0)
    # The tagged sections of the topic and of its partition.
    for at in (end - 1, end - 6):
        assert_reads(build, payload[:at] + b"\x01\x07\x02ab" + payload[at + 1 :], 12)


@pytest.mark.parametrize("version", [0, 8, 12])
def test_cut_topic_or_invalid_name_is_an_error(build, version):
    payload = encode_response(KEY, version, {"topics": [topic()]})
    ((_, end),) = response_fields(KEY, version)["topics"].spans(payload, 0)
    assert [length for length in range(end + 1) if read_all(build, payload[:length], version)] == [end]
    assert not read_all(build, payload.replace(b"orders", b"order\xff"), version)
