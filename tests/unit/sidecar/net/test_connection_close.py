"""Why client connections are closed, and that each close is counted and logged."""

import asyncio
import contextlib
import logging
import struct
from collections.abc import AsyncIterator
from typing import Any

import pytest
from kio.schema.api_versions.v3 import ApiVersionsResponse
from kio.schema.metadata.v12 import MetadataRequest, MetadataResponse

from tests.support.fake_broker import FakeCluster, FakeRequest, HangUp
from tests.support.raw_client import API_VERSIONS, RawClientError, RawConnection
from tests.support.sidecar import PATIENT
from tests.support.sidecar_app import FAST, ServingSidecar, serving
from tests.support.waiting import PATIENCE_S, until
from tidegate.codec import encode_request
from tidegate.codec.api_keys import ApiKey
from tidegate.codec.headers import RequestHeader, encode_request_header
from tidegate.sidecar.net import closing
from tidegate.sidecar.net.backoff import BACKOFF_S_MIN
from tidegate.sidecar.net.clients import ending

ALL_TOPICS = MetadataRequest(topics=None, allow_auto_topic_creation=False, include_topic_authorized_operations=False)


@pytest.fixture
async def cluster() -> AsyncIterator[FakeCluster]:
    async with FakeCluster(1) as found:
        yield found


async def expect_close(client: RawConnection) -> None:
    with pytest.raises(RawClientError, match="closed"):
        await client.receive_frame()


async def refused_after_s(sidecar: ServingSidecar) -> float:
    """Returns how long a new client waits before it is closed, by the event loop's clock."""
    loop = asyncio.get_running_loop()
    start_s = loop.time()
    # The reset may arrive before the client has seen that it is connected.
    with contextlib.suppress(ConnectionResetError):
        async with await RawConnection.open(sidecar.nodes[1]) as client:
            await client.send(API_VERSIONS)
            await expect_close(client)
    return loop.time() - start_s


def closed(sidecar: ServingSidecar, side: str, cause: str) -> int:
    return sidecar.app.driver.counters.closed[side, cause]


async def never(request: FakeRequest) -> None:
    await asyncio.Event().wait()


# Brokers that cannot be had


@pytest.mark.row("6.4")
async def test_repeated_failures_delay_the_close_longer(cluster: FakeCluster) -> None:
    broker = cluster.brokers[1]
    async with serving(str(broker.address), cluster={"probe": FAST}) as sidecar:
        respond = broker.handlers[ApiKey.API_VERSIONS]

        def hang_up_on_clients(ask: FakeRequest) -> Any:
            if ask.client_id == "raw-client":
                raise HangUp
            return respond(ask)

        broker.handlers[ApiKey.API_VERSIONS] = hang_up_on_clients
        for factor in (1, 2, 4):
            assert await refused_after_s(sidecar) >= factor * BACKOFF_S_MIN * 0.9
        await until(lambda: closed(sidecar, "client", "broker_closed") == 3)
        broker.handlers[ApiKey.API_VERSIONS] = respond
        async with await RawConnection.open(sidecar.nodes[1]) as client:
            assert await client.api_versions()
        assert not sidecar.app.driver.backoff._failures


@pytest.mark.row("6.4")
async def test_a_client_without_a_broker_is_closed_later(cluster: FakeCluster) -> None:
    async with serving(str(cluster.brokers[1].address)) as sidecar:
        sidecar.app.driver.core.open_client = lambda node_id, who: None  # type: ignore[method-assign,misc,assignment]  # a stand-in
        assert await refused_after_s(sidecar) >= BACKOFF_S_MIN * 0.9
        assert closed(sidecar, "client", "no_broker") == 1


@pytest.mark.row("6.5")
async def test_a_broker_that_never_accepts_ends_its_clients(
    cluster: FakeCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("tidegate.sidecar.net.brokers.forwarding.upstream.CONNECT_TIMEOUT_MS", 10)
    async with serving(str(cluster.brokers[1].address), cluster={"probe": FAST}) as sidecar:
        sidecar.app.driver.endpoint = lambda node_id: asyncio.Event().wait()  # type: ignore[assignment,method-assign,return-value]  # a stand-in
        async with await RawConnection.open(sidecar.nodes[1]) as client:
            await client.send(API_VERSIONS)
            await expect_close(client)
        assert closed(sidecar, "client", "broker_unreachable") == 1


@pytest.mark.slow
async def test_a_silent_host_is_given_up_when_probes_fail(
    cluster: FakeCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("tidegate.sidecar.net.brokers.forwarding.upstream.CONNECT_TIMEOUT_MS", 1000 * 10 * PATIENCE_S)
    async with serving(str(cluster.brokers[1].address), cluster={"probe": FAST}) as sidecar:
        sidecar.app.driver.endpoint = lambda node_id: asyncio.Event().wait()  # type: ignore[assignment,method-assign,return-value]  # a stand-in
        async with await RawConnection.open(sidecar.nodes[1]) as client:
            await client.send(API_VERSIONS)
            await until(lambda: bool(sidecar.app.driver.clients))
            await cluster.brokers[1].stop()
            await expect_close(client)
        assert closed(sidecar, "client", "broker_unreachable") == 1


async def test_clients_wait_longer_for_a_connection_than_probes(
    cluster: FakeCluster,
) -> None:
    async with serving(str(cluster.brokers[1].address)) as sidecar:
        sidecar.app.driver.connect_timeout_ms = 0
        async with await RawConnection.open(sidecar.nodes[1]) as client:
            assert await client.api_versions()


# Peers that stand still


@pytest.mark.row("3.5")
@pytest.mark.row("6.5")
async def test_a_half_closed_client_gets_its_responses(cluster: FakeCluster) -> None:
    async with serving(str(cluster.brokers[1].address)) as sidecar:
        async with await RawConnection.open(sidecar.nodes[1]) as client:
            await client.send(API_VERSIONS)
            client._writer.write_eof()
            assert await client.receive(ApiVersionsResponse)
            await expect_close(client)
        assert closed(sidecar, "client", "client_closed") == 1


@pytest.mark.row("6.5")
async def test_a_half_closed_client_is_closed_in_the_end(cluster: FakeCluster, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(ending, "LINGER_S", 0.05)
    cluster.brokers[1].handlers[ApiKey.LIST_GROUPS] = never
    async with serving(str(cluster.brokers[1].address)) as sidecar:
        async with await RawConnection.open(sidecar.nodes[1]) as client:
            await client.send_bytes(request(ApiKey.LIST_GROUPS, 3))
            client._writer.write_eof()
            await expect_close(client)
        assert closed(sidecar, "client", "client_closed") == 1


@pytest.mark.row("6.5")
@pytest.mark.logs("has read nothing for")
@pytest.mark.parametrize("client_leaves", [False, True])
async def test_a_broker_that_reads_nothing_is_disconnected(
    cluster: FakeCluster, monkeypatch: pytest.MonkeyPatch, client_leaves: bool
) -> None:
    monkeypatch.setattr(closing, "STALLED_S", 0.05)
    cluster.brokers[1].handlers[ApiKey.PRODUCE] = never
    async with serving(str(cluster.brokers[1].address)) as sidecar:
        own = sidecar.app.driver.counters.broker_connections
        async with await RawConnection.open(sidecar.nodes[1]) as client:
            await client.api_versions()
            # The sidecar's connection for DescribeQuorum counts too, and may open after the client's.
            await until(lambda: sidecar.app.driver.core.cluster.view.head is not None)
            before = own[1]
            records = {"topic_data": [{"partition_data": [{"records": bytes(900_000)}]}], "acks": 1}
            sending = asyncio.create_task(client.send_bytes(request(ApiKey.PRODUCE, 9, records) * 30))
            upstream = sidecar.app.driver.clients[0].upstream  # type: ignore[attr-defined]  # its insides
            await until(lambda: upstream.is_congested)
            sending.cancel()
            if client_leaves:
                client._writer.transport.abort()
            await until(lambda: own[1] < before and not sidecar.app.driver.clients)
            client._writer.transport.abort()
        # The sidecar is not reading, so it may or may not notice the client's close first.
        noticed = closed(sidecar, "client", "client_closed") if client_leaves else 0
        assert closed(sidecar, "client", "broker_stalled") + noticed == 1


@pytest.mark.row("3.6")
async def test_reading_stops_at_the_in_flight_limit(cluster: FakeCluster) -> None:
    go = asyncio.Event()

    async def later(ask: FakeRequest) -> dict[str, Any]:
        await go.wait()
        return {}

    broker = cluster.brokers[1]
    broker.handlers[ApiKey.LIST_GROUPS] = later
    async with serving(str(broker.address), limits={"in_flight_per_connection": 2}) as sidecar:
        async with await RawConnection.open(sidecar.nodes[1]) as client:
            await client.send_bytes(request(ApiKey.LIST_GROUPS, 3) * 5)
            await until(lambda: bool(broker.asked_for(ApiKey.LIST_GROUPS)))
            (inside,) = sidecar.app.driver.clients
            assert inside.connection.in_flight == 2
            assert not inside._reading  # type: ignore[attr-defined]  # its insides
            go.set()
            for _ in range(5):
                assert await client.receive_frame()
                assert inside.connection.in_flight <= 2
            assert inside._reading  # type: ignore[attr-defined]  # its insides
        assert len(broker.asked_for(ApiKey.LIST_GROUPS)) == 5


# Limits


@pytest.mark.logs("is reached")
async def test_clients_above_the_limit_are_refused(cluster: FakeCluster, caplog: pytest.LogCaptureFixture) -> None:
    async with serving(str(cluster.brokers[1].address), limits={"connections": 1, "drain_timeout_ms": 0}) as sidecar:
        async with await RawConnection.open(sidecar.nodes[1]) as client:
            assert await client.api_versions()
            for _ in range(3):
                # The reset may arrive before the client has seen that it is connected.
                with contextlib.suppress(ConnectionResetError):
                    async with await RawConnection.open(sidecar.nodes[1]) as another:
                        await expect_close(another)
            assert await client.api_versions()
        assert closed(sidecar, "client", "too_many_connections") == 3
    lines = [record.message for record in caplog.records if "refused" in record.message]
    assert len(lines) == 2, "the same of the same host within a minute is only counted"
    assert lines[1].endswith("(2 more in the last minute)")
    assert lines[0].endswith("refused: limits.connections (1) is reached")


@pytest.mark.logs("is reached")
@pytest.mark.parametrize("limits", [{"held_requests": 1}, {"held_bytes": 1024}])
async def test_reads_above_the_hold_limits_close_their_connection(cluster: FakeCluster, limits: dict[str, int]) -> None:
    async with serving(str(cluster.brokers[1].address), consistency=PATIENT, limits=limits) as sidecar:
        async with (
            await RawConnection.open(sidecar.nodes[1], client_id="x" * 600) as first,
            await RawConnection.open(sidecar.nodes[1], client_id="x" * 600) as second,
        ):
            await first.ask(ALL_TOPICS, MetadataResponse)
            (session,) = sidecar.app.driver.core.sessions
            offset = cluster.commit(seen_by=())
            await until(lambda: not session.bound.brokers)
            session.bound.visible = offset
            await first.send(ALL_TOPICS)
            await until(lambda: len(sidecar.app.driver.core.gate.held) == 1)
            await second.send(ALL_TOPICS)
            await expect_close(second)
            assert closed(sidecar, "client", "too_many_held") == 1
            cluster.brokers[1].position = offset
            assert await first.receive(MetadataResponse)
        assert sidecar.app.driver.core.gate.purgatory.bytes == 0


# Explained failures


@pytest.mark.row("5.6")
@pytest.mark.parametrize(
    ("said", "cause", "words"),
    [
        (bytes.fromhex("15030300020246"), "tls_alert", "set cluster.security.protocol to SSL or SASL_SSL"),
        (b"HTTP/1.1 400 Bad Request\r\n\r\n", "http", "use the port of a Kafka broker"),
        (b"\x7f\xff\xff\xff", "protocol", "the limit is 104857600"),
        (struct.pack(">ii", 4, 999), "protocol", "a response to no request"),
    ],
    ids=["tls", "http", "oversized", "stranger"],
)
async def test_a_broker_with_another_protocol_is_explained(
    cluster: FakeCluster, caplog: pytest.LogCaptureFixture, said: bytes, cause: str, words: str
) -> None:
    async def response(ask: FakeRequest) -> None:
        await ask.send(said)

    cluster.brokers[1].handlers[ApiKey.LIST_GROUPS] = response
    async with serving(str(cluster.brokers[1].address)) as sidecar:
        async with await RawConnection.open(sidecar.nodes[1]) as client:
            await client.send_bytes(request(ApiKey.LIST_GROUPS, 3))
            await expect_close(client)
        assert (closed(sidecar, "client", "broker_malformed"), closed(sidecar, "broker", cause)) == (1, 1)
    (line,) = [record for record in caplog.records if "malformed response" in record.message]
    assert line.levelno == logging.WARNING
    assert words in line.message


def request(api_key: ApiKey, version: int, body: dict[str, Any] | None = None) -> bytes:
    header = RequestHeader(api_key=api_key, api_version=version, correlation_id=7, client_id="raw-client")
    payload = encode_request_header(header) + encode_request(api_key, version, body or {})
    return struct.pack(">i", len(payload)) + payload
