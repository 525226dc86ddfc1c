"""How long clients get no response while the sidecar restarts, or upgrades after SIGUSR2.

A restart is the time from a new process's start to its first response, without a supervisor's or a client's backoff.

The sidecar is pinned to one core, so this needs Linux. Nine busy loops on that core leave the sidecar a tenth, which
is what a request of `100m` gets on a busy Kubernetes node.
"""

import argparse
import os
import signal
import subprocess
import sys
import time
from contextlib import ExitStack, contextmanager, suppress
from itertools import pairwise

from kio.schema.metadata.v12 import MetadataRequest, MetadataResponse

from tests.benchmarks.processes import pinned
from tests.benchmarks.write_barrier import say
from tests.support.kafka import KafkaCluster
from tests.support.raw_client import RawClientError, ask_once
from tests.support.sidecar import SidecarProcess

BUSY_LOOPS = {"a whole core": 0, "a tenth of a core": 9}
REQUEST = MetadataRequest(topics=None, include_topic_authorized_operations=False)
READ_INTERVAL_S = 0.1
TIMEOUT_S = 120


def on_one_core():
    """Pins the processes that start within the block."""
    return pinned([os.getpid()], max(os.sched_getaffinity(0)))


@contextmanager
def busy_loops(count):
    """Runs processes that compete for the sidecar's core."""
    with ExitStack() as stack:
        with on_one_core():
            for _ in range(count):
                # Linux may share a core among sessions instead of processes, and the sidecar has its own session.
                process = subprocess.Popen([sys.executable, "-c", "while True: pass"], start_new_session=True)
                stack.enter_context(process)
                stack.callback(process.kill)
        yield


def longest_pause_s(sidecar, ready_lines):
    """Reads Metadata until the sidecar has been ready so often; returns the longest time without a response."""
    times_s = [time.monotonic()]
    while time.monotonic() < times_s[0] + TIMEOUT_S:
        is_ready = sum(line.startswith("tidegate ready") for line in sidecar.log) >= ready_lines
        with suppress(OSError, RawClientError):
            ask_once(sidecar.bootstrap, REQUEST, MetadataResponse)
            times_s.append(time.monotonic())
            if is_ready:
                return max(later - earlier for earlier, later in pairwise(times_s))
        time.sleep(READ_INTERVAL_S)
    raise TimeoutError(f"the sidecar is not ready after {TIMEOUT_S} s:\n{sidecar.log_tail()}")


def measure(bootstrap):
    """Starts, upgrades and kills a sidecar; returns the pauses of the start and of the upgrade."""
    with on_one_core():
        sidecar = SidecarProcess(bootstrap, wait=False)
    with sidecar:
        start_s = longest_pause_s(sidecar, ready_lines=1)
        os.kill(sidecar.pid, signal.SIGUSR2)
        return start_s, longest_pause_s(sidecar, ready_lines=2)


def main(arguments=None):
    """Measures and prints the table."""
    parser = argparse.ArgumentParser(prog="python -m tests.benchmarks.restarts", description=main.__doc__)
    parser.add_argument("--rounds", type=int, default=3, help="restarts and upgrades for each row (3)")
    args = parser.parse_args(arguments)
    if not hasattr(os, "sched_setaffinity"):
        say("left out: this system cannot pin a process to a core")
        return
    with KafkaCluster(controllers=1) as cluster:
        # The first pass warms up the brokers, and writes Python's byte code.
        measure(cluster.bootstrap)
        say("| The sidecar has | Restart, s | Upgrade, s |\n|---|---|---|")
        for share, count in BUSY_LOOPS.items():
            with busy_loops(count):
                rounds = [measure(cluster.bootstrap) for _ in range(args.rounds)]
            ranges = (f"{min(pauses):.1f} to {max(pauses):.1f}" for pauses in zip(*rounds, strict=True))
            say(f"| {share} | {' | '.join(ranges)} |")


if __name__ == "__main__":
    main()
