"""Clusters that write no records while idle, with pauses of seconds between the clients' writes."""

import os
from collections import Counter

import pytest

from tests.simulation.scenario import KINDS, Kind
from tests.simulation.trace import Violation
from tests.simulation.world import World
from tidegate.sidecar.core.cluster import still_log

pytestmark = pytest.mark.slow

SEEDS = 600 if os.environ.get("TIDEGATE_NIGHTLY") else 25
STILL = {"noop_ms": None, "duration_ms": 15_000.0, "wait_timeout_ms": 3000, "min_interval_ms": 30, "requests": 12}


def run(kind, seeds, **changes):
    """Returns the sums of the worlds' counts."""
    counts = Counter()
    for seed in range(seeds):
        world = World(seed * len(KINDS) + KINDS.index(kind), **STILL, **changes)
        world.run()
        counts.update(world.counts)
    return counts


@pytest.mark.parametrize("kind", [Kind.CALM, Kind.LAG, Kind.RESTARTS, Kind.ELECTIONS])
def test_no_seed_breaks_an_invariant(kind):
    counts = run(kind, SEEDS)
    assert counts["decided unproven"]
    assert counts["gave up unproven"]


def test_early_presumption_is_detected(monkeypatch):
    monkeypatch.setattr(still_log, "STILL_MS", 500)
    with pytest.raises(Violation, match=r"reads_give_up_for_a_reason|writes_skip_brokers_for_a_reason"):
        run(Kind.CALM, 100)
