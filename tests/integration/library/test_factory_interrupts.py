"""Ctrl-C ends a program whose factory cannot deliver its records, or commit its offsets."""

import subprocess
import sys

import pytest

from tests.support.waiting import PATIENCE_S
from tidegate import ConsistencyContextStore, Factory
from tidegate.runtime.free_ports import free_ports

pytestmark = pytest.mark.slow

PROGRAM = """
import psutil, signal, sys, tidegate, tidegate.client_libraries.flushing
from confluent_kafka.admin import NewTopic
from tidegate.testing.embedded_kafka import EmbeddedKafka

library, when = sys.argv[1:]
tidegate.client_libraries.flushing.INTERRUPTED_S = 0.1
signal.signal(signal.SIGALRM, signal.default_int_handler)
cluster = EmbeddedKafka()
with tidegate.Factory(tidegate.ConsistencyContextStore(), cluster.bootstrap) as factory:
    factory.admin().create_topics([NewTopic("orders", 1)])["orders"].result()
    if library == "kafka-python":
        producer = factory.producer({"enable_idempotence": False}, library=library)
        producer.partitions_for("orders")
        send = producer.send
    else:
        producer = factory.producer()
        send = producer.produce
    cluster.close()
    # On a connection that is still open, kafka-python would fail the record at once: this cluster refuses records.
    connected = lambda: {each.laddr for each in psutil.Process().net_connections() if each.raddr}
    before = connected()
    while library == "kafka-python" and before & connected():
        pass
    send("orders", b"record")
    if when == "in the block":
        raise KeyboardInterrupt
    signal.setitimer(signal.ITIMER_REAL, 0.3)
    if when == "in its own block":
        with producer:
            pass
"""

# librdkafka's mock cluster keeps records and groups, which the embedded one does not.
CONSUMER = """
import sys, tidegate, tidegate.client_libraries.flushing
from confluent_kafka import Producer, TopicPartition

cluster = Producer({"test.mock.num.brokers": 1})
cluster.produce("orders", b"record", partition=0)
cluster.flush()
broker = cluster.list_topics().brokers[1]
with tidegate.Factory(tidegate.ConsistencyContextStore.empty(), f"{broker.host}:{broker.port}") as factory:
    committed = lambda error, partitions: print(error or partitions[0].offset)
    rarely = {"auto.commit.interval.ms": 300_000, "session.timeout.ms": 300_000}
    consumer = factory.consumer({"group.id": "billing", "on_commit": committed, **rarely})
    consumer.assign([TopicPartition("orders", 0, 0)])
    consumer.poll()
    tidegate.client_libraries.flushing.INTERRUPTED_S = 60
    if sys.argv[1] == "stopped":
        tidegate.client_libraries.flushing.INTERRUPTED_S = 0.1
        cluster.close()
    raise KeyboardInterrupt
"""


@pytest.mark.parametrize(
    ("library", "when", "said"),
    [
        ("confluent-kafka", "in the block", "1 undelivered record"),
        ("confluent-kafka", "in the flush", "1 undelivered record"),
        ("confluent-kafka", "in its own block", "1 undelivered record"),
        ("kafka-python", "in the block", "undelivered records"),
    ],
)
def test_ctrl_c_ends_the_program_and_says_what_was_not_delivered(library, when, said):
    command = [sys.executable, "-c", PROGRAM, library, when]
    done = subprocess.run(command, capture_output=True, text=True, timeout=PATIENCE_S, check=False)
    assert f"a producer was closed with {said}" in done.stderr
    assert "Exception ignored" not in done.stderr
    assert done.returncode == -2, done.stderr


@pytest.mark.parametrize(("cluster", "committed"), [("running", "1\n"), ("stopped", "")])
def test_after_ctrl_c_a_consumer_commits_only_if_it_can(cluster, committed):
    command = [sys.executable, "-c", CONSUMER, cluster]
    done = subprocess.run(command, capture_output=True, text=True, timeout=PATIENCE_S, check=False)
    assert (done.returncode, done.stdout) == (-2, committed), done.stderr
    assert ("offsets are not committed" in done.stderr) == (not committed)


def test_a_producer_may_be_closed_within_its_block():
    with (
        Factory(ConsistencyContextStore.empty(), f"127.0.0.1:{free_ports(1)[0]}") as factory,
        factory.producer() as producer,
    ):
        producer.close()
    with pytest.raises(RuntimeError, match="closed"):
        producer.produce("orders")
