"""The sidecar does not choose to close a connection over a change that the broker has not answered."""

import asyncio

import pytest

from tests.support.address import Address
from tests.support.simulated_time import at, elapsed_s, in_simulated_time, sleep_until
from tests.unit.sidecar.net.brokers.network import amend
from tests.unit.sidecar.net.messages import request
from tests.unit.sidecar.net.simulated_sidecar import (
    ACKS_ONE,
    ACKS_ZERO,
    CREATE,
    FETCH,
    FEW_PROBES,
    METADATA,
    NO_BARRIER,
    about,
    simulated,
)
from tidegate.codec.api_keys import ApiKey
from tidegate.codec.frames import frame
from tidegate.codec.headers import peek_request
from tidegate.sidecar.net.clients.hand_over import UpgradeRefused

COMMIT = request(ApiKey.OFFSET_COMMIT, 8, 20, None)
DELETE = request(ApiKey.DELETE_TOPICS, 5, 21, {"topic_names": ["old"], "timeout_ms": 600_000})
CHANGES = {
    "OffsetCommit": COMMIT,
    "DeleteTopics": DELETE,
    "EndTxn": request(ApiKey.END_TXN, 3, 22, None),
    "InitProducerId": request(ApiKey.INIT_PRODUCER_ID, 4, 23, {}),
}
FAILING_READS = {"consistency": {**NO_BARRIER, "wait_timeout_ms": 3000}, "cluster": {"probe": FEW_PROBES}}
"""After `hold_reads`, a read fails in 3 s."""


def answer(sidecar, data, after_s=0.0):
    """Lets broker 1 answer this kind of request; returns the list of those that it has answered."""
    answered = []

    async def respond(asked):
        await asyncio.sleep(after_s)
        answered.append(asked)
        if asked.body is not None:
            return {}
        await asked.send(frame(asked.payload[4:8] + bytes(8)))
        return None

    sidecar.brokers[1].handlers[peek_request(data[4:])[0]] = respond
    return answered


async def waiting(sidecar, data, response_s):
    answer(sidecar, data, response_s)
    client = await sidecar.connect()
    await client.send(data)
    return client


async def readdress(sidecar):
    """Broker 1 is advertised at another address; returns once the sidecar has closed an idle client for that."""
    idle = await sidecar.connect()
    listed = sidecar.cluster.addresses()
    sidecar.cluster.listed = listed | {1: Address("localhost", listed[1].port)}
    await (await sidecar.connect(2)).ask(METADATA)
    await closed(idle)


async def closed(client):
    async with asyncio.timeout(300):
        while client.closed_s is None:  # noqa: ASYNC110 - in simulated time
            await asyncio.sleep(0.05)
    return client.closed_s


@pytest.mark.parametrize("name", CHANGES)
@in_simulated_time
async def test_upgrade_waits(network, caplog, name):
    async with simulated(network, consistency=NO_BARRIER) as sidecar:
        idle = await sidecar.connect(2)
        client = await waiting(sidecar, CHANGES[name], 25)
        await sidecar.app.hand_over()
        await sidecar.running
        assert len(client.responses) == 2
        assert idle.closed_s == about(25.1)
    assert f"keeps serving: broker 1 is slow to answer {name}" in caplog.text


@in_simulated_time
async def test_upgrade_is_refused(network):
    async with simulated(network) as sidecar:
        client = await waiting(sidecar, COMMIT, 999)
        with pytest.raises(UpgradeRefused, match=r"^after 120 s, broker 1 is slow to answer OffsetCommit$"):
            await sidecar.app.hand_over()
        assert client.closed_s is None


@pytest.mark.parametrize("kind", ["running", "new", "acks=0"])
@pytest.mark.parametrize("data", [COMMIT, DELETE], ids=["commit", "admin"])
@in_simulated_time
async def test_stall_begins_in_pause(network, data, kind):
    """New clients and those with `acks=0` are drained, and a drain ends after 60 s."""
    async with simulated(network, consistency=NO_BARRIER) as sidecar:
        answered = answer(sidecar, data, 90)
        client = await sidecar.connect()
        if kind != "new":
            await client.send(METADATA + ACKS_ZERO * (kind == "acks=0"))
        await sleep_until(1)
        before = len(client.responses)
        at(1.05, client.transport.write, data)
        await sidecar.app.hand_over()
        await sidecar.running
        assert len(client.responses) - before == len(answered) == 1


@pytest.mark.parametrize("name", CHANGES)
@in_simulated_time
async def test_busy_client_prevents_no_upgrade(network, caplog, name):
    async def work():
        await client.send(CHANGES[name])
        while client.closed_s is None:
            client.transport.write(CHANGES[name])
            await asyncio.sleep(0.025)

    async with simulated(network, consistency=NO_BARRIER) as sidecar:
        answered = answer(sidecar, CHANGES[name], 0.025)
        client = await sidecar.connect()
        working = asyncio.create_task(work())
        await sleep_until(1)
        await sidecar.app.hand_over()
        assert elapsed_s() < 2.5
        await sidecar.running
        await working
        assert len(client.responses) - 1 == len(answered) > 30
    assert "postponed" not in caplog.text


@in_simulated_time
async def test_rebalance_postpones_nothing(network, caplog):
    async with simulated(network) as sidecar:
        await waiting(sidecar, request(ApiKey.JOIN_GROUP, 5, 24, None), 99)
        await sidecar.app.hand_over()
        assert elapsed_s() < 6
    assert "postponed" not in caplog.text


@pytest.mark.parametrize("data", [*CHANGES.values(), ACKS_ONE], ids=[*CHANGES, "Produce"])
@in_simulated_time
async def test_new_address_waits(network, data):
    async with simulated(network, consistency=NO_BARRIER) as sidecar:
        client = await waiting(sidecar, data, 25)
        await readdress(sidecar)
        await client.send(data)
        assert await closed(client) == about(25.1, 0.06)
        assert len(client.responses) == 2
        assert len(sidecar.brokers[1].asked_for(peek_request(data[4:])[0])) == 1
        assert sidecar.close_causes == {"broker_left": 2}


@in_simulated_time
async def test_wait_ends_after_120_s(network):
    async with simulated(network) as sidecar:
        client = await waiting(sidecar, COMMIT, 999)
        await readdress(sidecar)
        began_s = elapsed_s()
        assert await closed(client) == pytest.approx(began_s + 120, abs=0.5)


@in_simulated_time
async def test_wait_ends_when_client_leaves(network):
    async with simulated(network) as sidecar:
        client = await waiting(sidecar, COMMIT, 999)
        await readdress(sidecar)
        await sleep_until(30)
        assert sidecar.close_causes == {"broker_left": 1}
        client.close()
        await sleep_until(31)
        assert sidecar.close_causes == {"broker_left": 2}


@in_simulated_time
async def test_wait_ends_when_broker_closes(network):
    async with simulated(network) as sidecar:
        client = await waiting(sidecar, COMMIT, 999)
        await readdress(sidecar)
        await sleep_until(30)
        await sidecar.brokers[1].stop()
        assert await closed(client) == about(30)


@in_simulated_time
async def test_acks_zero_survives_wait(network):
    async with simulated(network) as sidecar:
        client = await waiting(sidecar, COMMIT, 25)
        await readdress(sidecar)
        await client.send(ACKS_ZERO * 3)
        await sleep_until(30)
        assert len(client.responses) == 2
        assert sidecar.produced() == 3


@in_simulated_time
async def test_shutdown_keeps_its_deadline(network):
    async with simulated(network, limits={"drain_timeout_ms": 0}) as sidecar:
        client = await waiting(sidecar, COMMIT, 999)
        sidecar.app.stop()
        assert await closed(client) == about(5)


@in_simulated_time
async def test_other_cluster_closes_at_once(network):
    async with simulated(network) as sidecar:
        idle = await sidecar.connect()
        client = await waiting(sidecar, COMMIT, 999)
        sidecar.cluster.cluster_id = "another"
        assert await closed(client) == pytest.approx(await closed(idle))


@pytest.mark.parametrize(
    ("data", "responses"), [(COMMIT + METADATA, 2), (METADATA + COMMIT, 1)], ids=["ahead", "behind"]
)
@in_simulated_time
async def test_failed_read_waits(network, data, responses):
    async with simulated(network, **FAILING_READS) as sidecar:
        await sidecar.hold_reads()
        answer(sidecar, COMMIT, 25)
        client = await sidecar.connect()
        await client.send(data + METADATA + DELETE)
        await sleep_until(10)
        assert not any(sidecar.app.driver.held_by_listener().values())
        sidecar.catch_up()
        assert await closed(client) == about(25.4)
        assert len(client.responses) == responses
        assert sidecar.reads(1) == sidecar.reads(2) == sidecar.brokers[1].asked_for(ApiKey.DELETE_TOPICS) == []
        assert sidecar.close_causes["wait_timeout"] == 1


@in_simulated_time
async def test_write_behind_failed_read_is_not_sent(network):
    """The response ahead arrives while the read is failing, and would let the queue move on."""
    ahead = request(ApiKey.DESCRIBE_QUORUM, 0, 25, {})
    async with simulated(network, **FAILING_READS) as sidecar:
        await sidecar.hold_reads()
        client = await sidecar.connect()
        client.upstream.stall()
        await client.send(ahead + METADATA + CREATE)
        at(3.2, client.upstream.transmit)
        await closed(client)
        client.upstream.transmit()
        await sleep_until(5)
        assert len(client.responses) == 2
        assert len(sidecar.brokers[1].asked_for(ApiKey.CREATE_TOPICS)) == 1


@in_simulated_time
async def test_acks_zero_passes_queued_write(network):
    async with simulated(network, **FAILING_READS) as sidecar:
        await sidecar.hold_reads()
        answer(sidecar, DELETE)
        client = await waiting(sidecar, COMMIT, 25)
        await client.send(METADATA + DELETE + ACKS_ZERO)
        await sleep_until(35)
        assert sidecar.produced() == 1


@in_simulated_time
async def test_large_response_hides_no_answer(network):
    consistency = FAILING_READS["consistency"] | {"stall_limit_ms": None}
    async with simulated(network, **FAILING_READS | {"consistency": consistency}) as sidecar:
        await sidecar.hold_reads()
        amend(sidecar.brokers[1], ApiKey.FETCH, responses=[{"partitions": [{"records": bytes(1 << 20)}]}])
        answer(sidecar, COMMIT, 25)
        client = await sidecar.connect()
        await client.send(METADATA + FETCH + COMMIT)
        assert await closed(client) == about(25.4)


@in_simulated_time
async def test_full_purgatory_waits(network):
    consistency = {**NO_BARRIER, "wait_timeout_ms": 300_000}
    async with simulated(
        network, **FAILING_READS | {"consistency": consistency}, limits={"held_requests": 1}
    ) as sidecar:
        await sidecar.hold_reads()
        await (await sidecar.connect()).send(METADATA)
        client = await waiting(sidecar, COMMIT, 25)
        await client.send(METADATA + COMMIT)
        assert await closed(client) == about(25.4)
        assert len(client.responses) == 2
        assert len(sidecar.brokers[1].asked_for(ApiKey.OFFSET_COMMIT)) == 1
        assert sidecar.close_causes["too_many_held"] == 1


@in_simulated_time
async def test_postponed_close_keeps_barrier(network):
    async with simulated(network) as sidecar:
        client = await sidecar.waiting_client(CREATE, 10)
        await readdress(sidecar)
        at(12, sidecar.catch_up)
        await sleep_until(11.9)
        assert len(client.responses) == 1
        await closed(client)
        assert len(client.responses) == 2


async def job(client, data):
    """Sends each request as soon as the last has its response."""
    while await client.ask(data) is not None:
        pass


@pytest.mark.parametrize("response_s", [3.5, 10])
@in_simulated_time
async def test_long_jobs_prevent_no_upgrade(network, response_s):
    async with simulated(network, consistency=NO_BARRIER) as sidecar, asyncio.TaskGroup() as jobs:
        answer(sidecar, DELETE, response_s)
        answer(sidecar, ACKS_ONE, 0.05)
        clients = [await sidecar.connect() for _ in range(3)]
        for client in clients:
            jobs.create_task(job(client, DELETE))
            await asyncio.sleep(1)
        jobs.create_task(job(await sidecar.connect(), ACKS_ONE))
        await sidecar.app.hand_over()
        assert elapsed_s() < 3 * response_s + 5
        await sidecar.running
        responses = sum(len(client.responses) - 1 for client in clients)
        assert responses == len(sidecar.brokers[1].asked_for(ApiKey.DELETE_TOPICS))


@in_simulated_time
async def test_job_is_not_held_beside_a_stall(network):
    async with simulated(network, consistency=NO_BARRIER) as sidecar:
        answered = answer(sidecar, DELETE, 7)
        await waiting(sidecar, COMMIT, 999)
        working = asyncio.create_task(job(await sidecar.connect(), DELETE))
        with pytest.raises(UpgradeRefused, match="OffsetCommit"):
            await sidecar.app.hand_over()
        assert len(answered) == 120 // 7
        working.cancel()
