"""While all brokers of real Kafka respond later than the timeout of a probe, reads work as they do directly."""

import struct
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import pytest
from confluent_kafka import KafkaException, TopicCollection
from confluent_kafka.admin import AdminClient

from tests.support.gateway import Gateway
from tests.support.sidecar import SidecarProcess
from tests.support.sidecar_admin import SidecarAdmin
from tests.support.slow_broker_cases import HEALTHY, Reader, new_topic

pytestmark = [pytest.mark.slow, pytest.mark.kafka]

DELAY_MS = 1200
PHASES = [(0, 3), (DELAY_MS, 10)] * 3 + [(0, 3)]
"""The delay of all responses, and for how many seconds."""
PAUSE_S = 0.25


def read_at_broker(address, topic, ended):
    """Returns whether each read has shown the topic. A read that times out in the sidecar ends its connection."""
    results = []
    while not ended.is_set():
        try:
            with Reader(address) as reader:
                while not ended.wait(PAUSE_S):
                    reader.reset()
                    reader.read(topic)
                    results.append(not reader.missed)
        except (OSError, struct.error):
            results.append(False)
            ended.wait(PAUSE_S)
    return results


def read_with_librdkafka(bootstrap, topic, ended):
    client = AdminClient({"bootstrap.servers": str(bootstrap)})
    results = []
    while not ended.wait(PAUSE_S):
        try:
            results.append(bool(client.describe_topics(TopicCollection([topic]))[topic].result().partitions))
        except KafkaException:
            results.append(False)
    return results


def start_readers(pool, route, topic, ended):
    readers = [pool.submit(read_at_broker, address, topic, ended) for address in route.nodes.values()]
    return [*readers, pool.submit(read_with_librdkafka, route.bootstrap, topic, ended)]


def run_phases(gateway, admin):
    """Returns the samples of `/readyz`."""
    samples = []
    for delay_ms, duration_s in PHASES:
        for node_id in gateway.nodes:
            gateway.delay(node_id, delay_ms)
        end_s = time.monotonic() + duration_s
        while time.monotonic() < end_s:
            samples.append(admin.get("/readyz")[1])
            time.sleep(PAUSE_S)
    return samples


def test_all_brokers_respond_late(kafka):
    ended = threading.Event()
    with Gateway(kafka.brokers) as gateway, SidecarProcess(gateway.bootstrap) as sidecar:
        admin = SidecarAdmin(sidecar.admin)
        topic = new_topic(sidecar.nodes[HEALTHY])
        admin.wait_until(lambda: admin.get("/readyz")[1]["guarantee"] == "full", "the guarantee is not full")
        with ThreadPoolExecutor(8) as pool:
            routes = [start_readers(pool, route, topic, ended) for route in (gateway, sidecar)]
            try:
                samples = run_phases(gateway, admin)
            finally:
                ended.set()
        direct, through = ([shown for reader in readers for shown in reader.result()] for readers in routes)
        found = {
            "failed directly": direct.count(False),
            "failed": through.count(False),
            "unproven": admin.metric("tidegate_requests_total", decision="unproven"),
            "brokers down": admin.metric("tidegate_probe_failures_total"),
            "samples below full": [sample["reasons"] for sample in samples if sample["guarantee"] != "full"],
        }
    assert direct
    assert through
    assert not any(found.values()), f"of {len(through)} reads and {len(samples)} samples: {found}"
