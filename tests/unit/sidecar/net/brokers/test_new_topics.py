"""A client is told of a new topic once its leader serves it."""

import pytest

from tests.support.fake_broker import FakeCluster
from tests.support.sidecar import PATIENT
from tests.support.sidecar_app import serving
from tests.support.state_client import StateClient
from tests.support.waiting import until
from tests.unit.sidecar.core.routing.writes.reader import MISSING, topic
from tidegate.codec.api_keys import ApiKey


@pytest.mark.parametrize(("barrier", "asked"), [("effective", 3), ("visible", 0), ("none", 0)])
async def test_each_time_that_a_topic_appears_its_leader_is_asked_until_it_serves(barrier, asked):
    async with FakeCluster(2) as cluster:
        leader, shown = cluster.brokers[2], []

        def offsets(request):
            assert [each["name"] for each in request.body["topics"]] == ["orders"]
            code = 6 if len(leader.asked_for(ApiKey.LIST_OFFSETS)) % 3 else 0
            return {"topics": [{"name": "orders", "partitions": [{"error_code": code}]}]}

        leader.handlers[ApiKey.LIST_OFFSETS] = offsets
        for broker in cluster.brokers.values():
            broker.handlers[ApiKey.METADATA] = lambda request: {**cluster.metadata(), "topics": shown}
        async with (
            serving(str(leader.address), consistency={**PATIENT, "write_barrier": barrier}) as sidecar,
            await StateClient.open(sidecar.nodes[1]) as client,
        ):
            await until(lambda: len(sidecar.app.driver.core.cluster.live) == 2)
            for made in (1, 2, 3):
                # Version 8 has no topic ids, and the repeated responses come from the cache.
                for each in [topic()] * 3 + [MISSING] * 3:
                    shown[:] = [each]
                    await client.ask(ApiKey.METADATA, 8, {"topics": None})
                    assert len(leader.asked_for(ApiKey.LIST_OFFSETS)) == asked * made
