"""The write barrier: the response to a metadata write waits until every live broker shows the change, or acts upon it.

Then clients that do not use the sidecar read it too. A held write has a bound, as a held read has, but all brokers have
to satisfy it: the next head turns its promise into an offset, and the probes of the brokers show who has reached that.
All held writes share these probes.

A broker acts upon what it showed before its present position, so `effective` takes the next record of the log: up to
half a second on an idle cluster. Some writes are proven earlier: a broker refuses records for a deleted topic as soon
as it shows the deletion, and whether it serves a topic, enforces an ACL or knows a credential can be asked
(`sidecar.net.brokers.effects`).

Where there is no head, or a broker has no position, brokers are asked for the object that was written
(`write_searches`). Once one has shown it, the highest position resolves the promise of the write.

No write may fail because it is held. A broker that is later than ``wait_timeout_ms`` is given up (`late_brokers`), a
response leaves before the timeout in its request, and that to a write which changed nothing is not held at all.
`sidecar.core.routing.gate` says what happens on the connections.

Thousands of writes may be held, and every event asks whether one may leave. So the answer does not cost more with their
number: a later write requires no less of the brokers than an earlier one, and is late no sooner. Hence the first ones
tell, and the others are not looked at. Only the requests' own timeouts are in no order, and need a heap.
"""

from collections.abc import Collection
from dataclasses import dataclass
from enum import Enum
from heapq import heappop, heappush
from itertools import islice
from typing import Final

from tidegate.codec.api_keys import ApiKey
from tidegate.sidecar.core.cluster.ids import NEVER, UNKNOWN_OFFSET, NodeId, Seq
from tidegate.sidecar.core.cluster.state import Cluster
from tidegate.sidecar.core.cluster.view import Broker, Head
from tidegate.sidecar.core.cluster.write_checks import WRITES
from tidegate.sidecar.core.exchanges.actions import Deliver, GaveUp, ProveEffect, Released
from tidegate.sidecar.core.exchanges.connection import ClientConnection
from tidegate.sidecar.core.exchanges.events import WriteFound
from tidegate.sidecar.core.exchanges.exchange import Exchange
from tidegate.sidecar.core.exchanges.head_of_line import blocking_exchanges
from tidegate.sidecar.core.exchanges.turn import Turn
from tidegate.sidecar.core.messages.write_outcomes import WriteOutcome
from tidegate.sidecar.core.routing.late_brokers import LateBrokers
from tidegate.sidecar.core.routing.settings import Barrier, GateSettings
from tidegate.sidecar.core.routing.write_searches import Search, WriteSearches
from tidegate.sidecar.core.routing.write_series import WriteSeries
from tidegate.sidecar.core.sessions.apis import SessionEffect
from tidegate.sidecar.core.sessions.bounds import Bound, WaitReason

GIVEN_UP: Final = "given_up"
"""The outcome of a hold that did not wait for all brokers."""
_EFFECTIVE_IF_SHOWN: Final = frozenset({ApiKey.DELETE_TOPICS})
_ASKED_BYTES_MAX: Final = 8192
"""Larger requests wait for the next record: to read them would take long, and to ask for all that they name, too."""
_ASKED_MAX: Final = 8
"""How many of the oldest writes may ask brokers at a time: each does so every few milliseconds until it has effect.

Where many more are held, the next record soon proves them.
"""
_TIMEOUT_MARGIN: Final = 0.1
_TIMEOUT_MARGIN_MS_MIN: Final = 100
"""A response leaves this much before the timeout of its request: the client's clock started before it arrived here."""


class Cause(Enum):
    """Why a response leaves although a broker may not show the change yet."""

    LATE = "late"
    """The broker did not catch up within ``wait_timeout_ms``."""
    STALLED = "stalled"
    """The response could wait no longer: others of its connection waited behind it, or the connection ended."""
    TIMEOUT = "timeout"
    """The timeout in its request, or in one behind it, was about to expire."""
    UNPROVEN = "unproven"
    """Only its object could prove the write, and brokers do not tell, or none has shown it."""


@dataclass(eq=False, slots=True, kw_only=True)
class HeldWrite:
    """A write whose response is held.

    Attributes:
        payload: the response.
        bound: what every live broker has to satisfy.
        search: which brokers have shown its object.
        received: the event with which the response arrived.
        since_ms: when the response arrived.
        deadline_ms: when brokers that are behind are late.
        proof_asked: whether it has effect was asked of brokers.
        late_ms: see `Released`.
    """

    exchange: Exchange
    payload: bytes
    bound: Bound
    search: Search
    received: Seq
    since_ms: float
    deadline_ms: float
    proof_asked: bool = False
    late_ms: float = 0.0

    @property
    def size(self) -> int:
        """The memory that it takes: its exchange keeps the request, too."""
        return len(self.payload) + len(self.exchange.request.payload)


class WriteBarrier:
    """The held writes.

    Attributes:
        settings: the current settings.
        writes: the held writes by exchange, the oldest first.
        late: the brokers that were given up.
        searches: for the objects of writes.
    """

    def __init__(self, settings: GateSettings, cluster: Cluster, turn: Turn) -> None:
        self.settings = settings
        self.writes: dict[Exchange, HeldWrite] = {}
        self.late = LateBrokers(settings.wait_timeout_ms, turn)
        self.searches = WriteSearches(cluster, turn)
        self._promised: dict[Exchange, HeldWrite] = {}
        self._waited_for_since_ms: dict[Exchange, float] = {}
        self._highest = Bound()
        self._bytes = 0
        self._timeouts: list[tuple[float, Seq, ClientConnection]] = []
        self._series = WriteSeries(turn)
        self._not_shown: dict[Exchange, HeldWrite] = {}
        self._found_behind = NEVER
        self._cluster = cluster
        self._turn = turn

    def reconfigure(self, settings: GateSettings) -> None:
        """Changes the settings. No held write may require more, or wait longer, than a later one."""
        self.settings = settings
        self.late.wait_timeout_ms = settings.wait_timeout_ms
        for write in self.writes.values():
            write.deadline_ms = min(write.deadline_ms, write.since_ms + settings.wait_timeout_ms)
            if settings.write_barrier is not Barrier.EFFECTIVE:
                write.bound.effective, write.bound.head_effective = UNKNOWN_OFFSET, NEVER

    def hold(self, exchange: Exchange, payload: bytes, outcome: WriteOutcome) -> bool:
        """Holds the response to a metadata write; returns False if it has to be delivered instead."""
        settings, now_ms = self.settings, self._turn.now_ms
        if settings.write_barrier is Barrier.NONE:
            return False
        # Also a response that is not held waits for those ahead of it, which may have to leave at once for that.
        self._watch_timeout(exchange)
        self._turn.wake_by(now_ms)
        if outcome is WriteOutcome.NOTHING:
            return False
        write = self.writes[exchange] = self._not_shown[exchange] = HeldWrite(
            exchange=exchange,
            payload=payload,
            bound=Bound(),
            search=self.searches.add(exchange, payload, settings.wait_timeout_ms),
            received=self._turn.seq,
            since_ms=now_ms,
            deadline_ms=now_ms + settings.wait_timeout_ms,
        )
        self._require_present_head(write)
        self._bytes += write.size
        if len(self.writes) > settings.held_requests_max or self._bytes > settings.held_bytes_max:
            self._release(write, Cause.STALLED)
            self._turn.add(Deliver(exchange.connection))
        return True

    def _watch_timeout(self, exchange: Exchange) -> None:
        timeout_ms, now_ms = exchange.request.timeout_ms, self._turn.now_ms
        if timeout_ms <= 0:
            return
        leave_ms = exchange.arrived_ms + timeout_ms - max(timeout_ms * _TIMEOUT_MARGIN, _TIMEOUT_MARGIN_MS_MIN)
        if self._series.runs_out_of_time(exchange):
            leave_ms = now_ms
        if leave_ms < now_ms + self.settings.wait_timeout_ms:
            heappush(self._timeouts, (leave_ms, exchange.arrived, exchange.connection))

    def _require_present_head(self, write: HeldWrite) -> None:
        exchange = write.exchange
        shown_is_enough = exchange.request.api_key in _EFFECTIVE_IF_SHOWN
        effective = self.settings.write_barrier is Barrier.EFFECTIVE and not shown_is_enough
        write.bound = Bound()
        write.bound.after_head(self._turn.seq, WaitReason.OWN_WRITE, effective=effective)
        self._promised[exchange] = write

    # What brokers show

    def resolve_head(self, head: Head) -> None:
        """See `Bound.resolve_head`."""
        self.late.head_confirmed(head.offset)
        # Without an epoch it is only the highest position, which may lack the writes.
        if head.leader_epoch >= 0:
            for write in list(self._promised.values()):
                self._resolve(write, head)

    def _resolve(self, write: HeldWrite, head: Head) -> None:
        write.bound.resolve_head(head)
        if not write.bound.head_promised:
            write.search.located = True
            del self._promised[write.exchange]
        self._highest.visible = max(self._highest.visible, write.bound.visible)
        self._highest.effective = max(self._highest.effective, write.bound.effective)

    def write_found(self, event: WriteFound) -> None:
        """A broker shows the object of a write."""
        self.searches.found(event)
        if event.was_late and (write := self.writes.get(event.exchange)) is not None:
            write.late_ms = self._turn.now_ms - write.since_ms

    def broker_changed(self, broker: Broker) -> None:
        """A broker was probed, or may have restarted. If it has shown a write, the highest position includes that."""
        self.late.broker_changed(broker)
        for search in self.searches.located_by(broker):
            exchange, offset = search.exchange, self._cluster.highest_position
            if (session := exchange.connection.session) is not None:
                # For reads at the brokers that are given up.
                effective = exchange.request.session_effect is SessionEffect.HEAD_EFFECTIVE
                session.bound.at_least(offset, effective=effective)
            if (write := self._promised.get(exchange)) is not None:
                self._resolve(write, Head(offset=offset, leader_epoch=-1, probe_sent=self._turn.seq))

    def broker_gone(self, node_id: NodeId) -> None:
        """A broker left or changed its address, so the connections of its clients are closed."""
        self.late.forget(node_id)
        self.searches.forget(node_id)
        for connection in dict.fromkeys(write.exchange.connection for write in self.writes.values()):
            if connection.node_id == node_id:
                self.release_all(connection)

    def reset_bounds(self) -> None:
        """The log is another one, whose head the brokers have to reach."""
        self.late.reset()
        self._highest = Bound()
        for write in self.writes.values():
            self._require_present_head(write)
            self.searches.restart(write.search)

    @property
    def awaits_head(self) -> bool:
        """Whether a write waits for the head."""
        return bool(self._promised) and not self._cluster.promises_nothing

    @property
    def to_probe(self) -> set[NodeId]:
        """The brokers whose positions writes wait for."""
        if len(self._promised) == len(self.writes):
            return set()
        return {broker.node_id for broker in self._behind(self._highest)}

    def _behind(self, bound: Bound) -> list[Broker]:
        """Returns the brokers that are not known to satisfy the bound."""
        return [broker for broker in self._brokers() if not _has(broker, bound)]

    def _brokers(self) -> list[Broker]:
        """Returns the brokers that matter; none where positions mean nothing."""
        if self.settings.write_barrier is Barrier.NONE or self._cluster.promises_nothing:
            return []
        return [broker for broker in self._cluster.view.brokers.values() if broker.positions]

    def _not_found(self, write: HeldWrite) -> list[NodeId]:
        """Returns the brokers without a position that have not shown the object of a write."""
        return [] if self.settings.write_barrier is Barrier.NONE else self.searches.missing(write.search)

    def _is_everywhere(self, write: HeldWrite, slowest: Broker | None) -> bool:
        """Returns whether all brokers that are waited for have a write."""
        late = self.searches.late(write.exchange.request.api_key)
        return (slowest is None or _has(slowest, write.bound)) and late.issuperset(self._not_found(write))

    def has_given_up(self, node_id: NodeId, api_key: int = ApiKey.CREATE_TOPICS) -> bool:
        """Returns whether a broker was too late, by its position or by the object of such a write."""
        searches = self.searches
        return node_id in self.late or (node_id in searches.late(api_key) and node_id in searches.without_position)

    def _awaited(self) -> list[Broker]:
        return [broker for broker in self._brokers() if broker.node_id not in self.late]

    @property
    def awaited(self) -> list[NodeId]:
        """The brokers that writes wait for: those that matter and were not given up."""
        return [broker.node_id for broker in self._awaited()]

    # Releasing

    def release_due(self) -> Collection[ClientConnection]:
        """Delivers the responses that need not wait any longer; returns their connections."""
        released: dict[ClientConnection, None] = {}
        self.searches.advance()
        while due := self._due():
            for write, cause in due:
                self._release(write, cause)
                released[write.exchange.connection] = None
        for connection in released:
            # After all of them: delivering one response delivers those behind it, too.
            self._turn.add(Deliver(connection))
        return released

    def _due(self) -> list[tuple[HeldWrite, Cause]]:
        """Returns writes to release; the brokers that are given up for them may have delayed others, too."""
        if not self.writes:
            self._timeouts.clear()
            return []
        now_ms, slowest = self._turn.now_ms, self._slowest()
        self._measure_lateness()
        due = []
        waiting: list[ClientConnection] = []
        for write in self.writes.values():
            connection = write.exchange.connection
            if write.deadline_ms <= now_ms:
                due.append((write, Cause.LATE))
            elif self._is_everywhere(write, slowest) and connection not in waiting:
                # Behind a response that waits, it would only end the wait of that one.
                due.append((write, Cause.STALLED))
            else:
                waiting.append(connection)
                if len(waiting) == _ASKED_MAX:
                    break
        while not due and self._timeouts and self._timeouts[0][0] <= now_ms:
            _, arrived, connection = heappop(self._timeouts)
            due = [(write, Cause.TIMEOUT) for write in self._of(connection) if write.exchange.arrived <= arrived]
        if due:
            return due
        for exchange, since_ms in self._waited_for_since_ms.items():
            if since_ms + self._stall_limit_ms > now_ms:
                break
            due.append((self.writes[exchange], Cause.STALLED))
        if not due and slowest is not None:
            for write in islice(self.writes.values(), _ASKED_MAX):
                if _shows(slowest, write.bound) and not _has(slowest, write.bound):
                    self._prove_effect(write)
        return due

    def _measure_lateness(self) -> None:
        """Sets ``late_ms`` of the writes that all brokers show by now."""
        while (write := next(iter(self._not_shown.values()), None)) and not write.bound.head_promised:
            if probes := [broker.probe_sent for broker in self._awaited() if not _shows(broker, write.bound)]:
                # A probe that missed the oldest write has missed all that arrived before it was sent.
                self._found_behind = max(self._found_behind, *probes)
                return
            self._end_lateness(write)

    def _end_lateness(self, write: HeldWrite) -> None:
        if self._not_shown.pop(write.exchange, None) and write.received < self._found_behind:
            write.late_ms = self._turn.now_ms - write.since_ms

    def _slowest(self) -> Broker | None:
        """Returns one broker in the place of all that are waited for, with the lowest positions; None: there are none.

        A comparison with it costs the same, however many brokers there are.
        """
        brokers = self._awaited()
        if not brokers:
            return None
        visible, effective = min(b.visible for b in brokers), min(b.effective for b in brokers)
        return Broker(node_id=brokers[0].node_id, visible=visible, effective=effective)

    def _prove_effect(self, write: HeldWrite) -> None:
        request = write.exchange.request
        fits = WRITES[request.api_key].shows_effect is not None and len(request.payload) <= _ASKED_BYTES_MAX
        if fits and not write.proof_asked:
            write.proof_asked = True
            self._turn.add(ProveEffect(write.exchange))

    def effect_proven(self, exchange: Exchange) -> None:
        """Brokers act upon a write: it needs no other proof."""
        if (write := self.writes.get(exchange)) is not None:
            write.bound.effective = UNKNOWN_OFFSET

    def release_all(self, connection: ClientConnection) -> None:
        """Delivers the responses of a connection that is about to be closed."""
        writes = self._of(connection)
        for write in writes:
            self._release(write, Cause.STALLED)
        if writes:
            self._turn.add(Deliver(connection))

    def _release(self, write: HeldWrite, cause: Cause) -> None:
        """Ends the hold of a response.

        Args:
            cause: why it does not wait for the brokers that are behind, if there are any.
        """
        exchange, turn, behind = write.exchange, self._turn, self._behind(write.bound)
        if cause is Cause.LATE:
            for broker in behind:
                if _is_to_blame(broker, write.bound):
                    self.late.give_up(broker.node_id)
        search, searches = write.search, self.searches
        if cause is Cause.LATE and not search.found and (searches.is_unlocated(search) or not behind):
            cause = Cause.UNPROVEN
        causes = {node_id: Cause.UNPROVEN for node_id, is_proven in search.found.items() if not is_proven}
        for node_id in (*(broker.node_id for broker in behind), *self._not_found(write)):
            causes[node_id] = Cause.LATE if self.has_given_up(node_id, exchange.request.api_key) else cause
        for why in Cause:
            if node_ids := tuple(node_id for node_id in sorted(causes) if causes[node_id] is why):
                turn.add(GaveUp(exchange, node_ids, why.value))
        self._remove(write, GIVEN_UP if causes else "proven")
        exchange.connection.add_response(exchange, write.payload)

    def _remove(self, write: HeldWrite, outcome: str) -> None:
        del self.writes[write.exchange]
        self._promised.pop(write.exchange, None)
        self.searches.released(write.search)
        self._waited_for_since_ms.pop(write.exchange, None)
        self._bytes -= write.size
        self._end_lateness(write)
        if outcome != "proven":
            # Else clients that never wait for the whole timeout would wait for a dead broker every time.
            self.late.give_up_overdue(b for b in self._awaited() if not b.up or b.probe_sent > write.received)
        held_ms = self._turn.now_ms - write.since_ms
        self._turn.add(Released(write.exchange, WaitReason.WRITE_BARRIER.value, outcome, held_ms, write.late_ms))
        self._series.released(write.exchange, write.since_ms)
        # Only the first writes are looked at, and these are others now.
        self._turn.wake_by(self._turn.now_ms)

    # Connections

    def holds(self, connection: ClientConnection) -> bool:
        """Returns whether a response of this connection is held."""
        return bool(self.writes) and bool(self._of(connection))

    def response_waits(self, connection: ClientConnection) -> None:
        """Limits how long the other responses of a connection wait behind a held one, if any do.

        Not for connections of admin clients, which carry no data: nobody but the writer itself waits there.
        """
        if not self.writes or not connection.carries_data:
            return
        for exchange in blocking_exchanges(connection):
            if exchange in self.writes:
                self._waited_for_since_ms.setdefault(exchange, self._turn.now_ms)
        self._turn.wake_by(self._stall_ends_ms())

    @property
    def _stall_limit_ms(self) -> float:
        limit_ms = self.settings.stall_limit_ms
        return float("inf") if limit_ms is None else limit_ms

    def _stall_ends_ms(self) -> float:
        return next(iter(self._waited_for_since_ms.values()), float("inf")) + self._stall_limit_ms

    def client_closed(self, connection: ClientConnection) -> None:
        """Removes the responses of a closed connection."""
        for write in self._of(connection):
            self._remove(write, "client_left")

    def _of(self, connection: ClientConnection) -> list[HeldWrite]:
        return [self.writes[exchange] for exchange in connection.unanswered if exchange in self.writes]

    def wakeup_ms(self) -> float:
        """Returns when `release_due` next has a response that waited long enough."""
        oldest = next(iter(self.writes.values()), None)
        if oldest is None:
            return float("inf")
        timeout_ms = self._timeouts[0][0] if self._timeouts else float("inf")
        return min(oldest.deadline_ms, self._stall_ends_ms(), timeout_ms)


def _is_to_blame(broker: Broker, bound: Bound) -> bool:
    """Returns whether it is a broker's own fault that it does not satisfy the bound."""
    # While the head is unknown, live brokers are not to blame; nor while no record proves the effect of what they show.
    return not broker.up or (not bound.head_promised and broker.visible < bound.visible)


def _shows(broker: Broker, bound: Bound) -> bool:
    """Returns whether the responses of a broker show what the bound requires, whoever its client is."""
    return not bound.head_promised and broker.visible >= bound.visible


def _has(broker: Broker, bound: Bound) -> bool:
    """Returns whether a broker also acts upon it, as far as the bound requires that."""
    return _shows(broker, bound) and broker.effective >= bound.effective
