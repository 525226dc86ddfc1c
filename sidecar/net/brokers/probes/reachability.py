"""Tests whether each broker accepts, refuses or ignores new TCP connections. The sidecar listens on one port for each
broker, and makes that port treat new connections as the broker does. It also listens on a *bootstrap port*, which
clients use as their bootstrap server.

Clients treat a refused connection differently from a connection that is accepted and then closed. For example, franz-go
takes the second case for a mistake in the TLS settings, and fails its records. In this table, a test is one attempt to
open a TCP connection to the broker, and the port is the sidecar's port for that broker:

    a connection to the broker ends or fails    a test runs before the client is disconnected
    the test is refused                         the port refuses, and the test is repeated every `INTERVAL_S`
    the test and the probes get no answer       the port drops packets, and the test is repeated every `INTERVAL_S`
    a probe times out                           a test runs, and the port drops packets meanwhile
    the cluster lists the broker again          a test runs; the port queues, or drops if recent tests got no answer
    a test is accepted                          the port accepts
    the probe connection opens                  a port that refuses or drops accepts again, without a further test

A test sends no request, so neither the rate limit of probes nor the sidecar's login delays the result.
"""

import asyncio
import errno
import itertools
import math
import random
import socket
import time
from collections.abc import Awaitable, Callable, Coroutine, Sequence
from contextlib import suppress
from dataclasses import dataclass
from enum import Enum
from typing import Any, Final

from tidegate.config.values import HostPort
from tidegate.sidecar.core.cluster.events import Address
from tidegate.sidecar.core.cluster.ids import NodeId, is_bootstrap
from tidegate.sidecar.net.brokers.broker_pool import BrokerPool
from tidegate.sidecar.net.brokers.broker_unavailable import BrokerUnavailable
from tidegate.sidecar.net.brokers.discovery.discovery import INTERVAL_S as DISCOVERY_INTERVAL_S

INTERVAL_S: Final = 0.25
CHECK_TIMEOUT_S: Final = 0.5
"""How long the sidecar waits for the result of a TCP test before it disconnects a client whose broker connection has
ended.
"""
ACCEPTED_S: Final = 1.0
"""For this long after a successful TCP test, a closed connection causes no new test. Managed Kafka services limit the
rate of new connections.
"""
UNLISTED_S: Final = 600.0
"""How long the sidecar keeps testing a broker that has disappeared from the cluster's broker list.

After this time, only the periodic discovery notices that the broker is back.
"""
_ATTEMPT_TIMEOUT_S: Final = 2.0
_ATTEMPTS_PER_LOOKUP: Final = 4
_QUICK_REFRESHES: Final = 8
_REFUSALS: Final = frozenset({errno.ECONNREFUSED, errno.EHOSTUNREACH, errno.ENETUNREACH})


class PortState(Enum):
    """How one of the sidecar's ports treats new connections. In the state `QUEUES`, connections wait in the kernel's
    backlog until the state changes.
    """

    ACCEPTS = "accepts"
    QUEUES = "queues"
    DROPS = "drops"
    REFUSES = "refuses"


@dataclass(slots=True)
class _UnlistedBroker:
    """A broker that has disappeared from the cluster's broker list.

    Attributes:
        silent_from_s: the time from which the broker's host is assumed to drop packets. A test that is accepted or
            refused resets it.
    """

    server: HostPort
    silent_from_s: float = math.inf

    def is_silent_at(self, server: HostPort) -> bool:
        return server == self.server and time.monotonic() >= self.silent_from_s

    async def try_address(self, address: HostPort) -> PortState | None:
        self.silent_from_s = min(self.silent_from_s, time.monotonic() + CHECK_TIMEOUT_S)
        state = await _try(address)
        if state is not None:
            self.silent_from_s = math.inf
        return state


class Reachability:
    """Decides the `PortState` of the sidecar's port for each broker, and of the bootstrap port.

    Args:
        bootstrap: returns the bootstrap servers.
        on_change: called when `state` may have changed.
    """

    def __init__(
        self, pool: BrokerPool, bootstrap: Callable[[], Sequence[HostPort]], on_change: Callable[[], None]
    ) -> None:
        self._pool = pool
        self._cluster = pool.cluster
        self._bootstrap = bootstrap
        self._on_change = on_change
        self._servers: dict[NodeId, HostPort] = {}
        # The key None stands for the bootstrap servers, while no broker is known.
        self._states: dict[NodeId | None, PortState] = {None: PortState.QUEUES}
        self._tasks: dict[NodeId | None, asyncio.Task[None]] = {}
        self._faults: dict[NodeId | None, object] = {}
        self._accepted_s: dict[NodeId, float] = {}
        self._unlisted: dict[NodeId, _UnlistedBroker] = {}
        self._waiting: dict[NodeId, list[Callable[[], None]]] = {}
        self._queues_until_attempt = 1
        self._is_closed = False

    def state(self, node_id: NodeId | None) -> PortState:
        """Returns the state that the sidecar's port for a broker should have. Pass None to get the state of the
        bootstrap port.
        """
        listed = self._cluster.members.addresses
        if node_id is None:
            # At a switch of cluster, a node id is unwatched and then watched again. Refusing in between would reset the
            # clients that wait in the port's queue.
            states = {self.state(each) if each in self._servers else PortState.QUEUES for each in listed}
            states = states or {self._states[None]}
            return next(state for state in PortState if state in states)
        if node_id in listed:
            return self._states.get(node_id, PortState.ACCEPTS)
        return PortState.QUEUES if not listed and self._states[None] is PortState.QUEUES else PortState.REFUSES

    def unprobed_broker(self) -> NodeId | None:
        """Picks a random broker that seems to accept TCP connections. This is a fallback for when the sidecar has no
        working connection of its own to any broker.

        A client of the bootstrap port is then forwarded to this broker. Returns None if some broker is known to be up,
        or if no port accepts.
        """
        if self._cluster.live:
            return None
        accepting = [node_id for node_id in self._cluster.members.addresses if self.state(node_id) is PortState.ACCEPTS]
        return random.choice(accepting) if accepting else None

    def inherit_refusing_port(self, node_id: NodeId) -> None:
        """Makes the port for a broker start in the state `PortState.REFUSES`. Called during an upgrade of the sidecar,
        if the old sidecar process was refusing connections on this port.

        The broker is then tested before the port accepts connections again.
        """
        self._states[node_id] = PortState.REFUSES

    def watch(self, address: Address) -> None:
        """Records that a broker has appeared in the cluster's broker list. If the broker was known before, this also
        starts a TCP test.
        """
        node_id = address.node_id
        self._servers[node_id] = HostPort(address.host, address.port)
        if node_id in self._states:
            # Clients are about to learn of the broker, which may have returned since the last test, so the port must
            # not refuse. If the broker's host drops packets, the port must not queue either. The kernel completes the
            # TCP handshake of a queued client, so the client's connect timeout would never fire.
            unlisted = self._unlisted.pop(node_id, None)
            drops_packets = unlisted is not None and unlisted.is_silent_at(self._servers[node_id])
            self._states[node_id] = PortState.DROPS if drops_packets else PortState.QUEUES
            self._start(node_id, self._check(node_id))
        self._on_change()

    def unwatch(self, node_id: NodeId) -> None:
        """Records that a broker has disappeared from the cluster's broker list. The port for the broker then refuses
        connections, and the sidecar keeps testing the broker's address.
        """
        self._faults.pop(node_id, None)
        self._accepted_s.pop(node_id, None)
        unlisted = _UnlistedBroker(self._servers.pop(node_id))
        if self._states.get(node_id) is PortState.DROPS:
            # A broker with stale metadata may list this broker again before any new test has timed out.
            unlisted.silent_from_s = time.monotonic()
        if not is_bootstrap(node_id):
            self._unlisted[node_id] = unlisted
        self._states[node_id] = PortState.REFUSES
        self._start(node_id, self._follow_unlisted(node_id, unlisted))
        asyncio.get_running_loop().call_soon(self._run_callbacks, node_id)
        self._on_change()

    def connection_ended(self, node_id: NodeId, then: Callable[[], None], *, was_open: bool) -> None:
        """Tests a broker after a client's connection to that broker has ended or failed. Calls ``then`` when the state
        of the broker's port is up to date.

        The caller disconnects the client in ``then``, so the client finds the right state when it reconnects. The test
        is skipped if the state is already known.
        """
        is_known = was_open and time.monotonic() < self._accepted_s.get(node_id, -ACCEPTED_S) + ACCEPTED_S
        is_known |= self.state(node_id) in (PortState.DROPS, PortState.REFUSES)
        if is_known or self._is_closed or node_id not in self._servers:
            then()
            return
        self._waiting.setdefault(node_id, []).append(then)
        if not self._has_running_task(node_id):
            self._start(node_id, self._check(node_id))

    def probe_timed_out(self, node_id: NodeId) -> None:
        """Makes the port for a broker ignore new connections, and starts a TCP test. Called when the broker has not
        answered the sidecar's own request in time.

        The same timeout releases the reads that waited for this broker. Their clients connect at once, and a producer
        with `acks=0` would write all its buffered records to a dead connection.
        """
        if node_id in self._servers and self.state(node_id) is PortState.ACCEPTS and not self._is_closed:
            self._set(node_id, PortState.DROPS)
            self._start(node_id, self._check(node_id))

    def probe_opened(self, node_id: NodeId) -> None:
        """Makes the port for a broker accept connections again if it was refusing or ignoring them. Called when the
        sidecar has just connected to the broker.

        It does not wait for the next TCP test, because the broker is about to be reported as up. A port that queues
        connections still waits for its running test.
        """
        if node_id in self._servers and self.state(node_id) in (PortState.DROPS, PortState.REFUSES):
            if node_id in self._tasks:
                self._tasks[node_id].cancel()
            self._set(node_id, PortState.ACCEPTS)

    def review(self) -> None:
        """Starts a TCP test for each broker or bootstrap server to which the sidecar has recently failed to connect.
        Call this regularly.

        Each failure starts only one test.
        """
        for node_id in self._servers:
            fault = self._pool.broker(node_id).fault
            if (
                fault is not None
                and fault.cause in ("connect", "resolve")
                and self._record_if_new_fault(node_id, fault)
            ):
                self._start(node_id, self._check(node_id))
        discovery = self._pool.discovery
        has_failed = not self._cluster.members.addresses and discovery.finished_attempts >= self._queues_until_attempt
        if has_failed and self._record_if_new_fault(None, discovery.fault):
            self._start(None, self._check_bootstrap())

    def close(self) -> None:
        """Cancels all TCP tests, and runs the callbacks that were waiting for their results."""
        self._is_closed = True
        for task in self._tasks.values():
            task.cancel()
        for node_id in list(self._waiting):
            self._run_callbacks(node_id)

    def _has_running_task(self, key: NodeId | None) -> bool:
        return key in self._tasks and not self._tasks[key].done()

    def _record_if_new_fault(self, key: NodeId | None, fault: object) -> bool:
        if self._has_running_task(key) or self._faults.get(key) == fault:
            return False
        self._faults[key] = fault
        return True

    def _start(self, key: NodeId | None, work: Coroutine[Any, Any, None]) -> None:
        if key in self._tasks:
            self._tasks[key].cancel()
        if self._is_closed:
            work.close()
        else:
            self._tasks[key] = asyncio.get_running_loop().create_task(work)

    def _set(self, key: NodeId | None, state: PortState) -> None:
        self._states[key] = state
        self._on_change()
        if key is not None:
            self._run_callbacks(key)

    def _run_callbacks(self, node_id: NodeId) -> None:
        for then in self._waiting.pop(node_id, ()):
            then()

    async def _check(self, node_id: NodeId) -> None:
        state, host = PortState.ACCEPTS, ""
        try:
            async with asyncio.timeout(CHECK_TIMEOUT_S):
                endpoint = await self._pool.endpoint(node_id)
                host = endpoint.host
                state = await _try(HostPort(host, endpoint.port)) or state
                if state is PortState.REFUSES and (other := await self._pool.other_endpoint(node_id, endpoint)):
                    state = await _try(HostPort(other.host, other.port)) or state
        except BrokerUnavailable as error:
            state = PortState.REFUSES if error.cause == "resolve" else state
        except TimeoutError:
            # If the port accepted, a producer with `acks=0` would write its records to a dead connection.
            if state is PortState.ACCEPTS and host and self._cluster.is_silent(node_id):
                state = PortState.DROPS
        if state is not PortState.ACCEPTS:
            self._set(node_id, state)
            address = await self._until_accepted(lambda: [self._servers[node_id]], node_id)
            broker = self._pool.broker(node_id)
            broker.record_accepting_address(address)
            self._faults[node_id] = broker.fault
        else:
            self._accepted_s[node_id] = time.monotonic()
        self._set(node_id, PortState.ACCEPTS)

    def _is_dropping(self, node_id: NodeId | None) -> bool:
        return node_id is not None and self._states[node_id] is PortState.DROPS

    async def _check_bootstrap(self) -> None:
        """Decides whether the bootstrap port accepts, refuses or queues new connections. Called after the sidecar has
        failed to get the list of brokers.

        The port queues connections if a bootstrap server has timed out, and refuses them while all bootstrap servers
        refuse. Otherwise it accepts clients, and the sidecar then disconnects them.
        """
        if self._pool.discovery.has_timed_out:
            self._set(None, PortState.QUEUES)
            return
        if not all(await asyncio.gather(*map(self._is_refusing, self._bootstrap()))):
            self._set(None, PortState.ACCEPTS)
            return
        self._set(None, PortState.REFUSES)
        await self._until_accepted(self._bootstrap)
        discovery = self._pool.discovery
        # Wait for two attempts of discovery, because the running attempt may have been refused already.
        self._queues_until_attempt = discovery.finished_attempts + 2
        del self._faults[None]
        self._set(None, PortState.QUEUES)
        discovery.refresh()

    async def _follow_unlisted(self, node_id: NodeId, unlisted: _UnlistedBroker) -> None:
        """Watches for the return of a broker that has disappeared from the cluster's broker list. It tests the broker's
        address until a TCP connection is accepted, and then requests the broker list repeatedly.

        Only the cluster can confirm that the broker is back, because another broker may have the address by now.
        """
        if is_bootstrap(node_id):
            return
        server = unlisted.server
        with suppress(TimeoutError):
            async with asyncio.timeout(UNLISTED_S):
                await self._until_accepted(lambda: [server], try_address=unlisted.try_address)
                self._unlisted.pop(node_id, None)
                # An accepted connection does not mean that the broker is back: a load balancer accepts connections
                # for a stopped broker, and the kernel does for a suspended one. So discovery keeps running until the
                # cluster lists the broker, when `watch` cancels this task. Clients cannot trigger that discovery,
                # because the sidecar's port for an unlisted broker refuses their connections.
                for number in itertools.count(1):
                    if any(HostPort(at.host, at.port) == server for at in self._cluster.members.addresses.values()):
                        # Another broker has taken the address, and accepts the connections.
                        return
                    self._pool.discovery.refresh()
                    await asyncio.sleep(INTERVAL_S if number < _QUICK_REFRESHES else DISCOVERY_INTERVAL_S)
        self._unlisted.pop(node_id, None)

    async def _until_accepted(
        self,
        servers: Callable[[], Sequence[HostPort]],
        node_id: NodeId | None = None,
        try_address: Callable[[HostPort], Awaitable[PortState | None]] | None = None,
    ) -> HostPort:
        """Repeats TCP tests to the IP addresses of ``servers`` until a connection is accepted, and returns the
        accepting address.

        The tests overlap, so that neither a host that drops packets nor slow DNS lowers their rate.

        Args:
            node_id: the broker that is tested, if it is in the broker list. Its `BrokerAddress` makes the DNS lookups.
            try_address: runs each test, instead of `_try`.
        """
        loop = asyncio.get_running_loop()
        accepted: asyncio.Future[HostPort] = loop.create_future()
        attempts: set[asyncio.Task[None]] = set()
        lookups: dict[HostPort, asyncio.Task[None]] = {}
        listed = None if node_id is None else self._pool.broker(node_id).address
        known: dict[HostPort, list[HostPort]] = {}
        # The addresses from the last lookup are tested only until DNS has answered, because the address of a deleted
        # host name may be given to another broker.
        earlier = [] if listed is None else listed.latest

        async def attempt(address: HostPort) -> None:
            state = await (try_address or _try)(address)
            if state is PortState.REFUSES and self._is_dropping(node_id):
                self._set(node_id, PortState.REFUSES)
                for search in lookups.values():
                    search.cancel()
            elif state is PortState.ACCEPTS and not accepted.done():
                accepted.set_result(address)

        async def look_up(server: HostPort) -> None:
            former = known.get(server, [])
            tried = known.get(server, earlier)
            try:
                if listed is not None and former and self._is_dropping(node_id):
                    kept = await listed.wait_for_other_address(former)
                    known[server] = list(dict.fromkeys([kept, *listed.latest]))
                else:
                    known[server] = await (listed.look_up() if listed else self._pool.connector.resolve(server))
                attempts.update(loop.create_task(attempt(at)) for at in known[server] if at not in tried)
            except BrokerUnavailable as error:
                if error.cause != "timeout":
                    known[server] = former

        try:
            for number in itertools.count():
                attempts = {task for task in attempts if not task.done()}
                for server in servers():
                    attempts.update(loop.create_task(attempt(address)) for address in known.get(server, earlier))
                    if number % _ATTEMPTS_PER_LOOKUP == 0 and (server not in lookups or lookups[server].done()):
                        lookups[server] = loop.create_task(look_up(server))
                await asyncio.wait([accepted], timeout=INTERVAL_S)
                if accepted.done():
                    break
        finally:
            for task in (*attempts, *lookups.values()):
                task.cancel()
        return accepted.result()

    async def _is_refusing(self, server: HostPort) -> bool:
        try:
            addresses = await self._pool.connector.resolve(server)
        except BrokerUnavailable:
            return True
        return all(state is PortState.REFUSES for state in await asyncio.gather(*map(_try, addresses)))


async def _try(address: HostPort) -> PortState | None:
    """Opens and closes a TCP connection, and returns `PortState.ACCEPTS` or `PortState.REFUSES`. Returns None after a
    timeout, or after an error on the local machine.
    """
    try:
        with socket.socket(socket.AF_INET6 if ":" in address.host else socket.AF_INET) as connection:
            connection.setblocking(False)
            async with asyncio.timeout(_ATTEMPT_TIMEOUT_S):
                await asyncio.get_running_loop().sock_connect(connection, (address.host, address.port))
            # If the kernel picks the destination port as the source port, the socket connects to itself.
            return PortState.REFUSES if connection.getsockname() == connection.getpeername() else PortState.ACCEPTS
    except OSError as error:
        return PortState.REFUSES if error.errno in _REFUSALS else None
