"""The demo's client against servers that respond well, badly, or not at all."""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager

import pytest

from tests.support.waiting import PATIENCE_S
from tidegate.codec import encode_response
from tidegate.codec.api_keys import ApiKey
from tidegate.codec.frames import frame
from tidegate.demo import client
from tidegate.demo.client import Connection, RequestFailed

pytestmark = pytest.mark.usefixtures("patient")

REQUEST: dict[str, object] = {
    "include_cluster_authorized_operations": False,
    "endpoint_type": 1,
    "include_fenced_brokers": False,
}
RESPONSE: dict[str, object] = {
    "throttle_time_ms": 0,
    "error_code": 0,
    "error_message": None,
    "endpoint_type": 1,
    "cluster_id": "c",
    "controller_id": 1,
    "brokers": [],
    "cluster_authorized_operations": 0,
}
Serve = Callable[[bytes, int], bytes]


@asynccontextmanager
async def server(response: Serve) -> AsyncIterator[Connection]:
    """A server that calls `response` with each request and the number of its connection; an empty response closes."""
    connections = 0

    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        nonlocal connections
        connections += 1
        number = connections
        try:
            while size := await reader.read(4):
                sent = response(await reader.readexactly(int.from_bytes(size)), number)
                if not sent:
                    break
                writer.write(sent)
        finally:
            writer.close()

    listening = await asyncio.start_server(serve, "127.0.0.1", 0)
    async with listening:
        connection = Connection(*listening.sockets[0].getsockname())
        try:
            yield connection
        finally:
            connection.close()


def describe_cluster(connection: Connection) -> Awaitable[dict[str, object]]:
    return connection.request(ApiKey.DESCRIBE_CLUSTER, 2, REQUEST)


def good(request: bytes, _connection: int = 1) -> bytes:
    return frame(request[4:8] + b"\0" + encode_response(ApiKey.DESCRIBE_CLUSTER, 2, RESPONSE))


async def test_requests_share_one_connection() -> None:
    numbers = []

    def response(request: bytes, connection: int) -> bytes:
        numbers.append(connection)
        return good(request)

    async with server(response) as connection:
        assert (await describe_cluster(connection))["cluster_id"] == "c"
        assert (await describe_cluster(connection))["cluster_id"] == "c"
    assert numbers == [1, 1]


BAD: dict[str, tuple[Serve, str]] = {
    "closed": (lambda request, n: b"", "DESCRIBE_CLUSTER to 127.0.0.1:.*the connection was closed"),
    "another response": (lambda request, n: good(b"\0\0\0\0\x7f\xff\xff\xff"), "not in Kafka's protocol"),
    "a byte too few": (lambda request, n: frame(good(request)[4:-1]), "malformed response"),
    "no frame": (lambda request, n: b"HTTP", "port of an HTTP server"),
}


@pytest.mark.parametrize(("response", "text"), BAD.values(), ids=BAD)
async def test_reconnects_after_an_invalid_response(response: Serve, text: str) -> None:
    async with server(lambda request, n: response(request, n) if n == 1 else good(request)) as connection:
        with pytest.raises(RequestFailed, match=text):
            await describe_cluster(connection)
        assert (await describe_cluster(connection))["cluster_id"] == "c"


async def test_connection_refused() -> None:
    async with server(good) as connection:
        await describe_cluster(connection)
        address = connection.address
    with pytest.raises(RequestFailed, match="Connect"):
        await describe_cluster(Connection(*address))


async def test_response_timeout(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(client, "TIMEOUT_S", 0.05)
    async with server(lambda request, n: good(request)[:6] if n == 1 else good(request)) as connection:
        with pytest.raises(RequestFailed, match="TimeoutError"):
            await describe_cluster(connection)
        monkeypatch.setattr(client, "TIMEOUT_S", PATIENCE_S)
        assert (await describe_cluster(connection))["cluster_id"] == "c"
