"""A stop just after a client was accepted; under uvloop, which ends a cancelled connection without telling anybody."""

import asyncio
import socket

import pytest
import uvloop

from tests.support.fake_broker import FakeCluster
from tests.support.sidecar_app import occupied, running, settings
from tests.support.waiting import PATIENCE_S
from tests.unit.sidecar.net.simulated_sidecar import VERSIONS
from tidegate.sidecar.app import StartError


def waiting_client(sidecar):
    client = socket.create_connection(sidecar.bootstrap, PATIENCE_S)
    client.sendall(VERSIONS)
    return client


def assert_clean_end(sidecar):
    counters = sidecar.app.driver.counters
    assert (counters.internal_errors, counters.client_connections) == (0, 0)


@pytest.mark.ci
def test_taken_node_port():
    async def run():
        async with FakeCluster(3) as cluster:
            config = settings(cluster.brokers[1].address)
            with occupied(config.listeners[0].node_ports.first):
                async with running(config) as sidecar:
                    await asyncio.sleep(0)
                    with waiting_client(sidecar), pytest.raises(StartError, match="the port of broker 1"):
                        await sidecar.task
        assert_clean_end(sidecar)

    uvloop.run(run())


@pytest.mark.ci
@pytest.mark.parametrize("turns", range(5))
def test_signal(turns):
    async def run():
        async with FakeCluster(1) as cluster, running(settings(cluster.brokers[1].address)) as sidecar:
            await sidecar.ready()
            with waiting_client(sidecar):
                # With each turn of the loop, the client comes one step further.
                for _ in range(turns):
                    await asyncio.sleep(0)
                await sidecar.end()
        assert_clean_end(sidecar)

    uvloop.run(run())
