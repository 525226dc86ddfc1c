"""Which broker a client of the bootstrap port gets, and how soon."""

import asyncio
from collections import Counter
from functools import partial

import pytest

from tests.support.simulated_time import elapsed_s, in_simulated_time
from tests.unit.sidecar.net.brokers.network import SILENCE, delay, ignore, wait
from tests.unit.sidecar.net.simulated_sidecar import FEW_PROBES, METADATA, simulated
from tidegate.codec.api_keys import ApiKey

PACES = [{}, {"idle_interval_ms": 1000}]


async def admitted(sidecar, poll_s=0.001):
    """Returns the seconds that a client spends in the port's queue."""
    since_s = elapsed_s()
    while sidecar.app.driver.bootstrap_must_wait():
        await wait(poll_s)
        assert elapsed_s() < since_s + 15
    return elapsed_s() - since_s


async def start_client(sidecar, *, handshake_s=0):
    """Returns the broker of a new client that leaves again, and the client's seconds in the queue."""
    waited_s = await admitted(sidecar)
    await wait(handshake_s)
    client = await sidecar.connect(None, first=None)
    node_id = client.accepted().connection.node_id
    client.close()
    return node_id, waited_s


async def brokers_of(sidecar, count, *, pause_s=0.2, **client):
    found = []
    for _ in range(count):
        found.append((await start_client(sidecar, **client))[0])
        await wait(pause_s)
    return found


def hang(network, broker):
    ignore(broker, ApiKey.API_VERSIONS)
    network.faults[broker.address] = SILENCE


def keep_writing(sidecar, seen_by):
    sidecar.cluster.commit(seen_by=seen_by)
    asyncio.get_running_loop().call_later(0.5, keep_writing, sidecar, seen_by)


def probe_count(sidecar):
    return sum(len(broker.asked_for(ApiKey.API_VERSIONS)) for broker in sidecar.brokers.values())


@in_simulated_time
async def test_brokers_take_turns_whatever_their_load(network):
    async with simulated(network, broker_count=3) as sidecar:
        for node_id in (2, 2, 3, 3):
            await sidecar.connect(node_id)
        assert await brokers_of(sidecar, 6) == [1, 2, 3, 1, 2, 3]


@in_simulated_time
async def test_skips_fenced_broker(network):
    async with simulated(network, broker_count=3) as sidecar:
        sidecar.cluster.fenced = {1}
        await wait(400)
        assert 1 in sidecar.app.driver.core.cluster.live
        assert await brokers_of(sidecar, 4) == [2, 3, 2, 3]


@in_simulated_time
async def test_skips_stuck_broker(network):
    async with simulated(network, broker_count=3) as sidecar:
        keep_writing(sidecar, (2, 3))
        await wait(70)
        assert await brokers_of(sidecar, 4) == [2, 3, 2, 3]


@in_simulated_time
async def test_skips_stuck_broker_without_a_head(network):
    async with simulated(network, broker_count=3) as sidecar:
        await wait(3)
        keep_writing(sidecar, (2, 3))
        for broker in sidecar.brokers.values():
            ignore(broker, ApiKey.DESCRIBE_QUORUM)
        found = await brokers_of(sidecar, 12, pause_s=0.4)
        assert 1 not in found[6:]


@in_simulated_time
async def test_skips_given_up_broker(network):
    consistency = {"wait_timeout_ms": 400}
    async with simulated(network, consistency=consistency) as sidecar:
        await sidecar.create_topic()
        assert 2 in sidecar.app.driver.core.gate.given_up
        assert await brokers_of(sidecar, 2, pause_s=0.06) == [1, 1]


@in_simulated_time
async def test_waits_for_healthy_broker_beside_quicker_fenced_one(network):
    async with simulated(network) as sidecar:
        sidecar.cluster.fenced = {1}
        delay(sidecar.brokers[2], ApiKey.API_VERSIONS, 0.3)
        await wait(400)
        assert await brokers_of(sidecar, 3, pause_s=7) == [2, 2, 2]


@in_simulated_time
async def test_sick_broker_is_better_than_none(network):
    async with simulated(network) as sidecar:
        sidecar.cluster.fenced = {1}
        await wait(400)
        hang(network, sidecar.brokers[2])
        assert await brokers_of(sidecar, 2) == [1, 1]


@pytest.mark.parametrize("probe", PACES, ids=str)
@pytest.mark.parametrize("since_s", [0.06, 0.9, 20.5])
@in_simulated_time
async def test_skips_broker_that_has_just_hung(network, probe, since_s):
    async with simulated(network, broker_count=3, cluster={"probe": probe}) as sidecar:
        await wait(since_s)
        hang(network, sidecar.brokers[1])
        node_id, waited_s = await start_client(sidecar)
        assert node_id == 2
        assert waited_s < 0.11
        later = [await start_client(sidecar) for _ in range(3)]
        assert [node_id for node_id, _ in later] == [3, 2, 3]
        assert max(waited_s for _, waited_s in later) < 0.01


@pytest.mark.parametrize("fenced", [set(), {2}], ids=["healthy", "fenced"])
@in_simulated_time
async def test_later_arrival_keeps_hung_broker_skipped(network, fenced):
    async with simulated(network, broker_count=3) as sidecar:
        sidecar.cluster.fenced = fenced
        for broker in sidecar.brokers.values():
            delay(broker, ApiKey.API_VERSIONS, 0.04)
        await wait(400)
        hang(network, sidecar.brokers[1])
        await admitted(sidecar)
        # The next client arrives during the admitted client's TLS handshake.
        await wait(0.15)
        assert sidecar.app.driver.bootstrap_must_wait()
        client = await sidecar.connect(None, first=None)
        assert client.accepted().connection.node_id == (3 if fenced else 2)


@in_simulated_time
async def test_passes_many_silent_brokers_quickly(network):
    async with simulated(network, broker_count=30) as sidecar:
        await wait(3)
        for node_id in range(1, 30):
            hang(network, sidecar.brokers[node_id])
        node_id, waited_s = await start_client(sidecar)
        assert node_id == 30
        assert waited_s < 0.45


@in_simulated_time
async def test_wait_is_bounded_if_all_hang(network):
    async with simulated(network, broker_count=3) as sidecar:
        await wait(3)
        for broker in sidecar.brokers.values():
            hang(network, broker)
        assert await admitted(sidecar, poll_s=0.01) < 10.11
        assert await admitted(sidecar) == pytest.approx(0, abs=1e-6)


@pytest.mark.parametrize("still_hung", [1, 2, 3])
@in_simulated_time
async def test_waits_for_first_broker_that_returns(network, still_hung):
    async with simulated(network, broker_count=3) as sidecar:
        await wait(3)
        returned = asyncio.Event()

        async def suspended(respond, node_id, request):
            await (asyncio.Event() if node_id == still_hung else returned).wait()
            return respond(request)

        for node_id, broker in sidecar.brokers.items():
            broker.handlers[ApiKey.API_VERSIONS] = partial(suspended, broker.handlers[ApiKey.API_VERSIONS], node_id)
        asyncio.get_running_loop().call_later(2.5, returned.set)
        node_id, waited_s = await start_client(sidecar)
        assert node_id != still_hung
        assert 2.5 <= waited_s < 2.61


@pytest.mark.parametrize("response_s", [0.03, 0.08, 0.3, 0.9])
@pytest.mark.parametrize("pause_s", [0.01, 0.2, 3])
@in_simulated_time
async def test_slow_broker_gets_clients_and_delays_none(network, response_s, pause_s):
    async with simulated(network) as sidecar:
        delay(sidecar.brokers[2], ApiKey.API_VERSIONS, response_s)
        await wait(60)
        await brokers_of(sidecar, 3, pause_s=1)
        counts = Counter()
        for _ in range(12):
            node_id, waited_s = await start_client(sidecar)
            counts[node_id] += 1
            assert waited_s < 0.11
            await wait(pause_s)
        assert min(counts[1], counts[2]) >= 3


@pytest.mark.parametrize("response_s", [0.08, 0.3, 2])
@in_simulated_time
async def test_slow_cluster_admits_clients(network, response_s):
    async with simulated(network) as sidecar:
        for broker in sidecar.brokers.values():
            delay(broker, ApiKey.API_VERSIONS, response_s)
        await wait(90)
        waits_s = [await admitted(sidecar) for _ in range(50)]
        assert sum(waits_s) < min(response_s, 1) + 0.01


@in_simulated_time
async def test_busy_event_loop_admits_clients(network):
    async with simulated(network) as sidecar:
        await wait(3)
        assert await admitted(sidecar, poll_s=0.3) < 0.31


@in_simulated_time
async def test_long_handshake_keeps_the_choice(network):
    async with simulated(network, broker_count=3) as sidecar:
        await wait(3)
        hang(network, sidecar.brokers[1])
        assert await brokers_of(sidecar, 2, handshake_s=0.2, pause_s=0) == [2, 3]


@in_simulated_time
async def test_one_probe_for_each_client(network):
    async with simulated(network, broker_count=3) as sidecar:
        await wait(3)
        before = probe_count(sidecar)
        await brokers_of(sidecar, 6)
        assert probe_count(sidecar) - before == 6


@in_simulated_time
async def test_only_broker_is_not_awaited(network):
    async with simulated(network, broker_count=1) as sidecar:
        await wait(3)
        assert await admitted(sidecar) == pytest.approx(0, abs=1e-6)


@in_simulated_time
async def test_retry_leaves_broker_that_has_just_got_stuck(network):
    async with simulated(network, cluster={"probe": FEW_PROBES}) as sidecar:
        keep_writing(sidecar, (2,))
        for node_id in (2, 2):
            await (await sidecar.connect(node_id)).ask(METADATA)
        assert 2 in await brokers_of(sidecar, 2, pause_s=0)


@pytest.mark.parametrize(("response_s", "expected"), [(0.03, {1, 2, 3}), (0.08, {1, 2}), (0.15, {1, 2})])
@in_simulated_time
async def test_far_broker_gets_no_clients(network, response_s, expected):
    async with simulated(network, broker_count=3) as sidecar:
        delay(sidecar.brokers[3], ApiKey.API_VERSIONS, response_s)
        await wait(60)
        assert set(await brokers_of(sidecar, 24)) == expected


@pytest.mark.parametrize("fault", ["fenced", "hung"])
@in_simulated_time
async def test_far_broker_takes_turns_with_last_near_one(network, fault):
    async with simulated(network, broker_count=3) as sidecar:
        delay(sidecar.brokers[3], ApiKey.API_VERSIONS, 0.15)
        if fault == "fenced":
            sidecar.cluster.fenced = {1}
        await wait(400)
        if fault == "hung":
            hang(network, sidecar.brokers[1])
        assert set(await brokers_of(sidecar, 3)) == {2, 3}


@in_simulated_time
async def test_far_broker_serves_when_near_ones_hang(network):
    async with simulated(network, broker_count=3) as sidecar:
        delay(sidecar.brokers[3], ApiKey.API_VERSIONS, 0.15)
        await wait(60)
        for node_id in (1, 2):
            hang(network, sidecar.brokers[node_id])
        # An idle probe comes at a random moment, and its response would vouch for a broker that has just hung.
        await wait(0.06)
        node_id, waited_s = await start_client(sidecar)
        assert node_id == 3
        assert waited_s < 0.26
