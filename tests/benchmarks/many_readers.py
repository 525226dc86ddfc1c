"""The rate of 24 clients that read Metadata at three healthy brokers, through HAProxy and through the sidecar.

Eight clients are connected to each broker, each with one request in flight, and all share the sidecar's session. The
routes take turns in rounds of a second. The results are in docs/reference/measurements.md.
"""

import argparse
import os
import sys
import tempfile
from collections.abc import Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from pathlib import Path
from unittest.mock import patch

from tests.benchmarks import peers, routes
from tests.benchmarks.processes import cpu_s
from tests.benchmarks.report import Target, table
from tests.benchmarks.rounds import Figures, together
from tests.benchmarks.routes import BASELINE, HAPROXY, SIDECAR, Route, environment_of
from tests.support import raw_topics
from tests.support.address import Address
from tests.support.backend_processes import BackendProcesses
from tests.support.kafka import KafkaCluster, jars
from tests.support.kafka.ports import free_ports
from tests.support.sidecar import SidecarProcess
from tidegate.codec import encode_request
from tidegate.codec.api_keys import ApiKey
from tidegate.codec.frames import frame
from tidegate.codec.headers import RequestHeader, encode_request_header

CLIENTS_PER_BROKER = 8
TOPIC = "orders"
HEADER = RequestHeader(api_key=ApiKey.METADATA, api_version=12, correlation_id=0, client_id="bench")
BODY = {"topics": [{"name": TOPIC}], "allow_auto_topic_creation": False}
REQUEST = frame(encode_request_header(HEADER) + encode_request(ApiKey.METADATA, 12, BODY))


@contextmanager
def backend() -> Iterator[Mapping[int, Address]]:
    """Runs the backend with a process for each of three controllers and three brokers."""
    with tempfile.TemporaryDirectory() as folder, BackendProcesses(Path(folder), brokers=3) as cluster:
        cluster.start(*cluster.controllers, *cluster.brokers)
        cluster.wait_ready(*cluster.controllers, *cluster.brokers)
        yield cluster.brokers


@contextmanager
def kafka() -> Iterator[Mapping[int, Address]]:
    """Runs the newest Kafka."""
    with KafkaCluster() as cluster:
        yield cluster.brokers


CLUSTERS = {"backend": (backend, 0.8), "kafka": (kafka, 0.5)}
"""How each cluster starts, and the sidecar's target as a share of HAProxy's rate."""


@contextmanager
def proxies(brokers: Mapping[int, Address], baseline: Path | None) -> Iterator[dict[str, list[Route]]]:
    """Runs the proxies; yields their ports for the three brokers."""
    with ExitStack() as stack:

        def sidecar() -> list[Route]:
            process = stack.enter_context(SidecarProcess(",".join(map(str, brokers.values()))))
            return [Route(port=process.nodes[node_id].port, pid=process.pid) for node_id in brokers]

        ports = zip(free_ports(len(brokers)), brokers.values(), strict=True)
        found = {
            HAPROXY: [stack.enter_context(routes.haproxy(port, at.port, None, threads=1)) for port, at in ports],
            SIDECAR: sidecar(),
        }
        if baseline is not None:
            with patch.dict(os.environ, environment_of(baseline)):
                found[BASELINE] = sidecar()
        yield found


def measure(by_proxy: Mapping[str, Sequence[Route]], rounds: int) -> dict[str, Figures]:
    """Returns the figures of each proxy. As many rounds come first as a warm-up, for Java's compiler."""
    figures: dict[str, list[Figures]] = {name: [] for name in by_proxy}
    with ExitStack() as stack, ThreadPoolExecutor() as threads:

        def connect(route: Route):
            return stack.enter_context(peers.client(route.port, REQUEST, connections=CLIENTS_PER_BROKER, in_flight=1))

        clients = {name: list(map(connect, ports)) for name, ports in by_proxy.items()}
        for _ in range(2 * rounds):
            for name, ports in by_proxy.items():
                pids = {route.pid for route in ports}
                before_s = sum(map(cpu_s, pids))
                found = list(threads.map(lambda run_round: run_round(1.0), clients[name]))
                cpu_us = (sum(map(cpu_s, pids)) - before_s) * 1e6 / sum(each.responses for each in found)
                rate = sum(each.rate for each in found)
                figures[name].append(Figures(rate=rate, p50_us=max(each.p50_us for each in found), cpu_us=cpu_us))
    return {name: together(each[rounds:]) for name, each in figures.items()}


def main(arguments: Sequence[str] | None = None) -> None:
    """Measures and prints the tables."""
    parser = argparse.ArgumentParser(prog="python -m tests.benchmarks.many_readers", description=main.__doc__)
    parser.add_argument("--clusters", nargs="+", choices=CLUSTERS, default=list(CLUSTERS))
    parser.add_argument("--rounds", type=int, default=20, help="for each proxy (20)")
    parser.add_argument("--baseline", type=Path, help="the checkout of another version to compare with")
    args = parser.parse_args(arguments)
    for name in args.clusters:
        if reason := peers.missing() or routes.missing() or (name == "kafka" and jars.missing(jars.VERSIONS[0])):
            sys.stdout.write(f"{name} is left out: {reason}\n")
            continue
        cluster, ratio = CLUSTERS[name]
        with cluster() as brokers:
            raw_topics.create(brokers[1], TOPIC, list(brokers))
            with proxies(brokers, args.baseline) as by_proxy:
                measured = {name: measure(by_proxy, args.rounds)}
        tables = (
            table("reads a second", measured, lambda f: f.rate, Target(against=HAPROXY, ratio=ratio), ".0f"),
            table("µs of CPU a read", measured, lambda f: f.cpu_us, Target(against=HAPROXY), ".0f"),
            table("median µs at the slowest port", measured, lambda f: f.p50_us, Target(against=HAPROXY), ".0f"),
        )
        sys.stdout.write("\n\n".join(tables) + "\n\n")


if __name__ == "__main__":
    main()
