"""Random work under one fault after another, judged afterwards; and what the judgements add up to."""

import math
import random
import time
from collections import Counter
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Final

from confluent_kafka.admin import AdminClient

from tests.support.histories.clients import Client, Clients, Group
from tests.support.histories.faults import FAULTS
from tests.support.histories.judge import Guarantee, Operation, stale_reads
from tests.support.histories.registers import erase_all
from tests.support.kafka import KafkaCluster

PREFIX: Final = "history"
ALWAYS_LATE_MS: Final = 500.0
"""Between faults, the last broker is still late."""
QUIET_S: Final = 2.0
"""Between faults."""
FAULT_S: Final = 5.0


@dataclass(slots=True, kw_only=True)
class Report:
    """The sum of all histories; groups are named as in `Group`.

    Attributes:
        requests: of each group, for reads.
        reads: of each group that were checked: the values of registers in the responses.
        errors: of each group: reads that failed.
        writes: with a response, of all groups.
        unknown: writes without one.
        stale: by group and guarantee.
        examples: the first stale read of each of these.
        faults: how often there was each fault.
        first_stale_s: the shortest time from the start of a history to the first stale read of a group.
    """

    reads: Counter[str] = field(default_factory=Counter)
    requests: Counter[str] = field(default_factory=Counter)
    errors: Counter[str] = field(default_factory=Counter)
    writes: int = 0
    unknown: int = 0
    stale: Counter[tuple[str, Guarantee]] = field(default_factory=Counter)
    examples: dict[tuple[str, Guarantee], Operation] = field(default_factory=dict)
    faults: Counter[str] = field(default_factory=Counter)
    first_stale_s: dict[str, float] = field(default_factory=dict)

    def add(self, by_group: Mapping[str, Sequence[Client]], started_s: float) -> list[Operation]:
        """Judges a history and adds it; returns it."""
        history = [each for clients in by_group.values() for client in clients for each in client.history]
        for each in history:
            if not each.is_write:
                self.reads[each.session] += 1
            elif each.returned_s < math.inf:
                self.writes += 1
            else:
                self.unknown += 1
        for name, clients in by_group.items():
            self.requests[name] += sum(client.requests for client in clients)
            self.errors[name] += sum(client.errors for client in clients)
            for guarantee in Guarantee:
                for stale in stale_reads(history, name, guarantee):
                    self.stale[name, guarantee] += 1
                    self.examples.setdefault((name, guarantee), stale)
                    since_s = stale.returned_s - started_s
                    self.first_stale_s[name] = min(since_s, self.first_stale_s.get(name, since_s))
        return history

    def table(self) -> str:
        """Returns the report as a table in Markdown, and what happened meanwhile."""
        rows = [("clients", "requests", "failed", "values read", *(f"stale: {each.value}" for each in Guarantee))]
        rows.append(("---",) * len(rows[0]))
        for name, reads in self.reads.items():
            stale = (f"{self.stale[name, each]}" for each in Guarantee)
            rows.append((name, str(self.requests[name]), str(self.errors[name]), str(reads), *stale))
        lines = ["| " + " | ".join(row) + " |" for row in rows]
        faults = ", ".join(f"{name} {count}" for name, count in self.faults.items())
        return "\n".join([*lines, "", f"{self.writes} writes acknowledged, {self.unknown} unknown; faults: {faults}"])


def run_history(
    kafka: KafkaCluster, groups: Sequence[Group], faults: Sequence[str], seed: int, report: Report, pause_s: float = 0.0
) -> list[Operation]:
    """Lets the clients work while one fault follows another, and adds what they saw to the report; returns it, too.

    Args:
        pause_s: the clients pause together, for up to this long; each fault lasts that much longer.
    """
    rng = random.Random(seed)
    started_s = time.monotonic()
    with Clients(groups, f"{PREFIX}-{seed}", seed, pause_s) as clients:
        for fault in faults:
            kafka.lag(ALWAYS_LATE_MS)
            time.sleep(QUIET_S)
            FAULTS[fault](kafka, rng)
            time.sleep(FAULT_S + pause_s)
            kafka.heal()
            report.faults[fault] += 1
    erase_all(AdminClient({"bootstrap.servers": kafka.bootstrap}), PREFIX)
    return report.add(clients.by_group, started_s)
