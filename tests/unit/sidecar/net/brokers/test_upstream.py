"""A client's connection to its broker: how it opens, is counted, waits for room, renews its login and ends."""

import asyncio
import errno
import logging
import socket
import ssl
import weakref
from types import SimpleNamespace

import pytest
import uvloop

from tests.support.fake_broker import FakeCluster
from tests.support.fake_login import FakeSasl
from tests.support.sidecar_app import serving
from tests.support.simulated_time import at, elapsed_s, in_simulated_time, skip_to
from tests.support.waiting import PATIENCE_S
from tests.unit.sidecar.net.brokers.network import SILENCE, Wire, ignore, logged, settle, wait
from tests.unit.sidecar.net.lone_driver import LoneDriver
from tidegate.codec.api_keys import ApiKey
from tidegate.codec.frames import frame
from tidegate.codec.headers import RequestHeader, encode_request_header
from tidegate.sidecar.core.cluster.events import PositionReceived, ProbeClosed, ProbeOpened
from tidegate.sidecar.core.cluster.ids import OWN
from tidegate.sidecar.core.exchanges.events import UpstreamClosed, UpstreamOpened
from tidegate.sidecar.core.sessions.apis import Kind
from tidegate.sidecar.net.brokers import upstream as upstream_module
from tidegate.sidecar.net.brokers.broker_unavailable import BrokerUnavailable
from tidegate.sidecar.net.brokers.upstream import Upstream
from tidegate.sidecar.net.credentials.access import ClientTls, Endpoint
from tidegate.sidecar.net.credentials.sasl import Credentials
from tidegate.sidecar.net.response_budget import LARGE_BYTES_MIN
from tidegate.sidecar.net.side import Side

VISITS = 5


def test_an_upstream_connection_closed_while_opening_is_not_counted(monkeypatch: pytest.MonkeyPatch) -> None:
    made = Upstream.connection_made

    visited: asyncio.Queue[None] = asyncio.Queue()

    def made_and_closed(upstream: Upstream, transport: asyncio.BaseTransport) -> None:
        made(upstream, transport)
        upstream.close()
        visited.put_nowait(None)

    monkeypatch.setattr(Upstream, "connection_made", made_and_closed)

    async def visit() -> None:
        async with FakeCluster(1) as cluster, serving(str(cluster.brokers[1].address)) as sidecar:
            counters = sidecar.app.driver.counters
            before = counters.broker_connections[1]
            for _ in range(VISITS):
                with socket.create_connection((sidecar.nodes[1].host, sidecar.nodes[1].port)):
                    await asyncio.wait_for(visited.get(), PATIENCE_S)
            async with asyncio.timeout(PATIENCE_S):
                while counters.broker_connections[1] > before:  # noqa: ASYNC110 - lies inside the code under test
                    await asyncio.sleep(0.005)
            assert counters.closed["broker", "ours"] == VISITS

    uvloop.run(visit())


# In simulated time

BROKER = "127.0.0.1", 9001
PEER = "app:1"
ALICE = Credentials(mechanism="PLAIN", username="alice", password="secret")
BOB = Credentials(mechanism="PLAIN", username="bob", password="secret")
REQUEST = frame(
    encode_request_header(RequestHeader(api_key=ApiKey.API_VERSIONS, api_version=0, correlation_id=77, client_id="app"))
)


class Client:
    """Keeps what its upstream connection tells it."""

    peer, relies_on_delivery, sent_acks_zero = PEER, False, False

    def __init__(self, connection):
        self.listener = SimpleNamespace(lends_identity=True)
        self.connection = connection
        self.updates, self.closes = 0, []

    def update_reading(self):
        self.updates += 1

    def close(self, cause):
        self.closes.append(cause)


class Relay:
    """Has real buffers, and keeps the responses."""

    held, request_left, frame_bytes_max = False, 0, 1 << 16

    def __init__(self, counters):
        self.client, self.broker = Side(counters, True), Side(counters, False)
        self.received, self.behind = [], []

    def from_broker(self, data):
        self.received.append(data)

    def hold(self):
        self.held = True

    def send_held(self):
        behind, self.behind, self.held = self.behind, [], False
        self.broker.write(b"".join(behind))


class Scene(LoneDriver):
    """An upstream connection to broker 1, which begins to open, and its driver.

    Attributes:
        claims: those that the budget was given; it admits them if it `has_room`.
    """

    has_room = False

    def __init__(self, network, *, login=None, tls=None, host=BROKER[0], **client):
        super().__init__()
        self.network = network
        self.found = Endpoint(host, BROKER[1], tls, login)
        self.connect_timeout_ms = 1500
        self.claims = []
        self.responses.budget.admits = lambda key, claim: self.claims.append(claim) or self.has_room
        self.discover(1)
        self.report(ProbeOpened(1, "127.0.0.1:9001"))
        self.report(PositionReceived(1, self.broker_pool.probes[1], 100))
        connection = self.core.open_client(1, OWN)
        connection.relayed = SimpleNamespace(count=0)
        self.client = Client(connection)
        self.relay = Relay(self.counters)
        vars(self.client).update(client)
        self.upstream = Upstream(self, self.client, self.relay)
        self.upstream.open(1)

    async def endpoint(self, node_id):
        if isinstance(self.found, Exception):
            raise self.found
        return self.found

    def fail_probes(self):
        self.report(ProbeClosed(1, "timeout"))

    @property
    def drops(self):
        """The sizes and causes of what is reported as dropped."""
        return [(size, cause) for cause, size in self.counters.dropped_bytes.items()]

    @property
    def wire(self):
        return self.network.wires[-1]

    @property
    def kinds(self):
        return [type(event) for event in self.events]

    @property
    def closed(self):
        return {cause: count for (_, cause), count in self.counters.closed.items()}

    def forgets_the_client(self):
        """Whether the client is freed at once when nobody else refers to it."""
        client, self.client = weakref.ref(self.client), None
        return client() is None


async def opened(network, **named):
    network.listen(*BROKER)
    it = Scene(network, **named)
    await settle()
    return it


def accepting_at(network, time_s):
    """Lets attempts to connect hang until this time."""
    network.listen(*BROKER)
    network.faults[BROKER] = accepted = asyncio.get_running_loop().create_future()
    at(time_s, lambda: accepted.done() or accepted.set_result(None))


async def logged_in(network, lifetime_ms=10_000, **named):
    """Returns an open connection with alice's login; one with the default lifetime is due to renew it at 8 s."""
    sasl = FakeSasl(passwords={"alice": "secret", "bob": "secret"}, lifetime_ms=lifetime_ms)
    broker = (await network.cluster(sasl=sasl)).brokers[1]
    login = SimpleNamespace(current=lambda: ALICE, refresh=ALICE.refresh)
    it = Scene(network, login=login, **named)
    it.broker, it.sasl, it.login = broker, sasl, login
    await settle()
    return it


def logins(it):
    return [request.connection for request in it.broker.asked_for(ApiKey.SASL_AUTHENTICATE)]


def is_deferred(side, wire):
    """Whether the last of many writes in one turn of the event loop waits for the end of the turn."""
    before = len(wire.written)
    for _ in range(70):
        side.write(REQUEST)
    return len(wire.written) - before < 70 * len(REQUEST)


@in_simulated_time
async def test_requests_are_buffered_until_the_connection_is_open(network):
    accepting_at(network, 1)
    it = Scene(network)
    it.relay.broker.write(b"12345")
    upstream = it.upstream
    assert (upstream.is_congested, upstream.is_full(4), upstream.is_full(5)) == (True, True, False)
    assert (upstream.undelivered_bytes, upstream.delivered_bytes, upstream.was_reset) == (5, 0, False)
    await wait(1)
    assert (it.wire.written, it.events) == (b"12345", [UpstreamOpened(it.client.connection, 1, "127.0.0.1:9001")])
    assert (upstream.is_full(0), it.client.updates, it.wire.is_paused) == (False, 1, False)
    assert (it.counters.broker_connections[1], it.counters.opened["broker"]) == (1, 1)
    assert it.wire.socket.options[socket.SOL_SOCKET, socket.SO_KEEPALIVE]
    it.wire.buffered_bytes = 2
    assert (upstream.undelivered_bytes, upstream.delivered_bytes) == (2, 3)
    it.fail_probes()
    await wait(300)
    assert it.kinds == [UpstreamOpened], "no timeout is left"


@pytest.mark.parametrize("side", ["client", "broker"])
@in_simulated_time
async def test_both_sides_send_in_bursts_once_the_connection_is_open(network, side):
    network.listen(*BROKER)
    it = Scene(network)
    it.relay.client.open(to_client := Wire(None))
    await settle()
    assert is_deferred(getattr(it.relay, side), to_client if side == "client" else it.wire)


@pytest.mark.parametrize(
    ("fault", "down_s", "ends_s", "reason"),
    [
        (None, 99, 0, "Connection refused"),
        (OSError(), 99, 0, "OSError"),
        (BrokerUnavailable("connect", "it is not allowed"), 99, 0, "it is not allowed"),
        (ssl.SSLCertVerificationError(), 99, 0, "the certificate is not trusted: not valid"),
        (SILENCE, 99, 10, "no connection within 10000 ms"),
        (SILENCE, 2, 3, "no connection within cluster.probe.timeout_ms, and its probes fail"),
    ],
)
@pytest.mark.parametrize("login", [None, ALICE], ids=["plain", "with a login"])
@in_simulated_time
async def test_a_broker_that_cannot_be_reached_is_reported_with_the_reason(
    network, caplog, login, fault, down_s, ends_s, reason
):
    caplog.set_level(logging.INFO, "tidegate.upstream")
    if isinstance(fault, ssl.SSLError):
        fault.verify_message = fault.verify_code = None
    network.faults[BROKER] = fault or OSError(errno.ECONNREFUSED, "Connection refused")
    it, times = Scene(network, login=login), []
    it.handle = lambda event: times.append((type(event), elapsed_s()))
    it.relay.broker.write(b"12345")
    at(down_s, it.fail_probes)
    await wait(20)
    assert (times, it.drops, it.closed, it.relay.broker.ended) == ([(UpstreamClosed, ends_s)], [], {}, True)
    assert [text.partition(";")[0] for _, text in logged(caplog)] == [
        f"client {PEER}: cannot connect to broker 1: {reason}"
    ]
    assert all(each.is_closed for each in network.sockets)
    assert it.forgets_the_client()


@pytest.mark.parametrize(
    ("client", "closes", "drops", "kinds"),
    [
        ({"sent_acks_zero": True}, False, [(5, "broker_unreachable")], [UpstreamClosed]),
        ({"relies_on_delivery": True}, True, [(5, "broker_unreachable")], []),
        ({"sent_acks_zero": True}, True, [], []),
    ],
)
@in_simulated_time
async def test_what_a_client_relies_on_is_dropped_if_the_broker_cannot_be_reached(
    network, client, closes, drops, kinds
):
    it = Scene(network, **client)
    it.relay.broker.write(b"12345")
    assert it.upstream.sent_acks_zero is ("sent_acks_zero" in client)
    if closes:
        it.upstream.close()
    await settle()
    assert (it.drops, it.kinds, it.deliveries) == (drops, kinds, set())


@pytest.mark.parametrize("was_open", [True, False])
@in_simulated_time
async def test_the_end_is_reported_once_the_port_has_its_new_state(network, was_open):
    if was_open:
        network.listen(*BROKER)
    it, asked = Scene(network), []
    it.reachability = SimpleNamespace(connection_ended=lambda *given, was_open: asked.append((*given, was_open)))
    await settle()
    if was_open:
        it.wire.comes(b"")
        await settle()
    ((node_id, report, told),) = asked
    assert (node_id, told, UpstreamClosed in it.kinds) == (1, was_open, False)
    report()
    assert it.events[-1] == UpstreamClosed(it.client.connection)


@pytest.mark.parametrize(("host", "family"), [("127.0.0.1", socket.AF_INET), ("::1", socket.AF_INET6)])
@in_simulated_time
async def test_a_broker_that_accepts_gets_two_minutes_for_tls_whatever_its_probes_say(network, caplog, host, family):
    caplog.set_level(logging.INFO, "tidegate.upstream")
    network.listen(host, BROKER[1])
    tls = ClientTls(context=ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT), server_hostname="kafka")
    it = Scene(network, host=host, tls=tls)
    it.fail_probes()
    await wait(130)
    (connected,) = network.sockets
    assert (connected.family, connected.is_blocking) == (family, False)
    assert connected.options[socket.IPPROTO_TCP, socket.TCP_NODELAY]
    assert (it.wire.written[:1], it.wire.ended, it.kinds) == (b"\x16", ("aborted", 120), [UpstreamClosed])
    assert logged(caplog)[0][1].endswith("it accepts connections, but does not respond")


@pytest.mark.parametrize(
    ("closes_s", "sent_acks_zero", "ends_s"), [(0.5, False, 6), (3, False, 8), (0.5, True, 121), (3, True, 121)]
)
@in_simulated_time
async def test_a_login_that_hangs_gets_five_seconds_after_a_close_unless_records_would_be_lost(
    network, closes_s, sent_acks_zero, ends_s
):
    accepting_at(network, 1)
    it = Scene(network, login=ALICE, sent_acks_zero=sent_acks_zero)
    it.relay.broker.write(b"12345")
    at(closes_s, it.upstream.close)
    await wait(130)
    assert (it.wire.ended, it.events) == (("aborted", ends_s), [])


@pytest.mark.parametrize("lends_identity", [True, False])
@in_simulated_time
async def test_the_sidecar_logs_in_only_for_clients_of_a_listener_that_lends_its_identity(network, lends_identity):
    it = await logged_in(network, 0, listener=SimpleNamespace(lends_identity=lends_identity))
    it.relay.broker.write(REQUEST)
    await wait(1000)
    assert (it.broker.asked[-1].principal, len(it.relay.received)) == ("alice" if lends_identity else None, 1)
    assert (it.kinds, it.relay.held) == ([UpstreamOpened], False)


@pytest.mark.parametrize("relies_on_delivery", [True, False])
@in_simulated_time
async def test_a_close_without_requests_stops_the_opening(network, relies_on_delivery):
    accepting_at(network, 1)
    it = Scene(network, relies_on_delivery=relies_on_delivery)
    await settle()
    it.upstream.close()
    await wait(60)
    assert (network.wires, it.events, it.deliveries, it.relay.broker.ended) == ([], [], set(), True)
    assert it.forgets_the_client()


@in_simulated_time
async def test_a_connection_that_opens_after_its_close_is_closed_and_not_counted(network):
    it = Scene(network)
    await asyncio.sleep(0)
    it.upstream.close()
    it.upstream.connection_made(wire := Wire(it.upstream))
    await settle()
    assert (wire.ended, it.events, it.closed, it.counters.broker_connections[1]) == (("closed", 0), [], {}, 0)


@pytest.mark.parametrize("relies_on_delivery", [True, False])
@in_simulated_time
async def test_requests_are_still_sent_after_a_close_that_comes_before_the_opening(network, relies_on_delivery):
    accepting_at(network, 1)
    it = Scene(network, relies_on_delivery=relies_on_delivery)
    it.relay.broker.write(b"12345")
    it.upstream.close()
    assert bool(it.deliveries) is relies_on_delivery
    await wait(60)
    assert (it.wire.written, it.wire.ended, it.closed) == (b"12345", ("closed", 1), {"ours": 1})
    assert (it.events, it.deliveries, it.drops, it.counters.broker_connections[1]) == ([], set(), [], 0)


@pytest.mark.parametrize(("sent_s", "ended"), [(None, ("aborted", 5)), (2, ("broken", 2))])
@in_simulated_time
async def test_a_close_waits_five_seconds_for_requests_that_the_client_sends_again(network, sent_s, ended):
    it = await opened(network)
    it.wire.buffered_bytes, aborts, abort = 5, [], it.wire.abort
    it.wire.abort = lambda: aborts.append(elapsed_s()) or abort()
    it.upstream.close()
    it.wire.protocol.data_received(b"late")
    if sent_s:
        at(sent_s, it.wire.breaks)
    await wait(60)
    assert (it.wire.ended, aborts, it.relay.received) == (ended, [] if sent_s else [5], [])
    assert (it.kinds, it.drops, it.deliveries, it.closed) == ([UpstreamOpened], [], set(), {"ours": 1})


@in_simulated_time
async def test_a_close_waits_for_requests_that_the_client_relies_on_and_reads_meanwhile(network):
    it = await opened(network, relies_on_delivery=True)
    it.wire.buffered_bytes = 5
    it.upstream.pause_reading()
    it.upstream.pause_writing()
    it.upstream.close()
    it.upstream.pause_reading()
    it.upstream.resume_writing()
    await wait(6)
    assert (it.wire.ended, it.wire.is_paused, it.deliveries) == (None, False, {it.upstream})
    it.wire.buffered_bytes, close = 0, it.wire.close
    it.wire.close = lambda: setattr(it.wire, "buffered_bytes", 24) or close()
    await wait(0.25)
    assert (it.wire.ended[0], it.upstream.undelivered_bytes) == ("closed", 0), "the close_notify of TLS does not count"
    it.wire.breaks()
    await wait(300)
    assert (it.deliveries, it.drops, it.closed, it.client.closes) == (set(), [], {"ours": 1}, [])


@in_simulated_time
async def test_a_second_close_changes_nothing(network):
    it = await opened(network, relies_on_delivery=True)
    it.wire.buffered_bytes = 5
    it.upstream.close()
    it.upstream.close()
    await wait(1)
    it.wire.breaks()
    await wait(300)
    assert (it.deliveries, it.drops, it.client.closes) == (set(), [(5, "broker_closed")], [])


@pytest.mark.parametrize(("is_open", "relies_on_delivery"), [(True, True), (True, False), (False, True)])
@in_simulated_time
async def test_giving_up_aborts_and_reports_what_the_client_relies_on_once(network, is_open, relies_on_delivery):
    accepting_at(network, 0.5 if is_open else 2)
    it = Scene(network, relies_on_delivery=relies_on_delivery)
    it.relay.broker.write(b"12345")
    await wait(1)
    if is_open:
        it.wire.buffered_bytes = 5
    it.deliveries.add(it.upstream)
    it.upstream.give_up("shutdown")
    assert (it.deliveries, it.upstream.undelivered_bytes, it.relay.broker.ended) == (set(), 0, True)
    await wait(60)
    assert it.drops == [(5, "shutdown")] * relies_on_delivery
    assert ([wire.ended for wire in network.wires], it.kinds) == (
        [("aborted", 1)] * is_open,
        [UpstreamOpened] * is_open,
    )


@pytest.mark.parametrize(
    ("ends", "socket_error", "cause"),
    [
        (lambda wire: wire.comes(b""), 0, "broker_closed"),
        (lambda wire: wire.comes(b""), errno.ECONNRESET, "broker_reset"),
        (lambda wire: wire.breaks(BrokenPipeError()), 0, "broker_reset"),
    ],
)
@in_simulated_time
async def test_an_end_by_the_broker_is_reported_and_counted_by_its_kind(network, ends, socket_error, cause):
    it = await opened(network)
    it.wire.socket.error = socket_error
    ends(it.wire)
    await settle()
    assert (it.kinds, it.closed, it.counters.broker_connections[1]) == ([UpstreamOpened, UpstreamClosed], {cause: 1}, 0)
    assert (it.upstream.was_reset, it.relay.broker.ended) == (cause == "broker_reset", True)
    assert it.forgets_the_client()


@pytest.mark.parametrize(
    ("error", "is_closed", "received"), [(OSError(), False, [b"last"]), (OSError(), True, []), (None, False, [])]
)
@in_simulated_time
async def test_responses_that_arrived_before_a_write_failed_are_delivered(
    network, monkeypatch, error, is_closed, received
):
    monkeypatch.setattr(upstream_module, "take_unread", lambda transport: b"last")
    it = await opened(network)
    it.wire.breaks(error)
    if is_closed:
        it.upstream.close()
    await settle()
    assert it.relay.received == received


@pytest.mark.parametrize("sent_acks_zero", [True, False])
@pytest.mark.parametrize("sizes", [(0, 0, 0), (9, 2, 3), (1, 9, 3), (1, 2, 9)])
@in_simulated_time
async def test_records_without_acks_count_as_dropped_by_the_most_that_was_seen_waiting(network, sent_acks_zero, sizes):
    """A transport forgets its buffer when it breaks."""
    it = await opened(network, sent_acks_zero=sent_acks_zero)
    watched, at_eof, at_last = sizes
    if watched:
        it.wire.buffered_bytes = watched
        it.upstream.pause_writing()
        await wait(1)
        it.wire.buffered_bytes = at_eof
        it.upstream.eof_received()
    it.wire.buffered_bytes = at_last
    it.wire.breaks()
    await wait(300)
    assert it.drops == [(9, "broker_closed")] * (sent_acks_zero and any(sizes))
    assert (it.client.closes, it.upstream.undelivered_bytes) == ([], 0)


@in_simulated_time
async def test_a_connection_that_has_ended_is_freed_without_the_garbage_collector(network):
    it = await opened(network)
    it.upstream.pause_writing()
    it.wire.breaks()
    await settle()
    upstream, it.upstream, it.wire.protocol = weakref.ref(it.upstream), None, None
    assert upstream() is None


@pytest.mark.parametrize("reads_again", [False, True])
@in_simulated_time
async def test_a_broker_that_reads_nothing_for_two_minutes_loses_its_client(network, caplog, reads_again):
    it = await opened(network, relies_on_delivery=True)
    it.wire.buffered_bytes = 5
    for call in (it.upstream.pause_writing, it.upstream.resume_writing, it.upstream.pause_writing):
        updates = it.client.updates
        call()
        assert (it.upstream.is_full(99), it.client.updates) == (call == it.upstream.pause_writing, updates + 1)
    it.upstream.pause_writing()
    await wait(1)
    if reads_again:
        it.upstream.resume_writing()
    skip_to(121)
    await wait(1)
    stalls = not reads_again
    assert (it.client.closes, it.drops) == (["broker_stalled"] * stalls, [(5, "broker_stalled")] * stalls)
    assert logged(caplog)[:1] == [("WARNING", f"client {PEER} closed: broker 1 has read nothing for 120 s")] * stalls
    assert it.wire.is_closing() is stalls


@pytest.mark.parametrize(
    ("data", "cause", "why"),
    [
        (b"HTTP/1.1 400", "http", "this is the port of an HTTP server: use the port of a Kafka broker"),
        (b"\xff\xff\xff\xff", "protocol", "a negative size"),
    ],
)
@in_simulated_time
async def test_a_malformed_response_closes_both_connections(network, caplog, data, cause, why):
    it = await opened(network)
    it.upstream.unreadable(data, "a negative size")
    await settle()
    assert (it.client.closes, it.closed) == (["broker_malformed"], {cause: 1})
    assert logged(caplog) == [("WARNING", f"client {PEER}: malformed response from broker 1: {why}")]


READ = SimpleNamespace(kind=Kind.READ)
REASONS = {
    "slow": (lambda it: it.upstream.pause_reading(), lambda it: it.upstream.resume_reading()),
    "turn": (lambda it: it.upstream.leave_response(), lambda it: it.upstream.read_left_response()),
    "room": (lambda it: it.upstream.response_collected(READ, LARGE_BYTES_MIN), lambda it: it.claims[0].read_on()),
}


@pytest.mark.parametrize("first", REASONS)
@pytest.mark.parametrize("second", REASONS)
@in_simulated_time
async def test_reading_is_paused_as_long_as_any_reason_holds(network, first, second):
    it, paused = await opened(network), []
    reasons = [REASONS[name] for name in dict.fromkeys((first, second))]
    for step in (*(begins for begins, _ in reasons), *(ends for _, ends in reasons)):
        step(it)
        paused.append(it.wire.is_paused)
    assert paused == [True] * (2 * len(reasons) - 1) + [False]


@in_simulated_time
async def test_a_pause_before_the_opening_takes_effect_with_it(network):
    network.listen(*BROKER)
    it = Scene(network)
    for begins, _ in REASONS.values():
        begins(it)
    it.upstream.resume_reading()
    it.upstream.pause_reading()
    await settle()
    assert (it.wire.is_paused, it.claims) == (True, [])


@in_simulated_time
async def test_only_large_responses_to_gated_reads_need_room(network):
    it = await opened(network)
    it.upstream.response_collected(READ, LARGE_BYTES_MIN - 1)
    it.upstream.response_collected(SimpleNamespace(kind=Kind.PLAIN), LARGE_BYTES_MIN)
    it.has_room = True
    it.upstream.response_collected(READ, LARGE_BYTES_MIN)
    assert ([claim.size for claim in it.claims], it.wire.is_paused) == ([LARGE_BYTES_MIN], False)


@pytest.mark.parametrize(
    "change",
    [
        lambda it: it.upstream.close(),
        lambda it: it.relay.hold(),
        lambda it: setattr(it.client, "sent_acks_zero", True),
        lambda it: setattr(it.client.connection.relayed, "count", 1),
    ],
    ids=["closed", "a login is due", "acks=0", "a plain request"],
)
@in_simulated_time
async def test_a_response_waits_for_room_only_while_that_delays_nothing_else(network, change):
    it = await opened(network)
    it.upstream.response_collected(READ, LARGE_BYTES_MIN)
    (claim,) = it.claims
    assert claim.may_wait() is True
    change(it)
    assert claim.may_wait() is False
    claim.read_on()
    assert it.wire.is_paused is it.relay.broker.ended


# Renewing the login


@in_simulated_time
async def test_a_session_is_renewed_at_the_first_request_after_most_of_it_has_passed(network):
    it = await logged_in(network)
    for count in (2, 3):
        await wait(7.5)
        assert not it.relay.held
        await wait(1.5)
        assert (it.relay.held, len(logins(it))) == (True, count - 1)
        it.relay.behind.append(REQUEST)
        it.upstream.reauthenticate()
        it.upstream.reauthenticate()
        await settle()
        assert (logins(it), it.broker.asked[-1].client_id, it.relay.held) == ([1] * count, "app", False)
        assert (len(it.relay.received), it.client.updates, it.wire.is_paused) == (count - 1, count, False)
    assert (it.kinds, it.counters.opened["broker"]) == ([UpstreamOpened], 1)
    it.upstream.close()
    await wait(60)
    assert (it.closed, it.relay.held) == ({"ours": 1}, False)


@pytest.mark.parametrize("busy", ["a gated request", "a plain request", "a request in part"])
@pytest.mark.parametrize("is_closed", [False, True])
@in_simulated_time
async def test_a_renewal_waits_for_what_the_broker_was_sent(network, busy, is_closed):
    it = await logged_in(network)
    connection = it.client.connection
    await wait(9)
    it.relay.behind.append(REQUEST)
    connection.upstream_in_flight = ["behind"] + ["sent"] * (busy == "a gated request")
    connection.relayed.count, it.relay.request_left = busy == "a plain request", busy == "a request in part"
    it.upstream.reauthenticate()
    await wait(0.1)
    assert logins(it) == [1]
    if is_closed:
        it.upstream.close()
    else:
        connection.upstream_in_flight, connection.relayed.count, it.relay.request_left = ["behind"], 0, 0
    await wait(0.01)
    assert logins(it) == [1] * (2 - is_closed)
    assert not [task for task in asyncio.all_tasks() if "reauthenticate" in repr(task)]


@pytest.mark.parametrize("ends", [lambda it: it.upstream.close(), lambda it: it.wire.close()], ids=["ours", "broker's"])
@in_simulated_time
async def test_a_connection_that_is_ending_is_not_renewed(network, caplog, ends):
    it = await logged_in(network)
    await wait(9)
    it.wire.buffered_bytes = 1
    ends(it)
    it.upstream.reauthenticate()
    await settle()
    assert (it.wire.protocol, logged(caplog)) == (it.upstream, [])


@in_simulated_time
async def test_a_renewal_reads_its_responses_although_the_client_is_slow(network):
    it = await logged_in(network)
    await wait(9)
    it.broker.handlers[ApiKey.SASL_HANDSHAKE] = lambda request: asyncio.sleep(1, {})
    it.upstream.pause_reading()
    it.upstream.pause_writing()
    it.upstream.reauthenticate()
    at(9.5, it.upstream.pause_reading)
    await wait(1)
    assert (logins(it), it.wire.is_paused, it.upstream.is_congested) == ([1, 1], True, False)


@pytest.mark.parametrize("succeeds", [True, False])
@in_simulated_time
async def test_a_close_during_a_renewal_waits_for_its_end(network, succeeds):
    it = await logged_in(network, sent_acks_zero=True)
    await wait(9)
    it.broker.handlers[ApiKey.SASL_HANDSHAKE] = lambda request: asyncio.sleep(1, {"error_code": 0 if succeeds else 33})
    it.upstream.reauthenticate()
    at(9.5, it.upstream.close)
    it.wire.buffered_bytes = 0 if succeeds else 5
    await wait(2)
    assert (it.wire.ended, it.client.updates, it.drops) == (("closed" if succeeds else "aborted", 10), 1, [])


@pytest.mark.parametrize(
    ("responds", "ends_s", "why"),
    [
        (True, 9, "SASL PLAIN login as 'alice' failed: Authentication failed"),
        (False, 129, "no response within 120000 ms"),
    ],
)
@in_simulated_time
async def test_a_renewal_that_fails_ends_the_connection(network, caplog, responds, ends_s, why):
    it = await logged_in(network)
    await wait(9)
    it.sasl.passwords.clear()
    if not responds:
        ignore(it.broker, ApiKey.SASL_HANDSHAKE)
    it.upstream.reauthenticate()
    await wait(130)
    assert (it.wire.ended, it.kinds) == (("aborted", ends_s), [UpstreamOpened, UpstreamClosed])
    assert logged(caplog) == [("WARNING", f"client {PEER} closed: cannot authenticate again at broker 1: {why}")]


@in_simulated_time
async def test_a_connection_that_fails_just_after_the_last_response_of_a_renewal_is_not_used_again(network, caplog):
    it = await logged_in(network)
    await wait(9)
    comes = it.wire.comes

    def comes_twice_at_last(data):
        comes(data)
        if it.broker.asked[-1].api_key == ApiKey.SASL_AUTHENTICATE:
            comes(data)

    it.wire.comes = comes_twice_at_last
    it.relay.behind.append(REQUEST)
    it.upstream.reauthenticate()
    await wait(60)
    assert (logins(it), it.kinds, it.relay.behind) == ([1, 1], [UpstreamOpened, UpstreamClosed], [REQUEST])
    why = "the response is not in Kafka's protocol; use the port of a Kafka broker"
    assert logged(caplog) == [("WARNING", f"client {PEER} closed: cannot authenticate again at broker 1: {why}")]


@in_simulated_time
async def test_a_new_principal_gets_a_new_socket_and_the_client_does_not_notice(network):
    it = await logged_in(network)
    it.login.current = lambda: BOB
    for _ in range(2):
        await wait(9)
        it.relay.behind.append(REQUEST)
        it.upstream.reauthenticate()
        await settle()
        assert (it.broker.asked[-1].connection, it.broker.asked[-1].principal) == (2, "bob")
    assert (logins(it), len(it.relay.received), it.kinds) == ([1, 2, 2], 2, [UpstreamOpened])
    it.upstream.close()
    await settle()
    assert (network.open_wires, it.closed) == ([], {"ours": 1})
