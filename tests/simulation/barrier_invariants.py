"""Invariants of the write barrier: who has a write when its response is delivered, and how long that may take.

As in `tests.simulation.invariants`, each function is one, and its name is that of the `Violation`.
"""

from collections.abc import Collection
from typing import TYPE_CHECKING, Final

from tests.simulation.requests import note_of
from tests.simulation.trace import Violation
from tidegate.sidecar.core.exchanges.actions import Released
from tidegate.sidecar.core.exchanges.connection import ClientConnection
from tidegate.sidecar.core.exchanges.events import Event
from tidegate.sidecar.core.exchanges.exchange import Exchange
from tidegate.sidecar.core.routing.settings import Barrier
from tidegate.sidecar.core.sessions.apis import Kind

if TYPE_CHECKING:
    from tests.simulation.driver import Driver

ROUNDING_MS: Final = 1e-6


def live_brokers_have_the_write(driver: "Driver", exchange: Exchange, given_up: Collection[int]) -> None:
    """When a write's response is delivered, every live broker shows it or acts upon it, unless it was given up."""
    world, note = driver.world, note_of(exchange)
    if note.generation != world.generation or note.response is None or world.scenario.write_barrier is Barrier.NONE:
        return
    if not world.scenario.fresh and note.object_name in driver.checks.untold:
        # Without a head, the offset of such a write is only assumed.
        return
    offset = note.response.offset
    needs_effect = world.scenario.write_barrier in (Barrier.EFFECTIVE, Barrier.AUTO) and not note.planned.recreates
    for broker in driver.core.cluster.view.brokers.values():
        process = driver.process_of.get((broker.node_id, broker.incarnation))
        if broker.node_id in given_up or process is None or not process.alive:
            continue
        world.counts["writes checked"] += 1
        has = process.effective if needs_effect else process.visible
        if has < offset:
            raise Violation(
                "live_brokers_have_the_write", f"{note} is at {offset}, broker {broker.node_id} has {has} only"
            )


def writes_are_held_without_a_head(driver: "Driver", exchange: Exchange, actions: Collection[object]) -> None:
    """Where DescribeQuorum is refused, nothing could tell later who has a write, so `on_use` holds it too."""
    is_held = exchange in driver.core.gate.barrier.writes or any(
        isinstance(action, Released) and action.exchange is exchange for action in actions
    )
    if not (is_held or exchange.connection.closed or driver.world.scenario.write_barrier is Barrier.NONE):
        raise Violation("writes_are_held_without_a_head", f"{note_of(exchange)} was acknowledged at once")


def held_writes_end_in_time(driver: "Driver", _event: Event) -> None:
    """No response is held beyond ``wait_timeout_ms`` or its request's timeout, nor data beyond ``stall_limit_ms``."""
    scenario, now_ms = driver.world.scenario, driver.clock.now_ms
    before, now = driver.before.behind_write, driver.before.behind_write = driver.before.behind_write, {}
    for exchange, write in driver.core.gate.barrier.writes.items():
        if now_ms > write.since_ms + scenario.wait_timeout_ms + ROUNDING_MS:
            raise Violation("held_writes_end_in_time", f"{note_of(exchange)} is held since {write.since_ms}")
        if 0 < exchange.request.timeout_ms < now_ms - note_of(exchange).arrived_ms:
            raise Violation("held_writes_end_in_time", f"{note_of(exchange)} is held beyond its timeout")
        exchanges = exchange.connection.exchanges
        behind = exchanges[exchanges.index(exchange) :]
        limit_ms = scenario.stall_limit_ms
        if limit_ms is None or not any(later.request.is_data and later.response is not None for later in behind):
            continue
        since_ms = now[exchange] = before.get(exchange, now_ms)
        if now_ms > since_ms + limit_ms + ROUNDING_MS:
            raise Violation("held_writes_end_in_time", f"responses wait behind {note_of(exchange)} since {since_ms}")


def no_response_to_a_write_is_lost(connection: ClientConnection) -> None:
    """The sidecar closes no connection before the client has the response to a write that its broker has sent."""
    for exchange in connection.exchanges:
        if note_of(exchange).state != "answered":
            return
        if exchange.kind is Kind.WRITE:
            raise Violation("no_response_to_a_write_is_lost", f"the response to {note_of(exchange)} had arrived")
