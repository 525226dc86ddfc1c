"""A restarted broker is late from its first moment. Writes wait for it, although the sidecar last saw it fenced."""

import asyncio
import time
from contextlib import AsyncExitStack, suppress

import pytest
from kio.schema.errors import ErrorCode

from tests.support.gateway import Gateway
from tests.support.kafka import offsets
from tests.support.kafka.cluster import READY_TIMEOUT_S
from tests.support.raw_client import RawConnection
from tests.support.sidecar import SidecarProcess
from tests.support.workload.exchange import FRESH, STALE
from tests.support.workload.topics import erase_topics, read_topics, write_topics

pytestmark = pytest.mark.kafka

LAG_MS = 400
POLL_S = 0.005
STARTING_PACE_S = 0.5
LIVE_PACE_S = 0.05
WRITES = 10
"""On each route, from the moment that the broker is live."""


async def write(address, request):
    async with await RawConnection.open(address) as connection:
        response = await connection.ask(request.request, request.response_type)
    assert set(request.errors(response)) == {ErrorCode.none}


async def create_and_look_up(address, topic, broker):
    """Creates a topic at `address`, and returns whether `broker` shows the topic as soon as the write has returned."""
    read = read_topics([topic])
    async with await RawConnection.open(broker) as connection:
        started_s = time.monotonic()
        await write(address, write_topics([topic]))
        if time.monotonic() - started_s < LAG_MS / 1000:
            # The relay still has the record. A broker that has just started may answer too slowly to show that.
            return STALE
        return read.judge(await connection.ask(read.request, read.response_type))


def is_listed(kafka):
    return kafka.lagging_broker in offsets.known_brokers(kafka.brokers[1])


async def until_live(kafka):
    """Returns as soon as the late broker accepts connections and is listed. Its first response would take too long."""
    async with asyncio.timeout(READY_TIMEOUT_S):
        while True:
            with suppress(OSError):
                async with await RawConnection.open(kafka.brokers[kafka.lagging_broker]):
                    if await asyncio.to_thread(is_listed, kafka):
                        return
            await asyncio.sleep(POLL_S)


@pytest.mark.parametrize(
    "behind_load_balancer",
    [pytest.param(False, id="own port"), pytest.param(True, id="port that accepts early", marks=pytest.mark.ci)],
)
async def test_writes_wait_for_a_restarted_broker(kafka, topic_name, behind_load_balancer, record_property):
    """A sidecar that only watches the broker's port misses 250 ms at most, but seconds behind a load balancer."""
    late = kafka.lagging_broker
    async with AsyncExitStack() as stack:
        # The gateway accepts connections for a broker that is down, and then resets them.
        cluster = await stack.enter_async_context(Gateway(kafka.brokers)) if behind_load_balancer else kafka
        sidecar = stack.enter_context(await asyncio.to_thread(SidecarProcess, cluster.bootstrap))
        routes = {"sidecar": sidecar.nodes[1], "direct": kafka.brokers[1]}
        await asyncio.to_thread(kafka.shut_down, late)
        await asyncio.to_thread(kafka.wait_until, lambda: not is_listed(kafka), "the broker is still listed")
        # An idle sidecar learns from a client's read that the broker has left.
        await asyncio.to_thread(offsets.known_brokers, routes["sidecar"])
        kafka.lag(LAG_MS)
        kafka.start(late)

        topics = []
        lookups = {route: [] for route in routes}
        async with asyncio.TaskGroup() as group:
            live = group.create_task(until_live(kafka))
            while not live.done():
                topics.append(f"{topic_name}-{len(topics)}")
                group.create_task(write(routes["sidecar"], write_topics(topics[-1:])))
                await asyncio.wait([live], timeout=STARTING_PACE_S)
            # The sidecar's writes go first and alone, so that they are as early as possible.
            for route, address in routes.items():
                for _ in range(WRITES):
                    topics.append(f"{topic_name}-{len(topics)}")
                    lookup = create_and_look_up(address, topics[-1], kafka.brokers[late])
                    lookups[route].append(group.create_task(lookup))
                    await asyncio.sleep(LIVE_PACE_S)
        await write(routes["direct"], erase_topics(topics))

        found = {route: [lookup.result() for lookup in lookups[route]] for route in routes}
        record_property("stale", {route: found[route].count(STALE) for route in routes})
        assert STALE in found["direct"]
        assert found["sidecar"].count(FRESH) == WRITES, sidecar.log_tail()
