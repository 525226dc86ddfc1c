"""Connections are accepted one by one, also at the stop and after a lack of file descriptors."""

import asyncio
import contextlib
import gc
import resource
import socket
import ssl
from collections.abc import Iterator
from pathlib import Path
from typing import ClassVar

import pytest

from tests.support.certificates import Authority
from tests.support.waiting import PATIENCE_S, until
from tidegate.config.sidecar import Ssl
from tidegate.config.tls import TlsContext, server_context
from tidegate.sidecar.net.admin.counters import Counters
from tidegate.sidecar.net.admin.log_throttle import LogThrottle
from tidegate.sidecar.net.clients import acceptor
from tidegate.sidecar.net.clients.acceptor import FIRST_RESPONSES_MAX, Acceptor, ClientProtocol


class Old(ClientProtocol):
    """A client that others do not wait for."""

    def awaits_first_response(self) -> bool:
        return False


@pytest.fixture
def context(tmp_path: Path) -> TlsContext:
    own = Authority(tmp_path).sign("sidecar")
    return server_context(Ssl(cert_file=own.cert_file, key_file=own.key_file), "none")


@pytest.fixture
def bound() -> Iterator[socket.socket]:
    with socket.create_server(("127.0.0.1", 0)) as found:
        found.setblocking(False)
        yield found


def server_of(context: TlsContext | None) -> Acceptor:
    log_throttle = LogThrottle(asyncio.get_running_loop().call_later)
    return Acceptor(context, Counters(), lambda *_: "", log_throttle, lambda *_: None)


@pytest.mark.parametrize("turns", range(5))
async def test_a_client_accepted_during_the_stop_is_closed(
    context: TlsContext, bound: socket.socket, turns: int
) -> None:
    server = server_of(context)
    server.listen(bound, Old)
    with socket.create_connection(bound.getsockname(), PATIENCE_S) as client:
        # With each turn of the loop, the client comes one step further.
        for _ in range(turns):
            await asyncio.sleep(0)
        server.close()
        bound.close()
        client.setblocking(False)
        async with asyncio.timeout(PATIENCE_S):
            with contextlib.suppress(ConnectionResetError):
                assert await asyncio.get_running_loop().sock_recv(client, 1) == b""
    assert server.pending == 0
    gc.collect()


@pytest.mark.parametrize("closes", [False, True])
@pytest.mark.logs("cannot accept connections")
async def test_accepting_resumes_once_there_are_file_descriptors(
    context: TlsContext, bound: socket.socket, caplog: pytest.LogCaptureFixture, closes: bool
) -> None:
    server, made = server_of(context), asyncio.Event()

    class LogMessage(Old):
        def connection_made(self, transport: asyncio.BaseTransport) -> None:
            transport.close()
            made.set()

    server.listen(bound, LogMessage)
    limits = resource.getrlimit(resource.RLIMIT_NOFILE)
    with socket.socket() as raw:
        raw.setblocking(False)
        raw.connect_ex(bound.getsockname())
        # Those that are open stay; another is one too many.
        resource.setrlimit(resource.RLIMIT_NOFILE, (0, limits[1]))
        try:
            async with asyncio.timeout(PATIENCE_S):
                while not caplog.messages:  # noqa: ASYNC110 - a line of the log has no event
                    await asyncio.sleep(0.01)
        finally:
            resource.setrlimit(resource.RLIMIT_NOFILE, limits)
        assert caplog.messages == ["cannot accept connections: Too many open files; retrying"]
        if closes:
            server.close()
            return
        shaking = ssl.create_default_context()
        shaking.check_hostname, shaking.verify_mode = False, ssl.CERT_NONE
        async with asyncio.timeout(PATIENCE_S):
            _, writer = await asyncio.open_connection(sock=raw, ssl=shaking, server_hostname="sidecar")
            await made.wait()
            writer.close()
            await writer.wait_closed()
    server.close()
    assert len(caplog.messages) == 1


class Waiting(ClientProtocol):
    """A client that waits for its first response."""

    arrived: ClassVar[list["Waiting"]]

    def __init__(self) -> None:
        self.answered = False

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self.transport = transport
        self.arrived.append(self)

    def awaits_first_response(self) -> bool:
        return not self.answered


async def test_a_crowd_is_accepted_a_few_at_a_time(bound: socket.socket, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(acceptor, "WAIT_S_MAX", PATIENCE_S)
    server = server_of(None)
    server.listen(bound, Waiting)
    arrived: list[Waiting] = []
    Waiting.arrived = arrived
    with contextlib.ExitStack() as stack:
        for _ in range(FIRST_RESPONSES_MAX + 3):
            stack.enter_context(socket.create_connection(bound.getsockname(), PATIENCE_S))
        async with asyncio.timeout(PATIENCE_S):
            while len(arrived) < FIRST_RESPONSES_MAX or server._ports[bound] is None:  # noqa: ASYNC110 - it pauses by itself
                await asyncio.sleep(0)
            assert len(arrived) == FIRST_RESPONSES_MAX
            arrived[0].answered = arrived[1].answered = True
            while len(arrived) < FIRST_RESPONSES_MAX + 2:  # noqa: ASYNC110 - it looks again by itself
                await asyncio.sleep(0)
        server.close()
        for waiting in arrived:
            waiting.transport.close()


async def test_clients_without_a_response_do_not_keep_others_waiting(bound: socket.socket) -> None:
    server = server_of(None)
    server.listen(bound, Waiting)
    arrived: list[Waiting] = []
    Waiting.arrived = arrived
    with contextlib.ExitStack() as stack:
        for _ in range(2 * FIRST_RESPONSES_MAX):
            stack.enter_context(socket.create_connection(bound.getsockname(), PATIENCE_S))
        async with asyncio.timeout(PATIENCE_S):
            while len(arrived) < 2 * FIRST_RESPONSES_MAX:  # noqa: ASYNC110 - it goes on by itself
                await asyncio.sleep(0)
        server.close()
        for waiting in arrived:
            waiting.transport.close()


async def test_clients_stay_in_the_queue_of_a_port_while_they_must_wait(bound: socket.socket) -> None:
    server, answers = server_of(None), [False, True, True]
    Waiting.arrived = []
    server.listen(bound, Waiting, answers.pop)
    with socket.create_connection(bound.getsockname(), PATIENCE_S):
        await until(lambda: bool(Waiting.arrived))
        server.close()
        Waiting.arrived[0].transport.close()
    assert answers == []
