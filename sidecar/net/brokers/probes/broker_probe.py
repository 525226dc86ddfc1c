"""Sends probes to one broker. A probe is an ApiVersions request for the broker's metadata offset, or a DescribeQuorum
request for the head of the metadata log. The ApiVersions probes use a permanent connection, called the probe
connection.

DescribeQuorum has a separate connection, which is opened on demand. A broker handles the requests of a connection in
order, and DescribeQuorum blocks while the active controller hangs.

`broker_address` chooses the IP address for new connections, and decides when the probe connection has to move to
another IP address. `other_addresses` handles the clients that stay connected to a former address.
"""

import asyncio
import contextlib
import logging
import math
from collections.abc import Callable, Coroutine, Sequence
from functools import partial
from typing import Any, Final, Protocol

from tidegate.codec.api_keys import ApiKey
from tidegate.codec.error_codes import ErrorCode
from tidegate.config.values import HostPort
from tidegate.runtime.unpatched import random, time
from tidegate.sidecar.core.cluster.error_names import error_name
from tidegate.sidecar.core.cluster.events import (
    Address,
    ClusterEvent,
    HeadFailed,
    HeadReceived,
    LoginRefused,
    PortAccepts,
    PositionReceived,
    ProbeClosed,
    ProbeDelayed,
    ProbeOpened,
)
from tidegate.sidecar.core.cluster.guarantee import NO_LOGIN_FOR_HEAD, NO_SECOND_CONNECTION
from tidegate.sidecar.core.cluster.head import CONTROLLER_ERRORS, METADATA_LOG, REFUSALS, QuorumDescription, error_of
from tidegate.sidecar.core.cluster.ids import Seq, broker_name
from tidegate.sidecar.core.cluster.probes.head_tracker import FAULT_RETRY_MS
from tidegate.sidecar.core.cluster.probes.schedule import ProbeSchedule
from tidegate.sidecar.core.exchanges.consistency_state import UNASKED, can_carry, state_in
from tidegate.sidecar.core.messages.versions import ApiVersions
from tidegate.sidecar.net.admin.counters import Counters
from tidegate.sidecar.net.admin.log_throttle import LogThrottle
from tidegate.sidecar.net.backoff import BACKOFF_S_MAX, LOGIN_BACKOFF_FACTOR, LOGIN_BACKOFF_S_MAX, Backoff
from tidegate.sidecar.net.brokers.addresses.broker_address import ADDRESS_CHECK_S, BrokerAddress
from tidegate.sidecar.net.brokers.addresses.node_check import NodeCheck
from tidegate.sidecar.net.brokers.addresses.surroundings import Surroundings
from tidegate.sidecar.net.brokers.broker_connection import NO_TOPICS, BrokerConnection
from tidegate.sidecar.net.brokers.broker_unavailable import (
    CLOSED,
    OTHER_CLUSTER,
    AddressForbidden,
    BrokerUnavailable,
    Cause,
    closed_error,
    in_time,
)
from tidegate.sidecar.net.brokers.connector import Connector, Priority
from tidegate.sidecar.net.brokers.discovery.description import cluster_id_in, describe, ensure_broker, ids_differ
from tidegate.sidecar.net.brokers.idle_pause import IdlePause
from tidegate.sidecar.net.brokers.probes.admission import Admission, Event, State
from tidegate.sidecar.net.brokers.probes.other_addresses import OtherAddresses
from tidegate.sidecar.net.brokers.probes.probe_trial import ProbeTrial
from tidegate.sidecar.net.credentials.access import Access, Endpoint
from tidegate.sidecar.net.credentials.sasl import Login

log = logging.getLogger("tidegate.links")

REFUSED_CHECK_S: Final = 1.0
"""The interval at which the sidecar checks that a broker is still up while the broker rejects the sidecar's login.

The login itself is retried less often.
"""
FIRST_CHECK_S: Final = 0.5
"""The longest time that a new client waits for the sidecar to check the broker's cluster id."""
SPREAD_S: Final = 5.0
"""The longest random delay before an idle sidecar connects to a new or restarted broker. The delay keeps many sidecars
from logging in at once.
"""


class ProbeOwner(Protocol):
    """The object that receives the results of probes. It is the sidecar's `Driver`, or a command's `ClusterClient`.

    Attributes:
        own_addresses: the IP addresses and ports on which this process listens.
    """

    counters: Counters
    own_addresses: set[tuple[str, int]]

    @property
    def log_throttle(self) -> LogThrottle | None:
        """The rate limiter for log messages, or None if nothing should be logged."""

    def handle(self, event: ClusterEvent) -> None:
        """Passes an event to the core."""


class BrokerProbe:
    """Keeps the sidecar's own connections to one broker open, and sends the probes that the core requests.

    Args:
        spare: a connection to this broker that is already logged in, and can become the probe connection.

    Attributes:
        address: chooses the IP address for new connections to the broker.
        fault: the reason why the sidecar cannot probe the broker, such as a timeout or a rejected login. It is None
            while probes are answered, during the first attempt to connect, and while a probe connection that the
            broker has closed is being replaced.
        timeout_ms: the timeout of a probe.
        name: the broker's node id and advertised address, for messages.
    """

    def __init__(
        self,
        owner: ProbeOwner,
        connector: Connector,
        address: Address,
        probes: ProbeSchedule,
        spare: BrokerConnection | None,
        surroundings: Surroundings | None = None,
    ) -> None:
        self.node_id = address.node_id
        self.timeout_ms = probes.cluster.probe_settings.timeout_ms
        self.idle_pause = IdlePause(probes)
        self.fault: BrokerUnavailable | None = None
        self.is_closed = False
        server = HostPort(address.host, address.port)
        self.name = f"{broker_name(address.node_id)} at {server}"
        self._owner = owner
        self._connector = connector
        self._surroundings = surroundings or Surroundings()
        history = self._surroundings.history_of(self.node_id)
        self.address = BrokerAddress(server, connector, owner.own_addresses, self, history)
        self._others = OtherAddresses(self.node_id, self._surroundings, self._open_for_clients, self.start_task)
        self._cluster = probes.cluster
        self._admission = Admission()
        self._probe_connection: BrokerConnection | None = None
        self._was_probed = False
        # The latest attempt to open the probe connection was accepted, and was then closed or led elsewhere.
        self._was_turned_away = False
        self._trial = ProbeTrial(self._open_without_login, self._replace_probe_connection)
        self._running_trial: asyncio.Task[None] | None = None
        # The task of the probe in flight, if that probe is also sent to the broker's other IP addresses.
        self._comparing: asyncio.Task[None] | None = None
        # A new connection that `ProbeTrial` has found to work. It is kept here until it becomes the probe connection.
        self._replacement: BrokerConnection | None = None
        self._carries_state = False
        self._node_check = NodeCheck(address.node_id, probes.cluster, self._start_correction)
        self._quorum_connection: BrokerConnection | None = None
        self._quorum_lock = asyncio.Lock()
        self._connections: dict[BrokerConnection, Callable[[Cause], None] | None] = {}
        self._tasks: set[asyncio.Task[None]] = set()
        self._lost = asyncio.Event()
        spare = self._register_connection(spare) if spare and spare.is_open else None
        self._keeping = self.start_task(self._keep_probe_connection(spare))
        self.start_task(self.address.follow_name())

    def start_task(self, coroutine: Coroutine[Any, Any, None]) -> asyncio.Task[None]:
        """Starts a background task. `close` cancels the task if it is still running."""
        task = asyncio.get_running_loop().create_task(coroutine)
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)
        return task

    def close(self) -> None:
        """Cancels all tasks and closes all connections to the broker.

        The loss of the probe connection is not reported, because the core may already be monitoring this broker through
        a new `BrokerProbe`.
        """
        self.is_closed = True
        for task in self._tasks:
            task.cancel()
        if self._replacement is not None:
            self._replacement.close()
        for connection in list(self._connections):
            connection.close()

    @property
    def _subject(self) -> str:
        return broker_name(self.node_id)

    # Connections

    @property
    def login(self) -> Access | None:
        """The credentials with which the sidecar logs in at this broker, or None if the cluster does not use SASL."""
        return self._connector.access.login_at(self.address.server.host)

    async def endpoint(self) -> Endpoint:
        """Returns the IP address, port, TLS settings and login for a new connection to the broker.

        DNS is queried only while `BrokerAddress.kept` is None.

        Raises:
            BrokerUnavailable: the name does not resolve, is not allowed, or leads back to the sidecar.
        """
        address = self.address.kept
        if address is None:
            address, *others = await self._addresses()
            if others:
                self.idle_pause.end()
                await self.address.was_tried.wait()
                address = self.address.kept or address
        access = self._connector.access
        return Endpoint(address.host, address.port, access.tls(self.address.server.host), self.login)

    async def client_endpoint(self) -> Endpoint:
        """Returns the `Endpoint` for a client's new connection to the broker. If the broker's cluster id is being
        checked, this first waits briefly for the result.

        The wait is brief because the check needs the sidecar's login. That login may fail while the client's own login
        works.

        Raises:
            BrokerUnavailable: as for `endpoint`, or the address leads to another cluster.
        """
        admission = self._admission
        if admission.state is State.STALE:
            self._reconnect_now()
        if admission.state is State.PENDING:
            self.idle_pause.end()
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(min(FIRST_CHECK_S, self.timeout_ms / 2000)):
                    await admission.checked.wait()
        if admission.other_cluster is not None:
            raise BrokerUnavailable(OTHER_CLUSTER, admission.other_cluster)
        self.address.record_new_client()
        return await self.endpoint()

    def record_accepting_address(self, address: HostPort) -> None:
        """Records that the broker accepts TCP connections again at ``address``, so that new clients are forwarded
        there.

        Does nothing while a probe connection is open, because clients then use the address of the probe connection.
        """
        if self._probe_connection is None:
            self.address.keep(address)
            self._admission.handle(Event.PORT_BACK if self._cluster.live else Event.OUTAGE)

    def retry_login(self) -> None:
        """Reconnects immediately if no probe connection is open. Call this when a rejected password or token has been
        replaced.
        """
        if self.probed_address is None:
            self._reconnect_now()

    def _reconnect_now(self) -> None:
        """Starts to open the probe connection immediately. The backoff is reset, and the first attempt ignores the rate
        limit for new connections.
        """
        self._admission.handle(Event.BEGUN)
        self._keeping.cancel()
        self._keeping = self.start_task(self._keep_probe_connection(None, Priority.CLIENT))

    async def connect(
        self, login: Login | None, on_lost: Callable[[Cause], None] | None = None, priority: Priority = Priority.NORMAL
    ) -> BrokerConnection:
        """Opens an additional connection to the broker, and logs in if ``login`` is given. `close` also closes this
        connection.

        Args:
            on_lost: called with the cause if the connection is closed after this method has returned.

        Raises:
            BrokerUnavailable: with the cause.
        """
        host, port, _, _ = await self.endpoint()
        try:
            connection = await self._connector.open(self.address.server, [HostPort(host, port)], priority)
        except BrokerUnavailable:
            if (other := await self.address.alternative(HostPort(host, port))) is None:
                self._surroundings.health.connection_failed(self.node_id)
                raise
            connection = await self._connector.open(self.address.server, [other], priority)
        self._surroundings.health.connection_opened(self.node_id, connection.ssl_object)
        try:
            await connection.log_in(login, self._connector.timeout_ms)
        except BrokerUnavailable as error:
            if error.cause == "login" and isinstance(login, Access):
                self._surroundings.health.connection_failed(self.node_id)
            raise
        # On a SASL listener, a broker accepts only one ApiVersions request before the login.
        if login is not None or (self._connector.access.login is None and self._probe_connection is not None):
            self._node_check.send_node_id_check(connection)
        return self._register_connection(connection, on_lost)

    async def _addresses(self) -> list[HostPort]:
        """Looks up the broker's IP addresses and returns them. The address that is currently used for new connections
        comes first.
        """
        try:
            return await self.address.candidates()
        except AddressForbidden as error:
            if (throttle := self._owner.log_throttle) is not None:
                throttle.log(log, logging.WARNING, f"{self._subject} is not used: {error}", subject=self._subject)
            raise

    def _register_connection(
        self, connection: BrokerConnection, on_lost: Callable[[Cause], None] | None = None
    ) -> BrokerConnection:
        """Counts an open connection in the metrics, and stores the connection so that `close` can close it."""
        counters = self._owner.counters

        def lost(cause: Cause) -> None:
            counters.broker_connections[self.node_id] -= 1
            counters.closed["broker", cause] += 1
            if (notify := self._connections.pop(connection)) is not None:
                notify(cause)

        counters.broker_connections[self.node_id] += 1
        counters.opened["broker"] += 1
        self._connections[connection], connection.on_lost = on_lost, lost
        return connection

    def _close_connections(self, cause: Cause = "ours", but: BrokerConnection | None = None) -> None:
        """Closes the sidecar's own connections to the broker. The connection ``but`` stays open, and so do the
        connections to the broker's former IP addresses (`OtherAddresses`).

        The connections to former addresses stay open because they might be impossible to reopen.
        """
        for connection in list(self._connections):
            if connection is not but and not self._others.owns(connection):
                connection.close(cause)

    # Other addresses

    @property
    def probed_address(self) -> HostPort | None:
        """The IP address and port of the probe connection, or None while no probe connection is open."""
        return None if self._probe_connection is None else self._probe_connection.address

    @property
    def is_misdirected(self) -> bool:
        """Whether a connection to this broker's address has reached a different broker (see `NodeCheck`)."""
        return self._node_check.is_misdirected

    def is_probed_at(self, address: str) -> bool:
        """Returns whether the probe connection is connected to ``address``, which is an IP address with a port."""
        return self._probe_connection is not None and self._probe_connection.resolved_address == address

    def address_taken(self, address: str) -> None:
        """Called when the sidecar has reached another broker at the IP address ``address``. If this broker is probed at
        the same address, its host name is soon looked up in DNS again.

        The other broker's probe connection has opened at ``address``, so the last lookup for this broker might be
        stale.
        """
        if self.is_probed_at(address) or address in self._others:
            self.address.check_soon()

    async def move(self, addresses: Sequence[HostPort]) -> bool:
        """Opens a new probe connection at the first of ``addresses`` that responds, and replaces the old probe
        connection.

        The old connection stays if the login fails, or if the new address leads to another broker. If both addresses
        report the same metadata offset, the broker is never reported as down, so writes keep waiting for the broker.

        Returns:
            Whether any address has responded.
        """
        if (old := self._probe_connection) is None:
            return False
        self._surroundings.move_begun()
        try:
            new = await self._connector.open(self.address.server, addresses, Priority.PROBE)
        except BrokerUnavailable:
            return False
        with contextlib.suppress(BrokerUnavailable), contextlib.ExitStack() as cleanup:
            cleanup.callback(new.close)
            try:
                carries_state = await self._log_in_and_check(new)
            except BrokerUnavailable as error:
                if error.cause == "login" and old is self._probe_connection:
                    # Send new clients to the new address, because they have their own logins. Keep the old probe
                    # connection, because the sidecar may be unable to log in again.
                    self.address.keep(new.address)
                raise
            async with in_time(self._connector.timeout_ms):
                _, caught_up = await self._others.probe(new, self._extra_wait_s, old)
            if old is self._probe_connection and old.is_open and new.is_open:
                cleanup.pop_all()
                self._carries_state = carries_state
                self._hand_over(old, new, caught_up)
        return True

    def _hand_over(self, old: BrokerConnection, new: BrokerConnection, caught_up: frozenset[str]) -> None:
        """Makes ``new`` the probe connection, after the broker's IP address has changed. The connection ``old`` is kept
        in `OtherAddresses`, because clients might still use the old IP address.

        Args:
            caught_up: the addresses that have just reported at least the same metadata offset as ``new``.
        """
        log.info("%s has moved from %s to %s", self.name, old.address, new.address)
        self._end_probe()
        self.address.responded()
        self._connections[old] = self._other_connection_lost
        old.report_delays(lambda _delay_ms, _throttled: None)
        if old.resolved_address not in caught_up:
            self._owner.handle(ProbeClosed(self.node_id, "ours"))
        self._others.add(old)
        self._close_connections(but=new)
        self.address.keep(new.address)
        if self._node_check.can_check(new) or not self.address.may_be_stale:
            self._others.confirmed.add(new.resolved_address)
        self._set_probe_connection(new, caught_up - {new.resolved_address})

    async def _log_in_and_check(self, connection: BrokerConnection) -> bool:
        """Logs in on a connection to another IP address of the broker, and checks the cluster id and the node id.

        Returns:
            Whether the broker supports the ConsistencyState header.

        Raises:
            BrokerUnavailable: with the cause. The cause is `OTHER_CLUSTER` also for another broker of the same cluster.
        """
        await connection.log_in(self.login, self._connector.timeout_ms)
        self._register_connection(connection, self._other_connection_lost)
        carries_state = await self._check_metadata(connection)
        async with in_time(self._connector.timeout_ms):
            if await self._node_check.leads_elsewhere(connection):
                raise BrokerUnavailable(OTHER_CLUSTER, "the address leads to another broker")
        return carries_state

    @property
    def can_probe_another_address(self) -> bool:
        """Whether the sidecar is below its limit on the number of IP addresses that it probes for this broker. A switch
        to a new address adds one, because the old address is still probed.

        Clients stay connected to the former address, and their reads can be confirmed only while that address is
        probed.
        """
        return not self._others.is_full

    def review_clients(self) -> None:
        """Updates `OtherAddresses`, so that the sidecar probes each IP address of the broker that clients still use."""
        if self._probe_connection is not None:
            self._others.review(self._probe_connection.resolved_address)

    async def _open_for_clients(self, address: HostPort) -> BrokerConnection:
        connection = await self._connector.open(self.address.server, [address])
        try:
            await self._log_in_and_check(connection)
        except BaseException:
            connection.close()
            raise
        return connection

    def _other_connection_lost(self, _cause: Cause) -> None:
        self.address.check_soon()

    @property
    def _extra_wait_s(self) -> float:
        """How much longer to wait for responses from the broker's former IP addresses, when a probe is sent to these
        addresses too.

        The time is short enough that the probe does not become overdue.
        """
        return self.timeout_ms / 8000

    # The broker's metadata offset

    @property
    def probe_connection(self) -> BrokerConnection:
        """The connection for probes, and for other requests that the broker answers immediately.

        Raises:
            BrokerUnavailable: the connection is not open, or the broker is down.
        """
        if self._probe_connection is None or self.fault is not None:
            cause: Cause = "login" if self._is_login_refused else "closed"
            raise BrokerUnavailable(cause, str(self.fault or "it is not connected"))
        return self._probe_connection

    def probe(self, sent: Seq) -> None:
        """Sends ApiVersions to get the broker's metadata offset. The response is reported as a `PositionReceived`
        event.
        """
        if (connection := self._probe_connection) is None:
            return
        self._trial.probe_sent()
        if self._others:
            self._comparing = self.start_task(self._probe_all_addresses(connection, sent))
        else:
            connection.send_api_versions(partial(self._probe_answered, connection, sent))

    async def _probe_all_addresses(self, connection: BrokerConnection, sent: Seq) -> None:
        self._probe_answered(connection, sent, *await self._others.probe(connection, self._extra_wait_s))

    def _probe_answered(
        self, connection: BrokerConnection, sent: Seq, response: ApiVersions, others: frozenset[str] = frozenset()
    ) -> None:
        if connection is not self._probe_connection:
            return
        self.fault = None
        self.address.responded()
        self._trial.probe_answered()
        self._end_trial()
        found = partial(PositionReceived, self.node_id, sent, versions=response.versions, other_addresses=others)
        if self._node_check.is_misdirected:
            self._owner.handle(found(None, is_misdirected=True))
        else:
            self._owner.handle(found(response.position, carries_state=self._carries_state))

    def _end_probe(self) -> None:
        """Cancels the tasks that belong to the probe in flight. Call this when the probe connection is lost or
        replaced.
        """
        self._end_trial()
        if self._comparing is not None:
            self._comparing.cancel()
            self._comparing = None

    def check_probe(self) -> None:
        """Starts a test (`ProbeTrial`) to find out why a probe has had no response yet. Either the broker is slow, or
        the probe connection is dead.

        For example, a load balancer may have silently dropped the connection.
        """
        old = self._probe_connection
        if old is not None and (self._running_trial is None or self._running_trial.done()):
            self._running_trial = self.start_task(self._trial.run(old, self.login, self._connector.timeout_ms))

    async def _open_without_login(self) -> BrokerConnection:
        return await self._connector.open(self.address.server, await self._addresses(), Priority.PROBE)

    def _replace_probe_connection(self, replacement: BrokerConnection | None) -> None:
        self._replacement = replacement
        self.reset_probe()

    def _end_trial(self) -> None:
        if self._running_trial is not None:
            self._running_trial.cancel()
            self._running_trial = None

    def mark_down(self) -> None:
        """Marks the broker as down after a probe has timed out, and closes the sidecar's own connections to it, except
        the probe connection.

        The probe connection keeps waiting for the overdue response, but all other calls on it fail. The connections in
        `OtherAddresses` also stay open.
        """
        if (kept := self._probe_connection) is None or not kept.is_open:
            return
        self._report_down("timeout")
        self.fault = closed_error("timeout", kept.responses)
        kept.fail_calls(partial(closed_error, "timeout", kept.responses))
        self._close_connections("timeout", but=kept)

    def reset_probe(self) -> None:
        """Closes the sidecar's own connections to a broker that does not respond. A new probe connection is then opened
        immediately.

        The connections in `OtherAddresses` stay open.
        """
        self._close_connections("timeout")

    @property
    def _is_login_refused(self) -> bool:
        return self.fault is not None and self.fault.cause == "login"

    async def _keep_probe_connection(self, spare: BrokerConnection | None, priority: Priority = Priority.PROBE) -> None:
        """Opens the probe connection, and reopens it whenever it is lost. Runs until cancelled.

        ``spare`` and ``priority`` apply only to the first attempt.
        """
        backoff, login_backoff = Backoff(), Backoff(LOGIN_BACKOFF_FACTOR)
        if spare is None and priority is not Priority.CLIENT:
            await self.idle_pause.take(SPREAD_S * random.random())
        while True:
            try:
                connection = await self._open_probe_connection(spare, priority)
            except BrokerUnavailable as error:
                self._failed(error)
                if self._is_login_refused:
                    # Paused logins have their own count, so that they do not lengthen the delay after a rejection.
                    was_sent = error.paused_s is None
                    delay_s = login_backoff.failed(was_sent, LOGIN_BACKOFF_S_MAX)
                else:
                    delay_s = backoff.failed(self)
                if error.cause == OTHER_CLUSTER:
                    # Wait long, so that the rate limit leaves connections for discovery. The cluster may have been
                    # formatted again.
                    delay_s = BACKOFF_S_MAX
                await self._pause(min(delay_s * (0.5 + random.random()), error.paused_s or math.inf))
                if not self._is_login_refused:
                    await self.idle_pause.take(SPREAD_S * random.random())
                continue
            finally:
                spare = None
                priority = Priority.PROBE
            backoff.succeeded(self)
            login_backoff = Backoff(LOGIN_BACKOFF_FACTOR)
            self._lost.clear()
            self.address.connected(connection.address)
            self._admission.other_cluster = None
            self._admission.handle(Event.ENDED)
            if self._node_check.can_check(connection) and not self.is_misdirected:
                self._others.confirmed.add(connection.resolved_address)
            else:
                self._others.confirmed.discard(connection.resolved_address)
            self._set_probe_connection(connection)
            await self._lost.wait()

    def _set_probe_connection(self, connection: BrokerConnection, others: frozenset[str] = frozenset()) -> None:
        """Makes ``connection`` the probe connection, and reports `ProbeOpened` to the core."""
        address = connection.resolved_address
        self._probe_connection = connection
        self._was_probed = True
        self.fault = None
        self._connections[connection] = self._probe_connection_lost
        self._others.remove(address)
        self._owner.handle(ProbeOpened(self.node_id, address, connection.round_trip_s * 1000, others))
        connection.report_delays(self._probe_delayed)
        self._surroundings.probe_opened(self.node_id, address)
        self._surroundings.health.probe_opened(self.node_id, connection.ssl_object)

    async def _open_probe_connection(
        self, spare: BrokerConnection | None, priority: Priority, *, again: bool = False
    ) -> BrokerConnection:
        connection = spare or self._replacement
        self._replacement = None
        if connection is None:
            addresses = await self._addresses()
            # A tunnel that has closed its last connection may take seconds to close this one too.
            on_tcp = None if self._was_probed or self._was_turned_away else partial(self._report_port, accepts=True)
            server = self.address.server
            connection = await self._connector.open(server, addresses, priority, self._next_address, on_tcp)
        self.address.keep(connection.address)
        self.address.was_tried.set()
        try:
            ensure_broker(connection)
            if spare is None:
                if connection.session is None:
                    await connection.log_in(self.login, self._connector.timeout_ms)
                connection.ensure_open()
                self._register_connection(connection)
            self._carries_state = await self._check_metadata(connection)
            connection.ensure_open()
            self._node_check.send_node_id_check(connection)
        except asyncio.CancelledError:
            connection.close()
            raise
        except BrokerUnavailable as error:
            connection.close(error.cause)
            if error.cause != "closed":
                raise
            if again:
                # The broker has twice answered ApiVersions and then closed the connection. A broker that had just died
                # would not have answered again, so treat this as a rejected login.
                raise BrokerUnavailable("login", str(error), paused_s=error.paused_s) from error
            return await self._open_probe_connection(None, Priority.PROBE, again=True)
        return connection

    def _report_port(self, *, accepts: bool) -> None:
        self._owner.handle(PortAccepts(self.node_id, accepts))

    async def _next_address(self, dialled: Sequence[HostPort]) -> HostPort:
        """Waits until DNS returns a new IP address for the broker, and returns that address. ``dialled`` lists the
        addresses whose connection attempts are hanging.

        The former address of a Kubernetes pod may drop packets, so an attempt there lasts for its whole timeout.
        """
        await asyncio.sleep(ADDRESS_CHECK_S)
        return await self.address.wait_for_other_address(dialled)

    async def _check_metadata(self, connection: BrokerConnection) -> bool:
        """Sends a Metadata request to check the broker's cluster id. Returns whether the broker supports the
        ConsistencyState header.

        Raises:
            BrokerUnavailable: the broker belongs to another cluster, does not respond in time, or has closed the
                connection, for example because a login is missing.
        """
        version = connection.version(ApiKey.METADATA)
        if not version:
            # In Metadata v0, an empty list of topics requests all topics.
            return False
        state = UNASKED if can_carry(ApiKey.METADATA, version) else None
        async with in_time(self._connector.timeout_ms):
            sent_s = time.monotonic()
            payload = await connection.response_to(ApiKey.METADATA, version, NO_TOPICS, state)
            if connection.session is not None:
                # Measure again, because the requests before the login did not pass through the broker's request queue.
                connection.round_trip_s = time.monotonic() - sent_s
            cluster_id = cluster_id_in(payload, version)
            if ids_differ(cluster_id, self._cluster.members.cluster_id):
                # Ask again with the request that discovery uses, because a gateway may replace the cluster id in only
                # one kind of response.
                cluster_id = (await describe(connection)).cluster_id
        if ids_differ(cluster_id, self._cluster.members.cluster_id):
            raise self._connector.other_cluster(self.address.server, cluster_id, self._cluster.members.cluster_id)
        return state_in(payload, ApiKey.METADATA, version) is not None

    def _start_correction(self) -> None:
        self._others.confirmed.clear()
        self.start_task(self._await_correction())

    async def _await_correction(self) -> None:
        """Runs after the broker's address has led to a different broker. Waits until the address leads to the right
        broker again, and then closes the sidecar's old connections to that address.

        The connections that were opened earlier may still lead to the wrong broker.
        """
        connect = partial(self._connector.connect, self.address.server)
        await self._node_check.until_corrected(connect, self._connector.timeout_ms)
        self.address.forget()
        self._close_connections()

    async def _pause(self, delay_s: float) -> None:
        """Sleeps before the next attempt to open the probe connection.

        While the broker rejects the sidecar's login, clients are still forwarded to the broker. So this checks every
        `REFUSED_CHECK_S` that the broker is still up, and returns early if it is not.
        """
        ends_s = time.monotonic() + delay_s
        while self._is_login_refused and time.monotonic() + REFUSED_CHECK_S < ends_s:
            await asyncio.sleep(REFUSED_CHECK_S)
            try:
                (await self.connect(None)).close()
            except BrokerUnavailable as error:
                self._failed(error)
                return
        await asyncio.sleep(ends_s - time.monotonic())

    def _failed(self, error: BrokerUnavailable) -> None:
        self.fault = error
        self.address.was_tried.set()
        self._admission.handle(Event.ENDED)
        self._owner.counters.probe_failures[self.node_id, error.cause] += 1
        if self._is_login_refused:
            # Without a login the cluster id cannot be checked, and clients with their own login must be served.
            self._admission.other_cluster = None
            self._owner.handle(LoginRefused(self.node_id, str(error)))
            return
        self.address.forget()
        if (throttle := self._owner.log_throttle) is not None:
            throttle.log(log, logging.WARNING, f"{self.name} is down: {error}", (self.name, error.cause), self._subject)
        self._was_turned_away = error.is_early_close or error.cause not in ("connect", "resolve", "timeout")
        if self._was_turned_away and not self._was_probed:
            self._report_port(accepts=False)
        self._owner.handle(ProbeClosed(self.node_id, error.cause, error.is_refused))
        # Report the outage here too. After an outage that was too short for the sidecar's port to refuse connections,
        # `record_accepting_address` is not called.
        if error.cause == "connect" and not self._cluster.live:
            self._admission.handle(Event.OUTAGE)
        if error.cause == OTHER_CLUSTER:
            self._admission.other_cluster = str(error)
            self._surroundings.found_other_cluster(self.node_id)

    def _probe_delayed(self, delay_ms: float, throttled: bool) -> None:
        self._owner.handle(ProbeDelayed(self.node_id, delay_ms, throttled))

    def _probe_connection_lost(self, cause: Cause) -> None:
        assert self._probe_connection is not None, "only the probe connection reports here"
        error = self._probe_connection.closed_error()
        self._probe_connection = None
        self._end_probe()
        self.address.history.connection_lost()
        self._lost.set()
        if self.is_closed:
            return
        if cause == "login":
            self._failed(error)
            return
        if cause == "ours":
            self._owner.handle(ProbeClosed(self.node_id, cause))
            return
        self._report_down(cause)
        self.fault = None if cause == "closed" else error
        self._owner.handle(ProbeClosed(self.node_id, cause))

    def _report_down(self, cause: Cause) -> None:
        """Logs a failure of the probe connection, and counts it in the metrics. Does nothing if the broker is already
        known to be down.
        """
        if self.fault is not None:
            return
        self._owner.counters.probe_failures[self.node_id, cause] += 1
        if (throttle := self._owner.log_throttle) is not None:
            why = "it did not respond to a probe in time" if cause == "timeout" else "it closed the connection"
            throttle.log_change(log, logging.WARNING, f"{self.name} is down: {why}", self.name, self._subject)

    # The head of the metadata log

    def probe_head(self, sent: Seq) -> None:
        """Sends DescribeQuorum through this broker to get the head of the metadata log. The result is reported as an
        event.
        """
        self.start_task(self._report_head(sent))

    async def _report_head(self, sent: Seq) -> None:
        """Sends DescribeQuorum, and reports `HeadReceived` or `HeadFailed` to the core.

        After an unexpected failure (`HeadFailed.is_fault`), the request is sent once more. Such a failure is reported
        as a refusal only if it happens twice and the broker still answers ApiVersions afterwards.
        """
        ordered_s = time.monotonic()
        try:
            probed = self.probe_connection
            for _ in range(2):
                event = await self._fetch_head(sent, ordered_s)
                if isinstance(event, HeadReceived) or not event.is_fault:
                    break
                await probed.api_versions()
        except BrokerUnavailable as error:
            event = HeadFailed(self.node_id, sent, refused=False, reason=str(error))
        self._owner.handle(event)

    async def _fetch_head(self, sent: Seq, ordered_s: float) -> HeadReceived | HeadFailed:
        failed = partial(HeadFailed, self.node_id, sent)
        version = self.probe_connection.version(ApiKey.DESCRIBE_QUORUM)
        if version is None:
            return failed(refused=True, reason=error_name(ErrorCode.UNSUPPORTED_VERSION))
        if version == 0:
            return failed(refused=True, reason="version 0 does not show whether the leader is followed", is_fault=True)
        connection = None
        try:
            connection = await self._open_quorum_connection()
            connect_ms = (time.monotonic() - ordered_s) * 1000
            response = await connection.call(ApiKey.DESCRIBE_QUORUM, version, METADATA_LOG)
        except BrokerUnavailable as error:
            if error.is_early_close:
                return failed(refused=True, reason=NO_SECOND_CONNECTION, is_fault=True)
            # Some servers reject a login by closing the connection.
            if error.cause == "login" or (error.cause == "closed" and connection is None and self.login is not None):
                retry_ms = FAULT_RETRY_MS if error.paused_s is None else error.paused_s * 1000
                reason = f"{NO_LOGIN_FOR_HEAD}: {error}"
                return failed(refused=True, reason=reason, is_fault=True, login_retry_ms=retry_ms)
            return failed(refused=True, reason=CLOSED if error.cause == "closed" else str(error), is_fault=True)
        error_code = error_of(response)
        if not error_code and (quorum := QuorumDescription.from_response(response)) is not None:
            return HeadReceived(self.node_id, sent, quorum, connect_ms)
        refused = error_code not in CONTROLLER_ERRORS
        reason = error_name(error_code) if error_code else "the response has no metadata log"
        return failed(refused=refused, reason=reason, is_fault=refused and error_code not in REFUSALS)

    async def _open_quorum_connection(self) -> BrokerConnection:
        async with self._quorum_lock:
            if self._quorum_connection is None or not self._quorum_connection.is_open:
                self._quorum_connection = await self.connect(self.login)
            self._quorum_connection.check_if_idle(self.timeout_ms, self._probe_connection)
            return self._quorum_connection
