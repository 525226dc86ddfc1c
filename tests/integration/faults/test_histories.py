"""Random histories of librdkafka clients on real Kafka under faults: stale reads past the sidecar, none through it.

The same holds for changes that cannot be used at once, while every broker is up and less late than the timeout.
The clients' own records are judged afterwards, see `tests.support.histories`. Runs through every fault once; nightly
until a million reads through the sidecar were checked. Porcupine, which needs Go, must give the same verdicts.
"""

import json
import math
import os
import subprocess
from collections import defaultdict
from collections.abc import Iterator
from itertools import count
from pathlib import Path
from typing import Final

import pytest

from tests.support.histories.clients import Group
from tests.support.histories.faults import FAULTS
from tests.support.histories.judge import Guarantee, Operation, stale_reads
from tests.support.histories.registers import KINDS
from tests.support.histories.run import Report, run_history
from tests.support.kafka import KafkaCluster
from tests.support.sidecar import NO_BARRIER
from tests.support.sidecar_admin import SidecarAdmin
from tests.support.steady_work import GO, build_others
from tests.support.write_series import sidecar_of_alice

pytestmark = pytest.mark.kafka

QUICK_FAULTS: Final = ["broker late by a second", "active controller killed"]
DIRECT, SESSION, LINEARIZABLE, UNHELD = "direct", "session", "linearizable", "unheld"
"""They are a part of the names of topics."""
PROMISED: Final = {
    *((name, Guarantee.READ_YOUR_WRITES) for name in (SESSION, UNHELD)),
    *((name, Guarantee.MONOTONIC_READS) for name in (SESSION, UNHELD)),
    *((LINEARIZABLE, guarantee) for guarantee in Guarantee),
}
READS: Final = 1_000_000 if os.environ.get("TIDEGATE_NIGHTLY") else 1
"""Through all sidecars; the last history is completed."""
HISTORIES_WITH_PAUSES: Final = 2


@pytest.fixture
def groups(kafka: KafkaCluster, tmp_path: Path) -> Iterator[list[Group]]:
    """Clients past the sidecar, and through a sidecar of each level, otherwise with its defaults.

    A barrier hides most faults of routing and holding reads, so a further sidecar has none.
    """
    with (
        sidecar_of_alice(kafka, tmp_path) as session,
        sidecar_of_alice(kafka, tmp_path, {"level": "linearizable"}) as linearizable,
        sidecar_of_alice(kafka, tmp_path, NO_BARRIER) as unheld,
    ):
        yield [
            Group(name=DIRECT, servers=kafka.sasl_bootstrap, clients=2, uses_changes=True),
            *(
                Group(
                    name=name, servers=str(at.bootstrap), clients=3, uses_changes=True, sidecar=SidecarAdmin(at.admin)
                )
                for name, at in ((SESSION, session), (LINEARIZABLE, linearizable))
            ),
            Group(name=UNHELD, servers=str(unheld.bootstrap), clients=2),
        ]


@pytest.mark.slow
@pytest.mark.timeout(900 + READS / 50)
@pytest.mark.parametrize("pause_s", [0, pytest.param(8, marks=pytest.mark.nightly)], ids=["busy", "with pauses"])
def test_only_direct_reads_are_stale_under_faults(kafka: KafkaCluster, groups: list[Group], pause_s: float) -> None:
    report = Report()
    for seed in count():
        history = run_history(kafka, groups, list(FAULTS), seed, report, pause_s)
        acknowledged = [each for each in history if each.is_write and each.returned_s < math.inf]
        written = {(each.session, each.register.rsplit("-", 2)[1]) for each in acknowledged}
        assert written == {(group.name, kind.kind) for group in groups for kind in KINDS}
        print(report.table(), flush=True)  # noqa: T201 -- the result of the nightly run
        reads = report.reads.total() - report.reads[DIRECT]
        if (seed + 1 == HISTORIES_WITH_PAUSES) if pause_s else (reads >= READS):
            break
    assert all(report.reads[group.name] for group in groups)
    assert {broken: example for broken, example in report.examples.items() if broken in PROMISED} == {}
    assert report.stale[DIRECT, Guarantee.LINEARIZABILITY]
    assert report.uses[SESSION] + report.uses[LINEARIZABLE]
    assert report.failed_uses[SESSION] + report.failed_uses[LINEARIZABLE] == []
    assert report.failed_uses[DIRECT]


@pytest.mark.nightly
def test_porcupine_agrees(kafka: KafkaCluster, groups: list[Group]) -> None:
    build_others()
    history = run_history(kafka, groups, QUICK_FAULTS, 0, Report())
    for group in groups:
        stale = {each.register for each in stale_reads(history, group.name, Guarantee.LINEARIZABILITY)}
        assert stale == judged_by_porcupine(history, group.name)
        if group.name == DIRECT:
            assert stale, "the verdicts agree on nothing but good histories"


def judged_by_porcupine(history: list[Operation], session: str) -> set[str]:
    """Returns the registers whose writes, with the reads of this session, are not linearizable."""
    registers: dict[str, list[dict[str, object]]] = defaultdict(list)
    for each in history:
        if each.is_write or each.session == session:
            returned_ns = None if each.returned_s == math.inf else int(each.returned_s * 1e9)
            registers[each.register].append(
                {
                    "is_write": each.is_write,
                    "value": each.value,
                    "called_ns": int(each.called_s * 1e9),
                    "returned_ns": returned_ns,
                }
            )
    done = subprocess.run(
        [GO / "build" / "clients", "judge"], input=json.dumps(registers), capture_output=True, text=True, check=True
    )
    return set(json.loads(done.stdout))
