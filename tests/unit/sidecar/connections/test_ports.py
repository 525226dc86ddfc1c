"""While a broker refuses connections, so does its port."""

import asyncio
import socket
import sys

import pytest

from tests.support.fake_broker import FakeCluster
from tests.support.fake_login import FakeSasl
from tests.support.raw_client import PlainLogin, RawClientError, RawConnection
from tests.support.sidecar_app import SLOW, running, serving, settings
from tests.support.waiting import PATIENCE_S, until
from tests.unit.sidecar.connections.process import refuses, until_port
from tests.unit.sidecar.net.traffic import request
from tidegate.codec.api_keys import ApiKey
from tidegate.sidecar.net.brokers.discovery import discovery
from tidegate.sidecar.net.brokers.probes import broker_probe, reachability

pytestmark = pytest.mark.row("6.4")


@pytest.fixture
def no_more_probes(monkeypatch):
    """Once a probe connection has failed, none is opened again."""
    monkeypatch.setattr(broker_probe.BrokerProbe, "_pause", lambda self, delay_s: asyncio.Event().wait())
    monkeypatch.setattr(broker_probe.BrokerProbe, "_reconnect_now", lambda self: None)
    monkeypatch.setattr(discovery, "INTERVAL_S", 3600)
    monkeypatch.setattr(discovery, "RETRY_S", 3600)


@pytest.mark.parametrize("brokers", [1, 2])
async def test_a_client_that_reconnects_at_once_is_refused(brokers, no_more_probes, monkeypatch):
    monkeypatch.setattr("tidegate.sidecar.net.brokers.probes.reachability.CHECK_TIMEOUT_S", PATIENCE_S)
    async with FakeCluster(brokers) as cluster, running(settings(cluster.brokers[1].address)) as sidecar:
        await sidecar.ready()
        port = sidecar.bootstrap._replace(port=sidecar.first_port)
        async with await RawConnection.open(port) as client:
            await client.api_versions()
            await cluster.brokers[1].stop()
            with pytest.raises(RawClientError, match="closed"):
                await client.receive_frame()
        assert refuses(port)
        assert refuses(sidecar.bootstrap) == (brokers == 1)
        await until(lambda: sidecar.app.driver.broker_pool.broker(1).fault)
        await cluster.brokers[1].start()
        await until_port(port, refusing=False)
        for address in (port, sidecar.bootstrap):
            async with await RawConnection.open(address) as client:
                assert await client.api_versions()
        assert 1 not in sidecar.app.driver.core.cluster.live


@pytest.mark.skipif(sys.platform != "linux", reason="elsewhere the port is closed meanwhile")
async def test_no_other_process_can_take_a_port_that_refuses():
    async with FakeCluster(1) as cluster, serving(str(cluster.brokers[1].address)) as sidecar:
        await cluster.brokers[1].stop()
        await until(lambda: sidecar.app.driver.listeners[0].refusing)
        assert not sidecar.app.driver.counters.opened["client"], "no client had to find it out"
        with pytest.raises(OSError, match="in use"):
            socket.create_server(sidecar.nodes[1])


async def test_a_port_accepts_again_although_the_sidecar_cannot_log_in(tmp_path):
    (tmp_path / "password").write_text("secret")
    login = {"mechanism": "PLAIN", "username": "tidegate", "password_file": str(tmp_path / "password")}
    section = {"security": {"protocol": "SASL_PLAINTEXT", "sasl": login}, "probe": SLOW}
    async with (
        FakeCluster(1, sasl=FakeSasl(passwords={"tidegate": "secret", "alice": "alice-secret"})) as cluster,
        serving(str(cluster.brokers[1].address), cluster=section) as sidecar,
    ):
        await cluster.brokers[1].stop()
        await until_port(sidecar.nodes[1], refusing=True)
        del cluster.sasl.passwords["tidegate"]
        await cluster.brokers[1].start()
        await until_port(sidecar.nodes[1], refusing=False)
        async with await RawConnection.open(sidecar.nodes[1], login=PlainLogin.of("alice")) as client:
            assert await client.api_versions()


async def test_the_port_of_a_fenced_broker_refuses_until_it_returns(monkeypatch):
    monkeypatch.setattr(discovery, "INTERVAL_S", 3600)
    async with FakeCluster(2) as cluster, serving(str(cluster.brokers[1].address)) as sidecar:
        known = sidecar.app.driver.core.cluster
        await until(lambda: known.live == [1, 2])
        await cluster.brokers[2].stop()
        cluster.fenced.add(2)
        await until(lambda: known.live == [1])
        sidecar.app.discovery.refresh()
        await until(lambda: 2 not in known.members.addresses)
        assert refuses(sidecar.nodes[2])
        cluster.fenced.clear()
        await cluster.brokers[2].start()
        await until_port(sidecar.nodes[2], refusing=False)
        async with await RawConnection.open(sidecar.nodes[2]) as client:
            assert await client.api_versions()


async def test_the_bootstrap_port_refuses_until_kafka_has_started(monkeypatch):
    monkeypatch.setattr(discovery, "RETRY_S", 3600)
    async with FakeCluster(1) as cluster:
        await cluster.brokers[1].stop()
        async with running(settings(cluster.brokers[1].address)) as sidecar:
            await until(lambda: sidecar.app.discovery.finished_attempts)
            await until_port(sidecar.bootstrap, refusing=True)
            await cluster.brokers[1].start()
            await until_port(sidecar.bootstrap, refusing=False)
            async with await RawConnection.open(sidecar.bootstrap) as client:
                assert await client.api_versions()


async def test_a_client_waits_for_a_broker_that_accepts_and_hangs(tmp_path):
    (tmp_path / "password").write_text("secret")
    login = {"mechanism": "PLAIN", "username": "tidegate", "password_file": str(tmp_path / "password")}
    section = {"security": {"protocol": "SASL_PLAINTEXT", "sasl": login}}
    async with (
        FakeCluster(1, sasl=FakeSasl(passwords={"tidegate": "secret"})) as cluster,
        serving(str(cluster.brokers[1].address), cluster=section, listener={"identity": "sidecar"}) as sidecar,
    ):
        broker, driver, resumed = cluster.brokers[1], sidecar.app.driver, asyncio.Event()
        respond = broker.handlers[ApiKey.API_VERSIONS]

        async def hang(ask):
            await resumed.wait()
            return respond(ask)

        broker.handlers[ApiKey.API_VERSIONS] = hang
        driver.connect_timeout_ms = 20
        accepted = broker.accepted
        async with await RawConnection.open(sidecar.nodes[1]) as client:
            await until(lambda: broker.accepted > accepted)
            driver.broker_pool.broker(1).reset_probe()
            await until(lambda: not driver.core.cluster.live)
            await asyncio.sleep(0.1)
            resumed.set()
            assert await client.api_versions()


@pytest.mark.parametrize(("software", "is_reset"), [("kgo", True), ("sarama", False)])
async def test_only_franz_go_is_reset_if_it_was_accepted_in_vain(software, is_reset):
    async with FakeCluster(1) as cluster, serving(str(cluster.brokers[1].address)) as sidecar:
        driver = sidecar.app.driver

        async def fails(node_id):
            await until(lambda: driver.clients[0].connection.software.value)
            raise OSError

        driver.endpoint = fails
        reader, writer = await asyncio.open_connection(*sidecar.nodes[1])
        writer.write(request(ApiKey.API_VERSIONS, 3, {"client_software_name": software}))
        (ended,) = await asyncio.gather(reader.read(), return_exceptions=True)
        writer.close()
        assert isinstance(ended, ConnectionResetError) == is_reset


@pytest.mark.skipif(sys.platform != "linux", reason="elsewhere the port accepts")
@pytest.mark.parametrize("then", ["accepts", "refuses"])
async def test_a_port_drops_connections_while_the_host_of_its_broker_does(monkeypatch, no_more_probes, then):
    """kafkajs with `acks=0` writes records as soon as it is connected."""
    monkeypatch.setattr(reachability, "CHECK_TIMEOUT_S", 0.05)
    tries, is_back = reachability._try, asyncio.Event()

    async def unanswered(address):
        await is_back.wait()
        return await tries(address)

    async with FakeCluster(2) as cluster, serving(str(cluster.brokers[1].address)) as sidecar:
        driver = sidecar.app.driver
        await until(lambda: driver.core.cluster.live == [1, 2])
        monkeypatch.setattr(reachability, "_try", unanswered)
        await cluster.brokers[2].stop()
        await until(lambda: driver.core.cluster.live == [1])
        port = driver.listeners[0]._open_ports[2]
        await until(
            lambda: driver.reachability.connection_ended(2, bool, was_open=False) or port.state.value == "drops"
        )
        with pytest.raises(TimeoutError):
            socket.create_connection(sidecar.nodes[2], 0.05)
        assert not refuses(sidecar.bootstrap)
        if then == "accepts":
            await cluster.brokers[2].start()
        is_back.set()
        await until(lambda: port.state.value == then)
        assert [refuses(sidecar.nodes[2]) for _ in range(3)] == 3 * [then == "refuses"]
