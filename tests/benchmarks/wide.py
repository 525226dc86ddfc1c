"""How long jobs with many topics take, directly and through a sidecar, when the brokers are a round trip away.

`python -m tests.benchmarks.wide` starts each cluster once. Relays delay every response of a broker by the round trip.
Each run has a new client and a new sidecar with default settings, and is measured from when the client is connected.
The exit code is 1 if a job failed; a missed goal or the time limit is only printed. `wide_programs.py` lists the jobs.
"""

import argparse
import shutil
import sys
from itertools import product
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import NamedTuple

from tests.benchmarks.report import print_heading, print_row, verdict
from tests.benchmarks.routes import BASELINE, DIRECT, SIDECAR, environment_of
from tests.benchmarks.wide_clusters import CLUSTERS, KAFKA
from tests.benchmarks.wide_programs import JOBS
from tests.benchmarks.wide_runs import run
from tests.support.kafka import jars

FEW_TOPICS = 100
MANY_TOPICS = 1000
GOAL_ROUND_TRIP_MS = 50
ROUND_TRIPS_MS = (2, GOAL_ROUND_TRIP_MS)
MORE_CASES = {"produce": [(60, 150)], "forbidden": [(400, 50)], "auto-create": [(100, 200)]}
"""Topics and round trips at which a job once was especially slow."""
QUICK_CASE = (5, 2)
LIMIT_S = 20
TIME_FACTOR_MAX = 1.5
MORE_ROUND_TRIPS_MAX = 10
STEADY_DELAY_MAX_S = 0.3


class Case(NamedTuple):
    """A row of the table."""

    job: str
    cluster: str
    topics: int
    round_trip_ms: int


def cases_of(cluster, args):
    """Returns the cases that the options select on a cluster."""
    cases = []
    for name, job in JOBS.items():
        if name not in args.jobs or cluster not in job.clusters:
            continue
        topic_counts = args.topics or ([FEW_TOPICS] if job.is_serial else [FEW_TOPICS, MANY_TOPICS])
        round_trips_ms = args.round_trips or ([GOAL_ROUND_TRIP_MS] if job.is_serial else ROUND_TRIPS_MS)
        pairs = list(product(topic_counts, round_trips_ms))
        if not args.topics and not args.round_trips:
            pairs += MORE_CASES.get(name, [])
        cases += [Case(name, cluster, *pair) for pair in ([QUICK_CASE] if args.quick else sorted(pairs))]
    return cases


def warm_up(cluster, cases, routes, limit_s):
    """Lets the JVMs compile what the jobs use, and Python the modules that a sidecar imports late."""
    for name in dict.fromkeys(case.job for case in cases if not JOBS[case.job].is_serial):
        topic_count = min(FEW_TOPICS, *(case.topics for case in cases))
        run(cluster, JOBS[name], topic_count=topic_count, round_trip_ms=0, environment=None, limit_s=limit_s)
    for environment in filter(None, routes.values()):
        run(cluster, JOBS["list-one"], topic_count=1, round_trip_ms=0, environment=environment, limit_s=limit_s)


def measure(cluster, case, routes, limit_s):
    """Runs a case on every route, and prints its row; returns the runs by route."""
    limit_s *= 2 if JOBS[case.job].is_serial else 1
    settings = {"topic_count": case.topics, "round_trip_ms": case.round_trip_ms, "limit_s": limit_s}
    runs = {
        route: run(cluster, JOBS[case.job], environment=environment, **settings)
        for route, environment in routes.items()
    }
    other_figures = sorted({name for each in runs.values() for name in each.seconds} - {"job"})
    print_row(
        *case,
        " → ".join(_seconds(each, "job", limit_s) for each in runs.values()),
        ", ".join(
            f"{name} {' → '.join(_seconds(each, name, limit_s) for each in runs.values())}" for name in other_figures
        ),
        " → ".join(str(each.requests) for each in runs.values()),
        runs[DIRECT].exchanged_bytes / 1000,
        " → ".join(f"{each.sidecar_cpu_s:.2f}" for route, each in runs.items() if route != DIRECT),
    )
    return runs


def _seconds(one_run, name, limit_s):
    if one_run.error:
        return "FAILED"
    if one_run.seconds:
        return f"{one_run.seconds[name]:.2f}"
    return f"over {limit_s:g} s" if name == "job" else "?"


def goals(measured):
    """Yields the case, the figure's name, its value and its limit, for each goal whose cases have run.

    The value is None if a run that the goal needs did not finish.
    """
    for case, runs in measured.items():
        if case.round_trip_ms != GOAL_ROUND_TRIP_MS:
            continue
        direct = runs[DIRECT].seconds
        through = runs[SIDECAR].seconds
        if case.topics == FEW_TOPICS and JOBS[case.job].has_time_goal and direct:
            allowed_s = TIME_FACTOR_MAX * direct["job"] + MORE_ROUND_TRIPS_MAX * case.round_trip_ms / 1000
            yield case, "seconds", through.get("job"), allowed_s
            if "steady" in direct:
                yield case, "slowest steady record", through.get("steady"), direct["steady"] + STEADY_DELAY_MAX_S
        few = measured.get(case._replace(topics=FEW_TOPICS))
        if case.topics == MANY_TOPICS and few and direct and few[DIRECT].seconds:
            has_finished = through and few[SIDECAR].seconds
            cpu_growth = runs[SIDECAR].sidecar_cpu_s / few[SIDECAR].sidecar_cpu_s if has_finished else None
            bytes_growth = runs[DIRECT].exchanged_bytes / few[DIRECT].exchanged_bytes
            yield case, f"CPU time / that of {FEW_TOPICS} topics", cpu_growth, bytes_growth


def print_goals(measured):
    """Prints whether the sidecar of this checkout meets each goal."""
    if rows := list(goals(measured)):
        print_heading("job", "cluster", "topics", "round trip ms", "figure", SIDECAR, "goal")
    for case, figure, value, limit in rows:
        if value is None:
            print_row(*case, figure, "not finished", "MISSED")
        else:
            print_row(*case, figure, f"{value:.2f}", verdict(round(value, 2), round(limit, 2), at_most=True))


def measure_all(args, bytecode_folder):
    """Prints the table of all cases; returns the runs by case and route."""
    # A sidecar that has to compile its modules starts seconds later. The other checkout is not written to.
    cached = {"PYTHONPYCACHEPREFIX": bytecode_folder, "PYTHONDONTWRITEBYTECODE": ""}
    baseline = {BASELINE: cached | environment_of(args.baseline)} if args.baseline else {}
    routes = {DIRECT: None, **baseline, SIDECAR: cached}
    sys.stdout.write(f"Cells are {' → '.join(routes)}. `steady` is the slowest record of the steady topic.\n")
    titles = ("seconds", "other seconds", "requests at the brokers", "kB directly", "sidecar's CPU seconds")
    print_heading("job", "cluster", "topics", "round trip ms", *titles)
    measured = {}
    for name in args.clusters:
        if cases := cases_of(name, args):
            with CLUSTERS[name](max(case.topics for case in cases)) as cluster:
                if not args.quick:
                    warm_up(cluster, cases, routes, args.limit)
                for case in cases:
                    measured[case] = measure(cluster, case, routes, args.limit)
    return measured


def _parse(arguments):
    parser = argparse.ArgumentParser(prog="python -m tests.benchmarks.wide", description=main.__doc__)
    parser.add_argument("--jobs", nargs="+", choices=JOBS, default=list(JOBS), help="by default all")
    parser.add_argument("--clusters", nargs="+", choices=CLUSTERS, default=list(CLUSTERS), help="by default both")
    parser.add_argument("--topics", nargs="+", type=int, metavar="N", help=f"({FEW_TOPICS}, {MANY_TOPICS})")
    parser.add_argument("--round-trips", nargs="+", type=int, metavar="MS", help=str(ROUND_TRIPS_MS))
    parser.add_argument("--limit", type=float, default=LIMIT_S, metavar="SECONDS", help=f"of each run ({LIMIT_S})")
    parser.add_argument("--baseline", type=Path, metavar="CHECKOUT", help="of another version, which also runs")
    parser.add_argument("--quick", action="store_true", help="a short test run; the figures are not meaningful")
    return parser.parse_args(arguments)


def main(arguments=None):
    """Measures and prints the tables."""
    args = _parse(arguments)
    if KAFKA in args.clusters and (reason := jars.missing(jars.VERSIONS[0])):
        sys.stdout.write(f"{KAFKA} is left out: {reason}\n")
        args.clusters.remove(KAFKA)
    for name, job in JOBS.items():
        if name in args.jobs and job.needs and not shutil.which(job.needs):
            sys.stdout.write(f"{name} is left out: {job.needs} is missing\n")
            args.jobs.remove(name)
    with TemporaryDirectory() as bytecode_folder:
        measured = measure_all(args, bytecode_folder)
    print_goals(measured)
    failures = [(case, route, each) for case, runs in measured.items() for route, each in runs.items() if each.error]
    for case, route, failed in failures:
        sys.stdout.write(f"\n{case} failed, {route}: {failed.error}\n")
    return int(bool(failures))


if __name__ == "__main__":
    sys.exit(main())
