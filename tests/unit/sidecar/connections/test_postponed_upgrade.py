"""One broker never stops the clients of the others for an upgrade, and no record is dropped for it."""

import asyncio
import contextlib
import pkgutil

import pytest

from tests.support.fake_broker import FakeCluster
from tests.support.raw_client import RawConnection
from tests.support.sidecar_app import running, settings
from tests.support.waiting import PATIENCE_S, until
from tests.unit.sidecar.connections.delivery import Scene, produce
from tests.unit.sidecar.connections.endings import ACKNOWLEDGED, connected, hang, response
from tidegate.sidecar import upgrade

pytestmark = pytest.mark.ci

HAND_OVER = "tidegate.sidecar.net.clients.hand_over"
POSTPONED = "upgrade postponed for up to"
RECORDS = 40


@pytest.fixture
async def at(monkeypatch):
    """Broker 2 reads nothing while `reads` is not set."""
    for name in ("NOTICE_S", "SILENT_S"):
        monkeypatch.setattr(f"tidegate.sidecar.net.clients.half_close.{name}", PATIENCE_S)
    async with FakeCluster(2) as cluster, running(settings(cluster.brokers[1].address)) as sidecar:
        await sidecar.ready()
        scene = Scene(cluster.brokers[2])
        scene.sidecar, scene.app = sidecar, sidecar.app
        scene.healthy, scene.slow = (sidecar.bootstrap._replace(port=sidecar.first_port + n) for n in range(2))
        yield scene
        scene.reads.set()
        if sidecar.task.done():
            for each in sidecar.app.for_successor or ():
                each.socket.close()


@contextlib.asynccontextmanager
async def congested(at):
    """A producer with `acks=0` writes more than broker 2 takes, and closes when it is closed or the block ends."""
    at.reads.clear()
    async with connected(at.slow, *(produce(number, 500_000) for number in range(RECORDS))) as (_, writer):
        await until(lambda: at.received and any(client.upstream.is_congested for client in at.app.driver.clients))
        yield writer


async def is_upgraded(at):
    await asyncio.wait_for(at.sidecar.task, PATIENCE_S)
    return at.app.for_successor is not None


@pytest.mark.logs("upgrade postponed for up to")
@pytest.mark.parametrize("pause_s", [None, 0.5], ids=["hangs", "reads slowly"])
async def test_all_clients_are_served_until_a_slow_broker_has_its_records(at, caplog, pause_s):
    async with await RawConnection.open(at.healthy) as other, congested(at):
        await other.api_versions()
        if pause_s:
            at.pause_s = pause_s
            at.reads.set()
        at.app.hand_over()
        await until(lambda: POSTPONED in caplog.text or other._reader.at_eof())
        assert await other.api_versions()
        assert "broker 2 is slow to read records with acks=0" in caplog.text
        at.pause_s = 0
        at.reads.set()
    assert await is_upgraded(at)
    await at.expect(RECORDS)
    assert not at.app.driver.counters.dropped_bytes


async def test_the_ports_accept_again_if_a_broker_turns_out_to_be_slow_in_the_pause(at, caplog, monkeypatch):
    monkeypatch.setattr(f"{HAND_OVER}.PAUSE_S", 0.3)
    monkeypatch.setattr(f"{HAND_OVER}.RESPONSES_S", 0.1)
    monkeypatch.setattr(f"{HAND_OVER}.RETRY_S", 0)
    noticed = pkgutil.resolve_name(f"{HAND_OVER}.HandOver._obstacle")

    async def unnoticed_at_first(self):
        return await noticed(self) if POSTPONED in caplog.text else ""

    monkeypatch.setattr(f"{HAND_OVER}.HandOver._obstacle", unnoticed_at_first)
    async with congested(at):
        at.app.hand_over()
        await until(lambda: POSTPONED in caplog.text)
        async with await RawConnection.open(at.healthy) as other:
            assert await other.api_versions()
        monkeypatch.setattr(f"{HAND_OVER}.PAUSE_S", PATIENCE_S)
        at.reads.set()
    assert await is_upgraded(at)
    await at.expect(RECORDS)


@pytest.mark.parametrize("ends", ["refused", "no longer accepted", "stopped"])
async def test_a_postponed_upgrade_may_come_to_nothing(at, caplog, monkeypatch, ends):
    monkeypatch.setattr(f"{HAND_OVER}.DELIVERY_S", 0.01)
    monkeypatch.setattr(upgrade, "_command", lambda: ["echo", "accepted by tidegate 1"])
    async with await RawConnection.open(at.healthy) as other:
        async with congested(at):
            upgrader = upgrade.Upgrader(at.app)
            upgrader.start()
            await until(lambda: POSTPONED in caplog.text)
            monkeypatch.setattr(upgrade, "_command", lambda: ["false"])
            if ends == "refused":
                monkeypatch.setattr(f"{HAND_OVER}.POSTPONE_S", 0)
                await until(lambda: "keeps serving: after 0 s, broker 2 is slow to read" in caplog.text)
            at.reads.set()
            if ends == "stopped":
                at.app.stop()
        await at.expect(RECORDS)
        if ends == "stopped":
            assert not await is_upgraded(at)
        else:
            await until(lambda: "upgrade failed, the running version keeps serving" in caplog.text)
            assert await other.api_versions()
        await upgrader.close()


async def test_a_produce_at_a_broker_that_hangs_is_not_made_to_be_sent_twice(at, caplog, monkeypatch):
    monkeypatch.setattr(f"{HAND_OVER}.SLOW_REQUESTS_S", 0)
    monkeypatch.setattr("tidegate.sidecar.net.clients.slow_changes.STUCK_CHANGE_MS", 0)
    resumed = hang(at.broker)
    async with connected(at.slow, ACKNOWLEDGED) as (reader, _):
        await until(lambda: any(client.connection.in_flight for client in at.app.driver.clients))
        at.app.hand_over()
        await until(lambda: "broker 2 is slow to acknowledge records" in caplog.text)
        resumed.set()
        assert await response(reader)
        assert await is_upgraded(at)


async def test_a_producer_that_stops_within_a_request_postpones_nothing(at, caplog):
    sent = produce(0, 10) + produce(1, 10)
    async with connected(at.slow, sent[:-3]) as (reader, writer):
        await until(lambda: at.received and at.app.driver.counters.client_bytes_in == len(sent) - 3)
        at.app.hand_over()
        assert await reader.read() == b""
        assert POSTPONED not in caplog.text
        writer.write(sent[-3:])
    assert await is_upgraded(at)
    await at.expect(2)


async def test_sigterm_during_the_pause_waits_for_the_clients_that_it_has_disconnected(at, caplog):
    caplog.set_level("INFO")
    at.app.hand_over()
    at.app.stop(stay=True, timeout_ms=60_000)
    await until(lambda: "draining: 0 client connections are open" in caplog.text)
