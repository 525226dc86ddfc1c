"""Owns each metadata write from its response until it is confirmed. Only this module changes a write's `State`, and the
lists of pending, expired and unapplied writes.

| State       | Who waits for the brokers                            | Next states                      |
|-------------|------------------------------------------------------|----------------------------------|
| `NEW`       | `WriteBarrier.hold` decides that once                | HELD PENDING                     |
| `HELD`      | the writer, whose response is a `HeldWrite`          | PENDING EXPIRED CONFIRMED        |
| `PENDING`   | the first request that depends on the write          | EXPIRED CONFIRMED MERGED DROPPED |
| `EXPIRED`   | only `FinalWait`, and a write that recreates a topic |                                  |
| `CONFIRMED` | nobody, because every broker has the write           |                                  |
| `MERGED`    | those who wait for the write that has replaced it    |                                  |
| `DROPPED`   | nobody, because the write may not exist              |                                  |

These invariants hold after every event:

1. A write is in ``pending`` exactly if it is `PENDING`. The list is ordered by `Write.acknowledged`.
2. A write becomes `CONFIRMED` only if every broker that reports offsets has the write, and the list of brokers is
   recent enough. An `EXPIRED` write of the sidecar's own clients is part of ``expired``.
3. A response that was sent is never taken back, so no state leads back to `HELD`.

A confirmed write can still be *unapplied* for the group coordinators, which are the last to learn of a change. Only a
later record of the metadata log shows that they know it, and only two kinds of requests wait for that record:

- New topics and partitions pass their checks once their logs exist. The broker may then still have to start its
  fetchers, or create the logs of another topic. So requests wait if a coordinator answers them from its own image.
- A deletion is visible at a broker before the broker removes the logs. So requests for the deleted topic's committed
  offsets wait.

This module has no timers. `HeldWrite` and `PendingWrites` do the waiting, and report its end here.
"""

from collections import deque
from collections.abc import Sequence
from operator import add
from typing import Final

from tidegate.sidecar.core.cluster.ids import NEVER, Seq
from tidegate.sidecar.core.cluster.view import Head
from tidegate.sidecar.core.exchanges.names import Names
from tidegate.sidecar.core.routing.purgatory import Purgatory
from tidegate.sidecar.core.routing.writes.given_up_brokers import GivenUpBrokers
from tidegate.sidecar.core.routing.writes.unfound_writes import UnfoundWrites
from tidegate.sidecar.core.routing.writes.write import State, Write

TRANSITIONS: Final = {
    State.NEW: {State.HELD, State.PENDING},
    State.HELD: {State.PENDING, State.EXPIRED, State.CONFIRMED},
    State.PENDING: {State.EXPIRED, State.CONFIRMED, State.MERGED, State.DROPPED},
}
WRITES_MAX: Final = 256
"""The largest number of pending writes, and of unapplied writes. Each inspected request is compared with all of them.

When ``pending`` is full, two neighbours are merged. The oldest unapplied write is dropped instead, because brokers have
usually applied a write by the time that this many later writes have passed their checks.
"""


class Lifecycle:
    """Moves writes from state to state, and maintains the lists of the writes whose responses have been sent.

    Attributes:
        pending: the pending writes, in the order in which their responses were sent.
        expired: the expired writes, merged into one `Write` without names.
        unfound: the writes that `FinalWait` has to take up again.
        program_ended: the sequence number of the event `ProgramEnded`; `NEVER` until then.
    """

    def __init__(self, purgatory: Purgatory, given_up: GivenUpBrokers) -> None:
        self.pending: list[Write] = []
        self.expired: Write | None = None
        self.unfound = UnfoundWrites(purgatory)
        self.program_ended = NEVER
        self._unapplied: deque[tuple[float, Write]] = deque(maxlen=WRITES_MAX)
        self._purgatory = purgatory
        self._given_up = given_up

    @property
    def supports_pending(self) -> bool:
        """Whether the sidecar can track pending writes on this cluster. For that, the cluster must answer
        DescribeQuorum, and every live broker must report its metadata offset.

        On other clusters, a write can be confirmed only by its checks.
        """
        cluster = self._purgatory.cluster
        return not (cluster.head_is_refused or cluster.has_no_offsets or cluster.without_position)

    def counts_at_the_end(self, write: Write) -> bool:
        """Returns whether `FinalWait` has to confirm a write. Auto-created topics count only if a client of this
        sidecar may have created them, and only while the cluster supports pending writes.
        """
        is_own = not write.is_foreign and self.is_before_the_end(write.arrived)
        return is_own and (write.delays_metadata or self.supports_pending)

    def is_before_the_end(self, arrived: Seq) -> bool:
        """Returns whether a request has arrived while the program was running. A later request comes from some process
        that the program has left behind.
        """
        return self.program_ended == NEVER or arrived < self.program_ended

    @property
    def unconfirmed(self) -> Sequence[Write]:
        """The pending writes, with ``expired`` as the first item if there is one."""
        return self.pending if self.expired is None else [self.expired, *self.pending]

    @property
    def has_unapplied(self) -> bool:
        """Whether `unapplied` has any write. This test is cheap enough for every request."""
        return bool(self._unapplied) and self._purgatory.turn.now_ms < self._unapplied[-1][0]

    @property
    def unapplied(self) -> list[Write]:
        """The unapplied writes of the last ``wait_timeout_ms``, the oldest first.

        Each is a copy without checks, so only a broker's metadata offset can confirm it.
        """
        return [write for until_ms, write in self._unapplied if self._purgatory.turn.now_ms < until_ms]

    def is_shown_everywhere(self, write: Write) -> bool:
        """Returns whether all brokers have reached the write's offset, except those in `GivenUpBrokers`.

        Returns False if the sidecar's list of brokers may be older than the write, because the list may then omit a
        broker.
        """
        return not write.lacks_list and all(map(write.bound.is_shown_by, self._given_up.still_awaited))

    def hold(self, write: Write) -> None:
        """Records that the writer waits for the brokers."""
        _move(write, State.HELD)

    def make_pending(self, write: Write) -> None:
        """Records that the write's response is being sent, and that the requests that depend on the write wait."""
        writes = self.pending
        if len(writes) >= WRITES_MAX:
            # Merge the latest two neighbours that have the fewest names. Always merging into the oldest write would
            # keep raising that write's offset.
            sizes = [each.name_count for each in writes]
            pairs = list(map(add, sizes, sizes[1:]))
            at = len(pairs) - 1 - pairs[::-1].index(min(pairs))
            merged = _move(writes[at], State.MERGED).merged_with(_move(writes[at + 1], State.MERGED))
            writes[at : at + 2] = [_move(merged, State.PENDING)]
        write.acknowledged = self._purgatory.turn.seq
        writes.append(_move(write, State.PENDING))

    def end_wait(self, write: Write, *, has_timed_out: bool = False) -> None:
        """Records that nobody waits any longer for a held or pending write. The write becomes confirmed or expired.

        Args:
            has_timed_out: requests to a group coordinator do not wait any longer either.
        """
        purgatory = self._purgatory
        # On other clusters, `WriteBarrier.acknowledge` adds a held write together with its checks.
        if (write.state is State.PENDING or self.supports_pending) and self.counts_at_the_end(write):
            self.unfound.add_without_checks(write)
        if write.state is State.PENDING:
            self.pending.remove(write)
        is_deletion = write.deleted and purgatory.settings.write_barrier.awaits_effect and not write.bound.head_promised
        if not has_timed_out and (is_deletion or (write.creates_logs and write.has_passed_checks)):
            copy = write.until_applied()
            copy.acknowledged = write.acknowledged or purgatory.turn.seq
            self._unapplied.append((purgatory.turn.now_ms + purgatory.settings.wait_timeout_ms, copy))
        if not (write.lacking(purgatory.cluster.with_position) or write.lacks_list):
            _move(write, State.CONFIRMED)
        elif not _move(write, State.EXPIRED).is_foreign:
            earlier = self.expired or write
            self.expired = earlier.merged_with(write)
            self.expired.names = Names()
            if self.is_shown_everywhere(earlier):
                self.expired.deleted = write.deleted

    def head_confirmed(self, head: Head) -> None:
        """Passes a new head of the metadata log to the unconfirmed writes, because their offsets may be unknown."""
        for write in self.unconfirmed:
            if write.head is None:
                write.resolve(head)
        self.unfound.head_confirmed(head)

    def drop_failed(self) -> None:
        """Drops the pending writes that were possibly never committed, because their response was an error such as a
        timeout.

        Call this during an outage of the controllers, when the sidecar cannot find out whether they were committed.
        """
        cluster = self._purgatory.cluster
        for write in [write for write in self.pending if write.may_not_exist]:
            self.pending.remove(_move(write, State.DROPPED))
        for merged in (self.expired, self.unfound.merged):
            if merged is not None and merged.may_not_exist and not cluster.head_tracker.replaying:
                merged.bound.relax_for_outage(cluster.highest_position)

    def reset(self) -> None:
        """Forgets the unapplied writes, and the offsets of the pending and unfound writes.

        The expired writes stay, because their offsets are still valid after a failed login. See `forget_expired`.
        """
        for write in self.pending:
            write.on_reset()
        self._unapplied.clear()
        self.unfound.reset()

    def forget_expired(self) -> None:
        """Forgets the expired writes, because the metadata log was replaced, or the brokers hide their offsets."""
        self.expired = None


def _move(write: Write, state: State) -> Write:
    assert state in TRANSITIONS.get(write.state, ()), f"a write cannot go from {write.state} to {state}"
    write.state = state
    return write
