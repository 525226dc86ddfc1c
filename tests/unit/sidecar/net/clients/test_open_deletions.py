"""While a topic is being deleted, the Metadata request of a running client does not create the topic again."""

from contextlib import asynccontextmanager

import pytest

from tests.support.simulated_time import elapsed_s, in_simulated_time
from tests.unit.sidecar.net.brokers.network import delay, wait
from tests.unit.sidecar.net.messages import request
from tests.unit.sidecar.net.simulated_sidecar import ACKS_ONE, FETCH, simulated
from tests.unit.sidecar.net.topic_logs import LEADER, TopicLogs, api_versions, create, delete
from tidegate.codec.api_keys import ApiKey
from tidegate.codec.error_codes import ErrorCode

JAVA = "apache-kafka-java"


def metadata(*names, version=12):
    body = {"topics": [{"name": name} for name in names], "allow_auto_topic_creation": True}
    return request(ApiKey.METADATA, version, 2, body, about="consumer")


@asynccontextmanager
async def running(network, software=JAVA, node_id=1):
    """Yields the sidecar, its topics, an admin client, and a consumer of "orders". Broker 2 has just become late."""
    async with simulated(network, cluster={"probe": {"min_interval_ms": 50}}) as sidecar:
        topics = TopicLogs(sidecar, "orders")
        topics.creates_automatically = True
        await wait(1)
        consumer = await sidecar.connect(node_id, first=api_versions(software))
        for _ in range(3):
            await consumer.ask(metadata("orders"))
        topics.stuck.add(LEADER)
        yield sidecar, topics, await sidecar.connect(1), consumer


@pytest.mark.parametrize(("software", "version"), [(JAVA, 12), ("kafka-python", 3), ("confluent-kafka-python", 13)])
@pytest.mark.parametrize("by_id", [False, True])
@in_simulated_time
async def test_the_deleting_client_can_create_its_topic_again(network, software, version, by_id):
    async with running(network, software) as (_, topics, admin, consumer):
        await consumer.ask(FETCH)
        await admin.send(delete(topics.ids["orders"] if by_id else "orders"))
        for _ in range(5):
            sent_s = elapsed_s()
            (topic,) = (await consumer.ask(metadata("orders", version=version)))["topics"]
            assert (topic["error_code"], elapsed_s() - sent_s < 0.01) == (ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, True)
            await wait(0.1)
        topics.recover()
        await wait(0.2)
        assert (len(admin.responses), topics.ids) == (2, {})
        await admin.ask(create("orders"))
        assert (await consumer.ask(metadata("orders")))["topics"][0]["topic_id"] == topics.ids["orders"]


@pytest.mark.parametrize("end", ["response", "disconnect"])
@in_simulated_time
async def test_the_first_request_after_the_deletion_creates_the_topic(network, end):
    async with running(network) as (_, topics, admin, consumer):
        if end == "response":
            await admin.ask(delete("orders"))
        else:
            await admin.send(delete("orders"))
            admin.close()
            await wait(0.001)
        await consumer.ask(metadata("orders"))
        assert "orders" in topics.ids


@in_simulated_time
async def test_other_topics_are_still_created(network):
    async with running(network) as (_, topics, admin, consumer):
        await admin.send(delete("orders"))
        await consumer.ask(metadata("payments"))
        assert list(topics.ids) == ["payments"]


@in_simulated_time
async def test_a_request_with_too_many_names_to_compare_creates_nothing(network):
    async with running(network) as (_, topics, admin, consumer):
        await admin.send(delete("orders"))
        await consumer.ask(metadata(*(f"t{number}" for number in range(1100)), "orders"))
        assert "orders" not in topics.ids


@pytest.mark.parametrize("software", ["sarama", "librdkafka", "unknown", 0, 2])
@in_simulated_time
async def test_the_requests_of_other_libraries_are_not_changed(network, software):
    async with running(network, software) as (_, topics, admin, consumer):
        await admin.send(delete("orders"))
        await consumer.ask(metadata("orders"))
        assert "orders" in topics.ids


@pytest.mark.parametrize("has_produced", [False, True])
@in_simulated_time
async def test_the_requests_of_what_may_be_a_confluent_kafka_producer_are_not_changed(network, has_produced):
    async with running(network, "confluent-kafka-python") as (_, topics, admin, producer):
        if has_produced:
            await producer.ask(ACKS_ONE)
        await admin.send(delete("orders"))
        await producer.ask(metadata("orders"))
        assert "orders" in topics.ids


@in_simulated_time
async def test_a_request_that_arrives_during_the_deletion_creates_nothing_when_it_is_sent_later(network):
    async with running(network) as (sidecar, topics, admin, consumer):
        await admin.send(delete("orders"))
        delay(sidecar.brokers[1], ApiKey.CREATE_TOPICS, 1)
        await consumer.send(create("payments") + metadata("orders"))
        topics.recover()
        await wait(0.5)
        assert (len(admin.responses), len(consumer.responses)) == (2, 4)
        await wait(2)
        assert (len(consumer.responses), list(topics.ids)) == (6, ["payments"])


@in_simulated_time
async def test_an_earlier_request_creates_nothing_when_it_is_sent_during_the_deletion(network):
    async with running(network) as (sidecar, topics, admin, consumer):
        delay(sidecar.brokers[1], ApiKey.CREATE_TOPICS, 1)
        await consumer.send(create("payments", timeout_ms=2000) + metadata("orders"))
        await admin.send(delete("orders"))
        await wait(2.5)
        assert (len(admin.responses), len(consumer.responses), list(topics.ids)) == (1, 6, ["payments"])


@in_simulated_time
async def test_a_routed_request_is_not_repeated_with_creation_turned_on(network):
    async with running(network, node_id=LEADER) as (sidecar, topics, admin, consumer):
        await admin.ask(create("payments"))
        delay(sidecar.brokers[1], ApiKey.DELETE_TOPICS, 1)
        await admin.send(delete("orders"))
        (topic,) = (await consumer.ask(metadata("orders")))["topics"]
        assert (topic["error_code"], list(topics.ids)) == (ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, ["payments"])
