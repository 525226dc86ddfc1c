"""What many fake brokers cost the sidecar's process.

    python -m tests.benchmarks.many_brokers [--cases idle wide refused] [--checkout DIRECTORY]

idle     The CPU time with 3, 30 and 150 brokers: while idle, and for a new topic with one partition.
wide     A new topic with 100 partitions and three replicas at 150 brokers, and how long another client's produce takes
         meanwhile. All brokers share one process, so a direct produce shows how much of that time is theirs.
refused  The first write of a new sidecar at 100 brokers that refuse DescribeQuorum.

The sidecar has its default settings, except that every write waits.
"""

import argparse
import multiprocessing
import os
import socket
import time
from collections.abc import Sequence
from contextlib import contextmanager
from pathlib import Path
from statistics import median
from typing import NamedTuple

from tests.benchmarks.held_reads import ask, producer
from tests.benchmarks.processes import cpu_s
from tests.benchmarks.report import print_heading, print_row, verdict
from tests.benchmarks.routes import environment_of
from tests.benchmarks.topic_cluster import topic_cluster
from tests.support.kafka.ports import free_ports
from tests.support.sidecar import SidecarProcess
from tests.support.sidecar_admin import SidecarAdmin
from tests.unit.sidecar.net.messages import request
from tidegate.codec.api_keys import ApiKey

PAUSE_S = 0.33
"""Between two writes; it is no fraction of the time between the log's records, so writes meet those at all moments."""
TARGET_BROKERS = 150
TARGET_MS = 100
TARGET_IDLE_PERCENT = 1
REFUSING_BROKERS = 100
TARGET_FIRST_WRITE_MS = 1000


class Creation(NamedTuple):
    """One CreateTopics; `cpu_ms` is the sidecar's CPU time until the response."""

    start_s: float
    end_s: float
    cpu_ms: float

    @property
    def took_ms(self):
        return (self.end_s - self.start_s) * 1000

    def longest_ms(self, produces):
        """Returns the longest time of the produces that were in flight meanwhile."""
        during = (took_s for sent_s, took_s in produces if self.start_s <= sent_s + took_s and sent_s < self.end_s)
        return max(during, default=0) * 1000


def start_sidecar(broker, broker_count):
    ports = free_ports(broker_count)
    # With `auto`, writes in a row would soon count as a bulk job, and not wait.
    settings = {"consistency": {"write_barrier": "effective"}}
    return SidecarProcess(str(broker), settings=settings, listener={"node_ports": f"{ports[0]}-{ports[-1]}"})


def create_topics(sidecar, count, *, partitions=1, replicas=1):
    """Creates topics one after the other; returns a `Creation` for each, and how many were not proven."""
    creations = []
    with socket.create_connection(sidecar.nodes[1]) as client:
        for number in range(count):
            topic = {"name": f"topic-{number}", "num_partitions": partitions, "replication_factor": replicas}
            frame = request(ApiKey.CREATE_TOPICS, 7, number, {"topics": [topic], "timeout_ms": 30_000})
            before_s = cpu_s(sidecar.pid)
            start_s = time.monotonic()
            ask(client, frame)
            creations.append(Creation(start_s, time.monotonic(), (cpu_s(sidecar.pid) - before_s) * 1000))
            time.sleep(PAUSE_S)
    return creations, count - SidecarAdmin(sidecar.admin).metric("tidegate_holds_total", outcome="proven")


@contextmanager
def producing(address):
    """Runs a producer during the block; yields a list that afterwards has the start and duration of each produce."""
    ours, theirs = multiprocessing.Pipe()
    process = multiprocessing.Process(target=producer, args=(address, theirs), daemon=True)
    process.start()
    theirs.close()
    produces = []
    try:
        yield produces
    finally:
        ours.send(None)
        produces.extend(ours.recv())
        process.join()


def idle(args):
    print_heading("brokers", "idle, % of a core", "target", "ms of CPU for one CreateTopics", "target", "not proven")
    for count in args.brokers or (3, 30, TARGET_BROKERS):
        with topic_cluster(count) as broker, start_sidecar(broker, count) as sidecar:
            time.sleep(args.seconds / 2)
            before_s = cpu_s(sidecar.pid)
            since_s = time.monotonic()
            time.sleep(args.seconds)
            percent = 100 * (cpu_s(sidecar.pid) - before_s) / (time.monotonic() - since_s)
            creations, unproven = create_topics(sidecar, args.writes)
        cpu_ms = median(each.cpu_ms for each in creations)
        target = verdict(cpu_ms, TARGET_MS, at_most=True) if count == TARGET_BROKERS else ""
        idle_target = verdict(percent, TARGET_IDLE_PERCENT, at_most=True) if count == TARGET_BROKERS else ""
        print_row(count, f"{percent:.1f}", idle_target, cpu_ms, target, unproven)


def wide(args):
    title = f"a new topic: {args.partitions} partitions, replication factor {args.replicas} (medians)"
    print_heading(title, "ms of CPU", "ms to respond", "longest produce, ms", "the same directly", "not proven")
    for count in args.brokers or (TARGET_BROKERS,):
        with (
            topic_cluster(count) as broker,
            start_sidecar(broker, count) as sidecar,
            producing(sidecar.nodes[1]) as relayed,
            producing(broker) as direct,
        ):
            creations, unproven = create_topics(
                sidecar, args.writes, partitions=args.partitions, replicas=args.replicas
            )
        print_row(
            f"{count} brokers",
            median(each.cpu_ms for each in creations),
            median(each.took_ms for each in creations),
            median(each.longest_ms(relayed) for each in creations),
            median(each.longest_ms(direct) for each in creations),
            unproven,
        )


def refused(args):
    print_heading("the first write without DescribeQuorum", "ms to respond", "target", "ms of CPU", "not proven")
    for count in args.brokers or (REFUSING_BROKERS,):
        with topic_cluster(count, refuses_quorum=True) as broker, start_sidecar(broker, count) as sidecar:
            (first,), unproven = create_topics(sidecar, 1)
        target = verdict(first.took_ms, TARGET_FIRST_WRITE_MS, at_most=True)
        print_row(f"{count} brokers", first.took_ms, target, first.cpu_ms, unproven)


CASES = {"idle": idle, "wide": wide, "refused": refused}


def main(arguments: Sequence[str] | None = None) -> None:
    """Prints a table for each case."""
    parser = argparse.ArgumentParser(prog="python -m tests.benchmarks.many_brokers", description=main.__doc__)
    parser.add_argument("--cases", nargs="+", choices=CASES, default=list(CASES))
    parser.add_argument("--brokers", type=int, nargs="+", help="a row for each")
    parser.add_argument("--seconds", type=float, default=20.0, help="for which the idle sidecar is measured")
    parser.add_argument("--writes", type=int, default=11, help="for each row")
    parser.add_argument("--partitions", type=int, default=100, help="of a wide topic")
    parser.add_argument("--replicas", type=int, default=3, help="of a wide topic")
    parser.add_argument("--checkout", type=Path, help="measure the sidecar of another checkout")
    args = parser.parse_args(arguments)
    if args.checkout:
        os.environ.update(environment_of(args.checkout))
    for case in args.cases:
        CASES[case](args)


if __name__ == "__main__":
    main()
