"""Replicated topics on clusters whose followers never answer ListOffsets: writes and `wait` still succeed."""

import asyncio

import pytest

import tidegate
from tests.support.backend import BackendThread
from tests.support.gateway import Gateway
from tests.support.sidecar import SidecarProcess
from tests.support.sidecar_admin import SidecarAdmin
from tests.support.state_client import StateClient
from tidegate.backend.cluster_settings import embedded
from tidegate.codec.api_keys import ApiKey
from tidegate.codec.headers import read_request_header

pytestmark = pytest.mark.slow

TOPICS_MAX = 10
NO_QUORUM = {"versions": {ApiKey.DESCRIBE_QUORUM: None}}
CLUSTERS = {
    "backend 0.6.0": ({}, {-1, -2}),
    "Redpanda": (NO_QUORUM | {"epochs": dict.fromkeys((1, 2, 3), -1)}, {-1}),
    "constant epoch": (NO_QUORUM | {"epochs": dict.fromkeys((1, 2, 3), 2)}, {-1}),
}


def replica_ids(gateway):
    for request in gateway.own_requests():
        header, start = read_request_header(request.payload)
        if header.api_key == ApiKey.LIST_OFFSETS:
            yield int.from_bytes(request.payload[start : start + 4], signed=True)


async def create_and_extend(admin, name):
    create = {"topics": [{"name": name, "num_partitions": 12, "replication_factor": 3}], "timeout_ms": 60_000}
    extend = {"topics": [{"name": name, "count": 24, "assignments": None}], "timeout_ms": 60_000}
    assert (await admin.ask(ApiKey.CREATE_TOPICS, 7, create)).errors() == {0}
    assert (await admin.ask(ApiKey.CREATE_PARTITIONS, 3, extend)).errors() == {0}


@pytest.mark.parametrize(("traits", "asked"), CLUSTERS.values(), ids=CLUSTERS)
async def test_replicated_topic_is_proven(traits, asked):
    with BackendThread(embedded(controllers=1)) as cluster:
        async with Gateway(cluster.nodes, strips_state=True) as gateway:
            vars(gateway).update(traits, ignores_replica_id=True)
            with await asyncio.to_thread(SidecarProcess, gateway.bootstrap) as sidecar:
                async with await StateClient.open(sidecar.nodes[1]) as admin:
                    # If a NoOp record lands beside a write, the brokers' offsets confirm that write, and the sidecar
                    # asks no follower. So create topics until the followers were asked.
                    topics = ["orders"]
                    await create_and_extend(admin, "orders")
                    while set(replica_ids(gateway)) < asked and len(topics) < TOPICS_MAX:
                        topics.append(f"orders-{len(topics)}")
                        await create_and_extend(admin, topics[-1])
                metric = SidecarAdmin(sidecar.admin).metric
                assert await asyncio.to_thread(metric, "tidegate_holds_total", outcome="proven") == 2 * len(topics)
            caught_up = await asyncio.to_thread(tidegate.wait, gateway.bootstrap, topics=topics)
            assert not any("follower" in clause for clause in caught_up.unproven)
            assert set(replica_ids(gateway)) == asked
