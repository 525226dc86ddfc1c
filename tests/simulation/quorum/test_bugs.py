"""The simulation, the scripts and the unit tests detect every bug in `bugs`."""

from pathlib import Path
from typing import Final

import pytest

from tests.simulation.quorum.bugs import BUGS, Bug, no_pre_vote, no_read_index
from tests.simulation.quorum.script import Script
from tests.simulation.quorum.seeds import run_seed
from tests.simulation.trace import Violation
from tidegate.backend.raft.node import TruncationBelowHighWatermark
from tidegate.backend.storage.errors import CorruptLog, DiskFailed

pytestmark = [pytest.mark.timeout(900), pytest.mark.no_cover]
"""Some bugs show in one of hundreds of seeds, and the machine may be slow."""

SCRIPTS: Final = Path(__file__).parent / "scripts"


@pytest.mark.parametrize("bug", [bug for bug in BUGS if bug.caught_by], ids=lambda bug: bug.title)
@pytest.mark.slow
def test_simulation_detects_every_bug(bug: Bug, monkeypatch: pytest.MonkeyPatch) -> None:
    bug.bring_back(monkeypatch)
    seeds = range(bug.first_seed, bug.first_seed + bug.seeds)
    assert any(_what_fails(seed) in bug.caught_by for seed in seeds), f"{bug.seeds} seeds do not notice"


@pytest.mark.parametrize("bug", [bug for bug in BUGS if bug.script], ids=lambda bug: bug.title)
def test_scripts_detect_every_bug(bug: Bug, monkeypatch: pytest.MonkeyPatch) -> None:
    bug.bring_back(monkeypatch)
    with pytest.raises(AssertionError):
        Script().run((SCRIPTS / f"{bug.script}.txt").read_text())


@pytest.mark.slow
def test_returning_node_disrupts_the_leader_without_pre_vote(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    seeds = range(4)
    assert {_what_fails(seed) for seed in seeds} == {""}
    no_pre_vote(monkeypatch)
    assert {_what_fails(seed) for seed in seeds} == {"returning_nodes_disrupt_no_leader"}


@pytest.mark.slow
def test_reads_are_not_linearizable_without_read_index(monkeypatch: pytest.MonkeyPatch) -> None:
    seeds = range(4)
    assert {_what_fails(seed) for seed in seeds} == {""}
    no_read_index(monkeypatch)
    assert {_what_fails(seed) for seed in seeds} == {"", "reads_are_linearizable"}


def test_violation_contains_the_history(monkeypatch: pytest.MonkeyPatch) -> None:
    no_pre_vote(monkeypatch)
    with pytest.raises(Violation) as caught:
        run_seed(0)
    story = caught.value.__notes__[0]
    assert "sends    to 2: Vote in epoch " in story
    assert "replay: python -m tests.simulation.quorum 0" in story


def _what_fails(seed: int) -> str:
    """The violated invariant or the type of the error; empty if the seed passes."""
    try:
        run_seed(seed)
    except Violation as violation:
        return violation.name
    except (
        ArithmeticError,
        AssertionError,
        CorruptLog,
        DiskFailed,
        LookupError,
        ValueError,
        TruncationBelowHighWatermark,
    ) as error:
        return type(error).__name__
    return ""
