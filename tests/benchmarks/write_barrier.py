"""What metadata writes cost with default settings: directly and through a sidecar, one at a time and ten at a time.

`python -m tests.benchmarks.write_barrier` starts Kafka with three controllers and three brokers. Nothing else writes
meanwhile, because every record of the log ends the waits for earlier ones. The results are in
docs/reference/measurements.md.
"""

import argparse
import asyncio
import math
import sys
import time
from pathlib import Path
from tempfile import TemporaryDirectory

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
BY_NAME = {kind.name: kind for kind in KINDS}
USUAL = ("create_acl", "alter_scram_credential", "create_topic", "alter_topic_config", "alter_client_quota")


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
        for at in routes:
            for found in await asyncio.gather(*(timed(at, map(job.write, numbers)) for job in jobs[at])):
                latencies[at] += found
        if time.monotonic() > end_s:
            break
    return latencies.values()


async def run(routes, kinds, at_a_time, writes, limit_s):
    """Prints a Markdown table in ms, row by row."""
    say("| Write | at a time | writes | direct p50 | sidecar p50 | ratio | direct p99 | sidecar p99 |")
    say("|---" * 8 + "|")
    # The first rows also warm up the brokers.
    for clients in at_a_time:
        for name in kinds:
            direct, through = await measure(routes, BY_NAME[name], clients, writes, limit_s)
            cells = [f"{percentile(each, share):.0f}" for share in (50, 99) for each in (direct, through)]
            cells.insert(2, f"{percentile(through, 50) / percentile(direct, 50):.1f}")
            say(f"| {name} | {clients} | {len(through)} | {' | '.join(cells)} |")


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
    args = parser.parse_args(arguments)
    overrides = {"metadata.max.idle.interval.ms": args.idle_ms}
    with KafkaCluster(version=args.version, overrides=overrides) as cluster, TemporaryDirectory() as folder:
        login = login_settings(ALICE, Path(folder))
        with SidecarProcess(cluster.sasl_bootstrap, settings=login | EFFECTIVE) as sidecar:
            routes = cluster.sasl_brokers[1], sidecar.nodes[1]
            asyncio.run(run(routes, args.kinds, args.at_a_time, args.rounds, args.seconds))
            given_up = SidecarAdmin(sidecar.admin).metric("tidegate_holds_total", outcome="given_up")
        before = cluster.image_offset(1)
        time.sleep(IDLE_S)
        growth = (cluster.image_offset(1) - before) / IDLE_S
    say(f"\nKafka {args.version}; {given_up:.0f} responses left without proof.")
    say(f"The idle metadata log grows by {growth:.1f} records a second.")


if __name__ == "__main__":
    main()
