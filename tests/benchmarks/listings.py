"""What listings of all topics cost on a large cluster in which a topic changes between any two of them.

    python -m tests.benchmarks.listings [--cases listing together neighbour producers] [--baseline CHECKOUT]

listing    One client lists 5 000 or 50 000 topics again and again. The routes take turns.
together   20 clients list all topics at once, twice, on clusters of three sizes.
neighbour  The slowest acknowledgement of a producer while other clients read metadata.
producers  Producers of Sarama and kafka-go with default settings, which list all topics, start together. For a tenth
           of a core, the sidecar shares its core with nine busy loops.

`changing_cluster.py` has the brokers. HAProxy has one thread, and stands before the bootstrap broker, which gets the
listings. Sidecars have default settings, and are new for each table. The last table has the goals.
"""

import argparse
import os
import shutil
import sys
import time
from collections.abc import Sequence
from contextlib import ExitStack, contextmanager
from functools import partial
from pathlib import Path
from statistics import median
from typing import NamedTuple
from unittest.mock import patch

from tests.benchmarks import listing_loads as loads
from tests.benchmarks import routes
from tests.benchmarks.changing_cluster import BROKERS, changing_cluster
from tests.benchmarks.processes import peak_mb, pinned
from tests.benchmarks.report import print_heading, print_row, verdict
from tests.benchmarks.restarts import busy_loops
from tests.benchmarks.routes import BASELINE, DIRECT, HAPROXY, SIDECAR, Route, environment_of
from tests.benchmarks.stub_cluster import PARTITIONS_PER_TOPIC
from tests.support.kafka.ports import free_ports
from tests.support.sidecar import SidecarProcess

PEAK_MB = 200
TIMES_HAPROXY = 3
FIRST_LISTING_MS = 1000
NEIGHBOUR_MS = 50
GROWTH_OVER_LINEAR = 1.2
VERSION_WITH_IDS = 12
VERSION_WITHOUT_IDS = 8
PIPELINED_READS = 1000
BEGUN_TOPICS = 500
BUSY_LOOPS = 9
CLIENTS_TOGETHER = 20


class Goal(NamedTuple):
    """A figure of the sidecar, and its upper limit."""

    title: str
    value: float
    limit: float


class ListingCosts(NamedTuple):
    """The CPU time of a route's proxy, in ms."""

    first_ms: float
    changed_ms: float


def route_names(args):
    return [DIRECT, *([HAPROXY] if routes.missing() is None else []), SIDECAR, *([BASELINE] if args.baseline else [])]


@contextmanager
def opened(name, broker, args):
    """Runs the proxy of a route, if it has one."""
    if name == DIRECT:
        yield Route(port=broker.port)
    elif name == HAPROXY:
        with routes.haproxy(free_ports(1)[0], broker.port, None, threads=1) as route:
            yield route
    else:
        ports = free_ports(BROKERS)
        with patch.dict(os.environ, environment_of(args.baseline) if name == BASELINE else {}):
            sidecar = SidecarProcess(str(broker), listener={"node_ports": f"{ports[0]}-{ports[-1]}"})
        with sidecar:
            yield Route(port=sidecar.bootstrap.port, pid=sidecar.pid)


def listing(args):
    few, many = args.topics // 10, args.topics
    of_few, of_many = (measure_listings(count, args) for count in (few, many))
    ours = of_many[SIDECAR]
    if HAPROXY in of_many:
        ratio = ours.changed_ms / of_many[HAPROXY].changed_ms
        yield Goal("CPU time of a listing with one changed topic, in times HAProxy's", ratio, TIMES_HAPROXY)
    yield Goal("CPU time of the first listing, ms", ours.first_ms, FIRST_LISTING_MS)
    for kind, of_ten_times, of_one in zip(("first", "changed"), ours, of_few[SIDECAR], strict=True):
        title = f"CPU time of a {kind} listing, in times that of a tenth of the topics"
        yield Goal(title, of_ten_times / of_one, 10 * GROWTH_OVER_LINEAR)


def measure_listings(topic_count, args):
    """Prints a table; returns the `ListingCosts` of each route."""
    with changing_cluster(topic_count) as broker, ExitStack() as stack:
        by_name = {name: stack.enter_context(opened(name, broker, args)) for name in route_names(args)}
        connections = {name: stack.enter_context(loads.connect(route)) for name, route in by_name.items()}

        def in_turns(versions):
            costs = {name: [] for name in by_name}
            for version in versions:
                for name, route in by_name.items():
                    costs[name].append(loads.list_topics(route, connections[name], topic_count, version))
            return {name: loads.Cost(*map(median, zip(*each, strict=True))) for name, each in costs.items()}

        first = in_turns([VERSION_WITH_IDS])
        changed = in_turns([VERSION_WITH_IDS] * args.listings)
        mixed = in_turns([VERSION_WITHOUT_IDS, VERSION_WITH_IDS] * (args.listings // 4 or 1))
        columns = ("first: CPU ms", "ms", "one changed topic: CPU ms", "ms", "v8 and v12 in turn: CPU ms", "ms")
        print_heading(f"a listing of {topic_count} topics", *columns, "peak MB")
        for name, route in by_name.items():
            cells = (f"{value:.1f}" for value in (*first[name], *changed[name], *mixed[name]))
            print_row(name, *cells, peak_mb(route.pid) if route.pid else "")
    return {name: ListingCosts(first[name].cpu_ms, changed[name].cpu_ms) for name in by_name}


def together(args):
    title = f"{CLIENTS_TOGETHER} clients list at once"
    print_heading(title, "partitions", "first time, s", "second time, s", "CPU ms a listing then", "peak MB")
    for topic_count in (args.topics // 5, args.topics, args.topics * 9 // 5):
        with changing_cluster(topic_count) as broker:
            for name in route_names(args):
                with opened(name, broker, args) as route:
                    times = []
                    for _ in range(2):
                        before_ms = loads.cpu_ms(route)
                        began_s = time.monotonic()
                        loads.list_together(route, topic_count, CLIENTS_TOGETHER)
                        times.append(f"{time.monotonic() - began_s:.1f}")
                    each_ms = (loads.cpu_ms(route) - before_ms) / CLIENTS_TOGETHER
                    peak = peak_mb(route.pid) if route.pid else ""
                print_row(name, topic_count * PARTITIONS_PER_TOPIC, *times, each_ms, peak)
    return ()


def neighbour(args):
    three_listings = partial(loads.list_together, topic_count=args.topics)
    # For each load, whether the neighbour refreshes its metadata.
    beside = {
        "three first listings": (three_listings, True),
        "three later listings": (three_listings, True),
        f"{PIPELINED_READS} pipelined reads": (partial(loads.read_pipelined, topic_count=PIPELINED_READS), False),
        f"librdkafka beginning {BEGUN_TOPICS} topics": (partial(loads.begin_topics, topic_count=BEGUN_TOPICS), False),
    }
    print_heading("a neighbour's slowest acknowledgement: most CPU ms; ms", *beside)
    with changing_cluster(args.topics) as broker:
        for name in route_names(args):
            worst = {}
            with opened(name, broker, args) as route:
                for title, (load, refreshes) in beside.items():
                    with loads.neighbour(route, refreshes=refreshes) as costs:
                        load(route)
                    worst[title] = loads.Cost(*map(max, zip(*costs, strict=True)))
            print_row(name, *(f"{cost.cpu_ms:.0f}; {cost.wall_ms:.0f}" for cost in worst.values()))
            if name == SIDECAR:
                for title, cost in worst.items():
                    yield Goal(f"CPU time within an acknowledgement beside {title}, ms", cost.cpu_ms, NEIGHBOUR_MS)


def producers(args):
    if shutil.which("go") is None:
        sys.stdout.write("\nGo is not installed: Sarama and kafka-go are left out\n")
        return
    # kafka-go gives up a listing after 6 s, so a small machine cannot run as many of its clients, even directly.
    libraries = {"Sarama": args.producers, "kafka-go": max(args.producers // 10, 1)}
    names = route_names(args)
    rows = [(name, False) for name in names] + [(name, True) for name in names if name in (SIDECAR, BASELINE)]
    with changing_cluster(args.topics) as broker:
        for library, clients in libraries.items():
            title = f"{clients} producers of {library}, {args.topics} topics"
            print_heading(title, "started", "the last after, s", "records not sent", "CPU s", "peak MB", "error")
            for name, is_throttled in rows:
                row = f"{name}, a tenth of a core" if is_throttled else name
                with opened(name, broker, args) as route, ExitStack() as stack:
                    if is_throttled:
                        stack.enter_context(pinned([route.pid], max(os.sched_getaffinity(0))))
                        stack.enter_context(busy_loops(BUSY_LOOPS))
                    before_ms = loads.cpu_ms(route)
                    done = loads.start_producers(
                        route, library, clients=clients, records=args.records, limit_s=args.limit
                    )
                    used_s = (loads.cpu_ms(route) - before_ms) / 1000
                    peak = peak_mb(route.pid) if route.pid else 0
                unsent = clients * args.records - done.sent
                cells = done.started, f"{done.last_start_s:.1f}", unsent, f"{used_s:.1f}", peak or ""
                print_row(row, *cells, done.last_error)
                if name == SIDECAR and library == "Sarama":
                    yield Goal(f"{clients} Sarama producers, {row}: records not sent", unsent, 0)
                    yield Goal(f"{clients} Sarama producers, {row}: peak MB", peak, PEAK_MB)


CASES = {"listing": listing, "together": together, "neighbour": neighbour, "producers": producers}
"""Each prints its tables, and returns or yields its goals."""
QUICK = ("--topics", "500", "--listings", "2", "--producers", "2", "--records", "1")


def main(arguments: Sequence[str] | None = None) -> None:
    """Prints the tables of each case, and then the goals."""
    parser = argparse.ArgumentParser(prog="python -m tests.benchmarks.listings", description=main.__doc__)
    parser.add_argument("--cases", nargs="+", choices=CASES, default=list(CASES))
    parser.add_argument("--topics", type=int, default=50_000, help="of ten partitions each (50 000)")
    parser.add_argument("--listings", type=int, default=15, help="with one changed topic, on each route (15)")
    parser.add_argument("--producers", type=int, default=20, help="of Sarama; kafka-go has a tenth as many (20)")
    parser.add_argument("--records", type=int, default=10, help="of each producer (10)")
    parser.add_argument("--limit", type=int, default=60, help="seconds after which the producers are stopped (60)")
    parser.add_argument("--baseline", type=Path, help="the checkout of another version to compare with")
    args = parser.parse_args(arguments)
    if reason := routes.missing():
        sys.stdout.write(f"{reason}\n")
    goals = [goal for case in args.cases for goal in CASES[case](args)]
    print_heading(f"goal at {args.topics} topics", "sidecar", "target")
    for title, value, limit in goals:
        print_row(title, f"{value:.1f}", verdict(value, limit, at_most=True))


if __name__ == "__main__":
    main()
