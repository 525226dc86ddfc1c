"""Graceful shutdown (tests/architecture/wire_rules.md 6.1): waits for clients to leave, then for responses in flight.

Both waits have a timeout, and end at once if ``stop_now`` is set.
"""

import asyncio
import contextlib
import logging
from collections.abc import Callable
from typing import Final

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

    if not await _until(all_have_left, timeout_ms / 1000, stop_now) and counters.client_connections:
        log.warning("closing %d client connections that are still open", counters.client_connections)


async def finish(driver: Driver, stop_now: asyncio.Event) -> None:
    """Stops reading requests, delivers the responses in flight, and closes all client connections.

    The listeners must be closed first.
    """
    for client in driver.clients:
        client.drain("drained")
    await _until(lambda: not driver.counters.client_connections, RESPONSES_TIMEOUT_S, stop_now)
    for client in driver.clients:
        client.close("shutdown")


async def wait_for_connections(driver: Driver) -> None:
    """Waits until the closed connections are gone, so that none is left when the event loop ends."""
    counters = driver.counters
    await _until(
        lambda: not counters.client_connections and not any(counters.broker_connections.values()),
        CLOSE_TIMEOUT_S,
        asyncio.Event(),
    )


async def _until(done: Callable[[], bool], timeout_s: float, stop_now: asyncio.Event) -> bool:
    loop = asyncio.get_running_loop()
    end = loop.time() + timeout_s
    while not done():
        left_s = end - loop.time()
        if left_s <= 0 or stop_now.is_set():
            return False
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(min(_POLL_S, left_s)):
                await stop_now.wait()
    return True
