"""`make bench`: runs all benchmarks.

python -m tests.benchmarks [--quick] [NAME ...]; `--help` lists the names.
"""

import argparse
import sys
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Final

from tests.benchmarks import (
    bulk,
    fleet,
    large_responses,
    listings,
    many_readers,
    proxy_cost,
    refused_reads,
    restarts,
    suites,
    tls_memory,
    wide,
    write_barrier,
)
from tests.support.kafka.jars import VERSIONS, missing


@dataclass(frozen=True, slots=True, kw_only=True)
class Benchmark:
    """A benchmark.

    Attributes:
        title: what it measures.
        run: runs it, quickly if told so, and prints the results.
        needs_kafka: it cannot run without real Kafka.
    """

    title: str
    run: Callable[[bool], object]
    needs_kafka: bool = False


BENCHMARKS: Final[dict[str, Benchmark]] = {
    "proxy": Benchmark(
        title="the sidecar and other proxies", run=lambda quick: proxy_cost.main(["--quick"] if quick else [])
    ),
    "tls": Benchmark(
        title="the memory of idle TLS connections",
        run=lambda quick: tls_memory.main(["--connections", "20"] if quick else []),
    ),
    "large": Benchmark(
        title="the sidecar's memory and CPU time while clients ask for all topics, also of a changing cluster",
        run=lambda quick: [
            large_responses.main(["--partitions", "10000"] if quick else []),
            listings.main(listings.QUICK if quick else []),
        ],
    ),
    "readers": Benchmark(
        title="24 clients that read Metadata, on the backend and on real Kafka if Java is installed",
        run=lambda quick: many_readers.main(["--rounds", "1"] if quick else []),
    ),
    "wide": Benchmark(
        title="jobs with many topics, on the backend and on real Kafka if Java is installed",
        run=lambda quick: wide.main(["--quick"] if quick else []),
    ),
    "refused": Benchmark(
        title="latency of a read if DescribeQuorum is refused, on real Kafka",
        run=lambda quick: refused_reads.main(["--rounds", "1"] if quick else []),
        needs_kafka=True,
    ),
    "restarts": Benchmark(
        title="how long a restart or an upgrade interrupts clients, on real Kafka",
        run=lambda quick: restarts.main(["--rounds", "1"] if quick else []),
        needs_kafka=True,
    ),
    "barrier": Benchmark(
        title="what a write barrier costs, on real Kafka",
        run=lambda quick: write_barrier.main(["--rounds", "3" if quick else "200"]),
        needs_kafka=True,
    ),
    "bulk": Benchmark(
        title="jobs of many metadata writes or reads, on real Kafka",
        run=lambda quick: bulk.main(["--versions", VERSIONS[0], "--sizes", "3", "--passes", "3"] if quick else []),
        needs_kafka=True,
    ),
    "suites": Benchmark(
        title="a parallel test suite with each client library, on real Kafka",
        run=lambda quick: suites.main(suites.QUICK if quick else []),
        needs_kafka=True,
    ),
    "fleet": Benchmark(
        title="what many sidecars cost a cluster, on real Kafka",
        run=lambda quick: fleet.main(["--minutes", "0.1", "--sidecars", "10", "--rounds", "1"] if quick else []),
        needs_kafka=True,
    ),
}


def main(arguments: Sequence[str] | None = None) -> None:
    """Runs the benchmarks one after the other."""
    parser = argparse.ArgumentParser(prog="python -m tests.benchmarks", description=main.__doc__)
    parser.add_argument("names", nargs="*", metavar="NAME", help=f"of {', '.join(BENCHMARKS)} (all)")
    parser.add_argument("--quick", action="store_true", help="a short test run; the figures are not meaningful")
    args = parser.parse_args(arguments)
    if unknown := set(args.names) - set(BENCHMARKS):
        parser.error(f"no benchmark {', '.join(sorted(unknown))}; there are {', '.join(BENCHMARKS)}")
    for name in args.names or BENCHMARKS:
        benchmark = BENCHMARKS[name]
        sys.stdout.write(f"\n== {benchmark.title}\n")
        sys.stdout.flush()
        reason = missing(VERSIONS[0]) if benchmark.needs_kafka else None
        if reason:
            sys.stdout.write(f"left out: {reason}\n")
        else:
            benchmark.run(args.quick)


if __name__ == "__main__":
    main()
