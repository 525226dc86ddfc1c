"""No producer of a seed fares worse than its twin, and random seeds notice each rule that once harmed producers."""

import os
from collections import Counter

import pytest

from tests.simulation.whole.producers import outcome
from tests.simulation.whole.producers.bugs import BUGS
from tests.simulation.whole.producers.world import PRODUCERS_FROM, ProducerWorld

pytestmark = [pytest.mark.slow, pytest.mark.no_cover, pytest.mark.timeout(900)]

SEEDS_MAX = 300
CHUNK = 30
CHUNKS = SEEDS_MAX // CHUNK if os.environ.get("TIDEGATE_NIGHTLY") else 1
KNOWN_FAULTS = {
    68: {"order"},
    69: {"slowest_record"},
    163: {"order"},
    168: {"silence"},
    235: {"order"},
    287: {"order"},
    293: {"silence", "slowest_record"},
    297: {"slowest_record"},
}
"""The symptoms of the seeds that fail, counted from `PRODUCERS_FROM`. They fail with release 0.10.0 too."""


def symptoms(world):
    return {text.partition(":")[0] for _, _, text in world.violations}


def symptoms_of(number):
    return symptoms(ProducerWorld(PRODUCERS_FROM + number).run())


@pytest.mark.parametrize("chunk", range(CHUNKS))
def test_producers_fare_like_their_twins(chunk):
    counts = Counter()
    for number in range(chunk * CHUNK, (chunk + 1) * CHUNK):
        world = ProducerWorld(PRODUCERS_FROM + number).run()
        assert symptoms(world) <= KNOWN_FAULTS.get(number, set()), f"python -m tests.simulation.whole {world.seed}"
        counts.update(world.counts())
    assert counts["requests"] >= 100 * CHUNK
    assert min(counts.values()) > 0


@pytest.mark.parametrize("bug", BUGS, ids=lambda bug: bug.bring_back.__name__)
def test_random_seeds_notice_the_bug(bug, monkeypatch):
    bug.bring_back(monkeypatch)
    numbers = (each for each in range(bug.first_seed, SEEDS_MAX) if each not in KNOWN_FAULTS)
    number = next((each for each in numbers if bug.symptom in symptoms_of(each)), None)
    assert number is not None
    monkeypatch.undo()
    assert symptoms_of(number) == set(), "the patch is not the cause"


@pytest.mark.ci
def test_same_seed_has_the_same_history():
    def history():
        world = ProducerWorld(PRODUCERS_FROM + 2).run()
        return [(twin.log, outcome.acknowledgements(twin)) for pair in world.pairs for twin in pair]

    assert history() == history()
