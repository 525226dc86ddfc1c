"""Which brokers are asked for the object of a held write, where the metadata log does not tell who has it.

    no head       the highest position may lack the write. It has it once a broker has shown the object and was probed
                  after that: the write is *located*, and the barrier goes on as with a head
    no position   such a broker has to show the object itself

A search ends with the deadline of its write. It may outlast the hold: the session still learns where the write is, and
a broker that was given up can show that it is prompt again. What is asked: `sidecar.core.cluster.write_checks`.
"""

from dataclasses import dataclass, field
from typing import Final

from tidegate.sidecar.core.cluster.ids import NodeId, Offset, Seq
from tidegate.sidecar.core.cluster.state import Cluster
from tidegate.sidecar.core.cluster.view import Broker
from tidegate.sidecar.core.exchanges.actions import SearchWrite
from tidegate.sidecar.core.exchanges.events import WriteFound
from tidegate.sidecar.core.exchanges.exchange import Exchange
from tidegate.sidecar.core.exchanges.turn import Turn
from tidegate.sidecar.core.sessions.bounds import AfterBroker

RUNNING_MAX: Final = 16
"""Searches for held writes at a time; as many again may outlast their holds."""
BLIND_WAIT_MS_MAX: Final = 1000
"""The wait for what brokers do not tell: twice what a healthy broker of Kafka 3.9 takes to show a write."""


@dataclass(eq=False, slots=True, kw_only=True)
class Search:
    """The search for one write.

    Attributes:
        payload: the response to the write.
        received, since_ms: when that arrived.
        timeout_ms: how long after that the search ends.
        floor: the highest position after that. A broker below it is not asked: its object may match by being old.
        shown_by: the brokers with a position that have shown it, and were not probed since.
        located: the highest position, or the head, is known or assumed to include the write.
        found: the brokers that need not be asked any more; False for one that does not tell.
    """

    exchange: Exchange
    payload: bytes
    received: Seq
    since_ms: float
    timeout_ms: float
    floor: Offset | None = None
    shown_by: dict[NodeId, AfterBroker] = field(default_factory=dict)
    located: bool = False
    is_held: bool = True
    found: dict[NodeId, bool] = field(default_factory=dict)

    @property
    def blind_until_ms(self) -> float:
        """When a broker that does not tell is assumed to have the write; there is time left for late ones."""
        return self.since_ms + min(BLIND_WAIT_MS_MAX, self.timeout_ms / 3)


class WriteSearches:
    """The searches of all held writes; where the log tells everything, none is ever started.

    Attributes:
        running: those for which brokers are asked.
    """

    def __init__(self, cluster: Cluster, turn: Turn) -> None:
        self.running: dict[Exchange, Search] = {}
        self._late: dict[int, set[NodeId]] = {}
        self._queued: dict[Exchange, Search] = {}
        self._cluster = cluster
        self._turn = turn

    def add(self, exchange: Exchange, payload: bytes, timeout_ms: float) -> Search:
        """Returns the search for a write whose response has just arrived."""
        turn = self._turn
        search = self._queued[exchange] = Search(
            exchange=exchange, payload=payload, received=turn.seq, since_ms=turn.now_ms, timeout_ms=timeout_ms
        )
        return search

    def restart(self, search: Search) -> None:
        """Known positions mean nothing any more, so a held write has to be found again."""
        search.floor, search.located, search.found, search.shown_by = None, False, {}, {}
        if search.exchange not in self.running:
            self._queued[search.exchange] = search

    def released(self, search: Search) -> None:
        """The response is no longer held."""
        search.is_held = False
        self._queued.pop(search.exchange, None)
        if sum(not each.is_held for each in self.running.values()) > RUNNING_MAX:
            del self.running[search.exchange]

    def advance(self) -> None:
        """Ends the searches that are done or overdue, and starts the next ones."""
        for search in list(self.running.values()):
            is_overdue = self._turn.now_ms >= search.since_ms + search.timeout_ms
            if is_overdue and search.found:
                # What no broker shows was overwritten, and nobody is to blame.
                self.late(search.exchange.request.api_key).update(self.missing(search))
            if is_overdue or not (self.missing(search) or self._may_need_locating(search)):
                del self.running[search.exchange]
        if self._queued and (self._lacks_head or self.without_position):
            for _ in range(min(len(self._queued), RUNNING_MAX - sum(each.is_held for each in self.running.values()))):
                exchange = next(iter(self._queued))
                self.running[exchange] = self._queued.pop(exchange)
                self._turn.add(SearchWrite(exchange))
        head = self._cluster.view.head
        for search in self.running.values():
            if search.floor is None and head is not None and head.probe_sent > search.received:
                search.floor = head.offset

    def found(self, event: WriteFound) -> None:
        """Takes what a broker has shown."""
        search, broker = self.running.get(event.exchange), self._cluster.view.brokers.get(event.node_id)
        if search is None or broker is None:
            return
        search.found[event.node_id] = event.is_proven
        if self._turn.now_ms <= search.since_ms + search.timeout_ms / 2:
            self.late(search.exchange.request.api_key).discard(event.node_id)
        if event.node_id not in self.without_position:
            search.shown_by[event.node_id] = AfterBroker(broker.incarnation, self._turn.seq)

    def located_by(self, broker: Broker) -> list[Search]:
        """Returns the writes that a broker's new position is the first to include. If it has restarted, none."""
        located = []
        for search in self.running.values():
            promise = search.shown_by.get(broker.node_id)
            if promise is None or search.located:
                continue
            if promise.resolved_by(broker):
                search.located = True
                located.append(search)
            elif promise.incarnation != broker.incarnation:
                del search.shown_by[broker.node_id], search.found[broker.node_id]
        return located

    def to_ask(self, exchange: Exchange) -> list[NodeId]:
        """Returns the brokers to ask for a write now."""
        search, cluster = self.running.get(exchange), self._cluster
        if search is None:
            return []
        node_ids = self.missing(search)
        if self.is_unlocated(search) and search.floor is not None:
            floor = min(search.floor, cluster.highest_position)
            node_ids += [
                b.node_id for b in cluster.view.brokers.values() if b.up and b.positions and b.visible >= floor
            ]
        return [node_id for node_id in node_ids if node_id not in search.found]

    def late(self, api_key: int) -> set[NodeId]:
        """Returns the brokers that are asked but not waited for: they missed a write of this kind that others showed.

        Without one log, topics, ACLs and credentials reach a broker in different ways, so each may be late alone.
        """
        return self._late.setdefault(api_key, set())

    def forget(self, node_id: NodeId) -> None:
        """A broker has left; the next one with its id is waited for."""
        for node_ids in self._late.values():
            node_ids.discard(node_id)

    def missing(self, search: Search) -> list[NodeId]:
        """Returns the brokers without a position that have not shown a write."""
        return [node_id for node_id in self.without_position if node_id not in search.found]

    def is_unlocated(self, search: Search) -> bool:
        """Returns whether the positions have to wait for a broker that shows a write."""
        return self._lacks_head and not search.located

    def _may_need_locating(self, search: Search) -> bool:
        # Also while there is a head: it may be refused again before it has responded.
        return not search.located and not self._cluster.promises_nothing

    @property
    def without_position(self) -> list[NodeId]:
        """The live brokers whose positions are unknown, or mean nothing."""
        none_has = self._cluster.promises_nothing
        return [b.node_id for b in self._cluster.view.brokers.values() if b.up and (none_has or not b.positions)]

    @property
    def _lacks_head(self) -> bool:
        return self._cluster.head_is_refused and not self._cluster.promises_nothing
