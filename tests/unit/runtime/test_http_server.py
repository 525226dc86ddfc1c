"""HTTP of the admin listener: requests split anywhere, malformed requests, and how connections end."""

import asyncio
import contextlib
from collections.abc import AsyncIterator, Callable
from http import HTTPStatus

import pytest
import uvloop
from hypothesis import given
from hypothesis import strategies as st

from tests.support.kafka.ports import HOST, free_ports
from tests.support.waiting import PATIENCE_S
from tidegate.runtime import http_server
from tidegate.runtime.http_server import HEAD_BYTES_MAX, HttpServer, Request, Response

GET = b"GET /a?b=c HTTP/1.1\r\nHost: x\r\nAuthorization:  Bearer \xff \r\n\r\n"


def echo(request: Request) -> Response:
    body = f"{request.method} {request.path} {request.headers.get(b'authorization', b'').decode('latin-1')}"
    return Response(status=HTTPStatus.OK, content_type="text/plain", body=body.encode("latin-1"))


class Address:
    """A running server and a client for it."""

    def __init__(self, server: HttpServer, port: int) -> None:
        self.server = server
        self._port = port

    async def open(self) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
        return await asyncio.open_connection(HOST, self._port)

    async def ask(self, data: bytes, *, bytewise: bool = False) -> tuple[bytes, dict[str, str], bytes]:
        """Returns status line, headers and body of the response; the server must then close the connection."""
        reader, writer = await self.open()
        for position in range(0, len(data), 1 if bytewise else len(data)):
            writer.write(data[position : position + 1] if bytewise else data)
            await writer.drain()
        async with asyncio.timeout(PATIENCE_S):
            response = await reader.read()
        writer.close()
        await writer.wait_closed()
        head, _, body = response.partition(b"\r\n\r\n")
        first, *lines = head.split(b"\r\n")
        return first, dict(line.decode().split(": ", 1) for line in lines), body


@pytest.fixture
async def address() -> AsyncIterator[Address]:
    server = HttpServer(echo)
    (port,) = free_ports(1)
    await server.start(HOST, port)
    yield Address(server, port)
    await server.close()


@pytest.mark.parametrize("bytewise", [False, True])
async def test_a_request_may_be_split_anywhere(address: Address, bytewise: bool) -> None:
    first, headers, body = await address.ask(GET, bytewise=bytewise)
    assert (first, body) == (b"HTTP/1.1 200 OK", b"GET /a Bearer \xff")
    assert headers["Date"].endswith(" GMT")
    assert {name: headers[name] for name in headers if name != "Date"} == {
        "Content-Type": "text/plain",
        "Content-Length": str(len(body)),
        "Connection": "close",
    }


async def test_head_has_the_length_and_no_body(address: Address) -> None:
    _, headers, body = await address.ask(b"HEAD http://x:1/a HTTP/1.0\r\n\r\n")
    assert (headers["Content-Length"], body) == (str(len("HEAD /a ")), b"")


async def test_pipelined_bytes_do_not_lose_the_response(address: Address) -> None:
    first, _, body = await address.ask(
        b"POST /a HTTP/1.1\r\nHost: x\r\nContent-Length: 500000\r\n\r\n" + bytes(500_000) + GET
    )
    assert (first, body) == (b"HTTP/1.1 200 OK", b"POST /a ")


@pytest.mark.parametrize(
    "head",
    [
        b"GET /",
        b"GET / HTTP/1.1",
        b"GET / HTTP/1.1\r\nHost: x\r\nno colon",
        b"GET / HTTP/1.1\r\nHost : space",
        b"\x16\x03\x01\x02",
    ],
)
async def test_malformed_requests_are_refused(address: Address, head: bytes) -> None:
    first, headers, body = await address.ask(head + b"\r\n\r\n")
    assert (first, body) == (b"HTTP/1.1 400 Bad Request", b"Bad Request\n")
    assert headers["Content-Length"] == str(len(body))


async def test_an_invalid_target_is_not_found(address: Address) -> None:
    assert (await address.ask(b"GET http://[ HTTP/1.1\r\nHost: x\r\n\r\n"))[2] == b"GET http://[ "


async def test_a_head_without_end_is_not_waited_for(address: Address) -> None:
    first, _, _ = await address.ask(b"GET / HTTP/1.1\r\nCookie: " + b"c" * HEAD_BYTES_MAX)
    assert first.split(b" ")[1] == b"431"


async def test_a_silent_client_is_closed(address: Address, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(http_server, "EXCHANGE_TIMEOUT_S", 0.01)
    await _is_refused(address)


async def test_idle_connections_do_not_keep_others_out(address: Address, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(http_server, "CONNECTIONS_MAX", 2)
    async with asyncio.timeout(PATIENCE_S):
        idle = [await address.open() for _ in range(5)]
        assert (await address.ask(GET))[0] == b"HTTP/1.1 200 OK"
        await _until(lambda: len(address.server.connections) <= 2)
        for _, writer in idle:
            writer.close()
            with contextlib.suppress(OSError):
                await writer.wait_closed()


async def _until(holds: Callable[[], bool]) -> None:
    while not holds():  # noqa: ASYNC110 - what is waited for lies inside the code under test
        await asyncio.sleep(0.001)


async def _is_refused(address: Address) -> None:
    reader, writer = await address.open()
    async with asyncio.timeout(PATIENCE_S):
        with contextlib.suppress(ConnectionResetError):
            assert await reader.read() == b""
    writer.close()


@pytest.mark.parametrize("loop_factory", [asyncio.new_event_loop, uvloop.new_event_loop])
@pytest.mark.parametrize("takes", [False, True])
def test_responses_in_flight_are_sent_when_the_listener_closes(
    loop_factory: Callable[[], asyncio.AbstractEventLoop], takes: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(http_server, "CLOSE_TIMEOUT_S", PATIENCE_S if takes else 0.01)
    body = bytes(32_000_000)

    async def scene() -> None:
        (port,) = free_ports(1)
        asked = asyncio.Event()

        def respond(request: Request) -> Response:
            asked.set()
            return Response(status=HTTPStatus.OK, content_type="text/plain", body=body)

        server = HttpServer(respond)
        await server.start(HOST, port)
        address = Address(server, port)
        _, silent = await address.open()
        reader, writer = await address.open()
        writer.write(GET)
        await asked.wait()
        reading = asyncio.create_task(reader.read()) if takes else None
        await server.close()
        assert server.connections == {}
        if reading is not None:
            assert (await reading).endswith(b"\r\n\r\n" + body)
        silent.close()
        writer.close()
        with pytest.raises(ConnectionRefusedError):
            await address.open()

    with asyncio.Runner(loop_factory=loop_factory) as runner:
        runner.run(asyncio.wait_for(scene(), PATIENCE_S))


class Sink:
    """A transport that records what is written."""

    def __init__(self) -> None:
        self.written = b""
        self.ended = False

    def write(self, data: bytes) -> None:
        assert not self.ended
        self.written += data

    def write_eof(self) -> None:
        self.ended = True

    def abort(self) -> None:
        raise AssertionError("nothing is that late")


def response_to(chunks: list[bytes]) -> bytes:
    """Returns the response of a connection to these chunks, without a socket."""

    async def scene() -> bytes:
        connection, sink = http_server.Connection(HttpServer(echo)), Sink()
        connection.connection_made(sink)  # type: ignore[arg-type]  # all of a transport that is used
        for chunk in chunks:
            connection.data_received(chunk)
        connection.connection_lost(None)
        assert sink.ended == bool(sink.written)
        return sink.written

    return asyncio.run(scene())


@given(
    st.lists(st.binary(min_size=1, max_size=100), max_size=4),
    st.sampled_from([b"\n", b"GET /", b"GET / HTTP/1.1\r\nHost:"]),
)
def test_any_bytes_get_a_response_or_a_timeout(chunks: list[bytes], start: bytes) -> None:
    response = response_to([start, *chunks])
    assert response == b"" or response.split(b" ")[1] in (b"200", b"400", b"501")
