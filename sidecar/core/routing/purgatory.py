"""Keeps all requests, responses and other operations that wait for brokers, like the purgatory in a Kafka broker. Most
operations wait for a *probe*, which is the sidecar's own request for a broker's metadata offset or for the *log head*
(the last committed offset of the metadata log). To *wake* an operation is to schedule a check of whether it can finish.
The sidecar handles one *event*, such as a response or a timer, at a time.

Everything that waits is a `DelayedOperation`. The operation says what it is waiting for (`Awaited`), and is tried again
only when that has happened, or at its deadline. All operations share one memory budget and one timer. The operations of
clients are listed in `/held` and counted in the metrics. The purgatory also derives from the operations which probes to
send.

    add ──> waiting ── what it awaits happens ──> woken ── `run` ──> try_complete ──> complete
               ^  └─── its deadline passes ─────────────── `run` ──> try_complete, then on_expiration
               └────────────────────────── watch ──────────────────────┘

A client's wait ends in `Purgatory.complete`, which counts the wait and calls `on_complete` exactly once. There are two
exceptions. An operation that raises an exception ends in `Purgatory.abort`, and `Sender.put_back` removes operations
without counting them when a read is sent again.

Thousands of operations can wait for the same thing. They form a group, which is woken in constant time. `run` tries
only a few operations for each event, so that produce and fetch are served in between.

This module does not know why an operation waits. Each kind of operation has its own module in `reads` or `writes`.
"""

from abc import ABC, abstractmethod
from collections import Counter, OrderedDict, defaultdict, deque
from collections.abc import Callable, Collection, Iterable
from heapq import heapify, heappop, heappush
from itertools import count
from typing import Any, Final, NamedTuple, TypeVar, TypeVarTuple

from tidegate.sidecar.core.cluster.ids import NodeId, Offset
from tidegate.sidecar.core.cluster.state import Cluster
from tidegate.sidecar.core.cluster.view import Broker, View
from tidegate.sidecar.core.exchanges.actions import Outcome, Released
from tidegate.sidecar.core.exchanges.connection import ClientConnection
from tidegate.sidecar.core.exchanges.exchange import Exchange
from tidegate.sidecar.core.exchanges.recent_holds import HOLDS_MAX, LISTED_REASONS, RecentHold, recent_hold
from tidegate.sidecar.core.exchanges.turn import Turn
from tidegate.sidecar.core.routing.settings import GateSettings
from tidegate.sidecar.core.sessions.bounds import Bound, WaitReason
from tidegate.sidecar.core.sessions.levels import Level

SLICE: Final = 8
"""How many operations are tried during one event. With their requests and responses, they take about two
milliseconds.
"""
PROBE_FANOUT: Final = 3
"""How many brokers are probed for a read that any broker may answer. The brokers with the highest metadata offsets are
chosen.
"""
NEVER_MS: Final = float("inf")
NO_BROKERS: Final = frozenset[NodeId]()


class Probes(NamedTuple):
    """Says which probes a waiting operation needs. The sidecar repeats these probes until the wait ends, as often as
    its rate limits allow.

    Attributes:
        head: whether to request the head of the metadata log.
        brokers: the brokers whose metadata offsets to request.
        nearest: the client's own broker, if any broker can answer. The brokers with the highest offsets are then
            probed, and the client's broker wins a tie.
        head_through: the broker through which the head must be requested; None means any broker.
        is_relaxed: ``brokers`` can be probed less often, because only a later metadata record can end the wait.
    """

    head: bool = False
    brokers: frozenset[NodeId] = NO_BROKERS
    nearest: NodeId | None = None
    head_through: NodeId | None = None
    is_relaxed: bool = False


class Awaited(NamedTuple):
    """Describes the events that wake a waiting operation.

    Rare events that may concern any operation, such as a broker's restart, wake all operations.

    Attributes:
        next_head: wake when the next log head arrives.
        next_probe: wake when one of these brokers answers a probe, even with an unchanged offset.
        offsets: wake when a broker's metadata image reaches one of these offsets, or the broker has applied one.
        offsets_at: the brokers to which ``offsets`` applies; None means all brokers.
        key: wake when `Purgatory.wake_key` is called with this object.
    """

    probes: Probes = Probes()
    next_head: bool = False
    next_probe: frozenset[NodeId] = NO_BROKERS
    offsets: tuple[Offset, ...] = ()
    offsets_at: frozenset[NodeId] | None = None
    key: object = None

    def includes(self, before: Broker, broker: Broker) -> bool:
        """Returns whether the change of a broker from ``before`` to ``broker`` should wake the operation."""
        if broker.node_id in self.next_probe:
            return True
        return (self.offsets_at is None or broker.node_id in self.offsets_at) and any(
            before.visible < offset <= broker.visible or before.effective < offset <= broker.effective
            for offset in self.offsets
        )


NOTHING: Final = Awaited()
NEXT_HEAD: Final = Awaited(Probes(head=True), next_head=True)


def awaited_at(bound: Bound, brokers: Iterable[Broker], *, is_relaxed: bool = False) -> Awaited:
    """Returns the `Awaited` for an operation that waits until all these brokers have reached the offsets in ``bound``.

    If the bound still needs the log head, the operation waits for the head first. The bound must have no promises (see
    `Bound`) on brokers.
    """
    if bound.head_promised:
        return NEXT_HEAD
    node_ids = frozenset([broker.node_id for broker in brokers])
    probes = Probes(brokers=node_ids, is_relaxed=is_relaxed)
    return Awaited(probes, offsets=(bound.visible, bound.applied_for_all_reads), offsets_at=node_ids)


class Progress(NamedTuple):
    """What the admin route `/held` reports about a waiting operation.

    Attributes:
        offset: the metadata offset that the operation waits for, if known.
        waits_for_effect: the offset is already visible at the brokers, but is not known to be applied.
    """

    offset: Offset | None = None
    waits_for_effect: bool = False


class DelayedOperation(ABC):
    """The base class of everything that waits in the `Purgatory`, such as a held read or the held response to a write.

    Attributes:
        why: the reason for a client's wait. It is None for the sidecar's own work, which does not count toward the
            limits or the metrics. The code that adds such work must limit it.
        exchange: the client's request, if there is one.
        size: the number of bytes that the operation keeps in memory.
    """

    __slots__ = ("_group", "_timer", "deadline_ms", "exchange", "since_ms", "size", "why")

    def __init__(
        self,
        since_ms: float,
        deadline_ms: float,
        why: WaitReason | None = None,
        exchange: Exchange | None = None,
        size: int = 0,
    ) -> None:
        self.since_ms = since_ms
        self.deadline_ms = deadline_ms
        self.why = why
        self.exchange = exchange
        self.size = size
        self._group: _Group | None = None
        self._timer: tuple[float, int] | None = None

    @abstractmethod
    def try_complete(self, woken_by: View) -> None:
        """Checks whether the operation can finish. Calls `Purgatory.complete` if so, and otherwise `Purgatory.watch` to
        keep waiting.

        Args:
            woken_by: the state of the cluster when the operation was woken. Promises (see `Bound`) are resolved with
                this state, because a later log head would be higher and would cause a longer wait.
        """

    @abstractmethod
    def on_expiration(self) -> None:
        """Handles the operation's timeout. The purgatory calls this when the deadline has passed."""

    def on_complete(self, outcome: Outcome) -> None:  # noqa: B027 - a held read is sent by whoever completes it
        """Performs the action that was delayed, such as delivering a response."""

    def on_reset(self) -> None:  # noqa: B027 - most have no offsets
        """Discards the operation's metadata offsets, because the metadata log was replaced."""

    def on_abort(self) -> None:  # noqa: B027 - the gate closes the connection of the operation's client
        """Cleans up after an exception has ended the operation. The default does nothing.

        `on_complete` is not called in this case. If the operation belongs to a client, the core closes that client's
        connection.
        """

    def lateness_ms(self) -> float:
        """Returns how long this operation has waited for brokers whose metadata was behind. The value is used for the
        metrics (`Released.late_ms`), and the default is 0.
        """
        return 0.0

    def progress(self) -> Progress:
        """Returns what the admin route `/held` reports about this operation."""
        return Progress()

    @property
    def awaited_brokers(self) -> frozenset[NodeId]:
        """The ids of the brokers whose metadata offsets the operation is waiting for.

        The set is empty if the operation waits for something else, or if any broker would be enough.
        """
        return NO_BROKERS if self._group is None else self._group.awaited.probes.brokers

    @property
    def is_waiting(self) -> bool:
        """Whether the operation is in the purgatory."""
        return self._group is not None


class _Group(OrderedDict[DelayedOperation, None]):
    """The operations that wait for the same `Awaited`, and are therefore woken together.

    ``woken_by`` is the state of the cluster when the group was woken, and None before.
    """

    def __init__(self, awaited: Awaited, woken_by: View | None = None) -> None:
        super().__init__()
        self.awaited = awaited
        self.woken_by = woken_by


Operation = TypeVar("Operation", bound=DelayedOperation)
Arguments = TypeVarTuple("Arguments")


class Purgatory:
    """Stores every `DelayedOperation`, and tries an operation again when its awaited event happens or its timer is due.

    Attributes:
        settings: the current settings.
        held: the operations of clients, the oldest first. Only these count toward the limits.
        bytes: the total size of the operations in ``held``.
        responded: the connections that `Gate` has to resume, usually because they have a response to deliver.
        running: the operations whose methods are executing. After an exception, these are the interrupted operations.
        recent: the latest finished waits that `/recent` has no other record of, the oldest first.
    """

    def __init__(self, settings: GateSettings, cluster: Cluster, turn: Turn) -> None:
        self.settings = settings
        self.cluster = cluster
        self.turn = turn
        self.held: dict[DelayedOperation, None] = {}
        self.bytes = 0
        self.responded: dict[ClientConnection, None] = {}
        self.running: list[DelayedOperation] = []
        self.recent: deque[RecentHold] = deque(maxlen=HOLDS_MAX)
        self._by_kind: defaultdict[type, dict[Any, Any]] = defaultdict(dict)
        self._by_connection: dict[ClientConnection, dict[Exchange, DelayedOperation]] = {}
        self._waiting: dict[Awaited, _Group] = {}
        self._woken: deque[_Group] = deque()
        self._probes: Counter[Probes] = Counter()
        self._timers: dict[tuple[float, int], DelayedOperation] = {}
        self._timer_heap: list[tuple[float, int]] = []
        self._timer_numbers = count()
        self._left_in_slice = 0
        self._has_backlog = False

    @property
    def is_outage(self) -> bool:
        """Whether the controllers have been down for so long that operations stop waiting for them.

        This is always False at level ``linearizable``. `Bound.relax_for_outage` says which requirements are dropped.
        """
        return self.cluster.head_tracker.is_outage and self.settings.level is not Level.LINEARIZABLE

    # Adding and removing

    def add(self, operation: DelayedOperation, awaited: Awaited | None = None) -> bool:
        """Adds an operation that waits for ``awaited``. If ``awaited`` is None, the operation is woken at once.

        Returns:
            False if the operation belongs to a client and the limits leave no room. The caller may still pass the
            operation to `complete`, so that the metrics count it.
        """
        if operation.why is not None and not self.has_room(operation.size):
            return False
        self._by_kind[type(operation)][operation.exchange or operation] = operation
        if operation.why is not None:
            self.held[operation] = None
            self.bytes += operation.size
        if (exchange := operation.exchange) is not None:
            self._by_connection.setdefault(exchange.connection, {})[exchange] = operation
        self.watch(operation, awaited or NOTHING)
        if awaited is None:
            self.wake(operation)
        return True

    def has_room(self, size: int) -> bool:
        """Returns whether the purgatory has room for one more client request or response of ``size`` bytes. The
        settings limit both the number of these operations and their total size.
        """
        return len(self.held) < self.settings.held_requests_max and self.bytes + size <= self.settings.held_bytes_max

    def remove(self, operation: DelayedOperation) -> None:
        """Removes an operation without completing it, and without counting it in the metrics."""
        del self._by_kind[type(operation)][operation.exchange or operation]
        if operation.why is not None:
            del self.held[operation]
            self.bytes -= operation.size
        if (exchange := operation.exchange) is not None:
            of_connection = self._by_connection[exchange.connection]
            del of_connection[exchange]
            if not of_connection:
                del self._by_connection[exchange.connection]
        self._leave_group(operation)
        self._set_timer(operation, NEVER_MS)

    def complete(self, operation: DelayedOperation, outcome: Outcome) -> None:
        """Ends an operation's wait. Removes the operation, reports the wait to the metrics, and calls the operation's
        `on_complete`.
        """
        if operation.is_waiting:
            self.remove(operation)
        if operation.exchange is not None and operation.why is not None:
            held_ms = self.turn.now_ms - operation.since_ms
            released = Released(operation.exchange, operation.why.value, outcome, held_ms, operation.lateness_ms())
            self.turn.add(released)
            if operation.why in LISTED_REASONS:
                self.recent.append(recent_hold(released, self.turn.now_ms))
        self.call(operation, operation.on_complete, outcome)

    def call(self, operation: DelayedOperation, method: Callable[[*Arguments], None], *arguments: *Arguments) -> None:
        """Calls a method of an operation, and keeps the operation in the list `running` during the call. After an
        exception the operation stays in this list, so that it can be found and aborted.
        """
        self.running.append(operation)
        method(*arguments)
        self.running.pop()

    def abort(self, operation: DelayedOperation) -> None:
        """Removes an operation after an exception, without performing its delayed action. The exception might have left
        the operation in an invalid state.
        """
        if operation.is_waiting:
            self.remove(operation)
        operation.on_abort()

    def respond(self, exchange: Exchange, payload: bytes) -> None:
        """Queues a held response for delivery to its client."""
        exchange.connection.add_response(exchange, payload)
        self.resume(exchange.connection)

    def resume(self, connection: ClientConnection) -> None:
        """Marks a client connection as ready to continue. After the current event, `Gate` delivers the connection's
        ready responses and sends its queued requests.
        """
        self.responded[connection] = None
        self.turn.wake_by(self.turn.now_ms)

    def of_kind(self, kind: type[Operation]) -> dict[Any, Operation]:
        """Returns all waiting operations of the class ``kind`` as a dict, the oldest first. The dict is not a copy, so
        it also shows later changes.

        The key is the operation's `Exchange`, or the operation itself if it has no `Exchange`.
        """
        return self._by_kind[kind]

    def of_connection(self, connection: ClientConnection) -> Collection[DelayedOperation]:
        """Returns the operations of a connection, the oldest first."""
        return self._by_connection[connection].values() if connection in self._by_connection else ()

    def of_exchange(self, exchange: Exchange) -> DelayedOperation | None:
        """Returns the waiting operation that belongs to this `Exchange` (one client request and its response), or
        None.
        """
        return self._by_connection.get(exchange.connection, {}).get(exchange)

    # Waiting and waking

    def watch(self, operation: DelayedOperation, awaited: Awaited, retry_ms: float = NEVER_MS) -> None:
        """Sets what an operation waits for. The operation is also tried again at the time ``retry_ms``, and at its
        deadline.

        Call this after changing the operation's deadline too, because it sets the timer.
        """
        self._join(operation, awaited)
        self._set_timer(operation, min(operation.deadline_ms, retry_ms))

    def wake(self, operation: DelayedOperation) -> None:
        """Schedules an operation to be tried again. Does nothing if the operation has ended or is already scheduled."""
        if (group := operation._group) is not None and group.woken_by is None:
            self._leave_group(operation)
            operation._group = _Group(group.awaited, self.cluster.view)
            operation._group[operation] = None
            self._woken.append(operation._group)
            self.turn.wake_by(self.turn.now_ms)

    def pause(self, operation: DelayedOperation) -> None:
        """Yields to the event loop after an operation has done one part of a long computation.

        No further operation is tried during the current event. This operation is woken, so it continues during a later
        event.
        """
        self._left_in_slice = 0
        self.wake(operation)

    def wake_group(self, awaited: Awaited) -> None:
        """Wakes the operations whose `Awaited` is equal to ``awaited``."""
        if (group := self._waiting.get(awaited)) is not None:
            self._drop(group)
            group.woken_by = self.cluster.view
            self._woken.append(group)
            self.turn.wake_by(self.turn.now_ms)

    def wake_key(self, key: object) -> None:
        """Wakes the operations whose `Awaited.key` is ``key``."""
        for awaited in [awaited for awaited in self._waiting if awaited.key is key]:
            self.wake_group(awaited)

    def is_awaited(self, key: object) -> bool:
        """Returns whether `wake_key` would wake an operation."""
        return bool(self._waiting) and any(awaited.key is key for awaited in self._waiting)

    def wake_all(self) -> None:
        """Wakes all operations. Call this after a rare event that can affect any operation, such as a broker's
        restart.
        """
        for awaited in list(self._waiting):
            self.wake_group(awaited)

    def head_changed(self) -> None:
        """Wakes the operations that wait for the next head of the metadata log."""
        for awaited in [awaited for awaited in self._waiting if awaited.next_head]:
            self.wake_group(awaited)

    def broker_changed(self, before: Broker, broker: Broker) -> None:
        """Wakes the operations that wait for a broker's new metadata offset or probe response. Any other change of the
        broker, such as a restart, wakes all operations.
        """
        if not self._waiting:
            return
        if _state_without_offsets(before) != _state_without_offsets(broker):
            self.wake_all()
        for awaited in [awaited for awaited in self._waiting if awaited.includes(before, broker)]:
            self.wake_group(awaited)

    def reset(self) -> None:
        """Makes all operations discard their offsets and wakes them, because the metadata log was replaced.

        Operations that were already woken get the new state of the cluster too, because no offset of the former log may
        resolve a promise (see `Bound`).
        """
        for operations in list(self._by_kind.values()):
            for operation in operations.values():
                operation.on_reset()
        self.wake_all()
        for group in self._woken:
            group.woken_by = self.cluster.view

    # Running

    def begin_slice(self, *, is_tick: bool) -> None:
        """Sets the maximum number of operations that the purgatory checks while the sidecar handles the current event.

        If woken operations are left over from earlier events, only timer events (``is_tick``) try any. One iteration of
        the event loop can have many other events, and their work would add up.
        """
        self._left_in_slice = SLICE if is_tick or not self._has_backlog else 0

    def expire(self) -> None:
        """Tries the operations whose timers are due, and calls `on_expiration` if an operation still waits after its
        deadline.

        Stops at the limit that `begin_slice` has set.
        """
        now_ms = self.turn.now_ms
        while self._left_in_slice and self._next_timer_ms() <= now_ms:
            operation = self._timers[self._timer_heap[0]]
            self._set_timer(operation, operation.deadline_ms if operation.deadline_ms > now_ms else NEVER_MS)
            self._try(operation)
            if operation.is_waiting and operation.deadline_ms <= now_ms:
                self.call(operation, operation.on_expiration)

    def run(self) -> None:
        """Tries the operations that were woken, but no more than `SLICE` operations during one event."""
        woken = self._woken
        while woken and (self._left_in_slice or not woken[0]):
            if woken[0]:
                self._try(next(iter(woken[0])))
            else:
                woken.popleft()
        self._has_backlog = bool(woken)

    def _try(self, operation: DelayedOperation) -> None:
        group = operation._group
        assert group is not None, "it is waiting"
        self._left_in_slice -= 1
        self._join(operation, group.awaited)
        self.call(operation, operation.try_complete, group.woken_by or self.cluster.view)

    def wakeup_ms(self) -> float:
        """Returns the time at which `run` or `expire` next has work to do."""
        return self.turn.now_ms if self._woken else self._next_timer_ms()

    def wanted_probes(self) -> tuple[set[NodeId], bool]:
        """Returns the ids of the brokers that operations want probed, and whether any operation needs the head of the
        metadata log.
        """
        if not self._probes:
            return set(), False
        return self._brokers_of(self._probes), any(probes.head for probes in self._probes)

    def relaxed_probes(self) -> frozenset[NodeId]:
        """Returns the ids of the brokers for which less frequent probes are enough. A broker is included if all the
        operations that wait for it have set `Probes.is_relaxed`.
        """
        relaxed = NO_BROKERS
        for probes in self._probes:
            if probes.is_relaxed:
                relaxed |= probes.brokers
        if not relaxed:
            return relaxed
        return relaxed - self._brokers_of(probes for probes in self._probes if not probes.is_relaxed)

    def _brokers_of(self, wanted: Iterable[Probes]) -> set[NodeId]:
        node_ids: set[NodeId] = set()
        nearest: set[NodeId] = set()
        for probes in wanted:
            node_ids |= probes.brokers
            if probes.nearest is not None:
                nearest.add(probes.nearest)
        return node_ids | _most_advanced_brokers(self.cluster.view, nearest) if nearest else node_ids

    def wanted_heads_through(self) -> frozenset[NodeId]:
        """Returns the ids of the brokers through which the sidecar must request the log head, with DescribeQuorum. Some
        operations need this request to pass through one particular broker.
        """
        return frozenset(probes.head_through for probes in self._probes if probes.head_through is not None)

    # Groups and timers

    def _join(self, operation: DelayedOperation, awaited: Awaited) -> None:
        group = self._waiting.get(awaited)
        if group is not None and group is operation._group:
            return
        self._leave_group(operation)
        if group is None:
            group = self._waiting[awaited] = _Group(awaited)
            self._probes[awaited.probes] += 1
        group[operation] = None
        operation._group = group

    def _leave_group(self, operation: DelayedOperation) -> None:
        if (group := operation._group) is not None:
            operation._group = None
            del group[operation]
            if not group and group.woken_by is None:
                self._drop(group)

    def _drop(self, group: _Group) -> None:
        probes = group.awaited.probes
        del self._waiting[group.awaited]
        self._probes[probes] -= 1
        if not self._probes[probes]:
            del self._probes[probes]

    def _set_timer(self, operation: DelayedOperation, at_ms: float) -> None:
        if (timer := operation._timer) is not None:
            if timer[0] == at_ms:
                return
            del self._timers[timer]
            operation._timer = None
        if len(self._timer_heap) > 2 * len(self._timers) + SLICE:
            # Cancelled timers stay in the heap until they are due, which may take minutes.
            self._timer_heap = list(self._timers)
            heapify(self._timer_heap)
        if at_ms != NEVER_MS:
            timer = operation._timer = at_ms, next(self._timer_numbers)
            self._timers[timer] = operation
            heappush(self._timer_heap, timer)
            self.turn.wake_by(at_ms)

    def _next_timer_ms(self) -> float:
        heap = self._timer_heap
        while heap and heap[0] not in self._timers:
            heappop(heap)
        return heap[0][0] if heap else NEVER_MS


def _state_without_offsets(broker: Broker) -> tuple[object, ...]:
    """Returns the fields of a `Broker` whose change wakes all operations. The metadata offsets are not among these
    fields.
    """
    return (
        broker.incarnation,
        broker.up,
        broker.positions,
        broker.is_at_still_head,
        broker.throttled,
        broker.overloaded,
        broker.lists_no_brokers,
        broker.resolved_address,
        broker.other_addresses,
        broker.versions,
    )


def _most_advanced_brokers(view: View, nearest: set[NodeId]) -> set[NodeId]:
    """Returns the ids of the `PROBE_FANOUT` brokers with the highest metadata offsets.

    ``nearest`` has the brokers that the waiting clients are connected to. Each of these wins a tie for the last place,
    so the result may have more brokers.
    """
    ranks = {node_id: -broker.visible for node_id, broker in view.brokers.items() if broker.up}
    highest = sorted(ranks, key=lambda node_id: (ranks[node_id], node_id))[:PROBE_FANOUT]
    node_ids: set[NodeId] = set()
    for own in nearest:
        is_tied = own in ranks and own not in highest and ranks[own] == ranks[highest[-1]]
        node_ids.update([*highest[:-1], own] if is_tied else highest)
    return node_ids
