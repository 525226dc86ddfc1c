"""Runs seeds: ``python -m tests.simulation SEED`` prints the trace of one.

With ``--minutes N`` it runs the seeds from SEED on for so much processor time, and lists those that fail.
"""

import sys
from argparse import ArgumentParser
from functools import partial
from time import process_time

from tests.simulation.scenario import OUTAGE, OUTAGE_AFTER_WRITE, STUCK
from tests.simulation.world import World

show = partial(print, flush=True)


def run_many(first, minutes, changes):
    """Returns how many seeds have failed."""
    end_s = process_time() + 60 * minutes
    seed = first
    failures = 0
    while process_time() < end_s:
        try:
            World(seed, **changes).run()
        except Exception as error:  # noqa: BLE001 - the other seeds count too
            failures += 1
            show(f"seed {seed} fails: {type(error).__name__}: {error}")
        seed += 1
    show(f"{failures} of {seed - first} seeds failed; the next seed is {seed}")
    return failures


parser = ArgumentParser(prog="python -m tests.simulation", description=__doc__)
parser.add_argument("seed", type=int)
parser.add_argument("--minutes", type=float)
parser.add_argument("--outage", action="store_true", help="take the controllers away for long")
parser.add_argument("--outage-after-write", action="store_true", help="the same, between a write and the next head")
parser.add_argument("--stuck", action="store_true", help="stop one broker's metadata, and ask each broker about itself")
arguments = parser.parse_args()
changes = OUTAGE_AFTER_WRITE if arguments.outage_after_write else OUTAGE if arguments.outage else {}
if arguments.stuck:
    changes = changes | STUCK
if arguments.minutes is not None:
    sys.exit(1 if run_many(arguments.seed, arguments.minutes, changes) else 0)
world = World(arguments.seed, **changes)
world.run()
show(world.scenario, world.trace, dict(world.counts), sep="\n\n")
