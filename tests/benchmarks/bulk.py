"""How long jobs of many metadata writes or reads take: directly, and through a sidecar.

`python -m tests.benchmarks.bulk` starts Kafka with three brokers, and runs the jobs of `bulk_jobs.py` and
`bulk_loops.py`, each through a new sidecar. They run one after the other, because every record of the log ends the
waits for earlier ones. The exit code is 1 if a call failed, or something was not made.
"""

import argparse
import os
import sys
from collections import Counter
from contextlib import contextmanager
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory
from unittest.mock import patch

from tests.benchmarks.bulk_jobs import (
    beside_producer,
    missing,
    one_at_a_time,
    queued,
    refuse_describe_quorum,
    remove_all,
)
from tests.benchmarks.bulk_loops import LOOPS, prepare
from tests.benchmarks.routes import BASELINE, environment_of
from tests.benchmarks.write_barrier import say
from tests.support.kafka import KafkaCluster
from tests.support.raw_client import PlainLogin
from tests.support.sidecar import SidecarProcess
from tests.support.workload.spread import login_settings

CONTROLLERS = {"4.4.0": 1, "3.9.1": 3}
SIZES = (40, 130)
DIRECT, REFUSED = "direct", "refused"
SIDECARS = {
    "default": ("alice", {}),
    "on_use": ("alice", {"write_barrier": "on_use"}),
    "effective": ("alice", {"write_barrier": "effective"}),
    BASELINE: ("alice", {}),
    REFUSED: ("bob", {}),
}
"""The sidecar's own user and its section `consistency`, for each mode; bob is refused DescribeQuorum."""
PROVISIONING = {
    "python": one_at_a_time,
    "java": queued,
    "reading": partial(one_at_a_time, reads=True),
    "beside-producer": beside_producer,
}
MODES = {
    "python": (DIRECT, "default", "on_use"),
    "java": (DIRECT, "default", "on_use", REFUSED),
    "reading": (DIRECT, "default", "on_use"),
}
"""Of the jobs that run in more modes than directly and with default settings."""
WARM_UP_TOPICS = 20


@contextmanager
def route(cluster, mode):
    """Yields the `bootstrap.servers` of a job."""
    if mode == DIRECT:
        yield cluster.sasl_bootstrap
        return
    user, consistency = SIDECARS[mode]
    with TemporaryDirectory() as folder:
        settings = {**login_settings(PlainLogin.of(user), Path(folder)), "consistency": consistency}
        with SidecarProcess(cluster.sasl_bootstrap, settings=settings) as sidecar:
            if mode == REFUSED:
                sidecar.wait_for_line("DescribeQuorum")
            yield str(sidecar.bootstrap)


def run(cluster, job, size, mode):
    """Returns the seconds of a job, its errors, and how many objects it has not made."""
    remove_all(cluster)
    if job in LOOPS:
        loop = LOOPS[job]
        prepare(cluster)
        cluster.lag(loop.lag_ms)
        with route(cluster, mode) as bootstrap:
            seconds, errors = loop.run(cluster, bootstrap, size)
        cluster.lag(0)
        return seconds, errors, 0
    names = [f"{job}-{size}-{mode}-{number}" for number in range(size)]
    with route(cluster, mode) as bootstrap:
        seconds, errors = PROVISIONING[job](cluster, bootstrap, names)
    return seconds, errors, missing(cluster, names)


def sizes_of(job, args):
    """Returns the numbers of topics or passes at which a job runs."""
    if job in LOOPS:
        return [args.passes or LOOPS[job].passes]
    # What a read or a producer costs does not depend on the number of topics.
    return args.sizes if job in ("python", "java") else [min(args.sizes)]


def modes_of(job, args):
    """Returns the modes in which a job runs, `DIRECT` first."""
    modes = sorted(args.modes or MODES.get(job, (DIRECT, "default")), key=lambda mode: mode != DIRECT)
    return [*modes, BASELINE] if args.baseline else modes


def measure(version, args):
    """Prints a row for each run; returns whether all were complete and without errors."""
    is_faultless = True
    overrides = {"metadata.max.idle.interval.ms": args.idle_ms}
    with KafkaCluster(version=version, controllers=CONTROLLERS[version], overrides=overrides) as cluster:
        refuse_describe_quorum(cluster)
        one_at_a_time(
            cluster, cluster.sasl_bootstrap, [f"warm-up-{n}" for n in range(min(WARM_UP_TOPICS, *args.sizes))]
        )
        for job in args.jobs:
            for size in sizes_of(job, args):
                direct_s = None
                for mode in modes_of(job, args):
                    checkout = environment_of(args.baseline) if mode == BASELINE else {}
                    with patch.dict(os.environ, checkout):
                        seconds, errors, not_made = run(cluster, job, size, mode)
                    compared = f"{seconds - direct_s:+.1f} | {seconds / direct_s:.2f}" if direct_s else " | "
                    direct_s = seconds if mode == DIRECT else direct_s
                    failed = ", ".join(f"{count} {error}" for error, count in Counter(errors).items()) or 0
                    say(f"| {version} | {job} | {size} | {mode} | {seconds:.1f} | {compared} | {failed} | {not_made} |")
                    is_faultless &= not errors and not not_made
    return is_faultless


def main(arguments=None):
    """Measures and prints the table."""
    parser = argparse.ArgumentParser(prog="python -m tests.benchmarks.bulk", description=main.__doc__)
    jobs = [*PROVISIONING, *LOOPS]
    parser.add_argument("--versions", nargs="+", choices=CONTROLLERS, default=list(CONTROLLERS), help="of Kafka")
    parser.add_argument("--jobs", nargs="+", choices=jobs, default=jobs, help="by default all")
    parser.add_argument("--sizes", nargs="+", type=int, default=SIZES, help=f"topics that a job provisions {SIZES}")
    parser.add_argument("--passes", type=int, help="of a job that repeats calls; by default each has its own number")
    modes = [mode for mode in (DIRECT, *SIDECARS) if mode != BASELINE]
    parser.add_argument("--modes", nargs="+", choices=modes, help="by default each job has its own")
    parser.add_argument("--idle-ms", type=int, default=500, help="the cluster's metadata.max.idle.interval.ms")
    parser.add_argument("--baseline", type=Path, metavar="CHECKOUT", help="of another version, run with its defaults")
    args = parser.parse_args(arguments)
    say("| Kafka | job | topics or passes | mode | seconds | more than direct | ratio | errors | not made |")
    say("|---" * 9 + "|")
    return int(False in [measure(version, args) for version in args.versions])


if __name__ == "__main__":
    sys.exit(main())
