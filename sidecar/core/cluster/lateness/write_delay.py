"""How long one write took from its acknowledgement until all brokers showed it.

That counts only if a probe has found a broker without the write. Otherwise the time went to the probes themselves.
"""

from collections.abc import Container
from itertools import chain

from tidegate.sidecar.core.cluster.ids import NodeId, Offset, Seq
from tidegate.sidecar.core.cluster.state import Cluster
from tidegate.sidecar.core.cluster.view import View


class WriteDelay:
    """The delay of a write whose response arrived with the event ``received``, at ``received_ms``."""

    __slots__ = ("_cluster", "_received", "_received_ms", "_revision", "_shown_ms", "_was_missed")

    def __init__(self, cluster: Cluster, received: Seq, received_ms: float) -> None:
        self._cluster = cluster
        self._received = received
        self._received_ms = received_ms
        self._revision = cluster.revision
        self._was_missed = False
        self._shown_ms: float | None = None

    def update(self, offset: Offset, earlier: View, ignored: Container[NodeId], now_ms: float) -> None:
        """Compares the positions, now and in an earlier view, with an offset that includes the write."""
        if self._shown_ms is not None:
            return
        cluster = self._cluster
        cluster.delays.written(offset, self._received_ms)
        # This runs for each broker that gets the write, so only those with news are looked at.
        changed = (cluster.view.brokers[node_id] for node_id in cluster.changed_since(self._revision))
        news = [broker for broker in changed if broker.positions and broker.node_id not in ignored]
        self._revision = cluster.revision
        seen = chain(news, (earlier.brokers.get(broker.node_id, broker) for broker in news))
        self._was_missed = self._was_missed or any(broker.was_below(offset, self._received) for broker in seen)
        if all(broker.visible >= offset or broker.node_id in ignored for broker in cluster.with_position):
            self._shown_ms = now_ms

    def ms(self, now_ms: float) -> float:
        """Returns the delay, or how long it has lasted so far; 0 if no broker was found without the write."""
        until_ms = now_ms if self._shown_ms is None else self._shown_ms
        return until_ms - self._received_ms if self._was_missed else 0.0
