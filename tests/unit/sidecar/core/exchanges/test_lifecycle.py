"""The table of a connection's life keeps its invariants in every life, and each invariant can fail."""

import re
from types import SimpleNamespace

import pytest

from tests.unit.sidecar.core.exchanges.lives import Violation, explore
from tidegate.codec.software import Software
from tidegate.sidecar.core.exchanges import lifecycle
from tidegate.sidecar.core.exchanges.lifecycle import (
    RELAYING,
    RULES,
    TABLE,
    Action,
    Event,
    Facts,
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
    "a reset ends a producer's records": ("input", changed(State.OPEN, Event.CLIENT_RESET, State.FORWARDING)),
    "records at the broker are not awaited": (
        "input",
        changed(State.FORWARDING, Event.PROGRESS, State.CLOSING, when=lambda it: not it.has_waiting_input),
    ),
    "abandoned requests are forwarded": (
        "duplicates",
        [Rule((State.FORWARDING,), (Event.PROGRESS,), None, when=lambda it: it.has_waiting_input), *RULES],
    ),
    "abandoned requests outlast the EOF": (
        "duplicates",
        [Rule((State.CLIENT_DONE,), (Event.PROGRESS,), None, when=lambda it: it.has_waiting_input), *RULES],
    ),
    "the last response is not waited for": ("responses", changed(State.FLUSHING, Event.PROGRESS, None, when=None)),
    "a drain does not wait": ("responses", changed(State.DRAINING, Event.PROGRESS, None, when=None)),
    "a reset becomes a close": ("ending", resets_if(lambda it: not is_brokers(it) and ends_by_reset(it))),
    "a close becomes a reset": ("ending", resets_if(lambda it: is_brokers(it) or ends_by_reset(it))),
    "only a client with a name is reset": (
        "retry",
        resets_if(lambda it: ends_by_reset(it) and (is_brokers(it) or bool(it.software.value))),
    ),
    "sarama is reset": (
        "retry",
        resets_if(lambda it: ends_by_reset(it) or (it.software is Software.SARAMA and not is_brokers(it))),
    ),
    "a close does not wait for a change": ("changes", changed(State.OPEN, Event.DISMISSED, State.POSTPONED)),
    "a second cause ends the wait": ("changes", changed(State.POSTPONED, Event.DISMISSED, None)),
    "any progress ends the wait": ("changes", changed(State.POSTPONED, Event.PROGRESS, State.ANSWERED, when=None)),
    "a postponed close has no time limit": ("bound", changed(State.POSTPONED, Event.TIMEOUT, None)),
    "a drain has no time limit": ("bound", changed(State.DRAINING, Event.TIMEOUT, None)),
    "a close has no time limit": ("bound", changed(State.CLOSING, Event.TIMEOUT, None)),
}


@pytest.mark.parametrize(("invariant", "rules"), MUTATIONS.values(), ids=MUTATIONS)
def test_a_mutation_trips_its_invariant(invariant, rules):
    with pytest.raises(Violation) as found:
        explore(Table(rules))
    assert found.value.args[0] == invariant


def test_docstring_shows_every_state_with_its_successors():
    rows = re.findall(r"^\| `([A-Z_]+)` +\|.*\|([^|]*)\|$", lifecycle.__doc__, re.MULTILINE)
    shown = {State[name]: {State[each] for each in following.split()} for name, following in rows}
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
    facts = SimpleNamespace(is_idle=is_idle, is_half_read=is_half_read, sent_acks_zero=False)
    rule = TABLE.rule_for(State.DRAINING, Event.PROGRESS, facts)
    assert (rule and rule.to) is (State.DRAINED if (is_idle, is_half_read) == (True, False) else None)


def ending(state, *events, facts=""):
    """The state after these events, and the event that counts as the cause. Only the named facts hold."""
    names = [name for name in vars(Facts) if not name.startswith("_")]
    it = SimpleNamespace(**{name: name in facts.split() for name in names} | {"origin": None, "software": None})
    state = State[state]
    for name in events:
        event, is_cause = Event[name], name not in ("TIMEOUT", "PROGRESS")
        while event and (rule := TABLE.rule_for(state, event, it)):
            if is_cause and not (rule.keeps_cause and it.origin):
                it.origin = event
            state, event, is_cause = rule.to or state, rule.then, False
    return state.name, it.origin and it.origin.name


@pytest.mark.parametrize(
    ("state", "event", "facts", "then"),
    [
        ("OPEN", "CLIENT_EOF", "needs_no_response", "CLOSING"),
        ("OPEN", "CLIENT_EOF", "", "CLIENT_DONE"),
        ("OPEN", "CLIENT_EOF", "has_abandoned_requests", "CLOSING"),
        ("OPEN", "CLIENT_EOF", "needs_no_response has_waiting_input", "CLIENT_DONE"),
        ("OPEN", "CLIENT_RESET", "has_waiting_input sent_records", "FORWARDING"),
        ("OPEN", "CLIENT_RESET", "has_records_at_broker sent_records", "FORWARDING"),
        ("OPEN", "CLIENT_RESET", "has_credit", "FORWARDING"),
        ("OPEN", "CLIENT_RESET", "has_waiting_input sent_records has_abandoned_requests", "CLOSED"),
        ("OPEN", "CLIENT_RESET", "has_waiting_input", "CLOSED"),
        ("OPEN", "CLIENT_RESET", "sent_records", "CLOSED"),
        ("FORWARDING", "PROGRESS", "has_waiting_input", "FORWARDING"),
        ("FORWARDING", "PROGRESS", "", "CLOSING"),
        ("FORWARDING", "TIMEOUT", "has_waiting_input is_broker_slow", "FORWARDING"),
        ("FORWARDING", "TIMEOUT", "has_waiting_input", "CLOSING"),
        ("CLIENT_DONE", "TIMEOUT", "is_broker_slow", "CLOSING"),
        ("OPEN", "BROKER_CLOSED", "", "BACKING_OFF"),
        ("OPEN", "BROKER_CLOSED", "has_responded", "CLOSING"),
        ("OPEN", "BROKER_CLOSED", "sent_acks_zero", "CLOSING"),
        ("OPEN", "DRAIN", "", "DRAINING"),
        ("OPEN", "DRAIN", "has_left", "OPEN"),
        ("DRAINED", "PROGRESS", "has_begun", "DRAINING"),
        ("DRAINED", "PROGRESS", "has_begun is_idle", "DRAINED"),
        ("DRAINED", "PROGRESS", "", "DRAINED"),
        ("OPEN", "DISMISSED", "can_forward sent_acks_zero", "HALF_CLOSED"),
        ("OPEN", "DISMISSED", "can_forward has_left", "HALF_CLOSED"),
        ("OPEN", "DISMISSED", "sent_acks_zero", "CLOSING"),
        ("OPEN", "DISMISSED", "can_forward has_waiting_input", "CLOSING"),
        ("OPEN", "DISMISSED", "can_forward has_left has_ended", "CLOSING"),
        ("OPEN", "DISMISSED", "can_forward has_ended has_waiting_input", "FORWARDING"),
        ("OPEN", "DISMISSED", "has_ended has_waiting_input", "CLOSING"),
        ("DRAINING", "TIMEOUT", "awaits_change", "POSTPONED"),
        ("DRAINING", "TIMEOUT", "awaits_change is_revoked", "CLOSING"),
        ("OPEN", "FORCED", "awaits_change", "CLOSING"),
        ("OPEN", "DISMISSED", "has_unsent_output", "FLUSHING"),
        ("OPEN", "DISMISSED", "has_unsent_output awaits_login", "CLOSING"),
        ("OPEN", "DISMISSED", "has_unsent_output has_ended", "CLOSING"),
    ],
)
def test_an_ending_waits_only_for_what_can_still_be_delivered(state, event, facts, then):
    assert ending(state, event, facts=facts)[0] == then


@pytest.mark.parametrize(
    ("events", "facts", "state"),
    [
        ("DISMISSED CLIENT_EOF", "can_forward sent_acks_zero", "CLOSING"),
        ("DISMISSED DISCONNECTED", "can_forward sent_acks_zero", "CLOSED"),
        ("DISMISSED DISCONNECTED", "can_forward sent_acks_zero has_waiting_input", "FORWARDING"),
        ("CLIENT_EOF DISMISSED", "can_forward has_ended has_waiting_input", "FORWARDING"),
        ("BROKER_RESET ABORT", "", "CLOSING"),
        ("BROKER_CLOSED ABORT", "", "CLOSING"),
        ("BROKER_CLOSED CLIENT_RESET", "", "CLOSED"),
        ("REJECTED DISCONNECTED", "", "CLOSED"),
    ],
)
def test_an_ending_keeps_its_first_cause_whatever_completes_it(events, facts, state):
    assert ending("OPEN", *events.split(), facts=facts) == (state, events.split()[0])


def test_a_client_that_is_dismissed_while_it_is_drained_counts_as_dismissed():
    assert ending("OPEN", "DRAIN", "DISMISSED") == ("CLOSING", "DISMISSED")


@pytest.mark.parametrize(
    ("origin", "software", "awaits_first_result", "resets"),
    [
        (Event.BROKER_RESET, Software.SARAMA, False, True),
        (Event.BROKER_CLOSED, Software.FRANZ_GO, True, False),
        (Event.DISMISSED, Software.FRANZ_GO, False, True),
        (Event.DISMISSED, Software.SARAMA, True, False),
        (Event.DISMISSED, None, True, True),
        (Event.DISMISSED, None, False, False),
        (Event.READ_FAILED, None, True, False),
    ],
)
def test_a_client_is_reset_as_by_its_broker_or_so_that_it_retries(origin, software, awaits_first_result, resets):
    it = SimpleNamespace(origin=origin, software=software, awaits_first_result=awaits_first_result)
    for it.has_unsent_output in (False, True):
        actions = TABLE.rule_for(State.FLUSHING, Event.TIMEOUT, it).actions
        assert actions[-1] is (Action.RESET if resets and not it.has_unsent_output else Action.CLOSE)
