"""The write barrier: the response to a metadata write waits until every live broker shows the change, or acts upon it.

Then clients that do not use the sidecar can use it too. A held write has a bound, as a held read has, but all brokers
have to satisfy it: the next head turns its promise into an offset, and probes show which brokers have reached that.

A broker acts upon what it showed before its present position, so `effective` takes the next record of the log: up to
half a second on an idle cluster. Some writes are proven earlier: a broker refuses records for a deleted topic as soon
as it shows the deletion, and whether it serves a topic, enforces an ACL or knows a credential can be asked
(`broker_checks`). Where there is no head, or a broker has no position, `write_searches` takes their place.

With `on_use`, and with `auto` during a bulk job (`write_series`), a response is not held: it becomes one of the
`pending_writes`, and its `uses` wait instead.

No write may fail because it is held. A broker is given up after ``wait_timeout_ms`` (`given_up_brokers`), a
response leaves before the timeout in its request, and that to a write which changed nothing is not held at all.
"""

from enum import Enum
from itertools import chain, islice
from typing import Final

from tidegate.codec.api_keys import ApiKey
from tidegate.sidecar.core.cluster.actions import LogMessage
from tidegate.sidecar.core.cluster.ids import NEVER, UNKNOWN_OFFSET, NodeId
from tidegate.sidecar.core.cluster.known_topics import KnownTopics
from tidegate.sidecar.core.cluster.lateness.write_delay import WriteDelay
from tidegate.sidecar.core.cluster.view import Broker, Head, View
from tidegate.sidecar.core.exchanges.actions import GaveUp, Outcome
from tidegate.sidecar.core.exchanges.connection import ClientConnection
from tidegate.sidecar.core.exchanges.exchange import Exchange
from tidegate.sidecar.core.exchanges.recent_writes import NAMED_MAX, RecentWrites
from tidegate.sidecar.core.messages.write_outcomes import WriteOutcome
from tidegate.sidecar.core.routing.held_responses import HeldResponse
from tidegate.sidecar.core.routing.purgatory import NEVER_MS, NOTHING, Awaited, Probes, Progress, awaited_at
from tidegate.sidecar.core.routing.reads.requirements import Requirements
from tidegate.sidecar.core.routing.settings import Barrier
from tidegate.sidecar.core.routing.writes.access_writes import ACCESS_WRITES_MAX, AccessWrite
from tidegate.sidecar.core.routing.writes.broker_checks import BrokerChecks, EffectChecks, WriteChecks
from tidegate.sidecar.core.routing.writes.deleted_topics import DeletedTopics
from tidegate.sidecar.core.routing.writes.final_wait import FinalWait
from tidegate.sidecar.core.routing.writes.given_up_brokers import GivenUpBrokers
from tidegate.sidecar.core.routing.writes.uses import Uses
from tidegate.sidecar.core.routing.writes.write_searches import WriteSearch
from tidegate.sidecar.core.routing.writes.write_series import BULK_MS
from tidegate.sidecar.core.sessions.apis import SessionEffect
from tidegate.sidecar.core.sessions.bounds import Bound, WaitReason

ASKING_MAX: Final = 16
"""How many of the oldest writes may ask brokers at a time; as many searches again may outlast their holds.

Where many more are held, the next record soon proves them.
"""
_EFFECTIVE_IF_SHOWN: Final = frozenset({ApiKey.DELETE_TOPICS})
_TIMEOUT_MARGIN: Final = 0.1
_TIMEOUT_MARGIN_MS_MIN: Final = 100
"""A response leaves this much before the timeout of its request: the client's clock started before it arrived here."""

_NOW_ON_USE: Final = (
    "Its next ones are acknowledged at once, and wait at their first use through this sidecar. "
    "Clients that go past the sidecar need `tidegate wait` after the job, or consistency.write_barrier: effective"
)
_FASTER: Final = (
    "Bulk provisioning is faster with many changes in one request, which share one wait; "
    "or with consistency.write_barrier: auto, and one `tidegate wait` at the end"
)
_FASTER_WITH_HEAD: Final = (
    "Bulk provisioning is faster with many changes in one request, which share one wait; "
    "or where the sidecar can find the head of the metadata log, see `tidegate lag`"
)


class Cause(Enum):
    """Why a response leaves although a broker may not show the change yet."""

    OVERDUE = "late"
    """The broker did not catch up within ``wait_timeout_ms``. The value is a released label of a metric."""
    STALLED = "stalled"
    """The response could wait no longer: others of its connection waited behind it, or the connection ended."""
    TIMEOUT = "timeout"
    """The timeout in its request, or in one behind it, was about to expire."""
    UNPROVEN = "unproven"
    """Only its object could prove the write, and brokers do not tell, or none has shown it."""


class WriteBarrier:
    """Decides which responses to writes are held.

    Attributes:
        writes: the held writes by exchange, the oldest first.
        pending: the writes that were acknowledged early.
    """

    def __init__(
        self,
        questions: BrokerChecks,
        given_up: GivenUpBrokers,
        requirements: Requirements,
        known: KnownTopics,
        uses: Uses,
    ) -> None:
        self.questions = questions
        self.requirements = requirements
        self.purgatory = questions.purgatory
        self.writes: dict[Exchange, HeldWrite] = self.purgatory.of_kind(HeldWrite)
        self.given_up = given_up
        self.pending = requirements.pending
        self.deleted = DeletedTopics(known)
        self.uses = uses
        self.series = uses.series
        self.final_wait = FinalWait(self.purgatory, self.pending)
        self.recent = RecentWrites()
        self._logged: set[str] = set()

    def hold(self, exchange: Exchange, payload: bytes, outcome: WriteOutcome) -> bool:
        """Holds the response to a metadata write; returns False if it has to be delivered instead."""
        purgatory, request = self.purgatory, exchange.request
        self.requirements.write_answered(exchange, is_change=outcome is WriteOutcome.CHANGED)
        if purgatory.settings.write_barrier is Barrier.NONE:
            self.requirements.acknowledge(exchange)
            self._check_effect(exchange, payload, has_changed=False)
            self.recent.add(exchange, purgatory.cluster.view.brokers, purgatory.turn.now_ms)
            return False
        has_changed = outcome is not WriteOutcome.NOTHING
        if has_changed and request.api_key == ApiKey.DELETE_TOPICS:
            self.deleted.add(request, payload, purgatory.turn.seq, self.given_up.still_awaited)
        is_held = has_changed and not self._waits_on_use(exchange)
        if is_held:
            write = HeldWrite(self, exchange, payload)
            if not purgatory.add(write):
                write.release(Cause.STALLED)
        else:
            self.requirements.acknowledge(exchange)
            if has_changed:
                self.leave_to_uses(exchange, payload)
            self._check_effect(exchange, payload, has_changed=has_changed)
            self.recent.add(exchange, purgatory.cluster.view.brokers, purgatory.turn.now_ms)
        # Also a response that is not held waits for those ahead of it, which may have to leave at once for that.
        self._watch_timeout(exchange)
        if not is_held and (self.series.is_bulk(exchange) or (has_changed and self.pending.is_waiting)):
            self._add_to_series(exchange, purgatory.turn.now_ms)
        if not is_held:
            self.uses.written()
        return is_held

    def leave_to_uses(self, exchange: Exchange, payload: bytes) -> None:
        """The response to a write leaves without a proof, so that its uses have to wait."""
        self.pending.add(exchange, payload, self.uses.by_name(exchange.request.names))
        self.final_wait.add(effective=self.pending.writes[-1].needs_effect)

    def _add_to_series(self, exchange: Exchange, since_ms: float) -> None:
        is_auto = self.purgatory.settings.write_barrier is Barrier.AUTO
        self.series.released(exchange, since_ms)
        self.series.wrote(exchange, self.uses.by_name(exchange.request.names), may_become_bulk=is_auto)

    def _check_effect(self, exchange: Exchange, payload: bytes, *, has_changed: bool) -> None:
        """Finds out early which brokers act upon a write that is not held, if reads of its session wait for that."""
        purgatory, session = self.purgatory, exchange.connection.session
        if session is None or exchange.request.session_effect is not SessionEffect.HEAD_EFFECTIVE:
            return
        if has_changed and session.can_prove_effect and len(purgatory.of_kind(AccessWrite)) < ACCESS_WRITES_MAX:
            purgatory.add(AccessWrite(self.questions, self.given_up, session, exchange, payload))
        else:
            session.effect_proven(purgatory.turn.seq, ())

    def _waits_on_use(self, exchange: Exchange) -> bool:
        barrier, is_bulk = self.purgatory.settings.write_barrier, self.series.is_bulk(exchange)
        is_wanted = barrier is Barrier.ON_USE or (barrier is Barrier.AUTO and is_bulk)
        on_use = is_wanted and self.pending.is_possible
        advice = _NOW_ON_USE if on_use else _FASTER_WITH_HEAD if is_wanted else _FASTER
        if is_bulk and advice not in self._logged:
            self._logged.add(advice)
            waited = f"have waited {BULK_MS // 1000} s for brokers"
            # The sidecar of a factory logs nothing below a warning.
            text = f"metadata writes in a row of client {exchange.request.client_id!r} {waited}. {advice}"
            self.purgatory.turn.add(LogMessage("warning", text))
        return on_use and not self.deleted.are_created_by(exchange.request, self.given_up.still_awaited)

    def head_confirmed(self, head: Head) -> None:
        """Takes a new head."""
        self.given_up.head_confirmed(head.offset)
        self.pending.head_confirmed(head)
        self.deleted.head_confirmed(head)
        self.final_wait.head_confirmed(head)

    def reset(self) -> None:
        """The log is another one."""
        self.given_up.reset()
        self.deleted.reset()
        self.final_wait.forget_writes()

    def _watch_timeout(self, exchange: Exchange) -> None:
        timeout_ms, now_ms = exchange.request.timeout_ms, self.purgatory.turn.now_ms
        if timeout_ms <= 0:
            return
        leave_ms = exchange.arrived_ms + timeout_ms - max(timeout_ms * _TIMEOUT_MARGIN, _TIMEOUT_MARGIN_MS_MIN)
        if self.series.runs_out_of_time(exchange):
            leave_ms = now_ms
        if leave_ms < now_ms + self.purgatory.settings.wait_timeout_ms and (writes := self.of(exchange.connection)):
            writes[-1].leave_ms = min(writes[-1].leave_ms, leave_ms)
            self.purgatory.wake(writes[-1])

    def reconfigure(self) -> None:
        """Applies a shorter timeout, or a lower barrier, to the held writes; the caller wakes them."""
        settings = self.purgatory.settings
        self.given_up.wait_timeout_ms = settings.wait_timeout_ms
        for write in self.writes.values():
            write.deadline_ms = min(write.deadline_ms, write.since_ms + settings.wait_timeout_ms)
            if not settings.write_barrier.awaits_effect:
                write.bound.effective, write.bound.head_effective = UNKNOWN_OFFSET, NEVER
            self.purgatory.watch(write, NOTHING)

    def of(self, connection: ClientConnection) -> list["HeldWrite"]:
        """Returns the held writes of a connection, the oldest first."""
        return [each for each in self.purgatory.of_connection(connection) if isinstance(each, HeldWrite)]

    def first_of(self, connection: ClientConnection) -> "HeldWrite | None":
        """Returns the oldest held write of a connection."""
        return next((each for each in self.purgatory.of_connection(connection) if isinstance(each, HeldWrite)), None)

    def holds(self, connection: ClientConnection) -> bool:
        """Returns whether the response to a write of this connection is held."""
        return self.first_of(connection) is not None

    def is_only_pending(self, connection: ClientConnection) -> bool:
        """Returns whether writes are pending, and the broker of this connection lacks no other that it has to show."""
        return self.pending.is_waiting and not self.holds(connection) and connection.node_id not in self.given_up

    def may_ask(self, write: "HeldWrite") -> bool:
        """Returns whether a write is among those that may ask brokers now."""
        return write in islice(self.writes.values(), ASKING_MAX)

    def removed(self, write: "HeldWrite") -> None:
        """Wakes the writes whose turn has come: to leave, or to ask brokers."""
        self._add_to_series(write.exchange, write.since_ms)
        self.uses.written()
        next_to_ask = next(islice(self.writes.values(), ASKING_MAX - 1, None), None)
        for other in (self.first_of(write.exchange.connection), next_to_ask):
            if other is not None:
                self.purgatory.wake(other)


class HeldWrite(HeldResponse):
    """A write whose response is held.

    Attributes:
        bound: what every live broker has to satisfy.
        leave_ms: when the timeout in its request, or in one behind it, is about to expire.
    """

    def __init__(self, barrier: WriteBarrier, exchange: Exchange, payload: bytes) -> None:
        super().__init__(barrier.purgatory, WaitReason.WRITE_BARRIER, exchange, payload)
        self.size += len(exchange.request.payload)
        self.leave_ms = NEVER_MS
        self._barrier = barrier
        self._given_up = barrier.given_up
        self._checks = WriteChecks(exchange.request, payload)
        self._effect = EffectChecks(barrier.questions, exchange, self._checks)
        self._search: WriteSearch | None = None
        self._waited_for: tuple[NodeId, ...] = ()
        self._delay = WriteDelay(barrier.purgatory.cluster, self.received, self.since_ms)
        self._lacking: dict[NodeId, Broker] = {}
        self._lacking_revision = 0
        self.on_reset()

    @property
    def _needs_effect(self) -> bool:
        awaits_effect = self._purgatory.settings.write_barrier.awaits_effect
        return awaits_effect and self.exchange.request.api_key not in _EFFECTIVE_IF_SHOWN

    def on_reset(self) -> None:
        """Requires the present head."""
        self._head: Head | None = None
        self.bound = Bound()
        self.bound.after_head(self._purgatory.turn.seq, WaitReason.OWN_WRITE, effective=self._needs_effect)
        self._effect.clear()
        self._lacking_for: tuple[object, ...] = ()
        self._end_search()

    def try_complete(self, woken_by: View) -> None:
        """Releases the response if all brokers that are waited for have the write, or its client can wait no longer."""
        purgatory, connection = self._purgatory, self.exchange.connection
        self._resolve(woken_by)
        self._search_if_needed()
        self._measure_delay(woken_by)
        behind = self._behind()
        offset = self.bound.visible
        showing = (
            [] if self.bound.head_promised else self._given_up.removed_from([b for b in behind if b.visible >= offset])
        )
        retry_ms = self._effect.ask(self, showing) if showing and self._barrier.may_ask(self) else NEVER_MS
        missing = chain((broker.node_id for broker in behind if not self._has(broker)), self._not_found())
        is_everywhere = all(self._given_up.includes(node_id, self.exchange.request.api_key) for node_id in missing)
        # Behind a response that waits, it would only start the stall clock of that one.
        if is_everywhere and self._barrier.first_of(connection) is self:
            self.release()
        elif self.leave_ms <= purgatory.turn.now_ms < self.deadline_ms:
            for write in self._barrier.of(connection):
                if write.exchange.arrived <= self.exchange.arrived:
                    write.release(Cause.TIMEOUT)
        elif retry_ms is None:
            purgatory.pause(self)
        else:
            purgatory.watch(self, self._awaited(behind), min(retry_ms, self.leave_ms))
            if not self.bound.head_promised:
                self._waited_for = tuple(
                    islice((b.node_id for b in behind if b.node_id not in self._given_up), NAMED_MAX)
                )

    def on_expiration(self) -> None:
        """Releases the response, and gives up the brokers that lack the write."""
        self.release(Cause.OVERDUE)

    def on_stall(self) -> None:
        """Releases the response."""
        self.release(Cause.STALLED)

    def lateness_ms(self) -> float:
        """Returns how long it took until all brokers showed the write, if a probe has found one without it."""
        self._measure_delay(self._purgatory.cluster.view)
        return max(self._delay.ms(self._purgatory.turn.now_ms), 0.0 if self._search is None else self._search.late_ms)

    def progress(self) -> Progress:
        """Returns the offset that all brokers have to reach."""
        awaited = self._given_up.still_awaited
        return Progress(self.bound.offset, bool(awaited) and all(self.bound.is_shown_by(b) for b in awaited))

    # Which brokers have it

    def _resolve(self, woken_by: View) -> None:
        for head in (woken_by.head, self._purgatory.cluster.view.head):
            if self.bound.head_promised:
                self.bound.resolve_confirmed_head(head)
                self._head = None if self.bound.head_promised else head
        if self._search is not None and self._search.offset is not None and self.bound.head_promised:
            after = self._purgatory.turn.seq
            self.bound.resolve_head(Head(offset=self._search.offset, leader_epoch=-1, probe_sent=after))
        elif self._search is not None and self._search.offset is None:
            self._search.offset = self.bound.offset

    def _has(self, broker: Broker) -> bool:
        """Returns whether a broker shows the write, and acts upon it as far as the barrier requires that."""
        return self.bound.is_met_by(broker) or self._effect.has_passed(broker)

    def _behind(self) -> list[Broker]:
        """Returns the brokers with a position that are not known to have the write.

        Each broker wakes the write, so to look at all of them every time would cost the square of their number. While
        roster and bound stay the same, one that has the write keeps it, and only those with news are looked at.
        """
        cluster, bound, lacking = self._purgatory.cluster, self.bound, self._lacking
        if self._purgatory.settings.write_barrier is Barrier.NONE or cluster.has_no_offsets:
            return []
        basis = cluster.roster, bound.head_promised, bound.visible, bound.effective
        if basis != self._lacking_for:
            lacking = {broker.node_id: broker for broker in cluster.with_position if not self._has(broker)}
        else:
            for node_id in lacking.keys() & {
                *cluster.changed_since(self._lacking_revision),
                *self._effect.take_finished(),
            }:
                broker = lacking[node_id] = cluster.view.brokers[node_id]
                if self._has(broker):
                    del lacking[node_id]
        # Thousands of writes may be held, so only the oldest keep a list of brokers.
        if self._barrier.may_ask(self):
            self._lacking, self._lacking_for, self._lacking_revision = lacking, basis, cluster.revision
        return list(lacking.values())

    def _not_found(self) -> list[NodeId]:
        """Returns the brokers without a position that have not shown the object of the write."""
        if self._purgatory.settings.write_barrier is Barrier.NONE:
            return []
        return [node_id for node_id in self._purgatory.cluster.without_position if node_id not in self._found]

    @property
    def _found(self) -> dict[NodeId, bool]:
        return {} if self._search is None else self._search.found

    def _awaited(self, behind: list[Broker]) -> Awaited:
        cluster = self._purgatory.cluster
        if cluster.has_no_offsets:
            return NOTHING
        if self.bound.head_promised and cluster.head_is_refused:
            # Its search needs the probes, and wakes it.
            return Awaited(Probes(head=True))
        return awaited_at(self.bound, behind)

    def _search_if_needed(self) -> None:
        cluster = self._purgatory.cluster
        is_needed = (cluster.lacks_head and self.bound.head_promised) or cluster.without_position
        if is_needed and self._search is None and self._barrier.may_ask(self):
            questions = self._barrier.questions
            self._search = WriteSearch(self, self.exchange, self.received, self._checks, questions, self._given_up)
            self._search.offset = self.bound.offset
            self._purgatory.add(self._search)

    def _end_search(self) -> None:
        if self._search is not None and self._search.is_waiting:
            self._search.end()
        self._search = None

    def _measure_delay(self, woken_by: View) -> None:
        if not self.bound.head_promised:
            self._delay.update(self.bound.visible, woken_by, self._given_up.node_ids, self._purgatory.turn.now_ms)

    # Releasing

    def release(self, cause: Cause | None = None) -> None:
        """Lets the response leave.

        Args:
            cause: why it does not wait for the brokers that are behind; None: all of them were given up before.
        """
        exchange, given_up, behind, found = self.exchange, self._given_up, self._behind(), self._found
        if cause is Cause.OVERDUE:
            given_up.add_lagging(behind, self.bound)
            is_unlocated = self._purgatory.cluster.lacks_head and self.bound.head_promised
            if not found and (is_unlocated or not behind):
                cause = Cause.UNPROVEN
        causes = {node_id: Cause.UNPROVEN for node_id, is_proven in found.items() if not is_proven}
        for node_id in (*(broker.node_id for broker in behind), *self._not_found()):
            was_given_up = given_up.includes(node_id, exchange.request.api_key)
            causes[node_id] = Cause.OVERDUE if cause is None or was_given_up else cause
        for why in Cause:
            if node_ids := tuple(node_id for node_id in sorted(causes) if causes[node_id] is why):
                self._purgatory.turn.add(GaveUp(exchange, node_ids, why.value))
        self._purgatory.complete(self, Outcome.GIVEN_UP if causes else Outcome.PROVEN)

    def on_complete(self, outcome: Outcome) -> None:
        """Records the write in its session; its uses wait for the brokers that may lack it."""
        self._barrier.requirements.acknowledge(self.exchange, self._head)
        purgatory, session = self._purgatory, self.exchange.connection.session
        self._barrier.recent.add(
            self.exchange,
            purgatory.cluster.view.brokers,
            purgatory.turn.now_ms,
            waited_ms=purgatory.turn.now_ms - self.since_ms,
            outcome=outcome,
            offset=self.bound.offset,
            waited_for=self._waited_for,
        )
        if outcome is not Outcome.PROVEN:
            # Else clients that never wait for the whole timeout would wait for a dead broker every time.
            self._given_up.add_overdue(
                b for b in self._given_up.still_awaited if not b.up or b.probe_sent > self.received
            )
        on_use = (
            purgatory.settings.write_barrier in (Barrier.ON_USE, Barrier.AUTO) and self._barrier.pending.is_possible
        )
        if (
            on_use
            and purgatory.turn.now_ms < self.deadline_ms
            and not all(map(self._has, self._given_up.still_awaited))
        ):
            self._barrier.leave_to_uses(self.exchange, self.payload)
        elif outcome is not Outcome.PROVEN:
            self._barrier.final_wait.add(effective=self._needs_effect)
        if session is not None and self.exchange.request.session_effect is SessionEffect.HEAD_EFFECTIVE:
            brokers = purgatory.cluster.with_position
            proven = [b for b in brokers if self._effect.has_passed(b) or (self._has(b) and self.bound.effective >= 0)]
            if session.effect_proven(self.received, proven):
                purgatory.wake_all()
        if len(purgatory.of_kind(WriteSearch)) > 2 * ASKING_MAX:
            self._end_search()
        self._effect.clear()
        self._search = None
        self._barrier.removed(self)
        super().on_complete(outcome)
