"""Tests whether the sidecar can still open new connections to a broker. Each test opens one connection, and is called a
*trial*. The *probe connection* is the permanent connection on which the sidecar monitors the broker. It can keep
working while new connections fail.

`core.cluster.new_connections` decides when to make a trial. Each change of the result is logged.
"""

import asyncio
import contextlib
import logging
from collections import defaultdict
from collections.abc import Callable
from typing import Final, final

from tidegate.sidecar.core.cluster.ids import NodeId, broker_name
from tidegate.sidecar.core.cluster.new_connections import CLOSED_EARLY, Fault, TrialSchedule
from tidegate.sidecar.net.admin.log_throttle import LogThrottle
from tidegate.sidecar.net.brokers.broker_unavailable import BrokerUnavailable, in_time
from tidegate.sidecar.net.brokers.probes.broker_monitor import BrokerMonitor
from tidegate.sidecar.net.brokers.probes.broker_probe import BrokerProbe
from tidegate.sidecar.net.credentials.sasl import TrialLogin

log = logging.getLogger("tidegate.links")

SLOW_SHARE: Final = 0.25
"""If a probe takes more than this fraction of a trial's timeout, the broker is slow, and a trial that times out is
inconclusive.
"""


@final
class Trials:
    """Runs the trials for all brokers, and keeps the latest result for each broker.

    Args:
        slots: limits how many connections are opened at once.
        on_login_restored: called when a broker accepts a login after a trial has failed at the login.
    """

    def __init__(
        self,
        monitor: BrokerMonitor,
        throttle: LogThrottle,
        slots: asyncio.Semaphore,
        on_login_restored: Callable[[], None],
    ) -> None:
        self._on_login_restored = on_login_restored
        self._monitor = monitor
        self._throttle = throttle
        self._slots = slots
        self._loop = asyncio.get_running_loop()
        self._schedules: defaultdict[NodeId, TrialSchedule] = defaultdict(TrialSchedule)
        self._tasks: dict[NodeId, asyncio.Task[None]] = {}

    @property
    def faults(self) -> dict[NodeId, Fault]:
        """The error of each broker's last trial, if that trial has failed. Only brokers with a working probe connection
        are included.
        """
        working = self._monitor.cluster.logged_in
        return {node_id: each.fault for node_id, each in self._schedules.items() if each.fault and node_id in working}

    def connection_failed(self, broker: BrokerProbe) -> None:
        """Schedules a trial, because a new connection to the broker has failed. Does nothing if a trial is already
        scheduled, or if the probe connection is down too.
        """
        schedule = self._schedules[broker.node_id]
        if schedule.due_s is None and broker.node_id in self._monitor.cluster.logged_in:
            schedule.connection_failed(self._loop.time())
            self._restart(broker)

    def reloaded(self, broker: BrokerProbe) -> None:
        """Starts a trial after a configuration reload. A running trial is cancelled, because it might use the old
        settings.
        """
        self._schedules[broker.node_id].reloaded(self._loop.time())
        self._restart(broker)

    def probe_opened(self, node_id: NodeId) -> None:
        """Records that a new probe connection has opened. This shows that new connections work, so it has the same
        effect as a successful trial.
        """
        if node_id in self._tasks:
            self._cancel(node_id)
            self._record(node_id, None)

    def forget(self, node_id: NodeId) -> None:
        """Cancels the trials for a broker, and forgets their result."""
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
        """Makes one trial. Returns the reason why the new connection has failed, or None if it has worked.

        A failure counts only if the probe connection responds both before and after the trial. While logins are paused
        (`LoginAttempts`), the trial waits, because a rejection by another broker says nothing about this broker.

        Raises:
            BrokerUnavailable: the probe connection also fails, or is so slow that a timeout proves nothing.
        """
        before_ms = await self._probe_ms(broker)
        error = await self._connect(broker)
        while error is not None and error.paused_s is not None:
            await asyncio.sleep(error.paused_s)
            error = await self._connect(broker)
        if error is None:
            return None
        after_ms = await self._probe_ms(broker)
        if error.cause == "timeout" and max(before_ms, after_ms) > SLOW_SHARE * self._monitor.connector.timeout_ms:
            raise error
        return self._fault_of(error, broker)

    async def _connect(self, broker: BrokerProbe) -> BrokerUnavailable | None:
        """Opens a new connection, logs in if the cluster uses SASL, and sends ApiVersions. Returns the error, or None
        on success.

        The login continues if the trial is cancelled, for example by a second reload, because `LoginAttempts` has to
        see a rejection.
        """
        failure: BrokerUnavailable | None = None

        async def connect() -> None:
            nonlocal failure
            login = broker.login
            try:
                connection = await broker.connect(None if login is None else TrialLogin(login))
                with contextlib.closing(connection):
                    async with in_time(self._monitor.connector.timeout_ms):
                        await connection.api_versions()
            except BrokerUnavailable as error:
                failure = error

        await self._slots.acquire()
        connecting = broker.start_task(connect())
        connecting.add_done_callback(lambda _: self._slots.release())
        await asyncio.shield(connecting)
        return failure

    async def _probe_ms(self, broker: BrokerProbe) -> float:
        """Sends ApiVersions on the probe connection, and returns the response time in ms.

        The wait ends at the latest when the sidecar finds that the broker is down.
        """
        sent_s = self._loop.time()
        await broker.probe_connection.api_versions()
        return (self._loop.time() - sent_s) * 1000

    def _fault_of(self, error: BrokerUnavailable, broker: BrokerProbe) -> Fault:
        # The usual message for an early close blames the security protocol, but the working probe shows that the
        # protocol is right.
        text = CLOSED_EARLY if error.is_early_close else str(error)
        server = broker.address.server
        dialled = self._monitor.connector.hosts.mapped(server) or server
        cause = text.replace(str(dialled), "").replace(server.host, "")
        # Some servers reject a login by closing the connection.
        is_login = broker.login is not None and error.cause in ("login", "closed") and not error.is_early_close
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
            if former.is_login:
                self._loop.call_soon(self._on_login_restored)
