"""Reads, checks and changes the topics of Metadata messages without decoding their partitions.

A client may request ten thousand topics; the response has five megabytes and takes seconds to decode. So the functions
only skip from topic to topic, and pause regularly (`codec.pausing`).

While librdkafka begins to use topics, each of its requests names all that it has no leaders for yet. So hundreds of
requests list nearly the same topics, and each topic is decoded only the first time.
"""

import struct
from collections.abc import Iterator, Set
from functools import cache, partial
from typing import Final
from zlib import crc32

from tidegate.codec.api_keys import ApiKey
from tidegate.codec.fields import FieldCodec, fields_of, response_fields
from tidegate.codec.layout import SIZE
from tidegate.codec.pausing import Pace, Pausing
from tidegate.codec.registry import request_table
from tidegate.codec.schema import Array, Scalar
from tidegate.codec.skipping import skip
from tidegate.codec.topic_cursor import TopicCursor, TopicLayout

NO_LEADER: Final = b"\xff\xff\xff\xff"
_INDEX_AT, _LEADER_AT = 2, 6
"""In every version a topic starts with its error code, and a partition with error code, index and leader."""
_CHECKSUM_BYTES: Final = 262_144
"""How much is summed between two pauses."""
_KEY_BYTES_MAX: Final = 160
"""A longer topic of a request is not cached."""
_DECODED_MAX: Final = 2048
"""The most topics of a request that are cached. There is room for those of two requests: 2 MB."""

_decoded: Final[dict[tuple[FieldCodec, bytes], tuple[str | None, bytes]]] = {}


def topic_cursor(payload: bytes, api_version: int, body_offset: int) -> TopicCursor:
    """A cursor before the first topic of a Metadata response. The caller has to pause.

    Raises:
        CodecError: The response is malformed before its topics, or the version is unknown.
    """
    topics = _topics(api_version)
    count, offset = topics.read_count(payload, topics.offset(payload, body_offset))
    return TopicCursor(_layout(api_version), payload, offset, count)


@cache
def _layout(api_version: int) -> TopicLayout:
    topics = _topics(api_version)
    topic = topics.element
    partition = topic["partitions"].element

    def size(*fields: FieldCodec | None) -> int:
        types = (each.field.type for each in fields if each is not None)
        return sum(SIZE[of] for of in types if isinstance(of, Scalar))

    return TopicLayout(
        is_flexible=topic.flexible,
        id_bytes=size(topic.get("topic_id")),
        flag_bytes=size(topic.get("is_internal")),
        partition_bytes=size(*partition.values()),
        replica_lists=sum(isinstance(each.field.type, Array) for each in partition.values()),
        tail_bytes=size(topic.get("topic_authorized_operations")),
        decode=partial(_decode_listed, topics),
    )


def _decode_listed(topics: FieldCodec, payload: bytes, start: int) -> tuple[int, str, bytes, int, int]:
    end = skip(payload, start, topics.element.program, set(), topics.path)
    found = {}
    offset = start
    for name, field in topics.element.items():
        if name == "partitions":
            break
        found[name], offset = field.decode(payload, offset)
    count, _ = field.read_count(payload, offset)
    return found["error_code"], found["name"] or "", found.get("topic_id", b""), count, end


def requested_topics(payload: bytes, api_version: int, body_offset: int) -> Iterator[tuple[int, str | None, bytes]]:
    """For each topic of a Metadata request the offset of its end, its name and its id. The caller has to pause.

    Raises:
        CodecError: While iterating: the request is malformed, or the version is unknown.
    """
    topics = fields_of(request_table(ApiKey.METADATA), api_version)["topics"]
    count, _ = topics.read_count(payload, topics.offset(payload, body_offset))
    for start, end in topics.spans(payload, body_offset):
        key = topics, payload[start : min(end, start + _KEY_BYTES_MAX)]
        fields = _decoded.get(key)
        if fields is None:
            topic, _ = topics.decode_element(payload, start)
            fields = topic["name"], topic.get("topic_id", b"")
            # A request with more topics than the cache holds would only evict its own earlier topics.
            if end - start <= _KEY_BYTES_MAX and count <= _DECODED_MAX:
                if len(_decoded) >= 2 * _DECODED_MAX:
                    _decoded.clear()
                _decoded[key] = fields
        yield end, *fields


def leaders_of(payload: bytes, api_version: int, topic_offset: int) -> Iterator[tuple[int, int, int]]:
    """For each partition of the topic at this offset its index, its leader, and the offset of its end."""
    for start, end in _topics(api_version).element["partitions"].spans(payload, topic_offset):
        index, leader_id = struct.unpack_from(">ii", payload, start + _INDEX_AT)
        yield index, leader_id, end


def checksum_of_topics(payload: bytes, api_version: int, body_offset: int) -> Pausing[int]:
    """A checksum of a Metadata response from its topics on: before them is a controller that brokers choose at random.

    Raises:
        CodecError: The response is malformed before its topics, or the version is unknown.
    """
    first = _topics(api_version).offset(payload, body_offset)
    checksum = api_version
    for start in range(first, len(payload), _CHECKSUM_BYTES):
        if start > first:
            yield
        checksum = crc32(memoryview(payload)[start : start + _CHECKSUM_BYTES], checksum)
    return checksum


def any_has_error(payload: bytes, api_version: int, body_offset: int, *error_codes: int) -> Pausing[bool]:
    """Whether any topic of a Metadata response has one of these errors. Errors of partitions do not count.

    Raises:
        CodecError: The response is malformed up to that topic, or the version is unknown.
    """
    wanted = tuple(error_code.to_bytes(2, "big") for error_code in error_codes)
    pace = Pace(body_offset)
    for start, end in _topics(api_version).spans(payload, body_offset):
        if payload.startswith(wanted, start):
            return True
        if pace.is_due(end):
            yield
    return False


def without_leaders(
    payload: bytes, api_version: int, body_offset: int, node_ids: Set[int], error_code: int
) -> Pausing[bytes]:
    """The Metadata response with this error and no leader for every partition that these brokers lead.

    Raises:
        CodecError: The response is malformed up to the last topic, or the version is unknown.
    """
    topics, pace = _topics(api_version), Pace(body_offset)
    gone = {node_id.to_bytes(4, "big", signed=True) for node_id in node_ids}
    error, changed = error_code.to_bytes(2, "big"), bytearray(payload)
    for topic, _ in topics.spans(payload, body_offset):
        for start, end in topics.element["partitions"].spans(payload, topic):
            leader_at = start + _LEADER_AT
            if payload[leader_at : leader_at + 4] in gone:
                changed[start : start + 2] = error
                changed[leader_at : leader_at + 4] = NO_LEADER
            if pace.is_due(end):
                yield
    return bytes(changed)


def _topics(api_version: int) -> FieldCodec:
    return response_fields(ApiKey.METADATA, api_version)["topics"]
