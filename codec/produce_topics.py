"""Takes topics out of a Produce request, and puts errors for their partitions into the response. The records are not
decoded, and all other bytes are copied unchanged.

The caller decides which topics to take out. All functions raise `CodecError` if the message is malformed.
"""

from collections.abc import Collection, Sequence
from itertools import islice
from struct import Struct
from typing import Final, NamedTuple

from tidegate.codec.api_keys import ApiKey
from tidegate.codec.errors import CodecError
from tidegate.codec.fields import FieldCodec, fields_of, response_fields
from tidegate.codec.headers import peek_request, request_body_offset, response_body_offset
from tidegate.codec.primitives import write_unsigned_varint
from tidegate.codec.registry import request_table

ELEMENTS_MAX: Final = 4096
"""The largest number of topics that are read from one request, and of partitions that are taken out of it.

The functions here do not yield to the event loop.
"""
_BATCH_HEADER: Final = Struct(">16xb26xqhi")

TopicKey = str | bytes
"""A topic's name, or the topic's id from version 13 on."""


class ProducedTopic(NamedTuple):
    """One topic of a Produce request, with the offsets at which its bytes begin and end in the request's payload."""

    key: TopicKey
    start: int
    end: int


class TopicPartitions(NamedTuple):
    """The indexes of the partitions that a Produce request has for one topic."""

    key: TopicKey
    indexes: tuple[int, ...]


class Batch(NamedTuple):
    """A record batch of an idempotent producer.

    Attributes:
        stream: the topic, the partition, and the producer's id and epoch, within which sequence numbers count.
    """

    stream: tuple[TopicKey, int, int, int]
    sequence: int


def produced_topics(payload: bytes) -> list[ProducedTopic]:
    """Returns the topics of a Produce request, in the request's order."""
    array = _topic_data(payload)
    key = array.element.get("name") or array.element["topic_id"]
    spans = _spans(array, payload, request_body_offset(payload), ELEMENTS_MAX)
    return [ProducedTopic(key.read(payload, start), start, end) for start, end in spans]


def only_batch(payload: bytes, topics: Sequence[ProducedTopic]) -> Batch | None:
    """Returns the first batch of a request that has exactly one partition. Returns None for any other request, and if
    the producer is not idempotent. ``topics`` is the result of `produced_topics`.
    """
    partition_data = _topic_data(payload).element["partition_data"]
    spans = list(islice(partition_data.spans(payload, topics[0].start), 2)) if len(topics) == 1 else []
    if len(spans) != 1:
        return None
    index, records = (partition_data.element[name].read(payload, spans[0][0]) for name in ("index", "records"))
    if len(records or b"") < _BATCH_HEADER.size:
        return None
    magic, producer_id, epoch, sequence = _BATCH_HEADER.unpack_from(records)
    return Batch((topics[0].key, index, producer_id, epoch), sequence) if magic == 2 and producer_id >= 0 else None


def without_topics(
    payload: bytes, topics: Sequence[ProducedTopic], keys: Collection[TopicKey]
) -> tuple[bytes, tuple[TopicPartitions, ...]]:
    """Returns a Produce request without the topics in ``keys``, and the partitions that were taken out.

    Args:
        topics: the result of `produced_topics`. It must not be empty.
    """
    array = _topic_data(payload)
    partition_data = array.element["partition_data"]
    index = partition_data.element["index"]
    view = memoryview(payload)
    kept, removed, room = [], [], ELEMENTS_MAX
    for topic in topics:
        if topic.key in keys:
            spans = _spans(partition_data, payload, topic.start, room)
            removed.append(TopicPartitions(topic.key, tuple(index.read(payload, start) for start, _ in spans)))
            room -= len(spans)
        else:
            kept.append(view[topic.start : topic.end])
    before = view[: array.offset(payload, request_body_offset(payload))]
    return b"".join([before, _count(array, len(kept)), *kept, view[topics[-1].end :]]), tuple(removed)


def with_errors(payload: bytes, api_version: int, topics: Sequence[TopicPartitions], error_code: int) -> bytes:
    """Returns a Produce response that also has ``error_code`` for each partition of ``topics``.

    The new topics come first. Clients find a topic by its name or id, because Kafka does not keep the request's order
    either.
    """
    array = response_fields(ApiKey.PRODUCE, api_version)["responses"]
    start = array.offset(payload, response_body_offset(payload, ApiKey.PRODUCE, api_version))
    count, first = array.read_count(payload, start)
    if count < 0:
        raise CodecError(start, "responses", "must not be null")
    key = "name" if "name" in array.element else "topic_id"
    error = {"error_code": error_code, "base_offset": -1}
    added = array.encode(
        [{key: topic.key, "partition_responses": [{"index": n, **error} for n in topic.indexes]} for topic in topics]
    )
    elements = added[array.read_count(added, 0)[1] :]
    return b"".join([payload[:start], _count(array, count + len(topics)), elements, payload[first:]])


def _topic_data(payload: bytes) -> FieldCodec:
    return fields_of(request_table(ApiKey.PRODUCE), peek_request(payload)[1])["topic_data"]


def _spans(array: FieldCodec, payload: bytes, start: int, count_max: int) -> list[tuple[int, int]]:
    spans = list(islice(array.spans(payload, start), count_max + 1))
    if len(spans) > count_max:
        raise CodecError(start, array.path, f"more than {ELEMENTS_MAX} elements")
    return spans


def _count(array: FieldCodec, count: int) -> bytes:
    return write_unsigned_varint(count + 1) if array.element.flexible else count.to_bytes(4, "big")
