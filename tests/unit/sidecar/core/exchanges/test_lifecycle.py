"""The table of a connection's life keeps its invariants in every life, and each invariant can fail."""

import re
from pathlib import Path
from types import SimpleNamespace

import pytest

from tests.unit.sidecar.core.exchanges.lives import Violation, explore
from tidegate.codec.software import Software
from tidegate.sidecar.core.exchanges.lifecycle import (
    RELAYING,
    RULES,
    TABLE,
    Action,
    Event,
    Rule,
    State,
    Table,
    ends_by_reset,
)


@pytest.mark.slow
def test_every_life_keeps_the_invariants_and_every_rule_is_needed():
    worlds, used = explore(TABLE)
    assert {world.state for world in worlds} == set(State)
    assert used == set(RULES)


def changed(state, event, leads_to, **fields):
    """Returns the rules with a change of the first one from this state, by this event, to that one; or without it."""
    rule = next(rule for rule in RULES if state in rule.states and event in rule.events and rule.to is leads_to)
    return [each._replace(**fields) if each is rule else each for each in RULES if fields or each is not rule]


def resets_if(condition):
    return changed(
        State.FLUSHING, Event.TIMEOUT, State.CLOSING, when=lambda it: condition(it) and not it.has_unsent_output
    )


def is_brokers(it):
    return it.origin in (Event.BROKER_CLOSED, Event.BROKER_RESET)


MUTATIONS = {
    "a producer with acks=0 is closed at once": ("input", changed(State.OPEN, Event.DISMISSED, State.HALF_CLOSED)),
    "waiting input ends with its transport": ("input", changed(State.OPEN, Event.DISCONNECTED, State.FORWARDING)),
    "a slow broker is not waited for": ("input", changed(State.FORWARDING, Event.TIMEOUT, State.FORWARDING)),
    "dropped input is not counted": (
        "input",
        changed(State.HALF_CLOSED, Event.TIMEOUT, State.CLOSING, actions=(Action.STOP_RELAYING, Action.RESET)),
    ),
    "delivered input is counted": (
        "input",
        changed(State.OPEN, Event.DISMISSED, State.HALF_CLOSED, actions=(Action.REPORT_DROPPED,)),
    ),
    "the last response is not waited for": ("responses", changed(State.FLUSHING, Event.PROGRESS, None, when=None)),
    "a drain does not wait": ("responses", changed(State.DRAINING, Event.PROGRESS, None, when=None)),
    "a reset becomes a close": ("ending", resets_if(lambda it: not is_brokers(it) and ends_by_reset(it))),
    "a close becomes a reset": ("ending", resets_if(lambda it: is_brokers(it) or ends_by_reset(it))),
    "fencing closes": ("ending", [Rule(RELAYING, (Event.BROKER_FENCED,), None, then=Event.DISMISSED), *RULES]),
    "only a client with a name is reset": (
        "retry",
        resets_if(lambda it: ends_by_reset(it) and (is_brokers(it) or bool(it.software.value))),
    ),
    "sarama is reset": (
        "retry",
        resets_if(lambda it: ends_by_reset(it) or (it.software is Software.SARAMA and not is_brokers(it))),
    ),
    "a drain has no time limit": ("bound", changed(State.DRAINING, Event.TIMEOUT, None)),
    "a close has no time limit": ("bound", changed(State.CLOSING, Event.TIMEOUT, None)),
}


@pytest.mark.parametrize(("invariant", "rules"), MUTATIONS.values(), ids=MUTATIONS)
def test_a_mutation_trips_its_invariant(invariant, rules):
    with pytest.raises(Violation) as found:
        explore(Table(rules))
    assert found.value.args[0] == invariant


def test_the_architecture_shows_every_state_with_its_successors():
    page = (Path(__file__).parents[5] / "ARCHITECTURE.md").read_text()
    rows = re.findall(r"^\| `([A-Z_]+)` \|.*\|([^|]*)\|$", page, re.MULTILINE)
    shown = {State[name]: {State[each] for each in re.findall("`(.+?)`", following)} for name, following in rows}
    ends = {State.BACKING_OFF, State.FLUSHING, State.CLOSING, State.CLOSED}
    assert shown == {
        state: {rule.to for rule in RULES if state in rule.states}
        - {None, state}
        - (ends if state in RELAYING else set())
        for state in State
        if state is not State.CLOSED
    }


@pytest.mark.parametrize(("is_idle", "is_half_read"), [(True, False), (True, True), (False, False), (False, True)])
def test_a_connection_is_drained_once_no_request_is_in_flight_or_has_begun(is_idle, is_half_read):
    facts = SimpleNamespace(is_idle=is_idle, is_half_read=is_half_read, has_unacknowledged=False)
    rule = TABLE.rule_for(State.DRAINING, Event.PROGRESS, facts)
    assert (rule and rule.to) is (State.DRAINED if (is_idle, is_half_read) == (True, False) else None)
