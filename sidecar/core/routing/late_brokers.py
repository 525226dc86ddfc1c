"""The brokers that responses no longer wait for: one that is dead, fenced or always late delays a single response.

A broker is given up when it is later than ``wait_timeout_ms``, and waited for again once it is no later than half of
that. Without the gap, one at the limit would cost every other write the whole timeout. Knows nothing of what waits.
"""

from collections import deque
from collections.abc import Iterable

from tidegate.sidecar.core.cluster.ids import UNKNOWN_OFFSET, NodeId, Offset
from tidegate.sidecar.core.cluster.view import Broker
from tidegate.sidecar.core.exchanges.turn import Turn


class LateBrokers:
    """A set of node ids, and the heads of the last ``wait_timeout_ms``, which tell how late a position is."""

    def __init__(self, wait_timeout_ms: int, turn: Turn) -> None:
        self.wait_timeout_ms = wait_timeout_ms
        self._node_ids: set[NodeId] = set()
        self._heads: deque[tuple[float, Offset]] = deque()
        self._turn = turn

    def __contains__(self, node_id: NodeId) -> bool:
        return node_id in self._node_ids

    def give_up(self, node_id: NodeId) -> None:
        """A response has waited for this broker in vain, for the whole timeout."""
        self._node_ids.add(node_id)

    def give_up_overdue(self, brokers: Iterable[Broker]) -> None:
        """A shorter wait for these brokers was in vain: gives up those that are later than the whole timeout."""
        overdue = self._head_before(self.wait_timeout_ms)
        self._node_ids.update(broker.node_id for broker in brokers if broker.visible < overdue)

    def head_confirmed(self, offset: Offset) -> None:
        """Records when the log was first known to have this offset."""
        heads, now_ms = self._heads, self._turn.now_ms
        if not heads or offset > heads[-1][1]:
            heads.append((now_ms, offset))
        while len(heads) > 1 and heads[1][0] <= now_ms - self.wait_timeout_ms:
            heads.popleft()

    def broker_changed(self, broker: Broker) -> None:
        """Waits for a broker again if it has caught up far enough."""
        if broker.node_id in self and broker.up and broker.visible >= self._head_before(self.wait_timeout_ms / 2):
            self.forget(broker.node_id)

    def forget(self, node_id: NodeId) -> None:
        """Waits for this broker again, or for the next one with its id."""
        self._node_ids.discard(node_id)

    def reset(self) -> None:
        """The log is another one."""
        self._node_ids.clear()
        self._heads.clear()

    def _head_before(self, ago_ms: float) -> Offset:
        then_ms = self._turn.now_ms - ago_ms
        return next((offset for known_ms, offset in reversed(self._heads) if known_ms <= then_ms), UNKNOWN_OFFSET)
