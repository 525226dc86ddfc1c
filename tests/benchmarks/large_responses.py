"""What it costs the sidecar when clients ask for all topics of a large cluster.

    python -m tests.benchmarks.large_responses [--cases memory producer] [--checkout DIRECTORY]

memory    The peak memory while 50 clients list 100 000 partitions at once. They ask three times; the first time, the
          sidecar knows none of the topics. Those on one port have a busy broker, so most of their reads go to the other
          two. The sidecar is new for each row.
producer  A running producer lists 50 000 partitions again and again, and sends a produce behind each request.

The sidecar has its default settings.
"""

import argparse
import asyncio
import os
import socket
import time
from collections.abc import Sequence
from pathlib import Path

import uvloop

from tests.benchmarks.processes import cpu_s, peak_mb
from tests.benchmarks.report import print_heading, print_row, verdict
from tests.benchmarks.routes import environment_of
from tests.benchmarks.stub_cluster import stub_cluster
from tests.support.sidecar import SidecarProcess
from tests.unit.sidecar.net.messages import request
from tidegate.codec.api_keys import ApiKey

TARGET_MB = 200
ROUNDS = 3
ALL_TOPICS = request(ApiKey.METADATA, 12, 1, {"topics": None, "allow_auto_topic_creation": False})
PRODUCE = request(ApiKey.PRODUCE, 9, 2, {"acks": 1})
PAUSE_S = 0.3
ROWS = {
    "on the ports of all brokers": ((1, 2, 3), 0.0),
    "on one port": ((1,), 0.0),
    "on all ports, and they read a second late": ((1, 2, 3), 1.0),
}
"""The brokers that the clients connect to, and the seconds until they begin to read."""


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


def memory(args):
    partitions = args.partitions or 100_000
    title = f"{args.clients} clients ask for {partitions} partitions"
    print_heading(title, "MB a response", "peak resident MB", "target", "s of CPU", "slowest round, s")
    with stub_cluster(partitions) as bootstrap:
        for row, (node_ids, late_s) in ROWS.items():
            with SidecarProcess(bootstrap) as sidecar:
                addresses = [sidecar.nodes[node_ids[n % len(node_ids)]] for n in range(args.clients)]
                before_s = cpu_s(sidecar.pid)
                size, longest_s = uvloop.run(clients(addresses, late_s))
                peak, used_s = peak_mb(sidecar.pid), cpu_s(sidecar.pid) - before_s
            target = verdict(peak, TARGET_MB, at_most=True)
            print_row(row, f"{size / 1e6:.1f}", peak, target, f"{used_s:.1f}", f"{longest_s:.1f}")


def producer(args):
    partitions = args.partitions or 50_000
    print_heading(f"a producer lists {partitions} partitions", "ms of CPU", "the produce behind it, ms", "peak MB")
    with (
        stub_cluster(partitions) as bootstrap,
        SidecarProcess(bootstrap) as sidecar,
        socket.create_connection(sidecar.nodes[1]) as client,
    ):
        client.sendall(PRODUCE)
        receive(client)
        for number in range(1, args.listings + 1):
            time.sleep(PAUSE_S)
            before_s = cpu_s(sidecar.pid)
            since_s = time.monotonic()
            client.sendall(ALL_TOPICS + PRODUCE)
            assert len(receive(client)) > partitions, "the listing is no error response"
            receive(client)
            took_ms = (time.monotonic() - since_s) * 1000
            print_row(f"listing {number}", (cpu_s(sidecar.pid) - before_s) * 1000, took_ms, peak_mb(sidecar.pid))


def receive(connection):
    return connection.recv(int.from_bytes(connection.recv(4, socket.MSG_WAITALL)), socket.MSG_WAITALL)


CASES = {"memory": memory, "producer": producer}


def main(arguments: Sequence[str] | None = None) -> None:
    """Prints a table for each case."""
    parser = argparse.ArgumentParser(prog="python -m tests.benchmarks.large_responses", description=main.__doc__)
    parser.add_argument("--cases", nargs="+", choices=CASES, default=list(CASES))
    parser.add_argument("--clients", type=int, default=50)
    parser.add_argument("--partitions", type=int)
    parser.add_argument("--listings", type=int, default=8, help="of the producer")
    parser.add_argument("--checkout", type=Path, help="measure the sidecar of another checkout")
    args = parser.parse_args(arguments)
    if args.checkout:
        os.environ.update(environment_of(args.checkout))
    for case in args.cases:
        CASES[case](args)


if __name__ == "__main__":
    main()
