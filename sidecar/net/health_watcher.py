"""What connections tell `health`. Not in `interfaces`, which would make the commands import the relay."""

from tidegate.sidecar.core.cluster.ids import NodeId


class HealthWatcher:
    """Hears what new connections to brokers meet, and ignores it; `net.health` has the subclass that reports."""

    def connection_opened(self, node_id: NodeId, tls: object) -> None:
        """A connection is open; ``tls`` is the ``ssl_object`` of its transport."""

    def connection_failed(self, node_id: NodeId) -> None:
        """A connection has had no first response, which may be the fault of its client."""

    def probe_opened(self, node_id: NodeId, tls: object) -> None:
        """A broker has a new probe connection."""

    def unwatch(self, node_id: NodeId) -> None:
        """A broker is no longer watched."""
