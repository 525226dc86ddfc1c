"""Builds the sentences for the `/recent` admin report and the log. Each sentence explains how a request was routed, or
what the request waited for.
"""

from collections.abc import Mapping
from typing import Final

from tidegate.runtime.printable import one_line
from tidegate.sidecar.core.cluster.ids import UNKNOWN_OFFSET, NodeId, Offset
from tidegate.sidecar.core.cluster.view import Broker, as_reported
from tidegate.sidecar.core.exchanges.actions import Outcome
from tidegate.sidecar.core.exchanges.recent_causes import token_refusal, why_not_elsewhere
from tidegate.sidecar.core.exchanges.recent_holds import RecentHold
from tidegate.sidecar.core.exchanges.recent_reads import RecentRead
from tidegate.sidecar.core.exchanges.recent_writes import NAMED_MAX, RecentWrite
from tidegate.sidecar.core.sessions.apis import api_name
from tidegate.sidecar.core.sessions.bounds import WaitReason

BROKERS_MAX: Final = 3
"""The maximum number of brokers that a sentence lists as behind, down or overloaded."""

_WHY: Final = {
    WaitReason.EARLIER_READ: "to be no older than an earlier read",
    WaitReason.LOST_BROKER: "to be no older than a read at a broker that has restarted or left",
    WaitReason.NEW_SESSION: "first read of the session",
    WaitReason.LINEARIZABLE: "level linearizable",
    WaitReason.CLIENT_STATE: "required by the client itself",
}
_FAILURES: Final = {"error": "answered with an error", "close": "connection closed"}
_WRITE_OUTCOMES: Final = {
    None: "answered at once",
    "proven": "answered when all brokers had the change",
    "client_left": "the client disconnected",
}
_HOLD_OUTCOMES: Final = {
    Outcome.PROVEN: "continued when the brokers were ready",
    Outcome.CLIENT_LEFT: "the client disconnected",
}


def sentence(read: RecentRead) -> str:
    """Returns a sentence that describes how a metadata read was handled.

    The sentence says which offset the read required and why, how long the read waited, which brokers were behind, and
    which broker answered.
    """
    subject = _subject(read)
    if read.refused_token is not None:
        offset = (
            "a metadata offset"
            if read.refused_token == UNKNOWN_OFFSET
            else f"metadata offset {_number(read.refused_token)}"
        )
        return f"{subject} required {offset} ({_WHY[WaitReason.CLIENT_STATE]}); {token_refusal(read)}; {_outcome(read)}"
    was_held = read.held_why is not None
    waited = f"waited {_ms(read.waited_ms)} " if was_held else ""
    # Leave out the brokers that were not allowed to take the read. Their offsets explain nothing, and were not probed
    # for this read.
    eligible = {n: broker for n, broker in _reported(read).items() if read.pin is None or n == read.own_node_id}
    problems = _broker_problems(eligible, read.offset, fresh=None if read.decision == "unproven" else read.node_id)
    if was_held or read.decision == "unproven":
        problems = ", and ".join(filter(None, (problems, why_not_elsewhere(read))))
    positions = problems or _no_problem_clause(eligible or read.brokers, read.offset, was_held=was_held)
    return _clauses(f"{subject} {waited}{_requirement(read)}", positions, _outcome(read))


def write_sentence(write: RecentWrite) -> str:
    """Returns a sentence that says how long the response to a write waited, for which brokers, and how the wait
    ended.
    """
    if write.changed_nothing:
        return f"{_subject(write)} was refused by Kafka or changed nothing, so it needed no wait; answered at once"
    waited = "was not held" if write.outcome is None else f"waited {_ms(write.waited_ms)}"
    if write.offset is not None:
        waited += f" for metadata offset {_number(write.offset)}"
    if write.waited_for:
        waited += f", longest for broker{'s' * (len(write.waited_for) != 1)} {', '.join(map(str, write.waited_for))}"
        waited += " and perhaps others" * (len(write.waited_for) == NAMED_MAX)
    offset = UNKNOWN_OFFSET if write.offset is None else write.offset
    positions = _broker_problems(_reported(write), offset)
    if not (positions or write.waited_for):
        positions = _no_problem_clause(write.brokers, offset, was_held=write.outcome is not None)
    outcome = _WRITE_OUTCOMES.get(write.outcome, "answered before all brokers were known to have the change")
    outcome += ", so that the client's other calls do not fail" * write.is_client_limit
    return _clauses(f"{_subject(write)} {waited}", positions, outcome)


def hold_sentence(hold: RecentHold) -> str:
    """Returns a sentence that says how long and why a request waited in the sidecar. The reason is worded as in
    `/held`.
    """
    outcome = _HOLD_OUTCOMES.get(hold.outcome, "the wait ended before the brokers were known to be ready")
    # The sentence has no API version, because a request that waits for a write is held before it is parsed.
    subject = f"{api_name(hold.api_key)}{_of_client(hold.client_id)}"
    return f"{subject} waited {_ms(hold.waited_ms)} (reason: {hold.why}); {outcome}"


def _reported(request: RecentRead | RecentWrite) -> Mapping[NodeId, Broker]:
    """Returns the brokers' states that were recorded with a request, in the form in which reports show them (see
    `as_reported`).

    A record with only one broker is not adjusted. The record of a read on the fast path has only the broker that
    responded.
    """
    return as_reported(request.brokers) if len(request.brokers) > 1 else request.brokers


def _clauses(*clauses: str) -> str:
    return "; ".join(filter(None, clauses))


def _subject(request: RecentRead | RecentWrite) -> str:
    return f"{api_name(request.api_key)} v{request.api_version}{_of_client(request.client_id)}"


def _of_client(client_id: str | None) -> str:
    return f" of client {client_name(client_id)}" if client_id else ""


def _requirement(read: RecentRead) -> str:
    """Returns the phrase that says what a read required or waited for, such as "for offset 41 (level linearizable)".

    If the read was held, the phrase follows words such as "waited 41 ms".
    """
    if read.held_why is WaitReason.CONNECTING:
        return "for a free connection to a broker"
    if read.held_why is WaitReason.SLOW_BROKER:
        return "for a broker that is not overloaded"
    if read.why is None:
        return "required no metadata offset"
    bound = (
        "the latest committed offset of the metadata log"
        if read.offset == UNKNOWN_OFFSET
        else f"metadata offset {_number(read.offset)}"
    )
    if read.held_why is WaitReason.NOT_EFFECTIVE:
        bound += " to be applied"
    return f"{'required' if read.held_why is None else 'for'} {bound} ({_source(read)})"


def _source(read: RecentRead) -> str:
    write = read.write
    if write is None or read.why is None:
        return _WHY.get(read.why or WaitReason.EARLIER_READ, "after a metadata write")
    eligible_ms = read.decided_ms - read.waited_ms
    name = api_name(write.api_key)
    whose = (
        f"this client's {name}"
        if write.client_id == read.client_id
        else f"{name} of client {client_name(write.client_id)}"
    )
    return f"because of {whose} {_ms(max(0.0, eligible_ms - write.at_ms))} earlier"


def _broker_problems(brokers: Mapping[NodeId, Broker], required: Offset, fresh: NodeId | None = None) -> str:
    """Returns a phrase that lists the brokers that were down, overloaded or below the required offset.

    The broker with the lowest metadata offset comes first.

    Args:
        fresh: a broker that is known to have reached the required offset, even if its last probe reported less.
    """
    clauses = [
        f"broker {broker.node_id} {condition}"
        for broker in sorted(brokers.values(), key=lambda broker: (broker.visible, broker.node_id))
        if (condition := _condition(broker, UNKNOWN_OFFSET if broker.node_id == fresh else required))
    ]
    more = f", and {len(clauses) - BROKERS_MAX} more" if len(clauses) > BROKERS_MAX else ""
    return ", ".join(clauses[:BROKERS_MAX]) + more


def _no_problem_clause(brokers: Mapping[NodeId, Broker], required: Offset, *, was_held: bool) -> str:
    """Returns a phrase that says that all brokers were healthy, such as "no broker behind".

    Returns an empty string if the request waited for an offset, because the phrase would contradict that wait.
    """
    if not brokers:
        return "no broker known"
    if was_held and required != UNKNOWN_OFFSET:
        # The brokers' offsets were recorded at the end of the wait, when the brokers had caught up.
        return ""
    if len(brokers) == 1:
        return f"broker {next(iter(brokers))} {'up' if required == UNKNOWN_OFFSET else 'not behind'}"
    return f"{len(brokers)} brokers up" if required == UNKNOWN_OFFSET else "no broker behind"


def _condition(broker: Broker, required: Offset) -> str:
    """Returns a phrase for a broker's problem, such as "down" or "overloaded", or an empty string if it had no
    problem.
    """
    if not broker.up:
        return "down"
    conditions = []
    if broker.visible == UNKNOWN_OFFSET:
        conditions.append("at an unknown metadata offset")
    elif (records := required - broker.visible) > 0:
        # A read does not probe the brokers that it does not need, so this broker may have caught up since.
        conditions.append(f"last seen {_number(records)} record{'s' * (records != 1)} behind")
    if broker.overloaded:
        conditions.append("overloaded")
    return " and ".join(conditions)


def _outcome(read: RecentRead) -> str:
    if read.node_id is None:
        return _FAILURES[read.decision]
    if read.refused_token is not None and _checks_tokens(read):
        return f"sent to broker {read.node_id}, which is expected to refuse it"
    answered = (
        f"answered by broker {read.node_id}"
        if read.answered_ms is not None
        else f"sent to broker {read.node_id}, no answer yet"
    )
    return f"{answered}, which may have been behind" if read.decision == "unproven" else answered


def _checks_tokens(read: RecentRead) -> bool:
    """Returns whether the broker itself checks the metadata offset that a client requires in its request header
    (KIP-1243). Returns False if the read was rerouted to another broker.
    """
    broker = None if read.node_id is None else read.brokers.get(read.node_id)
    return read.node_id == read.own_node_id and broker is not None and broker.carries_state


def client_name(client_id: str) -> str:
    """Returns a client id in a form that is safe in a terminal, a log or a page. It may contain any characters."""
    return client_id if client_id.isprintable() else f"'{one_line(client_id)}'"


def _ms(ms: float) -> str:
    if ms < 1:
        return "under 1 ms"
    for unit, length_ms in (("ms", 1), ("s", 1000)):
        if ms < 10_000 * length_ms:
            return f"{_number(round(ms / length_ms))} {unit}"
    return f"{_number(round(ms / 3_600_000))} h"


def _number(value: int) -> str:
    return f"{value:,}".replace(",", " ")
