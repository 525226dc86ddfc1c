"""Ends the connections of clients for a shutdown.

    wait for clients to disconnect -> close the ports -> responses in flight -> deliver their input

All waits end at once if ``stop_now`` is set.
"""

import asyncio
import contextlib
import logging
import math
from collections.abc import Callable
from typing import Final

from tidegate.sidecar.core.exchanges.lifecycle import Event
from tidegate.sidecar.net.driver import Driver

log = logging.getLogger("tidegate.drain")

STAY_S: Final = 5.0
"""How long no client must have been connected: an application that ends may close one client, and then open another."""
RESPONSES_TIMEOUT_S: Final = 5.0
"""The timeout for responses in flight; longer than the default `fetch.max.wait.ms`."""
CLOSE_TIMEOUT_S: Final = 1.0
"""The timeout for closing the connections."""
_POLL_S: Final = 0.02


async def wait_for_clients(driver: Driver, timeout_ms: int, stay_s: float, stop_now: asyncio.Event) -> None:
    """Returns once no client has been connected for ``stay_s``, or after ``timeout_ms``; requests are still served."""
    counters, loop = driver.counters, asyncio.get_running_loop()
    if not (counters.client_connections or stay_s):
        return
    log.info(
        "draining: %d client connections are open, waiting up to %d ms; a second signal closes them at once",
        counters.client_connections,
        timeout_ms,
    )
    opened, connected_s = counters.opened["client"], loop.time()

    def all_have_left() -> bool:
        nonlocal opened, connected_s
        if counters.client_connections or counters.opened["client"] != opened:
            opened, connected_s = counters.opened["client"], loop.time()
        return not counters.client_connections and loop.time() >= connected_s + stay_s

    if not await until(all_have_left, timeout_ms / 1000, stop_now) and counters.client_connections:
        log.warning("closing %d client connections that are still open", counters.client_connections)


async def finish(driver: Driver, stop_now: asyncio.Event) -> None:
    """Stops reading requests, delivers the responses in flight, and closes all client connections.

    Returns when what they have handed over is delivered, or given up. The listeners must be closed first.
    """
    for client in driver.clients:
        client.drain("drained")
    await until(lambda: not driver.counters.client_connections, RESPONSES_TIMEOUT_S, stop_now)

    def is_delivered() -> bool:
        return not (driver.deliveries or any(client.is_delivering for client in driver.clients))

    for client in driver.clients:
        client.close("shutdown")
    if not await until(is_delivered, RESPONSES_TIMEOUT_S, stop_now) and not stop_now.is_set():
        log.info("delivering requests to a broker that reads slowly; a second signal drops them")
        # Each connection has its own deadline, which moves while its broker reads.
        await until(is_delivered, math.inf, stop_now)
    abort(driver)


def abort(driver: Driver) -> None:
    """Ends the connections that are left."""
    for client in driver.clients:
        client.report(Event.ABORT, "shutdown")


async def wait_for_writes(driver: Driver, stop_now: asyncio.Event) -> None:
    """Returns once every live broker acts upon the writes that were acknowledged early; the core limits that wait."""
    gate = driver.core.gate
    # A held write becomes a pending one when its client has gone.
    timeout_s = CLOSE_TIMEOUT_S + gate.purgatory.settings.wait_timeout_ms / 1000
    await until(lambda: not has_pending_writes(driver), timeout_s, stop_now)


def has_pending_writes(driver: Driver) -> bool:
    """Returns whether a broker may not act on a write yet; a successor would not know of that."""
    gate = driver.core.gate
    return bool(gate.barrier.pending.is_waiting or gate.barrier.writes)


async def wait_for_connections(driver: Driver, timeout_s: float = CLOSE_TIMEOUT_S) -> None:
    """Waits until the closed connections are gone, so that none is left when the event loop ends."""
    counters = driver.counters

    def give_up_deliveries() -> bool:
        """Returns whether all connections are gone."""
        for delivery in list(driver.deliveries):
            delivery.give_up("shutdown")
        return not counters.client_connections and not any(counters.broker_connections.values())

    await until(give_up_deliveries, timeout_s)


async def until(done: Callable[[], bool], timeout_s: float, stop_now: asyncio.Event | None = None) -> bool:
    """Waits for a condition; returns whether it holds."""
    loop, stop_now = asyncio.get_running_loop(), stop_now or asyncio.Event()
    end = loop.time() + timeout_s
    while not done():
        left_s = end - loop.time()
        if left_s <= 0 or stop_now.is_set():
            return False
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(min(_POLL_S, left_s)):
                await stop_now.wait()
    return True
