"""Random work under one fault after another, judged afterwards; and what the judgements add up to."""

import math
import random
import time
from collections import Counter, defaultdict
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Final

from confluent_kafka.admin import AdminClient

from tests.support.histories.clients import Client, Clients, Group
from tests.support.histories.faults import FAULTS, HARMLESS
from tests.support.histories.judge import Guarantee, Operation, Use, promised_uses, stale_reads
from tests.support.histories.registers import erase_all
from tests.support.kafka import KafkaCluster
from tests.support.sidecar_admin import SidecarAdmin

PREFIX: Final = "history"
ALWAYS_LATE_MS: Final = 500.0
"""Between faults, the last broker is still late."""
QUIET_S: Final = 2.0
"""Between faults."""
FIRST_QUIET_S: Final = 14.0
"""Before the first fault: longer than it takes `auto` to find a bulk job."""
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
        uses: of each group, in calm periods.
        failed_uses: those of them that did not work.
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
    uses: Counter[str] = field(default_factory=Counter)
    failed_uses: defaultdict[str, list[Use]] = field(default_factory=lambda: defaultdict(list))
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

    def add_uses(self, name: str, clients: Sequence[Client], calm: Sequence[tuple[float, float]]) -> None:
        """Judges the uses of a group, and adds them."""
        for use in promised_uses((use for client in clients for use in client.uses), calm):
            self.uses[name] += 1
            if not use.has_worked:
                self.failed_uses[name].append(use)

    def table(self) -> str:
        """Returns the report as a table in Markdown, and what happened meanwhile."""
        stale = (f"stale: {each.value}" for each in Guarantee)
        rows = [("clients", "requests", "failed", "values read", *stale, "uses", "failed uses")]
        rows.append(("---",) * len(rows[0]))
        for name, reads in self.reads.items():
            stale = (f"{self.stale[name, each]}" for each in Guarantee)
            uses = (str(self.uses[name]), str(len(self.failed_uses[name])))
            rows.append((name, str(self.requests[name]), str(self.errors[name]), str(reads), *stale, *uses))
        lines = ["| " + " | ".join(row) + " |" for row in rows]
        faults = ", ".join(f"{name} {count}" for name, count in self.faults.items())
        return "\n".join([*lines, "", f"{self.writes} writes acknowledged, {self.unknown} unknown; faults: {faults}"])


class Calm:
    """The periods in which each group's changes have to be usable: all brokers are up, and none is too late.

    Attributes:
        periods: their start and end, by group. A busy machine can make a broker later than the timeout, so a period
            also ends before a second in which the group's sidecar says that it gave up.
    """

    def __init__(self, groups: Sequence[Group]) -> None:
        self.periods: dict[str, list[tuple[float, float]]] = {group.name: [] for group in groups}
        self._sidecars = {group.name: group.sidecar for group in groups if group.sidecar is not None}

    def last(self, seconds: float) -> None:
        """Lets a calm period pass, from when the sidecars have found all brokers."""
        for sidecar in self._sidecars.values():
            _wait_for_brokers(sidecar)
        before = self._given_up()
        since_s = time.monotonic()
        end_s = since_s + seconds
        while since_s < end_s:
            time.sleep(1)
            now_s, after = time.monotonic(), self._given_up()
            for name, periods in self.periods.items():
                if before.get(name) == after.get(name):
                    goes_on = bool(periods) and periods[-1][1] == since_s
                    periods.append((periods.pop()[0] if goes_on else since_s, now_s))
            since_s, before = now_s, after

    def _given_up(self) -> dict[str, float]:
        return {
            name: sidecar.metric("tidegate_write_barrier_given_up_total") + sidecar.holds(outcome="given_up")
            for name, sidecar in self._sidecars.items()
        }


def _wait_for_brokers(sidecar: SidecarAdmin) -> None:
    sidecar.wait_until(lambda: {row["state"] for row in sidecar.rows("/brokers")} == {"up"}, "a broker is down")


def run_history(
    kafka: KafkaCluster, groups: Sequence[Group], faults: Sequence[str], seed: int, report: Report, pause_s: float = 0.0
) -> list[Operation]:
    """Lets the clients work while one fault follows another, and adds what they saw to the report; returns it, too.

    Args:
        pause_s: the clients pause together, for up to this long; each fault lasts that much longer.
    """
    rng = random.Random(seed)
    started_s, calm = time.monotonic(), Calm(groups)
    with Clients(groups, f"{PREFIX}-{seed}", seed, pause_s) as clients:
        for number, fault in enumerate(faults):
            kafka.lag(ALWAYS_LATE_MS)
            calm.last(QUIET_S if number else FIRST_QUIET_S)
            FAULTS[fault](kafka, rng)
            (calm.last if fault == HARMLESS else time.sleep)(FAULT_S + pause_s)
            kafka.heal()
            report.faults[fault] += 1
    erase_all(AdminClient({"bootstrap.servers": kafka.bootstrap}), PREFIX)
    for name, its_clients in clients.by_group.items():
        report.add_uses(name, its_clients, calm.periods[name])
    return report.add(clients.by_group, started_s)
