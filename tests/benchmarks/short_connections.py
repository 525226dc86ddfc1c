"""What a client costs that connects, sends a few requests and leaves, as PHP, cron jobs and health checks do.

    python -m tests.benchmarks.short_connections [--connections 1000] [--baseline CHECKOUT]

One client at a time, so that no two connections share a probe. The routes take turns, and a figure is the median of
their rounds. The sidecar has its default settings; HAProxy has one thread.
"""

import argparse
import multiprocessing
import os
import socket
import sys
import time
from collections.abc import Sequence
from contextlib import ExitStack
from pathlib import Path
from statistics import median
from unittest.mock import patch

from tests.benchmarks import routes
from tests.benchmarks.new_connections import REQUESTS
from tests.benchmarks.processes import cpu_s
from tests.benchmarks.report import verdict
from tests.benchmarks.stub_cluster import stub_cluster
from tests.support.kafka.ports import HOST, free_ports
from tests.support.sidecar import SidecarProcess

ROUNDS = 5
PAUSE_S = 0.003
"""Between two connections: longer than the sidecar's shortest interval between two probes."""
PROBES_TARGET = 1.1
RATIO_TARGET = 7.5
NODE_PORT = "at a broker's port"
JOBS = {
    NODE_PORT: (REQUESTS, lambda sidecar: sidecar.nodes[1]),
    "at the bootstrap port": (REQUESTS, lambda sidecar: sidecar.bootstrap),
    "only ApiVersions, at a broker's port": (REQUESTS[:1], lambda sidecar: sidecar.nodes[1]),
}


def visit(port, requests):
    with socket.create_connection((HOST, port), timeout=30) as connection, connection.makefile("rb") as responses:
        for frame in requests:
            connection.sendall(frame)
            if not responses.read(int.from_bytes(responses.read(4))):
                raise EOFError


def run_round(route, requests, count, probes):
    """Returns the proxy's microseconds of CPU, and its probes, for each connection."""
    before_s, before_probes = cpu_s(route.pid), probes.value
    for _ in range(count):
        visit(route.port, requests)
        time.sleep(PAUSE_S)
    return (cpu_s(route.pid) - before_s) * 1e6 / count, (probes.value - before_probes) / count


def measure(by_name, requests, count, probes):
    """Returns the median microseconds and probes of each route."""
    rounds = {name: [] for name in by_name}
    for _ in range(ROUNDS):
        for name, route in by_name.items():
            rounds[name].append(run_round(route, requests, count // ROUNDS, probes))
    return {name: [median(column) for column in zip(*found, strict=True)] for name, found in rounds.items()}


def row(job, name, found):
    used_us, probes = found[name]
    ratio = used_us / found[routes.HAPROXY][0] if routes.HAPROXY in found else None
    cells = [job, name, f"{used_us:.0f}", "" if ratio is None else f"{ratio:.1f}", f"{probes:.2f}"]
    targets = []
    if (job, name) == (NODE_PORT, routes.SIDECAR):
        targets.append(f"probes: {verdict(probes, PROBES_TARGET, at_most=True)}")
        if ratio is not None:
            targets.append(f"CPU: {verdict(ratio, RATIO_TARGET, at_most=True)}")
    return f"| {' | '.join(cells)} | {'; '.join(targets)} |\n"


def main(arguments: Sequence[str] | None = None) -> None:
    """Prints the table."""
    parser = argparse.ArgumentParser(prog="python -m tests.benchmarks.short_connections", description=main.__doc__)
    parser.add_argument("--connections", type=int, default=1000)
    parser.add_argument("--baseline", type=Path, help="the checkout of another version, to run beside this one")
    options = parser.parse_args(arguments)
    probes = multiprocessing.RawValue("q")
    with ExitStack() as stack:
        bootstrap = stack.enter_context(stub_cluster(probes=probes))
        sidecars = {routes.SIDECAR: stack.enter_context(SidecarProcess(bootstrap))}
        if options.baseline is not None:
            with patch.dict(os.environ, routes.environment_of(options.baseline)):
                sidecars[routes.BASELINE] = stack.enter_context(SidecarProcess(bootstrap))
        others = {}
        if (why := routes.missing()) is None:
            haproxy = routes.haproxy(*free_ports(1), int(bootstrap.rpartition(":")[2]), None, threads=1)
            others[routes.HAPROXY] = stack.enter_context(haproxy)
        else:
            sys.stdout.write(f"{why}\n")
        sys.stdout.write("\n| A short connection | route | us of CPU | times HAProxy's | probes | target |\n")
        sys.stdout.write("|---|---|--:|--:|--:|---|\n")
        for job, (requests, address_of) in JOBS.items():
            ours = {name: routes.Route(port=address_of(each).port, pid=each.pid) for name, each in sidecars.items()}
            found = measure(others | ours, requests, options.connections, probes)
            sys.stdout.writelines(row(job, name, found) for name in found)
            sys.stdout.flush()


if __name__ == "__main__":
    main()
