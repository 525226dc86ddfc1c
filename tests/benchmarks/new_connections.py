"""The sidecar's CPU time for a new connection with ApiVersions, Metadata and a produce, when thousands come at once.

    python -m tests.benchmarks.new_connections [--connections 5000]

The sidecar has its default settings, and is new for each row. A client sends each request when it has the previous
response, and stays connected. Meanwhile a producer in another process sends a small request every 5 ms.
"""

import argparse
import asyncio
import gc
import multiprocessing
import sys
import time
from collections.abc import Sequence

import uvloop

from tests.benchmarks.held_reads import producer
from tests.benchmarks.processes import clients_max, cpu_s
from tests.benchmarks.report import verdict
from tests.benchmarks.stub_cluster import stub_cluster
from tests.support.sidecar import SidecarProcess
from tests.unit.sidecar.net.messages import request
from tidegate.codec.api_keys import ApiKey

TARGET_MS = 1.0
TIMEOUT_S = 45.0
REQUESTS = (
    request(ApiKey.API_VERSIONS, 3, 1, {"client_software_name": "benchmark", "client_software_version": "1"}),
    request(ApiKey.METADATA, 12, 2, {"topics": [{"name": "topic-0"}], "allow_auto_topic_creation": True}),
    request(ApiKey.PRODUCE, 9, 3, {"acks": 1}),
)


async def client(address, writers):
    """Returns whether all its requests got a response."""
    try:
        async with asyncio.timeout(TIMEOUT_S):
            reader, writer = await asyncio.open_connection(*address)
            writers.append(writer)
            for frame in REQUESTS:
                writer.write(frame)
                await reader.readexactly(int.from_bytes(await reader.readexactly(4)))
    except (OSError, EOFError):
        return False
    return True


async def clients(addresses, pid):
    """Returns how many failed, the seconds until the last was served, and the sidecar's seconds of CPU."""
    writers = []
    before_s, since_s = cpu_s(pid), time.monotonic()
    served = await asyncio.gather(*(client(address, writers) for address in addresses))
    found = served.count(False), time.monotonic() - since_s, cpu_s(pid) - before_s
    for writer in writers:
        writer.close()
    return found


def measure(bootstrap, count, *, on_bootstrap_port):
    """Returns the cells of a row."""
    with SidecarProcess(bootstrap) as sidecar:
        ports = [sidecar.bootstrap] if on_bootstrap_port else list(sidecar.nodes.values())
        results, theirs = multiprocessing.Pipe()
        multiprocessing.Process(target=producer, args=(sidecar.nodes[1], theirs), daemon=True).start()
        time.sleep(0.5)
        since_s = time.monotonic()
        failed, took_s, used_s = uvloop.run(clients([ports[n % len(ports)] for n in range(count)], sidecar.pid))
        results.send(None)
        ms = sorted(took * 1000 for sent, took in results.recv() if since_s <= sent + took and sent < since_s + took_s)
    each_ms = used_s * 1000 / count
    produces = f"{ms[len(ms) // 2]:.1f} | {ms[len(ms) * 99 // 100]:.1f} | {ms[-1]:.1f}" if ms else " | | "
    return f"{each_ms:.2f} | {verdict(each_ms, TARGET_MS, at_most=True)} | {took_s:.1f} | {failed} | {produces}"


def main(arguments: Sequence[str] | None = None) -> None:
    """Prints the table."""
    parser = argparse.ArgumentParser(prog="python -m tests.benchmarks.new_connections", description=main.__doc__)
    parser.add_argument("--connections", type=int, default=5000, help="fewer if the limit of open files is too low")
    count = min(parser.parse_args(arguments).connections, clients_max())
    sys.stdout.write(f"| {count} connections | ms of CPU each | target | s for all | failed ")
    sys.stdout.write("| the producer's median ms | p99 | longest |\n|---|---|---|---|---|---|---|---|\n")
    # The clients must not add pauses of their own.
    gc.disable()
    try:
        with stub_cluster() as bootstrap:
            for row, on_bootstrap_port in (("on the bootstrap port", True), ("on the ports of three brokers", False)):
                sys.stdout.write(f"| {row} | {measure(bootstrap, count, on_bootstrap_port=on_bootstrap_port)} |\n")
                sys.stdout.flush()
    finally:
        gc.enable()


if __name__ == "__main__":
    main()
