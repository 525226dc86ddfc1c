"""Defines the callbacks through which broker connections report their success or failure to the package `net.health`.

The class is not in `interfaces`, because the commands would then have to import the relay.
"""

from tidegate.sidecar.core.cluster.ids import NodeId


class HealthWatcher:
    """Receives events about new connections to brokers, and ignores them. The subclass `BrokerHealth` acts on them."""

    def connection_opened(self, node_id: NodeId, tls: object) -> None:
        """Called when a new connection to a broker is open. ``tls`` is the ``ssl_object`` of the transport."""

    def connection_failed(self, node_id: NodeId) -> None:
        """Called when a new connection to a broker has failed before the first valid response. The cause is not always
        the broker: it can also be the client whose requests were forwarded.
        """

    def probe_opened(self, node_id: NodeId, tls: object) -> None:
        """Called when the sidecar has opened a new connection for monitoring a broker."""

    def unwatch(self, node_id: NodeId) -> None:
        """Called when the sidecar stops monitoring a broker."""

    @property
    def is_login_rejected(self) -> bool:
        """Whether a broker is known to reject new logins of the sidecar, although the open connections still work."""
        return False
