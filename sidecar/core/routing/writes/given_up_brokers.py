"""Which brokers are no longer waited for, so that a dead, fenced or very late broker delays only one response.

A broker is given up when it has not caught up within ``wait_timeout_ms``, and waited for again once it needs no more
than half of that. Without the gap, a broker at the limit would cost every other write the whole timeout.

A broker without a position is given up for one kind of write at a time: without one log, topics, ACLs and credentials
reach the broker in different ways, so one kind may be late while the others are not.
"""

from collections.abc import Iterable
from typing import Final

from tidegate.codec.api_keys import ApiKey
from tidegate.sidecar.core.cluster.actions import LogMessage
from tidegate.sidecar.core.cluster.ids import NodeId, Offset, broker_name
from tidegate.sidecar.core.cluster.lateness.recent_heads import RecentHeads
from tidegate.sidecar.core.cluster.view import Broker
from tidegate.sidecar.core.routing.purgatory import Purgatory
from tidegate.sidecar.core.sessions.bounds import Bound

GIVEN_UP_SUBJECT: Final = "given-up brokers"
"""The subject of the log lines about skipped brokers; one such line may name several brokers."""


class GivenUpBrokers:
    """The brokers that were given up.

    Attributes:
        node_ids: the brokers that were given up for all writes, not just for one API; ``in`` tests this set.
    """

    def __init__(self, purgatory: Purgatory) -> None:
        self.node_ids: set[NodeId] = set()
        self._by_api: set[tuple[NodeId, int]] = set()
        self._heads = RecentHeads(purgatory.turn)
        self._purgatory = purgatory
        self._cluster = purgatory.cluster

    def __contains__(self, node_id: NodeId) -> bool:
        return node_id in self.node_ids

    def includes(self, node_id: NodeId, api_key: int = ApiKey.CREATE_TOPICS) -> bool:
        """Returns whether a broker was given up, either for all writes or for the writes of this API."""
        return node_id in self or ((node_id, api_key) in self._by_api and node_id in self._cluster.without_position)

    @property
    def for_any_write(self) -> set[NodeId]:
        """The brokers that were given up for all writes, or for the writes of at least one API."""
        return self.node_ids | {node_id for node_id, api_key in self._by_api if self.includes(node_id, api_key)}

    def is_worth_waiting_for(self, broker: Broker) -> bool:
        """Returns whether a use may wait for a broker: the broker responds or has just joined, and is not given up."""
        return self._cluster.may_be_up(broker) and not broker.throttled and not self.includes(broker.node_id)

    @property
    def still_awaited(self) -> list[Broker]:
        """The brokers with a position that were not given up."""
        return self.awaited_among(self._cluster.with_position)

    def awaited_among(self, brokers: list[Broker]) -> list[Broker]:
        """Returns ``brokers`` without the brokers that were given up."""
        return [broker for broker in brokers if broker.node_id not in self] if self.node_ids else brokers

    def add(self, node_id: NodeId) -> None:
        """Gives up a broker for all writes."""
        if node_id not in self.node_ids:
            self.node_ids.add(node_id)
            self._purgatory.wake_all()

    def add_lagging(self, brokers: Iterable[Broker], bound: Bound, since_ms: float) -> None:
        """Gives up the brokers that are down or below the bound, after a wait that took the whole timeout."""
        is_due = self.is_due(bound, since_ms)
        for broker in brokers:
            # A live broker that shows the write is not at fault, even if no later record has proven the write.
            if not broker.up or (is_due and broker.visible < bound.visible):
                self.add(broker.node_id)

    def is_due(self, bound: Bound, since_ms: float) -> bool:
        """Returns whether a bound's offset was known for half of a wait, so that brokers had time to reach it.

        Behind hundreds of queued writes, the head arrives just before the deadline, or not at all.
        """
        waited_ms = self._purgatory.turn.now_ms - since_ms
        return not bound.head_promised and bound.visible <= self._heads.before(waited_ms / 2)

    def add_overdue(self, brokers: Iterable[Broker]) -> tuple[NodeId, ...]:
        """Gives up the brokers that lack the head of ``wait_timeout_ms`` ago, and returns their ids."""
        due = self._heads.before(self._purgatory.settings.wait_timeout_ms)
        node_ids = tuple(sorted(broker.node_id for broker in brokers if broker.visible < due))
        for node_id in node_ids:
            self.add(node_id)
        return node_ids

    def add_for(self, node_id: NodeId, api_key: int) -> None:
        """Stops the writes of one API from waiting for a broker that reports no position."""
        if (node_id, api_key) not in self._by_api:
            self._by_api.add((node_id, api_key))
            self._purgatory.wake_all()

    def discard_for(self, node_id: NodeId, api_key: int) -> None:
        """Waits for a broker again for the writes of one API."""
        self._by_api.discard((node_id, api_key))

    def head_confirmed(self, offset: Offset) -> None:
        """Records a new head, to tell later how many milliseconds a broker is behind."""
        self._heads.add(offset, keep_ms=self._purgatory.settings.wait_timeout_ms)

    def broker_changed(self, broker: Broker) -> None:
        """Waits for a live broker again if the broker lags by at most half the timeout, or reports no position."""
        if broker.node_id in self and broker.up:
            due = self._heads.before(self._purgatory.settings.wait_timeout_ms / 2)
            if broker.visible >= due or not broker.positions:
                self.node_ids.remove(broker.node_id)
                text = f"writes wait for {broker_name(broker.node_id)} again"
                self._purgatory.turn.add(LogMessage("info", text, GIVEN_UP_SUBJECT))

    def forget(self, node_id: NodeId) -> None:
        """Drops a broker that has left, so that a new broker with the same id is waited for."""
        self.node_ids.discard(node_id)
        self._by_api = {each for each in self._by_api if each[0] != node_id}

    def reset(self) -> None:
        """Waits for all brokers again, because the metadata log was replaced."""
        self.node_ids.clear()
        self._by_api.clear()
        self._heads = RecentHeads(self._purgatory.turn)
