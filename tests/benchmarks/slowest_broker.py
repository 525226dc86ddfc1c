"""How long after the slowest broker shows a new topic a sidecar with `write_barrier: visible` acknowledges it.

`python -m tests.benchmarks.slowest_broker` creates topics one at a time, alternately through a sidecar without a
barrier and through one with `visible`. Meanwhile it asks every broker directly for the topic, every few milliseconds.
"""

import argparse
import asyncio
import statistics
import sys
import time
from collections.abc import Sequence
from contextlib import AsyncExitStack
from typing import Final

from tests.support.address import Address
from tests.support.kafka import KafkaCluster
from tests.support.sidecar import NO_BARRIER, PATIENT, SidecarProcess
from tests.support.state_client import StateClient
from tidegate.codec.api_keys import ApiKey

ROUNDS: Final = 150
WARM_UP: Final = 60
"""Topics that do not count: a new JVM is slow."""
PAUSE_S: Final = 0.004
SIZES: Final = ((1, 2), (1, 3), (3, 3))
"""Controllers and brokers."""
BARRIERS: Final = ("none", "visible")

Latencies = list[tuple[float, float]]
"""For each topic the ms from the request until the slowest broker shows it, and until the response."""


async def shown(broker: StateClient, topic: str) -> float:
    """Returns when the broker first shows the topic."""
    body = {"topics": [{"name": topic}], "allow_auto_topic_creation": False}
    while (await broker.ask(ApiKey.METADATA, 12, body)).errors() != {0}:  # noqa: ASYNC110 -- brokers send no event
        await asyncio.sleep(PAUSE_S)
    return time.perf_counter()


async def created(client: StateClient, topic: str) -> float:
    """Creates a topic; returns when the response arrived."""
    new = {"name": topic, "num_partitions": 3, "replication_factor": 1, "assignments": [], "configs": []}
    response = await client.ask(ApiKey.CREATE_TOPICS, 7, {"topics": [new], "timeout_ms": 20_000})
    assert response.errors() == {0}, response.body
    return time.perf_counter()


async def measure(brokers: Sequence[Address], ports: dict[str, Address], rounds: int) -> dict[str, Latencies]:
    """Creates topics through each of the ports in turn."""
    latencies: dict[str, Latencies] = {barrier: [] for barrier in ports}
    async with AsyncExitStack() as stack:
        asked = [await stack.enter_async_context(await StateClient.open(broker)) for broker in brokers]
        clients = {b: await stack.enter_async_context(await StateClient.open(port)) for b, port in ports.items()}
        for number in range(WARM_UP + rounds):
            for barrier, client in clients.items():
                topic, began_s = f"{barrier}-{number}", time.perf_counter()
                responded_s, *shown_s = await asyncio.gather(
                    created(client, topic), *(shown(broker, topic) for broker in asked)
                )
                if number >= WARM_UP:
                    latencies[barrier].append(((max(shown_s) - began_s) * 1000, (responded_s - began_s) * 1000))
    return latencies


def row(controllers: int, brokers: int, rounds: int) -> str:
    """Returns the medians for a new cluster of this size."""
    with (
        KafkaCluster(controllers=controllers, brokers=brokers) as cluster,
        SidecarProcess(cluster.bootstrap, settings={"consistency": {**PATIENT, **NO_BARRIER}}) as none,
        SidecarProcess(cluster.bootstrap, settings={"consistency": {**PATIENT, "write_barrier": "visible"}}) as visible,
    ):
        ports = dict(zip(BARRIERS, (none.nodes[1], visible.nodes[1]), strict=True))
        latencies = asyncio.run(measure(list(cluster.brokers.values()), ports, rounds))
    cells = [f"{controllers} + {brokers}"]
    for of_barrier in latencies.values():
        slowest, response = (statistics.median(column) for column in zip(*of_barrier, strict=True))
        after = statistics.median(response - slowest for slowest, response in of_barrier)
        cells += [f"{slowest:.1f}", f"{response:.1f}", f"{after:+.1f}"]
    return f"| {' | '.join(cells)} |"


def main(arguments: Sequence[str] | None = None) -> None:
    """Measures and prints the table."""
    parser = argparse.ArgumentParser(prog="python -m tests.benchmarks.slowest_broker", description=main.__doc__)
    parser.add_argument("--rounds", type=int, default=ROUNDS, help=f"for each barrier ({ROUNDS})")
    args = parser.parse_args(arguments)
    columns = [f"{barrier}: {what}" for barrier in BARRIERS for what in ("slowest broker", "response", "difference")]
    sys.stdout.write(f"| controllers + brokers | {' | '.join(columns)} |\n{'|---' * (len(columns) + 1)}|\n")
    for controllers, brokers in SIZES:
        sys.stdout.write(row(controllers, brokers, args.rounds) + "\n")
        sys.stdout.flush()


if __name__ == "__main__":
    main()
