"""What a Metadata read costs if the sidecar is refused DescribeQuorum.

One client reads at one broker of a healthy Kafka: directly, through a sidecar that may describe the cluster, and
through a sidecar that may not. The routes take turns. Without the head, a response waits for a probe of its broker.
"""

import argparse
import asyncio
import time
from contextlib import ExitStack
from pathlib import Path
from tempfile import TemporaryDirectory

from kio.schema.metadata.v12 import MetadataRequest, MetadataResponse

from tests.benchmarks.bulk_jobs import refuse_describe_quorum
from tests.benchmarks.write_barrier import say
from tests.support import raw_topics
from tests.support.kafka import KafkaCluster
from tests.support.raw_client import PlainLogin, RawConnection
from tests.support.sidecar import SidecarProcess
from tests.support.workload import percentile
from tests.support.workload.spread import login_settings

READS_PER_ROUND = 100
REQUEST = MetadataRequest(topics=None, include_topic_authorized_operations=False)


async def timed_reads(address):
    """Returns the ms of each read of one round."""
    latencies = []
    async with await RawConnection.open(address, login=PlainLogin.of("alice")) as client:
        for _ in range(READS_PER_ROUND):
            start_s = time.perf_counter()
            await client.ask(REQUEST, MetadataResponse)
            latencies.append((time.perf_counter() - start_s) * 1000)
    return latencies


async def measure(routes, rounds):
    """Returns the latencies of each route."""
    latencies = {name: [] for name in routes}
    for _ in range(rounds):
        for name, address in routes.items():
            latencies[name] += await timed_reads(address)
    return latencies


def main(arguments=None):
    """Measures and prints the table."""
    parser = argparse.ArgumentParser(prog="python -m tests.benchmarks.refused_reads", description=main.__doc__)
    parser.add_argument("--rounds", type=int, default=20, help=f"of {READS_PER_ROUND} reads on each route (20)")
    args = parser.parse_args(arguments)
    with KafkaCluster(controllers=1) as cluster, TemporaryDirectory() as folder, ExitStack() as stack:

        def sidecar_of(user):
            settings = login_settings(PlainLogin.of(user), Path(folder))
            return stack.enter_context(SidecarProcess(cluster.sasl_bootstrap, settings=settings))

        raw_topics.create(cluster.brokers[1], "orders", list(cluster.brokers))
        refuse_describe_quorum(cluster)
        cluster.wait_caught_up(effective=True)
        allowed = sidecar_of("alice")
        refused = sidecar_of("bob")
        refused.wait_for_line("DescribeQuorum")
        routes = {
            "direct": cluster.sasl_brokers[1],
            "sidecar": allowed.nodes[1],
            "sidecar without DescribeQuorum": refused.nodes[1],
        }
        # The first pass warms up Java's compiler.
        asyncio.run(measure(routes, args.rounds))
        latencies = asyncio.run(measure(routes, args.rounds))
    say("| Route | median ms | p99 |\n|---|---|---|")
    for name, values in latencies.items():
        say(f"| {name} | {percentile(values, 50):.2f} | {percentile(values, 99):.2f} |")


if __name__ == "__main__":
    main()
