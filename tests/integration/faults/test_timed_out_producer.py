"""A slow broker gets little of a producer's backlog after a timeout or an exit, directly and through the sidecar."""

import json
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

import pytest
from confluent_kafka import Producer

from tests.comparison.records.topics import read_logs
from tests.support import raw_topics
from tests.support.kafka import KafkaCluster
from tests.support.sidecar import SidecarProcess
from tests.support.waiting import PATIENCE_S
from tests.unit.sidecar.security.secured import secured, to_cluster

pytestmark = pytest.mark.kafka

RECORDS = 300
DUPLICATES_MAX = 12
"""Each side of the sidecar learns of the close from a failed write, which takes two requests of one or two records."""
SLOW_FOLLOWERS = {"replica.fetch.min.bytes": 1_000_000, "replica.fetch.wait.max.ms": 25}
EXITS_WITHOUT_FLUSH = """
import json, os, sys, time
from confluent_kafka import Producer

settings, topic, count = json.loads(sys.argv[1])
producer = Producer(settings | {"linger.ms": 0, "batch.num.messages": 1})
producer.produce(topic, "0")
producer.flush()
# The application runs for longer than the sidecar counts a hold of its first Metadata request.
time.sleep(2)
for number in range(1, count):
    producer.produce(topic, str(number))
producer.flush(0.2)
os._exit(0)
"""


@pytest.fixture(scope="module")
def slow_kafka():
    with KafkaCluster(controllers=1, brokers=2, overrides=SLOW_FOLLOWERS) as kafka:
        yield kafka


def produce(settings, topic, size):
    """Sends requests faster than the broker answers, until they time out."""
    producer = Producer(settings | {"socket.timeout.ms": 4000, "linger.ms": 0, "log_level": 0})
    producer.produce(topic, "0")
    assert producer.flush(PATIENCE_S) == 0
    for number in range(1, RECORDS):
        producer.produce(topic, str(number).ljust(size))
        time.sleep(0.005)
    assert producer.flush(PATIENCE_S) == 0


@contextmanager
def both_routes(kafka, tls, label):
    """Yields a new topic for the direct route and one for a sidecar, each with its producer's settings."""
    client_tls = {"security.protocol": "SSL", "ssl.ca.location": str(kafka.authority.ca_file)}
    direct = {"bootstrap.servers": kafka.bootstrap}
    options = {}
    if tls == "broker":
        direct = {"bootstrap.servers": kafka.tls_bootstrap, **client_tls}
        options["settings"] = {"cluster": to_cluster(kafka.authority)}
    elif tls == "listener":
        options["listener"] = secured(kafka.authority.sign("listener"))

    with SidecarProcess(direct["bootstrap.servers"], **options) as sidecar:
        through = {"bootstrap.servers": str(sidecar.bootstrap), **(client_tls if tls == "listener" else {})}
        routes = {f"direct-{tls}-{label}": direct, f"sidecar-{tls}-{label}": through}
        for topic in routes:
            raw_topics.create(kafka.brokers[1], topic, [1, 2])
        kafka.wait_caught_up(effective=True)
        yield routes


@pytest.mark.parametrize("size", [10, 2000], ids=["broker has received all", "sidecar has a backlog"])
@pytest.mark.parametrize("tls", ["none", "broker", "listener"])
def test_few_duplicates(slow_kafka, tls, size):
    with both_routes(slow_kafka, tls, size) as routes, ThreadPoolExecutor() as pool:
        list(pool.map(lambda topic: produce(routes[topic], topic, size), routes))

        # The abandoned requests reach the log late. No such record exists, so this reads until the logs stop growing.
        logs = read_logs(slow_kafka, {topic: {RECORDS} for topic in routes}, quiet_s=1)

    assert all(set(log) == set(range(RECORDS)) for log in logs.values())
    duplicates = {topic: len(log) - RECORDS for topic, log in logs.items()}
    assert all(0 < count <= DUPLICATES_MAX for count in duplicates.values()), duplicates


@pytest.mark.parametrize("tls", ["none", "broker", "listener"])
def test_successor_writes_last(slow_kafka, tls):
    """The broker would need 7 s for the backlog of the first producer."""
    with both_routes(slow_kafka, tls, "exit") as routes:
        for topic, settings in routes.items():
            arguments = json.dumps([settings, topic, RECORDS])
            subprocess.run([sys.executable, "-c", EXITS_WITHOUT_FLUSH, arguments], timeout=PATIENCE_S, check=True)
            time.sleep(1)  # The time that a supervisor takes to restart the application.
            successor = Producer(settings)
            successor.produce(topic, str(RECORDS))
            assert successor.flush(PATIENCE_S) == 0

        # No such record exists, so this reads until the logs stop growing.
        logs = read_logs(slow_kafka, {topic: {RECORDS + 1} for topic in routes}, quiet_s=1)

    assert {topic: log[-1] for topic, log in logs.items()} == dict.fromkeys(routes, RECORDS)
