"""The oracle for starting clients notices each bug that is brought back."""

import pytest

from tests.simulation.whole.start_bugs import BUGS
from tests.simulation.whole.world import World, kinds_of_faults

pytestmark = [pytest.mark.slow, pytest.mark.no_cover, pytest.mark.timeout(900)]

SEEDS_MAX = 30


def is_noticed(seed):
    return any(oracle == "getting_through" for oracle, _, _ in World(seed).run().violations)


@pytest.mark.parametrize("bug", BUGS, ids=lambda bug: bug.bring_back.__name__)
def test_oracle_notices_the_bug(bug, monkeypatch):
    bug.bring_back(monkeypatch)
    first_faults, _ = kinds_of_faults(bug.first_seed)
    # Seeds that are so far apart begin with the same fault.
    step = 2 * len(first_faults)
    seeds = range(bug.first_seed, bug.first_seed + SEEDS_MAX * step, step)
    seed = next(filter(is_noticed, seeds), None)
    assert seed is not None
    monkeypatch.undo()
    assert not is_noticed(seed), "the patch is not the cause"
