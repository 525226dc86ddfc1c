"""Group and client metrics configs, which brokers apply after publishing their image, are shown right after a write.

The delay is long if the same records create many partitions: the configs are applied after these. So all brokers get
all records of the test at once.
"""

import asyncio
from collections.abc import Iterator
from typing import Any

import pytest
from kio.schema.errors import ErrorCode

from tests.support.kafka import KafkaCluster
from tests.support.raw_client import RawConnection
from tests.support.sidecar import NO_BARRIER, PATIENT, SidecarProcess
from tests.support.workload.exchange import FRESH, Write
from tests.support.workload.kinds import Kind
from tests.support.workload.managed import AlterTopicAndBrokers, ListClientMetrics, ListGroup
from tests.support.workload.topics import erase_topics, write_topics

pytestmark = pytest.mark.kafka

LATE_MS = 300_000.0
"""Longer than the test: it ends the lag itself."""
TOPICS = 300


@pytest.fixture(scope="module")
def sidecar(kafka: KafkaCluster) -> Iterator[SidecarProcess]:
    """Writes return while no broker has them, and the read waits until one has made all those partitions."""
    with SidecarProcess(kafka.bootstrap, settings={"consistency": {**NO_BARRIER, **PATIENT}}) as process:
        yield process


async def must(connection: RawConnection, write: Write[Any]) -> None:
    response = await connection.ask(write.request, write.response_type)
    assert set(write.errors(response)) == {ErrorCode.none}


@pytest.mark.parametrize("kind", [ListGroup, ListClientMetrics, AlterTopicAndBrokers], ids=lambda kind: kind.name)
async def test_new_configs_are_listed_immediately(
    kafka: KafkaCluster, sidecar: SidecarProcess, topic_name: str, kind: type[Kind]
) -> None:
    job = kind(topic_name, 1, frozenset())
    topics = [f"{topic_name}-{number}" for number in range(TOPICS)]
    asked = job.read(0)
    async with await RawConnection.open(sidecar.nodes[1]) as connection:
        await asyncio.to_thread(kafka.lag_everywhere, LATE_MS)
        # The first records are in a response already in flight to the brokers; all others are in the next.
        for write in (write_topics([f"{topic_name}-first"]), *job.setup(), write_topics(topics), job.write(0)):
            await must(connection, write)
        await connection.send(asked.request)
        await asyncio.to_thread(kafka.lag_everywhere, 0)
        assert asked.judge(await connection.receive(asked.response_type)) == FRESH
        for write in (*job.cleanup(), erase_topics([f"{topic_name}-first", *topics])):
            await must(connection, write)
