"""Chooses the IP address for new connections to a broker, and decides when to switch to another address. The sidecar
monitors the broker at that address, through a permanent connection called the probe connection.

A direct client looks up its broker's name for each connection. The sidecar keeps one address for all new connections,
so that the result of one probe is valid for all of them (ARCHITECTURE.md, "Routing"). It looks the name up in the
background:

    DNS returns the kept address              nothing changes
    the lookup fails                          nothing changes
    DNS no longer returns the kept address    the probe connection moves to a new address, which is then kept;
                                              normally at most about once a minute
    an address refuses a connection           the name is looked up, and that connection tries an `alternative`
    an address does not answer                meanwhile `wait_for_other_address` keeps looking the name up
    the probe connection cannot be opened     no address is kept, and each attempt looks the name up

A move closes no client connection. `broker_probe` executes the move, and `other_addresses` handles the clients that
stay at the former address. `lookup_schedule` decides the timing. This module opens no connection.
"""

import asyncio
import contextlib
import math
from collections.abc import Coroutine, Sequence, Set
from typing import Any, Final, Protocol, final

from tidegate.config.values import HostPort
from tidegate.sidecar.net.brokers.addresses.lookup_history import LookupHistory
from tidegate.sidecar.net.brokers.addresses.lookup_schedule import QUICK_LOOKUP_S, LookupSchedule
from tidegate.sidecar.net.brokers.addresses.own_addresses import is_own
from tidegate.sidecar.net.brokers.addresses.resolver import is_name
from tidegate.sidecar.net.brokers.broker_unavailable import AddressForbidden, BrokerUnavailable
from tidegate.sidecar.net.brokers.connector import Connector

ADDRESS_CHECK_S: Final = 0.5
"""If a connection attempt gets no answer for this long, the sidecar starts to query DNS for another address of the
broker.

Faster attempts cause no extra lookups.
"""
STALE_DNS_S: Final = 60.0
"""For this long after reconnecting to a broker, DNS may still return IP addresses from before the broker's restart."""
MOVE_WAIT_S: Final = 0.5
"""After a refused connection, the longest time to wait while the sidecar checks the broker's new IP address.

The wait is limited because a client may be able to use the new address without that check.
"""


class Prober(Protocol):
    """The methods of `BrokerProbe` that `BrokerAddress` needs. `BrokerProbe` owns the probe connection."""

    @property
    def probed_address(self) -> HostPort | None:
        """The IP address and port of the probe connection, or None while no probe connection is open."""

    @property
    def can_probe_another_address(self) -> bool:
        """Whether the sidecar is below its limit on the number of IP addresses that it monitors for this broker. A
        switch adds one address, because the old address is still monitored.
        """

    def start_task(self, coroutine: Coroutine[Any, Any, None]) -> asyncio.Task[None]:
        """Starts a background task that is cancelled when the broker is no longer monitored."""

    async def move(self, addresses: Sequence[HostPort]) -> bool:
        """Tries to replace the probe connection with a connection to one of ``addresses``. Returns whether any address
        has responded.
        """

    def review_clients(self) -> None:
        """Makes sure that the sidecar monitors every IP address of the broker that clients are still connected to,
        including former addresses.
        """


@final
class BrokerAddress:
    """Keeps the IP address for new connections to one broker up to date with DNS.

    Args:
        own_addresses: the IP addresses and ports on which the sidecar listens.

    Attributes:
        server: the broker's advertised host and port.
        kept: the IP address and port for new connections. It is None at first and after `forget`, until an address
            is chosen. A probe that times out does not clear it.
        latest: the result of the latest successful DNS lookup.
        history: the addresses that DNS has returned for the broker so far.
        was_tried: set once the first attempt to open the probe connection has chosen an address, or has failed.
    """

    def __init__(
        self,
        server: HostPort,
        connector: Connector,
        own_addresses: Set[tuple[str, int]],
        prober: Prober,
        history: LookupHistory,
    ) -> None:
        self.server = server
        self.kept: HostPort | None = None
        self.latest: list[HostPort] = []
        self.history = history
        self.was_tried = asyncio.Event()
        self._connector = connector
        self._own_addresses = own_addresses
        self._prober = prober
        self._loop = asyncio.get_running_loop()
        self._can_move = is_name((connector.hosts.mapped(server) or server).host)
        self._schedule = LookupSchedule()
        # When the probe connection last opened. A move to another address does not count.
        self._connected_s = -math.inf
        self._changed = asyncio.Event()
        self._is_lookup_due = asyncio.Event()
        self._moving: asyncio.Task[None] | None = None
        self._searching: asyncio.Task[None] | None = None

    # The kept address

    def keep(self, address: HostPort) -> None:
        """Makes ``address`` the address for new connections to the broker."""
        if address != self.kept:
            self.kept = address
            self._schedule.address_changed(self._loop.time())
            self._changed.set()
            self._changed.clear()

    def forget(self) -> None:
        """Clears the chosen IP address, so that each new connection starts with a DNS lookup.

        Called when the probe connection cannot be opened, unless only the login has failed. It is also called when the
        broker's name leads to the right broker again, after it had led to another broker.
        """
        self.kept = None

    def connected(self, address: HostPort) -> None:
        """Records that the probe connection has been opened or reopened at ``address``.

        This is not called when a working probe connection moves to a new address.
        """
        self._connected_s = self._loop.time()
        self.keep(address)
        if not self.latest:
            # The probe connection came from discovery, which has made the DNS lookup.
            self.latest = [address]
            self.history.record([str(address)], self._connected_s)
        if self.history.responded_s > -math.inf:
            self._schedule.reconnected(self._connected_s)
            self.check_soon()
        self.responded()

    def responded(self) -> None:
        """Records the current time as the time of the broker's last response."""
        self.history.responded_s = self._loop.time()

    @property
    def may_be_stale(self) -> bool:
        """Whether DNS results for the broker might be out of date, because the broker might have just restarted with a
        new IP address.

        This is true for `STALE_DNS_S` after the probe connection has been opened or reopened. A former address of the
        broker might belong to another broker by now.
        """
        return self._loop.time() < self._connected_s + STALE_DNS_S

    async def candidates(self) -> list[HostPort]:
        """Looks up the broker's host name in DNS, and returns its IP addresses. If they include the address that is
        chosen for new connections (`kept`), that address comes first.

        If the lookup fails, the result contains only `kept`.

        Raises:
            BrokerUnavailable: the name does not resolve and `kept` is None, or the name is not allowed, or it leads
                back to the sidecar.
        """
        try:
            return sorted(await self.look_up(), key=lambda address: address != self.kept)
        except BrokerUnavailable as error:
            if self.kept is None or isinstance(error, AddressForbidden):
                raise
            return [self.kept]

    async def look_up(self) -> list[HostPort]:
        """Looks up the broker's host name in DNS, and records and returns the IP addresses.

        If no probe connection is open and the result lacks `kept`, the first address of the result replaces `kept`.

        Raises:
            BrokerUnavailable: the name does not resolve, is not allowed, or leads back to the sidecar.
        """
        addresses = await self._connector.resolve(self.server)
        if any(is_own(self._own_addresses, at.host, at.port) for at in addresses):
            why = f"it is advertised at {self.server}, a port of this sidecar"
            raise AddressForbidden("connect", f"{why}; correct the broker's advertised.listeners")
        self.latest = addresses
        self.history.record(map(str, addresses), self._loop.time())
        if self._prober.probed_address is None and self.kept not in (None, *addresses):
            self.keep(addresses[0])
        return addresses

    # A connection that fails

    async def alternative(self, failed: HostPort) -> HostPort | None:
        """Returns another IP address of the broker after a connection to ``failed`` has failed, or None if no other is
        known.
        """
        if self.kept == failed and self._can_move:
            await asyncio.wait([self._start_search(failed)])
            others = [address for address in self.latest if address != failed]
            if others and self._is_moving:
                assert self._moving is not None, "a move is running"
                has_ended, _ = await asyncio.wait([self._moving], timeout=MOVE_WAIT_S)
                if has_ended and self.kept == failed:
                    return None
            if others and self.kept == failed:
                return others[0]
        return None if self.kept == failed else self.kept

    async def wait_for_other_address(self, dialled: Sequence[HostPort]) -> HostPort:
        """Waits for an IP address of the broker that is not in ``dialled``, and returns it. Queries DNS repeatedly
        meanwhile.

        The returned address is the one that has been chosen for new connections. ``dialled`` lists the addresses that
        do not answer.
        """
        while self.kept is None or self.kept in dialled:
            if self._can_move and self._schedule.claim_search_lookup(self._loop.time()):
                self._start_search(self.kept or dialled[0])
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(QUICK_LOOKUP_S):
                    await self._changed.wait()
        return self.kept

    def _start_search(self, failed: HostPort) -> asyncio.Task[None]:
        if self._searching is None or self._searching.done():
            self._searching = self._prober.start_task(self._search(failed))
        return self._searching

    async def _search(self, failed: HostPort) -> None:
        """Looks up the broker's host name in DNS, and tries to switch to an IP address other than ``failed``. Called
        after a connection to ``failed`` has failed.
        """
        known = self.latest
        try:
            addresses = await self.look_up()
        except BrokerUnavailable:
            return
        others = [address for address in addresses if address != failed]
        if not others or self.kept not in (None, failed):
            return
        # If a broker refuses connections at all its addresses, each refusal must not cause another switch.
        has_left = failed not in addresses
        if self._prober.probed_address is None:
            if untried := [address for address in others if has_left or address not in known]:
                self.keep(untried[0])
        elif has_left or self._schedule.may_move(self._loop.time()):
            self._start_move(others)

    # Periodic DNS lookups

    def check_soon(self) -> None:
        """Makes the next periodic DNS lookup happen earlier. Does not wait for the lookup."""
        self._is_lookup_due.set()

    def record_new_client(self) -> None:
        """Makes the next DNS lookup happen earlier, because a new client has connected. Without the sidecar, that
        client would have looked up the broker itself.

        `LookupSchedule` limits how often this happens.
        """
        if self._schedule.claim_client_lookup(self._loop.time()):
            self.check_soon()

    async def follow_name(self) -> None:
        """Looks up the broker's host name in DNS periodically. If the IP address of the probe connection disappears
        from the results, the probe connection is moved to another address.

        Runs until cancelled. Returns immediately if the broker has an IP address instead of a host name.
        """
        while self._can_move:
            await self._pause()
            self._prober.review_clients()
            if (probed := self._prober.probed_address) is None or self._is_moving:
                self._schedule.lookup_missed()
                continue
            try:
                addresses = await self.look_up()
            except BrokerUnavailable:
                self._schedule.lookup_missed()
                continue
            if probed != self._prober.probed_address:
                continue
            self._schedule.looked_up(self._loop.time(), has_probed_address=probed in addresses)
            if probed in addresses and self.kept not in addresses:
                self.keep(probed)
            elif self._schedule.is_move_due(self._loop.time()) and self._prober.can_probe_another_address:
                await asyncio.wait([self._start_move(addresses)])

    async def _pause(self) -> None:
        shortest_s, longest_s = self._schedule.pause_s(self._loop.time())
        await asyncio.sleep(shortest_s)
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(longest_s - shortest_s):
                await self._is_lookup_due.wait()
        self._is_lookup_due.clear()

    @property
    def _is_moving(self) -> bool:
        return self._moving is not None and not self._moving.done()

    def _start_move(self, addresses: Sequence[HostPort]) -> asyncio.Task[None]:
        if self._moving is None or self._moving.done():
            self._moving = self._prober.start_task(self._move(addresses))
        return self._moving

    async def _move(self, addresses: Sequence[HostPort]) -> None:
        # If an address has responded, even a failed move delays the next move, because it may have cost a login.
        if await self._prober.move(addresses):
            self._schedule.moved(self._loop.time())
