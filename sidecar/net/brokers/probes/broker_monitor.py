"""Watches the brokers of a cluster, for the sidecar (`broker_pool`) and for the commands (`cluster_client`) alike.

`sidecar.core.cluster` orders what to ask of which broker; the monitor has a `BrokerProbe` for each that does it, and
the responses go back as events. `discovery` finds the brokers. Knows nothing of clients.
"""

import math

from tidegate.config.rules import is_tls
from tidegate.config.values import HostPort
from tidegate.runtime.unpatched import time
from tidegate.sidecar.core.cluster.actions import CheckProbe, MarkDown, Probe, ProbeHead, ResetProbe, Unwatch, Watch
from tidegate.sidecar.core.cluster.events import ClusterDescribed, ProbeClosed
from tidegate.sidecar.core.cluster.ids import NodeId, is_bootstrap
from tidegate.sidecar.core.cluster.probes.schedule import ProbeSchedule
from tidegate.sidecar.core.exchanges.actions import Action
from tidegate.sidecar.net.brokers.addresses.lookup_history import LookupHistory, is_shared
from tidegate.sidecar.net.brokers.addresses.lookup_schedule import LOOKUP_S_MAX
from tidegate.sidecar.net.brokers.addresses.surroundings import Surroundings
from tidegate.sidecar.net.brokers.broker_connection import BrokerConnection
from tidegate.sidecar.net.brokers.broker_unavailable import BrokerUnavailable
from tidegate.sidecar.net.brokers.connector import Connector
from tidegate.sidecar.net.brokers.probes.broker_probe import BrokerProbe, ProbeOwner


class BrokerMonitor(Surroundings):
    """The connections to all watched brokers.

    Attributes:
        owner: takes their events.
        probes, cluster: what is planned, and what is known; only the owner changes them.
    """

    def __init__(self, owner: ProbeOwner, probes: ProbeSchedule, connector: Connector) -> None:
        self.owner = owner
        self.probes = probes
        self.cluster = probes.cluster
        self.connector = connector
        self._brokers: dict[NodeId, BrokerProbe] = {}
        self._spare: dict[HostPort, BrokerConnection] = {}
        # The advertised address of each broker that counters may name, also after it has left.
        self._counted: dict[NodeId, HostPort] = {}
        self._histories: dict[NodeId, LookupHistory] = {}
        # A move that fails is repeated often, and must not cause lookups of all names each time.
        self._next_lookups_s = -math.inf

    def described(self, found: ClusterDescribed, server: HostPort, connection: BrokerConnection | None) -> None:
        """Reports the result of discovery.

        Args:
            connection: one that was opened to ``server`` for it. A new broker at that address takes it for its probes,
                which saves a login; otherwise it is closed.
        """
        if connection is not None:
            self._spare[server] = connection
        is_current = not self.cluster.lists.is_outdated(found.position, self.cluster.view)
        displaced = self._displaced(found) if is_current else []
        try:
            for node_id in displaced:
                # The core keeps an unlisted broker only while that broker responds.
                self.owner.handle(ProbeClosed(node_id, "ours"))
                self.close_clients(node_id)
            self.owner.handle(found)
        finally:
            if (unused := self._spare.pop(server, None)) is not None:
                unused.close()
        if is_current:
            self._drop_counters(found, displaced)

    def _displaced(self, found: ClusterDescribed) -> list[NodeId]:
        """Returns the fenced or unlisted brokers at whose address another broker responds."""
        missing = [self._brokers[n] for n in self.cluster.members.missing_from(found.brokers) if n in self._brokers]
        if not missing:
            return []
        advertised = {HostPort(at.host, at.port) for at in found.brokers}
        # With TLS, the name in the handshake may choose among the brokers behind one IP address.
        listed = () if is_tls(self.connector.security.protocol) else found.brokers
        probed = {self._brokers[at.node_id].probed_address for at in listed if at.node_id in self._brokers} - {None}
        return [
            broker.node_id
            for broker in missing
            if broker.is_misdirected or broker.address.server in advertised or broker.probed_address in probed
        ]

    def _drop_counters(self, found: ClusterDescribed, displaced: list[NodeId]) -> None:
        """Drops the counters of brokers that no longer exist. Kafka 3.9 also omits a broker that is only stopped."""
        members = self.cluster.members
        counters = self.owner.counters
        advertised = {HostPort(at.host, at.port) for at in found.brokers}
        for node_id in self._counted.keys() - members.addresses.keys() - members.fenced.keys():
            if found.lists_fenced or node_id in displaced or self._counted[node_id] in advertised:
                del self._counted[node_id]
                del self._histories[node_id]
                for by_cause in (counters.probe_failures, counters.given_up):
                    for key in [key for key in by_cause if key[0] == node_id]:
                        del by_cause[key]

    def execute(self, action: Action) -> None:
        """Executes an action about probes; ignores others, and those for a broker that is no longer watched."""
        brokers = self._brokers
        match action:
            case Watch(address):
                server = HostPort(address.host, address.port)
                spare = self._spare.pop(server, None)
                brokers[address.node_id] = BrokerProbe(self.owner, self.connector, address, self.probes, spare, self)
                if not is_bootstrap(address.node_id):
                    self._counted[address.node_id] = server
            case Unwatch(node_id) if node_id in brokers:
                brokers.pop(node_id).close()
            case Probe(node_id, sent) if node_id in brokers:
                brokers[node_id].probe(sent)
            case ProbeHead(via, sent) if via in brokers:
                brokers[via].probe_head(sent)
            case CheckProbe(node_id) if node_id in brokers:
                brokers[node_id].check_probe()
            case MarkDown(node_id) if node_id in brokers:
                brokers[node_id].mark_down()
            case ResetProbe(node_id) if node_id in brokers:
                brokers[node_id].reset_probe()

    def history_of(self, node_id: NodeId) -> LookupHistory:
        """Keeps a history for as long as the broker's counters. A stand-in is only another name for some broker."""
        return LookupHistory() if is_bootstrap(node_id) else self._histories.setdefault(node_id, LookupHistory())

    def probe_opened(self, node_id: NodeId, address: str) -> None:
        """Tells the other brokers, whose names may have had this address until now."""
        for broker in self._brokers.values():
            if broker.node_id != node_id:
                broker.address_taken(address)

    def move_begun(self) -> None:
        """Schedules a DNS lookup for each broker, because brokers behind one load balancer change addresses together.

        Otherwise a client that starts would wait for a move at its bootstrap broker, and again at its leader.
        """
        now_s = time.monotonic()
        if now_s >= self._next_lookups_s:
            self._next_lookups_s = now_s + LOOKUP_S_MAX
            for broker in self._brokers.values():
                broker.address.check_soon()

    def has_passed_to_another(self, node_id: NodeId, address: str) -> bool:
        """Returns whether a resolved address has left this broker's name, and another broker has the address now.

        The probe connections alone do not tell, because a broker with several addresses is probed at only one.
        """
        own = self._brokers[node_id].address.history
        if address in own.latest:
            return False
        # Only the name in a TLS handshake can choose among the brokers behind one address.
        if is_tls(self.connector.security.protocol) and is_shared(address, self._histories.values()):
            return False
        return any(
            broker.is_probed_at(address) or broker.address.history.seen_s(address) > own.seen_s(address)
            for other, broker in self._brokers.items()
            if other != node_id and not is_bootstrap(other)
        )

    def faults(self) -> list[str]:
        """Returns a clause for each broker that could not be connected to: its name, its address and the reason."""
        return [f"{broker.name}: {broker.fault}" for _, broker in sorted(self._brokers.items()) if broker.fault]

    def close(self) -> None:
        """Closes all connections."""
        for node_id in list(self._brokers):
            self.execute(Unwatch(node_id))

    def broker(self, node_id: NodeId) -> BrokerProbe:
        """Returns the connections to a broker.

        Raises:
            BrokerUnavailable: it is not watched.
        """
        if (broker := self._brokers.get(node_id)) is None:
            raise BrokerUnavailable("closed", "it is not in the list of live brokers")
        return broker
