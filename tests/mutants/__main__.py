"""`python -m tests.mutants`: tries the tests on a random sample of small changes to `sidecar/core` and `sidecar/net`.

The same seed continues its sample, with the code and the tests of its first run. The exit code is 1 if less than
90 % die, or if a mutant that was named survives.

A change is another operator, a negated condition, a number plus one, the other truth value, a statement left out or
another return value; some 20 000 are possible. They are made in a copy in `build/mutants`.

A mutant meets those tests of the sidecar, the commands, the releases and the simulation that reach it and need no
Kafka: its module's first, for 30 s at most. It dies, and is printed as `failed` or `hung`, if a test passes without it
and fails or hangs twice with it. Equivalent mutants count as survivors.
"""

import argparse
import os
import subprocess
import sys
from pathlib import Path
from typing import Final

from tests.mutants.operators import Mutant, drawn
from tests.mutants.sample import Sample, create

ROOT: Final = Path(__file__).parents[2]
DEAD_SHARE_MIN: Final = 0.9
QUICK: Final = ("--stages=quick",)
WITH_SLOW: Final = ("-m", "not kafka")
TESTS: Final = (
    "tests/unit/sidecar",
    "tests/unit/cli",
    "tests/releases",
    "tests/simulation",
    "--ignore=tests/simulation/quorum",
    "tests/mutants",
)


def main() -> int:
    parser = argparse.ArgumentParser(prog="python -m tests.mutants", description=__doc__)
    parser.add_argument("names", nargs="*", help="try only these mutants, with the present code and tests")
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--size", type=int, default=300, help="of a new sample")
    parser.add_argument("--tests", nargs="+", default=TESTS, metavar="PATH", help="only these count, in a new sample")
    parser.add_argument("--quick", action="store_true", help="no slow test or property counts, in a new sample")
    parser.add_argument("--seconds", type=float, default=30, help="a mutant survives after tests of this length")
    parser.add_argument("--jobs", type=int, default=os.cpu_count())
    parser.add_argument("--report", action="store_true", help="print what is known so far, and run nothing")
    options = parser.parse_args()

    def choose(mutants: list[Mutant]) -> list[Mutant]:
        if unknown := set(options.names) - {mutant.name for mutant in mutants}:
            parser.error(f"the present code has no mutant {', '.join(sorted(unknown))}")
        return [each for each in mutants if each.name in options.names] or drawn(mutants, options.seed, options.size)

    folder = ROOT / "build" / "mutants" / ("named" if options.names else str(options.seed))
    if options.names or not (folder / "sample.json").exists():
        create(ROOT, folder, choose, [*(QUICK if options.quick else WITH_SLOW), *options.tests])
    sample = Sample(folder)
    if not options.report:
        # By the path, sidecars that the tests start run the copy too.
        environment = {**os.environ, "PYTHONPATH": str(sample.tree), "TIDEGATE_INTERPRETED": "1"}
        command = [sys.executable, "-m", "tests.mutants.judge", str(folder), str(options.seconds), str(options.jobs)]
        if code := subprocess.call(command, cwd=sample.tree, env=environment):
            return code
    print(sample.report())  # noqa: T201 - the result
    return int(sample.dead_share() < (1 if options.names else DEAD_SHARE_MIN))


if __name__ == "__main__":
    sys.exit(main())
