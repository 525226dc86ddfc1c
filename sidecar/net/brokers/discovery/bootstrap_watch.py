"""Switches the sidecar to a new cluster when the bootstrap servers point there, even though the old cluster is still
running. To detect this, the sidecar runs *checks*. A check looks up the bootstrap servers in DNS, and sends a request
for the cluster id to each new IP address.

A direct client stays with its cluster while it runs, and finds the new cluster when it restarts. `discovery` asks the
brokers that it knows, so by itself it would stay with the old cluster as long as any old broker responds.

    a bootstrap name has a new IP address    that address is asked for the cluster id
    a client arrives at the bootstrap port   each load balancer is asked, if `load_balancers` says that this is due
    SIGHUP                                   every server is asked, because a known address may lead elsewhere by now
    the cluster id differs                   all addresses are asked, and the operator is warned
    all responses have the same new id       the sidecar switches at SIGHUP, or once no client is connected

A client that did not close its connection itself is still running, and will reconnect to the port of an old broker. So
for `RETURN_S` after such a close, having no clients is not enough. The sidecar then switches only when a client
connects to the bootstrap port, because that client would also look up the name without the sidecar.

The names are looked up every `LOOKUP_S`, and also when a client connects to the bootstrap port while no other client is
connected. A lookup costs the brokers nothing. Asking for the cluster id costs a connection and a login, and some names
have a new address in every DNS result. So the periodic checks ask for the cluster id less and less often.
"""

import asyncio
import contextlib
import logging
from collections import deque
from collections.abc import Callable, Mapping, Sequence
from enum import IntEnum
from math import inf
from typing import Final, NamedTuple

from tidegate.config.values import HostPort
from tidegate.sidecar.net.brokers.addresses import lookup_schedule
from tidegate.sidecar.net.brokers.addresses.resolver import is_name
from tidegate.sidecar.net.brokers.broker_unavailable import BrokerUnavailable, OwnBootstrapServer, in_time
from tidegate.sidecar.net.brokers.discovery.description import describe, ids_differ
from tidegate.sidecar.net.brokers.discovery.discovery import Discovery
from tidegate.sidecar.net.brokers.discovery.load_balancers import LoadBalancers
from tidegate.sidecar.net.brokers.probes.broker_monitor import BrokerMonitor

log = logging.getLogger("tidegate.discovery")

LOOKUP_S: Final = 30.0
CLIENT_LOOKUP_S: Final = 1.0
"""The minimum time between two checks that are triggered by new clients."""
RETURN_S: Final = 600.0
"""How long the sidecar expects a client to reconnect after the client has lost its connection.

This is twice the usual interval at which clients refresh their metadata.
"""
PAUSE_S_MIN: Final = 60.0
PAUSE_S_MAX: Final = 900.0
PAUSE_FACTOR: Final = 4
"""Each time a periodic check asks for the cluster id, the delay before it may ask again is multiplied by this
factor.
"""
STRAGGLER_S: Final = 2.0
"""How long a check waits for the remaining bootstrap servers after the first server has responded."""
LOOKUP_HOLD_S: Final = 0.1
"""The longest time that a new client waits for the DNS lookup, if no other client is connected.

If the lookup takes longer, the client reaches the old cluster first and is moved to the new cluster afterwards. If an
earlier check has already found the new cluster at all responding servers, the client waits for up to `HOLD_S` instead.
"""
CONNECT_HOLD_S: Final = 0.5
"""The longest time that a new client waits for a load balancer to accept the sidecar's TCP connection."""
HOLD_S: Final = 3.0
"""The longest time that new clients wait while the sidecar asks a new IP address or a load balancer for its cluster id,
or switches to a new cluster.
"""
ADDRESSES_MAX: Final = 8
"""The maximum number of IP addresses per bootstrap server that one check asks for the cluster id."""
REMEMBERED_MAX: Final = 1000
_POLL_S: Final = 0.005
_DOWN_CAUSES: Final = frozenset({"connect", "timeout"})

_Addresses = Mapping[HostPort, Sequence[HostPort]]
"""Maps each bootstrap server to its IP addresses."""


class _Occasion(IntEnum):
    """The reason for a check. If several reasons are pending, the highest value wins."""

    TIMER = 0
    FURTHER_CLIENT = 1
    LAST_CLIENT = 2
    FIRST_CLIENT = 3
    SIGNAL = 4


class _Answer(NamedTuple):
    server: HostPort
    address: HostPort
    cluster_id: str | None


class BootstrapWatch:
    """Compares the cluster behind the bootstrap servers with the cluster that the sidecar serves.

    Args:
        is_in_use: returns whether anything depends on the present cluster, such as a connected client.
    """

    def __init__(self, monitor: BrokerMonitor, discovery: Discovery, is_in_use: Callable[[], bool]) -> None:
        self._monitor = monitor
        self._connector = monitor.connector
        self._members = monitor.cluster.members
        self._discovery = discovery
        self._is_in_use = is_in_use
        self._balancers = LoadBalancers(monitor)
        self._loop = asyncio.get_running_loop()

        # The results of the checks since the sidecar began to serve the cluster `_cluster_id`. `_seen` maps a server
        # and an IP address to the cluster id found there. `_switched` maps a server to its cluster id if that id
        # differs. `_is_unanimous` means that all responding servers have reported the same new cluster.
        self._cluster_id: str | None = None
        self._seen: dict[tuple[HostPort, HostPort], str | None] = {}
        self._switched: dict[HostPort, str | None] = {}
        self._is_unanimous = False
        # The addresses that did not respond when asked for the cluster id. A client waits for these addresses only if
        # DNS returns no address whose cluster is known.
        self._silent: deque[HostPort] = deque(maxlen=REMEMBERED_MAX)

        # The next check.
        self._occasion = _Occasion.TIMER
        self._requested = asyncio.Event()
        self._asks_balancers = False
        self._next_client_lookup_s = inf
        self._next_question_s = -inf
        self._pause_s = PAUSE_S_MIN
        self._holds_until_s = -inf
        self._first_client_s = -inf
        self._may_return_until_s = -inf

    @property
    def warning(self) -> str | None:
        """A warning for the operator if a bootstrap server points to another cluster, and None otherwise."""
        if not self._switched or self._cluster_id != self._members.cluster_id:
            return None
        server, cluster_id = next(iter(self._switched.items()))
        text = f"bootstrap server {server} now leads to cluster {cluster_id!r}, but clients stay with cluster "
        if self._is_unanimous:
            return f"{text}{self._cluster_id!r} until SIGHUP, or until no client is connected"
        return f"{text}{self._cluster_id!r} until all bootstrap servers that respond lead to the new cluster"

    def hold_new_client(self) -> bool:
        """Returns whether a client that has just connected to the sidecar's bootstrap port must wait for a check. The
        wait keeps the client from reaching the old cluster.

        This call can also start the check. A client waits only for a check that began while no client was connected.
        """
        now_s, is_in_use = self._loop.time(), self._is_in_use()
        asks_balancers = self._balancers.is_due(has_clients=is_in_use)
        if asks_balancers:
            self._balancers.record_request()
            self._asks_balancers = True
            self._request(_Occasion.FURTHER_CLIENT)
        looks_up = now_s >= self._next_client_lookup_s and not is_in_use and (self._switched or self._has_names)
        if looks_up or (asks_balancers and not is_in_use):
            self._next_client_lookup_s = inf
            self._first_client_s = now_s
            if self._is_unanimous:
                self._hold(HOLD_S)
            else:
                self._hold(CONNECT_HOLD_S if self._awaits_balancers else LOOKUP_HOLD_S)
            self._request(_Occasion.FIRST_CLIENT)
        return now_s < self._holds_until_s

    def signalled(self) -> None:
        """Starts a check because the operator has sent SIGHUP. This check is allowed to switch to the new cluster even
        while clients are connected.
        """
        self._balancers.forget_rejection()
        self._request(_Occasion.SIGNAL)

    def client_left(self, *, by_itself: bool) -> None:
        """Records that a client connection has ended. If a new cluster has already been found and no client remains,
        this starts a check, which can then switch to that cluster.

        No check is started while a client that did not close its connection itself is expected to reconnect.

        Args:
            by_itself: whether the client has closed the connection.
        """
        if not by_itself:
            self._may_return_until_s = self._loop.time() + RETURN_S
        if self._is_unanimous and self._expects_no_clients:
            self._request(_Occasion.LAST_CLIENT)

    @property
    def _expects_no_clients(self) -> bool:
        return not self._is_in_use() and self._loop.time() >= self._may_return_until_s

    @property
    def _has_names(self) -> bool:
        hosts = self._connector.hosts
        return any(is_name((hosts.mapped(server) or server).host) for server in hosts.bootstrap)

    @property
    def _client_lookup_s(self) -> float:
        """The minimum time between two checks that are triggered by new clients.

        The time is longer if all bootstrap servers are advertised addresses of brokers, because those names rarely move
        to another cluster.
        """
        listed = {HostPort(at.host, at.port) for at in self._members.addresses.values()}
        return (
            lookup_schedule.CLIENT_LOOKUP_S if listed.issuperset(self._connector.hosts.bootstrap) else CLIENT_LOOKUP_S
        )

    @property
    def _awaits_balancers(self) -> bool:
        return self._asks_balancers and self._balancers.can_move_the_sidecar

    def _hold(self, duration_s: float) -> None:
        self._holds_until_s = self._loop.time() + duration_s

    async def run(self) -> None:
        """Runs a check every `LOOKUP_S`, and whenever a check is requested. Runs until cancelled."""
        await self._discovery.described.wait()
        # Discovery has just found the cluster through these names.
        self._cluster_id = self._members.cluster_id
        self._balancers.record_request()
        for server, addresses in (await self._look_up()).items():
            for address in addresses:
                self._remember(_Answer(server, address, self._cluster_id))
        self._next_client_lookup_s = -inf
        while True:
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(LOOKUP_S):
                    await self._requested.wait()
            self._requested.clear()
            occasion = self._occasion
            self._occasion = _Occasion.TIMER
            await self._check(occasion)
            if self._occasion >= _Occasion.FIRST_CLIENT:
                # A client or the operator waits for the next check.
                continue
            self._holds_until_s = -inf
            if occasion is _Occasion.FIRST_CLIENT:
                self._next_client_lookup_s = self._loop.time() + self._client_lookup_s
            elif occasion is _Occasion.SIGNAL or self._is_unanimous:
                self._next_client_lookup_s = -inf

    def _request(self, occasion: _Occasion) -> None:
        self._occasion = max(self._occasion, occasion)
        self._requested.set()

    async def _check(self, occasion: _Occasion) -> None:
        self._forget_former_cluster()
        if self._cluster_id is None:
            return
        addresses = await self._look_up()
        self._update_switched(addresses)
        new = addresses if occasion is _Occasion.SIGNAL else self._unseen(addresses)
        # If a client has arrived during the lookups, the next check asks the load balancers for that client.
        again = self._take_balancers(addresses, new) if self._occasion < _Occasion.FIRST_CLIENT else {}
        if (new or again or self._switched) and (
            occasion is not _Occasion.TIMER or again or self._claim_periodic_check()
        ):
            if not self._switched:
                await self._ask_for_changes(new, again, addresses)
                self._update_switched(addresses)
            if self._switched:
                await self._ask_all(addresses, occasion)
        if (warning := self.warning) is not None:
            self._warn(warning)

    def _take_balancers(self, addresses: _Addresses, new: _Addresses) -> _Addresses:
        """Returns the load balancers that a new client has made due, without the IP addresses in ``new``. The next call
        returns none.
        """
        servers = self._balancers.servers() if self._asks_balancers else []
        self._asks_balancers = False
        known = {
            server: [at for at in addresses.get(server, ()) if at not in new.get(server, ())] for server in servers
        }
        return {server: found for server, found in known.items() if found}

    async def _ask_for_changes(self, new: _Addresses, again: _Addresses, addresses: _Addresses) -> None:
        """Asks the IP addresses in ``new``, and the load balancers in ``again``, for their cluster id.

        A waiting client keeps waiting only as long as the responses could still lead to a switch of cluster.
        """
        targets = [*new.items(), *again.items()]
        can_move = self._balancers.can_move_the_sidecar
        if all(server in new for server in self._balancers.servers()):
            self._balancers.record_request()
        if self._loop.time() < self._holds_until_s:
            known = [
                (server, [at]) for server, found in addresses.items() for at in found if at not in new.get(server, ())
            ]
            # If DNS returns no known address, a direct client would also wait for the unresponsive address.
            if not known or any(at not in self._silent for found in new.values() for at in found[:ADDRESSES_MAX]):
                self._hold(HOLD_S)
                # Also ask a known address, because one response from the present cluster ends the client's wait.
                targets += [target for target in known if target[0] not in again][:1]
            elif not (again and can_move):
                self._hold(0)
        # A load balancer that drops packets must not delay the check for the next client.
        connect_s = None if new else HOLD_S if can_move else CONNECT_HOLD_S
        await self._ask(targets, until_moved=True, connect_s=connect_s)

    async def _ask_all(self, addresses: _Addresses, occasion: _Occasion) -> None:
        """Requests the cluster id from the IP addresses of all bootstrap servers. If all responses have the same new
        cluster id, the sidecar can switch to that cluster.

        It switches at SIGHUP, for a new client while no other client is connected, or if no client is connected or
        expected to reconnect.
        """
        targets = [(server, [address]) for server, found in addresses.items() for address in found[:ADDRESSES_MAX]]
        self._balancers.record_request()
        answers = await self._ask(targets)
        self._update_switched(addresses)
        cluster_ids = {answer.cluster_id for answer in answers}
        self._is_unanimous = len(cluster_ids) == 1 and ids_differ(answers[0].cluster_id, self._cluster_id)
        if self._is_unanimous and (occasion >= _Occasion.FIRST_CLIENT or self._expects_no_clients):
            server, address, cluster_id = answers[0]
            try:
                await self._discovery.follow(server, address, cluster_id)
            except BrokerUnavailable as error:
                self._warn_of_failure(server, error)
            self._forget_former_cluster()
            # Wait for a broker of the new cluster to be up. Otherwise the waiting client's connection would be reset.
            while self._loop.time() < self._holds_until_s and not self._monitor.cluster.live:  # noqa: ASYNC110 - rare
                await asyncio.sleep(_POLL_S)

    def _claim_periodic_check(self) -> bool:
        """Returns whether a periodic check is allowed to request the cluster id now. Each True result starts a pause
        before the next request, and these pauses grow exponentially.
        """
        now_s = self._loop.time()
        if now_s < self._next_question_s:
            return False
        self._next_question_s = now_s + self._pause_s
        self._pause_s = min(self._pause_s * PAUSE_FACTOR, PAUSE_S_MAX)
        return True

    # The results of earlier checks

    def _forget_former_cluster(self) -> None:
        """Discards the results of earlier checks if the sidecar now serves a different cluster.

        The cluster may have been formatted again, so a known address may have any cluster id by now.
        """
        if self._cluster_id != self._members.cluster_id:
            self._cluster_id = self._members.cluster_id
            self._seen.clear()
            self._switched.clear()
            self._is_unanimous = False

    def _remember(self, answer: _Answer) -> None:
        self._seen[answer.server, answer.address] = answer.cluster_id
        if len(self._seen) > REMEMBERED_MAX:
            del self._seen[next(iter(self._seen))]

    def _unseen(self, addresses: _Addresses) -> _Addresses:
        """Returns the IP addresses whose cluster id is not known yet.

        An address at which the sidecar monitors a broker is known, because the probe connection has checked the cluster
        id there.
        """
        probed = {broker.resolved_address for broker in self._monitor.cluster.view.brokers.values() if broker.up}
        unseen = {
            server: [address for address in found if (server, address) not in self._seen and str(address) not in probed]
            for server, found in addresses.items()
        }
        return {server: found for server, found in unseen.items() if found}

    def _update_switched(self, addresses: _Addresses) -> None:
        """Updates the record of which bootstrap servers point to a different cluster than the one that the sidecar
        serves (`_switched`).

        A server's entry stays unchanged if its DNS lookup has failed, or if none of its present addresses has been
        asked for the cluster id.
        """
        for server in self._switched.keys() - set(self._connector.hosts.bootstrap):
            del self._switched[server]
        for server, found in addresses.items():
            cluster_ids = [self._seen[server, address] for address in found if (server, address) in self._seen]
            if others := [cluster_id for cluster_id in cluster_ids if ids_differ(cluster_id, self._cluster_id)]:
                self._switched[server] = others[0]
            elif cluster_ids:
                self._switched.pop(server, None)
        if not self._switched:
            self._is_unanimous = False

    # DNS lookups and requests for the cluster id

    async def _look_up(self) -> _Addresses:
        """Returns the IP addresses of each bootstrap server. Servers whose DNS lookup fails are left out."""

        async def resolve(server: HostPort) -> list[HostPort]:
            try:
                return await self._connector.resolve(server)
            except BrokerUnavailable as error:
                if isinstance(error, OwnBootstrapServer):
                    self._warn(f"bootstrap server {server} is not used: {error}")
                return []

        servers = self._connector.hosts.bootstrap
        results = await asyncio.gather(*map(resolve, servers))
        self._balancers.addresses = {server: found for server, found in zip(servers, results, strict=True) if found}
        return self._balancers.addresses

    async def _ask(
        self,
        targets: Sequence[tuple[HostPort, Sequence[HostPort]]],
        *,
        until_moved: bool = False,
        connect_s: float | None = None,
    ) -> list[_Answer]:
        """Asks the given bootstrap servers concurrently for their cluster id, and returns the responses.

        Each target is a server with a list of IP addresses, and is asked at the first address that responds.

        Args:
            until_moved: return as soon as a server reports another cluster. The caller then asks all servers anyway,
                and a client cannot wait twice for a server that does not respond.
            connect_s: return after this time if no server has accepted the TCP connection.
        """
        answers: list[_Answer] = []
        unanswered = list(targets)

        def is_done() -> bool:
            return until_moved and any(ids_differ(answer.cluster_id, self._cluster_id) for answer in answers)

        def connected() -> None:
            if not answers and not deadline.expired():
                deadline.reschedule(None)
            if self._loop.time() < self._holds_until_s:
                self._holds_until_s = max(self._holds_until_s, self._first_client_s + HOLD_S)

        async def ask(server: HostPort, addresses: Sequence[HostPort]) -> None:
            try:
                answer = await self._ask_server(server, addresses[:ADDRESSES_MAX], connected)
            except BrokerUnavailable as error:
                if error.cause != "timeout":
                    unanswered.remove((server, addresses))
                if error.cause == "login" and error.paused_s is None:
                    self._balancers.record_rejection()
                self._warn_of_failure(server, error)
                return
            unanswered.remove((server, addresses))
            if answer.cluster_id == self._cluster_id and self._occasion < _Occasion.FIRST_CLIENT:
                self._hold(0)
            answers.append(answer)
            self._remember(answer)
            if (is_done() or len(answers) == 1) and not deadline.expired():
                deadline.reschedule(self._loop.time() + (0 if is_done() else STRAGGLER_S))

        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(connect_s) as deadline, asyncio.TaskGroup() as tasks:
                for server, addresses in targets:
                    tasks.create_task(ask(server, addresses))
        for server, addresses in () if is_done() else unanswered:
            self._silent.extend(addresses[:ADDRESSES_MAX])
            self._warn(f"cannot ask bootstrap server {server} for its cluster id: no response at {addresses[0]}")
        return answers

    async def _ask_server(self, server: HostPort, addresses: Sequence[HostPort], on_tcp: Callable[[], None]) -> _Answer:
        with contextlib.closing(await self._connector.connect(server, addresses, on_tcp)) as connection:
            async with in_time(self._connector.timeout_ms):
                return _Answer(server, connection.address, (await describe(connection)).cluster_id)

    def _warn_of_failure(self, server: HostPort, error: BrokerUnavailable) -> None:
        """Logs a warning that a bootstrap server could not be asked for its cluster id, unless the server is simply
        down.

        A server that is down is normal, but a server that rejects the login may belong to a new cluster.
        """
        if error.cause not in _DOWN_CAUSES:
            self._warn(f"cannot ask bootstrap server {server} for its cluster id: {error}")

    def _warn(self, text: str) -> None:
        if (throttle := self._monitor.owner.log_throttle) is not None:
            throttle.log(log, logging.WARNING, text)
