"""Makes the trial connections that `core.cluster.new_connections` plans, and logs each change of their result."""

import asyncio
import contextlib
import logging
from collections import defaultdict
from functools import partial
from typing import Final, final

from tidegate.sidecar.core.cluster.ids import NodeId, broker_name
from tidegate.sidecar.core.cluster.new_connections import CLOSED_EARLY, Fault, TrialSchedule
from tidegate.sidecar.net.admin.log_throttle import LogThrottle
from tidegate.sidecar.net.brokers.broker_unavailable import BrokerUnavailable, in_time
from tidegate.sidecar.net.brokers.probes.broker_monitor import BrokerMonitor
from tidegate.sidecar.net.brokers.probes.broker_probe import BrokerProbe
from tidegate.sidecar.net.credentials.sasl import Login, TrialLogin
from tidegate.sidecar.net.health.login_turns import LoginTurns, may_be_rejection

log = logging.getLogger("tidegate.links")

SLOW_SHARE: Final = 0.25
"""If a probe takes this share of a trial's timeout, the broker is so slow that a trial's timeout proves nothing."""


@final
class Trials:
    """The trials of all brokers.

    Args:
        slots: limits the connections that are opened at once.
    """

    def __init__(self, monitor: BrokerMonitor, throttle: LogThrottle, slots: asyncio.Semaphore) -> None:
        self._monitor = monitor
        self._throttle = throttle
        self._slots = slots
        self._loop = asyncio.get_running_loop()
        self._schedules: defaultdict[NodeId, TrialSchedule] = defaultdict(TrialSchedule)
        self._tasks: dict[NodeId, asyncio.Task[None]] = {}
        self._login_turns = LoginTurns()

    @property
    def faults(self) -> dict[NodeId, Fault]:
        """Why new connections fail, for the brokers whose probe works."""
        working = self._monitor.cluster.logged_in
        return {node_id: each.fault for node_id, each in self._schedules.items() if each.fault and node_id in working}

    def connection_failed(self, broker: BrokerProbe) -> None:
        """Plans a trial, unless the broker's probe reports a fault already."""
        schedule = self._schedules[broker.node_id]
        if schedule.due_s is None and broker.node_id in self._monitor.cluster.logged_in:
            schedule.connection_failed(self._loop.time())
            self._restart(broker)

    def reloaded(self, broker: BrokerProbe) -> None:
        """Begins a trial, in place of a running trial that may have the former settings."""
        self._schedules[broker.node_id].reloaded(self._loop.time())
        self._login_turns.reloaded()
        self._restart(broker)

    def probe_opened(self, node_id: NodeId) -> None:
        """Counts a new probe connection as a successful trial."""
        if node_id in self._tasks:
            self._cancel(node_id)
            self._record(node_id, None)

    def forget(self, node_id: NodeId) -> None:
        """Drops a broker that is no longer watched."""
        self._cancel(node_id)
        self._schedules.pop(node_id, None)

    def _cancel(self, node_id: NodeId) -> None:
        if (task := self._tasks.pop(node_id, None)) is not None:
            task.cancel()

    def _restart(self, broker: BrokerProbe) -> None:
        self._cancel(broker.node_id)
        self._tasks[broker.node_id] = broker.start_task(self._run(broker))

    async def _run(self, broker: BrokerProbe) -> None:
        schedule = self._schedules[broker.node_id]
        while schedule.due_s is not None:
            await asyncio.sleep(schedule.due_s - self._loop.time())
            try:
                self._record(broker.node_id, await self._trial(broker))
            except BrokerUnavailable:
                schedule.inconclusive(self._loop.time())
        del self._tasks[broker.node_id]

    async def _trial(self, broker: BrokerProbe) -> Fault | None:
        """Returns why a new connection fails although the probe connection responds before and after; else None.

        Raises:
            BrokerUnavailable: the probe connection does no better.
        """
        # The probes are outside the turn for the login, so that a broker which hangs delays no other broker's trial.
        before_ms = await self._probe_ms(broker)
        connect = partial(self._connect, broker)
        login = broker.login
        error = await (connect(None) if login is None else self._login_turns.take(broker, login, connect))
        if error is None:
            return None
        after_ms = await self._probe_ms(broker)
        if error.cause == "timeout" and max(before_ms, after_ms) > SLOW_SHARE * self._monitor.connector.timeout_ms:
            raise error
        return self._fault_of(error, broker)

    async def _connect(self, broker: BrokerProbe, login: Login | None) -> BrokerUnavailable | None:
        """Asks for a response on a new connection, after the login if there is one; returns why none has come."""
        try:
            async with self._slots:
                connection = await broker.connect(None if login is None else TrialLogin(login))
                with contextlib.closing(connection):
                    async with in_time(self._monitor.connector.timeout_ms):
                        await connection.api_versions()
        except BrokerUnavailable as error:
            return error
        return None

    async def _probe_ms(self, broker: BrokerProbe) -> float:
        """Times a request on the probe connection. The wait ends at the latest when the broker is found to be down."""
        sent_s = self._loop.time()
        await broker.probe_connection.api_versions()
        return (self._loop.time() - sent_s) * 1000

    def _fault_of(self, error: BrokerUnavailable, broker: BrokerProbe) -> Fault:
        # The usual text of an early close suspects the security protocol, which the probe has shown to be right.
        text = CLOSED_EARLY if error.is_early_close else str(error)
        server = broker.address.server
        dialled = self._monitor.connector.hosts.mapped(server) or server
        cause = text.replace(str(dialled), "").replace(server.host, "")
        is_login = broker.login is not None and may_be_rejection(error)
        return Fault(text=text, cause=cause, is_login=is_login)

    def _record(self, node_id: NodeId, fault: Fault | None) -> None:
        schedule = self._schedules[node_id]
        former = schedule.fault
        subject = f"new connections to {broker_name(node_id)}"
        if fault is not None:
            schedule.failed(fault, self._loop.time())
            self._throttle.log_state(log, logging.WARNING, subject, f"fail, although its probe works: {fault.text}")
            return
        schedule.succeeded(self._loop.time())
        if former is not None:
            self._throttle.log_state(log, logging.INFO, subject, "work again")
