"""What the tests of misbehaving clients and brokers share: raw requests, and a sidecar that must release everything."""

import asyncio
import contextlib
import struct
from collections.abc import AsyncIterator, Sequence
from typing import Any, Final

from tests.support.fake_broker import FakeCluster, FakeRequest
from tests.support.raw_client import RawConnection
from tests.support.sidecar import NO_BARRIER, PATIENT
from tests.support.sidecar_app import FAST, ServingSidecar, serving
from tests.support.waiting import until
from tidegate.codec import encode_request
from tidegate.codec.api_keys import ApiKey
from tidegate.codec.headers import RequestHeader, encode_request_header

ECHO: Final = 9999
"""An unknown API: the broker responds with the last four bytes of the request."""
RESET: Final = struct.pack("ii", 1, 0)


def framed(payload: bytes) -> bytes:
    return struct.pack(">i", len(payload)) + payload


def request(key: int, version: int, body: dict[str, Any], correlation_id: int = 7) -> bytes:
    head = RequestHeader(api_key=key, api_version=version, correlation_id=correlation_id, client_id="raw-client")
    return framed(encode_request_header(head) + encode_request(key, version, body))


def echo(number: int, correlation_id: int = 7) -> bytes:
    return framed(struct.pack(">hhih", ECHO, 0, correlation_id, -1) + struct.pack(">i", number))


def software() -> bytes:
    return request(ApiKey.API_VERSIONS, 3, {"client_software_name": "raw", "client_software_version": "1"}, 1)


def metadata() -> bytes:
    return request(ApiKey.METADATA, 12, {"topics": [], "allow_auto_topic_creation": False}, 2)


def produce(acks: int) -> bytes:
    return request(ApiKey.PRODUCE, 9, {"acks": acks, "topic_data": []}, 60 + acks)


async def answer_echo(request: FakeRequest) -> None:
    await request.send(framed(request.payload[4:8] + request.payload[-4:]))


async def never(request: FakeRequest) -> None:
    await asyncio.Event().wait()


@contextlib.asynccontextmanager
async def before(
    cluster: FakeCluster, *, allowed_hosts: Sequence[str] = (), **sections: Any
) -> AsyncIterator[ServingSidecar]:
    """Runs a sidecar; at the end checks that it has released everything and counted every connection."""
    about = {"probe": FAST, "allowed_hosts": allowed_hosts}
    sections = {"consistency": {**PATIENT, **NO_BARRIER}, **sections}
    async with serving(str(cluster.brokers[1].address), cluster=about, **sections) as sidecar:
        counters = sidecar.app.driver.counters
        # Then its own connections are open, one for positions and one for the head.
        await until(lambda: sidecar.app.driver.core.cluster.view.head is not None)
        tasks = asyncio.all_tasks()
        own = dict(counters.broker_connections)
        yield sidecar
        await until(lambda: counters.client_connections == 0)
        await until(lambda: counters.broker_connections[1] <= own[1] + 1)
        await until(lambda: len(asyncio.all_tasks() - tasks) <= 2 + len(cluster.brokers[1]._connections))
        assert sidecar.app.driver.clients == []
        assert sidecar.app.driver.core.gate.held == {}
        assert counters.internal_errors == 0
        open_now = {"client": 0, "broker": sum(counters.broker_connections.values())}
        for side, still_open in open_now.items():
            ended = sum(count for (where, _), count in counters.closed.items() if where == side)
            assert counters.opened[side] == ended + still_open, side


async def correlation_ids(client: RawConnection, count: int) -> list[int]:
    return [struct.unpack_from(">i", await client.receive_frame())[0] for _ in range(count)]


async def hold(sidecar: ServingSidecar, cluster: FakeCluster) -> int:
    """Makes the next gated read wait for the returned offset."""
    async with await RawConnection.open(sidecar.nodes[1]) as client:
        await client.send_bytes(metadata())
        assert await correlation_ids(client, 1) == [2]
    (session,) = sidecar.app.driver.core.sessions
    offset = cluster.commit(seen_by=())
    await until(lambda: not session.bound.brokers)
    session.bound.visible = offset
    return offset
