"""The default pace, with seconds between the requests: under the usual faults, and with suspended leaders."""

import os
from functools import partial

import pytest

from tests.simulation.scenario import KINDS, NEW_SEEDS, Kind
from tests.simulation.suspending_log import SuspendingLog
from tests.simulation.trace import Violation
from tests.simulation.world import World
from tidegate.sidecar.core.cluster import followers, tentative
from tidegate.sidecar.core.cluster.probes.head_tracker import HeadTracker
from tidegate.sidecar.core.sessions.levels import Level

pytestmark = [pytest.mark.slow, pytest.mark.no_cover, pytest.mark.timeout(1800)]

SEEDS = 2000 if os.environ.get("TIDEGATE_NIGHTLY") else 15
IDLE = {"idle_interval_ms": None, "duration_ms": 20_000.0, "noop_ms": 500.0}


class SuspendingWorld(World):
    """Its only faults are suspensions. With room for one session, clients keep starting new ones."""

    log_class = SuspendingLog

    def __init__(self, seed, **changes):
        calm = {"brokers": 3, "clients": 3, "burst": 0.3, "scope": "client_id", "sessions_max": 1 + seed % 2}
        super().__init__(seed * len(KINDS) + KINDS.index(Kind.LAG), **(IDLE | calm | changes))
        for _ in range(6):
            self.clock.after(self.random.uniform(500, IDLE["duration_ms"]), self._suspend)

    def _suspend(self):
        if not self.healed:
            self.trace.add(self.clock.now_ms, 0, "fault", "suspend")
            self.log.suspend(self.members)


def run(make, seeds=SEEDS):
    for seed in range(seeds):
        make(seed).run()


def test_the_usual_faults_break_no_invariant():
    run(partial(World, **IDLE), 3 * SEEDS)


@pytest.mark.parametrize(
    ("level", "interval_ms"), [(Level.SESSION, None), (Level.LINEARIZABLE, None), (Level.LINEARIZABLE, 5000)]
)
def test_no_suspended_leader_breaks_an_invariant(level, interval_ms):
    run(partial(SuspendingWorld, level=level, idle_interval_ms=interval_ms, wait_timeout_ms=3000))


@pytest.mark.parametrize(
    ("level", "interval_ms"), [(Level.SESSION, None), (Level.LINEARIZABLE, None), (Level.LINEARIZABLE, 5000)]
)
def test_no_delayed_fetch_breaks_an_invariant(level, interval_ms):
    changes = IDLE | {"level": level, "idle_interval_ms": interval_ms, "only_fault": "delay_fetches", "faults": 6}
    run(lambda seed: World(NEW_SEEDS + seed * len(KINDS) + KINDS.index(Kind.ELECTIONS), **changes))


def any_broker_proves_a_write(patch):
    patch.setattr(tentative.TentativeHeads, "written", lambda *_: None)


def every_level_takes_a_tentative_head(patch):
    patch.setattr(HeadTracker, "needs_lease", property(lambda _: False, lambda *_: None), raising=False)


def a_fetch_long_ago_counts(patch):
    patch.setattr(followers, "FOLLOWS_MS", float("inf"))


@pytest.mark.parametrize(
    ("bring_back", "level", "invariant"),
    [
        (any_broker_proves_a_write, Level.SESSION, "live_brokers_have_the_write|proven_reads_are_fresh"),
        (every_level_takes_a_tentative_head, Level.LINEARIZABLE, "proven_reads_are_fresh"),
        (a_fetch_long_ago_counts, Level.SESSION, "the_head_is_correct"),
    ],
)
def test_an_invariant_detects_the_bug(bring_back, level, invariant, monkeypatch):
    bring_back(monkeypatch)
    with pytest.raises(Violation, match=invariant):
        run(partial(SuspendingWorld, level=level), 1000)
