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
from tidegate.sidecar.core.exchanges.connection import ClientConnection
from tidegate.sidecar.core.exchanges.exchange import Exchange
from tidegate.sidecar.core.sessions.apis import Kind


@dataclass(frozen=True, slots=True)
class WaitingResponse:
    """A response, and the event with which it arrived."""

    payload: bytes
    seq: Seq


class PositionWaits:
    """The responses that wait for a probe."""

    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster
        self._waiting: dict[Exchange, WaitingResponse] = {}

    def must_wait(self, exchange: Exchange) -> bool:
        """Returns whether a new response must wait."""
        if exchange.kind is not Kind.READ or exchange.channel is None or exchange.token != UNKNOWN_OFFSET:
            return False
        if not self._cluster.head_is_refused:
            return False
        broker = self._cluster.view.brokers.get(exchange.channel.node_id)
        if broker is None or broker.throttled or self._cluster.promises_nothing:
            return False
        return broker.up and broker.positions and broker.incarnation == exchange.incarnation

    def add(self, exchange: Exchange, payload: bytes, seq: Seq) -> None:
        """Adds a response."""
        self._waiting[exchange] = WaitingResponse(payload, seq)

    def resolved_by(self, broker: Broker) -> list[tuple[Exchange, WaitingResponse | None]]:
        """Removes and returns the responses that this broker's state resolves; None: the read must be sent again."""
        resolved: list[tuple[Exchange, WaitingResponse | None]] = []
        for exchange, waiting in list(self._waiting.items()):
            if exchange.channel is None or exchange.channel.node_id != broker.node_id:
                continue
            lost = broker.incarnation != exchange.incarnation
            if lost or broker.probe_sent > waiting.seq:
                del self._waiting[exchange]
                resolved.append((exchange, None if lost else waiting))
        return resolved

    def remove(self, exchange: Exchange) -> WaitingResponse | None:
        """Removes and returns the response to this read, or None."""
        return self._waiting.pop(exchange, None)

    def remove_all(self, connection: ClientConnection) -> None:
        """Removes the responses of a closed connection."""
        for exchange in [exchange for exchange in self._waiting if exchange.connection is connection]:
            del self._waiting[exchange]

    @property
    def to_probe(self) -> set[NodeId]:
        """The brokers that the responses wait for."""
        return {exchange.channel.node_id for exchange in self._waiting if exchange.channel is not None}
