"""Fetch requests, large responses, and their effect on the session."""

import struct
from collections.abc import Awaitable, Callable
from typing import Any, Final

from tests.support.fake_broker import FakeRequest
from tests.support.sidecar_app import ServingSidecar
from tidegate.codec import encode_request, encode_response
from tidegate.codec.api_keys import ApiKey
from tidegate.codec.consistency_state import ConsistencyState
from tidegate.codec.headers import RequestHeader, ResponseHeader, encode_request_header, encode_response_header
from tidegate.codec.primitives import write_unsigned_varint


def has_session(sidecar: ServingSidecar) -> bool:
    """Whether the newest client's session has a promise."""
    return sidecar.app.driver.clients[-1].connection.session is not None


VERSION: Final = 17
CHUNK_BYTES: Final = 250_000


def framed(payload: bytes) -> bytes:
    return struct.pack(">i", len(payload)) + payload


def fetch_request(correlation_id: int, version: int = VERSION) -> bytes:
    header = RequestHeader(
        api_key=ApiKey.FETCH, api_version=version, correlation_id=correlation_id, client_id="raw-client"
    )
    body: dict[str, Any] = {"max_wait_ms": 500, "min_bytes": 1, "topics": [], "forgotten_topics_data": []}
    return framed(encode_request_header(header) + encode_request(ApiKey.FETCH, version, body))


def fetch_response(
    correlation_id: int,
    records_bytes: int,
    *,
    moved: bool = False,
    state: ConsistencyState | None = None,
    hosts: dict[int, str] | None = None,
    version: int = VERSION,
) -> tuple[bytes, bytes]:
    """Returns the data before the records, with the size, and the data after them."""
    partition = {"error_code": 6 if moved else 0, "records": b"!"}
    endpoints = [{"node_id": n, "host": host, "port": 9092, "rack": None} for n, host in (hosts or {}).items()]
    body = {"responses": [{"partitions": [partition]}], "node_endpoints": endpoints}
    header = encode_response_header(
        ResponseHeader(correlation_id=correlation_id, consistency_state=state), ApiKey.FETCH, version
    )
    flexible = version >= 12
    before, after = encode_response(ApiKey.FETCH, version, body).split(b"\x02!" if flexible else b"\0\0\0\1!")
    length = write_unsigned_varint(records_bytes + 1) if flexible else struct.pack(">i", records_bytes)
    front = header + before + length
    return struct.pack(">i", len(front) + records_bytes + len(after)) + front, after


def streamed(records_bytes: int, **fields: Any) -> Callable[[FakeRequest], Awaitable[None]]:
    """Returns a handler that responds to Fetch with this many bytes of records, as fast as they are read."""

    async def response(request: FakeRequest) -> None:
        correlation_id = struct.unpack_from(">i", request.payload, 4)[0]
        front, after = fetch_response(correlation_id, records_bytes, **fields)
        await request.send(front)
        for start in range(0, records_bytes, CHUNK_BYTES):
            await request.send(bytes(min(CHUNK_BYTES, records_bytes - start)))
        await request.send(after)

    return response
