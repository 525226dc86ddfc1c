"""Every life that a small connection can have under a table, and the invariants that all of them must keep.

The client has up to three requests in flight at first, and writes one more. It, its broker and the sidecar may do
anything at any time. The invariants:

    input       what was handed over is delivered, or else logged and counted as dropped
    duplicates  nothing more is forwarded for a producer that has timed out with two requests at its broker
    responses   a response that has arrived is delivered
    changes     a close that we choose waits for the broker's response to each change
    ending      the client meets the ending that its broker gave: a close or a reset
    retry       after an ending of ours, the client retries
    bound       every state but `OPEN` is left in time
"""

from collections import deque
from typing import NamedTuple

from tidegate.codec.software import Software
from tidegate.sidecar.core.exchanges.lifecycle import RELAYING, RESPONDING, TAKING_REQUESTS, Action, Event, State

CHOSEN = (Event.DISMISSED, Event.DRAIN, Event.READ_FAILED)
OURS = (*CHOSEN, Event.FORCED, Event.BROKER_FAILED, Event.BROKER_STALLED, Event.ABORT)
BY_BROKER = (Event.BROKER_CLOSED, Event.BROKER_RESET, Event.BROKER_FAILED, Event.BROKER_STALLED)
WAITS_FOR_PEER = (State.CLIENT_DONE, State.HALF_CLOSED, State.FORWARDING, State.FLUSHING, State.CLOSING)
TIMEOUTS_MAX = 6


class Violation(Exception):
    """The first argument names the invariant."""


class World(NamedTuple):
    """A connection, which is also its `Facts`.

    Attributes:
        sends_changes: its requests change something.
        times_out: if it leaves with several requests in flight, it repeats them.
        request: is "unwritten", "unread" in our socket, "waiting" in the sidecar, or "forwarded".
        transport: is "open", "told" to end, or "gone".
        met: the first ending that the client could notice: "close" or "reset".
        gave_up: a peer has used up its time or broken the rules, or the process has ended.
    """

    software: Software
    sent_acks_zero: bool
    awaits_login: bool
    sends_changes: bool
    in_flight: int
    has_responded: bool
    sent_records: bool = False
    times_out: bool = False
    state: State = State.OPEN
    origin: Event | None = None
    request: str = "unwritten"
    transport: str = "open"
    has_left: bool = False
    has_ended: bool = False
    has_unsent_output: bool = False
    can_forward: bool = True
    is_broker_slow: bool = False
    is_broker_down: bool = False
    met: str = ""
    is_counted: bool = False
    gave_up: bool = False

    is_half_read = is_revoked = holds_write = has_credit = False
    awaits_change = property(lambda it: it.sends_changes and it.in_flight and it.can_forward and not it.has_left)
    has_waiting_input = property(lambda it: it.request == "waiting")
    is_departed = property(lambda it: it.has_ended or it.transport == "gone")
    has_records_at_broker = property(
        lambda it: it.is_departed and it.sent_records and it.in_flight > 1 and it.can_forward
    )
    has_abandoned_requests = property(lambda it: it.is_departed and it.times_out)
    has_begun = property(lambda it: it.request in ("waiting", "forwarded"))
    is_idle = property(lambda it: not it.in_flight and not it.has_waiting_input)
    needs_no_response = is_failed_read_next = property(lambda it: not it.in_flight)
    awaits_first_result = property(lambda it: not it.has_responded)
    has_input = property(lambda it: it.request in ("unread", "waiting"))


def explore(table):
    """Returns all worlds that can be reached, and the rules that were used; raises `Violation`."""
    clients = [(software, acks_0, False, False) for software in Software for acks_0 in (False, True)]
    clients += [(Software.OTHER, acks_0, False, True) for acks_0 in (False, True)]
    todo = deque(
        World(*client, in_flight, has_responded, sent_records=client[1])
        for client in (*clients, (Software.OTHER, False, True, False))
        for in_flight, has_responded in ((1, False), (1, True))
    )
    producer = World(Software.OTHER, False, False, True, in_flight=3, has_responded=True, sent_records=True)
    todo += [producer, producer._replace(times_out=True)]
    seen, used = set(todo), set()
    while todo:
        world = todo.popleft()
        _ends_within_a_bound(table, world)
        for changed, event in _moves(world):
            after = changed if event is None else _handle(table, changed, event, used)
            if after not in seen:
                seen.add(after)
                todo += [after] if after.state is not State.CLOSED else []
    return seen, used


def _moves(it):
    """Yields what can happen next: the world after it, and the event that the table hears of."""
    relays, is_open = it.state in RELAYING, it.transport == "open"
    if it.request == "unwritten" and is_open and not it.has_left:
        yield it._replace(request="unread"), None
    if it.request == "unread" and is_open and it.state in TAKING_REQUESTS:
        yield it._replace(request="waiting"), Event.PROGRESS
    if it.request == "waiting" and it.state in TAKING_REQUESTS and not it.is_broker_slow:
        yield it._replace(request="forwarded", in_flight=it.in_flight + (not it.sent_acks_zero)), Event.PROGRESS
    if it.in_flight and relays:
        is_written = it.has_unsent_output or it.state in RESPONDING
        yield it._replace(in_flight=it.in_flight - 1, has_responded=True, has_unsent_output=is_written), Event.PROGRESS
    if it.has_unsent_output:
        yield it._replace(has_unsent_output=False), Event.PROGRESS
    if is_open:
        yield it._replace(has_left=True), None
        # What is still in the socket is read before the table hears of the reset.
        repeats_nothing = it.sent_records and not it.times_out
        request = "waiting" if it.request == "unread" and relays and repeats_nothing else it.request
        gave_up = it.gave_up or not repeats_nothing
        yield it._replace(transport="gone", request=request, gave_up=gave_up), Event.CLIENT_RESET
    if is_open and it.has_left and it.request != "unread" and not it.has_ended:
        yield it._replace(has_ended=True), Event.CLIENT_EOF
    if it.transport == "told" or (is_open and it.has_ended):
        yield it._replace(transport="gone"), Event.DISCONNECTED
    if relays:
        yield it._replace(is_broker_slow=not it.is_broker_slow), None
        yield from ((it._replace(can_forward=False, is_broker_slow=False), event) for event in BY_BROKER)
        yield from ((it._replace(is_broker_down=False), event) for event in (*CHOSEN, Event.FORCED))
        if it.has_records_at_broker:
            # A deadline gives up what a broker that is down has received, but nothing that waits in the sidecar.
            yield it._replace(is_broker_down=True, gave_up=it.gave_up or not it.has_input), Event.FORCED
        yield it._replace(gave_up=True), Event.REJECTED
        if it.has_left and it.has_input and not it.is_broker_slow:
            yield it._replace(gave_up=True), Event.CLIENT_STUCK
    yield it._replace(gave_up=True), Event.ABORT
    if it.state is not State.OPEN:
        # A slow broker has a time limit of its own, which is longer.
        is_excused = it.state in WAITS_FOR_PEER and not (relays and it.has_ended and it.is_broker_slow)
        yield it._replace(gave_up=it.gave_up or is_excused), Event.TIMEOUT


def _handle(table, it, event, used):
    """Does what `Ending.handle` does."""
    before, first = it, event
    has_cause = event not in (Event.PROGRESS, Event.TIMEOUT)
    while event is not None and (rule := table.rule_for(it.state, event, it)) is not None:
        used.add(rule)
        if has_cause and not (rule.keeps_cause and it.origin):
            it = it._replace(origin=event)
        it = it._replace(state=rule.to or it.state)
        for action in rule.actions:
            it = _execute(it, action)
        event, has_cause = rule.then, False
    if it.state is State.HALF_CLOSED:
        it = it._replace(met=it.met or "close")
    _check(before, first, it)
    return it


def _execute(it, action):
    if action is Action.REPLACE_TRANSPORT:
        return it._replace(has_ended=True, has_unsent_output=False)
    if action is Action.REPORT_DROPPED and it.sent_acks_zero and it.has_input:
        _require(not it.is_counted, "input", "it is counted twice", it)
        return it._replace(is_counted=True)
    if action in (Action.CLOSE, Action.RESET, Action.ABORT):
        # The kernel resets a connection that is closed with unread input, now or later.
        discards = action is not Action.CLOSE or not it.has_ended
        is_excused = it.gave_up or it.awaits_login
        _require(not (it.has_unsent_output and discards) or is_excused, "responses", "the last one is discarded", it)
        met = "reset" if action is Action.RESET and it.transport != "gone" else "close"
        if not it.met and it.transport == "open":
            _check_ending(it, met)
        return it._replace(transport="told", met=it.met or met)
    return it


def _check(before, event, it):
    if it.state is State.CLOSED:
        _require(it.is_counted == (it.sent_acks_zero and it.has_input), "input", "dropped is not counted", it)
    if before.state in RELAYING and it.state not in RELAYING and (it.has_input or it.has_records_at_broker):
        is_handed_over = it.sent_acks_zero or ((it.has_left or it.is_departed) and not it.has_abandoned_requests)
        _require(not is_handed_over or it.gave_up or not it.can_forward, "input", "it could be delivered", it)
    if it.state in (State.CLIENT_DONE, State.FORWARDING) and event is Event.PROGRESS and before.state is it.state:
        _require(not it.has_abandoned_requests, "duplicates", "the client repeats the waiting request elsewhere", it)
    if it.origin is Event.DRAIN and before.state in RESPONDING and it.state not in RESPONDING:
        _require(not it.in_flight or event is Event.TIMEOUT, "responses", "a drain does not wait for one", it)
    if before.awaits_change and before.state in RESPONDING and it.state not in RESPONDING:
        is_chosen = event in (*CHOSEN, Event.PROGRESS) or (
            event is Event.TIMEOUT and before.state is not State.POSTPONED
        )
        _require(not is_chosen, "changes", "the client would repeat a change that is still on its way", it)
    if event in BY_BROKER:
        _require(it.state not in RELAYING, "ending", "the client outlives its upstream connection", it)


def _check_ending(it, met):
    # A reset would discard the last response.
    if it.has_unsent_output:
        return
    if it.origin in (Event.BROKER_CLOSED, Event.BROKER_RESET):
        _require((met == "reset") == (it.origin is Event.BROKER_RESET), "ending", f"it meets a {met}", it)
    elif it.origin in OURS and not it.has_left:
        if it.software is Software.FRANZ_GO:
            _require(met == "reset", "retry", "franz-go may take a close for a mistake in its settings", it)
        elif it.software is Software.SARAMA or it.origin is Event.READ_FAILED:
            _require(met == "close", "retry", "an admin call is known to retry only after a close", it)
        elif it.awaits_first_result:
            _require(met == "reset", "retry", "it may be franz-go under another name", it)


def _ends_within_a_bound(table, it):
    """Even if its peers do nothing more; the time limit of a slow broker is that of the upstream connection."""
    if it.state is State.OPEN:
        return
    it, is_aborted = it._replace(gave_up=True, is_broker_slow=False), False
    for _ in range(TIMEOUTS_MAX):
        rule = table.rule_for(it.state, Event.TIMEOUT, it)
        is_aborted = rule is not None and Action.ABORT in rule.actions
        if is_aborted:
            break
        it = _handle(table, it, Event.TIMEOUT, set())
    _require(is_aborted, "bound", "its time limits never end it", it)
    _require(_handle(table, it, Event.DISCONNECTED, set()).state is State.CLOSED, "bound", "it is not removed", it)


def _require(holds, invariant, why, world):
    if not holds:
        raise Violation(invariant, why, world)
