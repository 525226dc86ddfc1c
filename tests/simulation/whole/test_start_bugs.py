"""The oracle for starting clients notices each bug that is brought back."""

import pytest

from tests.simulation.whole.faults import NAMED_FAULTS
from tests.simulation.whole.start_bugs import BUGS
from tests.simulation.whole.world import World

pytestmark = [pytest.mark.slow, pytest.mark.no_cover, pytest.mark.timeout(900)]

SEEDS_MAX = 30
SAME_FAULT = 2 * len(NAMED_FAULTS)
"""Seeds that are so far apart begin with the same fault."""


def is_noticed(seed):
    return any(oracle == "getting_through" for oracle, _, _ in World(seed).run().violations)


@pytest.mark.parametrize("bug", BUGS, ids=lambda bug: bug.bring_back.__name__)
def test_oracle_notices_the_bug(bug, monkeypatch):
    bug.bring_back(monkeypatch)
    seeds = range(bug.first_seed, bug.first_seed + SEEDS_MAX * SAME_FAULT, SAME_FAULT)
    seed = next(filter(is_noticed, seeds), None)
    assert seed is not None
    monkeypatch.undo()
    assert not is_noticed(seed), "the patch is not the cause"
