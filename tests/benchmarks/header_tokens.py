"""Probes saved by the ConsistencyState in responses: the same clients, with the state used and ignored.

    python -m tests.benchmarks.header_tokens [--seconds 5]

An embedded cluster with a broker 50 ms behind, and six clients that read Metadata through all ports, without and with
ten writes a second. With "ignored", the sidecar treats these brokers like Apache Kafka.
"""

import argparse
import asyncio
import sys
from collections.abc import Sequence
from typing import Any, Final
from unittest.mock import AsyncMock, patch

from tests.support.sidecar import NO_BARRIER
from tests.support.sidecar_app import serving
from tests.support.state_client import StateClient
from tidegate.backend.cluster import Backend
from tidegate.backend.cluster_settings import embedded
from tidegate.codec.api_keys import ApiKey
from tidegate.sidecar.net.brokers.probes.broker_probe import BrokerProbe

LATE_MS: Final = 50
CLIENTS_PER_NODE: Final = 2
READ_PAUSE_S: Final = 0.02
WRITE_PAUSE_S: Final = 0.1
NO_TOPICS: Final[dict[str, Any]] = {"topics": [], "allow_auto_topic_creation": False}


async def measure(seconds: float, *, writes: bool) -> tuple[int, int]:
    """Returns the number of reads and probes."""
    loop = asyncio.get_running_loop()
    reads = 0
    async with Backend(embedded()) as cluster:
        cluster.broker(3).replay_delay_ms = LATE_MS
        async with serving(cluster.bootstrap_servers, consistency=NO_BARRIER) as side:
            places = [address for address in side.nodes.values() for _ in range(CLIENTS_PER_NODE)]
            clients = [await StateClient.open(address) for address in places]
            end_s = loop.time() + seconds
            before = side.probes

            async def read(client: StateClient) -> None:
                nonlocal reads
                while loop.time() < end_s:
                    await client.ask(ApiKey.METADATA, 12, NO_TOPICS)
                    reads += 1
                    await asyncio.sleep(READ_PAUSE_S)

            async def write(client: StateClient) -> None:
                number = 0
                while loop.time() < end_s:
                    topic = {"name": f"written-{number}", "num_partitions": 1, "replication_factor": 1}
                    await client.ask(ApiKey.CREATE_TOPICS, 7, {"topics": [topic], "timeout_ms": 5000})
                    number += 1
                    await asyncio.sleep(WRITE_PAUSE_S)

            readers = clients[:-1] if writes else clients
            await asyncio.gather(*map(read, readers), *([write(clients[-1])] if writes else []))
            probes = side.probes - before
            for client in clients:
                await client.close()
    return reads, probes


def main(arguments: Sequence[str] | None = None) -> None:
    """Measures and prints the table."""
    parser = argparse.ArgumentParser(prog="python -m tests.benchmarks.header_tokens", description=main.__doc__)
    parser.add_argument("--seconds", type=float, default=5.0, help="for each line (5)")
    args = parser.parse_args(arguments)
    sys.stdout.write("load                 state    reads  probes a second  probes a read\n")
    for writes in (False, True):
        for used in (False, True):
            if used:
                reads, probes = asyncio.run(measure(args.seconds, writes=writes))
            else:
                with patch.object(BrokerProbe, "_inspect", AsyncMock(return_value=False)):
                    reads, probes = asyncio.run(measure(args.seconds, writes=writes))
            load = "reads, 10 writes/s" if writes else "reads"
            rates = f"{probes / args.seconds:15.1f}  {probes / reads:13.4f}"
            sys.stdout.write(f"{load:19}  {'used' if used else 'ignored':7}  {reads:5}  {rates}\n")


if __name__ == "__main__":
    main()
