"""Which cluster this is, and which brokers it has at which addresses.

Discovery decides that; a response to a client can only add to it. Knows nothing of positions or probes.
"""

from tidegate.codec.consistency_state import ConsistencyState
from tidegate.sidecar.core.cluster.actions import ClusterTurn, LogMessage, Rediscover, Unwatch, Watch
from tidegate.sidecar.core.cluster.address_book import AddressBook
from tidegate.sidecar.core.cluster.events import Address, ClusterDescribed
from tidegate.sidecar.core.cluster.ids import NodeId, broker_name, is_bootstrap


class Membership:
    """The brokers that are watched.

    Attributes:
        cluster_id_doubted: a broker has reported another cluster id, and discovery has not run since.
        addresses: the advertised address of each broker.
        fenced: the same of those that the controllers have fenced. One that still responds to probes is in both.
        lists_fenced: whether the cluster names its fenced brokers; None before the first discovery.
        address_book: what Metadata says of the addresses; discovery keeps it.
    """

    def __init__(self, turn: ClusterTurn) -> None:
        self.cluster_id: str | None = None
        self.controller_id = -1
        self.cluster_id_doubted = False
        self.addresses: dict[NodeId, Address] = {}
        self.fenced: dict[NodeId, Address] = {}
        self.lists_fenced: bool | None = None
        self.address_book = AddressBook()
        self._turn = turn
        self._next_incarnation: dict[NodeId, int] = {}

    def described(self, event: ClusterDescribed) -> bool:
        """Takes the result of discovery, without adding or removing a broker; returns whether it is another cluster."""
        is_another = self.cluster_id is not None and event.cluster_id != self.cluster_id
        if is_another:
            change = f"the cluster id changed from {self.cluster_id} to {event.cluster_id}"
            self._turn.add(LogMessage("warning", f"{change}: all positions are discarded"))
        else:
            self._log_fencing(event)
        self.cluster_id, self.controller_id = event.cluster_id, event.controller_id
        self.cluster_id_doubted = False
        self.fenced = {address.node_id: address for address in event.fenced}
        self.lists_fenced = event.lists_fenced
        return is_another

    def _log_fencing(self, event: ClusterDescribed) -> None:
        """Logs the watched brokers that were fenced or unfenced since the last list."""
        for address in event.fenced:
            if address.node_id in self.addresses and address.node_id not in self.fenced:
                name = broker_name(address.node_id)
                self._turn.add(LogMessage("warning", f"{name} was fenced by the controllers", name))
        for address in event.brokers:
            if address.node_id in self.addresses and address.node_id in self.fenced:
                name = broker_name(address.node_id)
                self._turn.add(LogMessage("info", f"{name} is no longer fenced", name))

    def missing_from(self, listed: tuple[Address, ...]) -> list[NodeId]:
        """Returns the brokers that a list no longer has."""
        present = {address.node_id for address in listed}
        return [node_id for node_id in self.addresses if node_id not in present and not is_bootstrap(node_id)]

    def has_moved(self, address: Address) -> bool:
        """Returns whether a broker is known at another address."""
        known = self.addresses.get(address.node_id, address)
        return (known.host, known.port) != (address.host, address.port)

    def trusts_description(self, named: tuple[Address, ...]) -> bool:
        """Returns whether the addresses in a client's DescribeCluster response may be dialled; see `address_book`.

        A sidecar that cannot log in has compared nothing, but knows brokers from its clients' Metadata responses.
        """
        return not self.address_book.have_differed and not any(map(self.has_moved, named))

    def metadata_seen(self, named: tuple[Address, ...]) -> None:
        """Takes the brokers of a client's Metadata response. If one has moved, the next discovery asks for Metadata."""
        if any(map(self.has_moved, named)):
            self.address_book.expire()

    def add(self, address: Address) -> int | None:
        """Watches a broker; returns its first incarnation, or None if it is watched already."""
        is_new = address.node_id not in self.addresses
        self.addresses[address.node_id] = address
        if not is_new:
            return None
        self._turn.add(Watch(address))
        return self._next_incarnation.get(address.node_id, 0)

    def remove(self, node_id: NodeId, incarnation: int) -> None:
        """Stops watching a broker. If its id returns, that is a later incarnation."""
        del self.addresses[node_id]
        self._next_incarnation[node_id] = incarnation + 1
        self._turn.add(Unwatch(node_id))

    def is_foreign(self, state: ConsistencyState | None) -> bool:
        """Returns whether a ConsistencyState has another cluster id."""
        return (
            state is not None
            and None not in (state.cluster_id, self.cluster_id)
            and state.cluster_id != self.cluster_id
        )

    def doubt_cluster_id(self) -> None:
        """A broker reported another cluster id: until discovery has run, no ConsistencyState is sent or accepted."""
        if not self.cluster_id_doubted:
            self.cluster_id_doubted = True
            doubt = f"a broker reports a cluster id other than {self.cluster_id}"
            self._turn.add(LogMessage("warning", f"{doubt}: discovery runs at once"))
            self._turn.add(Rediscover())
