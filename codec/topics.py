"""Reads, checks and changes the topics of Metadata messages without decoding their partitions.

A client may request ten thousand topics; the response has five megabytes and takes seconds to decode. So the functions
only skip from topic to topic, and pause regularly (`codec.pausing`).

While librdkafka begins to use topics, each of its requests names all that it has no leaders for yet. So hundreds of
requests and responses list nearly the same topics, and each topic is decoded only the first time.
"""

import struct
from collections.abc import Callable, Iterator, Set
from typing import Any, Final, NamedTuple, final
from zlib import crc32

from tidegate.codec.api_keys import ApiKey
from tidegate.codec.fields import FieldCodec, fields_of, response_fields
from tidegate.codec.pausing import Pace, Pausing
from tidegate.codec.registry import request_table

NO_LEADER: Final = b"\xff\xff\xff\xff"
_INDEX_AT, _LEADER_AT = 2, 6
"""In every version a topic starts with its error code, and a partition with error code, index and leader."""
_CHECKSUM_BYTES: Final = 262_144
"""How much is summed between two pauses."""
_KEY_BYTES_MAX: Final = 160
"""How much of a topic identifies it in the cache: enough for the fields before its partitions, with a long name."""
_DECODED_MAX: Final = 2048
"""The most topics of a message that are cached. There is room for those of a request and of its response: 2 MB."""

_DecodeTopic = Callable[[FieldCodec, bytes, int], tuple[tuple[Any, ...], int]]
_decoded: Final[dict[tuple[FieldCodec, bytes], tuple[Any, ...]]] = {}


@final
class ListedTopic(NamedTuple):
    """A topic in a Metadata response, which begins at `offset`; a name or an id that it lacks is empty."""

    offset: int
    error_code: int
    name: str
    topic_id: bytes
    partition_count: int


def listed_topics(payload: bytes, api_version: int, body_offset: int) -> Iterator[ListedTopic]:
    """The topics of a Metadata response. The caller has to pause.

    Raises:
        CodecError: While iterating: the response is malformed, or the version is unknown.
    """
    for start, _, fields in _decode_topics(_topics(api_version), payload, body_offset, _decode_listed):
        # The constructor of a named tuple is interpreted, and would take longer than the rest.
        yield tuple.__new__(ListedTopic, (start, *fields))


def requested_topics(payload: bytes, api_version: int, body_offset: int) -> Iterator[tuple[int, str | None, bytes]]:
    """For each topic of a Metadata request the offset of its end, its name and its id. The caller has to pause.

    Raises:
        CodecError: While iterating: the request is malformed, or the version is unknown.
    """
    topics = fields_of(request_table(ApiKey.METADATA), api_version)["topics"]
    for _, end, (name, topic_id) in _decode_topics(topics, payload, body_offset, _decode_requested):
        yield end, name, topic_id


def _decode_topics(
    topics: FieldCodec, payload: bytes, body_offset: int, decode: _DecodeTopic
) -> Iterator[tuple[int, int, tuple[Any, ...]]]:
    """Where each topic starts and ends, and its decoded fields; those of recent topics come from a cache."""
    count, _ = topics.read_count(payload, topics.offset(payload, body_offset))
    for start, end in topics.spans(payload, body_offset):
        key_end = min(end, start + _KEY_BYTES_MAX)
        key = topics, payload[start:key_end]
        fields = _decoded.get(key)
        if fields is None:
            fields, decoded_end = decode(topics, payload, start)
            # A message with more topics than the cache holds would only evict its own.
            if decoded_end <= key_end and count <= _DECODED_MAX:
                if len(_decoded) >= 2 * _DECODED_MAX:
                    _decoded.clear()
                _decoded[key] = fields
        yield start, end, fields


def _decode_listed(topics: FieldCodec, payload: bytes, offset: int) -> tuple[tuple[Any, ...], int]:
    found = {}
    for name, field in topics.element.items():
        if name == "partitions":
            break
        found[name], offset = field.decode(payload, offset)
    count, offset = field.read_count(payload, offset)
    return (found["error_code"], found["name"] or "", found.get("topic_id", b""), count), offset


def _decode_requested(topics: FieldCodec, payload: bytes, offset: int) -> tuple[tuple[Any, ...], int]:
    topic, offset = topics.decode_element(payload, offset)
    return (topic["name"], topic.get("topic_id", b"")), offset


def leaders_of(payload: bytes, api_version: int, topic: ListedTopic) -> Iterator[tuple[int, int, int]]:
    """For each partition of a topic its index, its leader, and the offset of its end."""
    topics = _topics(api_version)
    for start, end in topics.element["partitions"].spans(payload, topic.offset):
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
