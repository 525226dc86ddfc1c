"""The first seeds of the simulation as a test each, so that a mutant meets only those that reach it."""

import os

import pytest

from tests.mutants import switch
from tests.simulation.world import World

SEEDS = 160 if switch.NOTES in os.environ else 1
"""Without mutants, `tests.simulation.test_seeds` runs them."""


@pytest.mark.parametrize("seed", range(SEEDS))
def test_the_seed_breaks_no_invariant(seed):
    World(seed).run()
