"""Checks and changes the topics of a Metadata response without decoding them.

A client may request ten thousand topics; the response has five megabytes and takes seconds to decode. So the functions
only skip from topic to topic, and pause regularly (`codec.pausing`).
"""

import struct
from collections.abc import Iterator, Set
from functools import cache
from itertools import pairwise
from typing import Final, NamedTuple, final
from zlib import crc32

from tidegate.codec.api_keys import ApiKey
from tidegate.codec.compiled import check_version
from tidegate.codec.decoding import Decode, field_decoder
from tidegate.codec.elements import Elements, element_of, elements_of, offsets, read_count, split_at
from tidegate.codec.layout import SIZE
from tidegate.codec.pausing import Pace, Pausing
from tidegate.codec.registry import response_table
from tidegate.codec.schema import Scalar

NO_LEADER: Final = b"\xff\xff\xff\xff"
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
    plan = _plan(api_version)
    for start, _ in pairwise(offsets(payload, body_offset, plan.topics)):
        found, offset = {}, start
        for name, decode in plan.before_partitions:
            found[name], offset = decode(payload, offset)
        count, _ = read_count(payload, offset, plan.partitions.flexible, "partitions")
        yield ListedTopic(start, found["error_code"], found["name"] or "", found.get("topic_id", b""), count)


def leaders_of(payload: bytes, api_version: int, topic: ListedTopic) -> Iterator[tuple[int, int, int]]:
    """For each partition of a topic its index, its leader, and the offset of its end."""
    plan = _plan(api_version)
    for start, end in pairwise(offsets(payload, topic.offset, plan.partitions)):
        index, leader_id = struct.unpack_from(">ii", payload, start + plan.leader_at - 4)
        yield index, leader_id, end


def checksum_of_topics(payload: bytes, api_version: int, body_offset: int) -> Pausing[int]:
    """A checksum of a Metadata response from its topics on: before them is a controller that brokers choose at random.

    Raises:
        CodecError: The response is malformed before its topics, or the version is unknown.
    """
    first = next(offsets(payload, body_offset, _plan(api_version).topics))
    checksum = api_version
    for start in range(first, len(payload), _CHECKSUM_BYTES):
        if start > first:
            yield
        checksum = crc32(memoryview(payload)[start : start + _CHECKSUM_BYTES], checksum)
    return checksum


def any_has_error(payload: bytes, api_version: int, body_offset: int, error_code: int) -> Pausing[bool]:
    """Whether any topic of a Metadata response has this error. Errors of partitions do not count.

    Raises:
        CodecError: The response is malformed up to that topic, or the version is unknown.
    """
    wanted, pace = error_code.to_bytes(2, "big"), Pace(body_offset)
    for start, end in pairwise(offsets(payload, body_offset, _plan(api_version).topics)):
        if payload[start : start + 2] == wanted:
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
    plan, pace = _plan(api_version), Pace(body_offset)
    gone = {node_id.to_bytes(4, "big", signed=True) for node_id in node_ids}
    error, changed = error_code.to_bytes(2, "big"), bytearray(payload)
    for topic, _ in pairwise(offsets(payload, body_offset, plan.topics)):
        for start, end in pairwise(offsets(payload, topic, plan.partitions)):
            leader_at = start + plan.leader_at
            if payload[leader_at : leader_at + 4] in gone:
                changed[start : start + 2] = error
                changed[leader_at : leader_at + 4] = NO_LEADER
            if pace.is_due(end):
                yield
    return bytes(changed)


@final
class _Plan(NamedTuple):
    """Where the fields are in one version.

    Attributes:
        topics: Topics in the body. A topic starts with its error code.
        partitions: Partitions in a topic. A partition starts with its error code.
        leader_at: Offset of the leader in a partition, right after its index.
        before_partitions: Names and decoders of the first fields of a topic.
    """

    topics: Elements
    partitions: Elements
    leader_at: int
    before_partitions: tuple[tuple[str, Decode], ...]


@cache
def _plan(version: int) -> _Plan:
    table = response_table(ApiKey.METADATA)
    check_version(table, version)
    flexible = table.is_flexible(version)
    topic = element_of(table.body, "topics")
    before_leader, _ = split_at(element_of(topic, "partitions"), "leader_id")
    return _Plan(
        topics=elements_of(table.body, "topics", version, flexible),
        partitions=elements_of(topic, "partitions", version, flexible),
        leader_at=sum(SIZE[f.type] for f in before_leader if isinstance(f.type, Scalar) and version in f.versions),
        before_partitions=tuple(
            (f.name, field_decoder(f, version, flexible, "topics."))
            for f in split_at(topic, "partitions")[0]
            if version in f.versions
        ),
    )
