"""Latency of a gated read that need not wait, directly and through the sidecar, alternating in one run.

`python -m tests.benchmarks.gated_read` starts Kafka with three controllers and three brokers, and a sidecar. After one
write of each kind that all brokers have applied, it reads on alternating routes, one read at a time.
"""

import argparse
import asyncio
import sys
from collections.abc import Sequence

from tests.support.address import Address
from tests.support.kafka import KafkaCluster
from tests.support.kafka.jars import VERSIONS
from tests.support.sidecar import SidecarProcess
from tests.support.sidecar_admin import SidecarAdmin
from tests.support.workload import KINDS, Result, measure_idle, percentile

READS = 2000
NODE = 1
DIRECT, THROUGH = 0, 1


async def measure(broker: Address, port: Address, reads: int) -> Result:
    """Reads alternately from a broker and from the sidecar's port for it; the first write goes through the port."""
    return await measure_idle({DIRECT: broker, THROUGH: port}, reads=reads, kinds=KINDS, writer=port)


def table(result: Result) -> str:
    """Returns a Markdown table in ms, with a row for each kind of read and one for all."""
    lines = [
        "| Read after | direct p50 | sidecar p50 | direct p99 | sidecar p99 |",
        "|---|---|---|---|---|",
    ]
    for kind in (*result.kinds, None):
        latencies = [result.total(kind, route).latencies_ms for route in (DIRECT, THROUGH)]
        cells = [f"{percentile(values, share):.2f}" for share in (50, 99) for values in latencies]
        lines.append(f"| {kind or 'all'} | {' | '.join(cells)} |")
    return "\n".join(lines)


def main(arguments: Sequence[str] | None = None) -> None:
    """Measures and prints the table."""
    parser = argparse.ArgumentParser(prog="python -m tests.benchmarks.gated_read", description=main.__doc__)
    parser.add_argument("--reads", type=int, default=READS, help=f"for each kind and route ({READS})")
    parser.add_argument("--version", choices=VERSIONS, default=VERSIONS[0], help="of Kafka")
    args = parser.parse_args(arguments)
    with KafkaCluster(version=args.version) as cluster, SidecarProcess(cluster.bootstrap) as sidecar:
        admin = SidecarAdmin(sidecar.admin)
        result = asyncio.run(measure(cluster.brokers[NODE], sidecar.nodes[NODE], args.reads))
        held = admin.metric("tidegate_requests_total", decision="hold")
    total = result.total()
    sys.stdout.write(
        f"Kafka {args.version}, {total.reads} reads, {total.stale} stale, {total.errors.total()} errors; "
        f"{held:.0f} reads were held, among them the first after each write.\n\n{table(result)}\n"
    )


if __name__ == "__main__":
    main()
