"""The classes of confluent-kafka that a factory does not create, on real Kafka with a late broker."""

import asyncio
import time

import pytest
from confluent_kafka import KafkaException, Producer, ShareConsumer
from confluent_kafka.admin import (
    AclBinding,
    AclOperation,
    AclPermissionType,
    AdminClient,
    AlterConfigOpType,
    ConfigEntry,
    ConfigResource,
    NewTopic,
    ResourcePatternType,
    ResourceType,
)
from confluent_kafka.aio import AIOConsumer, AIOProducer

from tests.support.factory_clients import TIMEOUT_S
from tests.support.factory_options import sasl_ssl
from tests.support.matrix import Feature, has
from tidegate import ConsistencyContextStore, Factory

pytestmark = pytest.mark.kafka

LAG_MS = 600
VALUE = b"record"


def value_of(record):
    if record.error():
        raise KafkaException(record.error())
    return record.value()


def with_aio_producer(options, topic):
    async def produce():
        async with AIOProducer(options) as producer:
            delivered = await producer.produce(topic, VALUE)
            await producer.flush()
            return value_of(await delivered)

    return asyncio.run(produce())


def with_aio_consumer(options, topic):
    async def consume():
        async with AIOConsumer(options | {"group.id": topic, "auto.offset.reset": "earliest"}) as consumer:
            await consumer.subscribe([topic])
            return value_of(await consumer.poll(TIMEOUT_S))

    return asyncio.run(consume())


def with_share_consumer(options, topic):
    deadline_s = time.monotonic() + TIMEOUT_S
    with ShareConsumer(options | {"group.id": topic}) as consumer:
        consumer.subscribe([topic])
        while not (records := consumer.poll(1)):
            assert time.monotonic() < deadline_s
        return value_of(records[0])


def grant(admin, user, topic):
    rule = ResourcePatternType.LITERAL, f"User:{user}", "*", AclOperation.ALL, AclPermissionType.ALLOW
    for created in admin.create_acls([AclBinding(ResourceType.TOPIC, topic, *rule)]).values():
        created.result(TIMEOUT_S)


def prepare(kafka, config, topic):
    """Creates a topic that has a record, and that only alice may use. Its group begins at that record."""
    admin = AdminClient(config)
    admin.create_topics([NewTopic(topic, 1, replica_assignment=[[kafka.lagging_broker]])])[topic].result(TIMEOUT_S)
    # The test cluster allows whatever has no ACL.
    grant(admin, "alice", topic)
    if has(kafka, Feature.SHARE_GROUPS):
        earliest = ConfigEntry("share.auto.offset.reset", "earliest", incremental_operation=AlterConfigOpType.SET)
        group = ConfigResource(ResourceType.GROUP, topic, incremental_configs=[earliest])
        admin.incremental_alter_configs([group])[group].result(TIMEOUT_S)
    kafka.wait_caught_up(effective=True)
    producer = Producer(config)
    producer.produce(topic, VALUE)
    assert producer.flush(TIMEOUT_S) == 0


@pytest.mark.parametrize(
    "use", [pytest.param(with_aio_producer, marks=pytest.mark.ci), with_aio_consumer, with_share_consumer]
)
def test_new_acl_can_be_used_at_once(kafka, topic_name, use):
    if use is with_share_consumer and not has(kafka, Feature.SHARE_GROUPS):
        pytest.skip("this Kafka has no share groups")
    alices = sasl_ssl("confluent-kafka", kafka.sasl_tls_bootstrap, kafka.authority.ca_file)
    bobs = sasl_ssl("confluent-kafka", kafka.sasl_tls_bootstrap, kafka.authority.ca_file, "bob")
    direct_topic = f"{topic_name}-direct"
    for topic in (topic_name, direct_topic):
        prepare(kafka, alices, topic)

    kafka.lag(LAG_MS)
    with Factory(ConsistencyContextStore()) as factory:
        admin = AdminClient(factory.options(alices))
        grant(admin, "bob", topic_name)
        assert use(factory.options(bobs), topic_name) == VALUE

    # With no broker getting metadata, the result depends neither on the client's choice nor on the machine's speed.
    kafka.lag_everywhere(None)
    grant(AdminClient(alices), "bob", direct_topic)
    with pytest.raises(KafkaException, match="TOPIC_AUTHORIZATION_FAILED"):
        use(bobs, direct_topic)
