"""When the acceptor takes the next connection from a port's queue, and what becomes of each; in simulated time."""

import asyncio
import errno
import socket
import ssl
from contextlib import ExitStack
from itertools import pairwise

import pytest

from tests.support.simulated_time import at, elapsed_s, in_simulated_time, sleep_until
from tidegate.sidecar.net.admin.counters import Counters
from tidegate.sidecar.net.admin.log_throttle import LogThrottle
from tidegate.sidecar.net.clients import acceptor as module
from tidegate.sidecar.net.clients.acceptor import Acceptor, ClientProtocol

HOST = "192.0.2.1"
PEER = f"{HOST}:5"


class Client(ClientProtocol):
    is_answered = has_failed = False

    def __init__(self):
        self.came_ms = round(elapsed_s() * 1000, 3)

    def connection_made(self, transport):
        transport.abort()

    def awaits_first_response(self):
        return not self.is_answered

    def handshake_failed(self):
        self.has_failed = True


class Port:
    """A listening socket whose queue the test fills, and the results of its acceptor."""

    def __init__(self, stack):
        self._stack, self._queue = stack, []
        self._readable, self._other_end = map(stack.enter_context, socket.socketpair())
        self.connections, self.clients, self.audited = [], [], []
        self.counters = Counters()

    def acceptor(self, context=None, refusal=lambda *_: "", must_wait=None):
        log_throttle = LogThrottle(asyncio.get_running_loop().call_later)
        acceptor = Acceptor(context, self.counters, refusal, log_throttle, lambda *event: self.audited.append(event))
        acceptor.listen(self, self.new_client, must_wait)
        return acceptor

    def new_client(self):
        self.clients.append(Client())
        return self.clients[-1]

    def queues(self, *entries):
        """Each entry is the host of a client, or an error."""
        self._queue += entries
        self._other_end.send(bytes(len(entries)))

    @property
    def came_ms(self):
        return [client.came_ms for client in self.clients]

    def fileno(self):
        return self._readable.fileno()

    def accept(self):
        if not self._queue:
            raise BlockingIOError
        self._readable.recv(1)
        if isinstance(entry := self._queue.pop(0), OSError):
            raise entry
        self.connections.append(self._stack.enter_context(socket.socket()))
        return self.connections[-1], (entry, 5)


@pytest.fixture
def port():
    with ExitStack() as stack:
        yield Port(stack)


@pytest.fixture
def handshakes(monkeypatch):
    """The errors of the next TLS handshakes, each of which takes a second; None for success."""
    errors = []

    async def open_tls(connect, protocol, context, *, timeout_s):
        await asyncio.sleep(1)
        if (error := errors.pop(0)) is not None:
            raise error

    monkeypatch.setattr(module, "open_tls", open_tls)
    return errors


@in_simulated_time
async def test_four_clients_wait_for_their_first_responses_and_then_one_more_comes_every_few_ms(port):
    port.acceptor()
    port.queues(*[HOST] * 7)
    await sleep_until(1)
    assert port.came_ms[:4] == [0] * 4
    assert [5 <= later - earlier <= 7 for earlier, later in pairwise(port.came_ms[3:])] == [True] * 3


@in_simulated_time
async def test_each_first_response_makes_room_for_another_client(port):
    port.acceptor()
    port.queues(*[HOST] * 7)
    await sleep_until(0.001)
    port.clients[0].is_answered = port.clients[1].is_answered = True
    await sleep_until(0.005)
    assert port.came_ms == [0, 0, 0, 0, 2, 2]


@in_simulated_time
async def test_a_client_that_must_wait_comes_within_a_millisecond_of_its_turn(port):
    port.acceptor(must_wait=lambda: elapsed_s() < 0.0105)
    port.queues(HOST)
    await sleep_until(1)
    assert port.came_ms == [11]


@pytest.mark.parametrize("ends", [Acceptor.stop, lambda acceptor, _: acceptor.close()], ids=["stop", "close"])
@pytest.mark.parametrize("is_pausing", [False, True])
@in_simulated_time
async def test_a_stopped_port_accepts_nothing_and_begins_afresh(port, ends, is_pausing):
    acceptor = port.acceptor(must_wait=lambda: len(port.clients) >= 4)
    port.queues(*[HOST] * (4 + is_pausing))
    await sleep_until(0.001)
    ends(acceptor, port)
    acceptor.stop(port)
    port.queues(*[HOST] * (4 - is_pausing))
    at(0.02, acceptor.listen, port, port.new_client)
    await sleep_until(1)
    assert port.came_ms == [0] * 4 + [20] * 4


@pytest.mark.parametrize(
    ("error", "came_ms", "lines"),
    [
        (ConnectionAbortedError(), 0, []),
        (
            OSError(errno.EMFILE, "Too many open files"),
            100,
            ["cannot accept connections: Too many open files; retrying"],
        ),
    ],
)
@in_simulated_time
async def test_a_lack_of_descriptors_pauses_a_port_and_a_client_that_has_left_does_not(
    port, caplog, error, came_ms, lines
):
    port.acceptor()
    port.queues(error, HOST)
    await sleep_until(1)
    assert (port.came_ms, caplog.messages) == ([came_ms], lines)


@in_simulated_time
async def test_a_connection_above_the_limit_is_closed_before_its_handshake(port, handshakes, caplog):
    asked = []

    def refusal(peer, pending, pending_of_host):
        asked.append((peer, pending, pending_of_host))
        return "too many" if pending_of_host else ""

    acceptor = port.acceptor("a context", refusal)
    handshakes += [None, None]
    port.queues(HOST, "192.0.2.2", HOST)
    await sleep_until(2)
    assert asked == [(PEER, 0, 0), ("192.0.2.2:5", 1, 0), (PEER, 2, 1)]
    assert [each.fileno() >= 0 for each in port.connections] == [True, True, False]
    assert (len(port.clients), acceptor.pending) == (2, 0)
    assert (port.counters.opened, port.counters.closed) == ({"client": 1}, {("client", "too_many_connections"): 1})
    assert caplog.messages == [f"connection from {PEER} refused: too many"]


@in_simulated_time
async def test_a_connection_with_tls_neither_blocks_nor_delays_small_writes(port, handshakes):
    port.acceptor("a context")
    handshakes.append(None)
    port.queues(HOST)
    await sleep_until(2)
    assert not port.connections[0].getblocking()
    assert port.connections[0].getsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY)


def tls_error(reason, kind=ssl.SSLError):
    error = kind()
    error.reason, error.verify_message = reason, "certificate has expired"
    return error


@pytest.mark.parametrize(
    ("error", "cause", "why"),
    [
        (tls_error("HTTP_REQUEST"), "http", "HTTP request on a Kafka port"),
        (tls_error("WRONG_VERSION_NUMBER"), "plain", "the client does not use TLS"),
        (tls_error("PEER_DID_NOT_RETURN_A_CERTIFICATE"), "tls", "the client sent no certificate"),
        (tls_error("", ssl.SSLCertVerificationError), "tls", "certificate is not trusted: certificate has expired"),
        (
            tls_error("TLSV1_ALERT_UNKNOWN_CA"),
            "tls",
            "does not trust the listener's certificate (TLSV1_ALERT_UNKNOWN_CA)",
        ),
        (tls_error("NO_SHARED_CIPHER"), "tls", "the TLS handshake failed: NO_SHARED_CIPHER"),
        (tls_error(None), "tls", "the TLS handshake failed: SSLError"),
        (ConnectionAbortedError(), "tls", "the TLS handshake took longer than 10 s"),
        (ConnectionResetError(), "client_reset", None),
    ],
)
@in_simulated_time
async def test_a_failed_handshake_is_counted_and_explained(port, handshakes, caplog, error, cause, why):
    port.acceptor("a context")
    handshakes.append(error)
    port.queues(HOST)
    await sleep_until(2)
    assert (port.connections[0].fileno(), port.clients[0].has_failed) == (-1, True)
    assert (port.counters.opened, port.counters.closed) == ({"client": 1}, {("client", cause): 1})
    assert [why in line for line in caplog.messages] == [True] * (why is not None)
    assert [(peer, why in text) for peer, text in port.audited] == [(PEER, True)] * (cause == "tls")


@in_simulated_time
async def test_a_closed_acceptor_leaves_clients_in_the_queue(port):
    port.acceptor().close()
    port.queues(HOST)
    await sleep_until(1)
    assert port.clients == []
