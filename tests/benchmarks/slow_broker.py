"""The latency of reads while one of three brokers responds 200 ms late, and after the backend has lost its log.

Each case gets a new gateway and a new sidecar with default settings.
"""

import argparse
import sys
import tempfile
import time
from collections.abc import Sequence
from pathlib import Path
from statistics import median

from tests.benchmarks.many_readers import CLUSTERS
from tests.support import slow_broker_cases as cases
from tests.support.compose_backend import ComposeBackend, first_read
from tests.support.gateway import Gateway
from tests.support.kafka import jars
from tests.support.sidecar import SidecarProcess

CASES = {
    "at a healthy broker after a write, beside an idle consumer": cases.beside_consumer,
    "at a healthy broker, after another client has used the slow one": cases.after_other_client,
    "at the slow broker, after three reads": cases.at_slow_broker,
}
WARM_UP_READS = 1000


def measure(brokers, case, reads) -> list[str]:
    """Returns the cells of a case."""
    with Gateway(brokers) as gateway:
        direct = case(gateway, gateway.nodes, reads)
    with Gateway(brokers) as gateway, SidecarProcess(gateway.bootstrap) as sidecar:
        through = case(gateway, sidecar.nodes, reads)
    figures = [f"{of(direct.latencies_ms):.1f} → {of(through.latencies_ms):.1f}" for of in (median, max)]
    return [*figures, f"{gateway.requests_with(through.client_id)[cases.SLOW]} of {reads}"]


def restart_ms() -> list[float]:
    """Returns the time from the backend's ready line to the first response, directly and through the sidecar."""
    with (
        tempfile.TemporaryDirectory() as folder,
        ComposeBackend(Path(folder)) as backend,
        SidecarProcess(backend.bootstrap) as sidecar,
    ):
        backend.grow_log()
        topic = cases.new_topic(sidecar.bootstrap)
        first_read(sidecar.bootstrap, topic)
        backend.restart()
        ready_s = time.perf_counter()
        times_ms = []
        for address in (backend.brokers[1], sidecar.bootstrap):
            first_read(address, topic)
            times_ms.append(1000 * (time.perf_counter() - ready_s))
        return times_ms


def main(arguments: Sequence[str] | None = None) -> None:
    """Measures and prints the tables."""
    parser = argparse.ArgumentParser(prog="python -m tests.benchmarks.slow_broker", description=main.__doc__)
    parser.add_argument("--clusters", nargs="+", choices=CLUSTERS, default=list(CLUSTERS))
    parser.add_argument("--reads", type=int, default=20, help="for each case and route (20)")
    args = parser.parse_args(arguments)
    for name in args.clusters:
        if name == "kafka" and (reason := jars.missing(jars.VERSIONS[0])):
            sys.stdout.write(f"{name} is left out: {reason}\n")
            continue
        sys.stdout.write(f"| {name}, direct → through | median ms | max | to the slow broker |\n|---|---|---|---|\n")
        cluster, _ = CLUSTERS[name]
        with cluster() as brokers:
            for address in brokers.values():
                with cases.Reader(address) as reader:
                    reader.read(cases.new_topic(address), WARM_UP_READS)
            for title, case in CASES.items():
                # The backend keeps no records, so it has no consumers.
                if name == "kafka" or case is not cases.beside_consumer:
                    sys.stdout.write(f"| {title} | {' | '.join(measure(brokers, case, args.reads))} |\n")
        sys.stdout.write("\n")
    direct_ms, through_ms = restart_ms()
    sys.stdout.write(f"the first read after a restart with an empty log: {direct_ms:.0f} → {through_ms:.0f} ms\n")


if __name__ == "__main__":
    main()
