"""How long a parallel test suite takes with each client library, directly and through a sidecar.

`python -m tests.benchmarks.suites` runs the suite of `tests/integration/writes/parallel_suite.py` on real Kafka, first
with healthy brokers and then with a late broker. Only one suite runs at a time, and the routes take turns. The exit
code is 1 if a call has failed through the sidecar of this checkout. A missed goal is only printed.
"""

import argparse
import os
import sys
from collections import Counter, deque
from contextlib import ExitStack
from pathlib import Path
from statistics import fmean, median
from unittest.mock import patch

from tests.benchmarks.report import print_heading, print_row, verdict
from tests.benchmarks.routes import BASELINE, DIRECT, SIDECAR, environment_of
from tests.integration.writes.every_library import LIBRARIES, entrances, running
from tests.integration.writes.parallel_suite import (
    CREATE,
    LAG_MS,
    TESTS_PER_WORKER,
    WORKERS,
    WRITE,
    delete_all_topics,
    failures,
    new_cluster,
    run_suite,
)
from tests.support.sidecar import SidecarProcess

BASELINE_FACTOR_MAX = 1.2
QUICK = ["--libraries", "librdkafka", "--lags", "0", "--tests", "1"]


def measure(cluster, open_client, library, addresses, args):
    """Returns the calls of each round, by route."""
    rounds = {route: [] for route in addresses}
    order = deque(addresses)
    for _ in range(args.rounds):
        for route in order:
            rounds[route].append(run_suite(open_client, library, route, addresses[route], args.tests))
            delete_all_topics(cluster)
        order.rotate()
    return rounds


def seconds(calls):
    return max(call.ended_s for call in calls) - min(call.began_s for call in calls)


def print_rounds(library, lag_ms, rounds):
    """Prints the row of a library. A comparison with the baseline has the median ratio, and the ratio of each round."""
    times = {route: [seconds(calls) for calls in each] for route, each in rounds.items()}
    all_calls = [[call for calls in each for call in calls] for each in rounds.values()]
    durations = {
        method: [[call.ended_s - call.began_s for call in calls if call.method == method] for calls in all_calls]
        for method in (WRITE, CREATE)
    }
    cells = [
        " → ".join(f"{median(each):.1f}" for each in times.values()),
        " → ".join(f"{fmean(each):.2f}" for each in durations[WRITE]),
        " → ".join(f"{max(each):.1f}" for each in durations[WRITE]),
        " → ".join(f"{max(each):.1f}" for each in durations[CREATE]),
        " → ".join(str(len(failures(calls))) for calls in all_calls),
    ]
    if BASELINE in times:
        ratios = [ours / theirs for ours, theirs in zip(times[SIDECAR], times[BASELINE], strict=True)]
        cells += [
            f"{median(ratios):.2f} ({', '.join(f'{ratio:.2f}' for ratio in ratios)})",
            verdict(round(median(ratios), 2), BASELINE_FACTOR_MAX, at_most=True),
        ]
    print_row(library, lag_ms, *cells)


def measure_all(cluster, addresses, args):
    """Prints the table. Returns the number of failed calls by route, library, lag and method, and one error of each."""
    sys.stdout.write(f"{WORKERS * args.tests} tests, {WORKERS} at once. Cells are {' → '.join(addresses)}.\n")
    titles = ["suite s", "mean write s", "slowest write s", "slowest create s", "failed calls"]
    print_heading("library", "lag ms", *titles, *([f"{SIDECAR} / {BASELINE}", "goal"] if args.baseline else []))
    failed, errors = Counter(), {}
    for library in args.libraries:
        with running(cluster, [library]) as open_client:
            # This run is not measured, because the library, the brokers and the sidecars still load their code.
            for route in addresses if library == args.libraries[0] else [DIRECT]:
                run_suite(open_client, library, route, addresses[route], 1)
                delete_all_topics(cluster)
            for lag_ms in args.lags:
                cluster.lag(lag_ms)
                rounds = measure(cluster, open_client, library, addresses, args)
                cluster.lag(0)
                print_rounds(library, lag_ms, rounds)
                for route, each in rounds.items():
                    for call in failures(call for calls in each for call in calls):
                        failed[route, library, lag_ms, call.method] += 1
                        errors[route, library, lag_ms, call.method] = call.error
    return failed, errors


def _parse(arguments):
    parser = argparse.ArgumentParser(prog="python -m tests.benchmarks.suites", description=main.__doc__)
    parser.add_argument("--libraries", nargs="+", choices=LIBRARIES, default=LIBRARIES, help="by default all")
    parser.add_argument("--lags", nargs="+", type=int, default=(0, LAG_MS), metavar="MS", help=f"(0, {LAG_MS})")
    parser.add_argument("--tests", type=int, default=TESTS_PER_WORKER, help=f"for each worker ({TESTS_PER_WORKER})")
    parser.add_argument("--rounds", type=int, default=1, help="runs of each suite on each route (1)")
    parser.add_argument("--baseline", type=Path, metavar="CHECKOUT", help="of another version, which also runs")
    return parser.parse_args(arguments)


def main(arguments=None):
    """Measures and prints the tables."""
    args = _parse(arguments)
    environments = {**({BASELINE: environment_of(args.baseline)} if args.baseline else {}), SIDECAR: {}}
    with new_cluster() as cluster, ExitStack() as stack:
        addresses = {}
        for route, environment in environments.items():
            with patch.dict(os.environ, environment):
                found = entrances(cluster, stack.enter_context(SidecarProcess(cluster.bootstrap)))
            addresses |= {DIRECT: found[DIRECT], route: found[SIDECAR]}
        failed, errors = measure_all(cluster, addresses, args)
    if failed:
        print_heading("route", "library", "lag ms", "method", "failed calls", "last error")
    for key, number in failed.items():
        print_row(*key, number, errors[key])
    return int(any(route == SIDECAR for route, *_ in failed))


if __name__ == "__main__":
    sys.exit(main())
