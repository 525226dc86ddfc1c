"""A large cluster: creating its topics, listing them beside small reads, and restarting it. The backend, and Kafka.

    python -m tests.benchmarks.scale [--topics N] [--without-kafka] [--brokers-first]

Each cluster has three controllers and three brokers, and topics of 10 partitions with 3 replicas. Kafka's replicas are
on three more brokers that are only registered, so that it, too, handles metadata alone.

Topics are created 500 at a time, and Kafka has a heap of 1 GB. A restart follows a clean stop, and lasts until every
broker shows the last topic. CPU seconds are those of all processes, and memory is that of the largest. The list is a
Metadata request for all topics, and the small read is the slowest request for one topic beside it. Both are medians of
three lists right after the restart, when Kafka's JVM is still cold.

The backend's processes are stopped together. With `--brokers-first` its controllers outlive all brokers, so every
partition loses its replicas one by one, and gets them back at the start.
"""

import argparse
import asyncio
import json
import os
import socket
import sys
import tempfile
import time
import uuid
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from statistics import median
from unittest.mock import patch

from tests.benchmarks.processes import cpu_s, peak_mb
from tests.benchmarks.report import verdict
from tests.support.backend_processes import BackendProcesses
from tests.support.kafka import KafkaCluster
from tests.support.kafka.jars import VERSIONS, missing
from tests.support.state_client import StateClient
from tidegate.codec import decode_response, encode_request
from tidegate.codec.api_keys import ApiKey
from tidegate.codec.frames import frame
from tidegate.codec.headers import RequestHeader, encode_request_header, read_response_header

PARTITIONS = 10
TOPICS_PER_REQUEST = 500
LISTS = 3
TIMEOUT_S = 600
SESSION_TIMEOUT_MS = 3_600_000
"""The brokers that are only registered send no further heartbeats."""
JVM_OPTIONS = "-Xmx1g -XX:TieredStopAtLevel=4"
"""Kafka's default heap and the full compiler, instead of the small ones of the tests."""


class OurCluster:
    """The backend, in one process or in six."""

    replica_ids = (1, 2, 3)

    def __init__(self, nodes, *, is_one_process, brokers_first):
        self._nodes = nodes
        self._ids = [1] if is_one_process else [*nodes.brokers, *nodes.controllers]
        self._brokers_first = brokers_first
        self.brokers = nodes.brokers

    def pids(self):
        return [self._nodes.pid(node_id) for node_id in self._ids]

    def epoch(self):
        states = self._nodes.folder.glob("data/*/*/quorum-state")
        return max(json.loads(state.read_text())["leaderEpoch"] for state in states)

    def start(self):
        self._nodes.start(*self._ids)
        self._nodes.wait_ready(*self._ids, timeout_s=TIMEOUT_S)

    def stop(self):
        if self._brokers_first:
            assert not any(map(self._nodes.stop, self.brokers))
            # The active controller answers a write only after it has moved all leaders.
            for address in self._nodes.controllers.values():
                errors(address, ApiKey.CREATE_TOPICS, 7, about(0))
        with ThreadPoolExecutor(len(self._ids)) as pool:
            assert not any(list(pool.map(self._nodes.stop, filter(self._nodes.is_running, self._ids))))


class TheirCluster:
    """Apache Kafka."""

    replica_ids = (901, 902, 903)

    def __init__(self, kafka):
        self._kafka = kafka
        self.brokers = kafka.brokers

    def pids(self):
        return [process.pid for process in self._kafka._nodes.values()]

    def epoch(self):
        states = (self._kafka._data_dir(node_id).glob("*/quorum-state") for node_id in self._kafka.controllers)
        return max(json.loads(state.read_text())["leaderEpoch"] for (state,) in states)

    def start(self):
        for node_id in self._kafka.node_ids:
            self._kafka.start(node_id)

    def stop(self):
        # Its brokers cannot shut down without the controllers.
        for node_ids in (self._kafka.brokers, self._kafka.controllers):
            with ThreadPoolExecutor() as pool:
                list(pool.map(self._kafka.shut_down, node_ids))


@contextmanager
def backend(*, is_one_process, brokers_first=False):
    settings = {"local": None} if is_one_process else {}
    with tempfile.TemporaryDirectory() as folder, BackendProcesses(Path(folder), brokers=3, settings=settings) as nodes:
        cluster = OurCluster(nodes, is_one_process=is_one_process, brokers_first=brokers_first)
        cluster.start()
        yield cluster


async def register_broker(cluster, broker_id):
    """Registers and unfences a broker that exists only for the controller."""
    controller = cluster.controllers[cluster.active_controller()]
    async with await StateClient.open(controller) as client:
        versions = await client.ask(
            ApiKey.API_VERSIONS, 4, {"client_software_name": "tidegate", "client_software_version": "1"}
        )
        features = [
            {
                "name": feature["name"],
                "min_supported_version": feature["min_version"],
                "max_supported_version": feature["max_version"],
            }
            for feature in versions.body["supported_features"]
        ]
        registration = {
            "broker_id": broker_id,
            "cluster_id": cluster.cluster_id,
            "incarnation_id": uuid.uuid4().bytes,
            "listeners": [{"name": "PLAINTEXT", "host": "127.0.0.1", "port": 1, "security_protocol": 0}],
            "features": features,
            "rack": None,
            "is_migrating_zk_broker": False,
            "log_dirs": [uuid.uuid4().bytes],
            "previous_broker_epoch": -1,
        }
        epoch = (await client.ask(ApiKey.BROKER_REGISTRATION, 4, registration)).body["broker_epoch"]
        heartbeat = {
            "broker_id": broker_id,
            "broker_epoch": epoch,
            "current_metadata_offset": epoch,
            "want_fence": False,
            "want_shut_down": False,
            "offline_log_dirs": [],
        }
        while (await client.ask(ApiKey.BROKER_HEARTBEAT, 1, heartbeat)).body["is_fenced"]:  # noqa: ASYNC110 -- it takes a second
            await asyncio.sleep(0.1)


@contextmanager
def kafka():
    overrides = {"broker.session.timeout.ms": SESSION_TIMEOUT_MS}
    with patch.dict(os.environ, _JAVA_OPTIONS=JVM_OPTIONS), KafkaCluster(overrides=overrides) as cluster:
        for broker_id in TheirCluster.replica_ids:
            asyncio.run(register_broker(cluster, broker_id))
        yield TheirCluster(cluster)


def exchange(connection, api_key, version, body):
    """Returns the seconds until the last byte of the response, and its payload."""
    header = RequestHeader(api_key=api_key, api_version=version, correlation_id=1, client_id="bench")
    request = frame(encode_request_header(header) + encode_request(api_key, version, body))
    with connection.makefile("rb") as stream:
        began_s = time.perf_counter()
        connection.sendall(request)
        payload = stream.read(int.from_bytes(stream.read(4)))
        return time.perf_counter() - began_s, payload


def errors(address, api_key, version, body):
    """Returns the error codes of the topics in the response."""
    with socket.create_connection(address, TIMEOUT_S) as connection:
        _, payload = exchange(connection, api_key, version, body)
    _, at = read_response_header(payload, api_key, version)
    return {topic["error_code"] for topic in decode_response(api_key, version, payload, at)["topics"]}


def about(number):
    return {"topics": [{"name": f"topic-{number}"}], "allow_auto_topic_creation": False}


def wait_until_shown(cluster, number):
    deadline_s = time.monotonic() + TIMEOUT_S
    for address in cluster.brokers.values():
        while not shows(address, number):
            assert time.monotonic() < deadline_s
            time.sleep(0.05)


def shows(address, number):
    try:
        return errors(address, ApiKey.METADATA, 12, about(number)) == {0}
    except ConnectionError:
        return False


def create(cluster, topics):
    ids = cluster.replica_ids * 2
    assignments = [{"partition_index": index, "broker_ids": ids[index % 3 :][:3]} for index in range(PARTITIONS)]
    topic = {"num_partitions": -1, "replication_factor": -1, "assignments": assignments}
    for first in range(0, topics, TOPICS_PER_REQUEST):
        some = [{**topic, "name": f"topic-{number}"} for number in range(first, topics)[:TOPICS_PER_REQUEST]]
        assert errors(cluster.brokers[1], ApiKey.CREATE_TOPICS, 7, {"topics": some, "timeout_ms": 60_000}) == {0}
    wait_until_shown(cluster, topics - 1)


def list_all(address):
    """Returns the seconds of a Metadata request for all topics, and of the slowest small one beside it."""
    with (
        socket.create_connection(address, TIMEOUT_S) as large,
        socket.create_connection(address, TIMEOUT_S) as small,
        ThreadPoolExecutor() as pool,
    ):
        listing = pool.submit(exchange, large, ApiKey.METADATA, 12, {"topics": None})
        times_s = []
        while not (times_s and listing.done()):
            times_s.append(exchange(small, ApiKey.METADATA, 12, about(0))[0])
            time.sleep(0.005)
        return listing.result()[0], max(times_s)


@dataclass(frozen=True, kw_only=True)
class Figures:
    """Of one cluster; CPU times are the sums of all processes, and memory is that of the largest."""

    create_s: float
    create_cpu_s: float
    restart_s: float
    restart_cpu_s: float
    elections: int
    peak_mb: float
    list_s: float
    small_s: float


def measure(title, running, topics):
    """Prints the row of a cluster, and returns its figures."""
    with running as cluster:
        began_cpu_s = sum(map(cpu_s, cluster.pids()))
        began_s = time.perf_counter()
        create(cluster, topics)
        create_s = time.perf_counter() - began_s
        create_cpu_s = sum(map(cpu_s, cluster.pids())) - began_cpu_s
        peak_before_mb = max(map(peak_mb, cluster.pids()))
        cluster.stop()
        epoch = cluster.epoch()
        began_s = time.perf_counter()
        cluster.start()
        wait_until_shown(cluster, topics - 1)
        restart_s = time.perf_counter() - began_s
        restart_cpu_s = sum(map(cpu_s, cluster.pids()))
        lists_s, smalls_s = zip(*(list_all(cluster.brokers[1]) for _ in range(LISTS)), strict=True)
        found = Figures(
            create_s=create_s,
            create_cpu_s=create_cpu_s,
            restart_s=restart_s,
            restart_cpu_s=restart_cpu_s,
            elections=cluster.epoch() - epoch,
            peak_mb=max(peak_before_mb, *map(peak_mb, cluster.pids())),
            list_s=median(lists_s),
            small_s=median(smalls_s),
        )
    show(
        f"| {title} | {topics} | {create_s:.1f} ({create_cpu_s:.1f}) | {restart_s:.1f} ({restart_cpu_s:.1f}) | "
        f"{found.elections} | {found.peak_mb:.0f} | {found.list_s * 1000:.0f} | {found.small_s * 1000:.0f} |"
    )
    return found


def show(line):
    sys.stdout.write(line + "\n")
    sys.stdout.flush()


def main(arguments=None):
    """Measures and prints the tables."""
    parser = argparse.ArgumentParser(prog="python -m tests.benchmarks.scale", description=main.__doc__)
    parser.add_argument("--topics", type=int, default=2000, help="of the small cluster; the large has ten times more")
    parser.add_argument("--without-kafka", action="store_true")
    parser.add_argument("--brokers-first", action="store_true", help="stop the controllers only when no leader is left")
    args = parser.parse_args(arguments)
    sizes = (args.topics, 10 * args.topics)
    show("| Cluster | Topics | Create, s (CPU) | Restart, s (CPU) | Elections | Peak MB | List, ms | Small read, ms |")
    show("|---" * 8 + "|")
    one = measure("backend, one process", backend(is_one_process=True), args.topics)
    small, large = (
        measure("backend, six processes", backend(is_one_process=False, brokers_first=args.brokers_first), topics)
        for topics in sizes
    )
    if not args.without_kafka and missing(VERSIONS[0]) is None:
        for topics in sizes:
            measure(f"Kafka {VERSIONS[0]}", kafka(), topics)
    show("\n| The backend | Measured | Target |\n|---|---|---|")
    for title, value, target in (
        ("CPU time of restart / create, one process", one.restart_cpu_s / one.create_cpu_s, 1),
        ("CPU time of the large restart / the small", large.restart_cpu_s / small.restart_cpu_s, 12),
        ("elections in the large restart", large.elections, 1),
        ("MB of a node", large.peak_mb, 250),
        ("small read / list", large.small_s / large.list_s, 0.05),
    ):
        show(f"| {title} | {value:.3g} | {verdict(value, target, at_most=True)} |")


if __name__ == "__main__":
    main()
