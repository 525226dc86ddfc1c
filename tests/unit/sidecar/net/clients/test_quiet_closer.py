"""An upgrade holds a client's requests, and the client leaves: only a metadata write that has timed out is dropped."""

import asyncio
import contextlib

import pytest

from tests.support.simulated_time import elapsed_s, in_simulated_time, sleep_until
from tests.unit.sidecar.net.brokers.network import logged, wait
from tests.unit.sidecar.net.clients.slow_broker import answer_in_turn, assert_had
from tests.unit.sidecar.net.messages import request
from tests.unit.sidecar.net.simulated_sidecar import (
    ACKS_ONE,
    CREATE,
    FEW_PROBES,
    LIST_OFFSETS,
    NO_BARRIER,
    PEER,
    about,
    simulated,
)
from tidegate.codec.api_keys import ApiKey
from tidegate.codec.frames import frame

COMMIT = request(ApiKey.OFFSET_COMMIT, 8, 20, None)
DELETE = request(ApiKey.DELETE_TOPICS, 5, 21, {"topic_names": ["old"], "timeout_ms": 600_000})
DROP = "WARNING", f"connection from {PEER} has ended, so its waiting DeleteTopics request is not forwarded"


@contextlib.asynccontextmanager
async def held_job(network):
    """Yields at 16 s. Two jobs have made long changes; the upgrade holds both from 9 s on, while the second hangs."""
    async with simulated(network, consistency=NO_BARRIER, cluster={"probe": FEW_PROBES}) as sidecar:
        job = await sidecar.connect(1)
        other = await sidecar.connect(2)
        times_s = {1: iter((9, 6)), 2: iter((9, 999))}
        for node_id, broker in sidecar.brokers.items():
            broker.handlers[ApiKey.CREATE_TOPICS] = lambda _, at=node_id: asyncio.sleep(next(times_s[at]), {})
        await job.send(CREATE * 2)
        await other.send(CREATE * 2)
        upgrade = sidecar.app.hand_over()
        await sleep_until(16)
        try:
            yield sidecar, job
        finally:
            upgrade.cancel()


@contextlib.asynccontextmanager
async def paused(network):
    """Yields at 1 s. The pause holds the client, which awaits a response, until 3 s."""
    async with simulated(network, consistency=NO_BARRIER) as sidecar:
        client = await sidecar.waiting_client(LIST_OFFSETS, 2.9)
        upgrade = sidecar.app.hand_over()
        await sleep_until(1)
        yield sidecar, client
        await upgrade


async def leave(sidecar, client, data, after_s):
    """The client sends requests, which are held, and leaves. Returns the APIs that then reach the broker."""
    broker = sidecar.brokers[1]
    broker.handlers[ApiKey.DELETE_TOPICS] = lambda asked: {}
    broker.handlers[ApiKey.OFFSET_COMMIT] = lambda asked: asked.send(frame(asked.payload[4:8] + bytes(8)))
    written = client.upstream.written
    before = len(broker.asked)
    await client.send(data)
    await wait(after_s)
    assert client.upstream.written == written
    client.close()
    await wait(20)
    changes = ApiKey.DELETE_TOPICS, ApiKey.PRODUCE, ApiKey.OFFSET_COMMIT
    return [asked.api_key for asked in broker.asked[before:] if asked.api_key in changes]


in_each_hold = pytest.mark.parametrize("hold", [held_job, paused])


@in_each_hold
@pytest.mark.logs("request is not forwarded")
@in_simulated_time
async def test_timed_out_write_is_dropped(network, caplog, hold):
    async with hold(network) as (sidecar, client):
        assert await leave(sidecar, client, DELETE, 1.1) == []
    assert logged(caplog).count(DROP) == 1


@in_each_hold
@pytest.mark.parametrize("after_s", [0, 0.9])
@in_simulated_time
async def test_quick_exit_is_delivered(network, caplog, hold, after_s):
    async with hold(network) as (sidecar, client):
        assert await leave(sidecar, client, DELETE * 2, after_s) == [ApiKey.DELETE_TOPICS] * 2
    assert DROP not in logged(caplog)


@in_each_hold
@in_simulated_time
async def test_records_and_commits_are_delivered(network, hold):
    async with hold(network) as (sidecar, client):
        delivered = await leave(sidecar, client, ACKS_ONE + DELETE + COMMIT + ACKS_ONE, 1.1)
    assert delivered == [ApiKey.PRODUCE, ApiKey.OFFSET_COMMIT, ApiKey.PRODUCE]


@pytest.mark.parametrize("after_s", [0.5, 2])
@in_simulated_time
async def test_backlog_gets_the_time_it_waited(network, after_s):
    async with held_job(network) as (sidecar, job):
        taken = answer_in_turn(sidecar, job)
        await job.send(ACKS_ONE * 100)
        await wait(after_s)
        assert taken == []
        job.close()
        await wait(12)
        assert_had(taken, after_s)


@in_simulated_time
async def test_patient_job_goes_on_after_15_s(network):
    async with held_job(network) as (sidecar, job):
        sidecar.brokers[1].handlers[ApiKey.DELETE_TOPICS] = lambda asked: {}
        async with asyncio.timeout(60):
            assert await job.ask(DELETE) is not None
        assert elapsed_s() == about(9 + 15)
