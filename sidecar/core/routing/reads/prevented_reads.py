"""Finds the reads whose own broker lacked a change that their session had made. Decides nothing: it is for the metrics.

That a broker is below a bound says little, because NoOp records and other people's changes move offsets too; and a
position may be a second old. So a read counts only if a probe that was sent after it arrived finds its broker below
`BoundReport.change`. What a broker lacks then, it lacked when the read arrived.
"""

from collections import deque
from typing import Final, NamedTuple

from tidegate.sidecar.core.cluster.ids import NodeId, Offset, Seq
from tidegate.sidecar.core.cluster.view import Broker
from tidegate.sidecar.core.exchanges.actions import Prevented
from tidegate.sidecar.core.exchanges.exchange import Exchange
from tidegate.sidecar.core.exchanges.turn import Turn
from tidegate.sidecar.core.sessions.bounds import Bound

_UNCONFIRMED_MAX: Final = 4096
"""How many reads wait for one probe of a broker; more are not counted."""


class _Read(NamedTuple):
    api_key: int
    arrived: Seq
    change: Offset


class PreventedReads:
    """The reads that went to another broker, until their own is probed."""

    def __init__(self, turn: Turn) -> None:
        self._unconfirmed: dict[NodeId, deque[_Read]] = {}
        self._turn = turn

    def decided(self, exchange: Exchange, bound: Bound, own: Broker | None, *, is_sent: bool) -> None:
        """A read is held, or is sent to a broker that has caught up."""
        if own is None or exchange.counted:
            return
        is_behind = own.up and own.positions and own.visible < bound.report.change
        exchange.prevented |= own.up and own.was_below(bound.report.change, exchange.arrived)
        if not is_sent or not (exchange.prevented or is_behind):
            return
        exchange.counted = True
        api_key = exchange.request.api_key
        if exchange.prevented:
            self._turn.add(Prevented(api_key))
            return
        reads = self._unconfirmed.setdefault(own.node_id, deque(maxlen=_UNCONFIRMED_MAX))
        reads.append(_Read(api_key, exchange.arrived, bound.report.change))

    def broker_changed(self, broker: Broker) -> None:
        """Judges the reads that arrived before the latest probe of their broker was sent."""
        reads = self._unconfirmed.get(broker.node_id)
        while reads and reads[0].arrived < broker.probe_sent:
            read = reads.popleft()
            if broker.visible < read.change:
                self._turn.add(Prevented(read.api_key))
        if not (reads and broker.up and broker.positions):
            self.forget(broker.node_id)

    def forget(self, node_id: NodeId) -> None:
        """No probe of this broker is expected."""
        self._unconfirmed.pop(node_id, None)

    @property
    def to_probe(self) -> set[NodeId]:
        """The brokers whose positions are waited for."""
        return set(self._unconfirmed)
