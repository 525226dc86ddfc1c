"""The CPU time of the sidecar's process with 3, 30 and 150 fake brokers: while idle, and for one CreateTopics.

    python -m tests.benchmarks.many_brokers [--brokers 3 30 150]

The sidecar has its default settings. As in Kafka, the log gets a record every 500 ms. The brokers show a new topic
20 ms after the response to CreateTopics, and one of them leads its only partition.
"""

import argparse
import asyncio
import multiprocessing
import socket
import statistics
import sys
import time
from collections.abc import Sequence
from functools import cache

import uvloop

from tests.benchmarks.held_reads import ask
from tests.benchmarks.processes import cpu_s
from tests.benchmarks.report import verdict
from tests.support.fake_broker import FakeCluster
from tests.support.kafka.ports import free_ports
from tests.support.sidecar import SidecarProcess
from tests.support.sidecar_admin import SidecarAdmin
from tests.unit.sidecar.net.messages import request
from tidegate.codec import encode_response
from tidegate.codec.api_keys import ApiKey
from tidegate.codec.error_codes import ErrorCode
from tidegate.codec.frames import frame
from tidegate.codec.headers import ResponseHeader, encode_response_header, read_request_header

RECORD_S = 0.5
LATE_S = 0.02
PAUSE_S = 0.33
"""Between two writes; it is no fraction of `RECORD_S`, so they meet the log's records at all moments."""
TARGET_BROKERS = 150
TARGET_MS = 100
TARGET_IDLE_PERCENT = 1


class TopicCluster(FakeCluster):
    """Brokers that create topics. They encode each response once, so that one process can answer for all in time."""

    def __init__(self, broker_count):
        super().__init__(broker_count)
        self._topics = set()
        versions = self.brokers[1].versions
        listed = [{"api_key": key, "min_version": low, "max_version": high} for key, (low, high) in versions.items()]

        @cache
        def api_versions(version, position):
            body = {"api_keys": listed, "finalized_features_epoch": position}
            return encode_response(ApiKey.API_VERSIONS, version, body)

        @cache
        def metadata(version, shown):
            partition = {"partition_index": 0, "leader_id": 1, "replica_nodes": [1], "isr_nodes": [1]}
            missing = {"error_code": ErrorCode.UNKNOWN_TOPIC_OR_PARTITION}
            topics = [{"name": name, **({"partitions": [partition]} if exists else missing)} for name, exists in shown]
            return encode_response(ApiKey.METADATA, version, self.metadata() | {"topics": topics})

        def shown(asked):
            return tuple((each["name"], each["name"] in self._topics) for each in asked.body["topics"] or ())

        for broker in self.brokers.values():
            broker.handlers |= {
                ApiKey.API_VERSIONS: lambda asked: respond(asked, api_versions(asked.api_version, self._position)),
                ApiKey.METADATA: lambda asked: respond(asked, metadata(asked.api_version, shown(asked))),
                ApiKey.CREATE_TOPICS: self._create,
                ApiKey.LIST_OFFSETS: lambda asked: {},
            }
        self._position = self.offset

    def append(self, *topics):
        """Commits a record, which the brokers show a little later."""
        self.offset += 1
        asyncio.get_running_loop().call_later(LATE_S, self._show, self.offset, topics)

    def _show(self, offset, topics):
        self._position = max(self._position, offset)
        self._topics.update(topics)

    def _create(self, asked):
        names = [topic["name"] for topic in asked.body["topics"]]
        self.append(*names)
        return {"topics": [{"name": name} for name in names]}


async def respond(asked, body):
    header = ResponseHeader(correlation_id=read_request_header(asked.payload)[0].correlation_id)
    await asked.send(frame(encode_response_header(header, asked.api_key, asked.api_version) + body))


def brokers(pipe, count):
    """Runs the cluster until a message arrives."""

    async def serve():
        async with TopicCluster(count) as cluster:
            pipe.send(str(cluster.brokers[1].address))
            while not await asyncio.to_thread(pipe.poll, RECORD_S):
                cluster.append()
                for broker in cluster.brokers.values():
                    broker.asked.clear()

    uvloop.run(serve())


def measure(count, idle_s, writes):
    """Returns the idle share of a core, the median ms of CPU for a write, and how many writes were not proven."""
    cluster, theirs = multiprocessing.Pipe()
    serving = multiprocessing.Process(target=brokers, args=(theirs, count), daemon=True)
    serving.start()
    ports = free_ports(count)
    # With `auto`, writes in a row would soon count as a bulk job, and not wait.
    settings = {"consistency": {"write_barrier": "effective"}}
    listener = {"node_ports": f"{ports[0]}-{ports[-1]}"}
    with (
        SidecarProcess(cluster.recv(), settings=settings, listener=listener) as sidecar,
        socket.create_connection(sidecar.nodes[1]) as client,
    ):
        time.sleep(idle_s / 2)
        before_s, since_s = cpu_s(sidecar.pid), time.monotonic()
        time.sleep(idle_s)
        idle = (cpu_s(sidecar.pid) - before_s) / (time.monotonic() - since_s)
        costs_ms = []
        for number in range(writes):
            topic = {"name": f"topic-{number}", "num_partitions": 1, "replication_factor": 1}
            creation = request(ApiKey.CREATE_TOPICS, 7, number, {"topics": [topic], "timeout_ms": 30_000})
            before_s = cpu_s(sidecar.pid)
            ask(client, creation)
            costs_ms.append((cpu_s(sidecar.pid) - before_s) * 1000)
            time.sleep(PAUSE_S)
        unproven = writes - SidecarAdmin(sidecar.admin).metric("tidegate_holds_total", outcome="proven")
    cluster.send(None)
    serving.join()
    return idle, statistics.median(costs_ms), unproven


def main(arguments: Sequence[str] | None = None) -> None:
    """Prints the table."""
    parser = argparse.ArgumentParser(prog="python -m tests.benchmarks.many_brokers", description=main.__doc__)
    parser.add_argument("--brokers", type=int, nargs="+", default=[3, 30, TARGET_BROKERS], help="a row for each")
    parser.add_argument("--seconds", type=float, default=20.0, help="for which the idle sidecar is measured")
    parser.add_argument("--writes", type=int, default=11, help="for each row")
    args = parser.parse_args(arguments)
    sys.stdout.write(
        "| brokers | idle, % of a core | target | ms of CPU for one CreateTopics | target | not proven |\n"
    )
    sys.stdout.write("|---|---|---|---|---|---|\n")
    for count in args.brokers:
        idle, write_ms, unproven = measure(count, args.seconds, args.writes)
        target = verdict(write_ms, TARGET_MS, at_most=True) if count == TARGET_BROKERS else ""
        idle_target = verdict(idle * 100, TARGET_IDLE_PERCENT, at_most=True) if count == TARGET_BROKERS else ""
        sys.stdout.write(
            f"| {count} | {idle * 100:.1f} | {idle_target} | {write_ms:.0f} | {target} | {unproven:.0f} |\n"
        )
        sys.stdout.flush()


if __name__ == "__main__":
    main()
