"""The list of writes whose responses have left, although some broker may lack the write.

Uses, reads, the barrier and the final wait all query this list. None of them keeps an offset of its own for a write.
"""

from collections.abc import Iterable, Sequence
from typing import Final

from tidegate.sidecar.core.cluster.actions import LogMessage
from tidegate.sidecar.core.cluster.guarantee import DELAYED_BY_QUOTA
from tidegate.sidecar.core.cluster.ids import NEVER, UNLISTED, Seq, broker_names
from tidegate.sidecar.core.cluster.view import Broker, Head, View
from tidegate.sidecar.core.exchanges.connection import ClientConnection
from tidegate.sidecar.core.exchanges.names import Names, Resource, Use
from tidegate.sidecar.core.routing.purgatory import NOTHING, DelayedOperation, Purgatory
from tidegate.sidecar.core.routing.writes.given_up_brokers import GivenUpBrokers
from tidegate.sidecar.core.routing.writes.unapplied_writes import UnappliedWrites
from tidegate.sidecar.core.routing.writes.write import Write
from tidegate.sidecar.core.sessions.bounds import Bound

QUIET_MS: Final = 200
"""Unless a use waits, brokers are probed for pending writes only when no write has come for this long."""
WRITES_MAX: Final = 256
"""Each use is compared with every pending write, so neighbouring writes are merged beyond this number."""


class PendingWrites(DelayedOperation):
    """The pending writes. Stays in the purgatory until all are proven, or ``wait_timeout_ms`` after the last write.

    Attributes:
        writes: the pending writes, in the order of their acknowledgements.
        expired: the unproven writes that no use waits for any more, merged into one record.
        unapplied: the writes that only requests to a group coordinator still wait for.
        is_silent: a timeout is not logged, because the final wait goes on for the same writes.
    """

    def __init__(self, purgatory: Purgatory, given_up: GivenUpBrokers) -> None:
        super().__init__(0.0, 0.0)
        self.writes: list[Write] = []
        self.expired: Write | None = None
        self.unapplied = UnappliedWrites(purgatory)
        self.is_silent = False
        self.given_up = given_up
        self.cluster = purgatory.cluster
        self._purgatory = purgatory
        self._urgent_before = NEVER

    # Queries

    @property
    def is_possible(self) -> bool:
        """Whether the cluster reveals its head and all positions. Otherwise only a held write can be proven."""
        return not (self.cluster.head_is_refused or self.cluster.has_no_offsets or self.cluster.without_position)

    @property
    def with_expired(self) -> Sequence[Write]:
        """All writes in the list, pending or expired."""
        return self.writes if self.expired is None else [self.expired, *self.writes]

    def has_write_before(self, seq: Seq) -> bool:
        """Returns whether a write that was acknowledged before this event is still pending."""
        return bool(self.writes) and self.writes[0].acknowledged < seq

    def is_shown_everywhere(self, write: Write) -> bool:
        """Returns whether all awaited brokers show a write, and no other broker can have joined before the write."""
        return not write.lacks_list and all(map(write.bound.is_shown_by, self.given_up.still_awaited))

    def awaited_by(self, use: Use, brokers: Sequence[Broker]) -> list[Write]:
        """Returns the writes that delay a use at any of these brokers, the oldest first."""
        writes = [write for write in self.writes if write.delays(use)]
        if Resource.TOPIC_PATTERN in use.unnamed:
            # For a pattern subscription, a check is no proof. A check can pass once a new topic's logs exist,
            # but the group coordinator matches patterns against the topic only later.
            writes = [write.without_checks() for write in writes]
        if use.needs_coordinator_image:
            earlier = [write for write in self.unapplied.writes if not write.deleted and write.delays(use)]
            writes = earlier + [write.without_checks() if write.creates_logs else write for write in writes]
        if use.offsets_of:
            deletions = (write for write in (*self.unapplied.writes, *self.writes) if write.deleted)
            writes += [write.until_applied() for write in deletions if write.deleted.overlaps(use.offsets_of)]
        return [write for write in writes if write.lacking(brokers)]

    def required_of_reads(self, connection: ClientConnection, *, names_them: bool) -> Bound | None:
        """Returns the bound of other sessions' pending writes that a read has to show; None if there are none.

        Args:
            names_them: the read shares a name with a pending write, or asks for everything, such as all topics. If
                False, a running client's read does not wait for pending writes.
        """
        if not self.writes or (connection.is_running and not names_them) or not self.given_up.still_awaited:
            return None
        bound = None
        for write in self.writes:
            if write.session_name != connection.session_name:
                bound = bound or Bound()
                bound.include(write.bound, with_effect=write.is_access)
        return bound

    # Changes

    def add(self, write: Write) -> None:
        """Makes a write pending, so that uses of its names wait until the write is proven."""
        purgatory = self._purgatory
        writes = self.writes
        self._drop_proven()
        if len(writes) >= WRITES_MAX:
            # Merge the smallest pair. Always merging into the oldest write would keep raising that write's offset.
            sizes = [len(each.names) for each in writes]
            at = min(range(len(writes) - 1), key=lambda index: (sizes[index] + sizes[index + 1], -index))
            writes[at : at + 2] = [writes[at].merged_with(writes[at + 1])]
        write.acknowledged = purgatory.turn.seq
        writes.append(write)
        self.since_ms = purgatory.turn.now_ms
        self.deadline_ms = self.since_ms + purgatory.settings.wait_timeout_ms
        if not self.is_waiting:
            purgatory.add(self, NOTHING)
        purgatory.watch(self, NOTHING, self.since_ms + QUIET_MS)
        if self.has_write_before(self._urgent_before):
            purgatory.wake(self)

    def add_expired(self, write: Write) -> None:
        """Merges a write into `expired`, unless the write is proven at all brokers with a position."""
        if not (write.lacking(self.cluster.with_position) or write.lacks_list):
            return
        earlier = self.expired or write
        is_shown = self.is_shown_everywhere(earlier)
        self.expired = earlier.merged_with(write)
        self.expired.names = Names()
        if is_shown:
            self.expired.deleted = write.deleted

    def drop_failed(self) -> None:
        """Forgets the writes that were not acknowledged, because no head will tell whether they were committed."""
        self.writes[:] = [write for write in self.writes if not write.may_not_exist]
        if self.expired is not None and self.expired.may_not_exist and not self.cluster.head_tracker.replaying:
            self.expired.bound.relax_for_outage(self.cluster.highest_position)

    def prove_soon(self, before: Seq) -> None:
        """Probes brokers without waiting for a pause in the writes, until no write from before this event is left."""
        self._urgent_before = max(self._urgent_before, before)

    def head_confirmed(self, head: Head) -> None:
        """Gives an offset to the writes that this head is the first to include."""
        for write in self.with_expired:
            write.resolve(head)

    def on_reset(self) -> None:
        """Forgets the offsets of a former metadata log."""
        self.expired = None
        self.unapplied.clear()
        for write in self.writes:
            write.on_reset()

    def try_complete(self, woken_by: View) -> None:
        """Drops the proven writes, and leaves the purgatory when no write is left."""
        self._drop_proven()
        if self.writes:
            behind = lacking(self.writes, self.given_up.still_awaited)
            awaited = self.writes[0].awaited_at(behind)._replace(key=self.cluster.lists)
            self._purgatory.watch(self, awaited, self.writes[0].request_list())
        else:
            self._purgatory.remove(self)

    def on_expiration(self) -> None:
        """Lets all writes expire, and gives up the late brokers. Uses that already wait keep their own deadlines."""
        behind = lacking(self.writes, self.given_up.still_awaited)
        self._purgatory.remove(self)
        for write in self.writes:
            self.given_up.add_lagging(behind, write.bound, self.since_ms)
            self.add_expired(write)
        self.writes.clear()
        if not self.is_silent:
            names = broker_names([broker.node_id for broker in behind] or [UNLISTED])
            text = f"acknowledged writes were not known to be in effect on {names} within consistency.wait_timeout_ms"
            if behind and all(self.cluster.is_delayed_by_quota(broker.node_id, self.since_ms) for broker in behind):
                text += f": {DELAYED_BY_QUOTA}"
            self._purgatory.turn.add(LogMessage("warning", text))

    def _drop_proven(self) -> None:
        brokers = self.given_up.still_awaited
        while self.writes and not self.writes[0].still_awaited(brokers):
            if self.writes[0].lacks_list:
                self.writes[0].request_list()
                return
            write = self.writes.pop(0)
            if write.lacking(brokers):
                self.cluster.still_log.note_hindrance()
            self.unapplied.add(write)
            self.add_expired(write)


def lacking(writes: Sequence[Write], brokers: Iterable[Broker]) -> list[Broker]:
    """Returns the brokers at which any of these writes is neither proven nor presumed."""
    return [broker for broker in brokers if any(write.still_awaited([broker]) for write in reversed(writes))]
