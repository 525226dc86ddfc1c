"""A producer that times out at a slow broker duplicates only a few requests, directly and through the sidecar."""

import time
from concurrent.futures import ThreadPoolExecutor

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
"""The broker learns of the close from a failed write, and so may a paused sidecar. Each takes two small requests."""
SLOW_FOLLOWERS = {"replica.fetch.min.bytes": 1_000_000, "replica.fetch.wait.max.ms": 25}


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


@pytest.mark.parametrize("size", [10, 2000], ids=["broker has received all", "sidecar has a backlog"])
@pytest.mark.parametrize("tls", ["none", "broker", "listener"])
def test_few_duplicates(slow_kafka, tls, size):
    kafka = slow_kafka
    client_tls = {"security.protocol": "SSL", "ssl.ca.location": str(kafka.authority.ca_file)}
    direct = {"bootstrap.servers": kafka.bootstrap}
    options = {}
    if tls == "broker":
        direct = {"bootstrap.servers": kafka.tls_bootstrap, **client_tls}
        options["settings"] = {"cluster": to_cluster(kafka.authority)}
    elif tls == "listener":
        options["listener"] = secured(kafka.authority.sign("listener"))

    with SidecarProcess(direct["bootstrap.servers"], **options) as sidecar, ThreadPoolExecutor() as pool:
        through = {"bootstrap.servers": str(sidecar.bootstrap), **(client_tls if tls == "listener" else {})}
        routes = {f"direct-{tls}-{size}": direct, f"sidecar-{tls}-{size}": through}
        for topic in routes:
            raw_topics.create(kafka.brokers[1], topic, [1, 2])
        kafka.wait_caught_up(effective=True)
        list(pool.map(lambda topic: produce(routes[topic], topic, size), routes))

        # The abandoned requests reach the log late. No such record exists, so this reads until the logs stop growing.
        logs = read_logs(kafka, {topic: {RECORDS} for topic in routes}, quiet_s=1)

    assert all(set(log) == set(range(RECORDS)) for log in logs.values())
    duplicates = {topic: len(log) - RECORDS for topic, log in logs.items()}
    assert all(0 < count <= DUPLICATES_MAX for count in duplicates.values()), duplicates
