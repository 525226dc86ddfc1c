"""The sidecar compared with no proxy, HAProxy and a plain relay on uvloop, in one run on loopback.

    python -m tests.benchmarks.proxy_cost [--quick] [--unpinned] [--baseline CHECKOUT] [SECTION ...]

A client in C sends requests to a stub broker in C (small, large, tls, gated, memory), then to real Kafka (kafka,
tools). Every part is a process of its own, and only the ratios are meaningful.

Two things would make those of small requests differ by half between runs. The speed of a virtual machine changes from
second to second, so in `small` and `gated` the routes alternate in rounds much shorter than that. And three busy
processes on two cores stay for a while in one of several placements, so there each proxy has one thread and one core,
and client and stub share another. That core can limit the rate, which hides a part of the difference between proxies;
their CPU time shows all of it.
"""

import argparse
import os
import socket
import sys
import tempfile
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Final

from tests.benchmarks import exchanges, kafka_topics, peers
from tests.benchmarks.processes import cpu_s, pinned, resident_mb
from tests.benchmarks.report import Target, table, verdict
from tests.benchmarks.rounds import Figures, Load, in_turns, together
from tests.benchmarks.routes import (
    BASELINE,
    DIRECT,
    HAPROXY,
    HAPROXY_LARGE,
    INTERPRETED,
    LARGE_BUFFER_BYTES,
    RELAY,
    SIDECAR,
    Route,
    haproxy,
    missing,
    routes,
    sidecar,
)
from tests.support.certificates import Authority
from tests.support.kafka import jars
from tests.support.kafka.ports import HOST, free_ports
from tidegate.builds import running_build

IDLE_CONNECTIONS: Final = 1000
IDLE_MB_MAX: Final = 53


@dataclass(frozen=True, slots=True, kw_only=True)
class Run:
    """How to measure.

    Attributes:
        seconds: of each round, for each load on each route.
        short_rounds, short_seconds: the same for small requests to the stub broker.
        records: of each round of Kafka's producer; the consumer reads twice as many.
        is_pinned: false leaves their placement to the scheduler, and gives HAProxy two threads.
        baseline: the checkout of a version to compare with.
    """

    rounds: int
    seconds: float
    short_rounds: int
    short_seconds: float
    records: int
    is_pinned: bool = True
    baseline: Path | None = None

    def measure(self, found: Mapping[str, Route], loads: Sequence[Load], *names: str) -> dict[str, dict[str, Figures]]:
        """Runs the loads on those of the named routes that exist."""
        chosen = {name: found[name] for name in names if name in found}
        return in_turns(chosen, loads, rounds=self.rounds, seconds=self.seconds)

    @contextmanager
    def placed(self, found: Mapping[str, Route], stub_pid: int, cores: int = 2) -> Iterator["Run"]:
        """Places proxies, stub and clients on one or two cores; yields a run with short rounds."""
        with ExitStack() as stack:
            if self.is_pinned:
                chosen = sorted(os.sched_getaffinity(0))[-cores:]
                stack.enter_context(pinned([route.pid for route in found.values() if route.pid], chosen[-1]))
                stack.enter_context(pinned([os.getpid(), stub_pid], chosen[0]))
            yield replace(self, rounds=self.short_rounds, seconds=self.short_seconds)


FULL: Final = Run(rounds=6, seconds=1.5, short_rounds=60, short_seconds=0.04, records=700_000)
QUICK: Final = Run(rounds=1, seconds=0.15, short_rounds=3, short_seconds=0.05, records=20_000)


def small(run: Run) -> None:
    """Measures small produces and fetches with the stub broker, where the proxy takes most of the time."""
    produce, fetch = exchanges.few_records().values()
    wide_produce, wide_fetch = exchanges.many_partitions()
    loads = [
        _load("produce, 1 partition", produce, 64),
        _load("produce, 1 partition", produce, 8, 5),
        _load("produce, 24 partitions", wide_produce, 8, 5),
        _load("fetch, 1 partition", fetch, 64),
        _load("fetch, 24 partitions", wide_fetch, 64),
    ]
    with _stub(run) as (found, stub), run.placed(found, stub) as placed:
        measured = placed.measure(found, loads, HAPROXY, RELAY, SIDECAR, INTERPRETED, BASELINE)
    _rates("requests a second", measured, Target(against=HAPROXY, ratio=1.0))
    if run.baseline is not None:
        _rates("requests a second", measured, Target(of=INTERPRETED, against=BASELINE, ratio=0.8))
    _cpu(measured, HAPROXY, 1.0)


def large(run: Run) -> None:
    """Measures produces and fetches of a megabyte with the stub broker."""
    with _stub(replace(run, is_pinned=False)) as (found, _):
        loads = _large(*exchanges.large_requests())
        measured = run.measure(found, loads, HAPROXY_LARGE, RELAY, SIDECAR, INTERPRETED, BASELINE)
    _rates("MB/s", measured, Target(against=HAPROXY_LARGE, ratio=0.95))
    _cpu(measured, HAPROXY_LARGE)


def tls(run: Run) -> None:
    """Measures CPU time with TLS to the broker, which is the stub behind another HAProxy."""
    if missing() is not None:
        return
    stub_port, broker_port, port = free_ports(3)
    produce, _ = exchanges.few_records().values()
    loads = [_load("produce, 1 partition", produce, 64), *_large(*exchanges.large_requests())[:2]]
    with tempfile.TemporaryDirectory() as folder:
        ca = Authority(Path(folder))
        with (
            peers.stub(stub_port, exchanges.stub_responses(broker_port)),
            haproxy(broker_port, stub_port, LARGE_BUFFER_BYTES, bind=f"ssl crt {ca.sign('broker').both_file}"),
            haproxy(port, broker_port, LARGE_BUFFER_BYTES, server=f"ssl ca-file {ca.ca_file}") as other,
            sidecar(broker_port, ca.ca_file) as ours,
        ):
            measured = run.measure({HAPROXY_LARGE: other, SIDECAR: ours}, loads, HAPROXY_LARGE, SIDECAR)
    _cpu(measured, HAPROXY_LARGE, 1.3)


def gated(run: Run) -> None:
    """Measures the latency of a gated read that need not wait, and of a forwarded request with the same bytes.

    Between two cores, much of what any proxy adds is the time to wake a core. On one core it is all the proxy's work.
    """
    requests = {
        "forwarded": exchanges.small(exchanges.FORWARDED),
        "gated": exchanges.small(exchanges.GATED),
        "Metadata": exchanges.metadata(),
    }
    placements = {"two cores": 2, "one core": 1} if run.is_pinned else {"unpinned": 2}
    measured = {}
    with _stub(run) as (found, stub):
        for placement, cores in placements.items():
            loads = [_load(f"{kind}, {placement}", request, 1) for kind, request in requests.items()]
            with run.placed(found, stub, cores) as placed:
                short = replace(placed, seconds=placed.seconds / 2)
                measured |= short.measure(found, loads, DIRECT, HAPROXY, SIDECAR, INTERPRETED, BASELINE)
    target = Target(against=BASELINE, ratio=1, at_most=True) if run.baseline else Target(against=HAPROXY)
    _say(table("p50, us", measured, lambda each: each.p50_us, target, ".1f"))
    _added_latency(measured, Target(against=HAPROXY, ratio=1.2, at_most=True))
    _cpu(measured, target.against)


def kafka(run: Run) -> None:
    """Measures with real Kafka."""
    reason = jars.missing(jars.VERSIONS[0])
    if reason is not None:
        _say(f"left out: {reason}")
        return
    with kafka_topics.prepared_kafka(jars.VERSIONS[0]) as broker, routes(broker.port, run.baseline) as found:
        loads = [_load("ApiVersions", exchanges.api_versions(), 64), _load("Metadata", exchanges.metadata(), 64, 16)]
        run.measure(found, loads, DIRECT)  # Warms up the JVM.
        measured = run.measure(found, loads, DIRECT, HAPROXY, SIDECAR, BASELINE)
        _rates("requests a second", measured, Target(against=DIRECT, ratio=0.5))
        # A real broker's threads compete with the proxy for the cores, which the stub broker hardly does.
        loads = [_load("Heartbeat", exchanges.heartbeat(), 1), _load("Metadata", exchanges.metadata(), 1)]
        short = replace(run, rounds=run.short_rounds, seconds=run.short_seconds)
        short.measure(found, loads, DIRECT)
        _added_latency(short.measure(found, loads, DIRECT, HAPROXY, SIDECAR, BASELINE), Target(against=HAPROXY))
        measured = run.measure(found, _large(broker.fetch, broker.produce), HAPROXY_LARGE, SIDECAR)
        _rates("MB/s", measured, Target(against=HAPROXY_LARGE, ratio=0.95))
        _cpu(measured, HAPROXY_LARGE)


def tools(run: Run) -> None:
    """Measures with Kafka's own performance tools."""
    if (reason := jars.missing(jars.VERSIONS[0]) or missing()) is not None:
        _say(f"left out: {reason}")
        return
    with (
        kafka_topics.prepared_kafka(jars.VERSIONS[0]) as broker,
        haproxy(broker.cluster.proxy_port, broker.cluster.proxied_port, None) as other,
        sidecar(broker.port) as ours,
    ):
        broker.cluster.create_performance_topic()
        _tools(run, broker.cluster, {HAPROXY: other, SIDECAR: ours})


def memory(run: Run) -> None:
    """Measures the memory of each proxy with many idle connections that were used once."""
    with _stub(replace(run, is_pinned=False)) as (found, _):
        _say(f"| resident MB | before | {IDLE_CONNECTIONS} idle connections | target |\n|---|---|---|---|", end="\n")
        for name, route in found.items():
            if route.pid is None:
                continue
            before_mb = resident_mb(route.pid)
            with ExitStack() as connections:
                for _ in range(IDLE_CONNECTIONS):
                    connection = connections.enter_context(socket.create_connection((HOST, route.port), timeout=10))
                    connection.sendall(exchanges.heartbeat())
                    connection.recv(64)
                idle_mb = resident_mb(route.pid)
            target = verdict(idle_mb, IDLE_MB_MAX, at_most=True) if name == SIDECAR else ""
            _say(f"| {name} | {before_mb:.1f} | {idle_mb:.1f} | {target} |", end="\n")
        _say("", end="\n")


def _tools(run: Run, cluster: kafka_topics.Cluster, found: Mapping[str, Route]) -> None:
    measured = {}
    for tool, rate_of, records in (
        ("kafka-producer-perf-test", cluster.producer_rate, run.records),
        ("kafka-consumer-perf-test", cluster.consumer_rate, 2 * run.records),
    ):
        rounds: dict[str, list[Figures]] = {name: [] for name in found}
        for _ in range(min(run.rounds, 5)):
            for name, route in found.items():
                before_s = cpu_s(route.pid)
                rate = rate_of(route.port, records)
                rounds[name].append(Figures(rate=rate, cpu_us=(cpu_s(route.pid) - before_s) / records * 1e6))
        measured[tool] = {name: together(each) for name, each in rounds.items()}
    _rates("records a second", measured, Target(against=HAPROXY, ratio=0.95))
    _say(table("CPU us for a record", measured, lambda each: each.cpu_us, Target(against=HAPROXY), ".3f"))


@contextmanager
def _stub(run: Run) -> Iterator[tuple[Mapping[str, Route], int]]:
    """Yields the routes to a stub broker, and its process id."""
    (port,) = free_ports(1)
    # On one core, a second thread only makes HAProxy slower.
    haproxy_threads = 1 if run.is_pinned else 2
    with (
        peers.stub(port, exchanges.stub_responses(port)) as stub,
        routes(port, run.baseline, haproxy_threads) as found,
    ):
        yield found, stub


def _load(what: str, request: bytes, connections: int, in_flight: int = 1) -> Load:
    name = f"{what}, {connections} connection{'s' * (connections > 1)}" + f", {in_flight} in flight" * (in_flight > 1)
    return Load(name=name, request=request, connections=connections, in_flight=in_flight)


def _large(fetch: bytes, produce: bytes) -> list[Load]:
    fetches = [replace(_load("1 MB fetch", fetch, count), response_bytes_min=exchanges.MEGABYTE) for count in (1, 4)]
    return [*fetches, *(_load("1 MB produce", produce, count) for count in (1, 4))]


def _rates(title: str, measured: Mapping[str, Mapping[str, Figures]], target: Target) -> None:
    _say(table(title, measured, lambda each: each.rate, target, ",.0f"))


def _added_latency(measured: Mapping[str, Mapping[str, Figures]], target: Target) -> None:
    added = {
        load: {
            name: replace(each, p50_us=each.p50_us - of_load[DIRECT].p50_us)
            for name, each in of_load.items()
            if name != DIRECT
        }
        for load, of_load in measured.items()
    }
    _say(table("us added to the direct p50", added, lambda each: each.p50_us, target, ".1f"))


def _cpu(measured: Mapping[str, Mapping[str, Figures]], against: str, ratio: float | None = None) -> None:
    target = Target(against=against, ratio=ratio, at_most=True)
    _say(table("CPU us for a request", measured, lambda each: each.cpu_us, target, ".1f"))


SECTIONS: Final[dict[str, Callable[[Run], None]]] = {
    each.__name__: each for each in (small, large, tls, gated, memory, kafka, tools)
}


def main(arguments: Sequence[str] | None = None) -> None:
    """Measures and prints the tables."""
    parser = argparse.ArgumentParser(prog="python -m tests.benchmarks.proxy_cost", description=main.__doc__)
    parser.add_argument("sections", nargs="*", metavar="SECTION", help=f"of {', '.join(SECTIONS)} (all)")
    parser.add_argument("--quick", action="store_true", help="a short test run; the figures are not meaningful")
    parser.add_argument("--unpinned", action="store_true", help="small, gated: no fixed cores, two HAProxy threads")
    parser.add_argument("--baseline", type=Path, metavar="CHECKOUT", help="of another version, to measure that too")
    args = parser.parse_args(arguments)
    if unknown := set(args.sections) - set(SECTIONS):
        parser.error(f"no section {', '.join(sorted(unknown))}; there are {', '.join(SECTIONS)}")
    if (reason := peers.missing()) is not None:
        _say(f"left out: {reason}")
        return
    if (reason := missing()) is not None:
        _say(reason)
    _say(f"the sidecar is {running_build()}")
    for name in args.sections or SECTIONS:
        _say(f"-- {name}")
        SECTIONS[name](replace(QUICK if args.quick else FULL, is_pinned=not args.unpinned, baseline=args.baseline))
        _say(f"load average of the last minute: {os.getloadavg()[0]:.1f} on {os.cpu_count()} processors")


def _say(text: str, end: str = "\n\n") -> None:
    sys.stdout.write(text + end)
    sys.stdout.flush()


if __name__ == "__main__":
    main()
