"""Prints what happens in one seed, or lists those of many seeds that fail; exits with 1 if any does."""

import argparse
import itertools
import random
import sys
import time
from collections import Counter, defaultdict
from functools import partial

from tests.simulation.whole.commands.world import COMMANDS_FROM, CommandWorld
from tests.simulation.whole.producers.world import PRODUCERS_FROM, ProducerWorld
from tests.simulation.whole.world import LIBRDKAFKA_FROM, World

show = partial(print, flush=True)


def run_one(seed):
    kind = CommandWorld if seed >= COMMANDS_FROM else ProducerWorld if seed >= PRODUCERS_FROM else World
    world = kind(seed).run()
    for time_s, text in world.story:
        show(f"{time_s:8.3f} {text}")
    show(world.weather)
    for oracle, time_s, text in world.violations:
        show(f"VIOLATION of {oracle} at {time_s:.3f}: {text}")
    return bool(world.violations)


def run_many(seeds):
    """Seeds without busy writers hardly test freshness and usability, so they are counted separately."""
    kinds = defaultdict(lambda: Counter(seeds=0, failed=0))
    for seed in seeds:
        if seed >= COMMANDS_FROM:
            world = CommandWorld(seed)
            counts = kinds["with a command"]
        elif seed >= PRODUCERS_FROM:
            world = ProducerWorld(seed)
            counts = kinds["with busy producers"]
        else:
            world = World(seed)
            counts = kinds["with busy writers" if world.has_busy_writers else "without busy writers"]
        try:
            world.run()
            counts.update(world.counts())
        except Exception as error:  # noqa: BLE001 - the other seeds count too
            world.violations = [("the run", 0, repr(error))]
        counts.update(seeds=1, failed=bool(world.violations))
        for oracle, found in itertools.groupby(world.violations, key=lambda violation: violation[0]):
            texts = [text for _, _, text in found]
            counts[oracle] += 1
            show(f"seed {seed} {vars(world.weather).get('faults', '')}: {len(texts)} of {oracle}: {texts[0]}")
    for kind, counts in kinds.items():
        show(f"{kind}:", dict(counts))
    show(f"in {time.process_time():.0f} s of processor time")
    return any(counts["failed"] for counts in kinds.values())


parser = argparse.ArgumentParser(prog="python -m tests.simulation.whole", description=__doc__)
parser.add_argument("seeds", nargs="?", help="SEED or FIRST-LAST; with --minutes the first, by default a random one")
parser.add_argument("--minutes", type=float, help="run seeds for so much processor time")
arguments = parser.parse_args()
first, _, last = (arguments.seeds or str(random.randrange(LIBRDKAFKA_FROM, PRODUCERS_FROM))).partition("-")
if arguments.minutes:
    show(f"from seed {first}")
    in_time = itertools.takewhile(lambda _: time.process_time() < 60 * arguments.minutes, itertools.count(int(first)))
    sys.exit(run_many(in_time))
sys.exit(run_many(range(int(first), int(last) + 1)) if last else run_one(int(first)))
