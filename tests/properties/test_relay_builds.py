"""The compiled relay does what the interpreted one does, for valid and damaged bytes cut at any place.

A process has one build, so the other runs this file: ``python -m tests.properties.test_relay_builds FIRST_SEED COUNT``.
"""

import asyncio
import hashlib
import itertools
import os
import subprocess
import sys
from pathlib import Path
from random import Random

import pytest

from tests.unit.sidecar.net.clients.scene import OneConnection, connected
from tests.unit.sidecar.net.messages import FRAME_BYTES_MAX, REQUESTS, payloads_of, response_to
from tests.unit.sidecar.net.scripts import apply
from tests.unit.sidecar.net.string_socket import at_once
from tidegate.builds import INTERPRETED, running_build
from tidegate.config.sidecar import Limits
from tidegate.sidecar.core.messages.disposition import plain_request

SEEDS = 5000 if os.environ.get("TIDEGATE_NIGHTLY") else 150
EXTREMES = (b"\0", b"\x7f", b"\x80", b"\xff", b"\x7f\xff\xff\xff", b"\x80\0\0\0", b"\xff\xff\xff\xff\x0f", b"\xff" * 6)


class Mute(OneConnection):
    """Its broker sends only what the steps say."""

    def _serve(self): ...


def damaged(random, data):
    at = random.randrange(min(len(data), random.choice((16, 80, 10_000))) or 1)
    new = random.choice((*EXTREMES, random.randbytes(1), b""))
    return data[:at] + new + data[at + random.choice((len(new), len(new), 1)) :]


def conversation(random):
    """Returns steps of a client and its broker that repeat a few kinds of requests."""
    kinds = [(random.choice(("produce", "fetch", random.choice(list(REQUESTS)))), random.random()) for _ in range(3)]
    steps = [("opens",), ("probed", 1), ("probed", 2), ("headed",)]
    for correlation_id in range(5):
        chosen = random.choices(kinds, k=random.randint(1, 3))
        requests = b"".join(REQUESTS[name][1](Random(seed), correlation_id) for name, seed in chosen)
        responses = b"".join(response_to(each, offset=10, state=None) or b"" for each in payloads_of(requests))
        for step, data in (("client_sends", requests), ("broker_sends", responses)):
            sent = damaged(random, data) if random.random() < 0.1 else data
            cuts = sorted(random.randint(0, len(sent)) for _ in range(random.choice((0, 1, 3))))
            steps += [(step, sent[start:end]) for start, end in itertools.pairwise([0, *cuts, len(sent)])]
    return steps


async def outcome(steps):
    """Returns whether the client was closed, and a digest of bytes, counters and state after each step."""
    digest = hashlib.sha256()
    with connected(
        kind=Mute, opens=False, feed=at_once, limits=Limits(frame_bytes=FRAME_BYTES_MAX), checks_bytes=True
    ) as scene:
        scene.transport.reports_end = False
        for step in steps:
            seen = await apply(scene, step)
            digest.update(repr(seen).encode())
        scene.leaves()
    return f"{'closed' if seen['ends'] else 'open'}:{digest.hexdigest()}"


async def outcomes(first_seed, count):
    # Other tests cache requests under an ApiKey. It equals the number, but its repr changes the digest.
    plain_request.cache_clear()
    return [f"{seed}:{await outcome(conversation(Random(seed)))}" for seed in range(first_seed, first_seed + count)]


@pytest.mark.slow
@pytest.mark.ci
def test_both_builds_do_the_same(pytestconfig):
    first_seed = pytestconfig.getoption("randomly_seed", 1) * SEEDS
    found = asyncio.run(outcomes(first_seed, SEEDS))
    assert SEEDS / 10 < sum("closed" in each for each in found) < SEEDS * 9 / 10
    if running_build() != "compiled":
        pytest.skip("nothing was compiled to compare with")
    other = subprocess.run(
        [sys.executable, "-m", __name__, str(first_seed), str(SEEDS)],
        env=os.environ | {INTERPRETED: "1"},
        cwd=Path(__file__).parents[2],
        capture_output=True,
        text=True,
        check=False,
    )
    assert other.stdout.split() == ["interpreted", *found], other.stderr[-2000:]


if __name__ == "__main__":
    sys.stdout.write("\n".join([running_build(), *asyncio.run(outcomes(*map(int, sys.argv[1:])))]))
