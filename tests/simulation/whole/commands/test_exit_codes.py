"""The exit code of `run -- COMMAND` agrees with the brokers' state, in scripted plans and in seeds."""

import pytest

from tests.simulation.whole.commands.bugs import BUGS
from tests.simulation.whole.commands.plans import Plan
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
@pytest.mark.parametrize("named", [{"hidden": "head"}, {"hidden": "offsets"}, {"barrier": "none"}], ids=str)
def test_a_command_without_clients_is_not_awaited_without_a_head_or_a_barrier(named):
    world = CommandWorld(COMMANDS_FROM, Plan(bypasses=True, fault="one is late", **named)).run()
    assert (world.doubt, world.unpublished) == (None, {3})
    assert world.waited_s < 0.5


@pytest.mark.slow
@pytest.mark.parametrize(("bug", "oracle", "plan"), BUGS, ids=[bug.__name__ for bug, _, _ in BUGS])
def test_an_oracle_notices_the_bug(monkeypatch, bug, oracle, plan):
    bug(monkeypatch)
    assert oracle in [name for name, _, _ in CommandWorld(COMMANDS_FROM, plan).run().violations]


@pytest.mark.parametrize(
    "number", [pytest.param(n, marks=pytest.mark.slow if n < 20 else pytest.mark.nightly) for n in range(100)]
)
def test_seed(number):
    assert not CommandWorld(COMMANDS_FROM + number).run().violations
