"""The listener on loopback sockets: request order, malformed data, limits and graceful close."""

import asyncio
import contextlib
import gc
import resource
import socket
import ssl
import struct
from collections.abc import AsyncIterator, Awaitable, Callable

import psutil
import pytest
import uvloop

from tests.support.certificates import Authority
from tests.support.waiting import until
from tidegate.backend.net.listener import listener as listener_module
from tidegate.backend.net.listener.listener import (
    BindError,
    CloseAfterResponse,
    CloseWithoutResponse,
    Listener,
    ResetWithoutResponse,
    explain_handshake,
)
from tidegate.codec.frames import frame

TIMEOUT_S = 60
FRAME_BYTES_MAX = 16 * 1024 * 1024


async def echo(payload: bytes) -> bytes:
    if payload == b"unsupported":
        raise CloseWithoutResponse("unsupported API key 999")
    return payload.upper()


Handle = Callable[[bytes], Awaitable[bytes]]


class FunctionHandler:
    """A request handler that calls a function."""

    def __init__(self, handle: Handle) -> None:
        self.frame_bytes_max = FRAME_BYTES_MAX
        self._handle = handle

    async def handle(self, payload: bytes) -> bytes:
        if payload == b"authenticated":
            self.frame_bytes_max *= 2
        return await self._handle(payload)


Serve = Callable[[Handle], Awaitable[Listener]]


@pytest.fixture
async def serve() -> AsyncIterator[Serve]:
    """Starts listeners, and closes them after the test."""
    listeners: list[Listener] = []

    async def make(handle: Handle) -> Listener:
        listener = Listener("127.0.0.1", 0)
        listeners.append(listener)
        await listener.serve(lambda _: FunctionHandler(handle))
        return listener

    yield make
    for listener in listeners:
        await listener.close()


class Client:
    """One connection."""

    def __init__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self.reader = reader
        self.writer = writer

    async def response(self) -> bytes:
        async with asyncio.timeout(TIMEOUT_S):
            (size,) = struct.unpack(">i", await self.reader.readexactly(4))
            return await self.reader.readexactly(size)

    async def is_closed(self) -> bool:
        async with asyncio.timeout(TIMEOUT_S):
            try:
                return await self.reader.read() == b""
            except ConnectionResetError:
                return True

    async def close(self) -> None:
        self.writer.close()
        await self.writer.wait_closed()


async def connect(listener: Listener) -> Client:
    return Client(*await asyncio.open_connection(listener.host, listener.port))


async def test_responses_keep_order_of_split_requests(serve: Serve) -> None:
    client = await connect(await serve(echo))
    data = b"".join(frame(word) for word in (b"one", b"two", b"three", b""))
    for at in range(len(data)):
        client.writer.write(data[at : at + 1])
        await client.writer.drain()
    assert [await client.response() for _ in range(4)] == [b"ONE", b"TWO", b"THREE", b""]
    await client.close()


@pytest.mark.parametrize("ending", [None, CloseAfterResponse(b"", "refused"), ResetWithoutResponse("refused")])
def test_reset_during_a_request_is_no_error(ending):
    async def reset_during_request():
        async def handle(payload):
            client.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
            client.close()
            (connection,) = listener._connections.values()
            await until(connection._writer.is_closing)
            if ending is not None:
                raise ending
            return payload

        listener = Listener("127.0.0.1", 0)
        await listener.serve(lambda _: FunctionHandler(handle))
        with socket.create_connection((listener.host, listener.port), TIMEOUT_S) as client:
            await until(lambda: listener._connections)
            (serving,) = listener._connections
            client.sendall(frame(b"one"))
            await asyncio.wait([serving])
        await listener.close()
        return serving.exception()

    # The backend runs on uvloop; asyncio's own loop ignores a write to a closed connection.
    assert uvloop.run(reset_during_request()) is None


@pytest.mark.parametrize("iterations", range(5))
async def test_connection_accepted_during_close_does_not_leak(iterations: int) -> None:
    listener = Listener("127.0.0.1", 0)
    await listener.serve(lambda _: FunctionHandler(echo))
    await asyncio.sleep(0)
    with socket.create_connection((listener.host, listener.port), TIMEOUT_S):
        # Each loop iteration advances the accepted connection by one step.
        for _ in range(iterations):
            await asyncio.sleep(0)
        await listener.close()
    gc.collect()


@pytest.mark.parametrize("run", [asyncio.run, uvloop.run], ids=["asyncio", "uvloop"])
def test_close_during_a_tls_handshake_frees_the_descriptor(run, tmp_path):
    authority = Authority(tmp_path)
    server_tls = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH)
    server_tls.load_cert_chain(authority.sign("broker").both_file)
    client_tls = ssl.create_default_context(cafile=authority.ca_file)

    async def close_after(iterations):
        listener = Listener("127.0.0.1", 0)
        await listener.serve(lambda _: FunctionHandler(echo), server_tls)
        plain = socket.create_connection((listener.host, listener.port), TIMEOUT_S)
        plain.setblocking(False)
        with client_tls.wrap_socket(plain, server_hostname=listener.host, do_handshake_on_connect=False) as client:
            for _ in range(iterations):
                with contextlib.suppress(ssl.SSLWantReadError):
                    client.do_handshake()
                await asyncio.sleep(0)
            # The client never answers the TLS close, so a listener would wait for its whole drain timeout.
            await listener.close(drain_timeout_s=0)
            # These sockets get the numbers of the listener's descriptors.
            for reused in socket.socketpair():
                with reused:
                    asyncio.get_running_loop().add_reader(reused, print)
                    asyncio.get_running_loop().remove_reader(reused)
        await until(lambda: all(each.laddr.port != listener.port for each in psutil.Process().net_connections("tcp")))

    for iterations in range(12):
        run(close_after(iterations))


async def test_accept_resumes_after_running_out_of_file_descriptors(
    serve: Serve, caplog: pytest.LogCaptureFixture
) -> None:
    listener = await serve(echo)
    limits = resource.getrlimit(resource.RLIMIT_NOFILE)
    with socket.socket() as raw:
        raw.setblocking(False)
        raw.connect_ex((listener.host, listener.port))
        # Open descriptors remain usable; no new one can be opened.
        resource.setrlimit(resource.RLIMIT_NOFILE, (0, limits[1]))
        try:
            async with asyncio.timeout(TIMEOUT_S):
                while True:
                    await asyncio.sleep(0.01)
                    if caplog.messages:
                        break
        finally:
            resource.setrlimit(resource.RLIMIT_NOFILE, limits)
        assert caplog.messages == ["cannot accept a connection: Too many open files"]
        loop = asyncio.get_running_loop()
        await loop.sock_sendall(raw, frame(b"patient"))
        async with asyncio.timeout(TIMEOUT_S):
            assert await loop.sock_recv(raw, 100) == frame(b"PATIENT")


async def test_requests_of_a_connection_are_handled_one_at_a_time(serve: Serve) -> None:
    started: asyncio.Queue[bytes] = asyncio.Queue()
    go = asyncio.Event()

    async def slow(payload: bytes) -> bytes:
        started.put_nowait(payload)
        await go.wait()
        return payload

    listener = await serve(slow)
    client, other = await connect(listener), await connect(listener)
    client.writer.write(frame(b"first") + frame(b"second"))
    other.writer.write(frame(b"other"))
    assert sorted([await started.get(), await started.get()]) == [b"first", b"other"]
    assert started.empty()
    go.set()
    assert [await client.response(), await client.response()] == [b"first", b"second"]
    await client.close()
    await other.close()


@pytest.mark.parametrize(
    ("data", "reason"),
    [
        (b"\x16\x03\x01\x02\x00\x01\x00\x01\xfc", "the client uses TLS on a plaintext port"),
        (b"GET / HTTP/1.1\r\n\r\n", "the client uses HTTP on a Kafka port"),
        (b"\xff\xff\xff\xff1234", "frame.size at byte 0: -1 bytes; the limit is 16777216"),
        (b"\x7f\xff\xff\xff", "frame.size at byte 0: 2147483647 bytes; the limit is 16777216"),
        (frame(b"unsupported"), "unsupported API key 999"),
    ],
)
async def test_invalid_data_closes_only_its_connection(
    serve: Serve, data: bytes, reason: str, caplog: pytest.LogCaptureFixture
) -> None:
    listener = await serve(echo)
    bystander, client = await connect(listener), await connect(listener)
    client.writer.write(data)
    assert await client.is_closed()
    host, port = client.writer.get_extra_info("sockname")
    assert caplog.messages == [f"client {host}:{port} closed: {reason}"]
    bystander.writer.write(frame(b"still here"))
    assert await bystander.response() == b"STILL HERE"
    await client.close()
    await bystander.close()


async def test_valid_request_before_invalid_data_gets_response(serve: Serve, caplog: pytest.LogCaptureFixture) -> None:
    client = await connect(await serve(echo))
    client.writer.write(frame(b"good") + b"\xff" * 8)
    assert await client.response() == b"GOOD"
    assert await client.is_closed()
    assert len(caplog.messages) == 1
    await client.close()


async def test_client_disconnect_is_not_logged(serve: Serve, caplog: pytest.LogCaptureFixture) -> None:
    listener = await serve(echo)
    client = await connect(listener)
    client.writer.write(frame(b"half a frame")[:7])
    await client.writer.drain()
    await client.close()
    await listener.close()
    assert caplog.messages == []


async def test_close_waits_for_response_in_progress(serve: Serve) -> None:
    received, go = asyncio.Event(), asyncio.Event()

    async def slow(payload: bytes) -> bytes:
        received.set()
        await go.wait()
        return payload

    listener = await serve(slow)
    idle, busy = await connect(listener), await connect(listener)
    busy.writer.write(frame(b"one") + frame(b"two"))
    await received.wait()
    closing = asyncio.create_task(listener.close())
    assert await idle.is_closed()
    go.set()
    assert await busy.response() == b"one"
    assert await busy.is_closed()
    await closing
    with pytest.raises(ConnectionRefusedError):
        await connect(listener)
    await idle.close()
    await busy.close()


async def test_close_times_out(serve: Serve) -> None:
    received = asyncio.Event()

    async def never(payload: bytes) -> bytes:
        received.set()
        await asyncio.Event().wait()
        return payload

    listener = await serve(never)
    client = await connect(listener)
    client.writer.write(frame(b"one"))
    await received.wait()
    await listener.close(drain_timeout_s=0.01)
    assert await client.is_closed()
    await client.close()


async def test_connections_over_limit_are_refused(
    serve: Serve, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    monkeypatch.setattr(listener_module, "CONNECTIONS_MAX", 1)
    listener = await serve(echo)
    first = await connect(listener)
    first.writer.write(frame(b"one"))
    assert await first.response() == b"ONE"
    second = await connect(listener)
    assert await second.is_closed()
    assert caplog.messages[0].endswith("refused: the limit of 1 connections is reached")
    await first.close()
    await second.close()


async def test_handler_can_raise_request_size_limit(serve: Serve) -> None:
    large = bytes(FRAME_BYTES_MAX + 1)
    listener = await serve(echo)
    unauthenticated, client = await connect(listener), await connect(listener)
    unauthenticated.writer.write(frame(large)[:100])
    assert await unauthenticated.is_closed()
    client.writer.write(frame(b"authenticated") + frame(large))
    assert await client.response() == b"AUTHENTICATED"
    assert len(await client.response()) == len(large)
    await unauthenticated.close()
    await client.close()


async def test_port_is_bound_before_serve_and_refuses_connections() -> None:
    listener = Listener("127.0.0.1", 0)
    with pytest.raises(ConnectionRefusedError):
        await connect(listener)
    await listener.serve(lambda _: FunctionHandler(echo))
    with pytest.raises(BindError, match=f"cannot listen on 127.0.0.1:{listener.port}: Address already in use"):
        Listener("127.0.0.1", listener.port)
    await listener.close()


def tls_error(reason: str) -> ssl.SSLError:
    error = ssl.SSLError(1, "of the library")
    error.reason = reason
    return error


@pytest.mark.parametrize(
    ("error", "words"),
    [
        (ConnectionAbortedError(), "the TLS handshake took longer than 10 s"),
        (ConnectionResetError(), "the client disconnected during the TLS handshake"),
        (EOFError(), "the client disconnected during the TLS handshake"),
        (tls_error("HTTP_REQUEST"), "does not use TLS"),
        (tls_error("TLSV1_ALERT_UNKNOWN_CA"), "does not trust our certificate (TLSV1_ALERT_UNKNOWN_CA); add the CA"),
        (tls_error("UNSUPPORTED_PROTOCOL"), "the TLS handshake failed: UNSUPPORTED_PROTOCOL"),
    ],
)
def test_handshake_failure_is_explained(error: OSError | EOFError, words: str) -> None:
    assert words in explain_handshake(error)
