"""Real Kafka with SASL, whose request handlers are all busy: logins are quick, and every other request queues.

A relay that delays bytes cannot show this, because it delays the logins too.
"""

import asyncio
import contextlib
import statistics
import time

import pytest
from kio.schema.list_groups.v4 import ListGroupsRequest, ListGroupsResponse
from kio.schema.metadata.v12.request import MetadataRequest, MetadataRequestTopic
from kio.schema.metadata.v12.response import MetadataResponse

from tests.support import raw_topics
from tests.support.kafka import KafkaCluster
from tests.support.raw_client import PlainLogin, RawClientError, RawConnection
from tests.support.sidecar_admin import SidecarAdmin
from tests.support.steady_work import JAVA
from tests.support.write_series import sidecar_of_alice

pytestmark = [pytest.mark.slow, pytest.mark.kafka]

BROKER = {"num.io.threads": 2, "authorizer.class.name": "SleepingAuthorizer"}
LOAD_CONNECTIONS = 32
"""With two handlers and 100 ms for each request, the queue takes 1.6 s."""
PROBE_TIMEOUT_S = 1
READERS = 3
READS = 6
TOPIC = "orders"
METADATA = MetadataRequest(
    topics=(MetadataRequestTopic(topic_id=None, name=TOPIC),),
    allow_auto_topic_creation=False,
    include_topic_authorized_operations=False,
)


@contextlib.asynccontextmanager
async def saturated(kafka):
    async def occupy(address):
        async with await RawConnection.open(address, client_id="load") as connection:
            while True:
                await connection.ask(ListGroupsRequest(states_filter=()), ListGroupsResponse)

    async with asyncio.TaskGroup() as group:
        tasks = [group.create_task(occupy(address)) for address in [*kafka.brokers.values()] * LOAD_CONNECTIONS]
        yield
        for task in tasks:
            task.cancel()


async def read_repeatedly(address):
    """Returns how long each read took; None for a read that has failed."""
    times_s = []
    while len(times_s) < READS:
        try:
            async with await RawConnection.open(address, login=PlainLogin.of("alice")) as connection:
                while len(times_s) < READS:
                    sent_s = time.monotonic()
                    (topic,) = (await connection.ask(METADATA, MetadataResponse)).topics
                    times_s.append(time.monotonic() - sent_s if topic.partitions else None)
        except (OSError, RawClientError):
            times_s.append(None)
    return times_s


async def read_everywhere(nodes):
    readers = await asyncio.gather(*map(read_repeatedly, [*nodes.values()] * READERS))
    return [time_s for times_s in readers for time_s in times_s]


async def read_on_both_routes(kafka, sidecar):
    async with saturated(kafka):
        return await asyncio.gather(read_everywhere(kafka.sasl_brokers), read_everywhere(sidecar.nodes))


def test_saturated_cluster_is_not_down(tmp_path):
    plugin = JAVA / "SleepingAuthorizer.java"
    with KafkaCluster(controllers=1, brokers=2, node_overrides={1: BROKER, 2: BROKER}, plugin=plugin) as kafka:
        raw_topics.create(kafka.brokers[1], TOPIC, [1, 2])
        kafka.wait_caught_up()
        with sidecar_of_alice(kafka, tmp_path) as sidecar:
            admin = SidecarAdmin(sidecar.admin)
            admin.wait_until(lambda: admin.get("/readyz")[1]["guarantee"] == "full", "the guarantee is not full")
            direct, through = asyncio.run(read_on_both_routes(kafka, sidecar))
            found = {
                "failed directly": direct.count(None),
                "failed": through.count(None),
                "unproven": admin.metric("tidegate_requests_total", decision="unproven"),
                "brokers down": admin.metric("tidegate_probe_failures_total"),
            }
            assert not any(found.values()), f"of {len(through)} reads: {found}"
    assert statistics.median(direct) > PROBE_TIMEOUT_S, "the brokers were not saturated"
