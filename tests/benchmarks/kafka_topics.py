"""Kafka for the proxy benchmark: one broker, topics to fetch from and produce to, and its performance tools."""

import re
import time
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from typing import Final

from kio.schema.errors import ErrorCode

from tests.benchmarks.exchanges import FETCH_VERSION, MEGABYTE, PARTITIONS, PRODUCE_VERSION
from tests.support.address import Address
from tests.support.kafka.cluster import KafkaCluster
from tests.support.kafka.ports import HOST, free_ports
from tests.support.raw_client import TIMEOUT_S, ask_once, encode_request
from tests.support.raw_records import batch, fetch_request, produce_request, response_type
from tests.support.raw_topics import Partition, create, partition

NODE: Final = 1
FETCHED: Final = "fetched"
PRODUCED: Final = "produced"
KEPT: Final = {
    "retention_bytes": str(64 * MEGABYTE),
    "segment_bytes": str(32 * MEGABYTE),
    "file_delete_delay_ms": "1000",
}
"""Limits the disk space of produced records. The delay lets the broker flush a deleted segment, or it would exit."""


class Cluster(KafkaCluster):
    """Its broker has a second listener that advertises a TCP proxy, which real clients would otherwise go past."""

    def _start_all(self) -> None:
        self.proxied_port, self.proxy_port = free_ports(2)
        own = f"PLAINTEXT://{self.brokers[NODE]},PROXIED://{HOST}"
        self._node_overrides[NODE] = {
            "listeners": f"{own}:{self.proxied_port}",
            "advertised.listeners": f"{own}:{self.proxy_port}",
            "listener.security.protocol.map": "CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,PROXIED:PLAINTEXT",
        }
        super()._start_all()

    def create_performance_topic(self) -> None:
        """Returns once its partitions take records: an idempotent producer whose first batch is refused may hang."""
        options = ("--record-size", "100", "--throughput", "-1", "--command-property", "enable.idempotence=false")
        self._performance("Producer", self.brokers[NODE].port, 50_000, *options)

    def producer_rate(self, port: int, records: int) -> float:
        """Runs kafka-producer-perf-test with records of 100 bytes; returns records a second."""
        said = self._performance("Producer", port, records, "--record-size", "100", "--throughput", "-1")
        return float(re.findall(rf"^{records} records sent, ([\d.]+)", said, re.MULTILINE)[-1])

    def consumer_rate(self, port: int, records: int) -> float:
        """Runs kafka-consumer-perf-test; returns records a second, without the time to join the group."""
        names, values = (line.split(", ") for line in self._performance("Consumer", port, records).splitlines()[-2:])
        return float(values[names.index("fetch.nMsg.sec")])

    def _performance(self, tool: str, port: int, records: int, *more: str) -> str:
        options = ("--bootstrap-server", f"{HOST}:{port}", "--topic", "performance", "--num-records", str(records))
        ended = self.tool(f"org.apache.kafka.tools.{tool}Performance", *options, *more)
        assert ended.returncode == 0, ended.stdout + ended.stderr
        return ended.stdout


@dataclass(frozen=True, slots=True, kw_only=True)
class Kafka:
    """A broker, and the requests that fetch and produce a megabyte."""

    cluster: Cluster
    port: int
    fetch: bytes
    produce: bytes


@contextmanager
def prepared_kafka(version: str) -> Iterator[Kafka]:
    """One controller, one broker."""
    overrides = {
        "log.retention.check.interval.ms": 1000,
        "num.partitions": PARTITIONS,
        "auto.create.topics.enable": "true",
    }
    with Cluster(version=version, controllers=1, brokers=1, overrides=overrides) as cluster:
        broker = cluster.brokers[NODE]
        records = batch([bytes(MEGABYTE)])
        # The records have timestamps of 1970, so time-based retention would delete them.
        create(broker, FETCHED, [NODE], retention_ms="-1")
        create(broker, PRODUCED, [NODE], **KEPT)
        fetched = _found(broker, FETCHED)
        produced = _found(broker, PRODUCED)
        for topic, found in ((FETCHED, fetched), (PRODUCED, produced)):
            to_produce = produce_request(PRODUCE_VERSION, topic, found.topic_id, records, acks=1)
            response = ask_once(broker, to_produce, response_type("produce", PRODUCE_VERSION))
            assert response.responses[0].partition_responses[0].error_code is ErrorCode.none, response
        yield Kafka(
            cluster=cluster,
            port=broker.port,
            fetch=encode_request(fetch_request(FETCH_VERSION, FETCHED, fetched.topic_id), 0),
            produce=encode_request(to_produce, 0),
        )


def _found(broker: Address, topic: str) -> Partition:
    """Waits until the broker leads the topic's partition; returns it."""
    deadline = time.monotonic() + TIMEOUT_S
    while (found := partition(broker, topic)) is None or found.leader_id != NODE:
        assert time.monotonic() < deadline, f"{topic} has not appeared"
        time.sleep(0.05)
    return found
