"""Assignments in the responses to group heartbeats add to the session; other heartbeats do not reach the core."""

import pytest

from tests.support.fake_broker import FakeCluster
from tests.support.sidecar_app import serving
from tests.support.state_client import StateClient
from tests.unit.sidecar.net.brokers.fetches import has_session
from tidegate.codec.api_keys import ApiKey
from tidegate.codec.registry import known_versions
from tidegate.sidecar.core.messages.assignments import reveals_metadata
from tidegate.sidecar.core.messages.disposition import plain_request

PARTITIONS = {"assignment": {"topic_partitions": [{"topic_id": b"t" * 16, "partitions": [0]}]}}
TASKS = [{"subtopology_id": "0", "partitions": [0]}]


@pytest.mark.parametrize(
    ("key", "assignment"),
    [
        (ApiKey.CONSUMER_GROUP_HEARTBEAT, PARTITIONS),
        (ApiKey.CONSUMER_GROUP_HEARTBEAT, {"assignment": {"topic_partitions": []}}),
        (ApiKey.SHARE_GROUP_HEARTBEAT, PARTITIONS),
        (ApiKey.STREAMS_GROUP_HEARTBEAT, {"active_tasks": TASKS * 1000}),
        (ApiKey.STREAMS_GROUP_HEARTBEAT, {"standby_tasks": TASKS}),
    ],
)
async def test_only_an_assignment_adds_to_the_session(key, assignment):
    async with FakeCluster(1) as cluster:
        broker = cluster.brokers[1]
        async with serving(str(broker.address)) as sidecar:
            for version in known_versions(key):
                async with await StateClient.open(sidecar.nodes[1]) as client:
                    broker.handlers[key] = lambda asked: {"member_id": "member", "member_epoch": 1}
                    await client.ask(key, version)
                    assert not has_session(sidecar)
                    broker.handlers[key] = lambda asked: assignment
                    assert assignment.items() <= (await client.ask(key, version)).body.items()
                    assert has_session(sidecar)


async def test_metadata_after_an_assignment_is_as_new_as_the_coordinator():
    async with FakeCluster(2) as cluster:
        coordinator = cluster.brokers[1]
        coordinator.handlers[ApiKey.CONSUMER_GROUP_HEARTBEAT] = lambda asked: PARTITIONS
        coordinator.handlers[ApiKey.METADATA] = lambda asked: {**cluster.metadata(), "topics": [{"name": "new"}]}
        async with (
            serving(str(coordinator.address)) as sidecar,
            await StateClient.open(sidecar.nodes[1]) as member,
            await StateClient.open(sidecar.nodes[2]) as reader,
        ):
            await reader.ask(ApiKey.METADATA, 12)
            cluster.commit(seen_by=(1,))
            await member.ask(ApiKey.CONSUMER_GROUP_HEARTBEAT, 1)
            assert (await reader.ask(ApiKey.METADATA, 12)).body["topics"]


@pytest.mark.parametrize("version", [1, 99])
def test_a_heartbeat_that_cannot_be_read_counts(version):
    assert reveals_metadata(plain_request(ApiKey.CONSUMER_GROUP_HEARTBEAT, version), bytes(6))
