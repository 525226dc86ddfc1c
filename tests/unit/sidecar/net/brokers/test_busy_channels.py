"""No routed read queues behind another client's, with default settings but for the write barrier."""

import errno

import pytest

from tests.support.simulated_time import elapsed_s, in_simulated_time
from tests.unit.sidecar.net.brokers.network import SILENCE, delay, wait
from tests.unit.sidecar.net.brokers.routed_reads import LARGE_S, idle_until, open_channels, with_large_reads
from tests.unit.sidecar.net.messages import request
from tests.unit.sidecar.net.simulated_sidecar import METADATA, about
from tidegate.codec.api_keys import ApiKey

LARGE = request(ApiKey.DESCRIBE_CONFIGS, 4, 7, {"resources": [{"resource_type": 2}]}, about="reader")


async def seconds_of(client, read=METADATA):
    began_s = elapsed_s()
    assert await client.ask(read) is not None
    return elapsed_s() - began_s


@pytest.mark.parametrize("user", [None, "bob"])
@in_simulated_time
async def test_small_read_passes_a_large_one(network, user):
    async with with_large_reads(network, user) as (sidecar, connect):
        monitor, application = await connect(), await connect()
        await monitor.send(LARGE)
        await wait(0.03)
        assert await seconds_of(application) < 0.02
        assert sidecar.reads(1)[-1].principal == user
        assert not sidecar.reads(2)


@in_simulated_time
async def test_small_read_passes_an_abandoned_one(network):
    async with with_large_reads(network) as (_, connect):
        monitor, application = await connect(), await connect()
        await monitor.send(LARGE)
        await wait(0.03)
        monitor.accepted().transport.abort()
        await wait(0.03)
        assert await seconds_of(application) < 0.02


@in_simulated_time
async def test_own_reads_stay_in_order(network):
    async with with_large_reads(network) as (_, connect):
        client = await connect()
        await client.send(LARGE + METADATA)
        await wait(LARGE_S + 0.1)
        assert len(client.responses) == 3
        assert len(open_channels(network)) == 1


@in_simulated_time
async def test_four_channels_at_most(network):
    async with with_large_reads(network) as (_, connect):
        clients = [await connect() for _ in range(12)]
        for client in clients:
            await client.send(LARGE + LARGE)
            await wait(0.4)
        await wait(20)
        assert [len(client.responses) for client in clients] == [3] * 12
        assert len(open_channels(network)) == 4


@in_simulated_time
async def test_full_pool_avoids_the_silent_channel(network):
    async with with_large_reads(network) as (sidecar, connect):
        clients = [await connect() for _ in range(6)]
        for client in clients[:4]:
            await client.send(LARGE + LARGE)
            await wait(0.4)
        await wait(2)
        delay(sidecar.brokers[1], ApiKey.METADATA, 0.005)
        await clients[0].send(LARGE)
        await wait(0.03)
        for client in clients[1:5]:
            await client.send(METADATA)
        assert await seconds_of(clients[5]) < 0.02


@in_simulated_time
async def test_extra_channels_close_when_idle(network):
    async with with_large_reads(network) as (_, connect):
        monitor, application = await connect(), await connect()
        for time_s in (10, 70, 130):
            await idle_until(time_s)
            await monitor.send(LARGE)
            await application.ask(METADATA)
            await wait(1)
        assert len([wire for wire in network.wires if b"reader" in wire.written]) == 2
        for time_s in (300, 440):
            await idle_until(time_s)
            await application.ask(METADATA)
        assert len(open_channels(network)) == 1


@pytest.mark.parametrize(
    ("fault", "trials"),
    [(OSError(errno.ECONNREFUSED, "Connection refused"), 4), (SILENCE, 1)],
    ids=["refused", "hangs"],
)
@in_simulated_time
async def test_broker_accepts_no_more_connections(network, fault, trials):
    async with with_large_reads(network) as (sidecar, connect):
        monitor, application = await connect(), await connect()
        address = tuple(sidecar.brokers[1].address)
        network.faults[address] = fault
        network.dialled.clear()
        for _ in range(15):
            await monitor.send(LARGE)
            assert await seconds_of(application) == about(LARGE_S - 0.01, 0.03)
        assert [to for _, to in network.dialled].count(address) == 1 + trials
        assert not sidecar.counters.probe_failures
        assert not sidecar.close_causes
