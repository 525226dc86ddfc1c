"""Fetches an up-to-date list of brokers after a client has changed metadata (a "write"). The sidecar needs the list to
know which brokers must apply the write. The offset of a list is the metadata offset of the broker that returned the
list.

Discovery lists the brokers only periodically, so a broker may have been unfenced since the last list. That broker
serves clients, and may not have the write yet. So each write needs a list from a broker at which the write is already
visible. A held write also needs a list that is as recent as the end of its wait. One list is enough for all writes up
to that broker's metadata offset. Without writes, no list is requested.

This module does not know which writes are waiting. `Cluster` adds and removes brokers according to the lists.
"""

from dataclasses import dataclass
from math import inf

from tidegate.sidecar.core.cluster.actions import ClusterTurn, ListBrokers
from tidegate.sidecar.core.cluster.events import BrokersListed
from tidegate.sidecar.core.cluster.head import HEDGE_MS
from tidegate.sidecar.core.cluster.ids import UNKNOWN_OFFSET, NodeId, Offset, Seq
from tidegate.sidecar.core.cluster.view import View


@dataclass(frozen=True, slots=True, kw_only=True)
class _Request:
    """A request in flight for the list of brokers.

    Attributes:
        position: the metadata offset that the asked broker had reported before the request was sent.
    """

    sent: Seq
    sent_ms: float
    position: Offset


class BrokerLists:
    """Requests lists of brokers, and tracks the metadata offset of the newest list.

    Only one request is in flight at a time, unless a broker takes longer than `HEDGE_MS` to respond.

    Attributes:
        listed_at: a write at or below this metadata offset needs no new list, because the sidecar knows every broker
            of a list that is at least as recent. It is -1 if there is no such list.
    """

    def __init__(self, turn: ClusterTurn) -> None:
        self.listed_at = UNKNOWN_OFFSET
        self._newest = UNKNOWN_OFFSET
        self._turn = turn
        self._in_flight: dict[NodeId, _Request] = {}
        self._not_before_ms: dict[NodeId, float] = {}

    def is_due(self, offset: Offset, view: View) -> bool:
        """Returns whether a list of brokers should be requested for a write at this metadata offset.

        That is so if no list is recent enough, and a live broker has reached the offset.
        """
        return self.listed_at < offset and any(each.up and each.visible >= offset for each in view.brokers.values())

    def request(self, offset: Offset, view: View) -> float:
        """Requests the list of brokers from a broker that has reached ``offset``. Returns the time at which to call
        again.

        Call this only if `is_due` returns True. Nothing is sent while a request in flight is younger than `HEDGE_MS`.
        """
        now_ms = self._turn.now_ms
        hedge_ms = max((request.sent_ms for request in self._in_flight.values()), default=-inf) + HEDGE_MS
        if now_ms < hedge_ms:
            return hedge_ms
        candidates = [
            broker
            for node_id, broker in view.brokers.items()
            if broker.up
            and broker.visible >= offset
            and node_id not in self._in_flight
            and self._not_before_ms.get(node_id, now_ms) <= now_ms
        ]
        if candidates:
            via = min(candidates, key=lambda broker: (broker.throttled or broker.overloaded, -broker.visible))
            self._in_flight[via.node_id] = _Request(sent=self._turn.seq, sent_ms=now_ms, position=via.visible)
            self._turn.add(ListBrokers(via.node_id, self._turn.seq))
        return now_ms + HEDGE_MS

    def answered(self, event: BrokersListed) -> Offset | None:
        """Records the response to a request for the list of brokers, and returns the offset of that list.

        This is the metadata offset that the responding broker had reached before it was asked.

        Returns None if the request has failed, or had been discarded.
        """
        request = self._in_flight.get(event.via)
        if request is None or request.sent != event.sent:
            return None
        del self._in_flight[event.via]
        if event.cluster is None:
            self._not_before_ms[event.via] = self._turn.now_ms + HEDGE_MS
            return None
        self.listed_at = max(self.listed_at, request.position)
        self.discovered(request.position)
        return request.position

    def discovered(self, position: Offset) -> None:
        """Records the metadata offset of a list of brokers, so that `is_outdated` can recognise older lists."""
        self._newest = max(self._newest, position)

    def record_removal(self, position: Offset) -> None:
        """Records that the sidecar has forgotten some brokers, because they are missing in a list of the cluster's
        brokers. ``position`` is the metadata offset of that list.

        A stale list can omit a broker that has just restarted. So a write above ``position`` needs a new list.
        """
        self.listed_at = min(self.listed_at, position)

    def is_outdated(self, position: Offset, view: View) -> bool:
        """Returns whether a list of brokers with the offset ``position`` is outdated, because the sidecar already has a
        list with a higher offset.

        An older list may lack a broker or a new address. But if no broker reports the newer list's offset any more, the
        metadata log may have been replaced. In that case no list is outdated.
        """
        is_older = UNKNOWN_OFFSET < position < self._newest
        return is_older and any(broker.visible >= self._newest for broker in view.brokers.values())

    def forget(self, node_id: NodeId) -> None:
        """Discards the request in flight to a broker. Call this when the broker has left the cluster, or has possibly
        restarted.

        The metadata offset that was stored with the request is no longer valid.
        """
        self._in_flight.pop(node_id, None)
        self._not_before_ms.pop(node_id, None)

    def reset(self) -> None:
        """Discards the stored offsets and the requests in flight, because the metadata log was replaced."""
        self.listed_at = UNKNOWN_OFFSET
        self._newest = UNKNOWN_OFFSET
        self._in_flight.clear()
