"""Old clients, whose Metadata requests (v0 to v3) always allow topic creation, get the same guarantee."""

import asyncio
from collections.abc import Iterator

import pytest
from kio.schema.errors import ErrorCode

from tests.support import raw_topics
from tests.support.kafka import KafkaCluster
from tests.support.raw_client import RawConnection
from tests.support.sidecar import NO_BARRIER, SidecarProcess

pytestmark = pytest.mark.kafka


@pytest.fixture(scope="module")
def sidecar(kafka: KafkaCluster) -> Iterator[SidecarProcess]:
    """Without a barrier, which would only wait in vain for the paused broker."""
    with SidecarProcess(kafka.bootstrap, settings={"consistency": NO_BARRIER}) as process:
        yield process


@pytest.mark.parametrize("version", range(4))
async def test_old_client_of_a_lagging_broker_sees_a_new_topic(
    kafka: KafkaCluster, sidecar: SidecarProcess, topic_name: str, version: int
) -> None:
    await asyncio.to_thread(kafka.pause_feed)
    await asyncio.to_thread(raw_topics.create, sidecar.nodes[1], topic_name, [1])
    request, response_type = raw_topics.old_metadata(version, topic_name)
    async with await RawConnection.open(sidecar.nodes[kafka.lagging_broker]) as connection:
        (topic,) = (await connection.ask(request, response_type)).topics
    assert (topic.error_code, len(topic.partitions)) == (ErrorCode.none, 1)
