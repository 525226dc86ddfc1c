"""Decides when a new client makes the sidecar ask the bootstrap servers that are load balancers for their cluster id.

A load balancer keeps its IP address when it is pointed to another cluster, so DNS does not reveal that move. Every
bootstrap server that does not resolve to a broker's own address is treated as a load balancer.

Asking costs a connection and a login. So only a new client causes it, and never while the sidecar's login is missing or
rejected. `bootstrap_watch` sends the requests, and acts on the responses.
"""

import asyncio
from collections import Counter
from collections.abc import Mapping, Sequence
from math import inf
from typing import Final

from tidegate.config.values import HostPort
from tidegate.sidecar.net.brokers.probes.broker_monitor import BrokerMonitor
from tidegate.sidecar.net.credentials.sasl import Credentials

FIRST_CLIENT_S: Final = 5.0
"""A client that finds no other client connected causes a request, unless the last request is more recent than this."""
FURTHER_CLIENT_S: Final = 30.0
"""The minimum time between two requests while clients stay connected."""
REJECTED_S: Final = 900.0
"""How long the load balancers are not asked after one of them has rejected the sidecar's secret.

It is longer than the pause of `LoginAttempts`, because a load balancer that leads to another cluster rejects for ever,
and the sidecar works without its response.
"""


class LoadBalancers:
    """Knows which bootstrap servers are load balancers, and when they were last asked for their cluster id.

    Attributes:
        addresses: the IP addresses of each bootstrap server, from the latest DNS lookups. The owner sets them.
    """

    def __init__(self, monitor: BrokerMonitor) -> None:
        self.addresses: Mapping[HostPort, Sequence[HostPort]] = {}
        self._monitor = monitor
        self._now_s = asyncio.get_running_loop().time
        # Nothing is due until discovery has asked for the first time.
        self._asked_s = inf
        self._rejected: Credentials | None = None
        self._rejected_until_s = -inf

    def is_due(self, *, has_clients: bool) -> bool:
        """Returns whether a client that arrives now makes the sidecar ask the load balancers."""
        pause_s = FURTHER_CLIENT_S if has_clients else FIRST_CLIENT_S
        return self._now_s() >= self._asked_s + pause_s and self._may_log_in and bool(self.servers())

    def servers(self) -> list[HostPort]:
        """Returns the bootstrap servers that do not resolve to a broker's own address."""
        members = self._monitor.cluster.members
        advertised = {HostPort(at.host, at.port) for at in (*members.addresses.values(), *members.fenced.values())}
        servers = [server for server in self._monitor.connector.hosts.bootstrap if server not in advertised]
        own = self._own_addresses(up_only=False) if servers else set()
        return [server for server in servers if own.isdisjoint(map(str, self.addresses.get(server, ())))]

    @property
    def can_move_the_sidecar(self) -> bool:
        """Whether the load balancers' responses could lead to a switch of cluster. They cannot if another bootstrap
        server is a running broker of the present cluster.
        """
        own = self._own_addresses(up_only=True)
        return all(own.isdisjoint(map(str, found)) for found in self.addresses.values())

    def record_request(self) -> None:
        """Records that the bootstrap servers are being asked for their cluster id now."""
        self._asked_s = self._now_s()

    def record_rejection(self) -> None:
        """Records that a bootstrap server has rejected the sidecar's login."""
        self._rejected = self._credentials
        self._rejected_until_s = self._now_s() + REJECTED_S

    def forget_rejection(self) -> None:
        """Allows a rejected secret to be tried again."""
        self._rejected_until_s = -inf

    @property
    def _credentials(self) -> Credentials | None:
        access = self._monitor.connector.access
        return None if access.login is None else access.current()

    @property
    def _may_log_in(self) -> bool:
        cluster = self._monitor.cluster
        if not cluster.logged_in or cluster.obstacles.refused_logins or self._monitor.health.is_login_rejected:
            return False
        return self._now_s() >= self._rejected_until_s or self._credentials != self._rejected

    def _own_addresses(self, *, up_only: bool) -> set[str]:
        """Returns the IP addresses and ports that belong to exactly one broker.

        An address that several brokers share belongs to a gateway, which routes by the TLS server name.
        """
        owners = Counter(
            address
            for node_id, broker in self._monitor.cluster.view.brokers.items()
            if broker.up or not up_only
            for address in {broker.resolved_address, *self._monitor.history_of(node_id).latest}
        )
        return {address for address, count in owners.items() if count == 1}
