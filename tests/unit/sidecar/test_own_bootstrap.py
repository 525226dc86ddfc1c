"""A sidecar never uses one of its own ports as a bootstrap server."""

import asyncio

import pytest

from tests.support.fake_broker import FakeCluster
from tests.support.sidecar_app import running, settings
from tests.support.waiting import PATIENCE_S, until
from tidegate.config.sidecar import Cluster
from tidegate.sidecar.app import StartError
from tidegate.sidecar.reloading import SecurityFiles

REFUSAL = "the address leads to a port of this sidecar; give the address of a Kafka broker in cluster.bootstrap_servers"


def with_cluster(config, *servers, **keys):
    return config.model_copy(update={"cluster": Cluster.model_validate({"bootstrap_servers": servers, **keys})})


async def refusal_of(config):
    async with running(config) as sidecar:
        with pytest.raises(StartError) as caught:
            await asyncio.wait_for(asyncio.shield(sidecar.task), PATIENCE_S)
    return str(caught.value)


@pytest.mark.parametrize("host", ["127.0.0.1", "localhost"])
@pytest.mark.parametrize("port", ["bootstrap", "admin"])
async def test_own_port_is_refused_at_the_start(host, port):
    config = settings("127.0.0.1:1")
    server = f"{host}:{(config.admin if port == 'admin' else config.listeners[0]).bind.port}"
    assert (await refusal_of(with_cluster(config, server))).startswith(f"bootstrap server {server}: {REFUSAL}")


async def test_own_port_is_refused_beside_a_broker():
    async with FakeCluster() as cluster:
        config = settings("127.0.0.1:1")
        servers = str(cluster.brokers[1].address), str(config.listeners[0].bind)
        assert REFUSAL in await refusal_of(with_cluster(config, *servers))


async def test_address_that_is_mapped_to_an_own_port_is_refused():
    config = settings("127.0.0.1:1")
    own = config.listeners[0].bind
    refusal = await refusal_of(with_cluster(config, "kafka.test:9092", address_map=[f"kafka.test:9092={own}"]))
    assert refusal.startswith(f"bootstrap server kafka.test:9092: mapped to {own}: {REFUSAL}")


async def test_own_port_that_is_mapped_to_a_broker_works():
    async with FakeCluster() as cluster:
        config = settings("127.0.0.1:1")
        own = str(config.listeners[0].bind)
        async with running(with_cluster(config, own, address_map=[f"{own}={cluster.brokers[1].address}"])) as sidecar:
            assert "ready" in await sidecar.ready()


async def test_unused_port_of_the_range_for_brokers_works():
    config = settings("127.0.0.1:1")
    async with FakeCluster() as cluster:
        broker = cluster.brokers[1]
        await broker.stop()
        broker.address = broker.address._replace(port=config.listeners[0].node_ports.last)
        await broker.start()
        async with running(with_cluster(config, str(broker.address))) as sidecar:
            assert "ready" in await sidecar.ready()


@pytest.mark.logs("a port of this sidecar")
async def test_own_port_is_not_used_after_a_reload(caplog):
    async with FakeCluster() as cluster, running(settings(cluster.brokers[1].address)) as sidecar:
        await sidecar.ready()
        app = sidecar.app
        config = with_cluster(sidecar.config, str(sidecar.bootstrap))
        app.reconfigure(config, SecurityFiles(config, config))
        await app.reload()
        await until(lambda: f"bootstrap server {sidecar.bootstrap} is not used: {REFUSAL}" in caplog.text)
        assert (app.readiness().ready, app.driver.counters.opened["client"]) == (True, 0)
