"""A factory works on a cluster without head and positions, such as one with ZooKeeper."""

import asyncio

import pytest
from confluent_kafka.admin import NewTopic

from tests.integration.old_clusters import OLD, result_of
from tests.support.backend import BackendThread
from tests.support.gateway import Gateway
from tests.support.waiting import PATIENCE_S
from tidegate import ConsistencyContextStore, Factory
from tidegate.backend.cluster_settings import embedded

pytestmark = pytest.mark.slow


def create_then_list(bootstrap):
    store = ConsistencyContextStore()
    with Factory(store, bootstrap) as factory:
        admin = factory.admin()
        result_of(admin.create_topics([NewTopic("orders", 3)]))
        store.store_latest(store.read())
        return list(admin.list_topics(timeout=PATIENCE_S).topics)


async def test_a_change_can_be_used_without_positions():
    with BackendThread(embedded(controllers=1)) as cluster:
        async with Gateway(cluster.nodes, strips_state=True) as gateway:
            gateway.versions = OLD
            cluster.lag(300)
            assert await asyncio.to_thread(create_then_list, gateway.bootstrap) == ["orders"]
