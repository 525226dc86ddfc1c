"""How far, and for how long, each broker was behind the head of the metadata log when it was last probed.

A position is compared only with heads that were confirmed before its probe was sent. Against a later head, a healthy
broker would be behind whenever the log has grown since its probe.
"""

from typing import NamedTuple

from tidegate.sidecar.core.cluster.ids import UNKNOWN_OFFSET, NodeId
from tidegate.sidecar.core.cluster.timeline import Mark, Timeline
from tidegate.sidecar.core.cluster.view import Broker, Head


class Lag(NamedTuple):
    """The lag of a broker.

    Attributes:
        records: None if there is no position, or no head to compare it with.
        ms: for how long the head had been known to be above the position.
    """

    records: int | None = None
    ms: float = 0.0


class Lags:
    """The lag of each broker."""

    def __init__(self) -> None:
        self._heads = Timeline()
        self._lags: dict[NodeId, Lag] = {}
        # The oldest head that a broker lacks; the timeline would lose it after a while.
        self._lacked: dict[NodeId, Mark] = {}

    def head(self, head: Head | None, now_ms: float) -> None:
        """Takes the present head. If that is lower than before, or gone, the log may be another one."""
        offset = UNKNOWN_OFFSET if head is None else head.offset
        if offset < self._heads.highest:
            self._heads = Timeline()
            self._lags.clear()
            self._lacked.clear()
        if offset > self._heads.highest:
            self._heads.add(Mark(offset, now_ms))

    def position(self, broker: Broker, sent_ms: float) -> None:
        """Takes a broker as it is known after the response to a request that was sent at ``sent_ms``."""
        node_id, head = broker.node_id, self._heads.last_before(sent_ms)
        lacked = self._lacked.pop(node_id, None)
        if head is None or broker.visible == UNKNOWN_OFFSET:
            self._lags.pop(node_id, None)
        elif broker.visible >= head.offset:
            self._lags[node_id] = Lag(0)
        else:
            if lacked is None or lacked.offset <= broker.visible:
                lacked = self._heads.first_above(broker.visible) or head
            self._lacked[node_id] = lacked
            self._lags[node_id] = Lag(head.offset - broker.visible, sent_ms - lacked.known_ms)

    def forget(self, node_id: NodeId) -> None:
        """Removes a broker."""
        self._lags.pop(node_id, None)
        self._lacked.pop(node_id, None)

    def of(self, broker: Broker, head: Head | None) -> Lag:
        """Returns the lag of a broker."""
        if head is None or broker.visible == UNKNOWN_OFFSET:
            return Lag()
        return Lag(0) if broker.visible >= head.offset else self._lags.get(broker.node_id, Lag())
