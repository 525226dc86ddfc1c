"""The sidecar's peak memory while many clients ask for all topics of a large cluster at once.

    python -m tests.benchmarks.large_responses [--clients 50] [--partitions 100000]

The sidecar has its default settings, and is new for each row. The clients ask three times; the first time, the sidecar
knows none of the topics. Those on one port have a busy broker, so most of their reads go to the other two.
"""

import argparse
import asyncio
import re
import sys
import time
from collections.abc import Sequence
from pathlib import Path

import uvloop

from tests.benchmarks.processes import cpu_s
from tests.benchmarks.report import verdict
from tests.benchmarks.stub_cluster import stub_cluster
from tests.support.sidecar import SidecarProcess
from tests.unit.sidecar.net.messages import request
from tidegate.codec.api_keys import ApiKey

TARGET_MB = 200
ROUNDS = 3
ALL_TOPICS = request(ApiKey.METADATA, 12, 1, {"topics": None, "allow_auto_topic_creation": False})
ROWS = {
    "on the ports of all brokers": ((1, 2, 3), 0.0),
    "on one port": ((1,), 0.0),
    "on all ports, and they read a second late": ((1, 2, 3), 1.0),
}
"""The brokers that the clients connect to, and the seconds until they begin to read."""


def peak_mb(pid):
    """Returns the highest resident memory of a process so far."""
    return int(re.search(r"VmHWM:\s*(\d+)", Path(f"/proc/{pid}/status").read_text())[1]) * 1024 / 1e6


async def ask(reader, writer, late_s):
    """Returns the size of the response."""
    writer.write(ALL_TOPICS)
    await asyncio.sleep(late_s)
    left = size = int.from_bytes(await reader.readexactly(4))
    while left:
        left -= len(await reader.readexactly(min(left, 1 << 16)))
    return size


async def clients(addresses, late_s):
    """Returns the size of a response, and the seconds of the slowest round."""
    connections = [await asyncio.open_connection(*address) for address in addresses]
    sizes, longest_s = set(), 0.0
    for _ in range(ROUNDS):
        since_s = time.monotonic()
        sizes.update(await asyncio.gather(*(ask(*connection, late_s) for connection in connections)))
        longest_s = max(longest_s, time.monotonic() - since_s)
    for _, writer in connections:
        writer.close()
    (size,) = sizes
    return size, longest_s


def main(arguments: Sequence[str] | None = None) -> None:
    """Prints the table."""
    parser = argparse.ArgumentParser(prog="python -m tests.benchmarks.large_responses", description=main.__doc__)
    parser.add_argument("--clients", type=int, default=50)
    parser.add_argument("--partitions", type=int, default=100_000)
    args = parser.parse_args(arguments)
    title = f"{args.clients} clients ask for {args.partitions} partitions"
    sys.stdout.write(f"| {title} | MB a response | peak resident MB | target | s of CPU | slowest round, s |\n")
    sys.stdout.write("|---|---|---|---|---|---|\n")
    with stub_cluster(args.partitions) as bootstrap:
        for row, (node_ids, late_s) in ROWS.items():
            with SidecarProcess(bootstrap) as sidecar:
                addresses = [sidecar.nodes[node_ids[n % len(node_ids)]] for n in range(args.clients)]
                before_s = cpu_s(sidecar.pid)
                size, longest_s = uvloop.run(clients(addresses, late_s))
                peak, used_s = peak_mb(sidecar.pid), cpu_s(sidecar.pid) - before_s
            target = verdict(peak, TARGET_MB, at_most=True)
            sys.stdout.write(f"| {row} | {size / 1e6:.1f} | {peak:.0f} | {target} | {used_s:.1f} | {longest_s:.1f} |\n")
            sys.stdout.flush()


if __name__ == "__main__":
    main()
