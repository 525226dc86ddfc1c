"""librdkafka learns that a broker has left, while the sidecar holds the response to its write at that broker."""

import asyncio

import pytest
from confluent_kafka.admin import AdminClient, NewTopic

from tests.support.fake_broker import FakeCluster
from tests.support.sidecar_app import serving
from tests.support.waiting import PATIENCE_S, until
from tidegate.codec.api_keys import ApiKey

pytestmark = pytest.mark.ci

READS = 5
"""librdkafka asks any broker that it is connected to. At the write's broker, a read follows the write anyway."""


def connected_to_another_broker(bootstrap):
    while True:
        admin = AdminClient({"bootstrap.servers": str(bootstrap), "log_level": 0})
        if admin.list_topics("old", timeout=PATIENCE_S).orig_broker_id in (1, 3):
            return admin


async def create_then_unlist(cluster, bootstrap, is_answered):
    """Creates a topic at broker 2 that broker 3 never shows; raises if the call fails."""
    listed = {1, 2, 3}

    def metadata(_):
        response = cluster.metadata()
        brokers = [each for each in response["brokers"] if each["node_id"] in listed]
        return response | {"topics": [{"name": "old"}], "brokers": brokers, "controller_id": 2 if 2 in listed else 1}

    def create(_):
        cluster.commit(seen_by=(1, 2))
        return {"topics": [{"name": "orders"}]}

    for broker in cluster.brokers.values():
        broker.handlers[ApiKey.METADATA] = metadata
        broker.handlers[ApiKey.CREATE_TOPICS] = create
    admin = await asyncio.to_thread(connected_to_another_broker, bootstrap)
    call = admin.create_topics([NewTopic("orders", 1, 1)])["orders"]
    await until(lambda: is_answered(call))
    listed.remove(2)
    reads = (asyncio.to_thread(admin.list_topics, "old", timeout=PATIENCE_S) for _ in range(READS))
    await asyncio.gather(*reads)
    await asyncio.to_thread(call.result, PATIENCE_S)


async def test_held_call_succeeds_as_directly():
    async with FakeCluster(3) as cluster:
        await create_then_unlist(cluster, cluster.brokers[1].address, lambda call: call.done())
        cluster.commit()
        async with serving(str(cluster.brokers[1].address)) as sidecar:
            held = sidecar.app.driver.core.gate.barrier.writes
            await create_then_unlist(cluster, sidecar.bootstrap, lambda _: held)
