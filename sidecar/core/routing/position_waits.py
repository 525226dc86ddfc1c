"""Responses to reads that are delayed until their broker is probed; only where DescribeQuorum is refused.

A response leaves a promise on its broker, which the next probe resolves. If the broker dies before that, the promise
becomes one on the head. Where all brokers refuse DescribeQuorum there is no head, and the other brokers may be behind.
So there the response is delivered only after the next probe. If the broker dies first, the read is rerouted: no client
has seen the response.
"""

from dataclasses import dataclass

from tidegate.sidecar.core.cluster.ids import UNKNOWN_OFFSET, NodeId, Seq
from tidegate.sidecar.core.cluster.state import Cluster
from tidegate.sidecar.core.cluster.view import Broker
from tidegate.sidecar.core.exchanges.exchange import Exchange
from tidegate.sidecar.core.sessions.apis import Kind


@dataclass(frozen=True, slots=True)
class WaitingResponse:
    """A response, and the event with which it arrived."""

    payload: bytes
    seq: Seq


class PositionWaits:
    """The responses that wait for a probe, by broker."""

    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster
        self._waiting: dict[NodeId, dict[Exchange, WaitingResponse]] = {}

    def hold(self, exchange: Exchange, payload: bytes, seq: Seq) -> bool:
        """Holds a response that has just arrived; returns False if it need not wait."""
        if exchange.kind is not Kind.READ or exchange.channel is None or exchange.token != UNKNOWN_OFFSET:
            return False
        if not self._cluster.head_is_refused:
            return False
        broker = self._cluster.view.brokers.get(exchange.channel.node_id)
        if broker is None or broker.throttled or self._cluster.promises_nothing:
            return False
        if not (broker.up and broker.positions and broker.incarnation == exchange.incarnation):
            return False
        self._waiting.setdefault(broker.node_id, {})[exchange] = WaitingResponse(payload, seq)
        return True

    def resolved_by(self, broker: Broker) -> list[tuple[Exchange, WaitingResponse | None]]:
        """Removes and returns the responses that this broker's state resolves; None: the read must be sent again."""
        resolved: list[tuple[Exchange, WaitingResponse | None]] = []
        for exchange, waiting in list(self._waiting.get(broker.node_id, {}).items()):
            lost = broker.incarnation != exchange.incarnation
            if lost or broker.probe_sent > waiting.seq:
                self.remove(exchange)
                resolved.append((exchange, None if lost else waiting))
        return resolved

    def remove(self, exchange: Exchange) -> WaitingResponse | None:
        """Removes and returns the response to this read, or None."""
        return self._waiting.get(exchange.channel.node_id, {}).pop(exchange, None) if exchange.channel else None

    @property
    def to_probe(self) -> set[NodeId]:
        """The brokers that the responses wait for."""
        return {node_id for node_id, responses in self._waiting.items() if responses}
