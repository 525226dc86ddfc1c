"""The scenarios with state, in which Metadata requests wait for deletions: all invariants hold."""

import os
from collections import Counter

import pytest

from tests.simulation.scenario import RESETS, STATE_SEEDS
from tests.simulation.world import World

pytestmark = [pytest.mark.no_cover, pytest.mark.slow, pytest.mark.timeout(1800)]

SEEDS = 3000 if os.environ.get("TIDEGATE_NIGHTLY") else 96


def test_no_seed_breaks_an_invariant():
    counts = Counter()
    for seed in range(STATE_SEEDS, STATE_SEEDS + SEEDS):
        world = World(seed, **RESETS)
        try:
            world.run()
        except Exception as error:
            error.add_note(f"seed {seed}")
            raise
        counts += world.counts
    assert counts["wait for a deletion proven"] > SEEDS // 2
    assert counts["sent for unrelated topics"] > SEEDS // 2
    assert all(counts[f"wait for a deletion {outcome}"] for outcome in ("stalled", "given_up", "client_left"))
