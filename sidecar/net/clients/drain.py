"""Ends the connections of clients, for a shutdown or an upgrade.

    shutdown   wait for clients to disconnect      -> close the ports -> responses in flight -> deliver their input
    upgrade    wait for requests that take long    -> let them queue  -> the same, but not for fetches

All waits end at once if ``stop_now`` is set.
"""

import asyncio
import contextlib
import logging
import math
from collections.abc import Callable
from typing import Final

from tidegate.codec.api_keys import ApiKey
from tidegate.sidecar.net.driver import Driver
from tidegate.sidecar.net.interfaces import ClientHandle, Delivery

log = logging.getLogger("tidegate.drain")

STAY_S: Final = 5.0
"""How long no client must have been connected: an application that ends may close one client, and then open another."""
RESPONSES_TIMEOUT_S: Final = 5.0
"""The timeout for responses in flight; longer than the default `fetch.max.wait.ms`."""
CLOSE_TIMEOUT_S: Final = 1.0
"""The timeout for closing the connections."""
SLOW_REQUESTS_S: Final = 4.0
"""How much of `RESPONSES_TIMEOUT_S` an upgrade waits for slow requests, while it still serves all clients."""
SLOW_REQUEST_MS: Final = 100.0
"""A request that has been in flight for longer is slow, such as a JoinGroup."""
NEW_CLIENTS_S: Final = 0.25
"""How long an upgrade waits for the clients that were accepted last to have a response, and to log in."""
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

    Returns when what they have handed over is delivered, or given up. The listeners must be closed first.
    """
    for client in driver.clients:
        client.drain("drained")
    await _until(lambda: not driver.counters.client_connections, RESPONSES_TIMEOUT_S, stop_now)
    await _close_and_deliver(driver, stop_now, only_unacknowledged=False)


async def wait_for_slow_requests(driver: Driver, stop_now: asyncio.Event) -> None:
    """Returns at a moment when no slow request is in flight: once the ports queue, every client would wait for it."""

    def none_is_slow() -> bool:
        since_ms = driver.now_ms() - SLOW_REQUEST_MS
        return all(_oldest_request_ms(client) > since_ms for client in driver.clients)

    await _until(none_is_slow, SLOW_REQUESTS_S, stop_now)


async def finish_for_upgrade(
    driver: Driver, handshakes: Callable[[], int], began_s: float, stop_now: asyncio.Event
) -> None:
    """The same as `finish`, while clients wait for the next process; the ports must not accept any more.

    Args:
        handshakes: returns the number of connections that were accepted, and have no client yet.
        began_s: when the upgrade began, by the event loop's clock.
    """

    def all_are_set_up() -> bool:
        is_new = (client.awaits_first_response() or client.connection.awaits_login for client in driver.clients)
        return not (handshakes() or any(is_new))

    def all_are_closed() -> bool:
        for client in driver.clients:
            client.drain("drained")
            # A fetch may wait seconds for records, and is repeated at no cost.
            if client.connection.in_flight and _oldest_request_ms(client) == math.inf:
                client.close("drained")
        return not any(client.is_delivering or not client.closing() for client in driver.clients)

    await _until(all_are_set_up, NEW_CLIENTS_S, stop_now)
    left_s = began_s + RESPONSES_TIMEOUT_S - asyncio.get_running_loop().time()
    await _until(all_are_closed, left_s, stop_now)
    await _close_and_deliver(driver, stop_now, only_unacknowledged=True)


def _oldest_request_ms(client: ClientHandle) -> float:
    """Returns when the oldest request in flight arrived that is no Fetch; infinite if there is none."""
    exchanges = client.connection.all_exchanges()
    return min((each.arrived_ms for each in exchanges if each.request.api_key != ApiKey.FETCH), default=math.inf)


async def _close_and_deliver(driver: Driver, stop_now: asyncio.Event, *, only_unacknowledged: bool) -> None:
    def is_delivered() -> bool:
        senders: list[Delivery | ClientHandle] = [client for client in driver.clients if client.is_delivering]
        senders += driver.deliveries
        return not any(sender.has_unacknowledged or not only_unacknowledged for sender in senders)

    for client in driver.clients:
        client.close("shutdown")
    if not await _until(is_delivered, RESPONSES_TIMEOUT_S, stop_now) and not stop_now.is_set():
        log.info("delivering requests to a broker that reads slowly; a second signal drops them")
        # Each connection has its own deadline, which moves while its broker reads.
        await _until(is_delivered, math.inf, stop_now)
    for client in driver.clients:
        client.cut_off("shutdown")


async def wait_for_writes(driver: Driver, stop_now: asyncio.Event) -> None:
    """Returns once every live broker acts upon the writes that were acknowledged early; the core limits that wait."""
    gate = driver.core.gate
    # A held write becomes a pending one when its client has gone.
    timeout_s = CLOSE_TIMEOUT_S + gate.settings.wait_timeout_ms / 1000
    await _until(lambda: not (gate.barrier.pending.is_waiting or gate.barrier.writes), timeout_s, stop_now)


async def wait_for_connections(driver: Driver, timeout_s: float = CLOSE_TIMEOUT_S) -> None:
    """Waits until the closed connections are gone, so that none is left when the event loop ends."""
    counters = driver.counters

    def all_are_gone() -> bool:
        for delivery in list(driver.deliveries):
            delivery.give_up("shutdown")
        return not counters.client_connections and not any(counters.broker_connections.values())

    await _until(all_are_gone, timeout_s, asyncio.Event())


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
