"""Records the problems that prevent the sidecar from learning a live broker's metadata offset, such as a rejected
login. One problem is an "unprobed address": the broker has several IP addresses, and a client uses an address at which
the sidecar does not ask for the offset.

`guarantee` has the messages that explain these problems to users.
"""

from typing import Final

from tidegate.sidecar.core.cluster.actions import ClusterTurn
from tidegate.sidecar.core.cluster.ids import NodeId, Seq

THROTTLE_MS_MIN: Final = 250
"""A broker is marked as throttled if a quota delays a request for its metadata offset by at least this time.

A read needs up to four probes, one after the other. With shorter delays, the four probes fit into a second.
"""
LINGER_MS: Final = 10_000
"""For how long an intermittent problem is still reported after it last occurred. A quota's window is about as long."""


class Obstacles:
    """Stores which brokers are affected by each kind of problem.

    Attributes:
        refused_logins: the brokers at which the sidecar cannot log in, each with the reason.
        refused_connections: the brokers that have refused the latest probe connection, each with the logical time.
        accepting: the brokers that seem to be behind their addresses, even if they are silent (see `PortAccepts`).
        misdirected: the brokers at whose address a different broker has responded.
        false_positions: the brokers that report a value which cannot be a metadata offset.
        throttled_until_ms: the time until which each broker is treated as throttled.
    """

    def __init__(self, turn: ClusterTurn) -> None:
        self.refused_logins: dict[NodeId, str] = {}
        self.refused_connections: dict[NodeId, Seq] = {}
        self.accepting: set[NodeId] = set()
        self.misdirected: set[NodeId] = set()
        self.false_positions: set[NodeId] = set()
        self.throttled_until_ms: dict[NodeId, float] = {}
        self._other_address_until_ms: dict[NodeId, float] = {}
        self._turn = turn

    def record_connection(self, node_id: NodeId, *, is_refused: bool) -> None:
        """Records whether a broker has refused the sidecar's latest attempt to open a probe connection."""
        if is_refused:
            self.refused_connections[node_id] = self._turn.seq
        else:
            self.refused_connections.pop(node_id, None)

    def record_port(self, node_id: NodeId, *, accepts: bool) -> None:
        """Records the event `PortAccepts`."""
        if accepts:
            self.accepting.add(node_id)
        else:
            self.accepting.discard(node_id)

    def record_unprobed_address(self, node_id: NodeId) -> None:
        """Records that a client's metadata read was sent to an unprobed address of this broker."""
        self._other_address_until_ms[node_id] = self._turn.now_ms + LINGER_MS

    def recently_used_unprobed_address(self, node_id: NodeId) -> bool:
        """Returns whether a client's metadata read was sent to an unprobed address of this broker within the last
        `LINGER_MS`.
        """
        return self._turn.now_ms < self._other_address_until_ms.get(node_id, float("-inf"))

    def forget(self, node_id: NodeId) -> None:
        """Discards the recorded problems of a broker."""
        self.refused_connections.pop(node_id, None)
        for brokers in (self.accepting, self.misdirected, self.false_positions):
            brokers.discard(node_id)
        for by_broker in (self.refused_logins, self.throttled_until_ms, self._other_address_until_ms):
            by_broker.pop(node_id, None)
