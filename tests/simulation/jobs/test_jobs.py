"""Safe: no use misses an acknowledged write, and a suite meets no give-up. Frugal: nothing waits without need."""

import os
from dataclasses import replace

import pytest

from tests.simulation.jobs import programs
from tests.simulation.jobs.programs import CASES, NEIGHBOUR
from tests.simulation.jobs.world import LAGS_MS, World
from tests.simulation.trace import Violation
from tidegate.codec.api_keys import ApiKey
from tidegate.codec.software import Software
from tidegate.sidecar.core.exchanges.actions import Outcome
from tidegate.sidecar.core.exchanges.names import Names, Use
from tidegate.sidecar.core.routing.writes import coordinator_waits, pending_writes, use_table, uses, write_barrier
from tidegate.sidecar.core.routing.writes.bulk_jobs import _Countdown
from tidegate.sidecar.core.routing.writes.client_limits import JavaQueues
from tidegate.sidecar.core.routing.writes.leader_waits import LeaderWaits
from tidegate.sidecar.core.routing.writes.write import Write
from tidegate.sidecar.core.sessions import bounds

pytestmark = [pytest.mark.slow, pytest.mark.no_cover]

SEEDS = range(200 if os.environ.get("TIDEGATE_NIGHTLY") else 4)
HEALTHY, ONE_LATE, KAFKA_39, _ = LAGS_MS


def require(name, holds, detail):
    if not holds:
        raise Violation(name, str(detail))


def cases_of(seed):
    """Most suites have one kind of test, so that no other kind helps it."""
    return CASES if seed % 7 == 3 else [CASES[(seed + seed // len(LAGS_MS)) % len(CASES)]]


def is_bulk(world):
    return world.sidecar.has_reported_bulk_job


def nothing_is_given_up(world):
    unproven = {key: count for key, count in world.sidecar.holds.items() if key[2] is not Outcome.PROVEN}
    causes = world.sidecar.given_up.keys() - {"client_limit"}
    require("a_suite_meets_no_give_up", not (unproven or causes), (unproven, causes))


def neighbours_did_not_wait(world):
    held = [
        key for key in world.sidecar.holds if key[0] == NEIGHBOUR and key[1] in (ApiKey.PRODUCE, ApiKey.OFFSET_COMMIT)
    ]
    require("running_clients_do_not_wait", not held, held)


def a_suite(seed, cases=None):
    world = World(seed)
    programs.neighbours(world)
    world.run(programs.suite(world, cases or cases_of(seed)))
    nothing_is_given_up(world)
    neighbours_did_not_wait(world)
    require("a_suite_is_no_bulk_job", not is_bulk(world), world.sidecar.log)


def a_suite_of_one_topic(seed):
    a_suite(seed, ["same topic"])


def a_suite_that_reads_back(seed):
    world = World(seed, write_barrier="on_use")
    world.run(programs.suite(world, ["read back"], rounds=10))


def retuning_topics_in_use(seed):
    took_ms = {}
    for barrier in ("none", "auto"):
        world = World(seed, write_barrier=barrier)
        # A client that lists all topics does not say which it uses.
        world.habits = replace(world.habits, lists_all_topics=False)
        took_ms[barrier] = world.run(programs.retuning_topics_in_use(world))
    neighbours_did_not_wait(world)
    require("a_bulk_job_costs_12_s", took_ms["auto"] <= took_ms["none"] + 12_000, took_ms)


def a_suite_after_a_bulk_job(seed, cases=None, barrier="auto"):
    took_ms = {}
    for each in (barrier, "effective"):
        world = World(seed, write_barrier=each)
        suite = programs.suite(world, cases or cases_of(seed), rounds=15)
        world.run(programs.provisioning(world, 25))
        assert is_bulk(world) == (each == "auto")
        took_ms[each] = world.run(suite)
        nothing_is_given_up(world)
    # With `on_use`, a read after another session's ACL waits for the next record: only its own are checked.
    if barrier == "auto" or world.scope == "service":
        require("auto_is_no_slower", took_ms[barrier] <= 1.1 * took_ms["effective"] + 1000, took_ms)


def a_suite_with_on_use(seed, cases=None):
    a_suite_after_a_bulk_job(seed, cases, "on_use")


def provisioning(seed, job=programs.provisioning):
    took_ms = {}
    for barrier in ("none", "auto"):
        world = World(seed, write_barrier=barrier)
        programs.neighbours(world, reconnects=job is programs.provisioning)
        took_ms[barrier] = world.run(job(world))
    neighbours_did_not_wait(world)
    require("a_bulk_job_costs_12_s", took_ms["auto"] <= took_ms["none"] + 12_000, took_ms)


def retuning(seed):
    provisioning(seed, programs.retuning)


def a_producer_that_starts_during_a_bulk_job(seed):
    world = World(seed)
    world.run(programs.provisioning(world, 30))
    world.start(programs.provisioning(world, 10_000))
    world.run(programs.producing(world, 2000))
    # The writes from before its start are gone after the lag and the next record; then it is only sampled.
    looks_max = (max(world.kafka.lags_ms.values()) + 1000) / 3 + 8 * uses.SAMPLES_PER_CONNECTION
    require("records_are_seldom_read", world.sidecar.looks.total() <= looks_max, world.sidecar.looks)


def a_long_job_of_another_library(seed):
    world = World(seed)
    world.sidecar.software = Software.OTHER
    world.run(programs.provisioning(world, 30))
    require("only_java_loses_the_barrier", not world.sidecar.given_up, world.sidecar.given_up)


def an_application_after_provisioning(seed):
    world = World(seed, write_barrier="on_use")
    world.run(programs.provisioning(world, 30))
    world.run(programs.application(world))
    nothing_is_given_up(world)


def reading_back(seed):
    world = World(seed)
    world.run(programs.provisioning(world, 30, reads_back=True))
    require("reading_back_is_no_use", is_bulk(world), world.sidecar.log)


def a_queue(seed):
    world = World(seed, lags_ms=KAFKA_39)
    world.run(programs.queue(world))


def an_audit(seed):
    took_ms = {}
    for level in ("eventual", "session"):
        world = World(seed, lags_ms=HEALTHY, is_pinned=False, scope="service", level=level)
        programs.neighbours(world, reconnects=False)
        took_ms[level] = world.run(programs.audit(world))
    require("reading_costs_nothing", took_ms["session"] <= 1.3 * took_ms["eventual"] + 1000, took_ms)
    require("records_are_not_read_without_a_series", not world.sidecar.looks.total(), world.sidecar.looks)


def a_first_group(seed):
    world = World(seed, has_groups=False)
    world.run(world.client("rdkafka").commit("first", "old"))


def auto_creation(seed):
    for barrier in ("auto", "on_use"):
        world = World(seed, write_barrier=barrier)
        world.run(programs.auto_creating(world))
        nothing_is_given_up(world)


def pattern_subscriptions(seed):
    world = World(seed, write_barrier="on_use")
    world.run(programs.subscribing(world))


def transactions(seed):
    world = World(seed, write_barrier="on_use")
    world.habits = replace(world.habits, lists_all_topics=False)
    world.run(programs.transacting(world))


JOBS = (
    auto_creation,
    pattern_subscriptions,
    transactions,
    a_suite,
    a_suite_of_one_topic,
    a_suite_that_reads_back,
    retuning_topics_in_use,
    a_suite_after_a_bulk_job,
    a_suite_with_on_use,
    provisioning,
    retuning,
    a_producer_that_starts_during_a_bulk_job,
    a_long_job_of_another_library,
    an_application_after_provisioning,
    reading_back,
    a_queue,
    an_audit,
    a_first_group,
)


@pytest.mark.parametrize("seed", SEEDS)
@pytest.mark.parametrize("job", JOBS, ids=lambda job: job.__name__)
@pytest.mark.ci
def test_a_job_is_safe_and_frugal(job, seed):
    job(seed)


_satisfies, _pending_write = bounds.satisfies, Write.__init__


def _only_shown(self, *arguments, needs_effect=False, **named):
    _pending_write(self, *arguments, **named)


def _all_in_effect(bound, broker, channel, *, effective, **_):
    return _satisfies(
        replace(bound, applied_for_broker_state_reads=bound.visible), broker, channel, effective=effective
    ) and not (effective and bound.brokers)


_record_metadata, _watches = uses.Uses.record_metadata, uses.Uses.watches


def _as_if_running(self, connection, request, use):
    return _record_metadata(self, replace(connection, is_running=True), request, use)


MUTATIONS = {
    "a write of a bulk job is not counted": (
        write_barrier.HeldWrite,
        "_report",
        lambda *_: None,
        provisioning,
        "live_brokers_have_the_write",
    ),
    "every library has a queue": (
        JavaQueues,
        "has_queue",
        lambda self, write: self._detector.job_of(write) is not None,
        a_long_job_of_another_library,
        "only_java_loses_the_barrier",
    ),
    "an auto-created topic is no write": (
        LeaderWaits,
        "_add_pending_write",
        lambda *_: None,
        auto_creation,
        "no_use_misses_a_write",
    ),
    "a pattern names no topic": (Names, "has_kind", lambda *_: False, pattern_subscriptions, "no_use_misses_a_write"),
    "only commits have usual topics": (
        uses,
        "COORDINATED",
        {ApiKey.OFFSET_COMMIT},
        transactions,
        "a_use_waits_only_for_writes_that_name_it",
    ),
    "a series never returns to a topic": (
        use_table,
        "WRITE_COUNT_MIN",
        1000,
        a_suite_of_one_topic,
        "no_use_misses_a_write a_suite_is_no_bulk_job",
    ),
    "an admin client's read counts as its producer's": (
        use_table.UseTable,
        "unused_partition_change",
        lambda *_: None,
        a_suite_that_reads_back,
        "no_use_misses_a_write",
    ),
    "topics that were in use before count as new": (
        uses.Uses,
        "_with_earlier_topics",
        lambda self, connection, since: since,
        retuning_topics_in_use,
        "a_use_waits_only_for_writes_that_name_it running_clients_do_not_wait a_bulk_job_costs_12_s",
    ),
    "old writes stay pending while new ones come": (
        pending_writes.PendingWrites,
        "prove_soon",
        lambda self, before: None,
        a_producer_that_starts_during_a_bulk_job,
        "records_are_seldom_read",
    ),
    "uses do not start a series again": (
        use_table.UseTable,
        "mark_writes_used",
        lambda *_: [],
        a_suite,
        "a_suite_is_no_bulk_job",
    ),
    "produce is never looked at": (
        uses,
        "SAMPLES_MAX",
        0,
        lambda seed: a_suite(seed, ["produce"]),
        "a_suite_is_no_bulk_job",
    ),
    "no use waits": (Write, "delays", lambda self, use: False, a_suite_with_on_use, "no_use_misses_a_write"),
    "a use waits only until its write is shown": (
        Write,
        "__init__",
        _only_shown,
        a_suite_with_on_use,
        "no_use_misses_a_write",
    ),
    "a running producer's Metadata does not wait": (
        uses.Uses,
        "awaited_by_metadata",
        lambda self, exchange: None,
        lambda seed: a_suite_with_on_use(seed, ["produce"]),
        "no_use_misses_a_write",
    ),
    "only the first produce of a connection waits": (
        uses.Uses,
        "watches",
        lambda self, connection, api_key: (
            not self.table.first_request(connection, uses.RECORDS) and _watches(self, connection, api_key)
        ),
        an_application_after_provisioning,
        "no_use_misses_a_write",
    ),
    "a use waits for all writes": (
        Write,
        "delays",
        lambda self, use: True,
        provisioning,
        "a_use_waits_only_for_writes_that_name_it",
    ),
    "a repeated use counts as a first one": (
        Use,
        "is_first",
        lambda *_, **__: True,
        retuning,
        "a_use_waits_only_for_writes_that_name_it running_clients_do_not_wait a_bulk_job_costs_12_s",
    ),
    "a use waits for the next record": (
        write_barrier,
        "PENDING_BYTES_MAX",
        0,
        lambda seed: a_suite_with_on_use(4 * seed, ["offsets"]),
        "auto_is_no_slower",
    ),
    "reading back counts as a use": (
        uses.Uses,
        "record_metadata",
        _as_if_running,
        reading_back,
        "reading_back_is_no_use",
    ),
    "a queue is held to its end": (_Countdown, "runs_out", False, a_queue, "no_call_fails"),
    "what was read has to be in effect": (
        "tidegate.sidecar.core.routing.reads.decide",
        "satisfies",
        _all_in_effect,
        an_audit,
        "reading_costs_nothing",
    ),
    "produce is always looked at": (
        uses.Uses,
        "watches",
        lambda *_: True,
        an_audit,
        "records_are_not_read_without_a_series",
    ),
    "a request that finds no coordinator is not repeated": (
        coordinator_waits,
        "REPEAT_MS_MAX",
        0,
        a_first_group,
        "no_call_fails",
    ),
}


@pytest.mark.parametrize("title", MUTATIONS)
def test_a_mutation_is_detected(title, monkeypatch):
    owner, name, value, job, caught_by = MUTATIONS[title]
    monkeypatch.setattr(f"{owner}.{name}", value) if isinstance(owner, str) else monkeypatch.setattr(owner, name, value)
    with pytest.raises(Violation) as raised:
        list(map(job, range(8)))
    assert raised.value.name in caught_by.split()
