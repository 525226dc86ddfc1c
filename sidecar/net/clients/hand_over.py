"""Ends the connections of clients for an upgrade, so that no broker can stop the clients of the others for long.

    serving    wait for slow requests, and for brokers that are slow to take records; refuse after `POSTPONE_S`
    paused     new connections queue at the ports, and the others end; if that takes `PAUSE_S`, back to serving

Nothing that a client has handed over is dropped for an upgrade.
"""

import asyncio
import logging
import math
from collections.abc import Awaitable, Callable, Sequence
from typing import Final

from tidegate.codec.api_keys import ApiKey
from tidegate.sidecar.core.cluster.ids import broker_name
from tidegate.sidecar.net.clients.drain import has_pending_writes, until
from tidegate.sidecar.net.clients.listener import Listener
from tidegate.sidecar.net.driver import Driver
from tidegate.sidecar.net.interfaces import ClientHandle, Delivery

log = logging.getLogger("tidegate.upgrade")

POSTPONE_S: Final = 120.0
"""How long an upgrade waits for records with `acks=0` to reach their broker."""
DELIVERY_S: Final = 1.0
"""A broker is slow if it takes longer for the records that have arrived so far."""
SLOW_REQUESTS_S: Final = 4.0
"""How long an upgrade waits for a moment without slow requests."""
SLOW_REQUEST_MS: Final = 100.0
"""A request that has been in flight for longer is slow, such as a JoinGroup."""
STUCK_PRODUCE_MS: Final = 3000.0
"""A Produce that has been in flight for longer would not get its response in the pause, and be written twice."""
STUCK_PRODUCES_S: Final = 30.0
"""How long an upgrade waits for those: the default `request.timeout.ms`, after which clients send them again anyway."""
PAUSE_S: Final = 4.5
"""The limit of the pause in this process; the next one needs a second or two more."""
NEW_CLIENTS_S: Final = 0.25
"""How much of it the clients that were accepted last get to have a response, and to log in."""
RESPONSES_S: Final = 3.0
"""How much of it responses get."""
LATE_RESPONSES_S: Final = 1.0
"""The same if slow requests were waited for in vain."""
RETRY_S: Final = 10.0
"""How long clients are served at least, before they are paused again."""
_POLL_S: Final = 0.1

Check = Callable[[], Awaitable[object]]


class UpgradeRefused(Exception):
    """The running version keeps serving; the text says why."""


class HandOver:
    """One upgrade.

    Args:
        check: is awaited after the upgrade was postponed, because files may have changed; may raise `UpgradeRefused`.
    """

    def __init__(self, driver: Driver, listeners: Sequence[Listener], check: Check | None) -> None:
        self._driver = driver
        self._listeners = listeners
        self._check = check
        self._now_s = asyncio.get_running_loop().time
        self._began_s = self._now_s()

    async def run(self) -> None:
        """Returns when the ports are paused, all clients are closed, and their records are delivered.

        Raises:
            UpgradeRefused: clients are served as before, and so they are if it is cancelled.
        """
        while True:
            is_calm = await until(self._no_request_is_slow, SLOW_REQUESTS_S)
            if why := await self._obstacle():
                await self._postpone(why, self._obstacle)
            elif why := await self._pause(RESPONSES_S if is_calm else LATE_RESPONSES_S):
                await self._postpone(why, self._unfinished_write, RETRY_S)
            else:
                return

    # While clients are served

    def _no_request_is_slow(self) -> bool:
        since_ms = self._driver.now_ms() - SLOW_REQUEST_MS
        return all(_oldest_request_ms(client) > since_ms for client in self._driver.clients)

    async def _obstacle(self) -> str:
        """Returns why a pause would take too long or do harm; empty if it would not."""
        driver = self._driver
        due = {upstream: upstream.delivered_bytes + size for upstream, size in self._undelivered().items()}

        def slow() -> list[Delivery]:
            return [each for each in self._undelivered() if each.delivered_bytes < due.get(each, 0)]

        if not await until(lambda: not slow(), DELIVERY_S):
            return _slow_to_read(slow()[0])
        if self._now_s() < self._began_s + STUCK_PRODUCES_S:
            since_ms = driver.now_ms() - STUCK_PRODUCE_MS
            for client in driver.clients:
                if client.is_open and _oldest_request_ms(client, only=ApiKey.PRODUCE) < since_ms:
                    return f"{broker_name(client.upstream.node_id)} is slow to acknowledge records"
        return ""

    def _undelivered(self) -> dict[Delivery, int]:
        """Returns how many bytes of producers with `acks=0` wait for each upstream connection, if any do."""
        driver = self._driver
        sizes = {each: each.undelivered_bytes for each in driver.deliveries if each.sent_acks_zero}
        sizes |= {each.upstream: each.undelivered_bytes for each in driver.clients if each.sent_acks_zero}
        return {upstream: size for upstream, size in sizes.items() if size}

    async def _unfinished_write(self) -> str:
        return "a broker is slow to act on a metadata write" if has_pending_writes(self._driver) else ""

    async def _postpone(self, why: str, obstacle: Callable[[], Awaitable[str]], at_least_s: float = 0.0) -> None:
        log.warning("upgrade postponed for up to %g s, the running version keeps serving: %s", self._left_s(), why)
        await asyncio.sleep(min(at_least_s, self._left_s()))
        while why:
            if self._left_s() <= 0:
                raise UpgradeRefused(f"after {POSTPONE_S:g} s, {why}")
            await asyncio.sleep(_POLL_S)
            why = await obstacle()
        if self._check is not None:
            await self._check()
        log.info("the upgrade goes on")

    def _left_s(self) -> int:
        return max(0, math.ceil(self._began_s + POSTPONE_S - self._now_s()))

    # While they wait

    async def _pause(self, responses_s: float) -> str:
        """Ends all connections; returns what that has left unfinished, and then the ports accept again."""
        why = "it was interrupted"
        for listener in self._listeners:
            listener.pause()
        try:
            why = await self._end_connections(responses_s)
        finally:
            for listener in self._listeners if why else ():
                listener.resume()
        return why

    async def _end_connections(self, responses_s: float) -> str:
        driver, paused_s = self._driver, self._now_s()

        def all_are_set_up() -> bool:
            is_new = (client.awaits_first_response() or client.connection.awaits_login for client in driver.clients)
            return not (any(listener.acceptor.pending for listener in self._listeners) or any(is_new))

        def drain_clients() -> bool:
            """Returns whether all clients are drained."""
            for client in driver.clients:
                client.drain("drained")
                # A fetch may wait seconds for records, and is repeated at no cost.
                if client.connection.in_flight and _oldest_request_ms(client) == math.inf:
                    client.close("drained")
            return not any(client.is_delivering or not client.closing() for client in driver.clients)

        def is_delivering() -> bool:
            found: list[ClientHandle | Delivery] = [client for client in driver.clients if client.is_delivering]
            return any(sender.sent_acks_zero for sender in (*found, *driver.deliveries))

        def close_clients() -> bool:
            """Returns whether their records are delivered, and their writes proven."""
            for client in driver.clients:
                client.close("shutdown")
            return not (is_delivering() or has_pending_writes(driver))

        await until(all_are_set_up, NEW_CLIENTS_S)
        await until(drain_clients, paused_s + responses_s - self._now_s())
        await until(close_clients, paused_s + PAUSE_S - self._now_s())
        # A broker need not have closed its side, if its kernel has everything.
        writing = [each.upstream for each in driver.clients if each.sent_acks_zero and not each.closing()]
        for upstream in (*self._undelivered(), *writing):
            return _slow_to_read(upstream)
        return await self._unfinished_write()


def _slow_to_read(upstream: Delivery) -> str:
    return f"{broker_name(upstream.node_id)} is slow to read records with acks=0"


def _oldest_request_ms(client: ClientHandle, only: ApiKey | None = None) -> float:
    """Returns when the oldest request in flight arrived, of ``only`` or else of any API but Fetch; infinite if none."""
    return min(
        (
            each.arrived_ms
            for each in client.connection.track_all_exchanges()
            if (each.request.api_key != ApiKey.FETCH if only is None else each.request.api_key == only)
        ),
        default=math.inf,
    )
