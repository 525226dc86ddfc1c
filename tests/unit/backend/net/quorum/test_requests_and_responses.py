"""The quorum's messages in every version of Kafka's requests and responses, and invalid ones."""

from typing import Any, Final, get_args

import pytest

from tidegate.backend.metadata.image.image import Image
from tidegate.backend.metadata.image.records import Batch, NoOpRecord, Record, TopicRecord
from tidegate.backend.net.quorum.log_batches import (
    decode_batch,
    encode_records,
    log_batches,
    snapshot_image,
    snapshot_pieces,
)
from tidegate.backend.net.quorum.metadata_partition import METADATA_TOPIC_ID
from tidegate.backend.net.quorum.requests import (
    ACCEPTED_VERSIONS,
    SENT_VERSIONS,
    InvalidRequest,
    read_request,
    request_body,
    top_level_error,
)
from tidegate.backend.net.quorum.responses import InvalidResponse, read_response, response_body
from tidegate.backend.raft.batches import EpochEndOffset, LogBatch, SnapshotId
from tidegate.backend.raft.messages import (
    BeginQuorumEpochRequest,
    BeginQuorumEpochResponse,
    EndQuorumEpochRequest,
    EndQuorumEpochResponse,
    FetchRequest,
    FetchResponse,
    FetchSnapshotRequest,
    FetchSnapshotResponse,
    Request,
    Response,
    VoteRequest,
    VoteResponse,
)
from tidegate.codec import CodecError, decode_request, decode_response, encode_request, encode_response
from tidegate.codec.api_keys import ApiKey
from tidegate.codec.error_codes import ErrorCode
from tidegate.codec.log.batches import encode_control_batch, with_offset_and_epoch
from tidegate.codec.log.control_records import ControlRecord, ControlType
from tidegate.codec.pausing import finish

CLUSTER: Final = "cluster-a"
SNAPSHOT: Final = SnapshotId(end_offset=40, epoch=3)
RECORDS: Final[tuple[Record, ...]] = (TopicRecord(name="orders", topic_id=bytes(range(16))), NoOpRecord())


def batch_at(offset: int) -> LogBatch:
    return LogBatch(
        base_offset=offset,
        last_offset=offset + 1,
        leader_epoch=5,
        encoded=with_offset_and_epoch(encode_records(RECORDS, timestamp_ms=1), offset, 5),
    )


REQUESTS: Final[tuple[tuple[ApiKey, Request], ...]] = (
    (
        ApiKey.VOTE,
        VoteRequest(replica_epoch=4, replica_id=2, last_offset_epoch=3, last_offset=70, pre_vote=True),
    ),
    (ApiKey.BEGIN_QUORUM_EPOCH, BeginQuorumEpochRequest(leader_id=2, leader_epoch=9)),
    (ApiKey.END_QUORUM_EPOCH, EndQuorumEpochRequest(leader_id=2, leader_epoch=9, preferred_successors=(3, 1))),
    (
        ApiKey.FETCH,
        FetchRequest(
            replica_id=7,
            current_leader_epoch=4,
            fetch_offset=50,
            last_fetched_epoch=3,
            max_wait_ms=500,
            high_watermark=48,
        ),
    ),
    (
        ApiKey.FETCH,
        FetchRequest(replica_id=7, current_leader_epoch=4, fetch_offset=0, last_fetched_epoch=0, max_wait_ms=0),
    ),
    (
        ApiKey.FETCH_SNAPSHOT,
        FetchSnapshotRequest(replica_id=7, current_leader_epoch=4, snapshot_id=SNAPSHOT, position=1000, max_bytes=4096),
    ),
)
RESPONSES: Final[tuple[tuple[ApiKey, Response], ...]] = (
    (ApiKey.VOTE, VoteResponse(leader_id=-1, leader_epoch=4, vote_granted=True)),
    (
        ApiKey.BEGIN_QUORUM_EPOCH,
        BeginQuorumEpochResponse(error_code=ErrorCode.FENCED_LEADER_EPOCH, leader_id=3, leader_epoch=9),
    ),
    (ApiKey.END_QUORUM_EPOCH, EndQuorumEpochResponse(leader_id=3, leader_epoch=9)),
    (
        ApiKey.FETCH,
        FetchResponse(
            leader_id=1, leader_epoch=5, high_watermark=51, log_start_offset=10, batches=(batch_at(50), batch_at(52))
        ),
    ),
    (ApiKey.FETCH, FetchResponse(leader_id=1, leader_epoch=5, diverging_epoch=EpochEndOffset(epoch=2, end_offset=30))),
    (ApiKey.FETCH, FetchResponse(leader_id=1, leader_epoch=5, snapshot_id=SNAPSHOT)),
    (
        ApiKey.FETCH,
        FetchResponse(error_code=ErrorCode.NOT_LEADER_OR_FOLLOWER, leader_id=2, leader_epoch=6),
    ),
    (
        ApiKey.FETCH_SNAPSHOT,
        FetchSnapshotResponse(
            leader_id=1, leader_epoch=5, snapshot_id=SNAPSHOT, size=5000, position=1000, unaligned_records=b"\x01\x02"
        ),
    ),
)
VERSIONS: Final = [
    (api_key, version) for api_key, (first, last) in ACCEPTED_VERSIONS.items() for version in range(first, last + 1)
]


def test_all_message_types_are_covered() -> None:
    assert {type(request) for _, request in REQUESTS} == set(get_args(Request))
    assert {type(response) for _, response in RESPONSES} == set(get_args(Response))


@pytest.mark.parametrize(("api_key", "request_"), REQUESTS, ids=lambda value: type(value).__name__)
def test_request_round_trip(api_key: ApiKey, request_: Request) -> None:
    sent = request_body(request_, CLUSTER, to=3)
    assert (sent.api_key, sent.api_version) == (api_key, SENT_VERSIONS[api_key])
    body = decode_request(api_key, sent.api_version, encode_request(*sent))
    assert read_request(api_key, body, CLUSTER, node_id=3) == request_


@pytest.mark.parametrize(("api_key", "response"), RESPONSES, ids=lambda value: type(value).__name__)
def test_response_round_trip_in_every_version(api_key: ApiKey, response: Response) -> None:
    first, last = ACCEPTED_VERSIONS[api_key]
    for version in range(first, last + 1):
        payload = encode_response(api_key, version, response_body(response, version))
        assert read_response(api_key, decode_response(api_key, version, payload)) == response


@pytest.mark.parametrize(("api_key", "version"), VERSIONS, ids=str)
def test_older_request_versions_are_decoded(api_key: int, version: int) -> None:
    (request, *_) = [request for key, request in REQUESTS if key == api_key]
    body = request_body(request, CLUSTER, to=3).body
    for topic in body["topics"]:
        topic.setdefault("topic", "__cluster_metadata")
        for partition in topic["partitions"]:
            partition["preferred_successors"] = [3, 1]
    body["replica_id"] = 7
    read = read_request(api_key, decode_request(api_key, version, encode_request(api_key, version, body)), CLUSTER, 3)
    expected: dict[str, Any] = {name: getattr(request, name) for name in request.__slots__}
    if api_key == ApiKey.VOTE and version < 2:
        expected["pre_vote"] = False
    if api_key == ApiKey.FETCH and version < 18:
        expected["high_watermark"] = None
    assert {name: getattr(read, name) for name in read.__slots__} == expected


@pytest.mark.parametrize(("api_key", "request_"), REQUESTS, ids=lambda value: type(value).__name__)
def test_wrong_cluster_or_partition_is_rejected(api_key: ApiKey, request_: Request) -> None:
    def rejection(**changed: Any) -> int:
        body = {**request_body(request_, CLUSTER, to=3).body, **changed}
        with pytest.raises(InvalidRequest) as caught:
            read_request(api_key, body, CLUSTER, node_id=3)
        version = SENT_VERSIONS[api_key]
        payload = encode_response(api_key, version, caught.value.body)
        with pytest.raises(InvalidResponse):
            read_response(api_key, decode_response(api_key, version, payload))
        return int(caught.value.body["error_code"])

    body = request_body(request_, CLUSTER, to=3).body
    assert read_request(api_key, {**body, "cluster_id": None}, CLUSTER, node_id=3) == request_
    assert rejection(cluster_id="cluster-b") == ErrorCode.INCONSISTENT_CLUSTER_ID
    (topic,) = body["topics"]
    others = {"topic_name": "orders", "topic": "orders", "name": "orders", "topic_id": bytes(16)}
    other_topic = {key: others.get(key, value) for key, value in topic.items()}
    (partition,) = topic["partitions"]
    second = {key: 1 if key in ("partition_index", "partition") else value for key, value in partition.items()}
    for topics in ([], [topic, topic], [other_topic], [{**topic, "partitions": [second]}]):
        assert rejection(topics=topics) == ErrorCode.INVALID_REQUEST
    if "voter_id" in body:
        assert rejection(voter_id=4) == ErrorCode.INVALID_VOTER_KEY


def test_response_for_another_partition_is_invalid() -> None:
    body = response_body(RESPONSES[3][1], 18)
    assert body["responses"][0]["topic_id"] == METADATA_TOPIC_ID
    with pytest.raises(InvalidResponse, match="not about the metadata partition"):
        read_response(ApiKey.FETCH, {**body, "responses": []})
    with pytest.raises(InvalidResponse, match="UNKNOWN_SERVER_ERROR"):
        read_response(ApiKey.FETCH, {**top_level_error(ApiKey.FETCH, ErrorCode.NONE), "error_code": 31_000})


def test_flipped_bit_in_fetched_batches_is_detected() -> None:
    content = batch_at(50).encoded + batch_at(52).encoded
    assert len(log_batches(content)) == 2
    for at in range(17, len(content) - len(batch_at(52).encoded)):
        damaged = bytearray(content)
        damaged[at] ^= 0x10
        with pytest.raises(CodecError):
            log_batches(bytes(damaged))


def test_last_batch_of_a_response_may_be_cut_off() -> None:
    first, second = batch_at(50), batch_at(52)
    for end in range(len(second.encoded)):
        assert log_batches(first.encoded + second.encoded[:end]) == (first,)
    for end in range(1, len(first.encoded)):
        with pytest.raises(CodecError):
            log_batches(first.encoded[:end])


def test_control_records_decode_to_noop_records() -> None:
    record = ControlRecord(type=ControlType.SNAPSHOT_FOOTER, version=0, value={})
    control = encode_control_batch([record, record], base_offset=9, partition_leader_epoch=2, timestamp_ms=0)
    read = decode_batch(LogBatch(base_offset=9, last_offset=10, leader_epoch=2, encoded=control))
    assert (read.records, read.last_offset) == ((NoOpRecord(), NoOpRecord()), 10)
    assert decode_batch(batch_at(50)).records == RECORDS


def test_snapshot_loads_from_pieces_of_any_size() -> None:
    image = Image.empty(CLUSTER).apply(Batch(base_offset=38, leader_epoch=3, records=RECORDS))
    whole = b"".join(snapshot_pieces(image, SNAPSHOT, timestamp_ms=7))
    for size in (1, 7, 100, len(whole)):
        pieces = [whole[at : at + size] for at in range(0, len(whole), size)]
        assert finish(snapshot_image(CLUSTER, SNAPSHOT, pieces)) == image
    with pytest.raises(CodecError, match="truncated batch"):
        finish(snapshot_image(CLUSTER, SNAPSHOT, [whole[:-1]]))
