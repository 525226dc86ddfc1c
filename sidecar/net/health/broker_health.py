"""Collects two kinds of broker problems for the admin reports: failing new connections (`Trials`), and TLS certificates
that expire soon (`Certificates`).
"""

import asyncio
from collections.abc import Callable, Sequence
from typing import Final, final

from tidegate.sidecar.core.cluster.ids import NodeId, is_bootstrap
from tidegate.sidecar.core.cluster.new_connections import with_faults
from tidegate.sidecar.net.admin.log_throttle import LogThrottle
from tidegate.sidecar.net.admin.reports import Health
from tidegate.sidecar.net.brokers.broker_unavailable import BrokerUnavailable
from tidegate.sidecar.net.brokers.probes.broker_monitor import BrokerMonitor
from tidegate.sidecar.net.brokers.probes.broker_probe import BrokerProbe
from tidegate.sidecar.net.health.certificates import Certificates
from tidegate.sidecar.net.health.trials import Trials
from tidegate.sidecar.net.health_watcher import HealthWatcher

CONNECTIONS_MAX: Final = 4
"""How many test connections are opened at once. Handshakes with all brokers of a large cluster would delay the
clients.
"""


@final
class BrokerHealth(HealthWatcher):
    """Passes events about new broker connections to `Trials` and `Certificates`, and combines their results.

    Each background task belongs to a `BrokerProbe`, and ends when that `BrokerProbe` is closed.

    Args:
        on_login_restored: see `Trials`.
    """

    def __init__(self, monitor: BrokerMonitor, throttle: LogThrottle, on_login_restored: Callable[[], None]) -> None:
        slots = asyncio.Semaphore(CONNECTIONS_MAX)
        self._monitor = monitor
        self._trials = Trials(monitor, throttle, slots, on_login_restored)
        self._certificates = Certificates(throttle, slots)

    def connection_opened(self, node_id: NodeId, tls: object) -> None:
        """Records the broker's TLS certificate from a new connection."""
        if tls is not None and (broker := self._broker(node_id)) is not None:
            self._certificates.handshake_done(broker, tls)

    def connection_failed(self, node_id: NodeId) -> None:
        """Called when an attempt to connect to a broker has failed. Schedules a test connection, to find out whether
        new connections keep failing.
        """
        if (broker := self._broker(node_id)) is not None:
            self._trials.connection_failed(broker)

    def probe_opened(self, node_id: NodeId, tls: object) -> None:
        """Records the broker's TLS certificate, and records that new connections to the broker work."""
        self.connection_opened(node_id, tls)
        self._trials.probe_opened(node_id)

    def unwatch(self, node_id: NodeId) -> None:
        """Stops checking a broker, and removes it from the reports."""
        self._trials.forget(node_id)
        self._certificates.forget(node_id)

    def reloaded(self) -> None:
        """Starts a test connection to every broker after a configuration reload, if the sidecar uses TLS or SASL."""
        access = self._monitor.connector.access
        if access.context is not None or access.login is not None:
            for broker in self._brokers():
                self._trials.reloaded(broker)

    @property
    def is_login_rejected(self) -> bool:
        """Whether the latest test connection to some broker has failed at the login."""
        return any(fault.is_login for fault in self._trials.faults.values())

    def extend(self, reasons: Sequence[str], added_max: int) -> tuple[str, ...]:
        """Returns the messages for the `/readyz` endpoint: first the given ``reasons``, and then at most ``added_max``
        messages about broker problems.

        The most urgent problems come first.
        """
        extended = (*with_faults(reasons, self._trials.faults), *self._certificates.warnings)
        return extended[: len(reasons) + added_max]

    def report(self) -> Health:
        """Returns the brokers' connection failures and certificate expiry times, for `/brokers` and the metrics."""
        return Health(
            probe_faults={broker.node_id: str(broker.fault) for broker in self._brokers() if broker.fault},
            trial_faults={node_id: fault.text for node_id, fault in self._trials.faults.items()},
            certificate_ends_s=self._certificates.ends_s,
            ending_certificates=frozenset(self._certificates.ending),
        )

    def _brokers(self) -> list[BrokerProbe]:
        return [broker for broker in map(self._broker, self._monitor.cluster.members.addresses) if broker is not None]

    def _broker(self, node_id: NodeId) -> BrokerProbe | None:
        """Returns the `BrokerProbe` of a broker, or None if the broker has left the cluster.

        The result is also None for a bootstrap server, because its made-up node id would be misleading in a report.
        """
        try:
            return None if is_bootstrap(node_id) else self._monitor.broker(node_id)
        except BrokerUnavailable:
            return None
