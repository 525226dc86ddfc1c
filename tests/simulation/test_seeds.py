"""Runs many seeds, checking the invariants after every step; each chunk must also cover everything that can happen."""

import math
import os
from collections import Counter
from typing import Final

import pytest

from tests.simulation.scenario import FAST_READS, KINDS, NEW_SEEDS, OUTAGE, OUTAGE_AFTER_WRITE, STATE_SEEDS, STUCK
from tests.simulation.world import World
from tidegate.sidecar.core.routing.reads.saturation import Saturation
from tidegate.sidecar.core.sessions.levels import Level
from tidegate.sidecar.net.admin.counters import CAUSES, DECISIONS, OUTCOMES

pytestmark = pytest.mark.timeout(900)
"""A machine may be slow."""

COUNTED_SEEDS: Final = 400
CHUNK, CHUNKS = (10 * COUNTED_SEEDS, 50) if os.environ.get("TIDEGATE_NIGHTLY") else (COUNTED_SEEDS, 2)
"""Among hundreds of small chunks, some would have too few of a rare thing by chance."""
FIRST_SEEDS: Final = [*range(0, CHUNKS * CHUNK, CHUNK), *range(NEW_SEEDS, NEW_SEEDS + CHUNKS // 2 * CHUNK, CHUNK)]
COUNTS_MIN: Final = {
    "responses": 3000,
    "sent again": 1,
    "client tokens": 40,
    "closed broker_closed": 20,
    "closed wait_timeout": 5,
    "rejected NO_BROKERS": 2,
    "rejected STALE": 2,
    "creates": 30,
    "decided forward": 400,
    "decided hold": 400,
    "decided route": 100,
    "decided unproven": 10,
    "decided write": 200,
    "fault break": 10,
    "fault cut": 5,
    "fault kill": 20,
    "fault restart_sidecar": 5,
    "fault swap": 2,
    "routed as a client": 20,
    "routed on an extra channel": 5,
    "gave up late": 20,
    "gave up stalled": 5,
    "checks passed": 20,
    "checks too early": 20,
    "checks unsupported": 5,
    "uses checked": 20,
    "held for first use": 30,
    "held for broker position": 20,
    "held for slow broker": 2,
    "recreations checked": 3,
    "repeated reads": 20,
    "writes checked": 100,
    "head CONFIRMED": 800,
    "head NO_LEASE": 10,
    "head UNKNOWN": 5,
    "login refused": 3,
    "reauthenticated": 20,
    "probes reset": 1,
    "read in pieces": 100,
    "refused": 5,
    "released client_left": 20,
    "released freshest": 5,
    "released proven": 300,
    "released stale": 5,
    "steps": 20_000,
    "throttled": 5,
    "writes refused": 20,
    "writes lost": 20,
    "writes committed before their timeout": 20,
    "writes committed after their timeout": 20,
}
"""How often each thing must happen at least for every `COUNTED_SEEDS`, so that the simulation proves something."""
NEW_COUNTS_MIN: Final = COUNTS_MIN | {
    "fault delay_fetches": 10,
    "fast forward": 50,
    "fast responses": 50,
    "fast on a cached route": 5,
}


# Coverage would take three times as long, so the short tests measure it.
@pytest.mark.no_cover
@pytest.mark.slow
@pytest.mark.parametrize("first", FIRST_SEEDS)
@pytest.mark.ci
def test_no_seed_breaks_an_invariant(first: int) -> None:
    assert CHUNK % len(KINDS) == 0, "every chunk has all kinds of scenarios"
    counts: Counter[str] = Counter()
    for seed in range(first, first + CHUNK):
        world = World(seed)
        try:
            world.run()
        except Exception as error:
            error.add_note(f"replay: python -m tests.simulation {seed}")
            raise
        counts += world.counts
    times = CHUNK // COUNTED_SEEDS
    counts_min = NEW_COUNTS_MIN if first >= NEW_SEEDS else COUNTS_MIN
    assert {name: counts[name] for name, least in counts_min.items() if counts[name] < times * least} == {}
    for verb, labels in (("closed ", CAUSES), ("decided ", DECISIONS), ("released ", OUTCOMES)):
        assert {name.removeprefix(verb) for name in counts if name.startswith(verb)} <= labels, "metrics say 'other'"


STATE_CHUNK: Final = 10_000 if os.environ.get("TIDEGATE_NIGHTLY") else 300
STATE_COUNTS_MIN: Final = {
    "checks by DESCRIBE_ACLS": 500,
    "checks by DESCRIBE_USER_SCRAM_CREDENTIALS": 100,
    "checks by LIST_OFFSETS": 100,
    "checks by METADATA": 500,
    "checks by login": 20,
    "listener REFUSING": 20,
    "listener UNREACHABLE": 20,
    "responses to writes lost": 100,
    "unfenced by a record": 10,
    "writes checked by state": 1000,
    "writes confirmed within an image": 20,
    "writes of a stranger": 1000,
    "writes without records": 300,
}


@pytest.mark.parametrize("seed", range(STATE_SEEDS, STATE_SEEDS + len(KINDS)))
def test_brokers_with_state_hold_the_confirmed_writes(seed):
    World(seed).run()


@pytest.mark.no_cover
@pytest.mark.slow
@pytest.mark.ci
def test_no_seed_with_state_breaks_an_invariant():
    counts = Counter()
    for seed in range(STATE_SEEDS, STATE_SEEDS + STATE_CHUNK):
        world = World(seed)
        world.run()
        counts += world.counts
    assert {name: counts[name] for name, least in STATE_COUNTS_MIN.items() if counts[name] < least} == {}


RARE_ORDERS = {
    "first produce blocked": 70003629,
    "first produce in flight": 70008491,
    "foreign token": 70005121,
    "two old heads": 90000683,
    "own broker given up": 80012273,
    "read behind an overtaken read": 110003300,
    "given up after the order to deliver": 110005205,
    "write held behind a timed-out read": 120004255,
    "probe answered from the former log": 140010582,
    "write queued at a fenced broker": 170006374,
}


@pytest.mark.parametrize("seed", RARE_ORDERS.values(), ids=RARE_ORDERS)
def test_rare_orders(seed):
    """These were found with writes that succeed, and a discovery that follows each unfencing at once."""
    World(seed, write_errors=0.0, discovery_ms=0).run()


RARE_ORDERS_WITH_DEFAULTS = {
    "last broker leaves as a write ends": 750005574,
    "answered read behind a rejected read": 750005749,
    "wait for another busy channel": 750007230,
    "refusal of a former process": 750010919,
    "use at a broker that is not listed yet": 760004734,
    "broker given up as a writer leaves": 760018126,
    "first response of a leader after a silence": 771013683,
    "clock of a doubted leader is set back": 775000787,
    "broker of a writer is dropped from the list": 830012534,
    "topic created again just after a broker has joined": 830013350,
    "late list after all brokers were down": 931008558,
    "connection older than the first position": 941013948,
    "head refused after a position has fallen": 1900023495,
    "head granted before a fallen position is known": 1900055231,
    "the same with one broker": 1900058007,
    "broker moves while it is fenced": 4000001246,
    "each broker is late or refuses the login": 4000003220,
}


@pytest.mark.parametrize("seed", RARE_ORDERS_WITH_DEFAULTS.values(), ids=RARE_ORDERS_WITH_DEFAULTS)
def test_rare_orders_with_defaults(seed):
    World(seed).run()


def test_slow_heads_without_a_fault():
    changes = {"faults": 0, "write_errors": 0.0, "refused": "never", "level": Level.SESSION, "duration_ms": 4000.0}
    World(161, head_delay_ms=2500.0, probe_timeout_ms=1000, wait_timeout_ms=3000, **changes).run()


RARE_ORDERS_IN_OUTAGES = {
    "session evicted while its write is held": 762002269,
    "own broker hangs until it is fenced": 772000902,
    "slow first response of a leader": 772005219,
    "write to a new cluster before the sidecar knows it": 772000286,
    "read ahead is sent again on the same channel": 772003494,
    "token of a new cluster before the sidecar knows it": 773002542,
    "last head from a leader that was cut off": 773002595,
    "only doubted heads after a write": 773002875,
}


@pytest.mark.parametrize("seed", RARE_ORDERS_IN_OUTAGES.values(), ids=RARE_ORDERS_IN_OUTAGES)
def test_rare_orders_in_outages(seed):
    World(seed, **OUTAGE).run()


def test_session_evicted_while_a_read_is_held():
    World(2027115677).run()


def test_write_acknowledged_while_a_read_has_no_room():
    World(2027243749).run()


def test_session_evicted_in_an_outage():
    World(2893, **OUTAGE_AFTER_WRITE).run()


@pytest.mark.no_cover
@pytest.mark.slow
@pytest.mark.ci
@pytest.mark.parametrize("changes", [OUTAGE, OUTAGE_AFTER_WRITE], ids=["any time", "after a write"])
def test_no_outage_breaks_an_invariant(changes):
    counts = Counter()
    for seed in range(CHUNK // 10):
        world = World(seed, **changes)
        world.run()
        counts += world.counts
    assert counts["reads checked without controllers"] >= 100


@pytest.mark.no_cover
@pytest.mark.slow
def test_no_fast_read_breaks_an_invariant():
    counts = Counter()
    for seed in range(NEW_SEEDS, NEW_SEEDS + CHUNK // 2):
        world = World(seed, **FAST_READS)
        world.run()
        counts += world.counts
    assert counts["fast route"] >= 20
    assert counts["fast on a cached route"] >= 100


@pytest.mark.no_cover
@pytest.mark.slow
def test_no_stuck_broker_breaks_an_invariant():
    counts = Counter()
    for seed in range(NEW_SEEDS, NEW_SEEDS + CHUNK // 5):
        world = World(seed, **STUCK)
        world.run()
        counts += world.counts
    assert counts["DESCRIBE_LOG_DIRS at a stuck broker"] >= 20
    assert counts["DESCRIBE_CONFIGS at a stuck broker"] >= 20
    assert counts["configs described after their write"] >= 5


def test_the_same_seed_gives_the_same_trace() -> None:
    first, second = World(4711), World(4711)
    first.run()
    second.run()
    assert str(first.trace) == str(second.trace)
    assert first.counts == second.counts


@pytest.mark.parametrize("seed", range(12))
def test_checking_for_due_probes_after_every_event_changes_nothing(seed: int, monkeypatch: pytest.MonkeyPatch) -> None:
    """After most events the sidecar skips that check, because nothing can be due."""
    short, full = World(seed), World(seed)
    short.run()
    monkeypatch.setattr("tidegate.sidecar.core.sidecar._QUIET", ())
    full.run()
    assert str(short.trace) == str(full.trace)


@pytest.mark.no_cover
@pytest.mark.slow
def test_no_seed_breaks_an_invariant_if_responses_are_judged_together(monkeypatch: pytest.MonkeyPatch) -> None:
    """That is what happens in clusters with more brokers than the simulation has."""
    monkeypatch.setattr("tidegate.sidecar.core.sidecar.BATCH_BROKERS_MIN", 1)
    counts: Counter[str] = Counter()
    for seed in range(CHUNK * max(1, CHUNKS // 10) // 2):
        world = World(seed)
        world.run()
        counts += world.counts
    assert counts["writes checked"] >= 50


@pytest.mark.slow
def test_invariants_hold_in_saturation(monkeypatch):
    """The scenarios hardly ever saturate their brokers, so every cluster that has responded counts as saturated."""
    monkeypatch.setattr(
        Saturation, "is_saturated", lambda self, _now_ms: self._cluster.response_times.quickest_ms < math.inf
    )
    for seed in range(COUNTED_SEEDS):
        World(seed).run()
