"""Clients that read, or start to produce, while there is no active controller: what works directly works through us."""

import asyncio

import pytest
from confluent_kafka import KafkaError, Producer
from confluent_kafka.admin import AdminClient, ConfigResource
from kio.schema.errors import ErrorCode

from tests.support import raw_topics
from tests.support.gateway import Gateway
from tests.support.raw_client import ask_once
from tests.support.sidecar import SidecarProcess
from tests.support.workload.topics import write_topics
from tidegate.codec.api_keys import ApiKey

pytestmark = pytest.mark.kafka

READS = 5
JOB_TOPICS = 10
CALL_TIMEOUT_S = 30
PRODUCER_TIMEOUT_S = 15
FORWARDING_TIMEOUT_S = 180
"""A broker tries for a minute to forward a write to a controller, and may be busy with another request first."""
ELECTION_S = 5
"""As on a busy machine: well above the default `wait_timeout_ms`."""


def read(admin, topic):
    """Returns "found", "missing" or the client's error. Unlike `list_topics`, librdkafka never repeats this call."""
    (future,) = admin.describe_configs([ConfigResource("topic", topic)], request_timeout=CALL_TIMEOUT_S).values()
    if (exception := future.exception()) is None:
        return "found"
    (error,) = exception.args
    return "missing" if error.code() == KafkaError.UNKNOWN_TOPIC_OR_PART else error.name()


def produce(bootstrap, topic):
    """Sends one record with a new producer, and returns "delivered" or what else happened."""
    results = []
    producer = Producer({"bootstrap.servers": bootstrap})
    producer.produce(topic, b"value", on_delivery=lambda error, _: results.append(error or "delivered"))
    producer.flush(PRODUCER_TIMEOUT_S)
    producer.purge()
    return results[0] if results else "still queued"


def test_timed_out_write_blocks_nobody(kafka, topic_name):
    raw_topics.create(kafka.brokers[1], topic_name, [1, 2, 3])
    kafka.wait_caught_up()
    with SidecarProcess(kafka.bootstrap) as sidecar:
        routes = {"direct": kafka.bootstrap, "sidecar": str(sidecar.bootstrap)}
        admins = {route: AdminClient({"bootstrap.servers": bootstrap}) for route, bootstrap in routes.items()}
        assert [read(admin, topic_name) for admin in admins.values()] == ["found", "found"]
        for controller_id in kafka.controllers:
            kafka.kill(controller_id)

        write = write_topics([f"{topic_name}-never"])
        response = ask_once(sidecar.nodes[1], write.request, write.response_type, timeout_s=FORWARDING_TIMEOUT_S)
        assert write.errors(response) == [ErrorCode.request_timed_out]

        results = {
            route: [*(read(admins[route], topic_name) for _ in range(READS)), produce(bootstrap, topic_name)]
            for route, bootstrap in routes.items()
        }
        assert results["direct"] == [*["found"] * READS, "delivered"]
        assert results["sidecar"] == results["direct"], sidecar.log_tail()


def after_create_topics(interrupt):
    """Calls `interrupt` when Kafka has acknowledged a CreateTopics, and before the sidecar gets that response."""
    return lambda header: interrupt() if header.api_key == ApiKey.CREATE_TOPICS else None


async def test_reads_wait_through_an_election(kafka, topic_name):
    active = await asyncio.to_thread(kafka.active_controller)
    busy = next(node_id for node_id in kafka.controllers if node_id != active)

    def fail_over():
        kafka.kill(active)
        kafka.stop(busy)

    async def end_election():
        await asyncio.sleep(ELECTION_S)
        kafka.resume(busy)

    async with Gateway(kafka.brokers) as gateway:
        gateway.on_response = after_create_topics(fail_over)
        with await asyncio.to_thread(SidecarProcess, gateway.bootstrap) as sidecar:
            routes = {"direct": kafka.bootstrap, "sidecar": str(sidecar.bootstrap)}
            admins = {route: AdminClient({"bootstrap.servers": bootstrap}) for route, bootstrap in routes.items()}

            async def reads(route):
                return [await asyncio.to_thread(read, admins[route], topic_name) for _ in range(READS)]

            assert await reads("sidecar") == ["missing"] * READS
            await asyncio.to_thread(raw_topics.create, sidecar.nodes[1], topic_name, [1])
            direct, through, _ = await asyncio.gather(reads("direct"), reads("sidecar"), end_election())
            assert set(direct) <= {"found", "missing"}
            assert through == ["found"] * READS, sidecar.log_tail()


async def test_outage_in_a_bulk_job(kafka, topic_name):
    """The controllers fail when broker 1 shows the job's last topic, before the sidecar can ask for the head."""
    topics = [f"{topic_name}-{number}" for number in range(JOB_TOPICS)]
    acknowledged = iter(topics)

    def fail_after_the_last():
        if next(acknowledged) == topics[-1]:
            kafka.wait_until(lambda: raw_topics.partition(kafka.brokers[1], topics[-1]) is not None, "no topic")
            for controller_id in kafka.controllers:
                kafka.kill(controller_id)

    def run_job(sidecar):
        for topic in topics[:-1]:
            raw_topics.create(sidecar.nodes[1], topic, [1])
        kafka.wait_caught_up()
        kafka.pause_feed()
        raw_topics.create(sidecar.nodes[1], topics[-1], [1])

    def use(bootstrap):
        return produce(bootstrap, topics[0]), read(AdminClient({"bootstrap.servers": bootstrap}), topics[0])

    # A bulk job's writes are acknowledged as with `on_use`.
    settings = {"consistency": {"write_barrier": "on_use"}}
    async with Gateway(kafka.brokers) as gateway:
        gateway.on_response = after_create_topics(fail_after_the_last)
        with await asyncio.to_thread(SidecarProcess, gateway.bootstrap, settings=settings) as sidecar:
            await asyncio.to_thread(run_job, sidecar)
            assert await asyncio.to_thread(use, kafka.bootstrap) == ("delivered", "found")
            assert await asyncio.to_thread(use, str(sidecar.bootstrap)) == ("delivered", "found"), sidecar.log_tail()
            late = kafka.lagging_broker
            assert await asyncio.to_thread(raw_topics.partition, kafka.brokers[late], topics[-1]) is None
            assert await asyncio.to_thread(raw_topics.partition, sidecar.nodes[late], topics[-1]) is not None
