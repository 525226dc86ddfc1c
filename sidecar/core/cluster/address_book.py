"""The addresses that Metadata gives for the brokers, which are the addresses that a direct client dials.

Discovery uses DescribeCluster, because only that response lists fenced brokers. But a gateway may replace the
addresses in Metadata alone. The addresses in DescribeCluster then lead nowhere, or past the gateway. So discovery asks
for Metadata too, and this book keeps the result until DescribeCluster lists something else.

Knows nothing of connections, nor of which brokers are watched.
"""

from collections.abc import Sequence
from dataclasses import replace

from tidegate.sidecar.core.cluster.events import Address, ClusterDescribed
from tidegate.sidecar.core.cluster.ids import NodeId

_Listed = tuple[frozenset[Address], frozenset[Address]]
"""The live and the fenced brokers of a DescribeCluster response, in any order."""


class AddressBook:
    """The last address from Metadata of each broker that the cluster lists.

    Attributes:
        have_differed: Metadata has named an address that DescribeCluster did not. That is never forgotten.
    """

    def __init__(self) -> None:
        self.have_differed = False
        self._cluster_id: str | None = None
        self._addresses: dict[NodeId, Address] = {}
        self._compared: _Listed | None = None

    def look_up(self, described: ClusterDescribed) -> ClusterDescribed | None:
        """Returns a DescribeCluster response with the addresses from Metadata; None if Metadata has to be asked for."""
        if described.cluster_id != self._cluster_id or _listed(described) != self._compared:
            return None
        return self._with_addresses(described, [address.node_id for address in described.brokers])

    def update(self, described: ClusterDescribed, metadata: Sequence[Address]) -> ClusterDescribed:
        """Takes the brokers of the Metadata response that followed a description; returns the cluster to use.

        Metadata is the later response, so a broker that it omits is left out.
        """
        registered = {(at.node_id, at.host, at.port) for at in (*described.brokers, *described.fenced)}
        self.have_differed |= any((at.node_id, at.host, at.port) not in registered for at in metadata)

        fenced = {address.node_id for address in described.fenced}
        former = self._addresses if described.cluster_id == self._cluster_id else {}
        self._cluster_id = described.cluster_id
        self._addresses = {node_id: address for node_id, address in former.items() if node_id in fenced}
        self._addresses |= {address.node_id: address for address in metadata}

        live = [address.node_id for address in metadata if address.node_id not in fenced]
        # If a broker was fenced between the two requests, the same description may be true again the next time.
        has_same_brokers = set(live) == {address.node_id for address in described.brokers}
        self._compared = _listed(described) if has_same_brokers else None
        return self._with_addresses(described, live)

    def expire(self) -> None:
        """Has Metadata asked for again: a gateway may change its addresses while DescribeCluster stays the same."""
        self._compared = None

    def may_dial(self, node_id: NodeId) -> bool:
        """Returns whether the address of a listed broker may be dialled; if not, the address is only for reports."""
        return not self.have_differed or node_id in self._addresses

    def _with_addresses(self, described: ClusterDescribed, live: Sequence[NodeId]) -> ClusterDescribed:
        fenced = described.fenced
        # Without a gateway DescribeCluster knows better, because a fenced broker may have registered a new address.
        if self.have_differed:
            fenced = tuple(self._addresses.get(address.node_id, address) for address in fenced)
        return replace(described, brokers=tuple(self._addresses[node_id] for node_id in live), fenced=fenced)


def _listed(described: ClusterDescribed) -> _Listed:
    return frozenset(described.brokers), frozenset(described.fenced)
