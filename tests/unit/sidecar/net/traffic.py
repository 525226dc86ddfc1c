"""Requests to a running sidecar, and what its fake brokers do with them."""

import struct
from typing import Any

from kio.schema.metadata.v12 import MetadataRequest, MetadataResponse

from tests.support.fake_broker import FakeCluster, FakeRequest
from tests.support.raw_client import RawConnection
from tests.support.sidecar_app import ServingSidecar
from tests.support.waiting import until
from tidegate.codec import encode_request
from tidegate.codec.headers import RequestHeader, encode_request_header

ALL_TOPICS = MetadataRequest(topics=None, allow_auto_topic_creation=False, include_topic_authorized_operations=False)


def request(
    key: int, version: int, body: dict[str, Any] | None = None, *, correlation_id: int = 7, **header: Any
) -> bytes:
    head = RequestHeader(
        api_key=key, api_version=version, correlation_id=correlation_id, client_id="raw-client", **header
    )
    payload = encode_request_header(head) + (encode_request(key, version, body) if body is not None else b"")
    return struct.pack(">i", len(payload)) + payload


def mine(cluster: FakeCluster, node_id: int = 1) -> list[FakeRequest]:
    return [request for request in cluster.brokers[node_id].asked if request.client_id == "raw-client"]


async def held_read(sidecar: ServingSidecar, cluster: FakeCluster, client: RawConnection) -> int:
    """Makes a Metadata request wait; returns the offset that a broker must reach."""
    await client.ask(ALL_TOPICS, MetadataResponse)
    (session,) = sidecar.app.driver.core.sessions
    offset = cluster.commit(seen_by=())
    await until(lambda: not session.bound.brokers)
    session.bound.visible = offset
    await client.send(ALL_TOPICS)
    await until(lambda: bool(sidecar.app.driver.core.gate.held))
    return offset
