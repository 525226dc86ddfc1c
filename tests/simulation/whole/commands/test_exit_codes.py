"""The exit code of `run -- COMMAND` agrees with the brokers' state, in scripted plans and in seeds."""

from dataclasses import replace

import pytest

from tests.simulation.whole.commands.bugs import BUGS
from tests.simulation.whole.commands.plans import TUNNELS, Plan
from tests.simulation.whole.commands.world import COMMANDS_FROM, CommandWorld

pytestmark = [pytest.mark.no_cover, pytest.mark.timeout(600)]

STUCK_S = 100
ENDING = "ending although"


def run(plan):
    world = CommandWorld(COMMANDS_FROM, plan).run()
    assert not world.violations
    return world


def endings(world):
    return [line for line in world.warnings if ENDING in line]


@pytest.mark.parametrize(
    "plan",
    [
        pytest.param(Plan(fault="one pauses while it creates logs"), marks=pytest.mark.ci),
        pytest.param(Plan(hidden="head", fault="all create logs"), marks=pytest.mark.ci),
        pytest.param(Plan(fault="one refuses the login"), marks=pytest.mark.ci),
        Plan(hidden="head", job="many topics", fault="all lag"),
        Plan(hidden="offsets", job="many topics", fault="one is late"),
        Plan(bypasses=True, fault="one is late"),
        Plan(bypasses=True, fault="all create logs", is_early=True),
        Plan(bypasses=True, hidden="head", fault="one is late"),
        Plan(bypasses=True, hidden="quorum", fault="one pauses"),
        Plan(bypasses=True, hidden="head", fault="one refuses the login"),
        Plan(bypasses=True, hidden="head", has_noops=False, fault="one is late"),
        # The sidecar has concluded that the offsets are constants, and has not probed since the write.
        Plan(bypasses=True, hidden="head", has_noops=False, idles_s=100, fault="one is late"),
        # As with Kafka 3.9, no broker shows the last record until half a second later.
        Plan(bypasses=True, hidden="head", has_noops=False, fault="all lag", fault_s=0.5),
        Plan(hidden="head", has_noops=False, fault="one creates logs"),
        Plan(hidden="offsets", job="two topics, and one deletion", fault="one is late"),
    ],
    ids=str,
)
@pytest.mark.slow
def test_it_waits_until_the_fault_has_ended(plan):
    world = run(plan)
    assert (world.doubt, world.unpublished, endings(world)) == (None, set(), [])


@pytest.mark.slow
@pytest.mark.parametrize(
    ("plan", "remedy"),
    [
        (Plan(fault="one pauses while it creates logs", fault_s=STUCK_S), "Run `tidegate wait` before"),
        (Plan(fault="one refuses the login", fault_s=STUCK_S), "The sidecar cannot log in at broker 3"),
        (Plan(fault="the network fails", fault_s=STUCK_S), "Run `tidegate wait` before"),
        (Plan(bypasses=True, fault="one is late", fault_s=STUCK_S), "the cluster's latest metadata changes"),
        (Plan(bypasses=True, hidden="head", fault="one is late", fault_s=STUCK_S), "--require-guarantee degraded"),
        (Plan(bypasses=True, hidden="head", fault="the network fails", fault_s=STUCK_S), "on brokers 1, 2, 3."),
        (Plan(hidden="head", fault="all create logs", fault_s=STUCK_S), "No command can confirm them"),
        (Plan(hidden="head", has_noops=False, job="a config"), "lacks Describe on the cluster"),
        (Plan(hidden="offsets", fault="one is late", fault_s=STUCK_S), "No command can confirm them"),
    ],
    ids=str,
)
def test_it_fails_after_thirty_seconds(plan, remedy):
    world = run(plan)
    assert remedy in world.doubt
    assert world.waited_s == pytest.approx(30, abs=0.5)


@pytest.mark.slow
@pytest.mark.parametrize(("hidden", "resource"), [("head", "cluster"), ("offsets", "changed topics")])
def test_a_missing_permission_is_named_at_once(hidden, resource):
    world = run(Plan(hidden=hidden, may_describe=False, fault="all are late"))
    assert f"lacks Describe on the {resource}" in world.doubt
    assert "Describe on the changed topics" in world.doubt, "the narrower permission is enough"
    assert world.waited_s < 0.5


@pytest.mark.slow
@pytest.mark.parametrize(
    ("plan", "excuse"),
    [
        (Plan(fault="one is never reached"), "broker 3, which this sidecar has never reached"),
        (Plan(has_noops=False, job="a config"), "brokers 1, 2, 3, because the metadata log stands still"),
        (Plan(fault="the command stops the cluster"), "brokers 1, 2, 3, because every broker refuses connections"),
        (Plan(bypasses=True, hidden="head", fault="the command stops the cluster"), "every broker refuses connections"),
        (Plan(bypasses=True, hidden="head", fault="one is never reached"), "broker 3, which this sidecar has never"),
        (Plan(hidden="offsets", job="a config"), "brokers 1, 2, 3, because no login can confirm them"),
    ],
    ids=str,
)
def test_each_excuse_has_its_warning(plan, excuse):
    world = run(plan)
    (warning,) = endings(world)
    assert (world.doubt, excuse in warning) == (None, True), warning
    assert world.waited_s < 3


@pytest.mark.slow
@pytest.mark.parametrize("named", [{"hidden": "offsets"}, {"barrier": "none"}], ids=str)
def test_a_command_without_clients_is_not_awaited_without_offsets_or_a_barrier(named):
    world = CommandWorld(COMMANDS_FROM, Plan(bypasses=True, fault="one is late", **named)).run()
    assert (world.doubt, world.unpublished) == (None, {3})
    assert world.waited_s < 0.5


@pytest.mark.slow
@pytest.mark.parametrize("has_noops", [True, False])
def test_without_a_head_it_waits_at_most_a_second_for_one_more_record(has_noops):
    world = run(Plan(bypasses=True, hidden="head", has_noops=has_noops, job="nothing"))
    assert (world.doubt, "waits only until" in world.unused) == (None, True)
    assert world.waited_s < (0.7 if has_noops else 1.2)


@pytest.mark.slow
def test_without_a_head_a_direct_write_that_no_broker_shows_only_gets_the_warning():
    world = run(Plan(bypasses=True, hidden="quorum", fault="all create logs", is_early=True))
    assert (world.doubt, world.unpublished, "waits only until" in world.unused) == (None, {1, 2, 3}, True)


OVERLOOKED = {
    "a held write": Plan(leaves_after_s=1, fault="one is late"),
    "a held write without a head": Plan(leaves_after_s=1, hidden="head", fault="one is late"),
    "a held write without offsets": Plan(leaves_after_s=1, hidden="offsets", fault="one is late"),
    "a write in flight": Plan(leaves_after_s=0, fault="one is late"),
    "a write without a response": Plan(leaves_after_s=0, resets=True, fault="one is late"),
    "a paused broker": Plan(fault="one pauses", fault_s=7, is_early=True),
    "a paused broker without offsets": Plan(hidden="offsets", fault="one pauses", fault_s=7, is_early=True),
    "an ACL": Plan(hidden="offsets", job="two ACLs, and one deletion", fault="one is late"),
    "an ACL without a head": Plan(hidden="quorum", job="two ACLs, and one deletion", fault="all lag"),
    "the deletion of an ACL": Plan(hidden="offsets", job="two ACLs, and one deletion", fault="all lag"),
    "a quota": Plan(hidden="offsets", job="two quotas, and one removal", fault="one is late"),
    "a user": Plan(hidden="offsets", job="two users, and one deletion", fault="one is late"),
    "a config key": Plan(hidden="offsets", job="two config keys, and one removal", fault="one is late"),
    "a direct write after a test of the port": Plan(bypasses=True, tests_port=True, fault="one is late"),
}


@pytest.mark.slow
@pytest.mark.parametrize("plan", OVERLOOKED.values(), ids=OVERLOOKED)
def test_it_waits_for_a_write_that_is_easy_to_overlook(plan):
    world = run(plan)
    assert (world.doubt, world.unpublished, any(world.written.values())) == (None, set(), True)


@pytest.mark.slow
@pytest.mark.parametrize("name", ["a held write", "an ACL", "a direct write after a test of the port"])
def test_it_fails_for_a_write_that_is_easy_to_overlook(name):
    world = run(replace(OVERLOOKED[name], fault_s=STUCK_S))
    assert "not known to be applied on broker 3." in world.doubt


@pytest.mark.slow
def test_a_silent_tunnel_is_no_excuse():
    world = CommandWorld(COMMANDS_FROM, Plan(fault="one is never reached", tunnel="stays silent")).run()
    assert "not known to be applied on broker 3." in world.doubt


@pytest.mark.slow
@pytest.mark.parametrize(
    "plan",
    [
        *(Plan(fault="one is never reached", tunnel=tunnel) for tunnel in TUNNELS),
        Plan(hidden="offsets", job="many ACLs, deleted by principal"),
        Plan(hidden="quorum", job="many ACLs, deleted by principal"),
        Plan(hidden="offsets", job="old ACLs deleted by principal, and a new one", fault="one is late", fault_s=4),
        Plan(hidden="offsets", job="old ACLs deleted by principal, and a new one", fault="one is late", fault_s=10),
        Plan(hidden="offsets", job="all configs, and one more key", fault="one is late", fault_s=10),
        Plan(hidden="head", fault="one closes during a write"),
        Plan(fault="one closes during a write"),
    ],
    ids=str,
)
def test_an_ordinary_job_exits_with_0(plan):
    world = run(plan)
    assert world.doubt is None
    assert world.waited_s < 5


@pytest.mark.slow
@pytest.mark.parametrize("hidden", ["head", "offsets"])
def test_a_write_without_a_response_gets_a_warning_if_there_is_no_head(hidden):
    world = run(Plan(hidden=hidden, leaves_after_s=0, resets=True, fault="one is late"))
    (warning,) = endings(world)
    assert (world.doubt, "because a request got no response" in warning) == (None, True)


@pytest.mark.slow
@pytest.mark.parametrize("barrier", ["auto", "on_use"])
@pytest.mark.parametrize("hidden", ["nothing", "head", "offsets"])
def test_it_does_not_wait_for_the_writes_of_a_daemon(hidden, barrier):
    world = run(Plan(hidden=hidden, barrier=barrier, daemon=True, fault="one is late", fault_s=5))
    assert (world.doubt, world.daemon_writes > 1) == (None, True)
    assert world.waited_s < 12, "the late broker, and the shutdown with a client that stays"


@pytest.mark.slow
@pytest.mark.parametrize("name", ["a held write", "a write in flight", "a paused broker", "an ACL"])
def test_the_sidecar_of_a_factory_warns_and_does_not_wait(name):
    world = run(replace(OVERLOOKED[name], is_strict=False, fault_s=STUCK_S))
    (warning,) = endings(world)
    assert warning.endswith(" 3")
    assert world.waited_s < 3.5, "the barrier's timeout"


@pytest.mark.slow
@pytest.mark.parametrize("hidden", ["nothing", "head", "offsets"])
def test_the_sidecar_of_a_factory_does_not_warn_of_a_write_that_its_shutdown_confirms(hidden):
    world = run(Plan(hidden=hidden, is_strict=False, leaves_after_s=0, fault="one is late", fault_s=1))
    assert (endings(world), world.unpublished) == ([], set())


@pytest.mark.slow
@pytest.mark.parametrize(("bug", "oracle", "plan"), BUGS, ids=[bug.__name__ for bug, _, _ in BUGS])
def test_an_oracle_notices_the_bug(monkeypatch, bug, oracle, plan):
    bug(monkeypatch)
    assert oracle in [name for name, _, _ in CommandWorld(COMMANDS_FROM, plan).run().violations]


@pytest.mark.slow
def test_a_write_that_waits_in_the_socket_behind_a_queued_write_counts():
    plan = Plan(hidden="quorum", barrier="visible", job="two users, and one deletion", fault="one pauses", fault_s=5)
    world = CommandWorld(COMMANDS_FROM + 1415, replace(plan, pipelines=True, leaves_after_s=0.5)).run()
    assert (world.doubt, world.violations) == (None, [])


@pytest.mark.parametrize(
    "number", [pytest.param(n, marks=pytest.mark.slow if n < 20 else pytest.mark.nightly) for n in range(100)]
)
def test_seed(number):
    assert not CommandWorld(COMMANDS_FROM + number).run().violations
