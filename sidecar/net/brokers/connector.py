"""Opens broker connections for the sidecar's own requests and for the command-line tools.

It connects only to allowed hosts, and uses the first IP address that responds. It also limits the rate of new
connections. Managed Kafka services have a quota for new connections, and the sidecar shares that quota with its
clients.
"""

import asyncio
import copy
import shlex
from collections import deque
from collections.abc import Callable, Collection, Hashable, Sequence, Set
from enum import Enum
from typing import Final, final

from tidegate.config.rules import is_tls
from tidegate.config.sidecar import ClusterSecurity
from tidegate.config.values import AddressMapping, HostPort
from tidegate.runtime.unpatched import time
from tidegate.sidecar.net.brokers.addresses.advertised_hosts import AdvertisedHosts
from tidegate.sidecar.net.brokers.addresses.own_addresses import is_own
from tidegate.sidecar.net.brokers.addresses.resolver import Resolver
from tidegate.sidecar.net.brokers.broker_connection import BrokerConnection, connect
from tidegate.sidecar.net.brokers.broker_unavailable import (
    CLOSED_AFTER_WORKING,
    OTHER_CLUSTER,
    BrokerUnavailable,
    NotLoggedIn,
    OwnBootstrapServer,
    connect_error,
    in_time,
)
from tidegate.sidecar.net.brokers.staggered import Further, first_success
from tidegate.sidecar.net.credentials.access import Access
from tidegate.sidecar.net.credentials.login_attempts import LoginAttempts

TIMEOUT_MS: Final = 10_000
"""The default timeout for opening a connection. It equals the default of ``socket.connection.setup.timeout.ms`` in
Kafka clients.

TCP, TLS, ApiVersions and SCRAM together take seven round trips.
"""
FRAME_BYTES_MAX: Final = 16 << 20
NEXT_ADDRESS_S: Final = 0.25
NEXT_NAME_S: Final = 1.0
OWN_LOOKUP_MS: Final = 1000
CONNECTS_MAX: Final = 3
WINDOW_S: Final = 1.05
"""The time window of the rate limit, in which a `Connector` starts at most `CONNECTS_MAX` connections to one IP address
of a broker.

It is one second, plus a margin for varying network delay. Connections with `Priority.CLIENT` are not counted.
"""
_REACHED_MAX: Final = 1000
_NON_PROBE_DELAY_S: Final = 0.02


class Priority(Enum):
    """How the rate limit for new broker connections applies to a connection.

    Attributes:
        PROBE: the connection waits, but goes ahead of the other waiting connections. A broker is considered down
            until its probe connection is open.
        NORMAL: the connection waits until the limit allows it.
        CLIENT: the connection neither waits nor counts towards the limit. It is opened once because a client has logged
            in, has set a password, or is the first to connect after an outage of all brokers.
    """

    PROBE = "probe"
    NORMAL = "normal"
    CLIENT = "client"


@final
class Connector:
    """Opens connections to the nodes of one cluster.

    Args:
        bootstrap, allowed_hosts, address_map: see `AdvertisedHosts`.
        attempts: see `Access`.

    Attributes:
        access: the TLS settings and the login.
        security: the settings that `access` was loaded from.
        hosts: decides which advertised hosts are allowed.
        timeout_ms: the timeout for opening a connection. The login has a separate timeout of the same length.
        resolver: makes all DNS lookups.
        own_addresses: the IP addresses and ports on which the sidecar listens. No bootstrap server may lead there.

    Raises:
        config.faults.ConfigError: a configured file cannot be used.
    """

    def __init__(
        self,
        security: ClusterSecurity,
        timeout_ms: int = TIMEOUT_MS,
        *,
        bootstrap: Sequence[HostPort] = (),
        allowed_hosts: Sequence[str] = ("*",),
        address_map: Sequence[AddressMapping] = (),
        frame_bytes_max: int = FRAME_BYTES_MAX,
        attempts: LoginAttempts | None = None,
    ) -> None:
        self.security = security
        self.access = Access(security, attempts)
        self.hosts = AdvertisedHosts(self.access, bootstrap, allowed_hosts, address_map)
        self.timeout_ms = timeout_ms
        self.frame_bytes_max = frame_bytes_max
        self.resolver = Resolver(timeout_ms)
        self.own_addresses: Set[tuple[str, int]] = frozenset()
        self._begun: deque[tuple[float, Hashable]] = deque()
        # The servers that have responded, each with its mapped address, which a reload may change.
        self._reached: deque[tuple[HostPort, HostPort | None]] = deque(maxlen=_REACHED_MAX)

    def with_access(self, access: Access) -> "Connector":
        """Returns a copy of this connector that logs in with other credentials. Both connectors share one rate limit
        for new connections.
        """
        other = copy.copy(self)
        other.access = access
        return other

    async def connect(
        self, server: HostPort, addresses: Sequence[HostPort] = (), on_tcp: Callable[[], None] | None = None
    ) -> BrokerConnection:
        """Opens a connection to a server and logs in.

        If `security` enables canonical names, a bootstrap server that fails under its configured name is tried under
        its canonical names. The Java client tries only the canonical names, but a certificate or a Kerberos principal
        may have been issued for the alias.

        Args:
            addresses: the server's IP addresses to try. By default, the server's name is looked up in DNS.
            on_tcp: see `open`.

        Raises:
            BrokerUnavailable: with the cause; `NotLoggedIn` if only the login has failed.
        """
        addresses = addresses or await self.resolve(server)
        try:
            return await self._connect_as(server, addresses, on_tcp)
        except BrokerUnavailable as error:
            if not self._may_be_alias(server, error):
                raise
            return await self._connect_behind_alias(server, addresses, error)

    async def _connect_as(
        self, server: HostPort, addresses: Sequence[HostPort], on_tcp: Callable[[], None] | None = None
    ) -> BrokerConnection:
        connection = await self.open(server, addresses, on_tcp=on_tcp)
        try:
            await connection.log_in(self.access.login_at(server.host), self.timeout_ms)
        except BrokerUnavailable as error:
            if error.cause in ("login", "closed"):
                raise NotLoggedIn(error.cause, str(error), paused_s=error.paused_s) from error
            raise
        return connection

    def _may_be_alias(self, server: HostPort, error: BrokerUnavailable) -> bool:
        """Returns whether a failed connection should be retried under the server's canonical DNS names.

        The configuration must allow canonical names, and the error must be one that a wrong name can cause in TLS or
        Kerberos.
        """
        security = self.security
        # For an address in `cluster.address_map`, DNS would return the canonical name of the tunnel.
        if not security.uses_canonical_names or server not in self.hosts.bootstrap or self.hosts.mapped(server):
            return False
        if isinstance(error, NotLoggedIn):
            return security.sasl.mechanism == "GSSAPI"
        return is_tls(security.protocol) and error.cause not in ("connect", "timeout")

    async def _connect_behind_alias(
        self, alias: HostPort, addresses: Sequence[HostPort], error: BrokerUnavailable
    ) -> BrokerConnection:
        found = await asyncio.gather(*(self.resolver.canonical_name(address.host) for address in addresses))
        by_name: dict[str, list[HostPort]] = {}
        for name, address in zip(found, addresses, strict=True):
            by_name.setdefault(name, []).append(address)

        async def attempt(name: str) -> BrokerConnection:
            return await self._connect_as(HostPort(name, alias.port), by_name[name])

        names = [name for name in by_name if name != alias.host]
        connection, failures = await first_success(names, attempt, delay_s=NEXT_NAME_S)
        if connection is not None:
            return connection
        clauses = [str(error), *(f"under its canonical name {name}: {failures[name]}" for name in names)]
        # A TLS error is the least informative, because most certificates contain only one of the names.
        decisive = min([*failures.values(), error], key=lambda each: each.cause == "tls")
        raise decisive.reworded("; ".join(clauses))

    async def resolve(self, server: HostPort) -> list[HostPort]:
        """Looks up a server in DNS, and returns the IP addresses and ports to connect to.

        Raises:
            BrokerUnavailable: the name does not resolve, the host is not allowed, or a bootstrap server leads to the
                sidecar itself (`OwnBootstrapServer`).
        """
        try:
            found = await self.hosts.resolve(server.host, server.port, self.resolver)
        except TimeoutError as error:
            slow = BrokerUnavailable("timeout", f"DNS did not answer within {self.timeout_ms} ms")
            raise self._with_remedy(slow, server) from error
        except OSError as error:
            raise self._with_remedy(connect_error(error, server.host, None, self.timeout_ms), server) from error
        if server in self.hosts.bootstrap and any(is_own(self.own_addresses, *address) for address in found):
            why = (
                "the address leads to a port of this sidecar; give the address of a Kafka broker in "
                "cluster.bootstrap_servers (--bootstrap), or let the sidecar listen on another port"
            )
            dialled = self.hosts.mapped(server)
            raise OwnBootstrapServer("connect", why if dialled is None else f"mapped to {dialled}: {why}")
        return [HostPort(*address) for address in found]

    async def own_bootstrap_servers(self) -> list[str]:
        """Returns an error message for each bootstrap server that leads to the sidecar itself.

        A server whose DNS lookup takes longer than `OWN_LOOKUP_MS` is left out. `resolve` still refuses that server.
        """
        faults = []

        async def check(server: HostPort) -> None:
            try:
                async with in_time(OWN_LOOKUP_MS):
                    await self.resolve(server)
            except BrokerUnavailable as error:
                if isinstance(error, OwnBootstrapServer):
                    faults.append(f"bootstrap server {server}: {error}")

        ports = {port for _, port in self.own_addresses}
        await asyncio.gather(*(check(at) for at in self.hosts.bootstrap if (self.hosts.mapped(at) or at).port in ports))
        return sorted(faults)

    async def open(
        self,
        server: HostPort,
        addresses: Sequence[HostPort],
        priority: Priority = Priority.NORMAL,
        further: Further[HostPort] | None = None,
        on_tcp: Callable[[], None] | None = None,
    ) -> BrokerConnection:
        """Tries the given IP addresses of a server, and returns the first connection that answers ApiVersions. The
        connection is not logged in.

        Args:
            further: see `first_success`.
            on_tcp: called whenever an address has accepted the TCP connection, before TLS and ApiVersions.

        Raises:
            BrokerUnavailable: all addresses have failed.
        """
        tls = self.access.tls(server.host)

        async def attempt(address: HostPort) -> BrokerConnection:
            # Several brokers may share one IP address, and the TLS server name (SNI) then selects the broker.
            await self._wait_for_rate_limit((address, tls and server.host), priority)
            return await connect(
                address.host,
                address.port,
                tls=tls,
                credentials=None,
                timeout_ms=self.timeout_ms,
                frame_bytes_max=self.frame_bytes_max,
                advice=self.access.advice,
                on_tcp=on_tcp,
            )

        connection, failures = await first_success(addresses, attempt, delay_s=NEXT_ADDRESS_S, further=further)
        if connection is None:
            try:
                raise self._with_remedy(_most_informative(failures.values()), server)
            finally:
                # Otherwise the error and its traceback would form a reference cycle.
                failures.clear()
        if (reached := (server, self.hosts.mapped(server))) not in self._reached:
            self._reached.append(reached)
        return connection

    def other_cluster(self, server: HostPort, found: str | None, expected: str | None) -> BrokerUnavailable:
        """Returns the error for an advertised address at which a broker of another cluster has responded."""
        why = f"the address leads to cluster {found!r}, but the bootstrap servers led to cluster {expected!r}"
        return self._with_remedy(BrokerUnavailable(OTHER_CLUSTER, why), server)

    def remedy(self, server: HostPort) -> str:
        """Returns advice for the operator about a server that cannot be reached at its address."""
        if self.hosts.mapped(server) is not None:
            return "check the mapping and its tunnel"
        if server in self.hosts.bootstrap:
            return "check the address, and that Kafka runs there"
        try:
            # Quote the address, because a broker may advertise any text, and the operator may paste it into a shell.
            mapping = shlex.quote(f"{HostPort.parse(str(server))}=HOST:PORT")
        except ValueError:
            return "correct the broker's advertised.listeners"
        return f"behind a tunnel or a published port, add --map-address {mapping} (in YAML, cluster.address_map)"

    def _with_remedy(self, error: BrokerUnavailable, server: HostPort) -> BrokerUnavailable:
        """Returns a copy of a connection error with a more helpful message.

        Callers print only the advertised address, so the message gains the address from `cluster.address_map`, if any.
        It also gains advice if the address is probably wrong.
        """
        dialled = self.hosts.mapped(server)
        # If an address has worked before, the address and the protocol are right, and the broker is merely down.
        has_worked = (server, dialled) in self._reached
        text = CLOSED_AFTER_WORKING if has_worked and error.is_early_close else str(error)
        if dialled is not None:
            text = f"mapped to {dialled}: {text}"
        is_untested = not has_worked and error.cause in ("connect", "resolve", "timeout")
        if is_untested or error.cause == OTHER_CLUSTER:
            text += f"; {self.remedy(server)}"
        return error.reworded(text)

    async def _wait_for_rate_limit(self, broker: Hashable, priority: Priority) -> None:
        if priority is Priority.CLIENT:
            return
        while True:
            now_s = time.monotonic()
            while self._begun and self._begun[0][0] + WINDOW_S <= now_s:
                self._begun.popleft()
            begun_s = [at_s for at_s, other in self._begun if other == broker]
            if len(begun_s) < CONNECTS_MAX:
                self._begun.append((now_s, broker))
                return
            await asyncio.sleep(
                begun_s[0] + WINDOW_S - now_s + (0 if priority is Priority.PROBE else _NON_PROBE_DELAY_S)
            )


def _most_informative(errors: Collection[BrokerUnavailable]) -> BrokerUnavailable:
    """Chooses the error to report if all addresses of a server have failed.

    The error from an address that has responded is more informative than a refusal or a timeout. A refusal says more
    than an address that cannot be used at all, such as the IPv6 address of ``localhost`` in a container.
    """
    error = min(errors, key=lambda each: each.cause in ("connect", "timeout"))
    return next((each for each in errors if each.is_refused), error) if error.cause == "connect" else error
