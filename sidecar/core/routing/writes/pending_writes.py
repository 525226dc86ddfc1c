"""Writes that were acknowledged before they are in effect everywhere (`on_use`).

Their writer does not wait; their `uses` do. A broker acts upon such a write by the same proofs as at the barrier: it
shows a later record, or passes the write's checks. Brokers are asked only while a use waits.
"""

from collections import deque
from collections.abc import Collection, Iterable
from typing import Final

from tidegate.codec.api_keys import ApiKey
from tidegate.sidecar.core.cluster.actions import LogMessage
from tidegate.sidecar.core.cluster.ids import NEVER, NodeId, Seq
from tidegate.sidecar.core.cluster.view import Broker, Head, View
from tidegate.sidecar.core.exchanges.connection import ClientConnection
from tidegate.sidecar.core.exchanges.exchange import Exchange
from tidegate.sidecar.core.exchanges.names import EVERYTHING, Names, Use
from tidegate.sidecar.core.messages.named import CHANGES_PARTITIONS
from tidegate.sidecar.core.routing.purgatory import NOTHING, DelayedOperation, awaited_at
from tidegate.sidecar.core.routing.writes.broker_checks import BrokerChecks, EffectChecks, WriteChecks
from tidegate.sidecar.core.routing.writes.given_up_brokers import GivenUpBrokers
from tidegate.sidecar.core.sessions.apis import SessionEffect
from tidegate.sidecar.core.sessions.bounds import Bound, WaitReason

QUIET_MS: Final = 200
"""Brokers are probed for pending writes only when a use waits, or when no write has come for this long."""
WRITES_MAX: Final = 256
"""Beyond so many, the oldest two become one. Each use is compared with all of them."""
NAMES_MAX: Final = 10_000
PREFIXES_MAX: Final = 64
"""A write with more names, or more prefixes, counts as naming everything."""
_CHECKED_BYTES_MAX: Final = 32_768
"""A write with a longer request and response does not keep them for its checks."""


class PendingWrite(DelayedOperation):
    """One such write. It is in the purgatory while a use waits for it, and wakes those whose key it is.

    Attributes:
        acknowledged: the event with which its response left.
        bound: what a broker needs before it is used for these names.
    """

    def __init__(self, questions: BrokerChecks, write: Exchange, payload: bytes, names: Names) -> None:
        super().__init__(0.0, 0.0)
        request, self._purgatory = write.request, questions.purgatory
        self.acknowledged = self._purgatory.turn.seq
        self.names = _bounded(names)
        self.changes_partitions = request.api_key in CHANGES_PARTITIONS
        self.needs_effect = request.api_key != ApiKey.DELETE_TOPICS
        is_short = len(request.payload) + len(payload) <= _CHECKED_BYTES_MAX
        self._effect = EffectChecks(questions, write, WriteChecks(request, payload)) if is_short else None
        self._wanted: set[NodeId] = set()
        self._passed: dict[NodeId, int] = {}
        self.on_reset()

    def on_reset(self) -> None:
        """Requires the present head."""
        self.bound = Bound()
        self.bound.after_head(self._purgatory.turn.seq, WaitReason.OWN_WRITE, effective=self.needs_effect)
        self._passed.clear()

    def delays(self, use: Use) -> bool:
        """Returns whether a use has to wait for it."""
        if self.acknowledged >= use.before:
            return False
        names, changes = self.names, self.changes_partitions
        if use.unnamed and any(kind in use.unnamed for part in (names.exact, names.prefixes) for kind, _ in part):
            return True
        return any(use.is_first(each, self.acknowledged, changes_partitions=changes) for each in names.among(use.since))

    def is_at(self, broker: Broker) -> bool:
        """Returns whether a broker is known to act upon it."""
        return self.bound.is_met_by(broker) or self._passed.get(broker.node_id) == broker.incarnation

    def absorb(self, older: "PendingWrite") -> None:
        """Stands for an earlier write too, which its checks do not prove."""
        self.acknowledged, self.names = older.acknowledged, _bounded(self.names | older.names)
        self.changes_partitions |= older.changes_partitions
        if older.needs_effect and not self.needs_effect:
            self.needs_effect = True
            self.on_reset()
        self._passed.clear()
        self._effect = None

    def find_out(self, node_ids: Collection[NodeId]) -> None:
        """Probes and asks these brokers until they act upon it."""
        purgatory = self._purgatory
        is_new = not self._wanted.issuperset(node_ids)
        self._wanted.update(node_ids)
        self.deadline_ms = purgatory.turn.now_ms + purgatory.settings.wait_timeout_ms
        if not self.is_waiting:
            purgatory.add(self)
        elif is_new:
            purgatory.wake(self)

    def try_complete(self, woken_by: View) -> None:
        """Asks the brokers that show it, and wakes the uses whenever one more acts upon it."""
        purgatory, effect = self._purgatory, self._effect
        for head in (woken_by.head, purgatory.cluster.view.head):
            self.bound.resolve_confirmed_head(head)
        brokers = [broker for broker in map(purgatory.cluster.view.brokers.get, self._wanted) if broker is not None]
        if effect is not None:
            self._passed.update((broker.node_id, broker.incarnation) for broker in brokers if effect.has_passed(broker))
        behind = [broker for broker in brokers if not self.is_at(broker)]
        if not behind:
            self.on_expiration()
            return
        if len(behind) < len(self._wanted):
            self._wanted = {broker.node_id for broker in behind}
            purgatory.wake_key(self)
        if effect is None:
            purgatory.watch(self, awaited_at(self.bound, behind))
        elif (retry_ms := effect.ask(self, list(filter(self.bound.is_shown_by, behind)))) is None:
            purgatory.pause(self)
        else:
            purgatory.watch(self, awaited_at(self.bound, behind), retry_ms)

    def on_expiration(self) -> None:
        """Asks no more, until a use needs it again."""
        self._purgatory.remove(self)
        self._purgatory.wake_key(self)
        self._wanted.clear()
        if self._effect is not None:
            self._effect.clear()


def _bounded(names: Names) -> Names:
    return EVERYTHING if len(names.exact) > NAMES_MAX or len(names.prefixes) > PREFIXES_MAX else names


class PendingWrites(DelayedOperation):
    """All of them together. It waits until every live broker acts upon them, or ``wait_timeout_ms`` after the last.

    Attributes:
        writes: those that some broker may lack, the oldest first.
        bound: includes them all.
        is_silent: its end is not logged, because another wait goes on for the same writes.
    """

    def __init__(self, questions: BrokerChecks, given_up: GivenUpBrokers) -> None:
        super().__init__(0.0, 0.0)
        self.writes: deque[PendingWrite] = deque()
        self.bound = Bound()
        self.given_up = given_up
        self.is_silent = False
        self._in_the_way_before = NEVER
        self._questions = questions
        self._purgatory = questions.purgatory
        self.cluster = questions.purgatory.cluster
        self._for_reads = Bound()
        self._only_session: str | None = None

    @property
    def is_possible(self) -> bool:
        """Whether head and positions can tell later who has a write. Else only the barrier lets a session read it."""
        return not (self.cluster.head_is_refused or self.cluster.has_no_offsets or self.cluster.without_position)

    def add(self, write: Exchange, payload: bytes, names: Names) -> None:
        """The response to this write leaves, or has left, before all brokers are known to act upon it."""
        purgatory, session_name, writes = self._purgatory, write.connection.session_name, self.writes
        if not self.is_waiting:
            self.bound, self._for_reads, self._only_session = Bound(), Bound(), session_name
            purgatory.add(self, NOTHING)
        elif self._only_session != session_name:
            self._only_session = None
        while writes and all(map(writes[0].is_at, self.given_up.still_awaited)):
            writes.popleft()
        if len(writes) >= WRITES_MAX:
            writes[1].absorb(writes[0])
            writes.popleft()
        writes.append(PendingWrite(self._questions, write, payload, names))
        self.since_ms = purgatory.turn.now_ms
        self.deadline_ms = self.since_ms + purgatory.settings.wait_timeout_ms
        is_access = write.request.session_effect is SessionEffect.HEAD_EFFECTIVE
        self.bound.after_head(purgatory.turn.seq, WaitReason.OWN_WRITE, effective=writes[-1].needs_effect)
        self._for_reads.after_head(purgatory.turn.seq, WaitReason.OWN_WRITE, effective=is_access)
        purgatory.watch(self, NOTHING, self.since_ms + QUIET_MS)
        if self.began_before(self._in_the_way_before):
            purgatory.wake(self)

    def head_confirmed(self, head: Head) -> None:
        """Resolves the promises with the first head that includes the writes; a later one would require more."""
        if self.is_waiting:
            for bound in (self.bound, self._for_reads, *(write.bound for write in self.writes)):
                if bound.head:
                    bound.resolve_confirmed_head(head)

    def try_complete(self, woken_by: View) -> None:
        """Ends once all brokers that are waited for act upon the writes."""
        if behind := self._behind():
            self._purgatory.watch(self, awaited_at(self.bound, behind))
        else:
            self._end()

    def on_expiration(self) -> None:
        """Gives up the brokers that are behind."""
        behind = self._behind()
        self._end()
        self.given_up.add_lagging(behind, self.bound)
        names = f"broker{'s' * (len(behind) > 1)} {', '.join(str(broker.node_id) for broker in behind)}"
        text = f"acknowledged writes were not known to be in effect on {names} within consistency.wait_timeout_ms"
        if not self.is_silent:
            self._purgatory.turn.add(LogMessage("warning", text))

    def _behind(self) -> list[Broker]:
        behind = (broker for broker in self.given_up.still_awaited if not self.bound.is_met_by(broker))
        return [broker for broker in behind if not all(write.is_at(broker) for write in reversed(self.writes))]

    def _end(self) -> None:
        """The uses that wait have their own deadlines, and keep their writes."""
        self._purgatory.remove(self)
        self.writes.clear()

    def on_reset(self) -> None:
        """Requires the head of the new log."""
        self.bound, self._for_reads = Bound(), Bound()
        self.bound.after_head(self._purgatory.turn.seq, WaitReason.OWN_WRITE, effective=True)
        for write in self.writes:
            write.on_reset()

    def began_before(self, seq: Seq) -> bool:
        """Returns whether a write from before this event is pending."""
        return bool(self.writes) and self.writes[0].acknowledged < seq

    def end_soon(self, before: Seq) -> None:
        """Has brokers probed, although writes keep coming, until none from before this event is pending."""
        self._in_the_way_before = max(self._in_the_way_before, before)

    def awaited_by(self, use: Use, brokers: Iterable[Broker]) -> list[PendingWrite]:
        """Returns the writes that delay a use at one of these brokers, the oldest first."""
        brokers = list(brokers)
        return [write for write in self.writes if write.delays(use) and not all(map(write.is_at, brokers))]

    def required_of_reads(self, connection: ClientConnection, *, names_them: bool) -> Bound | None:
        """Returns what a read has to show besides what its session requires, if anything.

        Args:
            names_them: it asks for what one of the writes names, or for everything. Else a running client's read
                does not wait.
        """
        if not self.is_waiting or self._only_session == connection.session_name or connection.node_id in self.given_up:
            return None
        return None if connection.is_running and not names_them else self._for_reads
