"""A client's broker closes while the sidecar holds a request, which would long have returned without the sidecar."""

import asyncio
import contextlib

import pytest

from tests.support.simulated_time import elapsed_s, in_simulated_time
from tests.unit.sidecar.net.brokers.network import ignore, wait
from tests.unit.sidecar.net.late_leader import LIST_TOPICS, LateLeader
from tests.unit.sidecar.net.messages import request
from tests.unit.sidecar.net.simulated_sidecar import ACKS_ONE, ACKS_ZERO, METADATA, NO_BARRIER, about, simulated
from tidegate.codec.api_keys import ApiKey

with_records = pytest.mark.parametrize("records", [ACKS_ONE, ACKS_ZERO], ids=["acks=1", "acks=0"])
listed_or_not = pytest.mark.parametrize("is_listed", [True, False], ids=["listed", "unlisted"])


async def stop_own_broker(sidecar, *, is_listed=True):
    if not is_listed:
        sidecar.cluster.listed = {2: sidecar.brokers[2].address}
    await sidecar.brokers[1].stop()
    await wait(1.5)


@contextlib.asynccontextmanager
async def held_response(network, records=b""):
    """Yields a sidecar, a client of broker 1 whose Metadata response has arrived, and the leader that it waits for."""
    async with simulated(network, consistency={"stall_limit_ms": None} if records else {}) as sidecar:
        leader = LateLeader(sidecar)
        sidecar.cluster.commit(seen_by=(1,))
        client = await sidecar.connect(1)
        await client.send(records)
        client.responses.clear()
        await client.send(LIST_TOPICS)
        await wait(0.05)
        assert sidecar.reads(1)
        assert not client.responses
        yield sidecar, client, leader


@contextlib.asynccontextmanager
async def held_read(network, records=b"", broker_count=2):
    """Yields a sidecar, and a client of broker 1 whose read no broker can answer until `catch_up`."""
    consistency = NO_BARRIER | ({"stall_limit_ms": None} if records else {})
    async with simulated(network, broker_count=broker_count, consistency=consistency) as sidecar:
        await sidecar.hold_reads()
        client = await sidecar.connect(1)
        await client.send(records)
        client.responses.clear()
        await client.send(METADATA)
        yield sidecar, client


@with_records
@in_simulated_time
async def test_producer_gets_response_at_once(network, records):
    async with held_response(network, records) as (sidecar, client, _):
        await stop_own_broker(sidecar)
        assert len(client.responses) == 1
        assert client.closed_s == about(0)


@listed_or_not
@in_simulated_time
async def test_response_still_waits_for_leader(network, is_listed):
    async with held_response(network) as (sidecar, client, leader):
        await stop_own_broker(sidecar, is_listed=is_listed)
        assert (client.responses, client.closed_s) == ([], None)
        leader.serves = True
        sidecar.catch_up()
        await wait(1)
        assert len(client.responses) == 1
        assert sidecar.close_causes == {"broker_closed": 1}


@listed_or_not
@in_simulated_time
async def test_another_broker_answers_read(network, is_listed):
    async with held_read(network) as (sidecar, client):
        await stop_own_broker(sidecar, is_listed=is_listed)
        assert (client.responses, client.closed_s) == ([], None)
        sidecar.catch_up()
        await wait(1)
        assert len(client.responses) == len(sidecar.reads(2)) == 1
        assert client.closed_s is not None


@pytest.mark.parametrize(("name", "pause_s"), [("kafka-python", 0.1), ("librdkafka", 0)])
@in_simulated_time
async def test_pause_before_close(network, name, pause_s):
    """kafka-python discards a response that it reads together with the close."""
    async with held_read(network) as (sidecar, _):
        client = await sidecar.connect(1, first=request(ApiKey.API_VERSIONS, 3, 1, {"client_software_name": name}))
        response = asyncio.create_task(client.ask(METADATA))
        await wait(0.01)
        await stop_own_broker(sidecar)
        sidecar.catch_up()
        assert await response
        responded_s = elapsed_s()
        await wait(1)
        assert client.closed_s == about(responded_s + pause_s, late_s=0.01)
        assert sidecar.close_causes["broker_closed"] == 2


@in_simulated_time
async def test_timeout_closes_without_error(network):
    """Clients retry after a close, but report an error response."""
    async with held_read(network) as (sidecar, client):
        await stop_own_broker(sidecar)
        await wait(3)
        assert (client.responses, client.closed_s) == ([], about(3))


@in_simulated_time
async def test_only_broker_closes_at_once(network):
    async with held_read(network, broker_count=1) as (sidecar, client):
        await stop_own_broker(sidecar)
        assert (client.responses, client.closed_s) == ([], about(0))


@in_simulated_time
async def test_last_broker_ends_wait(network):
    async with held_read(network) as (sidecar, client):
        await stop_own_broker(sidecar)
        await sidecar.brokers[2].stop()
        await wait(1)
        assert (client.responses, client.closed_s) == ([], about(1.5))


@with_records
@in_simulated_time
async def test_producer_does_not_wait_for_read(network, records):
    async with held_read(network, records) as (sidecar, client):
        await stop_own_broker(sidecar)
        assert (client.responses, client.closed_s) == ([], about(0))


@with_records
@in_simulated_time
async def test_first_record_ends_wait(network, records):
    async with held_read(network) as (sidecar, client):
        await stop_own_broker(sidecar)
        await client.send(records)
        assert client.closed_s == about(elapsed_s())
        assert sidecar.counters.dropped_bytes["broker_closed"] == (len(records) if records is ACKS_ZERO else 0)


@in_simulated_time
async def test_read_at_own_broker_is_cut(network):
    """The broker may have closed because of this read, which must not then go to the other brokers."""
    async with simulated(network) as sidecar:
        client = await sidecar.connect(1)
        ignore(sidecar.brokers[1], ApiKey.METADATA)
        await client.send(METADATA)
        await wait(0.1)
        assert sidecar.reads(1)
        await stop_own_broker(sidecar)
        assert client.closed_s == about(0.1)
        assert not sidecar.reads(2)
