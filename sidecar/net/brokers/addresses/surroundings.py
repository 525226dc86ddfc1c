"""What the connections to one broker need to know of that broker's clients, and of the other brokers."""

from tidegate.sidecar.core.cluster.ids import NodeId
from tidegate.sidecar.net.brokers.addresses.lookup_history import LookupHistory
from tidegate.sidecar.net.health_watcher import HealthWatcher


class Surroundings:
    """Surroundings without clients or other brokers; `BrokerMonitor` adds the brokers, and `BrokerPool` the clients."""

    health = HealthWatcher()

    def history_of(self, node_id: NodeId) -> LookupHistory:
        """Returns the history of a broker's name, which outlasts the time in which a restarting broker is unlisted."""
        return LookupHistory()

    def found_other_cluster(self, node_id: NodeId) -> None:
        """A broker of another cluster has responded at this broker's address."""

    def probe_opened(self, node_id: NodeId, address: str) -> None:
        """A broker's probe connection leads to this resolved address from now on."""

    def move_begun(self) -> None:
        """Called before the sidecar connects to a new IP address from DNS, to replace a broker's probe connection."""

    def has_passed_to_another(self, node_id: NodeId, address: str) -> bool:
        """Returns whether a resolved address has left this broker's name, and another broker has the address now."""
        return False

    def client_addresses(self, node_id: NodeId) -> set[str | None]:
        """Returns the resolved addresses that a broker's clients use; None stands for a client that is connecting."""
        return set()

    def close_clients(self, node_id: NodeId, address: str | None = None) -> None:
        """Closes a broker's clients at one resolved address, or at all, because they have reached another broker."""
