"""Tests that need a cluster of their own: auto-created topics, and a cluster that is formatted anew.

One controller and one broker; the same sidecar serves all tests.
"""

import asyncio
import struct
from collections.abc import Iterator

import pytest
from kio.schema.errors import ErrorCode
from kio.schema.metadata.v12 import MetadataResponse

from tests.support import raw_topics
from tests.support.address import Address
from tests.support.kafka import KafkaCluster
from tests.support.raw_client import RawConnection
from tests.support.sidecar import SidecarProcess
from tests.support.sidecar_admin import SidecarAdmin
from tests.support.workload import run
from tests.support.workload.acls import write_acls
from tests.support.workload.kinds import CreateTopic
from tests.support.workload.topics import metadata_of

pytestmark = pytest.mark.kafka

NODE = 1
RECORDS = 2000
"""Records that the old log has more than the new one when it is first read."""
ROUNDS = 3


@pytest.fixture(scope="module")
def lone_kafka() -> Iterator[KafkaCluster]:
    with KafkaCluster(controllers=1, brokers=1, overrides={"auto.create.topics.enable": "true"}) as cluster:
        yield cluster


@pytest.fixture(scope="module")
def sidecar(lone_kafka: KafkaCluster) -> Iterator[SidecarProcess]:
    with SidecarProcess(lone_kafka.bootstrap) as sidecar:
        yield sidecar


def broker_on_the_wire(address: Address) -> bytes:
    host = address.host.encode()
    return struct.pack(">ih", NODE, len(host)) + host + struct.pack(">i", address.port)


@pytest.mark.parametrize("version", range(4))
async def test_old_client_gets_the_same_bytes_as_from_the_broker(
    lone_kafka: KafkaCluster, sidecar: SidecarProcess, topic_name: str, version: int
) -> None:
    await asyncio.to_thread(raw_topics.create, sidecar.nodes[NODE], topic_name, [NODE])
    await asyncio.to_thread(lone_kafka.wait_caught_up)
    request, _ = raw_topics.old_metadata(version, topic_name)
    places = {"direct": lone_kafka.brokers[NODE], "sidecar": sidecar.nodes[NODE]}
    frames = {}
    for route, address in places.items():
        async with await RawConnection.open(address) as connection:
            await connection.send(request)
            frames[route] = await connection.receive_frame()
    direct, behind = (broker_on_the_wire(address) for address in places.values())
    assert frames["direct"].count(direct) == 1
    assert frames["sidecar"] == frames["direct"].replace(direct, behind)


@pytest.mark.parametrize("version", range(4))
async def test_old_client_creates_a_missing_topic(
    lone_kafka: KafkaCluster, sidecar: SidecarProcess, topic_name: str, version: int
) -> None:
    request, response_type = raw_topics.old_metadata(version, topic_name)
    async with await RawConnection.open(sidecar.nodes[NODE]) as connection:
        (topic,) = (await connection.ask(request, response_type)).topics
    assert topic.error_code == ErrorCode.none, "directly, the first response says that the topic is unknown"
    assert await asyncio.to_thread(raw_topics.partition, lone_kafka.brokers[NODE], topic_name) is not None


async def test_reads_work_after_the_cluster_was_formatted_anew(
    lone_kafka: KafkaCluster, sidecar: SidecarProcess, topic_name: str
) -> None:
    admin = SidecarAdmin(sidecar.admin)
    write = write_acls([f"{topic_name}-{number}" for number in range(RECORDS)])
    async with await RawConnection.open(sidecar.nodes[NODE]) as connection:
        assert set(write.errors(await connection.ask(write.request, write.response_type))) == {ErrorCode.none}
        before = await connection.ask(metadata_of(None), MetadataResponse)
    await asyncio.to_thread(lone_kafka.start_again_empty)

    def is_up() -> bool:
        broker = admin.broker(NODE)
        return broker is not None and broker["state"] == "up"

    await asyncio.to_thread(admin.wait_until, is_up, "the sidecar does not find the broker again")
    async with await RawConnection.open(sidecar.nodes[NODE]) as connection:
        after = await connection.ask(metadata_of(None), MetadataResponse)
    assert (after.cluster_id, after.topics) == (before.cluster_id, ())
    result = await run(sidecar.nodes, rounds=ROUNDS, kinds=[CreateTopic])
    total = result.total()
    assert (total.reads, total.stale, total.errors.total()) == (ROUNDS, 0, 0), result.table()
    assert not result.write_errors
