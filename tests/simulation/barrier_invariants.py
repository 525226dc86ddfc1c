"""Invariants of the write barrier: who has a write when its response is delivered, and how long that may take.

As in `tests.simulation.invariants`, each function is one, and its name is that of the `Violation`.
"""

from typing import TYPE_CHECKING, Final

from tests.simulation.requests import Note, note_of
from tests.simulation.trace import Violation
from tidegate.codec.api_keys import ApiKey
from tidegate.sidecar.core.cluster.ids import UNLISTED
from tidegate.sidecar.core.exchanges.actions import GaveUp
from tidegate.sidecar.core.exchanges.events import Event
from tidegate.sidecar.core.routing.settings import Barrier

if TYPE_CHECKING:
    from tests.simulation.clients import Client
    from tests.simulation.driver import Driver

ROUNDING_MS: Final = 1e-6


def live_brokers_have_the_write(driver: "Driver", note: Note) -> None:
    """When a client gets the response to a write, every live broker shows the write or acts upon it, or was counted.

    With `on_use` that holds only where DescribeQuorum is refused, because nothing could tell later who has the write.
    """
    world = driver.world
    barrier = world.scenario.write_barrier
    if barrier is Barrier.NONE or (barrier is Barrier.ON_USE and not note.found_head_refused):
        return
    if not world.scenario.fresh and note.object_name in driver.checks.untold:
        # Without a head, the offset of such a write is only assumed.
        return
    offset = note.response.offset
    # A deleted topic counts as applied once the broker no longer lists it.
    needs_effect = barrier in (Barrier.EFFECTIVE, Barrier.AUTO) and note.planned.api_key is not ApiKey.DELETE_TOPICS
    for process in world.live_since(offset):
        if process.node_id in note.skipped:
            continue
        world.counts["writes checked"] += 1
        has = process.effective if needs_effect else process.visible
        if has < offset:
            raise Violation(
                "live_brokers_have_the_write", f"{note} is at {offset}, broker {process.node_id} has {has} only"
            )


def writes_skip_brokers_for_a_reason(driver: "Driver", gave_up: GaveUp) -> None:
    """A response leaves before ``wait_timeout_ms`` only for the cause that is counted."""
    world = driver.world
    scenario = world.scenario
    note = note_of(gave_up.exchange)
    client = note.client
    if world.reloads or note.has_waited(scenario.wait_timeout_ms):
        return
    late = driver.observer.reported | driver.observer.overdue
    refusing = driver.observer.refusing_login
    skips_only_unlisted = set(gave_up.node_ids) - refusing == {UNLISTED}
    match gave_up.cause:
        case "late" | "unproven" if skips_only_unlisted and (late | refusing).issuperset(driver.observer.watched):
            # No broker is left that could give a list in time.
            has_reason = True
        case "unproven" if all(map(driver.observer.is_at_still_head, gave_up.node_ids)):
            has_reason = True
        case "unproven" if driver.observer.refused_logins.issuperset(gave_up.node_ids):
            has_reason = True
        case "late":
            has_reason = late.issuperset(set(gave_up.node_ids) - {UNLISTED})
        case "stalled":
            has_reason = client.has_produced or client.is_ending or world.may_reach_held_limit
        case "timeout":
            has_reason = any(each.timeout_ms or _is_near_usual_timeout(driver, each) for each in client.expected)
        case _:
            has_reason = not scenario.fresh or world.generation > 0
    if not has_reason:
        raise Violation("writes_skip_brokers_for_a_reason", f"{note} skips {gave_up.node_ids}: {gave_up.cause}")


def _is_near_usual_timeout(driver: "Driver", note: Note) -> bool:
    """A tenth of Java's request timeout of 30 s is left, or less."""
    return driver.clock.now_ms - note.arrived_ms >= 27_000 - ROUNDING_MS


def held_writes_end_in_time(driver: "Driver", _event: Event) -> None:
    """The next response that a client expects is not held beyond ``wait_timeout_ms``, or its request's timeout."""
    now_ms = driver.clock.now_ms
    for client in driver.clients.values():
        if client.closed or not client.expected or (note := client.expected[0]).answered_ms is None:
            continue
        if now_ms > note.answered_ms + driver.world.scenario.wait_timeout_ms + ROUNDING_MS:
            raise Violation("held_writes_end_in_time", f"{note} is held since {note.answered_ms}")
        if 0 < note.timeout_ms < now_ms - note.arrived_ms:
            raise Violation("held_writes_end_in_time", f"{note} is held beyond its timeout")


def no_response_to_a_write_is_lost(client: "Client") -> None:
    """The sidecar closes no connection before the client has the response to a write that its broker has sent."""
    for note in client.expected:
        if note.state != "answered":
            return
        if note.writes:
            raise Violation("no_response_to_a_write_is_lost", f"the response to {note} had arrived")
