"""Requests of every kind that the sidecar distinguishes, with random content, and the responses of a fake broker.

The client id of a request tells the broker how large the response should be, and whether a partition has moved.
"""

import struct
from collections.abc import Callable, Mapping
from random import Random
from typing import Any, Final

from tests.unit.sidecar.net.brokers.fetches import fetch_response
from tidegate.codec import encode_request, encode_response
from tidegate.codec.api_keys import ApiKey
from tidegate.codec.consistency_state import ConsistencyState
from tidegate.codec.frames import FrameReader, frame
from tidegate.codec.headers import (
    RequestHeader,
    ResponseHeader,
    client_id_of,
    encode_request_header,
    encode_response_header,
    peek_request,
    request_body_offset,
)
from tidegate.codec.produce_acks import acks_of
from tidegate.codec.registry import known_versions

FRAME_BYTES_MAX: Final = 8192
STREAM_BYTES_MIN: Final = 600
"""Lower than the real limit, so that tests can stream small messages."""
LARGE: Final = range(1300, 3000)
"""Sizes that never arrive at once: larger than any small request and the data behind it."""
FIRST_PRODUCE_WITH_ENDPOINTS: Final = 10
PEEKED_BYTES: Final = 100
"""The number of bytes in which the sidecar finds everything that it reads of an incomplete request."""
DECOY: Final = frame(struct.pack(">hhih", ApiKey.HEARTBEAT, 4, 7, 0) + b"\0")
"""Data that looks like a request, at the end of another one; opaque responses end with a similar response."""

TOKENS: Final[dict[bytes, bytes | None]] = {
    b"\0alice\0alice-secret": b"",
    b"n,,n=alice,r=4f2a": b"r=4f2a91,s=QQ==,i=4096",
    b"c=biws,r=4f2a91,p=dHM=": b"v=rmF9pqV8S7suAoZWja4dJRkFsKQ=",
    bytes.fromhex("050404ff000c000000000000"): None,
}
"""The raw tokens that follow SaslHandshake v0, and their responses; the last one has none."""

Body = Mapping[str, Any]
Generator = Callable[[Random, int], bytes]


def request(key: int, version: int, correlation_id: int, body: Body | None, *, about: str = "", pad: int = 0) -> bytes:
    """Returns a framed request; without a body it has ``pad`` bytes and `DECOY`, and must be of an opaque API."""
    header = RequestHeader(api_key=key, api_version=version, correlation_id=correlation_id, client_id=about)
    said = bytes(pad) + DECOY if body is None else encode_request(key, version, body)
    return frame(encode_request_header(header) + said)


def _small(random: Random) -> str:
    return str(random.choice((0, 0, 0, 1, 40)))


def _any_size(random: Random) -> str:
    return str(random.choice((0, 30, random.choice(LARGE))))


def _moved(random: Random) -> str:
    return random.choice(("", "", "moved ")) + _any_size(random)


def _produce(random: Random, correlation_id: int, *, acks: int) -> bytes:
    version = random.choice((2, 8, 9, 13))
    records = bytes(random.choice((0, 1, 50, 50, random.choice(LARGE))))
    topics = [{"partition_data": [{"index": 0, "records": records}]}]
    about = random.choice(("", "", "moved ")) + _small(random)
    return request(ApiKey.PRODUCE, version, correlation_id, {"acks": acks, "topic_data": topics}, about=about)


def _fetch(random: Random, correlation_id: int) -> bytes:
    version = random.choice((4, 12, 17))
    return request(ApiKey.FETCH, version, correlation_id, {"max_wait_ms": 500}, about=_moved(random))


def _unread(random: Random, correlation_id: int) -> bytes:
    key, version = random.choice(((ApiKey.HEARTBEAT, 4), (ApiKey.HEARTBEAT, 0), (999, 3), (ApiKey.HEARTBEAT, 99)))
    pad = random.choice((0, 20, 20, 20, random.choice(LARGE)))
    return request(key, version, correlation_id, None, about=_any_size(random), pad=pad)


def raw_login(correlation_id: int, *tokens: bytes) -> bytes:
    """Returns a SaslHandshake v0 request and the raw tokens that follow it."""
    handshake = request(ApiKey.SASL_HANDSHAKE, 0, correlation_id, {"mechanism": "any"})
    return handshake + b"".join(map(frame, tokens))


def _raw_login(random: Random, correlation_id: int) -> bytes:
    tokens = random.choices(list(TOKENS), k=random.choice((0, 1, 1, 2, 3)))
    # One of an API and version that exist: any other would be taken for a token, and pass as one.
    return raw_login(correlation_id, *tokens) + request(ApiKey.HEARTBEAT, 4, correlation_id, None)


def _of(*choices: tuple[int, int], body: Body) -> Generator:
    def say(random: Random, correlation_id: int) -> bytes:
        key, version = random.choice(choices)
        return request(key, version, correlation_id, body, about=_small(random))

    return say


def _bytes(*choices: bytes) -> Generator:
    return lambda random, correlation_id: random.choice(choices)


REQUESTS: Final[dict[str, tuple[int, Generator]]] = {
    "unread": (24, _unread),
    "produce": (5, lambda random, correlation_id: _produce(random, correlation_id, acks=1)),
    "silent": (3, lambda random, correlation_id: _produce(random, correlation_id, acks=0)),
    "fetch": (6, _fetch),
    "versions": (4, _of((ApiKey.API_VERSIONS, 0), (ApiKey.API_VERSIONS, 3), body={})),
    "newer versions": (2, lambda random, correlation_id: request(ApiKey.API_VERSIONS, 99, correlation_id, None)),
    "controller": (2, _of((ApiKey.LIST_PARTITION_REASSIGNMENTS, 0), body={})),
    "shared": (1, _of((ApiKey.SHARE_ACKNOWLEDGE, 1), body={})),
    "read": (8, _of((ApiKey.METADATA, 12), (ApiKey.METADATA, 5), (ApiKey.DESCRIBE_ACLS, 2), body={})),
    "write": (3, _of((ApiKey.CREATE_TOPICS, 7), (ApiKey.FIND_COORDINATOR, 4), body={})),
    "login": (1, _of((ApiKey.SASL_AUTHENTICATE, 2), body={"auth_bytes": b"token"})),
    "raw login": (2, _raw_login),
}
"""By name: relative frequency and generator. All requests except `silent` have a response."""

FAULTS: Final[dict[str, Generator]] = {
    "oversized": _bytes(struct.pack(">ihhi", FRAME_BYTES_MAX + 1, ApiKey.HEARTBEAT, 4, 1)),
    "negative": _bytes(struct.pack(">ihhi", -5, ApiKey.HEARTBEAT, 4, 1), struct.pack(">ihhi", 20, -3, 4, 1)),
    "too small": _bytes(struct.pack(">ihhi", 7, ApiKey.HEARTBEAT, 4, 1)),
    "other protocols": _bytes(b"\x16\x03\x01\x02\x00\x01\x00\x01", b"GET / HTTP/1.1\r\n\r\n"),
    "newer": lambda random, correlation_id: request(ApiKey.FETCH, 99, correlation_id, None, pad=20),
    "malformed": _bytes(frame(struct.pack(">hhih", ApiKey.METADATA, 12, 1, -1) + b"\0\0")),
}
"""Invalid requests, after which the client is closed."""


def payloads_of(data: bytes) -> list[bytes]:
    """Returns the payloads of these frames."""
    return list(FrameReader(FRAME_BYTES_MAX).feed(data))


def expected_responses(payloads: list[bytes]) -> list[bytes]:
    """Returns the expected first four bytes of all responses: the correlation id, except for raw tokens."""
    said = [payload for payload in payloads if not is_silent(payload)]
    return [(TOKENS[payload] or b"")[:4] if payload in TOKENS else payload[4:8] for payload in said]


def response_to(payload: bytes, *, offset: int, state: ConsistencyState | None) -> bytes | None:
    """Returns the framed response of a broker whose metadata is at ``offset``; None if there is none.

    Args:
        state: the ConsistencyState of the response header, for versions that have one.
    """
    if is_silent(payload):
        return None
    if payload in TOKENS:
        return frame(TOKENS[payload] or b"")
    api_key, api_version, correlation_id = peek_request(payload)
    about = (client_id_of(payload) or "").split()
    size = int(about[-1]) if about else 0
    if api_key == ApiKey.FETCH:
        hosts = {2: "broker-2.example"} if "moved" in about else {}
        front, after = fetch_response(
            correlation_id, size, moved=bool(hosts), state=state, hosts=hosts, version=api_version
        )
        return front + bytes(size) + after
    header = ResponseHeader(correlation_id=correlation_id, consistency_state=state)
    head = encode_response_header(header, api_key, api_version)
    if api_version in (known_versions(api_key) or ()):
        body: dict[str, Any] = {"finalized_features_epoch": offset} if api_key == ApiKey.API_VERSIONS else {}
        if api_key == ApiKey.METADATA:
            body = {"brokers": [{"node_id": 1, "host": "broker-1.example", "port": 9092}]}
        if api_key == ApiKey.PRODUCE:
            body = produced(api_version, moved="moved" in about)
        return frame(head + encode_response(api_key, api_version, body))
    return frame(head + bytes(size) + frame(correlation_id.to_bytes(4, signed=True) + bytes(len(DECOY) - 8)))


def produced(api_version: int, *, moved: bool) -> dict[str, Any]:
    """Returns the body of a Produce response about one partition, which may have moved to broker 2."""
    endpoints = [{"node_id": 2, "host": "broker-2.example", "port": 9092, "rack": None}] if moved else []
    partition = {"error_code": 6 if moved else 0, "base_offset": 7}
    body: dict[str, Any] = {"responses": [{"name": "topic", "partition_responses": [partition]}]}
    return body | ({"node_endpoints": endpoints} if api_version >= FIRST_PRODUCE_WITH_ENDPOINTS else {})


def is_silent(payload: bytes) -> bool:
    """Whether the request has no response."""
    if payload in TOKENS:
        return TOKENS[payload] is None
    return peek_request(payload)[0] == ApiKey.PRODUCE and acks_of(payload, request_body_offset(payload)) == 0
