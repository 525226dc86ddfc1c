"""A script lists all topics until a stranger's topic appears, and then asks the topic's late leader for its offsets."""

import asyncio

import pytest
from kio.schema.errors import ErrorCode
from kio.schema.list_offsets.v7.request import ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic
from kio.schema.list_offsets.v7.response import ListOffsetsResponse
from kio.schema.metadata.v12.request import MetadataRequest
from kio.schema.metadata.v12.response import MetadataResponse

from tests.support import raw_topics
from tests.support.raw_client import TIMEOUT_S, RawConnection
from tests.support.sidecar import SidecarProcess
from tests.support.sidecar_admin import SidecarAdmin

pytestmark = pytest.mark.kafka

LAG_MS = 600
PATIENT = {"consistency": {"wait_timeout_ms": int(1000 * (TIMEOUT_S - 2))}}
"""The leader gets no metadata during several steps of the test, which may take long on a slow machine."""


async def listed(connection):
    request = MetadataRequest(topics=None, allow_auto_topic_creation=False, include_topic_authorized_operations=False)
    return {topic.name for topic in (await connection.ask(request, MetadataResponse)).topics}


def latest_offset(name):
    partition = ListOffsetsPartition(partition_index=0, timestamp=-1)
    topics = (ListOffsetsTopic(name=name, partitions=(partition,)),)
    return ListOffsetsRequest(replica_id=-1, isolation_level=0, topics=topics)


def error_in(response):
    return response.topics[0].partitions[0].error_code


async def test_the_request_for_offsets_waits_instead_of_the_listing(kafka, topic_name):
    late = kafka.lagging_broker
    with SidecarProcess(kafka.bootstrap, settings=PATIENT) as sidecar:
        admin = SidecarAdmin(sidecar.admin)
        async with (
            await RawConnection.open(sidecar.nodes[1]) as lister,
            await RawConnection.open(sidecar.nodes[late]) as through,
            await RawConnection.open(kafka.brokers[late]) as direct,
        ):
            await listed(lister)
            # After this request, the relay would forward the connection's ListOffsets requests without the core.
            await through.ask(latest_offset("another"), ListOffsetsResponse)
            held_listings = admin.holds(why="new topic")
            kafka.pause_feed()
            raw_topics.create(kafka.brokers[1], topic_name, [late])
            async with asyncio.timeout(TIMEOUT_S):
                while topic_name not in await listed(lister):
                    pass
            assert admin.holds(why="new topic") == held_listings

            await through.send(latest_offset(topic_name))
            assert error_in(await direct.ask(latest_offset(topic_name), ListOffsetsResponse)) is not ErrorCode.none
            kafka.lag(LAG_MS)
            assert error_in(await through.receive(ListOffsetsResponse)) is ErrorCode.none
        assert admin.holds(why="first use", outcome="proven") == 1
