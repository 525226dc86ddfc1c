"""`make compare`: checks that the sidecar does not disturb produce and fetch.

Runs the same clients directly and through the sidecar at the same time, on real Kafka with one fault after another.
A case measures the latencies of librdkafka, in ms. An event counts what every library loses, duplicates, reorders and
fails. Without a name all cases run; `records` stands for all events. The exit code is 1 if the sidecar exceeds a limit.
"""

import argparse
import json
import os
import sys
import time
from collections.abc import Mapping, Sequence
from dataclasses import asdict
from pathlib import Path
from typing import Any

from tests.comparison.cases import CASES, Case, RunningCase
from tests.comparison.figures import heading, shortfalls
from tests.comparison.records.cells import LIBRARIES, MODES, TLS, Cell
from tests.comparison.records.events import EVENTS
from tests.comparison.records.run import judge, small_cluster
from tests.comparison.records.table import findings, tables
from tests.comparison.run import DIRECT, SIDECAR, compare
from tests.support.kafka import KafkaCluster
from tests.support.steady_work import build_others


def main(arguments: Sequence[str] | None = None) -> int:
    """Runs the cases and events, and prints the figures; returns the exit code."""
    cases, events = (
        "\n".join(f"  {name:30}{each.description}" for name, each in table.items()) for table in (CASES, EVENTS)
    )
    parser = argparse.ArgumentParser(
        prog="python -m tests.comparison",
        description=__doc__,
        epilog=f"cases:\n{cases}\n\nevents:\n{events}",
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    parser.add_argument("names", nargs="*", metavar="NAME", help="only these cases and events")
    parser.add_argument("--json", type=Path, metavar="FILE", help="also write the figures to this file")
    parser.add_argument("--library", action="append", choices=LIBRARIES, help="in events, only this one; repeatable")
    parser.add_argument("--mode", action="append", choices=MODES, help="likewise for the producer's mode")
    parser.add_argument("--tls", action="append", choices=TLS, help="likewise for the side of the sidecar with TLS")
    options = parser.parse_args(arguments)
    names = [each for name in options.names or CASES for each in (EVENTS if name == "records" else [name])]
    if unknown := set(names) - {*CASES, *EVENTS}:
        parser.error(f"no {', '.join(sorted(unknown))}; there are {', '.join([*CASES, 'records', *EVENTS])}")
    only = (options.library or LIBRARIES, options.mode or MODES, options.tls or TLS)
    selected = {name: cells for name in names if name in EVENTS and (cells := EVENTS[name].cells(*only))}
    latencies = [name for name in names if name in CASES]
    if not selected and not latencies:
        parser.error("these events have no such cell")
    results = (run_cases(latencies) if latencies else {}) | (run_events(selected) if selected else {})
    if options.json:
        options.json.write_text(json.dumps(results, indent=2) + "\n")
    return int(any(result["missed"] for result in results.values()))


def run_cases(names: Sequence[str]) -> dict[str, Any]:
    """Prints the figures of these cases; returns them, each with the limits that it has `missed`."""
    results: dict[str, Any] = {}
    say(heading())
    with KafkaCluster() as kafka:
        # The first clients of a new cluster are slow: the offsets topic is missing, and Java has compiled nothing yet.
        compare(kafka, Case(story=RunningCase.start_consumers))
        for name in names:
            case = CASES[name]
            routes = compare(kafka, case)
            kafka.heal()
            for route, figures in routes.items():
                say(figures.row(name, route))
            missed = list(shortfalls(routes[DIRECT], routes[SIDECAR], more_ms_max=case.more_ms_max))
            results[name] = {route: asdict(figures) for route, figures in routes.items()} | {
                "missed": missed,
                "load": os.getloadavg()[0],
            }
    say("")
    for name, result in results.items():
        say(f"{name}: {'; '.join(result['missed']) or 'holds'}")
    return results


def run_events(selected: Mapping[str, Sequence[Cell]]) -> dict[str, Any]:
    """The same for these cells of each event."""
    build_others()
    verdicts, results = {}, {}
    with small_cluster() as kafka:
        for name, cells in selected.items():
            start_s = time.monotonic()
            verdict = verdicts[name] = judge(kafka, EVENTS[name], cells)
            seconds = round(time.monotonic() - start_s)
            say(f"{name}, {seconds} s: " + "\n  ".join(findings(verdict)))
            worse = [f"{cell}: {figures}" for cell, harms in verdict.worse.items() for figures in harms.values()]
            results[name] = {
                "cells": [asdict(cell) | asdict(counts) for cell, (counts,) in verdict.first.counts.items()],
                "missed": [*verdict.failures, *worse],
                "seconds": seconds,
                "load": os.getloadavg()[0],
            }
    say("\n" + tables(verdicts))
    return results


def say(text: str) -> None:
    """Prints to standard output and flushes."""
    sys.stdout.write(text + "\n")
    sys.stdout.flush()


if __name__ == "__main__":
    sys.exit(main())
