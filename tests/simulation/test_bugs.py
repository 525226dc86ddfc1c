"""Every bug that is brought back is detected by an invariant that is meant to detect it."""

import re
from pathlib import Path
from typing import Final

import pytest

from tests.simulation import (  # noqa: F401 - register
    account_bugs,
    availability_bugs,
    barrier_bugs,
    data_bugs,
    fast_path_bugs,
    state_bugs,
    use_bugs,
)
from tests.simulation.bugs import BUGS, Bug
from tests.simulation.scenario import KINDS
from tests.simulation.trace import Violation
from tests.simulation.world import World

pytestmark = pytest.mark.no_cover
"""The coverage of patched code means nothing, and without it the tests are several times faster."""

SEEDS_MAX: Final = 400
DEMANDED: Final = frozenset(map(str, (*range(1, 9), *range(10, 16), *range(18, 25))))
"""The bugs in tests/simulation/known_bugs.md, that the core can have."""


@pytest.mark.parametrize("bug", BUGS, ids=lambda bug: f"{bug.number}: {bug.title}")
@pytest.mark.slow
def test_an_invariant_detects_the_bug(bug: Bug, monkeypatch: pytest.MonkeyPatch) -> None:
    bug.bring_back(monkeypatch)
    first = bug.first_seed + (KINDS.index(bug.scenario) - bug.first_seed) % len(KINDS)
    for seed in range(first, first + SEEDS_MAX * len(KINDS), len(KINDS)):
        try:
            World(seed, **bug.changes).run()
        except Violation as violation:
            if violation.name in bug.caught_by:
                # The patch must be the cause: no other test runs a changed scenario.
                monkeypatch.undo()
                World(seed, **bug.changes).run()
                return
    pytest.fail(f"{SEEDS_MAX} seeds of {bug.scenario.value} do not detect: {bug.title}")


def test_every_invariant_has_a_bug():
    sources = "".join(path.read_text() for path in Path(__file__).parent.glob("*invariants.py"))
    invariants = set(re.findall(r'Violation\(\s*"(\w+)"', sources))
    assert invariants == {name for bug in BUGS for name in bug.caught_by}


def test_every_bug_that_the_core_can_have_is_listed() -> None:
    assert {bug.number for bug in BUGS} - {"own"} == DEMANDED
