"""A client meets the ending that its broker gave, and after an ending of ours it retries."""

import asyncio
import contextlib
import socket
import ssl
import struct

import pytest
from kio.schema.metadata.v12 import MetadataResponse

from tests.support.fake_broker import FakeBroker, FakeCluster
from tests.support.raw_client import RawClientError, RawConnection
from tests.support.sidecar_app import ALL_TOPICS, FAST, running, serving, settings
from tests.support.waiting import until
from tests.unit.sidecar.connections.delivery import produce, scene
from tests.unit.sidecar.connections.endings import ACKNOWLEDGED, connected, hang, response
from tests.unit.sidecar.net.brokers.fetches import fetch_request, streamed
from tests.unit.sidecar.net.traffic import request
from tidegate.codec.api_keys import ApiKey
from tidegate.config.sidecar import Limits
from tidegate.sidecar.net.tcp import has_left

LIST_GROUPS = request(ApiKey.LIST_GROUPS, 3, {})


def named(software):
    if software is None:
        return request(ApiKey.API_VERSIONS, 0, {})
    return request(ApiKey.API_VERSIONS, 3, {"client_software_name": software})


def reset(connection):
    connection.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))


def reset_by_broker(at):
    transport = at.broker._writers[at.broker.asked_for(ApiKey.LIST_GROUPS)[0].connection].transport
    reset(transport.get_extra_info("socket"))
    transport.abort()


async def ending(reader):
    try:
        await reader.read()
    except ConnectionResetError:
        return "reset"
    return "close"


def ending_of_socket(client):
    """Returns what arrives before the end, and how that comes; blocks."""
    received = b""
    if isinstance(client, ssl.SSLSocket):
        client.suppress_ragged_eofs = False
    try:
        while more := client.recv(1 << 16):
            received += more
    except (ConnectionResetError, ssl.SSLEOFError):
        return received, "reset"
    return received, "close"


async def fence(cluster, sidecar, node_id):
    known = sidecar.app.driver.core.cluster
    cluster.fenced.add(node_id)
    sidecar.app.driver.broker_pool.broker(node_id).reset_probe()
    await until(lambda: node_id not in known.live)
    await until(lambda: sidecar.app.discovery.refresh() or node_id not in known.members.addresses)


# Silence


@pytest.mark.row("2.4")
@pytest.mark.parametrize("sent", [named("kgo"), ACKNOWLEDGED], ids=["a client that starts", "a producer"])
async def test_a_broker_that_is_fenced_while_it_hangs_keeps_its_clients(sent):
    async with FakeCluster(2) as cluster, serving(str(cluster.brokers[1].address), cluster={"probe": FAST}) as sidecar:
        await until(lambda: sidecar.app.driver.core.cluster.live == [1, 2])
        resumed = hang(cluster.brokers[2])
        async with connected(sidecar.nodes[2], sent) as (reader, _):
            await until(lambda: any(client.connection.upstream for client in sidecar.app.driver.clients))
            await fence(cluster, sidecar, 2)
            resumed.set()
            assert await response(reader)


@pytest.mark.row("2.4")
@pytest.mark.parametrize("moves", [False, True], ids=["returns", "returns elsewhere"])
async def test_the_client_of_a_fenced_broker_is_served_until_that_has_another_address(moves):
    async with FakeCluster(2) as cluster, serving(str(cluster.brokers[1].address), cluster={"probe": FAST}) as sidecar:
        known, former = sidecar.app.driver.core.cluster, cluster.brokers[2]
        await until(lambda: known.live == [1, 2])
        async with await RawConnection.open(sidecar.nodes[2]) as client, contextlib.AsyncExitStack() as stack:
            await client.api_versions()
            resumed = hang(former)
            cluster.listed = {1: cluster.brokers[1].address}
            await fence(cluster, sidecar, 2)
            assert await client.ask(ALL_TOPICS, MetadataResponse)
            resumed.set()
            if moves:
                stack.push_async_callback(former.stop)
                cluster.brokers[2] = FakeBroker(cluster, 2)
                await cluster.brokers[2].start()
            cluster.listed, cluster.fenced = None, set()
            await until(lambda: sidecar.app.discovery.refresh() or 2 in known.live)
            with pytest.raises(RawClientError, match="closed") if moves else contextlib.nullcontext():
                assert await client.ask(ALL_TOPICS, MetadataResponse)
            assert not sidecar.app.driver.counters.internal_errors


async def test_clients_wait_at_the_ports_while_the_bootstrap_server_is_silent():
    """As after an upgrade while the only broker hangs."""
    async with FakeCluster(1) as cluster:
        resumed = hang(cluster.brokers[1])
        async with running(settings(cluster.brokers[1].address)) as sidecar:
            app = sidecar.app
            patient_ms, app._connector.timeout_ms = app._connector.timeout_ms, 50
            await until(lambda: None in app._reachability._tasks and app._reachability._tasks[None].done())
            async with connected(sidecar.bootstrap, named("sarama")) as (reader, _):
                app._connector.timeout_ms = patient_ms
                resumed.set()
                assert await response(reader)


# Closes and resets


@pytest.mark.row("6.3")
@pytest.mark.parametrize("tls", ["", "broker", "listener"])
@pytest.mark.parametrize("given", ["close", "reset"])
async def test_the_client_meets_the_ending_that_its_broker_gave(tmp_path, tls, given):
    async with scene(tmp_path, tls) as at:
        at.broker.handlers[ApiKey.LIST_GROUPS] = lambda ask: None
        with await asyncio.to_thread(at.connect) as client:
            client.sendall(LIST_GROUPS)
            await until(lambda: at.broker.asked_for(ApiKey.LIST_GROUPS))
            if given == "reset":
                reset_by_broker(at)
            else:
                at.broker.hang_up(at.broker.asked_for(ApiKey.LIST_GROUPS)[0].connection)
            assert await asyncio.to_thread(ending_of_socket, client) == (b"", given)


@pytest.mark.row("3.5")
@pytest.mark.parametrize("tls", ["", "broker"])
@pytest.mark.parametrize("writes", [False, True], ids=["read together", "a write fails first"])
async def test_the_response_before_a_reset_is_delivered(tmp_path, tls, writes):
    async with scene(tmp_path, tls) as at:
        at.broker.handlers[ApiKey.LIST_GROUPS] = lambda ask: {}
        with await asyncio.to_thread(at.connect) as client:
            upstream = at.sidecar.app.driver.clients[0].upstream._transport
            upstream.pause_reading()
            client.sendall(LIST_GROUPS)
            await until(lambda: at.broker.asked_for(ApiKey.LIST_GROUPS))
            reset_by_broker(at)
            await until(lambda: has_left(upstream))
            client.sendall(LIST_GROUPS) if writes else upstream.resume_reading()
            received, met = await asyncio.to_thread(ending_of_socket, client)
            assert (len(received), met) == (4 + int.from_bytes(received[:4]), "reset")


@pytest.mark.parametrize("why", ["its host drops packets", "an upgrade"])
@pytest.mark.parametrize(
    ("software", "expected"), [("kgo", "reset"), (None, "reset"), ("my-application", "reset"), ("sarama", "close")]
)
async def test_a_client_that_has_had_no_response_gets_the_ending_after_which_it_retries(software, expected, why):
    """The third ApiVersions of franz-go is v0, which has no name, and applications may give it their own."""
    async with FakeCluster(1) as cluster, serving(str(cluster.brokers[1].address)) as sidecar:
        driver, has_failed = sidecar.app.driver, asyncio.Event()

        async def times_out(node_id):
            await has_failed.wait()
            raise TimeoutError

        driver.endpoint = times_out
        async with connected(sidecar.nodes[1], named(software)) as (reader, _):
            await until(lambda: driver.clients and driver.clients[0].connection.in_flight)
            driver.clients[0].close("shutdown") if why == "an upgrade" else has_failed.set()
            assert await ending(reader) == expected
            has_failed.set()


@pytest.mark.parametrize(("answered", "expected"), [(0, "reset"), (1, "close")])
async def test_so_does_one_that_waits_for_its_first_result(answered, expected):
    async with FakeCluster(1) as cluster, serving(str(cluster.brokers[1].address)) as sidecar:
        broker, responses = cluster.brokers[1], [None] + [{}] * answered
        broker.handlers[ApiKey.LIST_GROUPS] = lambda ask: responses.pop()
        requests = [request(ApiKey.LIST_GROUPS, 3, {}, correlation_id=100 + n) for n in range(1 + answered)]
        async with connected(sidecar.nodes[1], named(None), *requests) as (reader, _):
            for _ in requests:
                await response(reader)
            sidecar.app.driver.clients[0].close("shutdown")
            assert await ending(reader) == expected


# Input


@pytest.mark.row("3.5")
@pytest.mark.parametrize("tls", ["", "listener"])
async def test_records_are_delivered_although_a_write_to_their_producer_has_failed(tmp_path, tls):
    async with scene(tmp_path, tls, limits={"in_flight_per_connection": 1, "drain_timeout_ms": 0}) as at:
        responds = asyncio.Event()

        async def late(ask):
            await responds.wait()
            return {}

        at.broker.handlers[ApiKey.LIST_GROUPS] = late
        with await asyncio.to_thread(at.connect) as client:
            client.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            client.sendall(produce(0, 10) + LIST_GROUPS)
            await until(lambda: at.broker.asked_for(ApiKey.LIST_GROUPS))
            client.sendall(produce(1, 10) + produce(2, 10))
            reset(client)
        responds.set()
        await at.expect(3)


@pytest.mark.parametrize(("unread", "is_dropped"), [(b"", False), (produce(1, 10), True)], ids=["nothing", "a record"])
async def test_a_close_notify_is_not_counted_as_dropped(tmp_path, unread, is_dropped):
    async with scene(tmp_path, "listener") as at:
        driver = at.sidecar.app.driver
        with await asyncio.to_thread(at.connect) as client:
            client.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            client.sendall(produce(0, 10))
            await until(lambda: at.received)
            (inside,) = driver.clients
            inside.pause_writing()
            client.sendall(unread)
            client.setblocking(False)
            with contextlib.suppress(ssl.SSLWantReadError):
                client.unwrap()
            inside.close("broker_stalled")
            await until(lambda: not driver.clients)
        assert dict(driver.counters.dropped_bytes) == ({"broker_stalled": len(unread)} if is_dropped else {})


async def test_the_first_record_of_a_new_producer_is_read_during_a_drain(tmp_path, monkeypatch):
    monkeypatch.setattr("tidegate.sidecar.net.clients.ending.LAST_RESPONSE_S", 600)
    async with scene(tmp_path) as at:
        with await asyncio.to_thread(at.connect) as client:
            at.sidecar.app.driver.clients[0].drain("drained")
            client.sendall(produce(0, 10))
            assert await asyncio.to_thread(ending_of_socket, client) == (b"", "close")
        await at.expect(1)


# The limit of frames


@pytest.mark.row("5.7")
@pytest.mark.parametrize("reloads", [False, True], ids=["at the start", "after a reload"])
@pytest.mark.parametrize("limits", [{}, {"frame_bytes": Limits().frame_bytes}], ids=["default", "explicit"])
async def test_only_an_explicit_limit_bounds_a_streamed_response(limits, reloads):
    async with FakeCluster(1) as cluster, serving(str(cluster.brokers[1].address), limits=limits) as sidecar:
        cluster.brokers[1].handlers[ApiKey.FETCH] = streamed(120_000_000)
        if reloads:
            await sidecar.app.reload()
        with pytest.raises((asyncio.IncompleteReadError, ConnectionResetError)) if limits else contextlib.nullcontext():
            async with connected(sidecar.nodes[1], fetch_request(1)) as (reader, _):
                left = int.from_bytes(await reader.readexactly(4))
                assert left > 120_000_000
                while left:
                    left -= len(await reader.readexactly(min(left, 1 << 16)))


@pytest.mark.row("5.7")
async def test_the_default_limit_bounds_a_response_that_would_be_kept(caplog):
    async with FakeCluster(1) as cluster, serving(str(cluster.brokers[1].address)) as sidecar:
        too_long = struct.pack(">i", Limits().frame_bytes + 1)
        cluster.brokers[1].handlers[ApiKey.FIND_COORDINATOR] = lambda ask: ask.send(too_long + ask.payload[4:8])
        async with connected(sidecar.nodes[1], request(ApiKey.FIND_COORDINATOR, 4, {})) as (reader, _):
            await ending(reader)
    assert f"the limit is {Limits().frame_bytes} (limits.frame_bytes)" in caplog.text
