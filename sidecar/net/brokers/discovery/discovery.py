"""Requests the cluster's list of brokers every few seconds, or about once a minute while the sidecar is idle.

It sends DescribeCluster, which needs no privilege, and prefers a connection that is already open. If a thousand
sidecars connected and logged in each time, they would keep the brokers busy, especially while a broker is down. The
addresses come from Metadata, and are cached (`address_book`). Metadata is requested again when the list has changed,
when the sidecar cannot use a broker, or when a response to a client has a new address for a broker.

Only a bootstrap server is trusted for the cluster id. An advertised address may lead to another cluster, for example to
a local Kafka when the real cluster is behind a tunnel. If the cluster was formatted again, the sidecar switches to it
as soon as a bootstrap server reports the new id. While the old cluster still responds, `bootstrap_watch` decides when
to switch.

A sidecar that cannot log in still serves the clients that can. It then treats the bootstrap servers as temporary
brokers, called stand-ins, and learns the real brokers from the responses to its clients.
"""

import asyncio
import contextlib
import itertools
import logging
from collections.abc import Sequence
from dataclasses import dataclass, replace
from typing import Final

from tidegate.config.values import HostPort
from tidegate.runtime.unpatched import random
from tidegate.sidecar.core.cluster.actions import ListBrokers
from tidegate.sidecar.core.cluster.events import Address, BrokersListed, BrokersSeen, ClusterDescribed
from tidegate.sidecar.core.cluster.ids import NodeId, Offset, is_bootstrap
from tidegate.sidecar.net.backoff import LOGIN_BACKOFF_FACTOR, LOGIN_BACKOFF_S_MAX, Backoff
from tidegate.sidecar.net.brokers.broker_connection import BrokerConnection
from tidegate.sidecar.net.brokers.broker_unavailable import BrokerUnavailable, NotLoggedIn, in_time
from tidegate.sidecar.net.brokers.discovery.description import advertised, ids_differ
from tidegate.sidecar.net.brokers.idle_pause import IdlePause
from tidegate.sidecar.net.brokers.probes.broker_monitor import BrokerMonitor
from tidegate.sidecar.net.brokers.staggered import first_success

log = logging.getLogger("tidegate.discovery")

INTERVAL_S: Final = 5.0
RETRY_S: Final = 0.5
IDLE_FACTOR: Final = 24
"""While the sidecar is idle, it adds a random delay between two requests for the broker list. The delay is at most this
many times the normal interval.
"""
NEXT_SERVER_S: Final = 1.0
_FIRST_STAND_IN: Final = -2
"""The node id that the first bootstrap server gets when the sidecar treats it as a temporary broker.

Further servers get lower ids. Kafka uses -1 for "no node".
"""
_LOG_SUBJECT: Final = "discovery"
_LASTING_CAUSES: Final = frozenset({"http", "login", "tls_alert", "tls_hello", "versions"})


class ClusterUnreachable(ConnectionError):
    """Raised when no server has returned the list of brokers. The message then has one line for each server that was
    tried.

    The command `wait` also raises this error if the brokers respond, but the head of the metadata log is not found in
    time.

    Attributes:
        is_lasting: waiting does not help, because every server has refused the login, requires TLS, supports no usable
            API version, or is not a broker's port.
    """

    def __init__(self, message: str, *, is_lasting: bool = False) -> None:
        super().__init__(message)
        self.is_lasting = is_lasting


@dataclass(frozen=True, slots=True)
class Listing:
    """The list of brokers that one server has returned.

    Attributes:
        position: a metadata offset that the server had reached before it responded; -1 if unknown.
        connection: the connection that was opened for this request; None if an existing connection was used.
    """

    cluster: ClusterDescribed
    server: HostPort
    position: Offset
    connection: BrokerConnection | None = None

    def close(self) -> None:
        """Closes the connection that was opened to request this list, if there is one."""
        if self.connection is not None:
            self.connection.close()


class Discovery:
    """Keeps the list of brokers in a `BrokerMonitor` up to date.

    Args:
        timeout_ms: how long to wait for a response.

    Attributes:
        fault: why the last attempt of `run` failed, or why a login is being retried; None after a success of `run`.
        has_timed_out: the last attempt failed, and one of its servers did not respond in time.
        described: set once the sidecar knows brokers to which it can forward clients.
        finished_attempts: the number of attempts that `run` has finished.
    """

    def __init__(self, monitor: BrokerMonitor, bootstrap: Sequence[HostPort], timeout_ms: int) -> None:
        self.fault: str | None = "no server has responded yet"
        self.has_timed_out = False
        self.described = asyncio.Event()
        self.finished_attempts = 0
        self.idle_pause = IdlePause(monitor.probes)
        self._monitor = monitor
        self._cluster = monitor.cluster
        self._timeout_ms = timeout_ms
        self._bootstrap = list(bootstrap)
        self._bootstrap_comes_first = False
        self._inherited: list[HostPort] = []
        self._inherited_cluster_id: str | None = None
        self._refresh_requested = asyncio.Event()
        self._refusing: set[HostPort] = set()
        self._backoff = Backoff(LOGIN_BACKOFF_FACTOR)

    @property
    def is_login_refused(self) -> bool:
        """Whether any server rejected the sidecar's login during the last attempt to get the list of brokers."""
        return bool(self._refusing)

    async def run(self) -> None:
        """Requests the list of brokers periodically, until cancelled."""
        while True:
            self._refresh_requested.clear()
            delay_s = await self._discover_once()
            self.finished_attempts += 1
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(delay_s):
                    await self._refresh_requested.wait()
            if self.fault is None and not self._refresh_requested.is_set():
                await self.idle_pause.take(delay_s * IDLE_FACTOR * random.random())

    def refresh(self) -> None:
        """Makes `run` request the list of brokers now, without waiting for the end of its interval."""
        self._refresh_requested.set()
        self.idle_pause.end()

    def use(self, bootstrap: Sequence[HostPort]) -> None:
        """Replaces the list of bootstrap servers. If the list has changed, the next request goes to the new servers
        first, because they might belong to another cluster.

        The known brokers are asked only after the new servers.
        """
        if list(bootstrap) != self._bootstrap:
            self._bootstrap, self._bootstrap_comes_first, self._inherited = list(bootstrap), True, []
            self.refresh()

    def also_ask(self, brokers: Sequence[HostPort], cluster_id: str | None = None) -> None:
        """Sets additional brokers from which to request the list of brokers at startup.

        They are tried right after the first bootstrap server, and only until some server has returned the list. After
        an upgrade, these are the brokers that were up a moment ago. The clients that wait for the upgrade then lose
        time to at most one hanging server.

        Args:
            cluster_id: the cluster that the brokers must belong to, if it is known.
        """
        self._inherited = list(brokers)
        self._inherited_cluster_id = cluster_id

    async def list_brokers(self) -> Listing:
        """Requests the list of brokers once, reports it to the `BrokerMonitor`, and returns it.

        The brokers that are up are normally asked before the bootstrap servers. The broker with the highest metadata
        offset comes first, to avoid a stale list. If the login is rejected, the servers that have rejected it take
        turns for the retries that `LoginAttempts.take_retry` grants.

        Raises:
            ClusterUnreachable: no server has returned the list.
        """
        try:
            return await self._ask_all()
        except ClusterUnreachable as error:
            access = self._monitor.connector.access
            attempts = None if access.login is None else access.current().attempts
            for server in itertools.cycle([server for server in self._bootstrap if server in self._refusing]):
                if attempts is None or (delay_s := attempts.take_retry()) is None:
                    break
                # The caller's timeout may expire during the retries, and its message must then name the rejection.
                self.fault = "; ".join(str(error).splitlines())
                await asyncio.sleep(delay_s)
                with contextlib.suppress(BrokerUnavailable):
                    listing = await self._ask_server(server)
                    self._refusing.clear()
                    return self._report(listing)
            raise

    async def _ask_all(self) -> Listing:
        cluster = self._cluster
        live = [
            cluster.members.addresses[n] for n in cluster.live_by_position if n not in cluster.obstacles.refused_logins
        ]
        known = {HostPort(at.host, at.port): at.node_id for at in live}
        faults: dict[HostPort, BrokerUnavailable] = {}
        others = list(dict.fromkeys([*self._bootstrap[:1], *self._inherited, *self._bootstrap]))
        # Known brokers get the full timeout, because they may be slow.
        # A request to a broker that hangs fails sooner, when the core marks that broker as down.
        groups = [(list(known), self._timeout_ms / 1000), (others, NEXT_SERVER_S)]
        self._refusing.clear()
        cluster_id = cluster.members.cluster_id
        if self._monitor.faults():
            cluster.members.address_book.expire()

        async def ask(server: HostPort) -> Listing:
            if server in known and known[server] in cluster.logged_in:
                return await self._ask_broker(server, known[server])
            return await self._ask_server(server)

        for servers, delay_s in reversed(groups) if self._bootstrap_comes_first else groups:
            listing, failures = await first_success(servers, ask, delay_s=delay_s)
            if listing is not None and cluster.members.cluster_id not in (cluster_id, listing.cluster.cluster_id):
                # The sidecar has switched to another cluster meanwhile, and this list would undo the switch.
                listing.close()
                return await self._ask_all()
            if listing is not None:
                return self._report(listing)
            faults |= {server: failures[server] for server in servers}
        self.has_timed_out = any(error.cause == "timeout" for error in faults.values())
        raise ClusterUnreachable(
            "\n".join(f"{server}: {error}" for server, error in faults.items()),
            is_lasting=all(error.cause in _LASTING_CAUSES for error in faults.values()),
        )

    def _report(self, listing: Listing) -> Listing:
        self._bootstrap_comes_first &= listing.server not in self._bootstrap
        self._inherited = []
        self.has_timed_out = False
        described = replace(listing.cluster, position=listing.position)
        self._monitor.described(described, listing.server, listing.connection)
        return listing

    async def follow(self, server: HostPort, address: HostPort, cluster_id: str | None) -> None:
        """Switches the sidecar to the cluster ``cluster_id``. First asks the bootstrap server ``server``, at the IP
        address ``address``, and does nothing if that server reports a different cluster id.

        Raises:
            BrokerUnavailable: the server does not describe its cluster.
        """
        connection = await self._monitor.connector.connect(server, [address])
        with contextlib.closing(connection):
            found = await self._describe(server, connection)
        if found.cluster_id == cluster_id:
            self._monitor.described(found, server, None)

    async def list_through(self, order: ListBrokers) -> None:
        """Requests the list of brokers from the broker ``order.via``, and reports the result to the core as a
        `BrokersListed` event.
        """
        found = None
        with contextlib.suppress(BrokerUnavailable):
            connection = self._monitor.broker(order.via).probe_connection
            address = self._cluster.members.addresses[order.via]
            found = await self._describe(HostPort(address.host, address.port), connection)
        self._monitor.owner.handle(BrokersListed(order.via, order.sent, found))

    async def _discover_once(self) -> float:
        """Makes one attempt to get the list of brokers, and returns the delay before the next attempt, in seconds."""
        try:
            found = (await self.list_brokers()).cluster
        except ClusterUnreachable as error:
            # Sorted, so that the rate limiter for log messages recognises a repeated text.
            self.fault = "; ".join(sorted(str(error).splitlines()))
            if not self._refusing:
                self._log_fault()
                return RETRY_S
            self._use_stand_ins()
            return self._backoff.failed(self, LOGIN_BACKOFF_S_MAX)
        if self.fault is not None:
            self._log_success(found)
        self.fault = None
        self.described.set()
        self._backoff.succeeded(self)
        brokers = self._cluster.view.brokers
        return INTERVAL_S if all(b.up and not is_bootstrap(n) for n, b in brokers.items()) else RETRY_S

    def _use_stand_ins(self) -> None:
        """Treats the bootstrap servers as temporary brokers if they have rejected the sidecar's login. Clients that log
        in with their own credentials can then still reach the cluster through the sidecar.

        Does nothing if some broker is up.
        """
        if not self._cluster.live:
            stand_ins = tuple(
                Address(NodeId(_FIRST_STAND_IN - index), server.host, server.port)
                for index, server in enumerate(self._bootstrap)
                if server in self._refusing
            )
            self._bootstrap_comes_first = True
            self._monitor.owner.handle(BrokersSeen(stand_ins))
            self.described.set()

    async def _ask_broker(self, server: HostPort, node_id: NodeId) -> Listing:
        position = self._cluster.view.brokers[node_id].visible
        return Listing(await self._describe(server, self._monitor.broker(node_id).probe_connection), server, position)

    async def _ask_server(self, server: HostPort) -> Listing:
        try:
            connection = await self._monitor.connector.connect(server)
        except NotLoggedIn:
            self._refusing.add(server)
            raise
        try:
            found = await self._describe(server, connection)
        except BaseException as error:
            connection.close()
            if isinstance(error, BrokerUnavailable) and error.cause in ("login", "closed"):
                self._refusing.add(server)
            raise
        return Listing(found, server, connection.position, connection)

    async def _describe(self, server: HostPort, connection: BrokerConnection) -> ClusterDescribed:
        members = self._cluster.members

        def check(cluster_id: str | None) -> None:
            expected = members.cluster_id or self._inherited_cluster_id
            if server not in self._bootstrap and ids_differ(cluster_id, expected):
                connection.close()
                raise self._monitor.connector.other_cluster(server, cluster_id, expected)

        async with in_time(self._timeout_ms, "the cluster was not described in time"):
            return await advertised(connection, members.address_book, check)

    def _log_fault(self) -> None:
        if (throttle := self._monitor.owner.log_throttle) is not None:
            throttle.log(log, logging.WARNING, f"cannot describe the cluster: {self.fault}", subject=_LOG_SUBJECT)

    def _log_success(self, found: ClusterDescribed) -> None:
        if (throttle := self._monitor.owner.log_throttle) is not None:
            text = f"cluster {found.cluster_id} has {len(found.brokers)} brokers"
            throttle.log_change(log, logging.INFO, text, text, _LOG_SUBJECT)
