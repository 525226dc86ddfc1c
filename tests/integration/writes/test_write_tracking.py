"""What a client finds right after a write, through a sidecar with default settings.

The shared cluster does not auto-create topics, so these tests have a cluster of their own.
"""

from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from dataclasses import replace

import pytest
from confluent_kafka import Consumer, KafkaError, KafkaException, Producer, TopicPartition
from confluent_kafka.admin import (
    AclBinding,
    AclBindingFilter,
    AdminClient,
    AlterConfigOpType,
    ConfigEntry,
    ConfigResource,
    NewTopic,
)
from kio.schema.errors import ErrorCode
from kio.schema.metadata.v12 import MetadataResponse

from tests.support import raw_topics
from tests.support.kafka import KafkaCluster
from tests.support.raw_client import ask_once
from tests.support.sidecar import SidecarProcess
from tests.support.sidecar_admin import SidecarAdmin
from tests.support.workload.topics import metadata_of

pytestmark = pytest.mark.kafka

PROMPT = 1
LATE = 2
LAG_MS = 1000
TIMEOUT_S = 60
CONSUMERS = 20
WRITERS = 300
CONTROLLER_DELAY_MS = 20


@pytest.fixture(scope="module")
def running_cluster():
    overrides = {"auto.create.topics.enable": "true", "offsets.topic.num.partitions": 1}
    with KafkaCluster(controllers=1, brokers=2, overrides=overrides) as cluster:
        # The late broker coordinates every group.
        raw_topics.create(cluster.brokers[PROMPT], "__consumer_offsets", [LATE], cleanup_policy="compact")
        cluster.wait_caught_up(effective=True)
        yield cluster


@pytest.fixture
def cluster(running_cluster):
    yield running_cluster
    running_cluster.heal()


@pytest.fixture
def one_broker(cluster):
    cluster.shut_down(LATE)
    cluster.wait_ready()


@pytest.fixture
def sidecar(cluster):
    with SidecarProcess(cluster.bootstrap) as process:
        yield process


@pytest.fixture
def admin(sidecar):
    return AdminClient({"bootstrap.servers": str(sidecar.bootstrap)})


def wait_for(futures):
    for future in futures.values():
        future.result(TIMEOUT_S)


def commit_error(consumer, topic):
    try:
        consumer.commit(offsets=[TopicPartition(topic, 0, 1)], asynchronous=False)
    except KafkaException as error:
        return error.args[0].code()
    return None


def produce_and_commit(address, topic):
    """Auto-creates a topic with a record, and commits the record's offset; returns the commit's error code."""
    settings = {"bootstrap.servers": str(address)}
    with closing(Consumer(settings | {"group.id": topic})) as consumer:
        producer = Producer(settings)
        producer.produce(topic, b"value")
        assert producer.flush(TIMEOUT_S) == 0
        return commit_error(consumer, topic)


def test_commit_after_auto_creation(cluster, sidecar, topic_name):
    cluster.lag(LAG_MS)
    # Kafka picks each leader at random, and only a topic with a prompt leader is ahead of its coordinator.
    topics = [f"{topic_name}-{number}" for number in range(CONSUMERS)]
    with ThreadPoolExecutor(CONSUMERS) as pool:
        errors = list(pool.map(lambda topic: produce_and_commit(sidecar.nodes[PROMPT], topic), topics))
    assert errors == [None] * CONSUMERS


def test_direct_commit_fails(cluster, topic_name):
    address = cluster.brokers[PROMPT]
    with closing(Consumer({"bootstrap.servers": str(address), "group.id": topic_name})) as consumer:
        cluster.pause_feed()
        Producer({"bootstrap.servers": str(address)}).list_topics(topic_name, TIMEOUT_S)
        cluster.wait_until(lambda: raw_topics.partition(address, topic_name) is not None, "no topic is created")
        assert commit_error(consumer, topic_name) == KafkaError.UNKNOWN_TOPIC_OR_PART


def test_deleted_topic_is_unknown(sidecar, admin, topic_name):
    wait_for(admin.create_topics([NewTopic(topic_name, 1)]))
    wait_for(admin.delete_topics([topic_name]))
    # librdkafka's list_topics sends two requests, and the second races with the auto-creation that the first starts.
    request = replace(metadata_of([topic_name]), allow_auto_topic_creation=True)
    (topic,) = ask_once(sidecar.nodes[PROMPT], request, MetadataResponse).topics
    assert topic.error_code == ErrorCode.unknown_topic_or_partition


def test_describe_acls_is_not_held(sidecar, admin, topic_name):
    fields = ("TOPIC", topic_name, "LITERAL", "User:bob", "*", "READ", "ALLOW")
    metrics = SidecarAdmin(sidecar.admin)

    def describe():
        return admin.describe_acls(AclBindingFilter(*fields)).result(TIMEOUT_S)

    def required_holds():
        # A read that could be sent may wait for a quicker broker. A broker that has just started is often slow.
        return metrics.holds(api="DescribeAcls") - metrics.holds(api="DescribeAcls", why="slow broker")

    # The first read of a session waits for the head.
    describe()
    holds_before = required_holds()
    wait_for(admin.create_topics([NewTopic(topic_name, 1)]))
    assert describe() == []
    wait_for(admin.create_acls([AclBinding(*fields)]))
    assert describe() == [AclBinding(*fields)]
    assert required_holds() == holds_before, [row["text"] for row in metrics.rows("/recent")]


def test_reads_among_queued_writes(cluster, one_broker, sidecar, admin, topic_name):
    wait_for(admin.create_topics([NewTopic(topic_name, 1)]))
    clients = [AdminClient({"bootstrap.servers": str(sidecar.bootstrap)}) for _ in range(WRITERS)]
    # A broker forwards one request at a time, so this delay makes the queue outlast wait_timeout_ms on any machine.
    cluster.lag_everywhere(CONTROLLER_DELAY_MS, feed_only=False)

    def change_and_read(number):
        client = clients[number]
        entry = ConfigEntry("retention.ms", str(1_000_000 + number), incremental_operation=AlterConfigOpType.SET)
        wait_for(client.incremental_alter_configs([ConfigResource("topic", topic_name, incremental_configs=[entry])]))
        return client.list_topics(topic_name, TIMEOUT_S).topics[topic_name].error

    with ThreadPoolExecutor(WRITERS) as pool:
        assert list(pool.map(change_and_read, range(WRITERS))) == [None] * WRITERS
