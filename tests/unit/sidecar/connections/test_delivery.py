"""What a client has handed over reaches its broker, however slowly that reads and whoever closes the connection."""

import asyncio
import itertools
import os
import select
import socket
import ssl
import threading
import time
from types import SimpleNamespace

import pytest

from tests.support.raw_client import API_VERSIONS, RawConnection, encode_request
from tests.support.waiting import PATIENCE_S, until
from tests.unit.sidecar.connections.delivery import produce, scene
from tests.unit.sidecar.net.traffic import request
from tidegate.codec.api_keys import ApiKey
from tidegate.sidecar.net.tcp import has_left

pytestmark = pytest.mark.ci

NET = "tidegate.sidecar.net"


@pytest.fixture(autouse=True)
def impatient(monkeypatch):
    """No timeout of a close is long enough."""
    monkeypatch.setattr(f"{NET}.tls.SHUTDOWN_TIMEOUT_S", 0.001)
    monkeypatch.setattr(f"{NET}.brokers.forwarding.upstream.CLOSE_TIMEOUT_S", 0.001)
    monkeypatch.setattr(f"{NET}.clients.ending.LINGER_S", 0.05)
    monkeypatch.setattr(f"{NET}.clients.connection.STUCK_S", 0.05)
    monkeypatch.setattr(f"{NET}.clients.drain.RESPONSES_TIMEOUT_S", 0.01)
    monkeypatch.setattr(f"{NET}.clients.drain.CLOSE_TIMEOUT_S", 0.01)


@pytest.mark.row("6.5")
@pytest.mark.parametrize("tls", ["", "broker", "listener"])
@pytest.mark.parametrize("stops", [False, True], ids=["client closes", "then the sidecar stops"])
async def test_a_slow_broker_gets_all_records_of_a_producer_that_has_left(tmp_path, tls, stops):
    async with scene(tmp_path, tls) as at:
        at.pause_s = 0.002
        await at.hand_over(b"".join(produce(number, 50_000) for number in range(300)))
        if stops:
            at.sidecar.app.stop()
        await at.expect(300)
        assert not at.sidecar.app.driver.counters.dropped_bytes


async def test_records_wait_in_the_buffers_of_tls_while_the_broker_throttles(tmp_path):
    async with scene(tmp_path, "broker") as at:
        driver = at.sidecar.app.driver
        with await asyncio.to_thread(at.connect) as client:
            client.sendall(produce(0, 10))
            await until(lambda: at.received)
            # Small buffers in the kernel, which would deliver the records whatever the sidecar does.
            ours, brokers = driver.clients[0].upstream._transport, at.broker._writers[at.number].transport
            ours.get_extra_info("socket").setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, 4096)
            brokers.pause_reading()
            await asyncio.to_thread(client.sendall, b"".join(produce(number, 50_000) for number in range(1, 10)))
        await until(lambda: not driver.counters.client_connections)
        await asyncio.sleep(0.05)
        brokers.resume_reading()
        await at.expect(10)


@pytest.mark.parametrize("notifies", [False, True], ids=["FIN", "close_notify"])
async def test_records_that_wait_behind_other_requests_outlive_their_tls_connection(tmp_path, monkeypatch, notifies):
    monkeypatch.setattr(f"{NET}.clients.ending.LINGER_S", PATIENCE_S)
    monkeypatch.setattr(f"{NET}.clients.connection.STUCK_S", PATIENCE_S)
    async with scene(tmp_path, "listener", limits={"in_flight_per_connection": 1, "drain_timeout_ms": 0}) as at:

        async def late(ask):
            await asyncio.sleep(0.1)
            return {}

        at.broker.handlers[ApiKey.LIST_GROUPS] = late
        records = b"".join(produce(number, 100) for number in range(20))
        await at.hand_over(request(ApiKey.LIST_GROUPS, 3, {}) + records, notifies=notifies)
        await until(lambda: len(at.received) == 20)


@pytest.mark.parametrize("tls", ["", "listener"])
@pytest.mark.parametrize("reads", [True, False], ids=["notices the close", "never reads"])
async def test_a_producer_that_is_closed_loses_nothing_that_it_could_write(tmp_path, monkeypatch, tls, reads):
    monkeypatch.setattr(f"{NET}.clients.half_close.NOTICE_S", PATIENCE_S if reads else 0.05)
    go_on = threading.Event()

    def run():
        with at.connect() as client:
            for number in itertools.count():
                client.sendall(produce(number, 1000))
                time.sleep(0.001)
                if (not reads and at.sidecar.app.draining) or (reads and has_ended(client)):
                    break
            if not reads:
                go_on.wait(PATIENCE_S)
                with pytest.raises(OSError):  # noqa: PT011 - which one depends on TLS and the system
                    client.sendall(produce(-1, 1000))
            return number + 1

    async with scene(tmp_path, tls) as at:
        producing = asyncio.create_task(asyncio.to_thread(run))
        await until(lambda: len(at.received) > 20)
        at.sidecar.app.stop()
        await until(lambda: not at.sidecar.app.driver.counters.client_connections)
        go_on.set()
        await at.expect(await producing)


async def test_records_ahead_of_a_tls_alert_are_delivered(tmp_path, monkeypatch):
    """OpenSSL sends one when it notices our close. The event loop is blocked meanwhile, and reads both at once."""
    monkeypatch.setattr(f"{NET}.clients.half_close.NOTICE_S", PATIENCE_S)
    async with scene(tmp_path, "listener") as at:
        with await asyncio.to_thread(at.connect) as client:
            client.sendall(produce(0, 10))
            await until(lambda: at.received)
            at.sidecar.app.stop()
            await until(
                lambda: (
                    at.sidecar.app.driver.clients[0].gets_no_responses
                    and has_left(SimpleNamespace(get_extra_info=lambda _: client))
                )
            )
            client.sendall(produce(1, 10))
            assert has_ended(client)
        await at.expect(2)


async def test_a_producer_is_not_reset_within_a_tls_record(tmp_path, monkeypatch):
    monkeypatch.setattr(f"{NET}.clients.half_close.NOTICE_S", 0)
    monkeypatch.setattr(f"{NET}.clients.half_close.SILENT_S", PATIENCE_S)
    async with scene(tmp_path, "listener") as at:
        with await asyncio.to_thread(at.connect) as client, socket.socket(fileno=os.dup(client.fileno())) as plain:
            client.sendall(produce(0, 10))
            await until(lambda: at.received)
            (inside,) = at.sidecar.app.driver.clients
            record = next_record(client, produce(1, 1000))
            plain.sendall(record[:500])
            await until(lambda: not select.select([inside.transport.get_extra_info("socket")], [], [], 0)[0])
            inside.close("drained")
            await until(lambda: has_left(SimpleNamespace(get_extra_info=lambda _: client)))
            assert not inside.closing()
            plain.sendall(record[500:])
            await at.expect(2)


def next_record(client, data):
    """Returns what a TLS socket would send for the data."""
    ours, theirs = socket.socketpair()
    with ours, theirs, socket.socket(fileno=os.dup(client.fileno())) as original:
        os.dup2(ours.fileno(), client.fileno())
        client.sendall(data)
        os.dup2(original.fileno(), client.fileno())
        return theirs.recv(1 << 16)


async def test_a_read_that_fails_with_a_close_takes_no_records_with_it(tmp_path, monkeypatch):
    monkeypatch.setattr(f"{NET}.clients.half_close.NOTICE_S", PATIENCE_S)
    async with scene(tmp_path, limits={"held_bytes": 1024, "drain_timeout_ms": 0}) as at:
        driver = at.sidecar.app.driver
        async with await RawConnection.open(at.sidecar.nodes[1]) as client:
            await client.send_bytes(request(ApiKey.METADATA, 12, {"topics": []}) + produce(0, 10))
            await client.receive_frame()
            (session,) = driver.core.sessions
            session.bound.visible = at.broker.position + 1
            driver.core.fast_path.invalidate()
            await client.send_bytes(request(ApiKey.METADATA, 12, {"topics": [{"name": "t" * 2000}]}))
            await until(client._reader.at_eof)
            await client.send_bytes(produce(1, 10))
        await at.expect(2)
        assert driver.counters.closed["client", "too_many_held"] == 1


def has_ended(client):
    client.setblocking(False)
    try:
        return not client.recv(1)
    except (BlockingIOError, ssl.SSLWantReadError):
        return False
    finally:
        client.settimeout(PATIENCE_S)


@pytest.mark.logs("bytes of its requests were dropped")
@pytest.mark.parametrize("cause", ["broker_stalled", "shutdown"])
async def test_what_a_broker_never_reads_is_reported(tmp_path, monkeypatch, cause):
    async with scene(tmp_path) as at, await RawConnection.open(at.sidecar.nodes[1]) as client:
        driver = at.sidecar.app.driver
        at.reads.clear()
        client._writer.write(produce(0, 500_000) * 60)
        await until(lambda: at.received and driver.clients[0].upstream.is_congested)
        if cause == "shutdown":
            at.sidecar.app.stop()
            at.sidecar.app.stop()
        else:
            monkeypatch.setattr(f"{NET}.closing.STALLED_S", 0.05)
        await until(lambda: not driver.counters.client_connections and not driver.deliveries)
        client._writer.transport.abort()
        assert list(driver.counters.dropped_bytes) == [cause]


@pytest.mark.parametrize("tls", ["", "broker"])
@pytest.mark.parametrize("unread", [False, True], ids=["all was read", "records wait"])
async def test_records_that_a_broker_has_not_taken_at_its_end_are_reported(tmp_path, tls, unread):
    async with scene(tmp_path, tls) as at:
        driver = at.sidecar.app.driver
        with await asyncio.to_thread(at.connect) as client:
            client.sendall(produce(0, 10))
            await until(lambda: at.received)
            brokers, upstream = at.broker._writers[at.number].transport, driver.clients[0].upstream
            if unread:
                # Few enough for our kernel to take them all, so that nothing watches their delivery.
                upstream._transport.get_extra_info("socket").setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, 1 << 20)
                brokers.get_extra_info("socket").setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4096)
                getattr(getattr(brokers, "_ssl_protocol", None), "_transport", brokers).pause_reading()
                sent_before, records = driver.counters.broker_bytes_out, produce(1, 10_000) * 20
                await asyncio.to_thread(client.sendall, records)
                await until(lambda: driver.counters.broker_bytes_out >= sent_before + len(records))
                brokers.abort()
            else:
                brokers.close()
            await until(lambda: not driver.counters.broker_connections[1] or upstream._is_settled)
        assert list(driver.counters.dropped_bytes) == (["broker_closed"] if unread else [])


async def test_the_setup_of_a_client_that_has_left_is_not_reported_as_dropped(tmp_path, monkeypatch):
    async with scene(tmp_path, "listener") as at:
        driver = at.sidecar.app.driver

        async def unreachable(node_id):
            await until(lambda: not driver.clients)
            raise ConnectionRefusedError

        def connect():
            return at.context.wrap_socket(socket.create_connection(at.sidecar.nodes[1]), server_hostname="127.0.0.1")

        monkeypatch.setattr(driver, "endpoint", unreachable)
        with await asyncio.to_thread(connect) as client:
            client.sendall(encode_request(API_VERSIONS, 1))
            await until(lambda: driver.clients and driver.clients[0].connection.in_flight)
            upstream = driver.clients[0].upstream
        await until(lambda: upstream._is_settled)
        assert not driver.counters.dropped_bytes


async def test_a_client_that_need_not_log_in_may_be_silent_at_first(tmp_path, monkeypatch):
    monkeypatch.setattr(f"{NET}.clients.connection.SETUP_TIMEOUT_S", 0.01)
    async with scene(tmp_path) as at, await RawConnection.open(at.sidecar.nodes[1]) as client:
        await until(lambda: at.sidecar.app.driver.counters.opened["client"])
        await asyncio.sleep(0.05)
        assert await client.api_versions()


@pytest.mark.parametrize("tls", ["", "listener"])
async def test_a_producer_that_never_reads_cannot_write_on_after_its_broker_has_closed(tmp_path, monkeypatch, tls):
    """sarama with acks=0 does not answer the close of TLS, and takes each write that succeeds for delivered."""
    monkeypatch.setattr(f"{NET}.tls.SHUTDOWN_TIMEOUT_S", 10 * PATIENCE_S)
    monkeypatch.setattr(f"{NET}.clients.ending.CLOSE_TIMEOUT_S", 10 * PATIENCE_S)
    async with scene(tmp_path, tls) as at:
        with await asyncio.to_thread(at.connect) as client:
            client.sendall(produce(0, 10))
            await until(lambda: at.received)
            at.broker._writers[at.number].close()
            await until(lambda: not at.sidecar.app.driver.counters.client_connections)

            def write_fails():
                try:
                    client.sendall(produce(1, 10))
                except OSError:
                    return True
                return False

            await until(write_fails)


async def test_the_close_of_a_broker_ends_the_tls_of_its_client_in_order(tmp_path):
    async with scene(tmp_path, "listener") as at:
        with await asyncio.to_thread(at.connect) as client:
            client.sendall(produce(0, 10))
            await until(lambda: at.received)
            at.broker._writers[at.number].close()
            await until(lambda: not at.sidecar.app.driver.counters.client_connections)
            client.suppress_ragged_eofs = False
            assert client.recv(1) == b""


async def test_a_drained_client_can_read_its_last_response_before_the_close(tmp_path, monkeypatch):
    """kafka-python drops a response that arrives together with the close, and writes its records twice."""
    monkeypatch.setattr(f"{NET}.clients.ending.LAST_RESPONSE_S", 10 * PATIENCE_S)
    monkeypatch.setattr(f"{NET}.clients.ending.LINGER_S", 10 * PATIENCE_S)
    async with scene(tmp_path) as at, await RawConnection.open(at.sidecar.nodes[1]) as client:
        await client.api_versions()
        (inside,) = at.sidecar.app.driver.clients
        inside.drain("drained")
        assert not inside.closing()
        async with await RawConnection.open(at.sidecar.nodes[1]) as another:
            await another.api_versions()
            monkeypatch.setattr(f"{NET}.clients.ending.LAST_RESPONSE_S", 0.001)
            later = at.sidecar.app.driver.clients[1]
            later.drain("drained")
            await until(later.closing)
        assert not inside.closing()


async def test_a_broker_that_hangs_in_the_handshake_is_not_waited_for_once_its_client_has_left(tmp_path, monkeypatch):
    async with scene(tmp_path, "broker") as at:
        driver = at.sidecar.app.driver
        with socket.create_server(("127.0.0.1", 0)) as hanging:
            endpoint = (await driver.endpoint(1))._replace(port=hanging.getsockname()[1])
            monkeypatch.setattr(driver, "endpoint", lambda node_id: asyncio.sleep(0, endpoint))
            with socket.create_connection(at.sidecar.nodes[1]) as client:
                client.sendall(request(ApiKey.PRODUCE, 9, {"acks": 1}))
                await until(lambda: driver.clients and driver.clients[0].upstream.undelivered_bytes)
                upstream = driver.clients[0].upstream
            await until(lambda: upstream._is_settled)
        assert driver.counters.dropped_bytes
