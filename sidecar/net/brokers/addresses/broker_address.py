"""The IP address at which a broker is dialled, and when to leave that address.

A direct client looks its broker's name up for each connection. The sidecar keeps one address for all new connections,
so that one probe speaks for all of them (ARCHITECTURE.md, "Routing"), and looks the name up in the background:

    the name has the kept address           nothing changes
    the lookup fails                        nothing changes
    the name has lost the kept address      the probe connection moves, and the address with it; about once a minute
    the kept address fails a connection     the name is looked up, and that connection gets another address
    the broker is down                      no address is kept, and each attempt looks the name up

A move closes no client connection. `broker_probe` executes the move, and `other_addresses` looks after the clients that
stay behind. This module opens no connection.
"""

import asyncio
import contextlib
import math
import socket
from collections.abc import Coroutine, Sequence, Set
from ipaddress import ip_address
from typing import Any, Final, Protocol, final

from tidegate.config.values import HostPort
from tidegate.sidecar.net.brokers.addresses.lookup_history import LookupHistory
from tidegate.sidecar.net.brokers.addresses.resolver import is_name
from tidegate.sidecar.net.brokers.broker_unavailable import AddressForbidden, BrokerUnavailable
from tidegate.sidecar.net.brokers.connector import Connector

LOOKUP_S_MAX: Final = 20.0
"""The longest time between two lookups."""
LOOKUP_S_MIN: Final = 1.0
"""The shortest time between two lookups while the name has the kept address, however many clients connect."""
LOOKUPS_PER_AGE: Final = 8
"""After a restart or a move, the time between lookups is this part of the probe connection's age. DNS is often stale
after a restart, and after a move it takes several lookups to learn the addresses of a name whose answers rotate."""
MISSING_S: Final = 0.75
"""How long the name has to lack the address before a move. The name is looked up every `MISSING_LOOKUP_S` meanwhile."""
MISSING_LOOKUP_S: Final = 0.25
ROTATING_MISSING_S: Final = 25.0
"""Replaces `MISSING_S` for a name whose answers rotate: the address has been missing before, and has returned."""
ROTATING_LOOKUP_S: Final = 3.0
"""The longest time between lookups while the name's answers rotate, or the address is missing beyond `MISSING_S`."""
MOVE_INTERVAL_S: Final = 60.0
"""The least time between moves. Only a second move may follow after `ROTATING_MISSING_S`, as for a rollback."""
MOVE_WAIT_S: Final = 0.5
"""How long a refused connection waits for the move, which checks the new address. A client may need no such check."""


def is_own(own: Set[tuple[str, int]], host: str, port: int) -> bool:
    """Returns whether an IP address and port lead to one of the addresses that the sidecar itself listens on."""
    return any(
        own_port == port and (own_host == host or (ip_address(own_host).is_unspecified and _is_local(host)))
        for own_host, own_port in own
    )


def _is_local(host: str) -> bool:
    with socket.socket(socket.AF_INET6 if ":" in host else socket.AF_INET, socket.SOCK_DGRAM) as local:
        try:
            local.bind((host, 0))
        except OSError:
            return False
    return True


class Prober(Protocol):
    """The owner of the broker's probe connection."""

    @property
    def probed_address(self) -> HostPort | None:
        """Where the probe connection leads; None while there is none."""

    @property
    def can_leave_clients(self) -> bool:
        """Whether reads could still be proven at the probed address after a move."""

    def start_task(self, coroutine: Coroutine[Any, Any, None]) -> asyncio.Task[None]:
        """Runs a task that ends when the broker is no longer watched."""

    async def move(self, addresses: Sequence[HostPort]) -> bool:
        """Moves the probe connection to one of these addresses if it can; returns whether any has responded."""

    def redial(self, address: HostPort) -> None:
        """Leaves an unanswered attempt to open the probe connection, if the name has another address by now."""

    def review_clients(self) -> None:
        """Looks after the clients that are connected to another address than the probe connection."""


@final
class BrokerAddress:
    """The address of one broker.

    Args:
        own_addresses: where the sidecar listens itself.

    Attributes:
        server: the advertised address.
        kept: where new connections go; None while the broker is down.
        history: the addresses that the broker's name has had.
    """

    def __init__(
        self, server: HostPort, connector: Connector, own_addresses: Set[tuple[str, int]], prober: Prober
    ) -> None:
        self.server = server
        self.kept: HostPort | None = None
        self.history = LookupHistory()
        self._connector = connector
        self._own_addresses = own_addresses
        self._prober = prober
        self._loop = asyncio.get_running_loop()
        self._can_move = is_name((connector.hosts.mapped(server) or server).host)

        # What lookups have shown of the probed address.
        self._seen_s = self._loop.time()
        self._missing_since_s: float | None = None
        self._rotates = False
        self._reconnected_s = -math.inf
        self._was_lost = False

        self._is_lookup_due = asyncio.Event()
        self._next_move_s = -math.inf
        self._moving: asyncio.Task[None] | None = None
        # All connections that fail at about the same time share one lookup, which leaves its result in `_latest`.
        self._searching: asyncio.Task[None] | None = None
        self._latest: list[HostPort] = []

    # The kept address

    def keep(self, address: HostPort) -> None:
        """Sends new connections to an address that has responded."""
        if address != self.kept:
            self._seen_s = self._loop.time()
            self._missing_since_s = None
        self.kept = address
        if self._was_lost:
            self._was_lost = False
            self._reconnected_s = self._loop.time()
            self.check_soon()

    def forget(self) -> None:
        """Lets each new connection look the name up, because the kept address has failed the probes too."""
        self.kept = None

    def connection_lost(self) -> None:
        """Notes that the broker may have restarted, perhaps at another address than its name still has."""
        self._was_lost = True
        self._rotates = False
        self._next_move_s = -math.inf

    async def candidates(self) -> list[HostPort]:
        """Returns the name's addresses, the kept address first; only the kept address if the lookup fails.

        Raises:
            BrokerUnavailable: the name does not resolve, is not allowed, or leads back to the sidecar.
        """
        try:
            return sorted(await self._look_up(), key=lambda address: address != self.kept)
        except BrokerUnavailable as error:
            if self.kept is None or isinstance(error, AddressForbidden):
                raise
            return [self.kept]

    async def _look_up(self) -> list[HostPort]:
        addresses = await self._connector.resolve(self.server)
        if any(is_own(self._own_addresses, at.host, at.port) for at in addresses):
            why = f"it is advertised at {self.server}, a port of this sidecar"
            raise AddressForbidden("connect", f"{why}; correct the broker's advertised.listeners")
        self.history.record(map(str, addresses), self._loop.time())
        return addresses

    # A connection that fails

    async def alternative(self, failed: HostPort) -> HostPort | None:
        """Returns where to try a connection that an address has not accepted; None if no other address is known."""
        if self.kept == failed and self._can_move:
            await asyncio.wait([self.search(failed)])
            others = [address for address in self._latest if address != failed]
            if others and self._is_moving:
                assert self._moving is not None, "a move is running"
                has_ended, _ = await asyncio.wait([self._moving], timeout=MOVE_WAIT_S)
                if has_ended and self.kept == failed:
                    return None
            if others and self.kept == failed:
                return others[0]
        return None if self.kept == failed else self.kept

    def search(self, failed: HostPort) -> asyncio.Task[None]:
        """Looks the name up because an address accepts no connection, and begins a move if the name has another."""
        if self._searching is None or self._searching.done():
            self._searching = self._prober.start_task(self._search(failed))
        return self._searching

    async def _search(self, failed: HostPort) -> None:
        try:
            self._latest = await self._look_up()
        except BrokerUnavailable:
            self._latest = []
        others = [address for address in self._latest if address != failed]
        # A broker that turns connections away at all its addresses must not cause a move for each connection.
        may_move = failed not in self._latest or self._loop.time() >= self._next_move_s
        if not others or self.kept != failed:
            return
        if self._prober.probed_address is None:
            self._prober.redial(others[0])
        elif may_move:
            self._start_move(others)

    # Following the name

    def check_soon(self) -> None:
        """Brings the next lookup forward; nobody waits for the result."""
        self._is_lookup_due.set()

    async def follow_name(self) -> None:
        """Runs until cancelled, unless the broker is advertised at an IP address."""
        while self._can_move:
            await self._pause()
            self._prober.review_clients()
            if (probed := self._prober.probed_address) is None or self._is_moving:
                self._missing_since_s = None
                continue
            try:
                addresses = await self._look_up()
            except BrokerUnavailable:
                self._missing_since_s = None
                continue
            if probed == self._prober.probed_address and self._has_left(probed, addresses):
                self._start_move(addresses)
                assert self._moving is not None, "a move is running"
                await asyncio.wait([self._moving])

    async def _pause(self) -> None:
        now_s = self._loop.time()
        by_age_s = max(LOOKUP_S_MIN, (now_s - self._reconnected_s) / LOOKUPS_PER_AGE)
        if self._missing_since_s is not None:
            is_decisive = not self._rotates and now_s < self._missing_since_s + MISSING_S
            await asyncio.sleep(MISSING_LOOKUP_S if is_decisive else min(ROTATING_LOOKUP_S, by_age_s))
            return
        pause_s = min(ROTATING_LOOKUP_S if self._rotates else LOOKUP_S_MAX, by_age_s)
        await asyncio.sleep(LOOKUP_S_MIN)
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(pause_s - LOOKUP_S_MIN):
                await self._is_lookup_due.wait()
        self._is_lookup_due.clear()

    def _has_left(self, probed: HostPort, addresses: Sequence[HostPort]) -> bool:
        """Records the result of a lookup; returns whether a move is due."""
        now_s = self._loop.time()
        if probed in addresses:
            self._rotates |= self._missing_since_s is not None
            self._seen_s = now_s
            self._missing_since_s = None
            if self.kept not in addresses:
                self.kept = probed
            return False
        if self._missing_since_s is None:
            self._missing_since_s = now_s
        due_s = self._seen_s + ROTATING_MISSING_S if self._rotates else self._missing_since_s + MISSING_S
        return now_s >= max(due_s, self._next_move_s) and self._prober.can_leave_clients

    @property
    def _is_moving(self) -> bool:
        return self._moving is not None and not self._moving.done()

    def _start_move(self, addresses: Sequence[HostPort]) -> None:
        if not self._is_moving:
            self._moving = self._prober.start_task(self._move(addresses))

    async def _move(self, addresses: Sequence[HostPort]) -> None:
        # A move that fails after the response counts too, because it may have cost a login.
        if await self._prober.move(addresses):
            now_s = self._loop.time()
            self._reconnected_s = now_s
            self._next_move_s = max(now_s + ROTATING_MISSING_S, min(self._next_move_s, now_s) + MOVE_INTERVAL_S)
