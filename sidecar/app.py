"""The sidecar application: builds all parts from the configuration, runs them, and shuts them down.

This module catches `Exception` in the periodic tasks. `sidecar.net.driver` catches it while the core handles an event.
"""

import asyncio
import contextlib
import logging
import random
import socket
import sys
from collections.abc import Awaitable, Callable, Iterator, Mapping, Sequence
from dataclasses import replace
from pathlib import Path
from types import MappingProxyType
from typing import Any, Final

from tidegate.config.sidecar import SidecarConfig
from tidegate.config.values import HostPort
from tidegate.runtime.http_server import ANY_IPV4, is_any_ipv6
from tidegate.sidecar import logs, memory
from tidegate.sidecar.core.exchanges.events import StateRequested, Tick
from tidegate.sidecar.core_settings import core_of, gate_settings
from tidegate.sidecar.file_budget import FileBudget
from tidegate.sidecar.net.admin import reports
from tidegate.sidecar.net.admin.server import Admin, AdminBindError, Sources
from tidegate.sidecar.net.admin.summary import summary_row
from tidegate.sidecar.net.admin.token_page import TokenPage
from tidegate.sidecar.net.audit.audit_file import AuditFile
from tidegate.sidecar.net.audit.audit_log import AuditLog
from tidegate.sidecar.net.brokers.addresses.advertised_hosts import AdvertisedHosts
from tidegate.sidecar.net.brokers.broker_pool import BrokerPool
from tidegate.sidecar.net.brokers.connector import TIMEOUT_MS as CONNECT_TIMEOUT_MS
from tidegate.sidecar.net.brokers.connector import Connector
from tidegate.sidecar.net.brokers.discovery.bootstrap_watch import BootstrapWatch
from tidegate.sidecar.net.brokers.forwarding.responses import Responses
from tidegate.sidecar.net.brokers.probes.reachability import Reachability
from tidegate.sidecar.net.clients import drain
from tidegate.sidecar.net.clients.extra_ports import extra_ports
from tidegate.sidecar.net.clients.hand_over import Check, HandOver
from tidegate.sidecar.net.clients.listener import BindError, Listener
from tidegate.sidecar.net.clients.port import is_taken
from tidegate.sidecar.net.clients.sockets import ADMIN, ADMIN_IPV4, NamedSocket, Sockets, named
from tidegate.sidecar.net.clients.state_file import StateFile
from tidegate.sidecar.net.credentials.access import Access
from tidegate.sidecar.net.credentials.login_attempts import LoginAttempts
from tidegate.sidecar.net.driver import Driver
from tidegate.sidecar.net.health.broker_health import BrokerHealth
from tidegate.sidecar.net.health.offered_secrets import OfferedSecrets
from tidegate.sidecar.readiness_log import ReadinessLog
from tidegate.sidecar.reloading import (
    CHECK_INTERVAL_S,
    SIGNAL,
    Reloader,
    SecurityFiles,
    admin_token,
    audit_file,
    listener_tls,
)

log = logging.getLogger("tidegate.app")

READINESS_INTERVAL_S: Final = 0.25
"""The interval at which readiness and the brokers' ports are checked."""
IDLE_INTERVALS: Final = 8
"""While the sidecar is idle and the brokers are unchanged, the checks run only once in this many intervals."""
RETRY_S: Final = 1.0
"""How long after an unexpected exception the interrupted task is restarted."""
UPGRADE_CLOSE_S: Final = 0.1
"""How long an upgrade waits for connections to finish closing. It is short, because TLS would wait for each peer's
reply.
"""
FAULTS_MAX: Final = 5
"""The maximum number of messages about broker problems that are added to the reasons at `/readyz`."""
EXCEPTIONS_MAX: Final = 1000
"""The maximum number of distinct unexpected exceptions that are logged."""
NODE_PORTS_TRIED_MAX: Final = 1000
"""After a failed start, how many of a listener's node ports are tested for being in use."""
NODE_PORTS_NAMED_MAX: Final = 5
"""How many of a listener's unavailable node ports are listed in the error message of a failed start."""


class StartError(Exception):
    """The sidecar cannot start. The message says what to change in the configuration."""


class App:
    """One sidecar with all its parts. It must be created inside a running event loop.

    Args:
        on_ready: called with the ready line when the sidecar is ready for the first time.
        source: the configuration file, which is reloaded when it changes.
        documents: additional JSON reports for the admin listener, by URL path.
        sockets: the listening sockets that the process has inherited.
        attempts: see `Access`.

    Attributes:
        listening: set once the bootstrap ports and the admin listener are bound.
        for_successor: the listening sockets for the next process. It is None unless `run` has ended by `hand_over`.

    Raises:
        config.faults.ConfigError: a configured file cannot be used.
    """

    def __init__(
        self,
        config: SidecarConfig,
        on_ready: Callable[[str], None],
        source: Path | None = None,
        documents: Mapping[str, Callable[[], Any]] = MappingProxyType({}),
        sockets: Sockets | None = None,
        attempts: LoginAttempts | None = None,
    ) -> None:
        self.config = config
        self.source = source
        self.draining = False
        self.listening = asyncio.Event()
        self.for_successor: list[NamedSocket] | None = None
        self._sockets = sockets or Sockets()
        self._admin_socket_names: dict[str, str] = {}
        self._handing_over: asyncio.Task[None] | None = None
        self._reloading: asyncio.Task[None] | None = None
        self._wants_reload = False
        self._stop, self._stop_now = asyncio.Event(), asyncio.Event()
        self._stay_s, self._drain_timeout_ms = 0.0, 0
        self._unexpected_seen: set[tuple[str, str]] = set()
        self._state = StateFile(config.state_file)
        self._connector = connector = Connector(
            config.cluster.security,
            max(CONNECT_TIMEOUT_MS, config.cluster.probe.timeout_ms),
            bootstrap=config.cluster.bootstrap_servers,
            allowed_hosts=config.cluster.allowed_hosts,
            address_map=config.cluster.address_map,
            frame_bytes_max=config.limits.frame_bytes,
            attempts=attempts,
        )
        self._access = connector.access
        driver = self.driver = Driver(core_of(config, start=random.randrange(1 << 16)), config)
        connector.own_addresses = driver.own_addresses
        driver.responses = Responses(driver)
        driver.identities.own_login = connector.access.login
        driver.broker_pool = self._pool = pool = BrokerPool(driver, connector, config.cluster.bootstrap_servers)
        self._reachability = Reachability(pool, lambda: self.config.cluster.bootstrap_servers, self._follow_brokers)
        driver.reachability = self._reachability
        # An idle sidecar would otherwise lack the log head for up to a minute after its logins work again.
        self._health = BrokerHealth(pool, driver.log_throttle, lambda: driver.handle(StateRequested()))
        driver.health = self._health
        pool.health = self._health
        self._file_budget = FileBudget(driver, inherited=len(self._sockets.unused))
        self._listeners: list[Listener] = [
            Listener(
                driver,
                each,
                self._state,
                self._access,
                listener_tls(each),
                self._sockets,
                self._reachability.state,
                extra_ports(config, each),
                lambda: self._file_budget.refusal(self._listeners),
            )
            for each in config.listeners
        ]
        driver.listeners = list(self._listeners)
        self.discovery = pool.discovery
        self._bootstrap_watch = BootstrapWatch(pool, pool.discovery, self._needs_cluster)
        driver.bootstrap_watch = self._bootstrap_watch
        hosts = frozenset({socket.gethostname(), *(listener.advertised.host for listener in config.listeners)})
        allows_remote = config.admin.allow_remote_without_token
        self._admin = Admin(
            config.admin.bind, self._sources(documents), admin_token(config), hosts, allows_remote=allows_remote
        )
        self._reloader = Reloader(self, source, driver.counters)
        self._readiness_log = ReadinessLog(lambda: on_ready(self._ready_line()), driver.log_throttle)
        self._audit = AuditLog(driver.counters, driver.log_throttle)
        self._use_audit_file(audit_file(config))

    def stop(self, *, stay: bool = False, timeout_ms: int | None = None) -> None:
        """Starts a graceful shutdown, which waits for the clients to disconnect and forwards their remaining requests.

        A second call shuts down at once, and drops the requests that have not been delivered.

        Args:
            stay: the application may still be running. If a client is connected now, wait `drain.STAY_S` after the last
                disconnect, in case the application connects again.
            timeout_ms: how long clients may stay connected. None means `limits.drain_timeout_ms`.
        """
        if self.draining:
            self._stop_now.set()
            return
        # An upgrade may have disconnected all clients a moment ago.
        is_upgrading = self._handing_over is not None and not self._handing_over.done()
        self._stay_s = drain.STAY_S if stay and (self.driver.counters.client_connections or is_upgrading) else 0.0
        self._drain_timeout_ms = self.config.limits.drain_timeout_ms if timeout_ms is None else timeout_ms
        self.draining = True
        self._stop.set()
        if self._handing_over is not None:
            self._handing_over.cancel()

    def hand_over(self, check: Check | None = None) -> "asyncio.Task[None]":
        """Starts to close all client connections for an upgrade. The listening sockets stay open for the next process.

        The sockets are left in `for_successor`. A call of `stop` cancels the upgrade.

        Returns:
            The task that runs `HandOver.run`. When the task has succeeded, `run` returns.
        """

        async def hand_over() -> None:
            if not self.draining:
                await HandOver(self.driver, self._listeners, check).run()
                self._stop.set()

        if self._handing_over is None or self._handing_over.done():
            self._handing_over = asyncio.get_running_loop().create_task(hand_over())
        return self._handing_over

    def addresses(self) -> list[HostPort]:
        """Returns the addresses of the sidecar's listening sockets, including inherited sockets that are not in use."""
        sockets = [*(each for listener in self._listeners for each in listener.sockets()), *self._sockets.unused]
        return [self.config.admin.bind, *(HostPort(*each.socket.getsockname()[:2]) for each in sockets)]

    def reload(self) -> "asyncio.Task[None]":
        """Starts to reload the configuration and the files that it refers to, and returns the task.

        Any number of calls during a reload cause only one more reload.
        """

        async def reload() -> None:
            while self._wants_reload:
                self._wants_reload = False
                with self._catch_unexpected("reload"):
                    await self._reloader.reload(SIGNAL)
                    if not self.driver.counters.last_reload_refused:
                        self._bootstrap_watch.signalled()

        self._wants_reload = True
        if self._reloading is None or self._reloading.done():
            self._reloading = asyncio.get_running_loop().create_task(reload())
        return self._reloading

    def reconfigure(self, config: SidecarConfig, security: SecurityFiles) -> None:
        """Applies a new configuration to the running sidecar. ``config`` must not change any setting that takes effect
        only after a restart.
        """
        former, self.config = self.config, config
        limits = self.driver.limits = config.limits
        self.driver.core.reconfigure(
            gate_settings(config), sessions_max=limits.sessions, session_idle_ms=limits.session_idle_ms
        )
        # The core's timer was set for the old limits, and a `Tick` sets it again.
        self.driver.handle(Tick())
        self._access.replace(security.access)
        self.discovery.use(config.cluster.bootstrap_servers)
        self._connector.hosts = AdvertisedHosts(
            self._access, config.cluster.bootstrap_servers, config.cluster.allowed_hosts, config.cluster.address_map
        )
        self._connector.security = config.cluster.security
        self.driver.advice = config.cluster.security.advice
        self._connector.frame_bytes_max = limits.frame_bytes
        self._health.reloaded()
        for listener, context, section in zip(self._listeners, security.contexts, config.listeners, strict=True):
            listener.reconfigure(context, section.security.allowed_clients)
        self._admin.token = security.admin_token
        self._admin.allows_remote = config.admin.allow_remote_without_token
        if config.logging.audit_file != former.logging.audit_file:
            self._use_audit_file(security.audit_file)
        if (config.logging.level, config.logging.format) != (former.logging.level, former.logging.format):
            logs.configure(config.logging.level, config.logging.format, sys.stderr)

    def offered_secrets(self, on_change: Callable[[str, Sequence[str]], None], spares: Sequence[str]) -> OfferedSecrets:
        """Creates an `OfferedSecrets` object. If the brokers reject the sidecar's password, that object lets the
        sidecar switch to a newer password that a client has supplied.

        The caller has to run `OfferedSecrets.run`.
        """

        async def use(accepted: Access) -> None:
            async with self._reloader.lock:
                security = self._connector.security = self._access.take_login(accepted)
                cluster = self.config.cluster.model_copy(update={"security": security})
                self.config = self.config.model_copy(update={"cluster": cluster})

        is_lent = any(listener.identity == "sidecar" for listener in self.config.listeners)
        return OfferedSecrets(self._pool, use, on_change, spares, is_lent=is_lent)

    async def run(self) -> None:
        """Runs the sidecar until `stop` or `hand_over` ends it. If the cluster is unreachable, the sidecar keeps
        retrying.

        Raises:
            StartError: a configured port cannot be bound, or a bootstrap server leads to the sidecar itself.
        """
        loop = asyncio.get_running_loop()
        loop.set_exception_handler(self._unexpected)
        tasks: list[asyncio.Task[Any]] = []
        try:
            await self._open_ports()
            self._sockets.drop_own()
            self.listening.set()
            self._file_budget.log_low_limit(self._listeners)
            tasks.append(loop.create_task(self._keep_running("discovery", self.discovery.run)))
            tasks.append(loop.create_task(self._keep_running("bootstrap servers", self._bootstrap_watch.run)))
            tasks.append(loop.create_task(self._watch_files()))
            tasks.append(loop.create_task(self._watch_brokers()))
            watching = loop.create_task(self._watch_readiness())
            stopping = loop.create_task(self._stop.wait())
            tasks += [watching, stopping]
            await asyncio.wait((watching, stopping), return_when=asyncio.FIRST_COMPLETED)
            if watching.done():
                watching.result()
            if self.draining:
                await drain.wait_for_clients(self.driver, self._drain_timeout_ms, self._stay_s, self._stop_now)
        finally:
            await self._shut_down(tasks)

    def readiness(self) -> reports.Readiness:
        """Returns the readiness report that is served at `/readyz`."""
        listeners = self._listeners
        found = reports.readiness(
            self.driver.core.cluster,
            fault=None if self.discovery.described.is_set() else self.discovery.fault,
            unbound=[f"broker {n} on listener {x.name}: {why}" for x in listeners for n, why in x.unbound.items()],
            without_port=[
                f"broker {n} has no port on listener {x.name}" for x in listeners for n in sorted(x.without_port)
            ],
            draining=self.draining,
            given_up=self.driver.core.gate.given_up.for_any_write,
            needs_login=all(listener.lends_identity for listener in listeners),
        )
        if (warning := self._bootstrap_watch.warning) is not None:
            found = replace(found, reasons=(*found.reasons, warning))
        if self.driver.core.cluster.live:
            return replace(found, reasons=self._health.extend(found.reasons, FAULTS_MAX))
        return replace(found, reasons=(*found.reasons, *self._pool.faults()[:FAULTS_MAX]))

    def rejected_login(self) -> str | None:
        """Returns the error message with which a broker has rejected the sidecar's credentials. Returns None if the
        sidecar is logged in to any broker, or if no broker has rejected them.

        It also returns None if the sidecar has no credentials.
        """
        cluster = self.driver.core.cluster
        if self._access.login is None or cluster.logged_in:
            return None
        return next(iter(cluster.obstacles.refused_logins.values()), None)

    def _use_audit_file(self, file: AuditFile | None) -> None:
        self._audit.use(file)
        self.driver.audit = None if file is None else self._audit

    # Start

    def _sources(self, documents: Mapping[str, Callable[[], Any]]) -> Sources:
        driver, core = self.driver, self.driver.core

        def brokers() -> list[reports.Row]:
            return reports.broker_rows(core, self._state.ports, driver.now_ms(), self._health.report())

        return Sources(
            metrics=self._metrics,
            readiness=self.readiness,
            documents={
                "/summary": lambda: summary_row(
                    core, brokers(), self.readiness(), self.config.consistency, driver.counters, driver.now_ms()
                ),
                "/brokers": brokers,
                "/head": lambda: reports.head_row(core.cluster, driver.now_ms()),
                "/sessions": lambda: reports.session_rows(core, driver.now_ms()),
                "/held": lambda: reports.held_rows(core, driver.now_ms()),
                "/recent": lambda: reports.recent_rows(core, driver.now_ms()),
                "/config": lambda: self.config.model_dump(mode="json"),
                **documents,
            },
            refresh_cluster_state=driver.refresh_cluster_state,
            token=TokenPage(core, driver.scope, driver.request_token).respond,
        )

    def _metrics(self) -> bytes:
        # Imported at the first scrape. The import would take a tenth of the startup time, and a program may be waiting
        # for the start.
        from tidegate.sidecar.net.admin.metrics import SidecarCollector

        driver = self.driver
        return SidecarCollector(driver.core, driver.counters, driver.now_ms(), self._facts()).text()

    def _facts(self) -> reports.Facts:
        contexts = (self._access.context, *(listener.acceptor.context for listener in self._listeners))
        presented = [context.presented for context in contexts if context is not None and context.presented]
        return reports.Facts(
            readiness=self.readiness(),
            held=self.driver.held_by_listener(),
            without_port=len({node_id for listener in self._listeners for node_id in listener.without_port}),
            identities=len(self.driver.identities),
            certificates={str(file): ends_s for file, ends_s in presented},
            health=self._health.report(),
        )

    async def _open_ports(self) -> None:
        """Binds the bootstrap ports and the admin port.

        Raises:
            StartError: a port is in use. The message lists all such ports, so that the user can fix them all at once.
        """
        faults = self._open_listeners()
        try:
            await self._open_admin()
        except AdminBindError as error:
            faults.append(f"{error}; change admin.bind (--admin)")
        if faults:
            raise StartError("\n".join([*faults, *self._taken_node_ports()]))

    def _taken_node_ports(self) -> Iterator[str]:
        """Yields an error message for each listener whose range `node_ports` contains ports that are already in use.

        The whole range is tested, up to `NODE_PORTS_TRIED_MAX`, because it is not known yet which ports the brokers
        need.
        """
        own = {address.port for address in self.addresses()}
        for index, listener in enumerate(self.config.listeners):
            ports = range(listener.node_ports.first, listener.node_ports.last + 1)[:NODE_PORTS_TRIED_MAX]
            taken = [port for port in ports if port not in own and is_taken(HostPort(listener.bind.host, port))]
            if taken:
                more = len(taken) - NODE_PORTS_NAMED_MAX
                names = ", ".join(map(str, taken[:NODE_PORTS_NAMED_MAX])) + (f" and {more} more" if more > 0 else "")
                yield f"ports for brokers are in use too: {names}; change listeners[{index}].node_ports (--node-ports)"

    def _open_listeners(self) -> list[str]:
        """Opens all listeners, and returns an error message for each listener that cannot be opened."""
        faults = []
        extra = [(listener.host, listener.ports.extra.ports) for listener in self._listeners]
        self._sockets.keep_only([*configured_ports(self.config), *extra])
        for index, listener in enumerate(self._listeners):
            try:
                listener.open()
            except BindError as error:
                faults.append(f"{error}; change listeners[{index}].bind (--listen)")
            for node_id in listener.refusing:
                self._reachability.inherit_refusing_port(node_id)
        self._follow_brokers()
        return faults

    async def _open_admin(self) -> None:
        purposes = _admin_purposes(self.config.admin.bind)
        inherited: list[NamedSocket] = []
        for address, purpose in purposes.items():
            while each := self._sockets.take(address, purpose):
                inherited.append(each)
        names = {each.socket.getsockname()[0]: each.name for each in inherited}
        await self._admin.start([each.socket for each in inherited])
        for copy in self._admin.copy_sockets():
            with copy:
                address = HostPort(*copy.getsockname()[:2])
                self.driver.own_addresses.add((address.host, address.port))
                if address.host not in names:
                    new = named(purposes.get(address, ADMIN), copy)
                    names[address.host] = new.name
                    self._sockets.store(new)
        self._admin_socket_names = names

    def _check_node_ports(self) -> None:
        faults = [
            f"{reason}, which is the port of broker {node_id}; "
            f"free it or change listeners[{index}].node_ports (--node-ports)"
            for index, listener in enumerate(self._listeners)
            for node_id, reason in sorted(listener.unbound.items())[:NODE_PORTS_NAMED_MAX]
        ]
        if faults:
            raise StartError("\n".join(faults))

    # While the sidecar runs

    async def _keep_running(self, where: str, run: Callable[[], Awaitable[None]]) -> None:
        while True:
            with self._catch_unexpected(where):
                await run()
            await asyncio.sleep(RETRY_S)

    def _needs_cluster(self) -> bool:
        """Returns whether the current Kafka cluster is still in use. While it is in use, the sidecar does not switch
        automatically to another cluster that appears at the bootstrap addresses.

        This is the case while clients are connected. It is also the case during a shutdown, which still waits for the
        last writes, and during an upgrade, which disconnects clients that keep running.
        """
        is_upgrading = self._handing_over is not None and not self._handing_over.done()
        return self.driver.has_clients or self._stop.is_set() or is_upgrading

    async def _watch_files(self) -> None:
        while True:
            await asyncio.sleep(CHECK_INTERVAL_S)
            with self._catch_unexpected("reload"):
                await self._reloader.check_files()

    async def _watch_brokers(self) -> None:
        while True:
            await self._until_next_review()
            with self._catch_unexpected("ports"):
                self._reachability.review()
                self._follow_brokers()

    def _follow_brokers(self) -> None:
        for listener in self._listeners:
            listener.follow_brokers()

    async def _watch_readiness(self) -> None:
        """Runs a loop that logs each change of the sidecar's readiness and of its consistency guarantee. The loop also
        retries the ports that could not be bound.
        """
        # After a restart with inherited sockets, these faults are not fatal, because clients depend on this process.
        is_first = not self._sockets.had_predecessor
        if is_first and (faults := await self._connector.own_bootstrap_servers()):
            raise StartError("\n".join(faults))
        await self.discovery.described.wait()
        if is_first:
            self._check_node_ports()
        while True:
            with self._catch_unexpected("readiness"):
                for listener in self._listeners:
                    listener.retry()
                if not self.draining:
                    self._readiness_log.report(self.readiness(), self.driver.core.cluster.support)
            memory.space_out_full_collections(self.driver.counters.client_connections)
            await self._until_next_review()

    async def _until_next_review(self) -> None:
        """Sleeps until the next periodic check of the brokers. It sleeps longer while the sidecar is idle.

        A check looks at every broker. With a large cluster, these checks are most of the work of an idle sidecar.
        """
        cluster = self.driver.core.cluster
        roster = cluster.roster
        for _ in range(IDLE_INTERVALS):
            await asyncio.sleep(READINESS_INTERVAL_S)
            is_unchanged = cluster.roster is roster and len(roster.live) == len(cluster.members.addresses)
            if not (self.driver.core.probes.is_idle and is_unchanged):
                return

    def _ready_line(self) -> str:
        listeners = [(listener.advertised, self._state.ports[listener.name]) for listener in self.config.listeners]
        return reports.ready_line(listeners, self.driver.core.cluster.members.addresses, self.config.admin.bind)

    def _unexpected(self, loop: asyncio.AbstractEventLoop, context: dict[str, Any]) -> None:
        if loop.is_closed():
            # Errors from the last tasks of a closed event loop no longer matter.
            return
        error = context.get("exception")
        self._note_unexpected(context.get("message", "event loop"), error)
        # Restarts the core's timer, in case the exception interrupted it.
        loop.call_later(RETRY_S, self.driver.handle, Tick())

    @contextlib.contextmanager
    def _catch_unexpected(self, where: str) -> Iterator[None]:
        """Catches any exception in the ``with`` block and reports it, so that the sidecar keeps running."""
        try:
            yield
        except Exception as error:  # noqa: BLE001 - see above
            self._note_unexpected(where, error)

    def _note_unexpected(self, where: str, error: BaseException | None) -> None:
        """Counts an unexpected exception. Logs the traceback only once for each exception type and source line."""
        self.driver.counters.internal_errors += 1
        frame = error.__traceback__ if error is not None else None
        while frame is not None and frame.tb_next is not None:
            frame = frame.tb_next
        location = where if frame is None else f"{frame.tb_frame.f_code.co_filename}:{frame.tb_lineno}"
        known = (type(error).__name__, location)
        if known in self._unexpected_seen or len(self._unexpected_seen) >= EXCEPTIONS_MAX:
            return
        self._unexpected_seen.add(known)
        log.error("unexpected, please report: %s: %r", where, error, exc_info=error)

    # Shutdown

    async def _shut_down(self, tasks: list[asyncio.Task[Any]]) -> None:
        driver = self.driver
        self._reachability.close()
        if self._handing_over is not None:
            self._handing_over.cancel()
        if self._stop.is_set() and not self.draining:
            self._keep_for_successor()
        for listener in self._listeners:
            listener.close()
        if self.for_successor is None:
            await drain.finish(driver, self._stop_now)
            await drain.wait_for_writes(driver, self._stop_now)
        else:
            drain.abort(driver)
        self._sockets.close()
        if self._reloading is not None:
            tasks.append(self._reloading)
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)
        self._reloader.close()
        driver.close()
        driver.broker_pool.close()
        await drain.wait_for_connections(
            driver, drain.CLOSE_TIMEOUT_S if self.for_successor is None else UPGRADE_CLOSE_S
        )
        driver.audit = None
        self._access.close()
        await self._audit.close()
        driver.log_throttle.close()
        await self._admin.close()
        await self._state.flush()

    def _keep_for_successor(self) -> None:
        listeners = self._listeners
        kept = [*(each for listener in listeners for each in listener.sockets()), *self._sockets.unused]
        self.for_successor = [NamedSocket(name, bound.dup()) for name, bound in kept]
        for copy in self._admin.copy_sockets():
            self.for_successor.append(NamedSocket(self._admin_socket_names[copy.getsockname()[0]], copy))


def _admin_purposes(bind: HostPort) -> dict[HostPort, str]:
    """Returns the addresses on which the admin HTTP server can listen. Each address is mapped to a name for its socket,
    `ADMIN` or `ADMIN_IPV4`.
    """
    if is_any_ipv6(bind.host):
        return {bind: ADMIN, HostPort(ANY_IPV4, bind.port): ADMIN_IPV4}
    return {bind: ADMIN}


def configured_ports(config: SidecarConfig) -> list[tuple[str, range]]:
    """Returns each host and port range that the configuration allows the sidecar to listen on."""
    binds = [*_admin_purposes(config.admin.bind), *(listener.bind for listener in config.listeners)]
    nodes = [(each.bind.host, range(each.node_ports.first, each.node_ports.last + 1)) for each in config.listeners]
    return [*((bind.host, range(bind.port, bind.port + 1)) for bind in binds), *nodes]
