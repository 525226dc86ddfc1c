"""A write of more than 1 MiB is streamed to its broker, and its response is held like any other."""

import asyncio

import pytest

from tests.support.simulated_time import elapsed_s, in_simulated_time
from tests.unit.sidecar.net.brokers.network import delay
from tests.unit.sidecar.net.late_cluster import CREATE, LIBRDKAFKA, late_cluster
from tests.unit.sidecar.net.messages import request
from tests.unit.sidecar.net.simulated_sidecar import METADATA
from tidegate.codec.api_keys import ApiKey

pytestmark = pytest.mark.ci

ACLS = request(ApiKey.CREATE_ACLS, 3, 7, {"creations": [{"principal": "User:" + "x" * 30_000}] * 36}, about="job")


def large_creation(version=7, **fields):
    topics = [{"name": "orders", "configs": [{"name": "x" * 30_000}] * 36}]
    return request(ApiKey.CREATE_TOPICS, version, 8, {"topics": topics, "timeout_ms": 30_000, **fields}, about="job")


@pytest.mark.parametrize("write", [ACLS, large_creation(), large_creation(4)], ids=["ACLs", "topics", "not flexible"])
@in_simulated_time
async def test_a_large_write_returns_when_the_late_broker_has_it(network, write):
    async with late_cluster(network) as late:
        assert not await late.is_stale_after(await late.connect(LIBRDKAFKA), write)
        counters = late.sidecar.counters
        assert [key[1:] for key, count in counters.holds.items() if count] == [("write barrier", "proven")]
        assert sum(count for (_, decision), count in counters.requests.items() if decision == "write") == 1
        assert write[4:] in [each.payload for each in late.sidecar.brokers[1].asked]
        assert late.sidecar.app.driver.core.gate.barrier.recent.kept[-1].client_id == "job"


@in_simulated_time
async def test_without_the_barrier_the_late_broker_lacks_a_large_write(network):
    async with late_cluster(network, write_barrier="none") as late:
        await (await late.connect(LIBRDKAFKA)).ask(ACLS)
        assert late.sidecar.brokers[2].position < late.written[-1]


@in_simulated_time
async def test_a_large_write_may_be_the_first_request_of_a_connection(network):
    async with late_cluster(network) as late:
        client = await late.sidecar.connect(1, first=ACLS)
        assert late.sidecar.brokers[2].position >= late.written[-1]
        assert await client.ask(METADATA) is not None


@pytest.mark.parametrize("cut", [20, 9000, -7, -3, -1])
@in_simulated_time
async def test_a_large_write_that_is_only_validated_is_not_held(network, cut):
    async with late_cluster(network) as late:
        client, write = await late.connect(LIBRDKAFKA), large_creation(validate_only=True)
        await client.send(write[:cut])
        await client.send(write[cut:])
        assert len(client.responses) == 2
        assert not any(late.sidecar.counters.holds.values())


@in_simulated_time
async def test_a_large_write_returns_within_its_timeout(network):
    async with late_cluster(network) as late:
        client, began_s = await late.connect(LIBRDKAFKA), elapsed_s()
        await client.ask(large_creation(timeout_ms=500))
        assert elapsed_s() - began_s == pytest.approx(0.4, abs=0.02)
        assert late.sidecar.counters.given_up[2, "timeout"] == 1


@in_simulated_time
async def test_requests_around_a_large_write_keep_their_order_and_a_later_read_waits_for_it(network):
    async with late_cluster(network) as late:
        delay(late.sidecar.brokers[1], ApiKey.CREATE_ACLS, 1)
        client = await late.connect(LIBRDKAFKA)
        await client.send(CREATE + ACLS + METADATA + large_creation())
        await asyncio.sleep(0.9)
        assert not late.sidecar.reads(1) + late.sidecar.reads(2)
        await asyncio.sleep(5)
        sent = (CREATE, ACLS, METADATA, large_creation())
        assert [each[:4] for each in client.responses[1:]] == [each[8:12] for each in sent]
