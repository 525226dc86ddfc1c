"""A new topic with replicas, at brokers that apply it step by step as Kafka does; in simulated time."""

import asyncio
from contextlib import asynccontextmanager
from functools import partial
from math import inf

import pytest

from tests.support.kafka.ports import free_ports
from tests.support.simulated_time import elapsed_s, in_simulated_time
from tests.unit.sidecar.net.brokers.network import wait
from tests.unit.sidecar.net.messages import request
from tests.unit.sidecar.net.simulated_sidecar import CREATE, ORDERS, about, simulated, with_logins
from tidegate.codec.api_keys import ApiKey
from tidegate.codec.error_codes import ErrorCode

PARTITIONS = 12
EPOCH = 4
NEXT_RECORD_S = 0.5
EXTEND = request(ApiKey.CREATE_PARTITIONS, 3, 3, {"topics": [{"name": "orders", "count": PARTITIONS}]})
DELETE = request(ApiKey.DELETE_TOPICS, 5, 3, {"topic_names": ["orders"]})


def heartbeat(*topics):
    return request(ApiKey.CONSUMER_GROUP_HEARTBEAT, 1, 4, {"group_id": "g", "subscribed_topic_names": topics or None})


class Publisher:
    """Makes fake brokers show "orders" at once, and then apply the topic. Each partition has two replicas.

    Attributes:
        leaders_s, followers_s: how long after the write the brokers have these logs.
        offline: the brokers whose follower replicas are offline.
        denied: the principals without Describe on the topic.
        slow: the first ``slow_count`` brokers that are asked to describe the topic. They take 300 ms for that.
    """

    def __init__(self, sidecar):
        self.sidecar = sidecar
        self.leaders_s = 0.02
        self.followers_s = 0.1
        self.offline = []
        self.denied = []
        self.slow = set()
        self.slow_count = 0
        self._written_s = inf
        for node_id, broker in sidecar.brokers.items():
            broker.handlers |= {
                ApiKey.CREATE_TOPICS: self._write,
                ApiKey.CREATE_PARTITIONS: self._write,
                ApiKey.DELETE_TOPICS: self._write,
                ApiKey.CONSUMER_GROUP_HEARTBEAT: lambda asked: {},
                ApiKey.METADATA: partial(self._metadata, node_id),
                ApiKey.LIST_OFFSETS: partial(self._offsets, node_id),
            }

    @property
    def age_s(self):
        return elapsed_s() - self._written_s

    def asked(self, api_key):
        """Returns the brokers that were asked for the topic."""
        brokers = self.sidecar.brokers
        return {n for n in brokers if any(each.body["topics"] for each in brokers[n].asked_for(api_key))}

    def _write(self, asked):
        """Writes that come together share one position, as if the brokers applied them in one step."""
        if self._written_s == inf:
            self.sidecar.cluster.commit()
            self._written_s = elapsed_s()
            asyncio.get_running_loop().call_later(NEXT_RECORD_S, self.sidecar.catch_up)
        return ORDERS | {"results": ORDERS["topics"], "responses": ORDERS["topics"]}

    def _replicas(self, index):
        return [(index + step) % len(self.sidecar.brokers) + 1 for step in range(2)]

    def _partition(self, index):
        leader, follower = self._replicas(index)
        return {
            "partition_index": index,
            "leader_id": leader,
            "leader_epoch": EPOCH,
            "replica_nodes": [leader, follower],
            "offline_replicas": [follower] if follower in self.offline else [],
        }

    async def _metadata(self, node_id, asked):
        if asked.body["topics"] and len(self.slow) < self.slow_count:
            self.slow.add(node_id)
            await wait(0.3)
        topic = {"name": "orders", "partitions": list(map(self._partition, range(PARTITIONS)))}
        if asked.principal in self.denied:
            topic = {"name": "orders", "error_code": ErrorCode.TOPIC_AUTHORIZATION_FAILED}
        return self.sidecar.cluster.metadata() | {"topics": [topic] if asked.body["topics"] else []}

    def _offsets(self, node_id, asked):
        def error(partition):
            assert partition["current_leader_epoch"] == EPOCH
            assert asked.principal not in self.denied
            leader, follower = self._replicas(partition["partition_index"])
            assert (node_id, asked.body["replica_id"]) in ((leader, -1), (follower, -2))
            ready_s = self.leaders_s if node_id == leader else self.followers_s
            return ErrorCode.NONE if self.age_s >= ready_s else ErrorCode.NOT_LEADER_OR_FOLLOWER

        partitions = [each | {"error_code": error(each)} for each in asked.body["topics"][0]["partitions"]]
        return {"topics": [{"name": "orders", "partitions": partitions}]}


@asynccontextmanager
async def publishing(network, **options):
    """Yields the `Publisher` and an admin client. No write may leave without its proof."""
    start_cluster = network.cluster

    async def cluster_with_logs(*arguments, **named):
        cluster = await start_cluster(*arguments, **named)
        for broker in cluster.brokers.values():
            broker.versions[ApiKey.LIST_OFFSETS] = (1, 7)
        return cluster

    network.cluster = cluster_with_logs
    ports = free_ports(16)
    async with simulated(network, listener={"node_ports": f"{ports[0]}-{ports[-1]}"}, **options) as sidecar:
        await wait(1)
        yield Publisher(sidecar), await sidecar.connect(1)
        assert not sidecar.counters.given_up


@pytest.mark.parametrize("write", [CREATE, EXTEND], ids=["create", "extend"])
@in_simulated_time
async def test_write_waits_for_followers(network, write):
    async with publishing(network) as (kafka, admin):
        await admin.ask(write)
        assert kafka.age_s == about(kafka.followers_s, 0.04)


@in_simulated_time
async def test_skips_offline_followers(network):
    async with publishing(network) as (kafka, admin):
        kafka.offline = [1, 2]
        await admin.ask(CREATE)
        assert kafka.age_s == about(kafka.leaders_s, 0.02)


@in_simulated_time
async def test_next_record_proves_followers(network):
    async with publishing(network) as (kafka, admin):
        kafka.followers_s = inf
        await admin.ask(CREATE)
        assert kafka.age_s == about(NEXT_RECORD_S, 0.1)


@in_simulated_time
async def test_few_brokers_describe_the_topic(network):
    async with publishing(network, broker_count=16) as (kafka, admin):
        await admin.ask(CREATE)
        assert kafka.age_s == about(kafka.followers_s, 0.04)
        assert len(kafka.asked(ApiKey.METADATA)) <= 3
        assert kafka.asked(ApiKey.LIST_OFFSETS) == set(range(1, PARTITIONS + 2))


@pytest.mark.parametrize(("slow_count", "after_s"), [(1, 0.02), (3, 0.07)])
@in_simulated_time
async def test_slow_brokers_delay_no_others(network, slow_count, after_s):
    async with publishing(network, broker_count=8) as (kafka, admin):
        kafka.slow_count = slow_count
        await admin.send(CREATE)
        await wait(after_s)
        assert kafka.asked(ApiKey.LIST_OFFSETS) == set(kafka.sidecar.brokers) - kafka.slow
        assert len(kafka.slow) == slow_count


@in_simulated_time
async def test_replicas_are_asked_as_the_writer(network):
    async with publishing(network, broker_count=5, **with_logins()) as (kafka, admin):
        kafka.denied = ["alice"]
        await admin.log_in("bob")
        await admin.ask(CREATE)
        assert kafka.age_s == about(kafka.followers_s, 0.04)


@pytest.mark.parametrize("barrier", ["auto", "on_use"])
@pytest.mark.parametrize("pause_s", [0, 0.3], ids=["at once", "after the checks"])
@pytest.mark.parametrize(("writes", "topic", "waits"), [(2, "orders", True), (2, "old", False), (1, "orders", True)])
@in_simulated_time
async def test_subscription_waits_for_next_record(network, barrier, pause_s, writes, topic, waits):
    async with publishing(network, consistency={"write_barrier": barrier}) as (kafka, admin):
        consumer = await kafka.sidecar.connect(2, first=heartbeat())
        other = await kafka.sidecar.connect(1)
        if writes == 2:
            await other.send(CREATE)
        await admin.ask(CREATE)
        assert kafka.age_s < 0.15, "the writers do not wait for the next record"
        await wait(pause_s)
        await consumer.ask(heartbeat())
        assert kafka.age_s < NEXT_RECORD_S
        await consumer.ask(heartbeat(topic))
        assert (kafka.age_s == about(NEXT_RECORD_S, 0.1)) if waits else (kafka.age_s < NEXT_RECORD_S)


@in_simulated_time
async def test_recreation_waits_for_next_record(network):
    async with publishing(network, consistency={"write_barrier": "on_use"}) as (kafka, admin):
        await admin.ask(DELETE)
        await admin.ask(CREATE)
        assert kafka.age_s == about(NEXT_RECORD_S, 0.1)
