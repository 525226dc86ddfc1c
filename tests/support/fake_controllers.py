"""Controllers that serve a metadata log which the test writes, with Kafka's rules for Fetch and FetchSnapshot.

async with FakeControllers(2) as controllers:
    controllers.append(("TopicRecord", {"name": "orders", "topic_id": TOPIC_ID}))
    controllers.elect(2)
"""

import asyncio
import contextlib
import ssl
from collections.abc import Mapping
from functools import partial
from types import TracebackType
from typing import Any, NamedTuple, Self

from tests.support.fake_broker import FakeBroker, FakeCluster, FakeRequest
from tests.support.fake_login import FakeSasl
from tidegate.codec.api_keys import ApiKey
from tidegate.codec.error_codes import ErrorCode
from tidegate.codec.log.batches import encode_batch, encode_control_batch
from tidegate.codec.log.control_records import ControlRecord, ControlType
from tidegate.codec.log.metadata_records import METADATA_TABLES, encode_metadata_record
from tidegate.codec.log.records import LogRecord

TIMESTAMP_MS = 1_000_000_000_000
POLL_S = 0.02
PIECE_BYTES = 100
"""The size of the pieces of a snapshot; batches are longer."""

Written = tuple[str, Mapping[str, Any]] | bytes
"""A record's name and its fields in its latest version, or its encoded value."""
_TABLES = {table.title: table for table in METADATA_TABLES.values()}


class _Batch(NamedTuple):
    end_offset: int
    encoded: bytes


class FakeControllers:
    """Controllers 1 to `count`; 1 is active at first.

    Attributes:
        nodes: Their listeners, by node id.
        high_watermark: What is committed; `append` advances it.
        log_start_offset: The first offset of the log.
    """

    def __init__(self, count: int = 1, *, tls: ssl.SSLContext | None = None, sasl: FakeSasl | None = None) -> None:
        self._cluster = FakeCluster(count, tls=tls, sasl=sasl)
        self.nodes: dict[int, FakeBroker] = self._cluster.brokers
        self.high_watermark = 0
        self.log_start_offset = 0
        self._leader_id, self._leader_epoch, self._is_active = 1, 1, True
        self._batches: list[_Batch] = []
        self._snapshot: tuple[int, int, bytes] | None = None
        self._was_asked = asyncio.Event()
        for node_id, node in self.nodes.items():
            node.handlers[ApiKey.FETCH] = partial(self._fetch, node_id)
            node.handlers[ApiKey.FETCH_SNAPSHOT] = self._fetch_snapshot

    async def __aenter__(self) -> Self:
        await self._cluster.__aenter__()
        return self

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        await self._cluster.__aexit__(kind, error, trace)

    @property
    def end_offset(self) -> int:
        """The end of the log."""
        return self._batches[-1].end_offset if self._batches else 0

    async def wait_asked(self, count: int) -> None:
        """Returns after so many more Fetch requests."""
        for _ in range(count):
            self._was_asked.clear()
            await self._was_asked.wait()

    def append(self, *records: Written, is_committed: bool = True) -> int:
        """Appends a batch; returns its first offset."""
        base_offset = self.end_offset
        encoded = encode_batch(
            [LogRecord(value=_value(record)) for record in records],
            base_offset=base_offset,
            partition_leader_epoch=self._leader_epoch,
            timestamp_ms=TIMESTAMP_MS,
        )
        self._append(len(records), encoded, is_committed=is_committed)
        return base_offset

    def elect(self, leader_id: int) -> None:
        """Makes another controller active, which writes a LeaderChangeMessage."""
        self._leader_id, self._leader_epoch, self._is_active = leader_id, self._leader_epoch + 1, True
        change = ControlRecord(type=ControlType.LEADER_CHANGE, version=0, value={"leader_id": leader_id})
        encoded = encode_control_batch(
            [change],
            base_offset=self.end_offset,
            partition_leader_epoch=self._leader_epoch,
            timestamp_ms=TIMESTAMP_MS,
        )
        self._append(1, encoded, is_committed=True)

    def resign(self, *, names_itself: bool) -> None:
        """Leaves the cluster without an active controller; in Kafka, one that has just resigned still names itself."""
        self._is_active = False
        if not names_itself:
            self._leader_id, self._leader_epoch = -1, self._leader_epoch + 1

    def write_snapshot(self, *records: Written) -> None:
        """Puts a snapshot with these records at the end of the log."""
        offset, epoch = self.end_offset, self._leader_epoch
        batches = [
            encode_batch(
                [LogRecord(value=_value(record))],
                base_offset=number,
                partition_leader_epoch=epoch,
                timestamp_ms=TIMESTAMP_MS,
            )
            for number, record in enumerate(records)
        ]
        self._snapshot = (offset, epoch, b"".join(batches))

    def _append(self, count: int, encoded: bytes, *, is_committed: bool) -> None:
        self._batches.append(_Batch(self.end_offset + count, encoded))
        if is_committed:
            self.high_watermark = self.end_offset

    async def _fetch(self, node_id: int, request: FakeRequest) -> dict[str, Any]:
        assert request.body is not None
        self._was_asked.set()
        if request.body["cluster_id"] not in (None, self._cluster.cluster_id):
            return {"error_code": ErrorCode.INCONSISTENT_CLUSTER_ID, "responses": []}
        (topic,) = request.body["topics"]
        (partition,) = topic["partitions"]
        response = self._read(node_id, partition)
        if not response["error_code"] and not response["records"]:
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(POLL_S):
                    await asyncio.Event().wait()
            response = self._read(node_id, partition)
        leaders = [self.nodes[self._leader_id].address] if self._leader_id in self.nodes else []
        return {
            "error_code": 0,
            "session_id": 0,
            "responses": [{"topic_id": topic["topic_id"], "partitions": [response]}],
            "node_endpoints": [
                {"node_id": self._leader_id, "host": leader.host, "port": leader.port} for leader in leaders
            ],
        }

    def _read(self, node_id: int, partition: Mapping[str, Any]) -> dict[str, Any]:
        response: dict[str, Any] = {
            "partition_index": 0,
            "error_code": 0,
            "high_watermark": self.high_watermark,
            "log_start_offset": self.log_start_offset,
            "aborted_transactions": [],
            "current_leader": {"leader_id": self._leader_id, "leader_epoch": self._leader_epoch},
            "records": b"",
        }
        offset, epoch = partition["fetch_offset"], partition["last_fetched_epoch"]
        if partition["current_leader_epoch"] != self._leader_epoch:
            return {**response, "high_watermark": -1, "error_code": ErrorCode.FENCED_LEADER_EPOCH}
        if node_id != self._leader_id or not self._is_active:
            return {**response, "high_watermark": -1, "error_code": ErrorCode.NOT_LEADER_OR_FOLLOWER}
        if self._snapshot is not None and self.log_start_offset and (offset, epoch) != self._snapshot[:2]:
            snapshot_end, snapshot_epoch, _ = self._snapshot
            if offset <= self.log_start_offset:
                return {**response, "snapshot_id": {"end_offset": snapshot_end, "epoch": snapshot_epoch}}
        if offset > self.end_offset:
            return {**response, "diverging_epoch": {"epoch": self._leader_epoch, "end_offset": self.end_offset}}
        records = b"".join(batch.encoded for batch in self._batches if batch.end_offset > offset)
        return {**response, "records": records}

    def _fetch_snapshot(self, request: FakeRequest) -> dict[str, Any]:
        assert request.body is not None
        assert self._snapshot is not None
        (topic,) = request.body["topics"]
        (partition,) = topic["partitions"]
        offset, epoch, content = self._snapshot
        assert partition["snapshot_id"] == {"end_offset": offset, "epoch": epoch}
        position = partition["position"]
        piece = {
            "index": 0,
            "error_code": 0,
            "snapshot_id": {"end_offset": offset, "epoch": epoch},
            "size": len(content),
            "position": position,
            "unaligned_records": content[position : position + PIECE_BYTES],
        }
        return {"error_code": 0, "topics": [{"name": topic["name"], "partitions": [piece]}]}


def _value(record: Written) -> bytes:
    if isinstance(record, bytes):
        return record
    table = _TABLES[record[0]]
    return encode_metadata_record(table, table.versions.last, record[1])
