"""How long jobs of many metadata writes take: directly, and through a sidecar with defaults and with `on_use`.

`python -m tests.benchmarks.bulk` starts Kafka with three brokers, and runs the jobs of `bulk_jobs.py`, each through a
new sidecar. They run one after the other, because every record of the log ends the waits for earlier ones. The exit
code is 1 if a call failed, or something was not made.
"""

import argparse
import sys
from collections import Counter
from contextlib import contextmanager
from pathlib import Path
from tempfile import TemporaryDirectory

from tests.benchmarks.bulk_jobs import JOBS, missing, refuse_describe_quorum, remove_all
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
    REFUSED: ("bob", {}),
}
"""The sidecar's own user and its section `consistency`, for each mode; bob is refused DescribeQuorum."""
MODES = (DIRECT, "default", "on_use", REFUSED)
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
    names = [f"{job}-{size}-{mode}-{number}" for number in range(size)]
    remove_all(cluster)
    with route(cluster, mode) as bootstrap:
        seconds, errors = JOBS[job](cluster, bootstrap, names)
    return seconds, errors, missing(cluster, names)


def measure(version, jobs, sizes, modes):
    """Prints a row for each run; returns whether all were complete and without errors."""
    is_faultless = True
    with KafkaCluster(version=version, controllers=CONTROLLERS[version]) as cluster:
        refuse_describe_quorum(cluster)
        JOBS["python"](cluster, cluster.sasl_bootstrap, [f"warm-up-{n}" for n in range(min(WARM_UP_TOPICS, *sizes))])
        for job in jobs:
            # What a read costs does not depend on their number.
            for size in [min(sizes)] if job == "reading" else sizes:
                direct_s = None
                for mode in (mode for mode in modes if mode != REFUSED or job == "java"):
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
    parser.add_argument("--versions", nargs="+", choices=CONTROLLERS, default=list(CONTROLLERS), help="of Kafka")
    parser.add_argument("--jobs", nargs="+", choices=JOBS, default=list(JOBS), help="reading: at the least size only")
    parser.add_argument("--sizes", nargs="+", type=int, default=SIZES, help=f"topics of a job {SIZES}")
    parser.add_argument(
        "--modes", nargs="+", choices=[DIRECT, *SIDECARS], default=MODES, help=f"{MODES}; refused: for Java only"
    )
    args = parser.parse_args(arguments)
    modes = sorted(args.modes, key=lambda mode: mode != DIRECT)
    say("| Kafka | job | topics | mode | seconds | more than direct | ratio | errors | not made |")
    say("|---" * 9 + "|")
    return int(False in [measure(version, args.jobs, args.sizes, modes) for version in args.versions])


if __name__ == "__main__":
    sys.exit(main())
