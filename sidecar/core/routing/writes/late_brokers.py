"""Which brokers are waited for: one that is dead, fenced or always late delays a single response.

A broker is given up when it is later than ``wait_timeout_ms``, and waited for again once it is no later than half of
that. Without the gap, one at the limit would cost every other write the whole timeout.

A broker without a position is given up for one kind of write at a time: without one log, topics, ACLs and credentials
reach it in different ways, so each may be late alone.
"""

from collections import deque
from collections.abc import Iterable

from tidegate.codec.api_keys import ApiKey
from tidegate.sidecar.core.cluster.ids import UNKNOWN_OFFSET, NodeId, Offset
from tidegate.sidecar.core.cluster.view import Broker
from tidegate.sidecar.core.routing.purgatory import Purgatory
from tidegate.sidecar.core.sessions.bounds import Bound


class LateBrokers:
    """The brokers that were given up, and the heads of the last ``wait_timeout_ms``, which tell how late one is."""

    def __init__(self, purgatory: Purgatory) -> None:
        self.wait_timeout_ms = purgatory.settings.wait_timeout_ms
        self._given_up: set[tuple[NodeId, int | None]] = set()
        self._heads: deque[tuple[float, Offset]] = deque()
        self._purgatory = purgatory
        self._cluster = purgatory.cluster

    def __contains__(self, node_id: NodeId) -> bool:
        return (node_id, None) in self._given_up

    @property
    def given_up(self) -> list[NodeId]:
        """The brokers that were too late by their positions."""
        return [node_id for node_id, api_key in self._given_up if api_key is None]

    def has_given_up(self, node_id: NodeId, api_key: int = ApiKey.CREATE_TOPICS) -> bool:
        """Returns whether a broker was too late, by its position or by the object of such a write."""
        return node_id in self or ((node_id, api_key) in self._given_up and node_id in self.without_position)

    @property
    def with_position(self) -> list[Broker]:
        """The brokers whose positions tell what they have, live or not."""
        if self._cluster.has_no_offsets:
            return []
        brokers = self._cluster.view.brokers.values()
        if len(self._cluster.roster.with_position) == len(brokers):
            return list(brokers)
        return [broker for broker in brokers if broker.positions]

    @property
    def without_position(self) -> list[NodeId]:
        """The live brokers whose positions are unknown, or mean nothing."""
        if self._cluster.has_no_offsets:
            return [broker.node_id for broker in self._cluster.view.brokers.values() if broker.up]
        return list(self._cluster.roster.live_without_position)

    @property
    def awaited(self) -> list[Broker]:
        """The brokers with a position that were not given up."""
        return self.without_late(self.with_position)

    def without_late(self, brokers: list[Broker]) -> list[Broker]:
        """Returns those of these brokers that were not given up."""
        return [broker for broker in brokers if broker.node_id not in self] if self._given_up else brokers

    def give_up(self, node_id: NodeId, api_key: int | None = None) -> None:
        """A response has waited for this broker in vain; with ``api_key``, for the object of such a write."""
        if (node_id, api_key) not in self._given_up:
            self._given_up.add((node_id, api_key))
            self._purgatory.wake_all()

    def give_up_lagging(self, brokers: Iterable[Broker], bound: Bound) -> None:
        """A wait for these brokers took the whole timeout: gives up those that caused it."""
        for broker in brokers:
            # Not live ones while the head is unknown, nor while no record proves the effect of what they show.
            if not broker.up or (not bound.head_promised and broker.visible < bound.visible):
                self.give_up(broker.node_id)

    def give_up_overdue(self, brokers: Iterable[Broker]) -> None:
        """A shorter wait for these brokers was in vain: gives up those that are later than the whole timeout."""
        overdue = self._head_before(self.wait_timeout_ms)
        for broker in brokers:
            if broker.visible < overdue:
                self.give_up(broker.node_id)

    def head_confirmed(self, offset: Offset) -> None:
        """Records when the log was first known to have this offset."""
        heads, now_ms = self._heads, self._purgatory.turn.now_ms
        if not heads or offset > heads[-1][1]:
            heads.append((now_ms, offset))
        while len(heads) > 1 and heads[1][0] <= now_ms - self.wait_timeout_ms:
            heads.popleft()

    def broker_changed(self, broker: Broker) -> None:
        """Waits for a broker again if it has caught up far enough."""
        if broker.node_id in self and broker.up and broker.visible >= self._head_before(self.wait_timeout_ms / 2):
            self.was_prompt(broker.node_id)

    def was_prompt(self, node_id: NodeId, api_key: int | None = None) -> None:
        """Waits for this broker again."""
        self._given_up.discard((node_id, api_key))

    def forget(self, node_id: NodeId) -> None:
        """A broker has left; the next one with its id is waited for."""
        self._given_up = {each for each in self._given_up if each[0] != node_id}

    def reset(self) -> None:
        """The log is another one."""
        self._given_up = {each for each in self._given_up if each[1] is not None}
        self._heads.clear()

    def _head_before(self, ago_ms: float) -> Offset:
        then_ms = self._purgatory.turn.now_ms - ago_ms
        return next((offset for known_ms, offset in reversed(self._heads) if known_ms <= then_ms), UNKNOWN_OFFSET)
