"""Checks and changes the topics of a Metadata response without decoding them.

A client may request ten thousand topics; the response has five megabytes and takes seconds to decode. So the functions
only skip from topic to topic, and pause regularly (`codec.pausing`).
"""

import struct
from collections.abc import Iterator, Set
from typing import Final, NamedTuple, final
from zlib import crc32

from tidegate.codec.api_keys import ApiKey
from tidegate.codec.fields import FieldCodec, response_fields
from tidegate.codec.pausing import Pace, Pausing

NO_LEADER: Final = b"\xff\xff\xff\xff"
_INDEX_AT, _LEADER_AT = 2, 6
"""In every version a topic starts with its error code, and a partition with error code, index and leader."""
_CHECKSUM_BYTES: Final = 262_144
"""How much is summed between two pauses."""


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
    topics = _topics(api_version)
    for start, _ in topics.spans(payload, body_offset):
        found, offset = {}, start
        for name, field in topics.element.items():
            if name == "partitions":
                break
            found[name], offset = field.decode(payload, offset)
        count, _ = field.read_count(payload, offset)
        yield ListedTopic(start, found["error_code"], found["name"] or "", found.get("topic_id", b""), count)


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
