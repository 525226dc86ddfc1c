"""What metadata writes cost with default settings: directly and through a sidecar, one at a time and ten at a time.

`python -m tests.benchmarks.write_barrier` starts Kafka with three controllers and three brokers. Nothing else writes
meanwhile, because every record of the log ends the waits for earlier ones. The results are in
docs/reference/measurements.md.

Probes are counted in further writes, through a second sidecar behind a gateway, which would change the times.
"""

import argparse
import asyncio
import math
import sys
import time
from contextlib import ExitStack
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import NamedTuple

from tests.benchmarks.report import print_heading, print_row
from tests.support.gateway import Gateway
from tests.support.kafka import KafkaCluster
from tests.support.kafka.jars import VERSIONS
from tests.support.raw_client import PlainLogin
from tests.support.sidecar import SidecarProcess
from tests.support.sidecar_admin import SidecarAdmin
from tests.support.workload import KINDS, percentile
from tests.support.workload.run import Port
from tests.support.workload.spread import login_settings

ALICE = PlainLogin.of("alice")
EFFECTIVE = {"consistency": {"write_barrier": "effective"}}
"""What `auto` does with writes that are not part of a bulk job."""
WRITES = 200
IDLE_S = 5
IN_A_ROW = 10
"""Writes of each client before the other route has its turn."""
COUNTED_ROUNDS = 5
BY_NAME = {kind.name: kind for kind in KINDS}
USUAL = ("create_acl", "alter_scram_credential", "create_topic", "alter_topic_config", "alter_client_quota")


class Release(NamedTuple):
    """The two sidecars of one release."""

    timed: SidecarProcess
    counted: SidecarProcess
    gateway: Gateway


def start_release(stack, cluster, settings, python):
    """Starts the sidecars of the release that this interpreter has."""
    gateway = stack.enter_context(Gateway(cluster.sasl_brokers))
    sidecars = [
        stack.enter_context(SidecarProcess(bootstrap, settings=settings, python=python))
        for bootstrap in (cluster.sasl_bootstrap, gateway.bootstrap)
    ]
    return Release(*sidecars, gateway)


async def timed(address, writes):
    """Sends the writes one after the other, which must succeed; returns the ms of each."""
    port, latencies = Port(address=address, login=ALICE, client_id="benchmark"), []
    try:
        await port.open()
        for write in writes:
            start_s = time.perf_counter()
            if error := await port.write(write):
                raise RuntimeError(f"{type(write.request).__name__}: {error}")
            latencies.append((time.perf_counter() - start_s) * 1000)
    finally:
        await port.close()
    return latencies


async def measure(routes, kind, clients, writes, limit_s):
    """Returns the latencies of each route, of which the first is the direct one."""
    rounds = math.ceil(writes / clients)
    jobs = {at: [kind(f"{at.port}-{clients}-{n}", rounds, frozenset()) for n in range(clients)] for at in routes}
    await timed(routes[0], [write for at in routes for job in jobs[at] for write in job.setup()])
    latencies = {at: [] for at in routes}
    end_s = time.monotonic() + limit_s
    for first in range(0, rounds, IN_A_ROW):
        numbers = range(first, min(first + IN_A_ROW, rounds))
        # Brokers are still busy with the former route's writes, so the sidecars swap places.
        routes = [routes[0], *reversed(routes[1:])]
        for at in routes:
            for found in await asyncio.gather(*(timed(at, map(job.write, numbers)) for job in jobs[at])):
                latencies[at] += found
        if time.monotonic() > end_s:
            break
    return latencies.values()


async def count_probes(direct, release, kind, clients):
    """Returns the probes for each write, at the broker that gets the most."""
    address = release.counted.nodes[1]
    jobs = [kind(f"{address.port}-{clients}-{n}", COUNTED_ROUNDS, frozenset()) for n in range(clients)]
    await timed(direct, [write for job in jobs for write in job.setup()])
    before = release.gateway.probes()
    await asyncio.gather(*(timed(address, map(job.write, range(COUNTED_ROUNDS))) for job in jobs))
    return max((release.gateway.probes() - before).values()) / (clients * COUNTED_ROUNDS)


async def run(direct_address, releases, kinds, at_a_time, writes, limit_s):
    """Prints a Markdown table in ms, row by row. A second release gets further columns."""
    titles = ["direct p50", "sidecar p50", "ratio", "direct p99", "sidecar p99", "probes for each broker"]
    if releases[1:]:
        titles += ["other p50", "sidecar / other", "other's probes"]
    print_heading("Write", "at a time", "writes", *titles)
    routes = [direct_address, *(release.timed.nodes[1] for release in releases)]
    # The first rows also warm up the brokers.
    for clients in at_a_time:
        for name in kinds:
            direct, through, *others = await measure(routes, BY_NAME[name], clients, writes, limit_s)
            probes = [await count_probes(direct_address, each, BY_NAME[name], clients) for each in releases]
            median_ms = percentile(through, 50)
            cells = [percentile(each, share) for share in (50, 99) for each in (direct, through)]
            cells.insert(2, f"{median_ms / percentile(direct, 50):.1f}")
            cells.append(probes[0])
            for other in others:
                cells += [percentile(other, 50), f"{median_ms / percentile(other, 50):.2f}", probes[1]]
            print_row(name, clients, len(through), *cells)


def say(text):
    """Prints at once."""
    sys.stdout.write(f"{text}\n")
    sys.stdout.flush()


def main(arguments=None):
    """Measures and prints the table."""
    parser = argparse.ArgumentParser(prog="python -m tests.benchmarks.write_barrier", description=main.__doc__)
    parser.add_argument("--version", choices=VERSIONS, default=VERSIONS[0], help="of Kafka")
    parser.add_argument("--kinds", nargs="+", choices=BY_NAME, default=USUAL, help="of writes")
    parser.add_argument("--rounds", type=int, default=WRITES, help=f"writes for each row and route ({WRITES})")
    parser.add_argument("--seconds", type=float, default=math.inf, help="after which a row ends with fewer writes")
    parser.add_argument("--at-a-time", type=int, nargs="+", default=(10, 1), help="writers, with rows for each number")
    parser.add_argument("--idle-ms", type=int, default=500, help="the cluster's metadata.max.idle.interval.ms")
    parser.add_argument("--against", metavar="PYTHON", help="an interpreter with another release, to take turns with")
    args = parser.parse_args(arguments)
    overrides = {"metadata.max.idle.interval.ms": args.idle_ms}
    with KafkaCluster(version=args.version, overrides=overrides) as cluster, TemporaryDirectory() as folder:
        login = login_settings(ALICE, Path(folder))
        with ExitStack() as stack:
            pythons = filter(None, (sys.executable, args.against))
            releases = [start_release(stack, cluster, login | EFFECTIVE, python) for python in pythons]
            asyncio.run(run(cluster.sasl_brokers[1], releases, args.kinds, args.at_a_time, args.rounds, args.seconds))
            given_up = SidecarAdmin(releases[0].timed.admin).metric("tidegate_holds_total", outcome="given_up")
        before = cluster.image_offset(1)
        time.sleep(IDLE_S)
        growth = (cluster.image_offset(1) - before) / IDLE_S
    say(f"\nKafka {args.version}; {given_up:.0f} responses left without proof.")
    say(f"The idle metadata log grows by {growth:.1f} records a second.")


if __name__ == "__main__":
    main()
