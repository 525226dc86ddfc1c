"""The sidecar's own connections, to a fake broker and to peers that are no brokers."""

import asyncio
import contextlib
import logging
import socket
import ssl
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping
from dataclasses import replace
from types import SimpleNamespace
from typing import Any

import pytest

from tests.support.address import Address
from tests.support.fake_broker import FakeBroker, FakeCluster, FakeRequest, HangUp
from tests.support.fake_login import FakeSasl
from tests.support.simulated_time import elapsed_s, in_simulated_time
from tests.support.waiting import PATIENCE_S
from tests.unit.sidecar.net.brokers.network import SILENCE, Wire, amend, delay, failure, ignore, logged, settle, wait
from tidegate.codec import encode_response
from tidegate.codec.api_keys import ApiKey
from tidegate.codec.error_codes import ErrorCode
from tidegate.codec.frames import frame
from tidegate.codec.headers import (
    RequestHeader,
    encode_request_header,
    peek_correlation_id,
    read_request_header,
    response_body_offset,
)
from tidegate.codec.registry import known_versions
from tidegate.config.values import HostPort
from tidegate.sidecar.net.admin.counters import CAUSES
from tidegate.sidecar.net.brokers import broker_connection, sasl_session
from tidegate.sidecar.net.brokers.broker_connection import BrokerConnection, LongResponse, connect
from tidegate.sidecar.net.brokers.broker_unavailable import BrokerUnavailable
from tidegate.sidecar.net.credentials.login_attempts import LoginAttempts
from tidegate.sidecar.net.credentials.sasl import Credentials, LoginFailed, ReplayableLogin

TIMEOUT_MS = 60_000
FRAME_BYTES_MAX = 1 << 16
METADATA_VERSION = 12
RENEWAL = "re-authentication of a connection to 127.0.0.1:9001"
NO_TOPICS = {"topics": [], "allow_auto_topic_creation": False}

Peer = Callable[[asyncio.StreamReader, asyncio.StreamWriter], Awaitable[None]]


@pytest.fixture
async def broker() -> AsyncIterator[FakeBroker]:
    async with FakeCluster() as cluster:
        yield cluster.brokers[1]


async def open_to(
    address: Address,
    *,
    on_lost: Callable[[str], None] | None = None,
    credentials: Credentials | None = None,
    timeout_ms: int = TIMEOUT_MS,
) -> BrokerConnection:
    connection = await connect(
        *address,
        credentials=credentials,
        timeout_ms=timeout_ms,
        frame_bytes_max=FRAME_BYTES_MAX,
    )
    connection.on_lost = on_lost
    return connection


@contextlib.asynccontextmanager
async def listening(peer: Peer) -> AsyncIterator[Address]:
    """Runs a server that is not a broker; it closes each connection when ``peer`` returns."""

    tasks: set[asyncio.Task[None]] = set()

    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        task = asyncio.current_task()
        assert task is not None, "start_server runs this in a task"
        tasks.add(task)
        with contextlib.suppress(ConnectionError):
            await peer(reader, writer)
        writer.close()
        with contextlib.suppress(ConnectionError):
            await writer.wait_closed()

    server = await asyncio.start_server(serve, "127.0.0.1", 0)
    try:
        yield Address(*server.sockets[0].getsockname())
    finally:
        server.close()
        # Every connection to it has been ended by now: that is what the tests are about.
        async with asyncio.timeout(PATIENCE_S):
            await asyncio.gather(*tasks)


async def refused(address: Address, *, timeout_ms: int = TIMEOUT_MS) -> BrokerUnavailable:
    with pytest.raises(BrokerUnavailable) as caught:
        await open_to(address, timeout_ms=timeout_ms)
    return caught.value


def saying(data: bytes) -> Peer:
    async def peer(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        await reader.read(1)
        writer.write(data)
        await writer.drain()
        await reader.read()

    return peer


@pytest.mark.parametrize("version", known_versions(ApiKey.METADATA))
async def test_the_metadata_of_a_check_lacks_nothing_but_the_brokers(broker: FakeBroker, version: int) -> None:
    brokers = [{"node_id": node_id, "host": f"broker-{node_id}", "port": 9092} for node_id in range(150)]
    topics = [{"name": "orders", "partitions": [{"partition_index": 3, "leader_id": 7}]}]
    broker.handlers[ApiKey.METADATA] = lambda asked: {"brokers": brokers, "topics": topics}
    connection = await open_to(broker.address)
    whole = await connection.call(ApiKey.METADATA, version, {"topics": []})
    assert len(whole["brokers"]) == 150
    assert await connection.call(ApiKey.METADATA, version, {"topics": []}, FRAME_BYTES_MAX) == whole | {"brokers": []}
    connection.close()


async def test_it_learns_versions_and_position(broker: FakeBroker) -> None:
    connection = await open_to(broker.address)
    assert connection.position == 100
    assert connection.versions == broker.versions
    broker.position = 107
    assert (await connection.api_versions()).position == 107
    assert connection.position == 100
    connection.close()


@pytest.mark.parametrize(
    ("offered", "expected"), [((0, 99), 13), ((0, 12), 12), ((99, 120), None), (None, None)], ids=str
)
async def test_the_newest_common_version_is_used(
    broker: FakeBroker, offered: tuple[int, int] | None, expected: int | None
) -> None:
    del broker.versions[ApiKey.METADATA]
    if offered is not None:
        broker.versions[ApiKey.METADATA] = offered
    connection = await open_to(broker.address)
    assert connection.version(ApiKey.METADATA) == expected
    assert connection.version(ApiKey.HEARTBEAT) is None, "the codec has no table for it"
    connection.close()


async def test_responses_are_matched_by_correlation_id(broker: FakeBroker) -> None:
    connection = await open_to(broker.address)
    metadata, offer = await asyncio.gather(
        connection.call(ApiKey.METADATA, METADATA_VERSION, NO_TOPICS), connection.api_versions()
    )
    assert metadata["cluster_id"] == "fake"
    assert offer.position == 100
    assert connection.in_flight == 0
    connection.close()


async def test_a_relayed_request_keeps_all_but_its_correlation_id(broker: FakeBroker) -> None:
    connection = await open_to(broker.address)
    header = RequestHeader(api_key=ApiKey.API_VERSIONS, api_version=0, correlation_id=-5, client_id="an app")
    response: asyncio.Future[bytes] = asyncio.get_running_loop().create_future()
    connection.relay(encode_request_header(header), response.set_result)
    payload = await response
    sent, _ = read_request_header(broker.asked[-1].payload)
    assert (sent.client_id, sent.api_version) == ("an app", 0)
    assert sent.correlation_id == peek_correlation_id(payload) != -5
    assert response_body_offset(payload, ApiKey.API_VERSIONS, 0) == 4
    connection.close()


async def test_a_cancelled_request_does_not_disturb_the_next(broker: FakeBroker) -> None:
    connection = await open_to(broker.address)
    go = asyncio.Event()
    original = broker.handlers[ApiKey.METADATA]

    async def slow(request: object) -> dict[str, object]:
        await go.wait()
        return {"brokers": [], "cluster_id": "late", "controller_id": -1, "topics": []}

    broker.handlers[ApiKey.METADATA] = slow
    first = asyncio.ensure_future(connection.call(ApiKey.METADATA, METADATA_VERSION, NO_TOPICS))
    second = asyncio.ensure_future(connection.api_versions())
    await asyncio.sleep(0)
    first.cancel()
    broker.handlers[ApiKey.METADATA] = original
    go.set()
    assert (await second).position == 100
    connection.close()


async def test_a_close_by_the_broker_fails_pending_requests(broker: FakeBroker) -> None:
    lost: list[str] = []
    connection = await open_to(broker.address, on_lost=lost.append)
    await connection.api_versions()
    del broker.handlers[ApiKey.METADATA]
    with pytest.raises(BrokerUnavailable, match="closed before the response") as caught:
        await connection.call(ApiKey.METADATA, METADATA_VERSION, NO_TOPICS)
    assert caught.value.cause == "closed"
    assert not connection.is_open
    assert lost == ["closed"]
    with pytest.raises(BrokerUnavailable):
        await connection.api_versions()
    connection.close("timeout")
    assert lost == ["closed"]


async def test_a_local_close_fails_pending_requests_with_its_cause(broker: FakeBroker) -> None:
    lost: asyncio.Future[str] = asyncio.get_running_loop().create_future()
    connection = await open_to(broker.address, on_lost=lost.set_result)
    broker.handlers[ApiKey.METADATA] = lambda request: None
    waiting = asyncio.ensure_future(connection.call(ApiKey.METADATA, METADATA_VERSION, NO_TOPICS))
    await asyncio.sleep(0)
    connection.close("timeout")
    with pytest.raises(BrokerUnavailable) as caught:
        await waiting
    assert caught.value.cause == await lost == "timeout"


async def test_a_listener_that_wants_a_login_is_recognised(broker: FakeBroker) -> None:
    def hang_up(request: object) -> None:
        raise HangUp

    broker.handlers[ApiKey.METADATA] = hang_up
    connection = await open_to(broker.address)
    with pytest.raises(BrokerUnavailable, match=r"probably requires SASL; set cluster\.security\.protocol to SASL_"):
        await connection.call(ApiKey.METADATA, METADATA_VERSION, NO_TOPICS)


def responding(response: Callable[[bytes], bytes]) -> Peer:
    """Returns a peer that responds to each request with ``response`` of its correlation id."""

    async def peer(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with contextlib.suppress(asyncio.IncompleteReadError):
            while True:
                request = await reader.readexactly(int.from_bytes(await reader.readexactly(4), "big"))
                writer.write(frame(response(request[4:8])))

    return peer


@pytest.mark.parametrize(
    ("response", "words"),
    [
        (lambda correlation_id: correlation_id + b"\0\0\xff", "malformed response"),
        (lambda correlation_id: b"\x7f\0\0\0", "is not in Kafka's protocol"),
        (lambda correlation_id: b"\0", "is not in Kafka's protocol"),
    ],
    ids=["garbage", "an answer to no question", "no correlation id"],
)
async def test_a_malformed_response_closes_the_connection(response: Callable[[bytes], bytes], words: str) -> None:
    async with listening(responding(response)) as address:
        error = await refused(address)
    assert error.cause == "protocol"
    assert words in str(error)


@pytest.mark.parametrize(
    ("data", "cause", "words"),
    [
        (b"\x15\x03\x03\x00\x02\x02\x50", "tls_alert", "this port requires TLS; set cluster.security.protocol to SSL"),
        (b"HTTP/1.1 400 Bad Request\r\n\r\n", "http", "this is the port of an HTTP server"),
        (b"SSH-2.0-OpenSSH_9.6\r\n", "protocol", "is not in Kafka's protocol"),
        (b"\xff\xff\xff\xff", "protocol", "is not in Kafka's protocol"),
        ((FRAME_BYTES_MAX + 1).to_bytes(4, "big"), "protocol", "is not in Kafka's protocol"),
    ],
    ids=["TLS", "HTTP", "SSH", "negative size", "too large"],
)
async def test_a_peer_that_is_no_broker_is_named(data: bytes, cause: str, words: str) -> None:
    async with listening(saying(data)) as address:
        error = await refused(address)
    assert error.cause == cause
    assert words in str(error)


async def test_a_short_tls_alert_is_recognised_at_close() -> None:
    async def peer(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        await reader.read(1)
        writer.write(b"\x15\x03\x03")
        await writer.drain()

    async with listening(peer) as address:
        assert (await refused(address)).cause == "tls_alert"


async def test_a_port_without_a_listener() -> None:
    async with listening(saying(b"")) as address:
        pass
    error = await refused(address)
    assert error.cause == "connect"
    assert str(error) == "cannot connect: Connection refused"


async def test_a_name_that_does_not_resolve() -> None:
    error = await refused(Address("nobody.invalid", 9092))
    assert error.cause == "resolve"


async def test_a_peer_that_hangs_up_at_once() -> None:
    async def peer(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        await reader.read(1024)

    async with listening(peer) as address:
        error = await refused(address)
    assert error.cause == "closed"
    assert "before the ApiVersions response: either the broker is still starting" in str(error)
    assert "or the port requires TLS (then set cluster.security.protocol to SSL" in str(error)


async def test_silence_ends_with_the_timeout() -> None:
    hung_up = asyncio.Event()

    async def peer(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with contextlib.suppress(ConnectionError):
            while await reader.read(1024):
                pass
        hung_up.set()

    async with listening(peer) as address:
        error = await refused(address, timeout_ms=50)
        await asyncio.wait_for(hung_up.wait(), PATIENCE_S)
    assert (error.cause, str(error)) == ("timeout", "no response within 50 ms")


async def test_cancelling_closes_the_connection() -> None:
    asked, hung_up = asyncio.Event(), asyncio.Event()

    async def peer(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        await reader.read(1)
        asked.set()
        with contextlib.suppress(ConnectionError):
            while await reader.read(1024):
                pass
        hung_up.set()

    async with listening(peer) as address:
        opening = asyncio.ensure_future(open_to(address))
        await asked.wait()
        opening.cancel()
        with pytest.raises(asyncio.CancelledError):
            await opening
        await asyncio.wait_for(hung_up.wait(), PATIENCE_S)


async def test_a_broker_without_the_api_is_too_old() -> None:
    body = encode_response(ApiKey.API_VERSIONS, 0, {"error_code": ErrorCode.UNSUPPORTED_VERSION, "api_keys": []})
    async with listening(responding(lambda correlation_id: correlation_id + body)) as address:
        error = await refused(address)
    assert error.cause == "versions"
    assert str(error) == "ApiVersions v0 failed with UNSUPPORTED_VERSION"


async def test_a_refused_login_ends_the_connection(broker: FakeBroker) -> None:
    broker.handlers[ApiKey.SASL_HANDSHAKE] = lambda request: {
        "error_code": ErrorCode.UNSUPPORTED_SASL_MECHANISM,
        "mechanisms": ["GSSAPI"],
    }
    credentials = Credentials(mechanism="PLAIN", username="alice", password="do not show")
    with pytest.raises(BrokerUnavailable, match="does not offer SASL PLAIN; it offers: GSSAPI") as caught:
        await open_to(broker.address, credentials=credentials)
    assert caught.value.cause == "login"


@pytest.mark.row("5.3")
@pytest.mark.row("5.4")
async def test_requests_wait_while_a_login_is_renewed(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(sasl_session, "_RENEW_AFTER_S_MIN", 0.05)
    sasl = FakeSasl(passwords={"alice": "old"}, lifetime_ms=50)
    async with FakeCluster(sasl=sasl) as cluster:
        broker = cluster.brokers[1]
        who = Credentials(mechanism="PLAIN", username="alice", password="old")
        connection = await open_to(broker.address, credentials=who)
        begun, go = asyncio.Event(), asyncio.Event()

        async def slow(request: FakeRequest) -> Mapping[str, Any]:
            begun.set()
            await go.wait()
            return {"error_code": ErrorCode.NONE, "mechanisms": ["PLAIN"]}

        broker.handlers[ApiKey.SASL_HANDSHAKE] = slow
        async with asyncio.timeout(TIMEOUT_MS / 1000):
            await begun.wait()
        question = asyncio.ensure_future(connection.call(ApiKey.METADATA, METADATA_VERSION, NO_TOPICS))
        await asyncio.sleep(0)
        sasl.lifetime_ms = 0
        go.set()
        assert (await question)["cluster_id"] == "fake"
        asked = [request.api_key for request in broker.asked]
        login = [ApiKey.SASL_HANDSHAKE, ApiKey.SASL_AUTHENTICATE]
        assert asked == [ApiKey.API_VERSIONS, *login, *login, ApiKey.METADATA]
        assert {request.connection for request in broker.asked} == {1}
        connection.close()


@pytest.mark.row("5.4")
@pytest.mark.logs("re-authentication failed")
async def test_a_login_that_cannot_be_renewed_ends_the_connection(
    monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    monkeypatch.setattr(sasl_session, "_RENEW_AFTER_S_MIN", 0.05)
    sasl = FakeSasl(passwords={"alice": "old"}, lifetime_ms=50)
    async with FakeCluster(sasl=sasl) as cluster:
        lost: asyncio.Future[str] = asyncio.get_running_loop().create_future()
        who = Credentials(mechanism="PLAIN", username="alice", password="old")
        await open_to(cluster.brokers[1].address, credentials=who, on_lost=lost.set_result)
        sasl.passwords["alice"] = "new"
        async with asyncio.timeout(TIMEOUT_MS / 1000):
            assert await lost == "login"
    closed = f"re-authentication failed, the connection to {cluster.brokers[1].address} is closed"
    assert f"{closed}: SASL PLAIN login as 'alice' failed" in caplog.text


@pytest.mark.parametrize("cause", ["tls", "tls_alert", "tls_hello", "http", "protocol", "closed", "timeout", "connect"])
def test_every_cause_has_its_metric(cause: str) -> None:
    assert cause in CAUSES


async def test_an_alert_after_the_handshake_counts_as_a_fault_of_tls(broker: FakeBroker) -> None:
    """With TLS 1.3, that is how a broker rejects the sidecar's certificate."""
    lost: list[str] = []
    connection = await open_to(broker.address, on_lost=lost.append)
    transport = connection._transport
    transport.set_protocol(asyncio.Protocol())
    transport.abort()
    alert = ssl.SSLError()
    alert.reason = "TLSV1_ALERT_UNKNOWN_CA"
    connection.connection_lost(alert)
    assert lost == ["tls"]


# In simulated time

ALICE = Credentials(mechanism="PLAIN", username="alice", password="secret")
BOB = Credentials(mechanism="PLAIN", username="bob", password="secret")
CLOSED = ("closed", "the connection was closed before the response")
HEARTBEAT = encode_request_header(
    RequestHeader(api_key=ApiKey.HEARTBEAT, api_version=0, correlation_id=0, client_id="an app")
)


def wired(**extra):
    """Returns an open connection and its transport, at whose other end is the test."""
    connection = BrokerConnection(HostPort("kafka", 9092), FRAME_BYTES_MAX)
    connection.connection_made(wire := Wire(connection, **extra))
    return connection, wire


def response_to_last(connection, wire, size=10):
    """Relays a request; returns a framed response of this size."""
    connection.relay(HEARTBEAT, lambda payload: None)
    return frame(wire.written[-len(HEARTBEAT) :][4:8] + bytes(size - 4))


async def opened(network):
    broker = (await network.cluster()).brokers[1]
    return broker, await open_to(broker.address)


async def logged_in(network, lifetime_ms=10_000):
    """Returns a broker, a connection whose login the test may replace, and the causes and times of its loss."""
    sasl = FakeSasl(passwords={"alice": "secret", "bob": "secret"}, lifetime_ms=lifetime_ms)
    broker = (await network.cluster(sasl=sasl)).brokers[1]
    login, lost = SimpleNamespace(current=lambda: ALICE, refresh=ALICE.refresh), []
    connection = await open_to(
        broker.address, credentials=login, timeout_ms=4000, on_lost=lambda cause: lost.append((cause, elapsed_s()))
    )
    return SimpleNamespace(broker=broker, sasl=sasl, login=login, connection=connection, lost=lost)


def logins(broker):
    """Returns the number of the connection of each login."""
    return [request.connection for request in broker.asked_for(ApiKey.SASL_AUTHENTICATE)]


def describe(connection):
    return asyncio.ensure_future(connection.call_newest(ApiKey.DESCRIBE_CLUSTER, {}))


@in_simulated_time
async def test_a_connection_has_keepalive_and_knows_where_it_leads(network):
    _, connection = await opened(network)
    assert network.wires[0].socket.options[socket.SOL_SOCKET, socket.SO_KEEPALIVE]
    assert connection.resolved_address == "127.0.0.1:9001"


@in_simulated_time
async def test_a_connection_that_was_closed_while_it_opened_is_aborted(network):
    connection = BrokerConnection(HostPort("kafka", 9092), FRAME_BYTES_MAX)
    assert (connection.is_open, connection.round_trip_s) == (False, 0)
    connection.pause_reading()
    connection.resume_reading()
    connection.relay(HEARTBEAT, pytest.fail)
    connection.close()
    connection.connection_made(wire := Wire(connection))
    assert (wire.ended, connection.in_flight) == (("aborted", 0), 0)
    assert await failure(connection.log_in(None, 1000)) == ("ours", "the connection was closed by Tidegate")


@pytest.mark.parametrize("ends", [lambda connection, wire: wire.close(), lambda connection, wire: connection.close()])
@in_simulated_time
async def test_nothing_is_sent_or_in_flight_on_a_closing_connection(network, ends):
    connection, wire = wired()
    response_to_last(connection, wire)
    written = wire.written
    ends(connection, wire)
    connection.relay(HEARTBEAT, pytest.fail)
    await settle()
    assert (wire.written, connection.in_flight) == (written, 0)


@in_simulated_time
async def test_reading_pauses_and_resumes_only_while_the_connection_is_open(network):
    connection, wire = wired()
    connection.pause_reading()
    assert wire.is_paused
    connection.resume_reading()
    assert not wire.is_paused
    connection.close()
    connection.pause_reading()
    assert not wire.is_paused
    wire.is_paused = True
    connection.resume_reading()
    assert wire.is_paused


@in_simulated_time
async def test_each_response_that_arrives_in_parts_is_announced_once_with_its_size(network):
    connection, wire = wired()
    connection.on_response_begun = (sizes := []).append
    for size, cuts in ((100, (10, 20)), (200, ()), (300, (2, 50))):
        response = response_to_last(connection, wire, size)
        for start, end in zip((0, *cuts), (*cuts, None), strict=True):
            connection.data_received(response[start:end])
    assert (sizes, connection.responses) == ([100, 300], 3)
    response = response_to_last(connection, wire)
    connection.close()
    connection.data_received(response[:8])
    assert sizes == [100, 300]


@in_simulated_time
async def test_the_first_response_is_announced_too(network):
    connection, wire = wired()
    connection.on_response_begun = (sizes := []).append
    connection.data_received(response_to_last(connection, wire, 100)[:8])
    assert sizes == [100]


@in_simulated_time
async def test_only_calls_that_are_awaited_count_as_calls(network):
    broker, connection = await opened(network)
    delay(broker, ApiKey.DESCRIBE_CLUSTER, 1)
    call = describe(connection)
    await settle()
    assert (connection.has_calls, connection.in_flight) == (True, 1)
    await call
    assert (connection.has_calls, connection.in_flight) == (False, 0)


@pytest.mark.parametrize(
    ("extra", "words"), [({}, "or the port requires TLS"), ({"ssl_object": object()}, "requires a client certificate")]
)
@in_simulated_time
async def test_a_close_before_the_first_response_is_explained_by_whether_there_is_tls(network, extra, words):
    connection, wire = wired(**extra)
    wire.comes(b"")
    cause, text = await failure(connection.api_versions())
    assert (cause, words in text) == ("closed", True)


@in_simulated_time
async def test_a_close_says_nothing_of_the_port_if_the_connection_was_taken_over(network):
    connection, wire = wired()
    wire.comes(b"")
    assert await failure(describe_in_version_0(connection)) == CLOSED
    connection, wire = wired()
    connection.close("timeout")
    assert await failure(describe_in_version_0(connection)) == ("timeout", "no response in time")


def describe_in_version_0(connection):
    return connection.call(ApiKey.DESCRIBE_CLUSTER, 0, {})


@in_simulated_time
async def test_a_tls_alert_is_the_reason_that_calls_get(network):
    connection, wire = wired()
    alert = ssl.SSLError()
    alert.reason = "TLSV1_ALERT_UNKNOWN_CA"
    asyncio.get_running_loop().call_soon(wire.breaks, alert)
    cause, text = await failure(connection.api_versions())
    assert (cause, text.partition(";")[0]) == ("tls", f"the broker rejected the client certificate ({alert.reason})")


@in_simulated_time
async def test_a_close_after_the_login_has_begun_does_not_suggest_to_set_credentials(network):
    _, connection = await opened(network)
    assert await failure(connection.log_in(ALICE, 1000)) == (
        "closed",
        "the connection was closed during the login; "
        "check user name and password, or the token, and then cluster.security.sasl.mechanism",
    )
    assert await failure(describe(connection)) == CLOSED


@in_simulated_time
async def test_a_login_without_a_response_ends_the_connection_at_its_timeout(network):
    broker, connection = await opened(network)
    ignore(broker, ApiKey.SASL_HANDSHAKE)
    assert await failure(connection.log_in(ALICE, 1500)) == ("timeout", "no response within 1500 ms")
    assert network.wires[0].ended == ("aborted", 1.5)


@in_simulated_time
async def test_credentials_that_cannot_be_had_fail_the_login(network):
    async def refresh():
        raise LoginFailed("there is no token")

    _, connection = await opened(network)
    assert await failure(connection.log_in(SimpleNamespace(refresh=refresh), 1000)) == ("login", "there is no token")


@in_simulated_time
async def test_a_host_that_drops_packets_is_given_up_at_the_timeout(network):
    network.faults["127.0.0.1", 9092] = SILENCE
    assert (await refused(Address("127.0.0.1", 9092), timeout_ms=2500)).cause == "timeout"
    assert elapsed_s() == 2.5


@pytest.mark.parametrize(("idle_s", "is_checked"), [(1.5, False), (1.625, True)])
@in_simulated_time
async def test_a_connection_is_checked_after_one_and_a_half_seconds_without_a_response(network, idle_s, is_checked):
    broker, connection = await opened(network)
    await wait(idle_s)
    connection.check_if_idle(1000)
    await wait(60)
    assert (len(broker.asked), connection.is_open) == (1 + is_checked, True)


@in_simulated_time
async def test_the_check_may_take_a_quarter_of_the_probe_timeout_and_two_round_trips(network):
    broker = (await network.cluster()).brokers[1]
    delay(broker, ApiKey.API_VERSIONS, 0.25)
    lost = []
    connection = await open_to(broker.address, on_lost=lambda cause: lost.append((cause, elapsed_s())))
    ignore(broker, ApiKey.API_VERSIONS)
    await wait(9.75)
    connection.check_if_idle(4000)
    await wait(60)
    assert (connection.round_trip_s, lost) == (0.25, [("timeout", 11.5)])


@pytest.mark.parametrize(
    "excuse",
    [
        lambda connection: connection.throttled(9000),
        lambda connection: connection.relay(HEARTBEAT, pytest.fail),
        lambda connection: connection.close(),
    ],
    ids=["throttled", "a request in flight", "closed"],
)
@in_simulated_time
async def test_silence_with_a_reason_is_not_checked(network, excuse):
    connection, wire = wired()
    excuse(connection)
    before = wire.written, wire.ended
    await wait(10)
    connection.check_if_idle(1000)
    await wait(60)
    assert (wire.written, wire.ended) == before


@pytest.mark.parametrize(("throttle_ms", "delays"), [(-1, []), (0, []), (1, [1]), (30_001, [30_000])])
@pytest.mark.parametrize("api_key", [ApiKey.API_VERSIONS, ApiKey.DESCRIBE_CLUSTER])
@in_simulated_time
async def test_a_throttle_is_reported_and_believed_up_to_thirty_seconds(network, api_key, throttle_ms, delays):
    broker, connection = await opened(network)
    reported = []
    connection.report_delays(lambda *each: reported.append(each))
    amend(broker, api_key, throttle_time_ms=throttle_ms)
    await (connection.api_versions() if api_key == ApiKey.API_VERSIONS else describe(connection))
    assert reported == [(each, True) for each in delays]


@in_simulated_time
async def test_what_is_left_of_an_earlier_throttle_is_reported_at_once(network):
    connection, _ = wired()
    connection.throttled(2000)
    await wait(0.5)
    reported = []
    connection.report_delays(lambda *each: reported.append(each))
    assert reported == [(1500, True)]


@pytest.mark.parametrize("count", [1, 300])
@in_simulated_time
async def test_a_response_may_have_as_many_bytes_as_the_caller_allows(network, count):
    broker, connection = await opened(network)
    amend(broker, ApiKey.DESCRIBE_CLUSTER, brokers=[{"broker_id": n, "host": "h" * 50} for n in range(count)])
    size = len(await connection.response_to(ApiKey.DESCRIBE_CLUSTER, 0, {}))
    assert len((await connection.call(ApiKey.DESCRIBE_CLUSTER, 0, {}, size))["brokers"]) == count
    with pytest.raises(LongResponse):
        await connection.call(ApiKey.DESCRIBE_CLUSTER, 0, {}, size - 1)


@pytest.mark.parametrize(
    ("size", "bytes_max", "in_pieces"), [(100, 65_536, False), (50_000, None, False), (50_000, 65_536, True)]
)
@in_simulated_time
async def test_only_long_responses_with_a_limit_are_decoded_in_pieces(network, monkeypatch, size, bytes_max, in_pieces):
    """Between two pieces, clients are served."""
    broker, connection = await opened(network)
    read, tasks = broker_connection.in_pieces, []
    monkeypatch.setattr(broker_connection, "in_pieces", lambda task: tasks.append(task) or read(task))
    amend(broker, ApiKey.DESCRIBE_CLUSTER, cluster_id="c" * (size // 2), error_message="e" * (size // 2))
    assert (await connection.call(ApiKey.DESCRIBE_CLUSTER, 0, {}, bytes_max))["controller_id"] == 1
    assert bool(tasks) is in_pieces


@in_simulated_time
async def test_a_malformed_response_to_a_call_ends_the_connection(network):
    connection, wire = wired()
    call = asyncio.ensure_future(describe_in_version_0(connection))
    await settle()
    wire.comes(frame(wire.written[8:12] + bytes(6)))
    cause, text = await failure(call)
    assert (cause, text.partition(":")[0], connection.is_open) == ("protocol", "malformed response", False)


@in_simulated_time
async def test_later_garbage_is_not_taken_for_another_protocol(network):
    connection, wire = wired()
    connection.on_lost = (lost := []).append
    wire.comes(response_to_last(connection, wire))
    wire.comes(b"HTTP/1.1 400 Bad Request\r\n")
    await settle()
    assert lost == ["protocol"]


@in_simulated_time
async def test_topics_are_not_asked_for_in_a_version_that_would_create_them(network):
    _, connection = await opened(network)
    orders = {"topics": [{"name": "orders"}], "allow_auto_topic_creation": False}
    connection.versions = {ApiKey.METADATA: (4, 4)}
    await connection.call_newest(ApiKey.METADATA, orders)
    connection.versions = {ApiKey.METADATA: (0, 3)}
    await connection.call_newest(ApiKey.METADATA, NO_TOPICS)
    assert await failure(connection.call_newest(ApiKey.METADATA, orders)) == (
        "versions",
        "Metadata v3 would create the topics that it asks for",
    )
    assert await failure(describe(connection)) == (
        "versions",
        "it supports no version of DescribeCluster that Tidegate supports",
    )


@pytest.mark.parametrize(
    ("told", "asked"), [(None, [3, 0]), (0, [3, 0]), (1, [3, 1, 0]), (9, [3, 2, 1, 0]), (-1, [3, 0])]
)
@in_simulated_time
async def test_an_old_broker_is_asked_again_in_a_version_that_it_may_know(network, told, asked):
    broker = (await network.cluster()).brokers[1]
    respond = broker.handlers[ApiKey.API_VERSIONS]

    async def old(request):
        if request.api_version == 0:
            return respond(request)
        keys = [] if told is None else [{"api_key": ApiKey.API_VERSIONS, "min_version": 0, "max_version": told}]
        body = encode_response(ApiKey.API_VERSIONS, 0, {"error_code": ErrorCode.UNSUPPORTED_VERSION, "api_keys": keys})
        return await request.send(frame(request.payload[4:8] + body))

    broker.handlers[ApiKey.API_VERSIONS] = old
    connection = await open_to(broker.address)
    assert [request.api_version for request in broker.asked] == asked
    del broker.handlers[ApiKey.DESCRIBE_CLUSTER]
    assert "probably requires SASL" in (await failure(describe(connection)))[1], "the refusals were no responses"


@in_simulated_time
async def test_an_unusually_long_api_versions_response_is_read_too(network):
    broker = (await network.cluster()).brokers[1]
    amend(broker, ApiKey.API_VERSIONS, supported_features=[{"name": "f" * 5000}])
    assert (await open_to(broker.address)).position == 100


@pytest.mark.parametrize(
    ("lifetime_ms", "chance", "after_s"), [(8000, 0, 6), (8000, 1, 6.8), (1200, 1, 1.1), (1, 0, 1.1), (0, 0, None)]
)
@in_simulated_time
async def test_a_session_is_renewed_after_75_to_85_percent_but_not_within_a_second(
    network, lifetime_ms, chance, after_s
):
    network.chance = chance
    it = await logged_in(network, lifetime_ms)
    assert it.connection.session.renew_after_s == pytest.approx(after_s)
    await wait(2.5 * (after_s or 1000))
    assert logins(it.broker).count(1) == (3 if after_s else 1)


@in_simulated_time
async def test_a_session_that_no_longer_expires_is_not_renewed_again(network):
    it = await logged_in(network)
    it.sasl.lifetime_ms = 0
    await wait(100)
    assert (logins(it.broker), it.connection.session.renew_after_s) == ([1, 2, 1], None)
    it.broker.hang_up(1)
    await settle()
    assert it.lost == [("closed", 100)]


@pytest.mark.parametrize(
    ("lifetime_ms", "at_s", "cause"), [(1000, 0.999_5, "closed"), (1000, 1, "login"), (1, 1, "login")]
)
@in_simulated_time
async def test_a_close_at_the_end_of_the_session_is_put_down_to_the_login(network, lifetime_ms, at_s, cause):
    it = await logged_in(network, lifetime_ms)
    await wait(at_s)
    it.broker.hang_up(1)
    it.login.current = lambda: it.lost.append("a renewal") or ALICE
    await wait(60)
    assert it.lost == [(cause, pytest.approx(at_s))]


@in_simulated_time
async def test_a_connection_that_was_handed_over_renews_nothing(network):
    it = await logged_in(network)
    it.login.current = lambda: asked.append("credentials") or ALICE
    it.connection.hand_over(asyncio.Protocol())
    asked = []
    await wait(60)
    assert (asked, await failure(describe(it.connection))) == ([], ("ours", "the connection was closed by Tidegate"))


@pytest.mark.parametrize(("throttle_ms", "delay_ms"), [(0, 250), (8500, 750)])
@in_simulated_time
async def test_a_renewal_is_expected_to_take_as_long_as_the_last_login_after_any_throttle(
    network, throttle_ms, delay_ms
):
    broker = (await network.cluster(sasl=FakeSasl(passwords={"alice": "secret"}, lifetime_ms=10_000))).brokers[1]
    broker.handlers[ApiKey.SASL_HANDSHAKE] = lambda request: asyncio.sleep(0.25, {})
    broker.handlers[ApiKey.SASL_AUTHENTICATE] = lambda request: {"session_lifetime_ms": 10_000}
    connection = await open_to(broker.address, credentials=ALICE)
    connection.throttled(throttle_ms)
    await wait(7)
    reported = []
    connection.report_delays(lambda *each: reported.append(each))
    await wait(2)
    assert reported[-1] == (pytest.approx(delay_ms), False)


@pytest.mark.parametrize(("is_probed", "level"), [(False, "WARNING"), (True, "INFO")])
@in_simulated_time
async def test_a_refused_renewal_is_logged_and_is_the_reason_that_calls_get(network, caplog, is_probed, level):
    caplog.set_level(logging.INFO)
    it = await logged_in(network)
    if is_probed:
        it.connection.report_delays(lambda *each: None)
    it.sasl.passwords.clear()
    await wait(9)
    why = "SASL PLAIN login as 'alice' failed: Authentication failed"
    assert logged(caplog) == [
        ("WARNING", f"{RENEWAL} is postponed, and the SASL session still lasts 2 s: {why}"),
        (level, f"re-authentication failed, the connection to 127.0.0.1:9001 is closed: {why}"),
    ]
    assert await failure(describe(it.connection)) == ("login", why)


@pytest.mark.parametrize("socket", ["second", "own"])
@in_simulated_time
async def test_a_renewal_that_our_own_close_interrupts_is_not_logged(network, caplog, socket):
    it = await logged_in(network)
    ignore(it.broker, ApiKey.SASL_HANDSHAKE)
    it.broker.connections_max = 1 if socket == "own" else None
    await wait(8.25)
    assert it.broker.asked[-1].connection == (1 if socket == "own" else 2)
    it.connection.close()
    await wait(1)
    assert (logged(caplog), network.open_wires) == ([], [])


@in_simulated_time
async def test_a_closed_connection_opens_no_other_for_a_new_principal(network):
    it = await logged_in(network)
    it.login.current = lambda: it.connection.close() or BOB
    await wait(9)
    assert it.broker.accepted == 1


@in_simulated_time
async def test_another_principal_moves_the_connection_unnoticed_after_all_responses(network):
    it = await logged_in(network)
    it.login.current, it.sasl.lifetime_ms = lambda: BOB, 20_000
    delay(it.broker, ApiKey.DESCRIBE_CLUSTER, 2)
    await wait(7)
    earlier = describe(it.connection)
    await wait(1.5)
    await asyncio.gather(earlier, describe(it.connection))
    asked = [(each.connection, each.principal) for each in it.broker.asked_for(ApiKey.DESCRIBE_CLUSTER)]
    assert (asked, [wire.ended for wire in network.wires]) == ([(1, "alice"), (2, "bob")], [("aborted", 9), None])
    await wait(13.5)
    assert logins(it.broker) == [1, 2]
    await wait(1)
    assert (logins(it.broker), it.lost) == ([1, 2, 3, 2], []), "the new session has its own lifetime"
    it.login.current = lambda: ALICE
    await wait(16)
    assert logins(it.broker) == [1, 2, 3, 2, 4]


@pytest.mark.parametrize("ends", ["old socket", "new socket", "timeout"])
@in_simulated_time
async def test_a_move_that_fails_leaves_no_socket_open(network, ends):
    it = await logged_in(network)
    it.login.current = lambda: BOB
    delay(it.broker, ApiKey.DESCRIBE_CLUSTER, 60 if ends == "timeout" else 2)
    await wait(7)
    call = describe(it.connection)
    await wait(1.5)
    if ends != "timeout":
        it.broker.hang_up(1 if ends == "old socket" else 2)
    await asyncio.gather(call, wait(4), return_exceptions=True)
    assert it.lost == [{"old socket": ("closed", 8.5), "new socket": ("closed", 9), "timeout": ("timeout", 12)}[ends]]
    assert network.open_wires == []


@in_simulated_time
async def test_a_new_principal_that_is_refused_is_not_tried_on_the_old_socket(network):
    it = await logged_in(network)
    it.login.current = lambda: Credentials(mechanism="PLAIN", username="bob", password="wrong")
    await wait(9)
    assert (logins(it.broker), it.lost) == ([1, 2, 3], [("login", 9)])


@in_simulated_time
async def test_new_credentials_are_tried_on_the_old_socket_if_the_broker_takes_no_other(network):
    it = await logged_in(network)
    it.login.current = lambda: Credentials(mechanism="OAUTHBEARER", token="of-alice")
    it.sasl.tokens["of-alice"] = "alice"
    network.listeners.clear()
    await wait(9)
    assert (network.times, logins(it.broker), it.lost) == ([0, 8], [1, 1], [])


@in_simulated_time
async def test_the_epoch_of_a_broker_with_zookeeper_is_no_position(network):
    broker = (await network.cluster()).brokers[1]
    del broker.versions[ApiKey.DESCRIBE_QUORUM]
    assert (await open_to(broker.address)).position == -1


@in_simulated_time
async def test_a_relayed_request_waits_for_the_renewal_and_so_does_the_check_for_silence(network):
    it = await logged_in(network)
    it.broker.handlers[ApiKey.SASL_HANDSHAKE] = lambda request: asyncio.sleep(3, {})
    await wait(10)
    it.connection.check_if_idle(1000)
    it.connection.send_api_versions(lambda response: None)
    await wait(2)
    assert [each.api_key for each in it.broker.asked[-2:]] == [ApiKey.SASL_AUTHENTICATE, ApiKey.API_VERSIONS]


@pytest.mark.logs("the SASL session still lasts")
@in_simulated_time
async def test_a_rejected_renewal_is_retried_ever_sooner_and_warned_of_once(network, caplog):
    caplog.set_level(logging.INFO)
    it = await logged_in(network, 85_000)
    attempts_s = []
    it.broker.on_login = lambda message: attempts_s.append(elapsed_s())
    it.sasl.passwords.clear()
    await wait(83)
    assert (await describe(it.connection))["brokers"]
    it.sasl.passwords["alice"] = "secret"
    await wait(10)
    assert (attempts_s, logins(it.broker), it.lost) == ([68, 76, 80, 82, 84], [1, 2, 3, 4, 5, 1], [])
    why = "SASL PLAIN login as 'alice' failed: Authentication failed"
    assert logged(caplog) == [
        ("WARNING", f"{RENEWAL} is postponed, and the SASL session still lasts 17 s: {why}"),
        ("INFO", f"the postponed {RENEWAL} has succeeded"),
    ]
    assert len(network.open_wires) == 1


@pytest.mark.parametrize(("back_s", "lost"), [(83, []), (90, [("login", 84)])])
@in_simulated_time
async def test_without_a_token_the_session_is_kept_while_it_lasts(network, back_s, lost):
    async def refresh():
        if elapsed_s() < back_s:
            raise LoginFailed("there is no token")

    it = await logged_in(network, 85_000)
    it.login.refresh = refresh
    await wait(100)
    assert (it.lost, it.broker.accepted) == (lost, 1)


@in_simulated_time
async def test_nothing_is_sent_on_a_session_that_has_expired_while_its_issuer_hangs(network):
    it = await logged_in(network)
    it.login.refresh = lambda: asyncio.sleep(60)
    await wait(9.9)
    assert (await describe(it.connection))["brokers"]
    await wait(0.2)
    assert await failure(describe(it.connection)) == ("login", "the session has expired")
    assert it.broker.expired == []


@in_simulated_time
async def test_a_slow_login_does_not_shorten_the_session(network):
    broker = (await network.cluster(sasl=FakeSasl(passwords={"alice": "secret"}, lifetime_ms=10_000))).brokers[1]
    broker.handlers[ApiKey.SASL_HANDSHAKE] = lambda request: asyncio.sleep(3, {})
    broker.handlers[ApiKey.SASL_AUTHENTICATE] = lambda request: {"session_lifetime_ms": 10_000}
    connection = await open_to(broker.address, credentials=ALICE)
    await wait(7.5)
    assert await connection.api_versions()


@pytest.mark.parametrize(
    "login",
    [replace(ALICE, is_for_client=True), ReplayableLogin(mechanism="PLAIN", message=b"\0alice\0secret")],
    ids=["for a client", "a client's login"],
)
@in_simulated_time
async def test_a_session_for_a_client_is_renewed_only_in_place(network, login):
    sasl = FakeSasl(passwords={"alice": "secret"}, lifetime_ms=100_000)
    broker, lost = (await network.cluster(sasl=sasl)).brokers[1], []
    await open_to(broker.address, credentials=login, on_lost=lambda cause: lost.append((cause, elapsed_s())))
    await wait(90)
    sasl.passwords.clear()
    await wait(90)
    assert (logins(broker), lost) == ([1, 1, 1], [("login", 160)])


@pytest.mark.parametrize(("pause_ends_s", "lost"), [(9.5, []), (10.5, [("login", 9)])])
@in_simulated_time
async def test_the_last_attempt_waits_for_a_pause_that_ends_within_the_session(network, pause_ends_s, lost):
    it = await logged_in(network)
    paused = replace(ALICE, attempts=LoginAttempts())
    it.login.current = lambda: paused
    (await open_to(it.broker.address, credentials=paused)).close()
    await wait(pause_ends_s - 5)
    it.sasl.passwords.clear()
    await failure(open_to(it.broker.address, credentials=paused))
    it.sasl.passwords["alice"] = "secret"
    await wait(10)
    assert it.lost == lost
