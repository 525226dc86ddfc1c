"""A client is told of a new topic once its leader serves it."""

import pytest

from tests.support.simulated_time import in_simulated_time
from tests.unit.sidecar.core.routing.writes.reader import MISSING, topic
from tests.unit.sidecar.net.brokers.network import wait
from tests.unit.sidecar.net.late_leader import LIST_TOPICS
from tests.unit.sidecar.net.simulated_sidecar import simulated
from tidegate.codec.api_keys import ApiKey


@pytest.mark.parametrize(("barrier", "asked"), [("effective", 3), ("visible", 0), ("none", 0)])
@in_simulated_time
async def test_each_time_that_a_topic_appears_its_leader_is_asked_until_it_serves(network, barrier, asked):
    async with simulated(network, consistency={"write_barrier": barrier}) as sidecar:
        cluster = sidecar.cluster
        leader = cluster.brokers[2]
        shown = []

        def offsets(request):
            assert [each["name"] for each in request.body["topics"]] == ["orders"]
            code = 6 if len(leader.asked_for(ApiKey.LIST_OFFSETS)) % 3 else 0
            return {"topics": [{"name": "orders", "partitions": [{"error_code": code}]}]}

        leader.handlers[ApiKey.LIST_OFFSETS] = offsets
        leader.versions[ApiKey.LIST_OFFSETS] = (1, 7)
        for broker in cluster.brokers.values():
            broker.handlers[ApiKey.METADATA] = lambda request: {**cluster.metadata(), "topics": shown}
        # The sidecar learns on a new connection that the leader offers ListOffsets.
        await leader.stop()
        await leader.start()
        await wait(2)
        client = await sidecar.connect(1)
        for made in (1, 2, 3):
            # The request's version has no topic ids, and the repeated responses come from the cache.
            for each in [topic()] * 3 + [MISSING] * 3:
                shown[:] = [each]
                assert await client.ask(LIST_TOPICS)
                assert len(leader.asked_for(ApiKey.LIST_OFFSETS)) == asked * made
