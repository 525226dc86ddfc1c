"""Tracks the cluster id, and the cluster's brokers with their addresses.

Discovery, which periodically asks the cluster for its brokers, is the authority. A response to a client can only add
brokers. This module knows nothing about metadata offsets or probes.
"""

from tidegate.codec.consistency_state import ConsistencyState
from tidegate.sidecar.core.cluster.actions import ClusterTurn, LogMessage, Rediscover, Unwatch, Watch
from tidegate.sidecar.core.cluster.address_book import AddressBook
from tidegate.sidecar.core.cluster.events import Address, ClusterDescribed
from tidegate.sidecar.core.cluster.ids import NodeId, broker_name, is_bootstrap


class Membership:
    """The brokers for which the sidecar has ports and connections, and the id of their cluster.

    Attributes:
        cluster_id_doubted: a broker has reported a different cluster id, and discovery has not run since.
        addresses: the advertised address of each broker.
        fenced: the advertised address of each broker that the controllers have fenced. A fenced broker that still
            responds to probes is also in ``addresses``.
        unlisted: the brokers in ``addresses`` that the latest list of unfenced brokers has omitted.
        lists_fenced: whether the cluster lists its fenced brokers. It is None before the first discovery.
        address_book: the cache of the addresses in Metadata responses. Discovery updates it.
    """

    def __init__(self, turn: ClusterTurn) -> None:
        self.cluster_id: str | None = None
        self.controller_id = -1
        self.cluster_id_doubted = False
        self.addresses: dict[NodeId, Address] = {}
        self.fenced: dict[NodeId, Address] = {}
        self.unlisted: set[NodeId] = set()
        self.lists_fenced: bool | None = None
        self.address_book = AddressBook()
        self._turn = turn
        self._next_incarnation: dict[NodeId, int] = {}

    def described(self, event: ClusterDescribed) -> bool:
        """Records the cluster id, the controller and the fenced brokers. Returns whether the cluster id has changed.

        It does not add or remove brokers.
        """
        is_another = self.cluster_id is not None and event.cluster_id != self.cluster_id
        if is_another:
            change = f"the cluster id changed from {self.cluster_id} to {event.cluster_id}"
            self._turn.add(
                LogMessage("warning", f"{change}: the sidecar discards all metadata offsets of the previous cluster")
            )
        else:
            self._log_fencing(event)
        self.cluster_id, self.controller_id = event.cluster_id, event.controller_id
        self.cluster_id_doubted = False
        self.fenced = {address.node_id: address for address in event.fenced}
        self.unlisted = set(self.missing_from(event.brokers))
        self.lists_fenced = event.lists_fenced
        return is_another

    def _log_fencing(self, event: ClusterDescribed) -> None:
        """Logs each known broker that was fenced or unfenced since the previous list of brokers."""
        for address in event.fenced:
            if address.node_id in self.addresses and address.node_id not in self.fenced:
                name = broker_name(address.node_id)
                self._turn.add(LogMessage("warning", f"{name} was fenced by the controllers", name))
        for address in event.brokers:
            if address.node_id in self.addresses and address.node_id in self.fenced:
                name = broker_name(address.node_id)
                self._turn.add(LogMessage("info", f"{name} is no longer fenced", name))

    def missing_from(self, listed: tuple[Address, ...]) -> list[NodeId]:
        """Returns the ids of the known brokers that are not in ``listed``. Bootstrap servers are ignored."""
        present = {address.node_id for address in listed}
        return [node_id for node_id in self.addresses if node_id not in present and not is_bootstrap(node_id)]

    def has_moved(self, address: Address) -> bool:
        """Returns whether the broker is already known, but with a different host or port."""
        known = self.addresses.get(address.node_id, address)
        return (known.host, known.port) != (address.host, address.port)

    def trusts_description(self, named: tuple[Address, ...]) -> bool:
        """Returns whether the sidecar is allowed to connect to the broker addresses ``named``. They come from a
        DescribeCluster response that a client has requested.

        It must not if a gateway gives different addresses in Metadata (see `address_book`). A sidecar that cannot log
        in has never compared the two responses itself. But it knows addresses from its clients' Metadata responses, so
        it compares with those.
        """
        return not self.address_book.have_differed and not any(map(self.has_moved, named))

    def metadata_seen(self, named: tuple[Address, ...]) -> None:
        """Checks the broker addresses in a Metadata response that a client has requested. If a known broker has a new
        address, invalidates the cached addresses (the `AddressBook`).

        The next discovery then sends its own Metadata request.
        """
        if any(map(self.has_moved, named)):
            self.address_book.expire()

    def add(self, address: Address) -> int | None:
        """Adds a broker, and tells the I/O code to connect to it. Returns the initial value of its restart counter,
        `Broker.incarnation`.

        If the broker is already known, this only stores the address, and returns None.
        """
        is_new = address.node_id not in self.addresses
        self.addresses[address.node_id] = address
        if not is_new:
            return None
        self._turn.add(Watch(address))
        return self._next_incarnation.get(address.node_id, 0)

    def remove(self, node_id: NodeId, incarnation: int) -> None:
        """Removes a broker, and tells the I/O code to disconnect from it.

        If the same node id is added again, it gets a higher `Broker.incarnation`.
        """
        del self.addresses[node_id]
        self.unlisted.discard(node_id)
        self._next_incarnation[node_id] = incarnation + 1
        self._turn.add(Unwatch(node_id))

    def is_foreign(self, state: ConsistencyState | None) -> bool:
        """Returns whether the ConsistencyState from a response header (KIP-1243) has the id of a different cluster."""
        return (
            state is not None
            and None not in (state.cluster_id, self.cluster_id)
            and state.cluster_id != self.cluster_id
        )

    def doubt_cluster_id(self) -> None:
        """Records that a broker has reported a different cluster id, and starts a new discovery of the cluster.

        Until the discovery has finished, no ConsistencyState is sent or accepted.
        """
        if not self.cluster_id_doubted:
            self.cluster_id_doubted = True
            doubt = f"a broker reports a cluster id other than {self.cluster_id}"
            self._turn.add(
                LogMessage("warning", f"{doubt}: the sidecar checks at once whether the cluster has changed")
            )
            self._turn.add(Rediscover())
