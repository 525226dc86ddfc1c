"""Encoded requests for tests of the core."""

from tidegate.codec import encode_request
from tidegate.codec.api_keys import ApiKey
from tidegate.codec.compiled import encoder
from tidegate.codec.consistency_state import ConsistencyState
from tidegate.codec.frames import frame
from tidegate.codec.headers import RequestHeader, encode_request_header
from tidegate.codec.pausing import finish
from tidegate.codec.registry import known_versions, request_table
from tidegate.codec.use_requests import BEGINNINGS
from tidegate.sidecar.core.exchanges.exchange import Request
from tidegate.sidecar.core.messages.requests import read_request

PRODUCE_VERSIONS = known_versions(ApiKey.PRODUCE)


def produce(
    version: int, correlation_id: int, *, acks: int = 1, client_id: str = "app", transaction: str | None = None
) -> bytes:
    header = RequestHeader(
        api_key=ApiKey.PRODUCE, api_version=version, correlation_id=correlation_id, client_id=client_id
    )
    body = {"acks": acks, "timeout_ms": correlation_id} | ({"transactional_id": transaction} if transaction else {})
    return frame(encode_request_header(header) + encode_request(ApiKey.PRODUCE, version, body))


def payload_of(api_key, version, body):
    header = RequestHeader(api_key=api_key, api_version=version, correlation_id=1, client_id="c")
    return encode_request_header(header) + encoder(BEGINNINGS.get(api_key) or request_table(api_key), version)(body)


def metadata(topic: str | None, *, correlation_id: int = 7, version: int = 12, token: int | None = None) -> bytes:
    state = None if token is None else ConsistencyState(cluster_id="c", consistency_token=token)
    header = RequestHeader(
        api_key=ApiKey.METADATA,
        api_version=version,
        correlation_id=correlation_id,
        client_id="client",
        consistency_state=state,
    )
    topics = None if topic is None else [{"name": topic}]
    return encode_request_header(header) + encode_request(ApiKey.METADATA, version, {"topics": topics})


def read(payload: bytes) -> Request:
    return finish(read_request(payload))


def request(api_key, **body):
    version = max(known_versions(api_key))
    header = RequestHeader(api_key=api_key, api_version=version, correlation_id=1, client_id="client")
    return finish(read_request(encode_request_header(header) + encode_request(api_key, version, body)))
