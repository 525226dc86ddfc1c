"""An upgrade lets no request take effect twice: librdkafka on real Kafka, directly and through a sidecar process.

A request stalls on its way to the broker, and the sidecar gets SIGUSR2. If the sidecar closed the connection, the
client would repeat the request and go on, and the stalled copy would then undo the client's next step.
"""

import os
import signal
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor, wait
from contextlib import closing

import pytest
from confluent_kafka import Consumer, KafkaError, KafkaException, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic

from tests.comparison.records.topics import read_logs
from tests.support.gateway import STALL_S, Gateway, Stall
from tests.support.kafka import KafkaCluster
from tests.support.sidecar import SidecarProcess
from tests.support.waiting import PATIENCE_S
from tidegate.codec.api_keys import ApiKey

pytestmark = pytest.mark.kafka

Script = Callable[[dict[str, str], str, Stall], object]
"""Gets a client's settings, its topic and its stall; returns what the application sees in the end."""


def create_topic(admin: AdminClient, name: str) -> None:
    admin.create_topics([NewTopic(name, 1)])[name].result(PATIENCE_S)


def upgrade_in_stall(kafka: KafkaCluster, prefix: str, api_key: ApiKey, script: Script) -> dict[str, object]:
    """Returns the script's result on each route, once the sidecar has been upgraded."""
    with (
        Gateway(kafka.brokers) as gateway,
        SidecarProcess(gateway.bootstrap) as sidecar,
        ThreadPoolExecutor() as pool,
    ):
        stalls = []
        results = {}
        for route, bootstrap in {"direct": gateway.bootstrap, "sidecar": str(sidecar.bootstrap)}.items():
            name = f"{prefix}-{route}"
            create_topic(AdminClient({"bootstrap.servers": kafka.bootstrap}), name)
            kafka.wait_caught_up(effective=True)
            stalls.append(gateway.stall(name, api_key))
            results[route] = pool.submit(script, {"bootstrap.servers": bootstrap, "client.id": name}, name, stalls[-1])
        assert all(stall.began.wait(PATIENCE_S) for stall in stalls), results
        start = len(sidecar.log)
        os.kill(sidecar.pid, signal.SIGUSR2)
        wait(results.values(), STALL_S)
        for stall in stalls:
            stall.end()
        sidecar.wait_for_line("^tidegate ready", start=start, timeout_s=PATIENCE_S)
        return {route: result.result() for route, result in results.items()}


def test_aborted_record_stays_hidden(kafka: KafkaCluster, topic_name: str) -> None:
    def script(settings: dict[str, str], name: str, stall: Stall) -> object:
        producer = Producer(settings | {"transactional.id": name})
        producer.init_transactions(PATIENCE_S)
        producer.begin_transaction()
        producer.produce(name, b"1")
        producer.commit_transaction(PATIENCE_S)
        producer.begin_transaction()
        producer.produce(name, b"2")
        assert producer.flush(PATIENCE_S) == 0
        stall.end()
        outcome = "aborted"
        try:
            producer.abort_transaction(PATIENCE_S)
        except KafkaException as error:
            outcome = error.args[0].name()
        # A consumer gets this record only after the broker has ended both transactions.
        plain = Producer({"bootstrap.servers": kafka.bootstrap})
        plain.produce(name, b"3")
        assert plain.flush(PATIENCE_S) == 0
        return outcome, read_logs(kafka, {name: {3}}, quiet_s=PATIENCE_S)[name]

    results = upgrade_in_stall(kafka, topic_name, ApiKey.END_TXN, script)
    assert results == {"direct": ("aborted", [1, 3]), "sidecar": ("aborted", [1, 3])}


def test_committed_offset_does_not_go_back(kafka: KafkaCluster, topic_name: str) -> None:
    def script(settings: dict[str, str], name: str, stall: Stall) -> object:
        with closing(Consumer(settings | {"group.id": name, "enable.auto.commit": False})) as consumer:
            kafka.wait_until(lambda: has_coordinator(consumer, name), "the group has no coordinator")
            for offset in (10, 20):
                consumer.commit(offsets=[TopicPartition(name, 0, offset)], asynchronous=False)
            stall.end()
            return consumer.committed([TopicPartition(name, 0)], PATIENCE_S)[0].offset

    assert upgrade_in_stall(kafka, topic_name, ApiKey.OFFSET_COMMIT, script) == {"direct": 20, "sidecar": 20}


def test_recreated_topic_stays(kafka: KafkaCluster, topic_name: str) -> None:
    def script(settings: dict[str, str], name: str, stall: Stall) -> object:
        admin = AdminClient(settings)
        repeat_if_disconnected(lambda: admin.delete_topics([name])[name].result(PATIENCE_S))
        repeat_if_disconnected(lambda: create_topic(admin, name))
        stall.end()
        kafka.wait_caught_up()
        return name in AdminClient({"bootstrap.servers": kafka.bootstrap}).list_topics(timeout=PATIENCE_S).topics

    assert upgrade_in_stall(kafka, topic_name, ApiKey.DELETE_TOPICS, script) == {"direct": True, "sidecar": True}


def has_coordinator(consumer: Consumer, topic: str) -> bool:
    """The coordinators of a new cluster reject requests until they have loaded their partitions."""
    try:
        consumer.committed([TopicPartition(topic, 0)], PATIENCE_S)
    except KafkaException:
        return False
    return True


def repeat_if_disconnected(call: Callable[[], object]) -> None:
    """librdkafka leaves the retry of an admin request to the application."""
    try:
        call()
    except KafkaException as error:
        if error.args[0].code() != KafkaError._TRANSPORT:
            raise
        call()
