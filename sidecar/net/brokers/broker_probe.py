"""The sidecar's own connections to one broker: one for probes, and one for DescribeQuorum.

The probe connection stays open while the broker is watched. DescribeQuorum has its own, opened on demand: a broker
handles the requests of a connection in order, and this one blocks while the active controller hangs. All connections
use the same resolved address, so that a probed position holds for all of them (ARCHITECTURE.md, "Routing").
"""

import asyncio
import contextlib
import logging
import socket
from collections.abc import Callable, Coroutine, Set
from functools import partial
from ipaddress import ip_address
from typing import Any, Final, Protocol

from tidegate.codec.api_keys import ApiKey
from tidegate.codec.error_codes import ErrorCode
from tidegate.config.values import HostPort
from tidegate.sidecar.core.cluster.error_names import error_name
from tidegate.sidecar.core.cluster.events import (
    Address,
    ClusterEvent,
    HeadFailed,
    HeadReceived,
    LoginRefused,
    PositionReceived,
    ProbeClosed,
    ProbeDelayed,
    ProbeOpened,
)
from tidegate.sidecar.core.cluster.guarantee import NO_SECOND_CONNECTION
from tidegate.sidecar.core.cluster.head import CONTROLLER_ERRORS, METADATA_LOG, REFUSALS, QuorumDescription, error_of
from tidegate.sidecar.core.cluster.ids import NodeId, Seq, broker_name
from tidegate.sidecar.core.cluster.probes.schedule import ProbeSchedule
from tidegate.sidecar.core.exchanges.consistency_state import UNASKED, can_carry, state_in
from tidegate.sidecar.core.messages.versions import ApiVersions
from tidegate.sidecar.net.admin.counters import Counters
from tidegate.sidecar.net.admin.log_throttle import LogThrottle
from tidegate.sidecar.net.backoff import BACKOFF_S_MAX, LOGIN_BACKOFF_FACTOR, LOGIN_BACKOFF_S_MAX, Backoff
from tidegate.sidecar.net.brokers.broker_connection import NO_TOPICS, BrokerConnection
from tidegate.sidecar.net.brokers.broker_unavailable import (
    CLOSED,
    OTHER_CLUSTER,
    BrokerUnavailable,
    closed_error,
    in_time,
)
from tidegate.sidecar.net.brokers.connector import Connector, Priority
from tidegate.sidecar.net.brokers.description import cluster_id_in, describe, ids_differ
from tidegate.sidecar.net.brokers.early_closes import warn_of_early_close
from tidegate.sidecar.net.brokers.idle_pause import IdlePause
from tidegate.sidecar.net.brokers.node_check import NodeCheck
from tidegate.sidecar.net.brokers.probe_trial import ProbeTrial
from tidegate.sidecar.net.credentials.access import Endpoint
from tidegate.sidecar.net.credentials.sasl import Login
from tidegate.unpatched import random, time

log = logging.getLogger("tidegate.links")

REFUSED_CHECK_S: Final = 1.0
"""How often a broker that rejects the login is checked for being up; logins are tried less often."""
FIRST_CHECK_S: Final = 0.5
"""How long a client waits at most for the first check of its broker's cluster id."""
SPREAD_S: Final = 5.0
"""Idle sidecars spread their logins to a broker that has joined or returned over this time."""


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


class ProbeOwner(Protocol):
    """Who gets the events: the sidecar's driver, or a command's `ClusterClient`.

    Attributes:
        own_addresses: where it listens itself.
    """

    counters: Counters
    own_addresses: set[tuple[str, int]]

    @property
    def log_throttle(self) -> LogThrottle | None:
        """None: nothing is logged."""

    def handle(self, event: ClusterEvent) -> None:
        """Passes an event to the core."""


class BrokerProbe:
    """Keeps the connections to one broker open, and sends the probes that the core orders.

    Args:
        spare: a connection to this broker that has logged in.
        on_other_cluster: called whenever a broker of another cluster has responded at its address.

    Attributes:
        fault: why the broker is down; None while it responds, or a closed probe connection is being replaced.
        timeout_ms: that of a probe.
        name: its node id and advertised address, for messages.
    """

    def __init__(
        self,
        owner: ProbeOwner,
        connector: Connector,
        address: Address,
        probes: ProbeSchedule,
        spare: BrokerConnection | None,
        on_other_cluster: Callable[[NodeId], None] = lambda _node_id: None,
    ) -> None:
        self.node_id = address.node_id
        self.timeout_ms = probes.cluster.probe_settings.timeout_ms
        self.idle_pause = IdlePause(probes)
        self.fault: BrokerUnavailable | None = None
        self.is_closed = False
        self._server = HostPort(address.host, address.port)
        self.name = f"{broker_name(address.node_id)} at {self._server}"
        self._subject = broker_name(address.node_id)
        self._owner = owner
        self._connector = connector
        self._resolved: HostPort | None = None
        self._was_tried = asyncio.Event()
        self._cluster = probes.cluster
        self._first_attempt_ended = asyncio.Event()
        # The port is back after all brokers were down, so the cluster may have been formatted again.
        self._may_be_new_cluster = False
        self._other_cluster: str | None = None
        self._on_other_cluster = on_other_cluster
        self._probe_connection: BrokerConnection | None = None
        self._trial = ProbeTrial(self._open_without_login, self._replace_probe_connection)
        self._running_trial: asyncio.Task[None] | None = None
        # The connection that has won a trial, until it becomes the probe connection.
        self._replacement: BrokerConnection | None = None
        self._carries_state = False
        self._node_check = NodeCheck(address.node_id, probes.cluster, self._start_correction)
        self._quorum_connection: BrokerConnection | None = None
        self._quorum_lock = asyncio.Lock()
        self._connections: dict[BrokerConnection, Callable[[str], None] | None] = {}
        self._tasks: set[asyncio.Task[None]] = set()
        self._lost = asyncio.Event()
        spare = self._own(spare) if spare and spare.is_open else None
        self._keeping = self.start_task(self._keep_probe_connection(spare))

    def start_task(self, coroutine: Coroutine[Any, Any, None]) -> asyncio.Task[None]:
        """Runs a task that ends with `close`."""
        task = asyncio.get_running_loop().create_task(coroutine)
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)
        return task

    def close(self) -> None:
        """Closes all connections without reporting it: the core may already watch this broker again."""
        self.is_closed = True
        for task in self._tasks:
            task.cancel()
        if self._replacement is not None:
            self._replacement.close()
        for connection in list(self._connections):
            connection.close()

    # Connections

    @property
    def login(self) -> Login | None:
        """The sidecar's own login at this broker; None without SASL."""
        return self._connector.access.login_at(self._server.host)

    async def endpoint(self) -> Endpoint:
        """Returns the broker's endpoint; its resolved address changes only after the probe connection was lost.

        Raises:
            BrokerUnavailable: the name does not resolve, is not allowed, or leads back to the sidecar.
        """
        address = self._resolved
        if address is None:
            address, *others = await self._addresses()
            if others:
                self.idle_pause.end()
                await self._was_tried.wait()
                address = self._resolved or address
        access = self._connector.access
        return Endpoint(address.host, address.port, access.tls(self._server.host), self.login)

    async def client_endpoint(self) -> Endpoint:
        """The same for a client, which must not be led to another cluster.

        The client waits for the first check of the cluster id, also after all brokers were down. Otherwise a new id
        would close its connection in the middle of a call. The wait is brief, because the check needs the sidecar's
        login, and the client may have its own.

        Raises:
            BrokerUnavailable: as `endpoint`, or the address leads to another cluster.
        """
        if self._may_be_new_cluster:
            self._reconnect_now()
        if not self._first_attempt_ended.is_set():
            self.idle_pause.end()
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(min(FIRST_CHECK_S, self.timeout_ms / 2000)):
                    await self._first_attempt_ended.wait()
        if self._other_cluster is not None:
            raise BrokerUnavailable(OTHER_CLUSTER, self._other_cluster)
        return await self.endpoint()

    def accepts_at(self, address: HostPort) -> None:
        """Sends clients to an address that accepts connections, until there is a probe connection again."""
        self._resolved = self._resolved or address
        self._may_be_new_cluster = self._probe_connection is None and not self._cluster.live

    def _reconnect_now(self) -> None:
        """Begins a new first attempt, without the backoff and the rate limit that the outage has built up."""
        self._may_be_new_cluster = False
        self._first_attempt_ended.clear()
        self._keeping.cancel()
        self._keeping = self.start_task(self._keep_probe_connection(None, Priority.CLIENT))

    async def connect(
        self, login: Login | None, on_lost: Callable[[str], None] | None = None, priority: Priority = Priority.NORMAL
    ) -> BrokerConnection:
        """Opens a further connection, which ends with `close`.

        Args:
            on_lost: called with the cause when it is closed after this method has returned.

        Raises:
            BrokerUnavailable: with the cause.
        """
        host, port, _, _ = await self.endpoint()
        try:
            connection = await self._connector.open(self._server, [HostPort(host, port)], priority)
        except BrokerUnavailable as error:
            if error.is_early_close and self._probe_connection is not None:
                warn_of_early_close(self._owner.log_throttle, self.node_id)
            raise
        await connection.log_in(login, self._connector.timeout_ms)
        # Before a login that its listener requires, a broker takes no second ApiVersions request.
        if login is not None or (self._connector.access.login is None and self._probe_connection is not None):
            self._node_check.ask(connection)
        return self._own(connection, on_lost)

    async def _addresses(self) -> list[HostPort]:
        """Returns the broker's addresses, first the one that its clients are connected to."""
        try:
            addresses = await self._connector.resolve(self._server)
            if any(is_own(self._owner.own_addresses, at.host, at.port) for at in addresses):
                why = f"it is advertised at {self._server}, a port of this sidecar"
                raise BrokerUnavailable("connect", f"{why}; correct the broker's advertised.listeners")
        except BrokerUnavailable as error:
            if error.cause == "connect" and (throttle := self._owner.log_throttle) is not None:
                throttle.log(log, logging.WARNING, f"{self._subject} is not used: {error}", subject=self._subject)
            raise
        return sorted(addresses, key=lambda address: address != self._resolved)

    def _own(self, connection: BrokerConnection, on_lost: Callable[[str], None] | None = None) -> BrokerConnection:
        """Counts an open connection, and has `close` close it."""
        counters = self._owner.counters

        def lost(cause: str) -> None:
            counters.broker_connections[self.node_id] -= 1
            counters.closed["broker", cause] += 1
            if (notify := self._connections.pop(connection)) is not None:
                notify(cause)

        counters.broker_connections[self.node_id] += 1
        counters.opened["broker"] += 1
        self._connections[connection], connection.on_lost = on_lost, lost
        return connection

    # Positions

    @property
    def probe_connection(self) -> BrokerConnection:
        """The connection for probes, and for other requests that the broker responds to at once.

        Raises:
            BrokerUnavailable: it is not open, or the broker is down.
        """
        if self._probe_connection is None or self.fault is not None:
            cause = "login" if self._is_refused else "closed"
            raise BrokerUnavailable(cause, str(self.fault or "it is not connected"))
        return self._probe_connection

    def probe(self, sent: Seq) -> None:
        """Requests the broker's metadata position."""

        def on_response(response: ApiVersions) -> None:
            self.fault = None
            self._trial.probe_answered()
            self._end_trial()
            if self._node_check.is_misdirected:
                event = PositionReceived(self.node_id, sent, None, response.versions, is_misdirected=True)
            else:
                event = PositionReceived(self.node_id, sent, response.position, response.versions, self._carries_state)
            self._owner.handle(event)

        if self._probe_connection is not None:
            self._trial.probe_sent()
            self._probe_connection.send_api_versions(on_response)

    def check_probe(self) -> None:
        """Finds out whether a probe is overdue because its connection leads nowhere, as after a balancer dropped it."""
        old = self._probe_connection
        if old is not None and (self._running_trial is None or self._running_trial.done()):
            self._running_trial = self.start_task(self._trial.run(old, self.login, self._connector.timeout_ms))

    async def _open_without_login(self, priority: Priority = Priority.PROBE) -> BrokerConnection:
        return await self._connector.open(self._server, await self._addresses(), priority)

    def _replace_probe_connection(self, replacement: BrokerConnection | None) -> None:
        self._replacement = replacement
        self.reset_probe()

    def _end_trial(self) -> None:
        if self._running_trial is not None:
            self._running_trial.cancel()
            self._running_trial = None

    def mark_down(self) -> None:
        """Closes all connections but the probe connection, on which only the overdue probe is still awaited."""
        if (kept := self._probe_connection) is None or not kept.is_open:
            return
        self._report_down("timeout")
        self.fault = closed_error("timeout", kept.responses)
        kept.fail_calls(partial(closed_error, "timeout", kept.responses))
        for connection in list(self._connections):
            if connection is not kept:
                connection.close("timeout")

    def reset_probe(self) -> None:
        """Closes the connections to a broker that does not respond; a new probe connection is opened at once."""
        for connection in list(self._connections):
            connection.close("timeout")

    @property
    def _is_refused(self) -> bool:
        return self.fault is not None and self.fault.cause == "login"

    async def _keep_probe_connection(self, spare: BrokerConnection | None, priority: Priority = Priority.PROBE) -> None:
        """Reconnects until cancelled; both arguments apply to the first attempt only."""
        backoff, login_backoff = Backoff(), Backoff(LOGIN_BACKOFF_FACTOR)
        if spare is None and priority is not Priority.CLIENT:
            await self.idle_pause.take(SPREAD_S * random.random())
        while True:
            try:
                connection = await self._open_probe_connection(spare, priority)
            except BrokerUnavailable as error:
                self._failed(error)
                delay_s = login_backoff.failed(self, LOGIN_BACKOFF_S_MAX) if self._is_refused else backoff.failed(self)
                if error.cause == OTHER_CLUSTER:
                    # If the cluster was formatted again, discovery needs the connections that the rate limit allows.
                    delay_s = BACKOFF_S_MAX
                await self._pause(delay_s * (0.5 + random.random()))
                if not self._is_refused:
                    await self.idle_pause.take(SPREAD_S * random.random())
                continue
            finally:
                spare = None
                priority = Priority.PROBE
            backoff.succeeded(self)
            login_backoff.succeeded(self)
            self._lost.clear()
            self._may_be_new_cluster = False
            self._other_cluster = None
            self._first_attempt_ended.set()
            self._probe_connection, self.fault = connection, None
            self._connections[connection] = self._probe_connection_lost
            self._owner.handle(ProbeOpened(self.node_id, connection.resolved_address, connection.round_trip_s * 1000))
            connection.report_delays(self._probe_delayed)
            await self._lost.wait()

    async def _open_probe_connection(
        self, spare: BrokerConnection | None, priority: Priority, *, again: bool = False
    ) -> BrokerConnection:
        connection = spare or self._replacement
        self._replacement = None
        if connection is None:
            connection = await self._open_without_login(priority)
        self._resolved = connection.address
        self._was_tried.set()
        try:
            if spare is None:
                if connection.session is None:
                    await connection.log_in(self.login, self._connector.timeout_ms)
                connection.ensure_open()
                self._own(connection)
            await self._inspect(connection)
            connection.ensure_open()
            self._node_check.ask(connection)
        except asyncio.CancelledError:
            connection.close()
            raise
        except BrokerUnavailable as error:
            connection.close(error.cause)
            if error.cause != "closed":
                raise
            if again:
                # A broker that has just died would not have responded to ApiVersions once more.
                raise BrokerUnavailable("login", str(error)) from error
            return await self._open_probe_connection(None, Priority.PROBE, again=True)
        return connection

    async def _inspect(self, connection: BrokerConnection) -> None:
        """Checks the broker's cluster id, and finds out whether it supports ConsistencyState.

        Raises:
            BrokerUnavailable: it is of another cluster, or has closed the connection, as for a missing login.
        """
        self._carries_state = False
        version = connection.version(ApiKey.METADATA)
        if not version:
            # In version 0, no topics means all.
            return
        state = UNASKED if can_carry(ApiKey.METADATA, version) else None
        async with in_time(self._connector.timeout_ms):
            sent_s = time.monotonic()
            payload = await connection.response_to(ApiKey.METADATA, version, NO_TOPICS, state)
            if connection.session is not None:
                # The responses before the login have not waited in the broker's request queue.
                connection.round_trip_s = time.monotonic() - sent_s
            cluster_id = cluster_id_in(payload, version)
            if ids_differ(cluster_id, self._cluster.members.cluster_id):
                # Asked again as discovery asks, because a gateway may replace the id in only one kind of response.
                cluster_id = (await describe(connection)).cluster_id
        if ids_differ(cluster_id, self._cluster.members.cluster_id):
            raise self._connector.other_cluster(self._server, cluster_id, self._cluster.members.cluster_id)
        self._carries_state = state_in(payload, ApiKey.METADATA, version) is not None

    def _start_correction(self) -> None:
        self.start_task(self._await_correction())

    async def _await_correction(self) -> None:
        """Replaces all connections once the address leads to its broker again: they may still lead to another."""
        connect = partial(self._connector.connect, self._server)
        await self._node_check.until_corrected(connect, self._connector.timeout_ms)
        self._resolved = None
        for connection in list(self._connections):
            connection.close()

    async def _pause(self, delay_s: float) -> None:
        """Waits for the next attempt. A broker that rejects the login gets clients, so its end has to be noticed."""
        while self._is_refused and delay_s > REFUSED_CHECK_S:
            delay_s -= REFUSED_CHECK_S
            await asyncio.sleep(REFUSED_CHECK_S)
            try:
                (await self.connect(None)).close()
            except BrokerUnavailable as error:
                self._failed(error)
                return
        await asyncio.sleep(delay_s)

    def _failed(self, error: BrokerUnavailable) -> None:
        self.fault = error
        self._was_tried.set()
        self._first_attempt_ended.set()
        self._owner.counters.probe_failures[self.node_id, error.cause] += 1
        if self._is_refused:
            # Without a login the cluster is unknown, and clients with their own login must be served.
            self._other_cluster = None
            self._owner.handle(LoginRefused(self.node_id, str(error)))
            return
        self._resolved = None
        if (throttle := self._owner.log_throttle) is not None:
            throttle.log(log, logging.WARNING, f"{self.name} is down: {error}", (self.name, error.cause), self._subject)
        self._owner.handle(ProbeClosed(self.node_id, error.cause))
        if error.cause == OTHER_CLUSTER:
            self._other_cluster = str(error)
            self._on_other_cluster(self.node_id)

    def _probe_delayed(self, delay_ms: float, throttled: bool) -> None:
        self._owner.handle(ProbeDelayed(self.node_id, delay_ms, throttled))

    def _probe_connection_lost(self, cause: str) -> None:
        assert self._probe_connection is not None, "only the probe connection reports here"
        error = self._probe_connection.closed_error()
        self._probe_connection = None
        self._end_trial()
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

    def _report_down(self, cause: str) -> None:
        """Counts and logs that the probe connection has failed, unless the broker is down already."""
        if self.fault is not None:
            return
        self._owner.counters.probe_failures[self.node_id, cause] += 1
        if (throttle := self._owner.log_throttle) is not None:
            why = "it did not respond to a probe in time" if cause == "timeout" else "it closed the connection"
            throttle.log_change(log, logging.WARNING, f"{self.name} is down: {why}", self.name, self._subject)

    # The head

    def probe_head(self, sent: Seq) -> None:
        """Requests the head of the metadata log through this broker."""
        self.start_task(self._report_head(sent))

    async def _report_head(self, sent: Seq) -> None:
        """A fault counts as a refusal if it happens twice, and the broker still responds to probes after that."""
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
        try:
            connection = await self._open_quorum_connection()
            connect_ms = (time.monotonic() - ordered_s) * 1000
            response = await connection.call(ApiKey.DESCRIBE_QUORUM, version, METADATA_LOG)
        except BrokerUnavailable as error:
            if error.is_early_close:
                return failed(refused=True, reason=NO_SECOND_CONNECTION, is_fault=True)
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
