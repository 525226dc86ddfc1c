"""With default settings, a topic can be used as soon as a client hears of it, whoever has made it.

    created   a Metadata request creates it, and the client writes to its leaders
    polled    somebody else creates it; the client polls until it appears, and asks its leader for offsets
    assigned  somebody else creates it; a KIP-848 heartbeat assigns it, and the client asks for its metadata

Broker 2 is late. The cluster is one of its own, because the shared one creates no topics for Metadata requests.
"""

import asyncio
import os
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager

import pytest
from confluent_kafka import Consumer, KafkaException, Producer, TopicPartition

from tests.support import raw_topics
from tests.support.kafka import KafkaCluster
from tests.support.line_program import line_program
from tests.support.sidecar import SidecarProcess
from tests.support.sidecar_admin import SidecarAdmin
from tests.support.state_client import StateClient
from tests.support.steady_work import GO, JAVA, build_others, start_program
from tidegate.codec.api_keys import ApiKey

pytestmark = pytest.mark.kafka

ROUNDS = 50 if os.environ.get("TIDEGATE_NIGHTLY") else 5
AT_ONCE = 5
PROMPT, LATE = 1, 2
LAG_MS = 700
TIMEOUT_S = 30
POLL_S = 0.05


@pytest.fixture(scope="module")
def cluster():
    overrides = {
        "auto.create.topics.enable": "true",
        "num.partitions": 2,
        "default.replication.factor": 1,
        "offsets.topic.num.partitions": 1,
        # Or the late broker may catch up while the coordinator delays an assignment by a second.
        "group.consumer.assignment.interval.ms": 0,
    }
    with KafkaCluster(controllers=1, brokers=2, overrides=overrides) as kafka:
        # So the prompt broker coordinates every group.
        raw_topics.create(kafka.brokers[PROMPT], "__consumer_offsets", [PROMPT], cleanup_policy="compact")
        raw_topics.create(kafka.brokers[PROMPT], "first-log", [LATE])
        kafka.wait_caught_up(effective=True)
        kafka.lag(LAG_MS)
        yield kafka


@pytest.fixture(scope="module")
def sidecar(cluster):
    with SidecarProcess(cluster.bootstrap) as process:
        yield process


def attempts():
    deadline = time.monotonic() + TIMEOUT_S
    while time.monotonic() < deadline:
        yield
        time.sleep(POLL_S)
    raise TimeoutError


# librdkafka


def librdkafka_created(nodes, topic):
    # Retries would hide a leader that is not ready.
    producer, errors = Producer({"bootstrap.servers": str(nodes[PROMPT]), "retries": 0}), []
    any(producer.list_topics(topic, TIMEOUT_S).topics[topic].partitions for _ in attempts())
    for partition in range(2):
        producer.produce(topic, b"value", partition=partition, on_delivery=lambda error, _: errors.append(error))
    producer.flush(TIMEOUT_S)
    return "ok" if errors == [None, None] else str(errors)


def librdkafka_polled(nodes, topic):
    with closing(Consumer({"bootstrap.servers": str(nodes[LATE]), "group.id": topic})) as consumer:
        any(consumer.list_topics(topic, TIMEOUT_S).topics[topic].partitions for _ in attempts())
        try:
            offsets = consumer.get_watermark_offsets(TopicPartition(topic, 0), TIMEOUT_S)
        except KafkaException as error:
            return str(error)
    return "ok" if offsets == (0, 0) else str(offsets)


def librdkafka_assigned(nodes, topic):
    settings = {"bootstrap.servers": str(nodes[LATE]), "group.id": topic, "group.protocol": "consumer"}
    with closing(Consumer(settings)) as consumer:
        consumer.subscribe([topic])
        for _ in attempts():
            if (message := consumer.poll(0)) is not None:
                return str(message.error())
            if consumer.assignment():
                break
        return str(consumer.list_topics(topic, TIMEOUT_S).topics[topic].error or "ok")


# Single requests, for which the test chooses the broker


def ask(address, api_key, api_version, **body):
    async def once():
        async with await StateClient.open(address) as client:
            return await client.ask(api_key, api_version, body)

    return asyncio.run(once())


def verdict(response):
    return "ok" if response.errors() == {0} else f"errors {response.errors()}"


def wire_polled(nodes, topic):
    for _ in attempts():
        # Another client of the service, whose reads make the session newer than the late broker.
        raw_topics.partition(nodes[PROMPT], "first-log")
        if raw_topics.partition(nodes[LATE], topic):
            break
    wanted = [{"name": topic, "partitions": [{"partition_index": 0, "timestamp": -1}]}]
    return verdict(ask(nodes[LATE], ApiKey.LIST_OFFSETS, 7, replica_id=-1, topics=wanted))


def wire_assigned(nodes, topic):
    member = {"group_id": topic, "member_id": topic, "rebalance_timeout_ms": 60_000, "topic_partitions": []}
    for _ in attempts():
        response = ask(nodes[PROMPT], ApiKey.CONSUMER_GROUP_HEARTBEAT, 1, subscribed_topic_names=[topic], **member)
        if assigned := (response.body["assignment"] or {}).get("topic_partitions"):
            break
    return verdict(ask(nodes[LATE], ApiKey.METADATA, 12, topics=[{"topic_id": assigned[0]["topic_id"], "name": None}]))


IN_PYTHON = {
    ("created", "librdkafka"): librdkafka_created,
    ("polled", "librdkafka"): librdkafka_polled,
    ("assigned", "librdkafka"): librdkafka_assigned,
    ("polled", "wire"): wire_polled,
    ("assigned", "wire"): wire_assigned,
}


@contextmanager
def user(cluster, nodes, case, client):
    """Yields a function that starts a round with a topic; its future result is `ok` or the error."""
    if client == "java":
        with line_program(cluster.start_java(JAVA / "RevealedTopics.java", str(nodes[PROMPT]), case)) as use:
            yield use
    elif client == "kafka-go":
        build_others()
        with line_program(start_program(str(GO / "build" / "clients"), "dial-kafka-go", str(nodes[PROMPT]))) as use:
            yield use
    else:
        with ThreadPoolExecutor(AT_ONCE) as pool:
            yield lambda topic: pool.submit(IN_PYTHON[case, client], nodes, topic)


def failures(cluster, nodes, case, client, name, rounds=ROUNDS):
    def play(topic):
        if case == "assigned":
            raw_topics.create(cluster.brokers[PROMPT], topic, [PROMPT])
            any(raw_topics.partition(cluster.brokers[PROMPT], topic) for _ in attempts())
        result = use(topic)
        if case == "polled":
            raw_topics.create(cluster.brokers[PROMPT], topic, [LATE])
        return result.result(TIMEOUT_S)

    # Side by side, the reads of other rounds would advance the session in the heartbeat's place.
    at_once = 1 if (case, client) == ("assigned", "wire") else AT_ONCE
    with user(cluster, nodes, case, client) as use, ThreadPoolExecutor(at_once) as pool:
        failed = [result for result in pool.map(play, (f"{name}-{n}" for n in range(rounds))) if result != "ok"]
    print(f"{name}: {len(failed)} of {rounds} rounds failed", *failed[:1])  # noqa: T201 -- the result of the nightly run
    return failed


@pytest.mark.parametrize(
    ("case", "client"),
    [*IN_PYTHON, ("created", "kafka-go"), ("created", "java"), ("polled", "java"), ("assigned", "java")],
)
def test_the_topic_can_be_used(cluster, sidecar, topic_name, case, client):
    assert failures(cluster, sidecar.nodes, case, client, topic_name) == [], sidecar.log_tail()


@pytest.mark.parametrize(("case", "client"), [("created", "kafka-go"), ("assigned", "wire")])
def test_directly_it_cannot(cluster, topic_name, case, client):
    assert failures(cluster, cluster.brokers, case, client, topic_name, 10)


def test_routing_alone_leads_to_a_leader_that_is_not_ready(cluster, topic_name):
    with SidecarProcess(cluster.bootstrap, settings={"consistency": {"write_barrier": "none"}}) as routing:
        assert failures(cluster, routing.nodes, "polled", "wire", topic_name, 10)


def test_reads_without_a_change_are_not_counted_as_prevented(sidecar):
    admin = SidecarAdmin(sidecar.admin)
    before = admin.metric("tidegate_requests_total", decision="route")
    for _ in attempts():
        for node_id in (PROMPT, LATE) * 10:
            raw_topics.partition(sidecar.nodes[node_id], "first-log")
        if admin.metric("tidegate_requests_total", decision="route") >= before + 100:
            break
    assert admin.metric("tidegate_stale_reads_prevented_total") == 0
