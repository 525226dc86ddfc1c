"""What hostile peers cost honest clients: latency beside them and without them, alternating in one run.

    python -m tests.benchmarks.hostile [--quick]

A hostile client, HTTP client and broker play 200 random moves a second, in a process and on a processor of their own. A
client in C sends one request after the other through `tidegate run` to a stub broker in C; these three share another
processor. Only meaningful while the machine has nothing else to do.
"""

import argparse
import os
import sys
import time
from collections import defaultdict
from collections.abc import Sequence
from functools import partial
from typing import Final

from tests.benchmarks import exchanges, peers
from tests.benchmarks.processes import cpu_s
from tests.benchmarks.report import verdict
from tests.support.address import Address
from tests.support.hostile.attack import attacking
from tests.support.kafka.ports import HOST, free_ports
from tests.support.sidecar import SidecarProcess

KINDS: Final = ("client", "http_client", "broker")
REQUESTS: Final = {"produce": exchanges.few_records()["produce of 100 bytes"], "metadata": exchanges.metadata()}
ALONE, BESIDE = "alone", "beside"
RATIO_MAX: Final = 2.0
ROUNDS: Final = 6
SECONDS: Final = 0.5
COLUMNS: Final = ("hostile", "honest", "p50 alone, µs", "beside it", "ratio", "p99 alone, µs", "beside it", "ratio")

Rounds = defaultdict[tuple[str, str], list[tuple[float, float]]]
"""By request, and alone or beside: the p50 and p99 of each round, in µs."""


def latencies(kind: str, rounds: int) -> tuple[Rounds, str]:
    """Measures beside one hostile peer; also returns a line about the sidecar's work for it."""
    found: Rounds = defaultdict(list)
    moves = seconds = used_s = 0.0
    honest, hostile = (Address(HOST, port) for port in free_ports(2))
    # The hostile broker is the second one of the cluster.
    ports = (honest.port, hostile.port) if kind == "broker" else (honest.port,)
    with (
        peers.stub(honest.port, exchanges.stub_responses(*ports), quiet=True),
        SidecarProcess(str(honest)) as sidecar,
    ):
        node = sidecar.nodes[1]
        at = {"client": [node], "http_client": [sidecar.admin], "broker": [hostile, honest]}[kind]
        attack = partial(attacking, kind, at, cpu=(os.cpu_count() or 1) - 1)
        for _ in range(rounds):
            _measure(node, ALONE, found)
            with attack():
                _measure(node, BESIDE, found)
            with attack() as played:
                before_s = cpu_s(sidecar.pid)
                time.sleep(SECONDS)
                used_s += cpu_s(sidecar.pid) - before_s
            moves, seconds = moves + played.moves, seconds + played.seconds
    return found, f"{kind}: {moves / seconds:.0f} moves a second take {used_s / seconds:.1%} of a processor"


def _measure(node: Address, situation: str, found: Rounds) -> None:
    for name, request in REQUESTS.items():
        result = peers.load(node.port, request, connections=1, in_flight=1, seconds=SECONDS)
        # A machine that pauses has no responses.
        if result is not None:
            found[name, situation].append((result.p50_us, result.p99_us))


def rows(kind: str, found: Rounds) -> str:
    """Returns rows of a Markdown table, with the best round of each figure: other load affects both sides alike."""
    lines = []
    for name in REQUESTS:
        cells = [kind, name]
        for share in (0, 1):
            alone, beside = (min(each[share] for each in found[name, where]) for where in (ALONE, BESIDE))
            cells += [f"{alone:.0f}", f"{beside:.0f}"]
            cells.append(f"{beside / alone:.2f} {verdict(beside / alone, RATIO_MAX, at_most=True)}")
        lines.append(f"| {' | '.join(cells)} |\n")
    return "".join(lines)


def main(arguments: Sequence[str] | None = None) -> None:
    """Prints the table."""
    parser = argparse.ArgumentParser(prog="python -m tests.benchmarks.hostile", description=main.__doc__)
    parser.add_argument("--quick", action="store_true", help="one round")
    rounds = 1 if parser.parse_args(arguments).quick else ROUNDS
    if (reason := peers.missing()) is not None:
        sys.stdout.write(f"left out: {reason}\n")
        return
    processors = os.sched_getaffinity(0)
    os.sched_setaffinity(0, {min(processors)})
    try:
        _say(f"| {' | '.join(COLUMNS)} |\n|{'---|' * len(COLUMNS)}\n")
        costs = []
        for kind in KINDS:
            found, cost = latencies(kind, rounds)
            _say(rows(kind, found))
            costs.append(cost)
        _say("\n" + "\n".join(costs) + "\n")
    finally:
        os.sched_setaffinity(0, processors)


def _say(text: str) -> None:
    sys.stdout.write(text)
    sys.stdout.flush()


if __name__ == "__main__":
    main()
