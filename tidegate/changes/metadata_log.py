"""The requests of an observer of the metadata log, and what the responses say. Pure.

An observer here has no log of its own. It asks only from committed offsets, so it never has to truncate: records above
the high watermark are ignored, and fetched again once they are committed. Sources: KIP-595, KIP-630, KIP-853, and
Kafka's KafkaRaftClient.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Any, Final, final

from tidegate.codec.log.batches import RecordBatch, read_batches
from tidegate.config.values import PORT_MAX, HostPort

Body = dict[str, Any]

TOPIC: Final = "__cluster_metadata"
TOPIC_ID: Final = bytes(15) + b"\1"
FETCH_VERSION_MIN: Final = 17
"""Kafka 3.9. The first version in which a controller names the address of the leader."""
POLL_MS: Final = 500
FETCH_BYTES: Final = 4 << 20
"""A controller returns a larger batch whole, and may ignore this; its own limit is 8 MiB."""

_CONSUMER: Final = -1
"""The replica id of a reader that the quorum does not keep track of."""


@final
@dataclass(frozen=True, slots=True, kw_only=True)
class Position:
    """A place in the log, or the id of a snapshot, which ends there.

    Attributes:
        offset: The next offset to read.
        epoch: The leader epoch of the record before it; None if unknown.
    """

    offset: int
    epoch: int | None


START: Final = Position(offset=0, epoch=0)


@final
@dataclass(frozen=True, slots=True, kw_only=True)
class Fetched:
    """What the active controller has after a position.

    Attributes:
        batches: The committed batches, in order.
        is_waiting: Whether there are records that are not committed yet.
        high_watermark: The first offset that is not committed; -1 while a new leader does not know it.
        log_start_offset: The first offset of the log.
        snapshot: The latest snapshot, if the position is before the log's start.
        is_diverging: Whether the log has no such position: it is not the log that was read before.
    """

    batches: tuple[RecordBatch, ...]
    is_waiting: bool
    high_watermark: int
    log_start_offset: int
    snapshot: Position | None
    is_diverging: bool


@final
@dataclass(frozen=True, slots=True, kw_only=True)
class ControllerResponse:
    """What responses to Fetch and FetchSnapshot have in common.

    Attributes:
        error_code: Of the response or of its partition.
        leader_epoch: The epoch of the quorum, as far as the controller knows.
        leader: The address of the active controller, if the controller knows it.
        partition: The only partition; empty after an error of the whole response.
    """

    error_code: int
    leader_epoch: int
    leader: HostPort | None
    partition: Body


def fetch_request(position: Position, leader_epoch: int) -> Body:
    """The body of a Fetch request that waits for records after a position."""
    partition = {
        "partition": 0,
        "current_leader_epoch": leader_epoch,
        "fetch_offset": position.offset,
        # The latest epoch is accepted for every offset within the log.
        "last_fetched_epoch": leader_epoch if position.epoch is None else position.epoch,
        "partition_max_bytes": FETCH_BYTES,
    }
    return {
        "replica_state": {"replica_id": _CONSUMER},
        "max_wait_ms": POLL_MS,
        "min_bytes": 0,
        "max_bytes": FETCH_BYTES,
        "isolation_level": 0,
        "session_id": 0,
        "topics": [{"topic_id": TOPIC_ID, "partitions": [partition]}],
        "forgotten_topics_data": [],
        "rack_id": "",
    }


def snapshot_request(snapshot: Position, byte_offset: int, leader_epoch: int) -> Body:
    """The body of a FetchSnapshot request."""
    partition = {
        "partition": 0,
        "current_leader_epoch": leader_epoch,
        "snapshot_id": {"end_offset": snapshot.offset, "epoch": snapshot.epoch},
        "position": byte_offset,
    }
    topics = [{"name": TOPIC, "partitions": [partition]}]
    return {"replica_id": _CONSUMER, "max_bytes": FETCH_BYTES, "topics": topics}


def read_response(response: Body) -> ControllerResponse:
    """The result, and the leader, in a response to Fetch or FetchSnapshot."""
    topics = response["responses"] if "responses" in response else response["topics"]
    partition: Body = next((partition for topic in topics for partition in topic["partitions"]), {})
    current = partition.get("current_leader", {"leader_id": -1, "leader_epoch": -1})
    endpoints = {node["node_id"]: node for node in response.get("node_endpoints", ())}
    leader = endpoints.get(current["leader_id"])
    if leader is not None and not 0 < leader["port"] <= PORT_MAX:
        leader = None
    return ControllerResponse(
        error_code=response["error_code"] or partition.get("error_code", 0),
        leader_epoch=current["leader_epoch"],
        leader=None if leader is None else HostPort(leader["host"], leader["port"]),
        partition=partition,
    )


def read_fetched(partition: Body, position: Position) -> Fetched:
    """The result of a Fetch without an error.

    Raises:
        CodecError: A batch is malformed.
    """
    high_watermark, snapshot = partition["high_watermark"], partition["snapshot_id"]
    batches = list(read_batches(partition["records"] or b"", partial=True))
    committed = [batch for batch in batches if batch.header.last_offset < high_watermark]
    return Fetched(
        # The first batch may begin before the position, but not end before it.
        batches=tuple(batch for batch in committed if batch.header.last_offset >= position.offset),
        is_waiting=len(committed) < len(batches),
        high_watermark=high_watermark,
        log_start_offset=partition["log_start_offset"],
        snapshot=Position(offset=snapshot["end_offset"], epoch=snapshot["epoch"]) if snapshot["epoch"] >= 0 else None,
        is_diverging=partition["diverging_epoch"]["epoch"] >= 0,
    )


def after_snapshot(fetched: Fetched, wanted: int) -> Position:
    """Where to go on once the snapshot has been read: at `wanted`, or else at the next offset that can be read.

    A controller accepts the log's first offset only with the epoch of the record before it. That is known if the latest
    snapshot ends there; otherwise reading starts one record later.
    """
    snapshot, log_start = fetched.snapshot, fetched.log_start_offset
    assert snapshot is not None, "called only with a snapshot"
    offset = max(wanted, log_start + 1)
    return snapshot if offset > snapshot.offset or log_start == snapshot.offset else Position(offset=offset, epoch=None)
