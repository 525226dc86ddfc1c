"""The configuration is reloaded at random while everything else goes on.

A request keeps the level, the barrier, the deadline and the place with which it began. So while one from before a
reload is in flight, the invariants judge by the more lenient value. All other keys count from the reload on.
"""

import os
from dataclasses import replace
from random import Random

import pytest

from tests.simulation.scenario import KINDS
from tests.simulation.trace import Violation
from tests.simulation.world import World
from tidegate.sidecar.core.exchanges.events import Tick
from tidegate.sidecar.core.routing.reads.stalls import Stalls
from tidegate.sidecar.core.routing.settings import Barrier, OnTimeout
from tidegate.sidecar.core.sessions.levels import Level
from tidegate.sidecar.core.sessions.session import Sessions

SEEDS = (1000 if os.environ.get("TIDEGATE_NIGHTLY") else 6) * len(KINDS)
KEPT_BY_REQUESTS = {
    "level": (Level.EVENTUAL, Level.SESSION, Level.LINEARIZABLE),
    "write_barrier": (Barrier.NONE, Barrier.ON_USE, Barrier.VISIBLE, Barrier.AUTO, Barrier.EFFECTIVE),
    "wait_timeout_ms": (3000, 400, 150),
    "held_requests_max": (100, 2),
}
"""The values of each key, the most lenient first."""
VALUES = KEPT_BY_REQUESTS | {"stall_limit_ms": (None, 100, 20), "on_timeout": tuple(OnTimeout), "sessions_max": (50, 1)}


class ReloadingWorld(World):
    """A simulation whose `scenario` has the values that the invariants judge by."""

    def __init__(self, seed, keys):
        self._loaded = {}
        super().__init__(seed)
        self._keys, self.reloads = keys, True
        self._loaded = {key: getattr(self.scenario, key) for key in VALUES}
        self._former = []
        self._reload_random = Random(f"reloads {seed}")
        for _ in range(8):
            self.clock.after(self._reload_random.uniform(0, self.scenario.duration_ms), self._reload)

    def _sidecar(self):
        self.scenario = replace(self.scenario, **self._loaded)
        return super()._sidecar()

    def _reload(self):
        in_flight = {exchange for connection in self.driver.clients for exchange in connection.exchanges}
        # A first use is held before it becomes an exchange.
        in_flight |= self.driver.core.gate.purgatory.held.keys()
        self._former = [each for each in (*self._former, (self._loaded, in_flight)) if each[1] & in_flight]
        key = self._reload_random.choice(self._keys)
        self._loaded = loaded = self._loaded | {key: self._reload_random.choice(VALUES[key])}
        self.trace.add(self.clock.now_ms, 0, "reload", f"{key}: {loaded[key]}")
        in_use = [loaded, *(values for values, _ in self._former)]
        lenient = {key: min((each[key] for each in in_use), key=order.index) for key, order in KEPT_BY_REQUESTS.items()}
        self.scenario = replace(self.scenario, **(loaded | lenient))
        core, of_gate = self.driver.core, {key: value for key, value in loaded.items() if key != "sessions_max"}
        core.reconfigure(
            replace(core.gate.purgatory.settings, **of_gate),
            sessions_max=loaded["sessions_max"],
            session_idle_ms=self.scenario.session_idle_ms,
        )
        self.forget_effects()
        self.driver.handle(Tick())


def run(seeds, keys):
    for seed in range(seeds):
        try:
            ReloadingWorld(seed, keys).run()
        except Exception as error:
            error.add_note(f"seed {seed}")
            raise


@pytest.mark.parametrize(
    "seed",
    [
        pytest.param(431, id="a rejected read is held when the timeout is shortened"),
        pytest.param(526, id="at the limit of held requests, a producer's read cannot follow the one ahead"),
    ],
)
def test_a_rare_seed_breaks_no_invariant(seed):
    ReloadingWorld(seed, tuple(VALUES)).run()


@pytest.mark.slow
@pytest.mark.no_cover
@pytest.mark.timeout(1800)
@pytest.mark.ci
def test_no_reload_breaks_an_invariant():
    run(SEEDS, tuple(VALUES))


@pytest.mark.slow
@pytest.mark.no_cover
@pytest.mark.parametrize(
    ("key", "owner", "attribute", "invariant"),
    [
        ("stall_limit_ms", Stalls, "_limit_ms", "produce_and_fetch_wait_briefly|held_writes_end_in_time"),
        ("sessions_max", Sessions, "_sessions_max", "sessions_are_bounded"),
    ],
)
def test_a_limit_that_only_counts_for_what_comes_later_is_detected(monkeypatch, key, owner, attribute, invariant):
    monkeypatch.setattr(owner, "limit", lambda self, value, *others: setattr(self, attribute, value))
    with pytest.raises(Violation, match=invariant):
        run(200, (key,))
