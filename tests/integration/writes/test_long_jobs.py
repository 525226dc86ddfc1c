"""Programs that go on for longer than it takes `auto` to find a bulk job, with default settings.

The admin clients have the software name of Java, because the writes of other libraries are always held.

A late write must be as safe as the first, and nothing may wait for a write that it does not use. What has waited is
read from the sidecar's counters; how long jobs take is measured by `tests.benchmarks.bulk`.
"""

import time
from contextlib import ExitStack, closing
from functools import partial
from itertools import count

import pytest
from confluent_kafka import Consumer, ConsumerGroupTopicPartitions, Producer, TopicPartition
from confluent_kafka.admin import (
    AclBinding,
    AclBindingFilter,
    AclOperation,
    AclPermissionType,
    ConfigResource,
    NewTopic,
    OffsetSpec,
    ResourcePatternType,
    ResourceType,
)

from tests.support.change_then_use import TIMEOUT_S, Access, java_cases, late_group, results, send_record
from tests.support.matrix import every_kafka_nightly
from tests.support.sidecar_admin import SidecarAdmin
from tests.support.write_series import AUTO, ON_USE, ROUNDS, change_retention, sidecar_of_alice, write_until_bulk

pytestmark = [pytest.mark.kafka, every_kafka_nightly]

DEFAULT_CLIENT_ID = "rdkafka"
SUITE_S = 12
"""Longer than the ten seconds after which a series of writes may count as a bulk job."""
QUICK_ROUNDS = max(ROUNDS, 20)
"""For rounds that take milliseconds."""


@pytest.fixture
def mode():
    return AUTO


@pytest.fixture
def direct(kafka):
    return Access(kafka.sasl_brokers, kafka.lagging_broker)


@pytest.fixture
def old_topic(kafka, direct, topic_name):
    """A topic from before the sidecar's start. Broker 1 leads its first partition, the late broker its second."""
    admin, name = direct.admin(), f"old-{topic_name}"
    results(admin.create_topics([NewTopic(name, 2, replica_assignment=[[1], [direct.late]])]))
    kafka.wait_caught_up(effective=True)
    yield name
    # Hundreds of topics would slow down the tests that share the cluster.
    kafka.lag(0)
    results(admin.delete_topics([each for each in admin.list_topics(timeout=TIMEOUT_S).topics if topic_name in each]))


@pytest.fixture
def sidecar(kafka, old_topic, mode, tmp_path):
    with sidecar_of_alice(kafka, tmp_path, {"write_barrier": ON_USE} if mode == ON_USE else {}) as process:
        yield process
        print(process.log_tail())  # noqa: T201 -- pytest shows it if the test has failed


@pytest.fixture
def at(kafka, sidecar):
    return Access(sidecar.nodes, kafka.lagging_broker, writer=DEFAULT_CLIENT_ID, poses_as_java=True)


@pytest.fixture
def counters(sidecar):
    return SidecarAdmin(sidecar.admin)


def suite(prefix):
    """Yields new names for `SUITE_S`, and then one for each round."""
    numbers, end_s = count(), time.monotonic() + SUITE_S
    while time.monotonic() < end_s:
        yield f"{prefix}-{next(numbers)}"
    for _ in range(ROUNDS):
        yield f"{prefix}-{next(numbers)}"


def create(admin, at, *name):
    """Creates a topic that the late broker leads; returns its name, which has these parts."""
    topic = "-".join(map(str, name))
    results(admin.create_topics([at.topic(topic)]))
    return topic


def may_write(user, topic, pattern=ResourcePatternType.LITERAL):
    rule = (f"User:{user}", "*", AclOperation.WRITE, AclPermissionType.ALLOW)
    return AclBinding(ResourceType.TOPIC, topic, pattern, *rule)


def test_joined_consumer_commits_for_each_new_topic(kafka, direct, at, old_topic, topic_name):
    admin, end_s = at.admin(), time.monotonic() + TIMEOUT_S
    with closing(Consumer({**at.client(), "group.id": late_group(direct)})) as consumer:
        consumer.subscribe([old_topic])
        while not consumer.assignment():
            assert consumer.poll(0.1) is None
            assert time.monotonic() < end_s, "the consumer has not joined"
        kafka.lag(700)
        for name in suite(topic_name):
            partition = TopicPartition(create(admin, at, name), 0, 0)
            (committed,) = consumer.commit(offsets=[partition], asynchronous=False)
            assert committed.error is None, name


@pytest.mark.ci
def test_running_producer_sends_to_each_topic_that_it_is_granted(kafka, at, counters, topic_name):
    admin, writes = at.admin(), 0
    # Without any ACL, everybody has access.
    results(admin.create_acls([may_write("carol", topic_name, ResourcePatternType.PREFIXED)]))
    before = counters.holds(why="write barrier", outcome="proven")
    kafka.lag(500)
    with Producer(at.client("bob")) as producer:
        for name in suite(topic_name):
            results(admin.create_acls([may_write("bob", create(admin, at, name))]))
            writes += 2
            assert send_record(producer, name, b"order") == 0
    confirmed = counters.holds(why="write barrier", outcome="proven") - before
    assert confirmed == writes, "a program that uses its writes is no bulk job"


# With `auto`, the first round ends the bulk job. With `on_use`, the write of every round is acknowledged early.
@pytest.mark.parametrize("mode", [AUTO, pytest.param(ON_USE, marks=pytest.mark.nightly)])
def test_bulk_job_sets_offsets_beside_a_producer_with_its_client_id(kafka, direct, sidecar, at, old_topic, topic_name):
    admin, group = at.admin(), late_group(direct)

    def set_offset(topic):
        offsets = ConsumerGroupTopicPartitions(group, [TopicPartition(topic, 0, 0)])
        (altered,) = results(admin.alter_consumer_group_offsets([offsets]))
        assert altered.topic_partitions[0].error is None, topic

    with Producer(at.client()) as producer:
        send_record(producer, old_topic, b"order")
        set_offset(old_topic)
        kafka.lag(500)
        write_until_bulk(sidecar, partial(create, admin, at, topic_name, "bulk"))
        for number in range(ROUNDS):
            set_offset(create(admin, at, topic_name, number))


@pytest.mark.ci
def test_first_send_to_another_broker_does_not_wait_for_a_bulk_job(kafka, sidecar, at, counters, old_topic, topic_name):
    admin = at.admin()
    with ExitStack() as stack:
        producers = [stack.enter_context(Producer(at.client(node_id=1))) for _ in range(ROUNDS)]
        for producer in producers:
            # Else librdkafka may look the topic up only after a second.
            producer.list_topics(old_topic, timeout=TIMEOUT_S)
            send_record(producer, old_topic, b"first", partition=0)
        kafka.lag(500)
        write_until_bulk(sidecar, partial(create, admin, at, topic_name, "bulk"))
        for number, producer in enumerate(producers):
            create(admin, at, topic_name, number)
            assert send_record(producer, old_topic, b"second", partition=1) == number
    assert counters.holds(why="first use") == 0


def test_suite_after_a_bulk_job_is_no_bulk_job(kafka, sidecar, at, counters, old_topic, topic_name):
    admin = at.admin()
    # A bulk job waits for most of its time. Without a late broker, the job of a busy machine may not.
    kafka.lag(500)
    write_until_bulk(sidecar, partial(change_retention, admin, old_topic))
    kafka.lag(0)
    for number in range(QUICK_ROUNDS):
        partition = TopicPartition(create(admin, at, topic_name, number), 0)
        (latest,) = results(admin.list_offsets({partition: OffsetSpec.latest()}))
        assert latest.offset == 0
    # Only the first topic is acknowledged early. Its use may take a login and two requests.
    assert counters.holds(why="first use") <= 3


@pytest.mark.nightly
def test_topics_that_java_has_queued_do_not_expire_if_each_is_used(kafka, at, topic_name):
    with java_cases(kafka) as in_java:
        in_java("queue_and_use_topics")(at, topic_name)


def configs_then_acls(admin, topic):
    (configs,) = results(admin.describe_configs([ConfigResource("topic", topic)]))
    anybody = (None, None, AclOperation.ANY, AclPermissionType.ANY)
    acls = admin.describe_acls(AclBindingFilter(ResourceType.TOPIC, topic, ResourcePatternType.LITERAL, *anybody))
    assert ("retention.ms" in configs, acls.result(TIMEOUT_S)) == (True, [])


def broker_then_topic(admin, topic):
    for resource in (ConfigResource("broker", "1"), ConfigResource("topic", topic)):
        (configs,) = results(admin.describe_configs([resource]))
        assert "compression.type" in configs


@pytest.mark.parametrize("read", [configs_then_acls, broker_then_topic], ids=lambda read: read.__name__)
def test_job_that_only_reads_does_not_wait_for_effects(at, counters, old_topic, read):
    admin = at.admin()
    for _ in range(QUICK_ROUNDS):
        read(admin, old_topic)
    # A wait for a probe takes milliseconds, one for the next record half a second. The start of the session, and a
    # pause of the machine, cause a few long ones.
    brief = counters.metric("tidegate_held_seconds_bucket", le="0.25")
    assert counters.metric("tidegate_held_seconds_count") - brief < QUICK_ROUNDS / 3
