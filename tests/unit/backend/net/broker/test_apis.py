"""The server side of the proposal on one broker, without sockets: waits, errors, and the order of step 4."""

import asyncio
from collections.abc import Mapping
from typing import Any, Final

import pytest

from tidegate.backend.metadata.image.image import Image
from tidegate.backend.metadata.image.records import Batch, NoOpRecord, Record, TopicRecord
from tidegate.backend.metadata.reads.dispatch import handle_read
from tidegate.backend.metadata.reads.reader import Reader
from tidegate.backend.metadata.writes.write import WriteRequest
from tidegate.backend.net.broker.apis import BrokerApis
from tidegate.backend.net.broker.publication import Publication
from tidegate.backend.net.broker.state_check import STALE_METADATA
from tidegate.backend.net.controller.active_controller import Registration, WriteResult
from tidegate.backend.net.listener.listener import CloseWithoutResponse
from tidegate.backend.net.listener.node_info import NodeInfo
from tidegate.backend.raft.interfaces import (
    ConfirmedHighWatermark,
    Fetched,
    HighWatermarkUnconfirmed,
    QuorumState,
    Snapshot,
)
from tidegate.codec import CodecError, decode_response, encode_request
from tidegate.codec.api_keys import ApiKey
from tidegate.codec.consistency_state import ConsistencyState
from tidegate.codec.headers import RequestHeader, encode_request_header, read_response_header

CLUSTER: Final = "cluster-a"
TOPIC: Final = TopicRecord(name="orders", topic_id=bytes(range(16)))

ANY_ACL: Final = {"resource_type_filter": 1, "pattern_type_filter": 1, "operation": 1, "permission_type": 1}


class FakeLog:
    """An observer whose head the test sets; None if it cannot be confirmed. `confirm` delays the result."""

    high_watermark = 0
    leader_id = 3001
    leader_epoch = 1

    def __init__(self) -> None:
        self.head_offset: int | None = 1_000_000
        self.head_requested = asyncio.Event()
        self.confirm = asyncio.Event()
        self.confirm.set()

    async def fetch(self, from_offset: int, records_max: int) -> Fetched[Batch, Image]:
        raise AssertionError("unexpected fetch")

    async def confirmed_high_watermark(self) -> ConfirmedHighWatermark:
        self.head_requested.set()
        await self.confirm.wait()
        if self.head_offset is None:
            raise HighWatermarkUnconfirmed
        return ConfirmedHighWatermark(high_watermark=self.head_offset + 1, leader_epoch=1)

    async def find_leader(self) -> int:
        raise AssertionError("unexpected find_leader")

    async def write_snapshot(self, snapshot: Snapshot[Image]) -> int:
        raise AssertionError("unexpected compact")

    async def close(self) -> None:
        raise AssertionError("unexpected close")


class FakeController:
    """An active controller whose committed offset is far ahead of the broker."""

    offset = 77

    async def write(self, request: WriteRequest) -> WriteResult:
        return WriteResult(response={"topics": []}, offset=self.offset)

    async def register(self, registration: Registration) -> int:
        raise AssertionError("unexpected register")

    async def heartbeat(self, broker_id: int, broker_epoch: int, image_offset: int, *, shutting_down: bool) -> bool:
        raise AssertionError("unexpected heartbeat")

    async def describe(self) -> QuorumState:
        return QuorumState(leader_id=3001, leader_epoch=1, high_watermark=61, voters=(), observers=())


class Server:
    """The request handling of one broker, with its position at offset 5."""

    def __init__(self, *, state_wait_ms: int = 60_000, read: Any = handle_read) -> None:
        self.log = FakeLog()
        self.publication = Publication(Image.empty(CLUSTER))
        self.apis = BrokerApis(
            NodeInfo(node_id=1, cluster_id=CLUSTER, listener_name="PLAINTEXT", controllers={}, static_configs={}),
            self.publication,
            self.log,
            FakeController(),
            state_wait_ms=state_wait_ms,
            read=read,
        )
        self.publish(5)

    def publish(self, offset: int, *records: Record) -> None:
        """Publish an image with these records at `offset`, and make it effective."""
        self.publish_only(offset, *records)
        self.publication.make_effective()

    def publish_only(self, offset: int, *records: Record) -> None:
        """Publish an image with these records at `offset`, without making it effective."""
        image = self.publication.image
        padding = (NoOpRecord(),) * (offset - image.highest_offset - len(records))
        batch = Batch(base_offset=image.highest_offset + 1, leader_epoch=1, records=(*padding, *records))
        self.publication.publish(image.apply(batch))

    async def request(
        self,
        api_key: int,
        api_version: int,
        body: Mapping[str, Any] | None = None,
        state: ConsistencyState | None = None,
    ) -> tuple[dict[str, Any], ConsistencyState | None]:
        """Send a request; returns the response body, and the ConsistencyState in its header."""
        header = RequestHeader(
            api_key=api_key, api_version=api_version, correlation_id=7, client_id="t", consistency_state=state
        )
        payload = encode_request_header(header) + encode_request(api_key, api_version, body or {})
        response = await self.apis.handle(payload)
        response_header, at = read_response_header(response, api_key, api_version)
        assert response_header.correlation_id == 7
        return decode_response(api_key, api_version, response, at), response_header.consistency_state

    async def request_topics(self, token: int) -> tuple[int, list[str]]:
        """Send Metadata v13 with a token; returns error code and topic names."""
        body, _ = await self.request(ApiKey.METADATA, 13, {"topics": None}, state_at(token))
        return body["error_code"], [topic["name"] for topic in body["topics"]]


def state_at(token: int) -> ConsistencyState:
    return ConsistencyState(cluster_id=CLUSTER, consistency_token=token)


async def test_position_is_read_after_building_the_response() -> None:
    def read_then_publish(api_key: int, api_version: int, request: Mapping[str, Any], reader: Reader) -> Any:
        body = yield from handle_read(api_key, api_version, request, reader)
        server.publish(9, TOPIC)
        return body

    server = Server(read=read_then_publish)
    body, state = await server.request(ApiKey.METADATA, 13, {"topics": None})
    assert [topic["name"] for topic in body["topics"]] == []
    assert state == state_at(9)


async def test_flexible_responses_always_contain_state() -> None:
    server = Server()
    assert await server.request(ApiKey.DESCRIBE_CLUSTER, 2) == (
        (await server.request(ApiKey.DESCRIBE_CLUSTER, 2, state=ConsistencyState()))[0],
        state_at(5),
    )


async def test_inflexible_responses_contain_no_state() -> None:
    server = Server()
    for api_key, api_version in ((ApiKey.METADATA, 8), (ApiKey.DESCRIBE_CONFIGS, 3), (ApiKey.API_VERSIONS, 4)):
        _, state = await server.request(
            api_key, api_version, {"client_software_name": "t", "client_software_version": "1"}
        )
        assert state is None


async def test_write_returns_larger_of_leader_offset_and_position() -> None:
    server = Server()
    assert (await server.request(ApiKey.CREATE_TOPICS, 7))[1] == state_at(FakeController.offset)
    server.publish(100)
    assert (await server.request(ApiKey.CREATE_TOPICS, 7))[1] == state_at(100)


async def test_describe_quorum_returns_high_watermark_in_token() -> None:
    _, state = await Server().request(ApiKey.DESCRIBE_QUORUM, 2, {"topics": []})
    assert state == state_at(60)


@pytest.mark.parametrize("token", [-1, 0, 4, 5])
async def test_reached_token_needs_no_confirmed_high_watermark(token: int) -> None:
    server = Server()
    assert await server.request_topics(token) == (0, [])
    assert not server.log.head_requested.is_set()


async def test_read_waits_for_its_token() -> None:
    server = Server()
    pending = asyncio.create_task(server.request_topics(8))
    await server.log.head_requested.wait()
    server.publish(7)
    assert not pending.done()
    server.publish(8, TOPIC)
    assert await pending == (0, ["orders"])


async def test_read_times_out_with_stale_metadata() -> None:
    server = Server(state_wait_ms=1)
    assert await server.request_topics(8) == (STALE_METADATA, [])


async def test_read_fails_at_once_without_wait_time() -> None:
    server = Server(state_wait_ms=0)
    assert await server.request_topics(6) == (STALE_METADATA, [])
    assert not server.log.head_requested.is_set()


async def test_token_above_confirmed_high_watermark_fails_at_once() -> None:
    server = Server()
    server.log.head_offset = 7
    assert await server.request_topics(8) == (STALE_METADATA, [])
    pending = asyncio.create_task(server.request_topics(7))
    server.log.head_requested.clear()
    await server.log.head_requested.wait()
    server.publish(7)
    assert await pending == (0, [])


async def test_unconfirmed_high_watermark_keeps_read_waiting() -> None:
    server = Server()
    server.log.head_offset = None
    pending = asyncio.create_task(server.request_topics(8))
    await server.log.head_requested.wait()
    server.publish(8)
    assert await pending == (0, [])


async def test_slow_leader_does_not_delay_reached_token() -> None:
    server = Server()
    server.log.confirm.clear()
    pending = asyncio.create_task(server.request_topics(8))
    await server.log.head_requested.wait()
    server.publish(8)
    assert await pending == (0, [])


async def test_wrong_cluster_id_fails_every_api() -> None:
    server = Server()
    other = ConsistencyState(cluster_id="cluster-b", consistency_token=0)
    assert (await server.request(ApiKey.METADATA, 13, {"topics": None}, other))[0]["error_code"] == 104
    topics = {"topics": [{"name": "orders", "num_partitions": 1, "replication_factor": 1}]}
    body, state = await server.request(ApiKey.CREATE_TOPICS, 7, topics, other)
    assert [topic["error_code"] for topic in body["topics"]] == [104]
    assert state == state_at(5)
    software = {"client_software_name": "t", "client_software_version": "1"}
    assert (await server.request(ApiKey.API_VERSIONS, 4, software, other))[0]["error_code"] == 104


async def test_describe_acls_waits_for_effective_image() -> None:
    server = Server()
    server.publish_only(8)
    pending = asyncio.create_task(server.request(ApiKey.DESCRIBE_ACLS, 3, ANY_ACL, state_at(8)))
    await server.log.head_requested.wait()
    assert not pending.done()
    server.publication.make_effective()
    assert (await pending)[0]["error_code"] == 0


@pytest.mark.parametrize("api_version", range(5))
async def test_finalized_features_epoch_is_image_offset(api_version: int) -> None:
    software = {"client_software_name": "t", "client_software_version": "1"}
    body, _ = await Server().request(ApiKey.API_VERSIONS, api_version, software)
    assert body["error_code"] == 0
    assert body.get("finalized_features_epoch", 5) == 5
    supported = {row["api_key"] for row in body["api_keys"]}
    assert {ApiKey.METADATA, ApiKey.CREATE_TOPICS, ApiKey.DESCRIBE_QUORUM} < supported
    assert supported.isdisjoint({ApiKey.OFFSET_COMMIT, ApiKey.JOIN_GROUP})


@pytest.mark.parametrize("name", ["", "-a", "a b", "a_"])
async def test_invalid_client_software_name_is_rejected(name: str) -> None:
    software = {"client_software_name": name, "client_software_version": "1"}
    assert (await Server().request(ApiKey.API_VERSIONS, 3, software))[0]["error_code"] == 42


async def test_unsupported_api_versions_gets_v0_response() -> None:
    header = RequestHeader(api_key=ApiKey.API_VERSIONS, api_version=5, correlation_id=9)
    response = await Server().apis.handle(encode_request_header(header) + b"what v5 may hold")
    body = decode_response(ApiKey.API_VERSIONS, 0, response, 4)
    assert body == {"error_code": 35, "api_keys": [{"api_key": 18, "min_version": 0, "max_version": 4}]}


@pytest.mark.parametrize(
    ("api_key", "api_version", "reason"),
    [
        (ApiKey.JOIN_GROUP, 9, "unsupported API key 11"),
        (999, 0, "unsupported API key 999"),
        (-5, 0, "unsupported API key -5"),
        (ApiKey.METADATA, 14, "unsupported METADATA v14; supported: v0-13"),
        (ApiKey.CREATE_TOPICS, 1, "unsupported CREATE_TOPICS v1; supported: v2-7"),
    ],
)
async def test_unsupported_api_closes_connection(api_key: int, api_version: int, reason: str) -> None:
    payload = api_key.to_bytes(2, signed=True) + api_version.to_bytes(2) + bytes(8)
    with pytest.raises(CloseWithoutResponse, match=reason):
        await Server().apis.handle(payload)


async def test_bytes_after_the_body_are_ignored() -> None:
    """librdkafka's Metadata request has three of them."""
    header = RequestHeader(api_key=ApiKey.METADATA, api_version=12, correlation_id=1)
    payload = encode_request_header(header) + encode_request(ApiKey.METADATA, 12, {"topics": None}) + bytes(3)
    response = await Server().apis.handle(payload)
    assert decode_response(ApiKey.METADATA, 12, response, read_response_header(response, 3, 12)[1])["topics"] == []


async def test_malformed_request_raises_codec_error() -> None:
    payload = encode_request_header(RequestHeader(api_key=ApiKey.METADATA, api_version=13, correlation_id=1))
    with pytest.raises(CodecError):
        await Server().apis.handle(payload + b"\xff\xff\xff\xff\xff")
    with pytest.raises(CodecError):
        await Server().apis.handle(b"\0")


async def test_unencodable_response_closes_connection() -> None:
    def read(api_key: int, api_version: int, request: Mapping[str, Any], reader: Reader) -> Any:
        yield
        return {"error_code": 0, "error_message": "x" * 40_000}

    with pytest.raises(CloseWithoutResponse, match="the response cannot be encoded: "):
        await Server(read=read).request(ApiKey.DESCRIBE_CLUSTER, 2)


async def test_records_without_acks_close_the_connection():
    with pytest.raises(CloseWithoutResponse, match="keeps no records"):
        await Server().request(ApiKey.PRODUCE, 9, {"acks": 0})


async def test_the_log_explains_only_the_first_refused_records(caplog):
    server = Server()
    for _ in range(2):
        await server.request(ApiKey.PRODUCE, 7, {"acks": 1})
    assert ["keeps no records" in message for message in caplog.messages] == [True]
