"""How far, and for how long, each broker was behind the head of the metadata log when it was last probed.

A position is compared only with heads that were confirmed before its probe was sent. Against a later head, a healthy
broker would be behind whenever the log has grown since its probe. An idle sidecar seldom asks for the head, so there
the positions of other brokers count as heads too: the log was at least that long.
"""

from math import inf, nextafter
from typing import NamedTuple

from tidegate.sidecar.core.cluster.ids import UNKNOWN_OFFSET, NodeId, Offset
from tidegate.sidecar.core.cluster.lateness.timeline import Mark, Timeline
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
        self._head = UNKNOWN_OFFSET
        self._lags: dict[NodeId, Lag] = {}
        # The oldest head that a broker lacks; the timeline would lose it after a while.
        self._lacked: dict[NodeId, Mark] = {}

    @property
    def highest(self) -> Offset:
        """The highest offset that the log is known to have reached."""
        return self._heads.highest

    def head(self, head: Head | None, now_ms: float) -> None:
        """Takes the present head. If that is lower than before, or gone, the log may be another one."""
        offset = UNKNOWN_OFFSET if head is None else head.offset
        if offset < self._head:
            self._heads = Timeline()
            self._lags.clear()
            self._lacked.clear()
        self._head = offset
        self.shown(offset, now_ms)

    def shown(self, offset: Offset, now_ms: float) -> None:
        """Takes an offset that the log has reached."""
        if offset > self._heads.highest:
            self._heads.add(Mark(offset, now_ms))

    def position(self, broker: Broker, sent_ms: float) -> None:
        """Takes a broker as it is known after the response to a request that was sent at ``sent_ms``."""
        # A probe can be sent in the very turn in which a head arrives.
        node_id, head = broker.node_id, self._heads.last_before(nextafter(sent_ms, inf))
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
        if broker.visible >= max(head.offset, self._heads.highest):
            return Lag(0)
        # If it was probed before the first head and had reached that, its next probe may be long in coming.
        first = self._heads.first_above(UNKNOWN_OFFSET)
        return self._lags.get(broker.node_id, Lag(0) if first and broker.visible >= first.offset else Lag())
