"""The requests of the proxy benchmark, and the prepared responses of its stub broker."""

import uuid
from typing import Any, Final

from kio.schema.heartbeat.v4.request import HeartbeatRequest
from kio.schema.types import GroupId
from kio.static.primitive import i32

from tests.support.kafka.ports import HOST
from tests.support.raw_client import encode_request
from tests.support.raw_records import batch, fetch_request, produce_request
from tidegate.codec import encode_request as encode_body
from tidegate.codec import encode_response
from tidegate.codec.api_keys import ApiKey
from tidegate.codec.frames import frame
from tidegate.codec.headers import RequestHeader, ResponseHeader, encode_request_header, encode_response_header
from tidegate.codec.registry import known_versions

MEGABYTE: Final = 1_000_000
FETCH_VERSION: Final = 17
SMALL_FETCH_VERSION: Final = 16
"""The stub returns a small response to this version."""
PRODUCE_VERSION: Final = 12
PARTITIONS: Final = 24
WIDE_PRODUCE_VERSION: Final = 11
WIDE_FETCH_VERSION: Final = 15
"""The stub's responses to these two versions have `PARTITIONS` partitions."""
TOPIC: Final = "bench"

GATED: Final = (int(ApiKey.DESCRIBE_CLIENT_QUOTAS), 1)
"""A gated read whose response is forwarded unchanged."""
FORWARDED: Final = (13, 5)
"""LeaveGroup: request and response are forwarded unread, so the body can be that of the gated read."""


def heartbeat() -> bytes:
    """Returns a small request with an immediate response: a Heartbeat to an unknown group."""
    request = HeartbeatRequest(
        group_id=GroupId("bench"), generation_id=i32(1), member_id="member-1", group_instance_id=None
    )
    return encode_request(request, 0)


def api_versions() -> bytes:
    """Returns an ApiVersions request, the first one of every client."""
    version = 3
    header = RequestHeader(api_key=ApiKey.API_VERSIONS, api_version=version, correlation_id=0, client_id="bench")
    body = {"client_software_name": "bench", "client_software_version": "1"}
    return frame(encode_request_header(header) + encode_body(ApiKey.API_VERSIONS, version, body))


def metadata() -> bytes:
    """Returns a Metadata request without topics, as consumers repeat it."""
    version = 12
    header = RequestHeader(api_key=ApiKey.METADATA, api_version=version, correlation_id=0, client_id="bench")
    return frame(encode_request_header(header) + encode_body(ApiKey.METADATA, version, {"topics": []}))


def small(api: tuple[int, int]) -> bytes:
    """Returns a request of this API and version with an empty quota filter as its body."""
    key, version = api
    header = RequestHeader(api_key=key, api_version=version, correlation_id=0, client_id="bench")
    return frame(encode_request_header(header) + b"\1\0\0")


def large_requests() -> tuple[bytes, bytes]:
    """Returns requests that fetch a megabyte from the stub and produce one to it."""
    nowhere = uuid.UUID(int=1)
    fetch = encode_request(fetch_request(FETCH_VERSION, TOPIC, nowhere), 0)
    return fetch, encode_request(produce_request(PRODUCE_VERSION, TOPIC, nowhere, batch([bytes(MEGABYTE)]), acks=1), 0)


def few_records() -> dict[str, bytes]:
    """Returns requests that produce 100 bytes to the stub and fetch 1000 from it, like most applications."""
    nowhere = uuid.UUID(int=1)
    return {
        "produce of 100 bytes": encode_request(
            produce_request(PRODUCE_VERSION, TOPIC, nowhere, batch([bytes(100)]), acks=1), 0
        ),
        "fetch of 1 kB": encode_request(fetch_request(SMALL_FETCH_VERSION, TOPIC, nowhere), 0),
    }


def many_partitions() -> tuple[bytes, bytes]:
    """Returns a produce and a fetch whose responses have `PARTITIONS` partitions; the latter 100 bytes for each."""
    nowhere = uuid.UUID(int=1)
    produce = produce_request(WIDE_PRODUCE_VERSION, TOPIC, nowhere, batch([bytes(100)]), acks=1)
    return encode_request(produce, 0), encode_request(fetch_request(WIDE_FETCH_VERSION, TOPIC, nowhere), 0)


def stub_responses(*ports: int) -> dict[tuple[int, int], bytes]:
    """Returns the responses of the stub, to the requests above and those of the sidecar.

    Args:
        ports: of brokers 1, 2 and so on; the stub is the first.
    """
    voter = {"replica_id": 9, "last_fetch_timestamp": 1, "last_caught_up_timestamp": 1, "log_end_offset": 2}
    quorum = {"leader_id": 9, "leader_epoch": 1, "high_watermark": 2, "current_voters": [voter]}
    offered = [
        {"api_key": key, "min_version": found[0], "max_version": found[-1]}
        for key in ApiKey
        if (found := known_versions(key))
    ]
    cluster = {"cluster_id": "bench", "controller_id": 1}
    bodies: dict[ApiKey, dict[str, Any]] = {
        ApiKey.API_VERSIONS: {"api_keys": offered, "finalized_features_epoch": 1},
        ApiKey.METADATA: cluster | {"brokers": _brokers("node_id", ports)},
        ApiKey.DESCRIBE_CLUSTER: cluster | {"brokers": _brokers("broker_id", ports)},
        ApiKey.DESCRIBE_QUORUM: {"topics": [{"topic_name": "__cluster_metadata", "partitions": [quorum]}]},
        ApiKey.FETCH: {"responses": [{"partitions": [{"high_watermark": 1, "records": bytes(MEGABYTE)}]}]},
        ApiKey.PRODUCE: {"responses": [{"name": TOPIC, "partition_responses": [{"base_offset": 1}]}]},
    }
    responses = {
        (int(key), version): _response(key, version, body)
        for key, body in bodies.items()
        for version in known_versions(key) or ()
        if key not in (ApiKey.FETCH, ApiKey.PRODUCE) or version in (FETCH_VERSION, PRODUCE_VERSION)
    }
    few = {"responses": [{"partitions": [{"high_watermark": 1, "records": bytes(1000)}]}]}
    responses[int(ApiKey.FETCH), SMALL_FETCH_VERSION] = _response(ApiKey.FETCH, SMALL_FETCH_VERSION, few)
    produced = [{"index": index, "base_offset": 1} for index in range(PARTITIONS)]
    fetched = [{"partition_index": index, "high_watermark": 1, "records": bytes(100)} for index in range(PARTITIONS)]
    for key, version, topic in (
        (ApiKey.PRODUCE, WIDE_PRODUCE_VERSION, {"name": TOPIC, "partition_responses": produced}),
        (ApiKey.FETCH, WIDE_FETCH_VERSION, {"partitions": fetched}),
    ):
        responses[int(key), version] = _response(key, version, {"responses": [topic]})
    quotas = _response(ApiKey.DESCRIBE_CLIENT_QUOTAS, 1, {"entries": []})
    return responses | {GATED: quotas, FORWARDED: quotas, (int(ApiKey.HEARTBEAT), 4): b"\0" + bytes(7)}


def _brokers(id_field: str, ports: tuple[int, ...]) -> list[dict[str, Any]]:
    return [{id_field: node_id, "host": HOST, "port": port} for node_id, port in enumerate(ports, 1)]


def _response(key: ApiKey, version: int, body: dict[str, Any]) -> bytes:
    """Returns the response after its correlation id."""
    header = encode_response_header(ResponseHeader(correlation_id=0), key, version)
    return header[4:] + encode_response(key, version, body)
