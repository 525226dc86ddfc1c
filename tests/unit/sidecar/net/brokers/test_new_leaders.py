"""Responses about moved partitions name the new leaders at their node ports, in every API and version that can."""

import struct
from collections.abc import Mapping
from typing import Any, Final

import pytest

from tests.support.fake_broker import FakeCluster
from tests.support.raw_client import RawConnection
from tests.support.sidecar_app import serving
from tests.unit.sidecar.net.brokers.fetches import has_session
from tidegate.codec import decode_response, encode_request
from tidegate.codec.api_keys import ApiKey
from tidegate.codec.headers import RequestHeader, encode_request_header, response_body_offset
from tidegate.codec.registry import known_versions
from tidegate.codec.walk import WALKED
from tidegate.sidecar.core.cluster.ids import NodeId

FIRST_ADDRESSED: Final = {ApiKey.PRODUCE: 10, ApiKey.FETCH: 16, ApiKey.SHARE_FETCH: 0, ApiKey.SHARE_ACKNOWLEDGE: 0}
STRANGER: Final = 77
"""A broker that the sidecar does not know yet."""


def body_of(key: ApiKey, error_code: int) -> Mapping[str, Any]:
    name = "partition_responses" if key == ApiKey.PRODUCE else "partitions"
    nodes = (1, STRANGER) if error_code else ()
    return {
        "responses": [{name: [{"error_code": 0, "records": b"r"}, {"error_code": error_code, "records": b"r"}]}],
        "node_endpoints": [{"node_id": n, "host": f"kafka-{n}", "port": 9092, "rack": "a"} for n in nodes],
        "unknown_tags": {99: b"kept"},
    }


async def ask(client: RawConnection, key: ApiKey, version: int, client_id: str | None = None) -> dict[str, Any]:
    header = RequestHeader(api_key=key, api_version=version, correlation_id=7, client_id=client_id)
    body: dict[str, Any] = {"acks": 1} if key == ApiKey.PRODUCE else {}
    payload = encode_request_header(header) + encode_request(key, version, body)
    await client.send_bytes(struct.pack(">i", len(payload)) + payload)
    response = await client.receive_frame()
    return decode_response(key, version, response, response_body_offset(response, key, version))


@pytest.mark.row("1")
@pytest.mark.parametrize("key", sorted(WALKED))
async def test_new_leaders_are_named_at_their_ports(key: ApiKey) -> None:
    async with FakeCluster(1) as cluster:
        broker = cluster.brokers[1]
        async with serving(str(broker.address), consistency={"scope": "connection"}) as sidecar:
            for version in known_versions(key) or ():
                async with await RawConnection.open(sidecar.nodes[1]) as client:
                    broker.handlers[key] = lambda asked: body_of(key, 0)
                    at_rest = await ask(client, key, version)
                    assert not at_rest.get("node_endpoints")
                    assert not has_session(sidecar)
                    broker.handlers[key] = lambda asked: body_of(key, 6)
                    moved = await ask(client, key, version)
                    assert has_session(sidecar)
                ports = sidecar.app.driver.listeners[0].ports
                at = {n: ports.advertised(NodeId(n)) for n in (1, STRANGER)}
                named = {e["node_id"]: (e["host"], e["port"]) for e in moved.get("node_endpoints", ())}
                assert named == (at if version >= FIRST_ADDRESSED[key] else {})
                assert moved.get("unknown_tags", {99: b"kept"}) == {99: b"kept"}


@pytest.mark.parametrize("scope", ["client_id", "connection"])
async def test_a_moved_leader_is_recorded_in_the_clients_session(scope: str) -> None:
    async with FakeCluster(1) as cluster:
        broker = cluster.brokers[1]
        async with (
            serving(str(broker.address), consistency={"scope": scope}) as sidecar,
            await RawConnection.open(sidecar.nodes[1]) as client,
        ):
            broker.handlers[ApiKey.PRODUCE] = lambda asked: body_of(ApiKey.PRODUCE, 0)
            await ask(client, ApiKey.PRODUCE, 11, "orders")
            broker.handlers[ApiKey.PRODUCE] = lambda asked: body_of(ApiKey.PRODUCE, 6)
            # Since KIP-1313 a client need not say its name again.
            await ask(client, ApiKey.PRODUCE, 11)
            connection = sidecar.app.driver.clients[-1].connection
            assert connection.session is not None
            names = {"client_id": "client_id:orders", "connection": f"connection:{connection.connection_id}"}
            assert connection.session.name == names[scope]
