"""The metadata log and its controllers, as far as a sidecar can observe them: commits, elections, a deposed leader.

The true committed offset is known here; what DescribeQuorum returns depends on who responds.
"""

from bisect import bisect_left
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field, replace
from functools import partial
from math import inf
from random import Random

from tests.simulation.clock import Clock
from tidegate.sidecar.core.cluster.head import QuorumDescription, Voter

VOTERS = (101, 102, 103)
FETCHED_MS_MAX = 450
"""The age of a healthy voter's last fetch, as measured."""

Committed = Callable[[int], None]


@dataclass(frozen=True, slots=True, kw_only=True)
class Deposed:
    """A leader that is cut off from the other voters, and still responds through some brokers.

    Attributes:
        late_fetches_ms: when one more fetch of a follower arrives, which was sent before the election.
        skew_ms: of its clock; None: that of the present leader, so that its clock jumps at the election.
    """

    leader_id: int
    epoch: int
    high_watermark: int
    last_fetch_ms: float
    reaches: frozenset[int]
    until_ms: float
    late_fetches_ms: Mapping[int, float] = field(default_factory=dict)
    skew_ms: float | None = None


class MetadataLog:
    """The log of the present leader.

    Attributes:
        committed: the last committed offset.
        epoch: that of the present leader, or of the last one while there is none.
        leader_id: None while there is no leader, or it hangs.
        away_since_ms: when there last ceased to be one.
        deposed: a former leader that still responds.
        deceiving_epochs: those whose leader responds as if it were followed, after another was elected.
        on_commit: called with every offset that is committed.
    """

    def __init__(self, clock: Clock, random: Random) -> None:
        self.committed = random.randint(20, 60)
        self.epoch = random.randint(3, 9)
        self.leader_id: int | None = VOTERS[0]
        self.away_since_ms = 0.0
        self.deposed: Deposed | None = None
        self.deceiving_epochs: set[int] = set()
        self.on_commit: list[Committed] = []
        self._clock = clock
        self._random = random
        self._skew_ms = 5000.0
        self._end = self.committed
        self._has_committed = True
        self._term = 0
        self._commit_ms = 0.0
        self._reported_fetch_ms = 0.0
        self._pending: list[tuple[int, Committed]] = []
        self._stalled: list[Callable[[], None]] = []

    # Writes

    def append(self, then: Committed) -> None:
        """Appends one record; ``then`` gets its offset when it is committed, even by a later leader."""
        if self.leader_id is None:
            self._stalled.append(partial(self.append, then))
            return
        self._end += 1
        self._pending.append((self._end, then))
        self._plan_commit(self._end, self._random.uniform(0.5, 6))

    def after_all(self, then: Committed) -> None:
        """A write that changes nothing: it completes when the records before it are committed."""
        if self.leader_id is None:
            self._stalled.append(partial(self.after_all, then))
        elif self._end == self.committed:
            then(self.committed)
        else:
            self._pending.append((self._end, then))

    def _plan_commit(self, offset: int, delay_ms: float) -> None:
        self._commit_ms = max(self._commit_ms, self._clock.now_ms + delay_ms)
        self._clock.at(self._commit_ms, self._commit, offset, self._term)

    def _commit(self, offset: int, term: int) -> None:
        if term != self._term or self.leader_id is None:
            return
        self._has_committed = True
        self.committed = max(offset, self.committed)
        for listener in self.on_commit:
            listener(offset)
        done = [then for pending, then in self._pending if pending <= offset]
        self._pending = [(pending, then) for pending, then in self._pending if pending > offset]
        for then in done:
            then(offset)

    # Elections

    def cut(self, node_ids: list[int]) -> None:
        """Cuts off the leader from the other voters, but not from every broker; a new one is elected later."""
        if self.leader_id is None:
            return
        now_ms, random = self._clock.now_ms, self._random
        last_fetch_ms = now_ms - random.uniform(0, FETCHED_MS_MAX)
        self.deposed = Deposed(
            leader_id=self.leader_id,
            epoch=self.epoch,
            high_watermark=self.committed + 1 if self._has_committed else -1,
            last_fetch_ms=last_fetch_ms,
            reaches=frozenset(random.sample(node_ids, random.randint(1, len(node_ids)))),
            until_ms=now_ms + random.uniform(2200, 3400),
        )
        self._leave(last_fetch_ms + 2000 - now_ms + random.uniform(0, 600))

    def delay_fetches(self, node_ids: list[int]) -> None:
        """Delays what each follower sends to the leader, so that its last fetch arrives around the election.

        A follower whose fetch takes less than its timeout gets the response too late.
        """
        if self.leader_id is None or not self._has_committed or self.deposed is not None:
            return
        now_ms = self._clock.now_ms
        random = self._random
        last_fetch_ms = max(self._reported_fetch_ms, now_ms - random.uniform(0, FETCHED_MS_MAX))
        answered_ms = {voter: random.uniform(last_fetch_ms, now_ms) for voter in VOTERS if voter != self.leader_id}
        late_fetches_ms = {voter: at_ms + random.uniform(1400, 2600) for voter, at_ms in answered_ms.items()}
        self.deceiving_epochs.add(self.epoch)
        self.deposed = Deposed(
            leader_id=self.leader_id,
            epoch=self.epoch,
            high_watermark=self.committed + 1,
            last_fetch_ms=last_fetch_ms,
            reaches=frozenset(random.sample(node_ids, random.randint(1, len(node_ids)))),
            until_ms=max(late_fetches_ms.values()) + random.uniform(500, 3000),
            late_fetches_ms=late_fetches_ms,
            skew_ms=self._skew_ms,
        )
        self._leave(max(answered_ms.values()) + 2000 - now_ms + random.uniform(0, 100))

    def forwards(self, node_id: int) -> None:
        """A broker that forwards a write finds the next leader, and stays with that."""
        if self.deposed is not None and self.deposed.epoch in self.deceiving_epochs:
            self.deposed = replace(self.deposed, reaches=self.deposed.reaches - {node_id})

    def resign(self) -> None:
        """The leader resigns, and the next one is elected at once."""
        if self.leader_id is not None:
            self._leave(self._random.uniform(2, 30))

    def hang(self, duration_ms: float) -> None:
        """The leader hangs, too briefly for an election."""
        if self.leader_id is not None:
            leader_id, self.leader_id = self.leader_id, None
            self.away_since_ms = self._clock.now_ms
            self._clock.after(duration_ms, self._lead, leader_id, self._term)

    def heal(self) -> None:
        """Ends all faults."""
        self.deposed = None
        if self.leader_id is None:
            self._elect(self._term)

    def replace(self, committed: int, epoch: int) -> None:
        """Replaces the log, as when restored from a backup, or by that of another cluster."""
        self._term += 1
        self.deposed = None
        self.committed = self._end = committed
        self.epoch = epoch
        self.leader_id = self._random.choice(VOTERS)
        self._has_committed = True
        self._pending.clear()
        self._stalled.clear()

    def _leave(self, election_ms: float) -> None:
        self.leader_id = None
        self.away_since_ms = self._clock.now_ms
        self._term += 1
        self._end = self.committed
        lost, self._pending = self._pending, []
        self._stalled += [partial(self.append, then) for _, then in lost]
        self._clock.after(election_ms, self._elect, self._term)

    def _elect(self, term: int) -> None:
        if term != self._term:
            return
        self._term += 1
        self.epoch += 1
        self._has_committed = False
        self._lead(self._random.choice(VOTERS), self._term)
        # The new leader's first record, after which it knows what is committed.
        self._end += 1
        self._plan_commit(self._end, self._random.uniform(2, 60))

    def _lead(self, leader_id: int, term: int) -> None:
        if term != self._term:
            return
        self.leader_id = leader_id
        self._skew_ms = self._random.uniform(-9000, 9000) + 20_000
        self._clock.at(self._clock.now_ms, self._go_on)
        for offset in range(self.committed + 1, self._end + 1):
            self._plan_commit(offset, 1.0)

    def _go_on(self) -> None:
        if self.leader_id is not None:
            stalled, self._stalled = self._stalled, []
            for again in stalled:
                again()

    # DescribeQuorum

    def describe_quorum(self, node_id: int, then: Callable[[QuorumDescription], None]) -> None:
        """Responds through the broker ``node_id``, as the leader that it knows; later if there is none."""
        deposed, now_ms = self.deposed, self._clock.now_ms
        if deposed is not None and node_id in deposed.reaches and now_ms < deposed.until_ms:
            then(
                self._response(deposed.leader_id, deposed.epoch, deposed.high_watermark, deposed.last_fetch_ms, deposed)
            )
        elif self.leader_id is None:
            self._stalled.append(partial(self.describe_quorum, node_id, then))
        else:
            high_watermark = self.committed + 1 if self._has_committed else -1
            last_fetch_ms = now_ms - self._random.uniform(0, FETCHED_MS_MAX)
            self._reported_fetch_ms = max(self._reported_fetch_ms, last_fetch_ms)
            then(self._response(self.leader_id, self.epoch, high_watermark, last_fetch_ms))

    def _response(
        self, leader_id: int, epoch: int, high_watermark: int, last_fetch_ms: float, deposed: Deposed | None = None
    ) -> QuorumDescription:
        now_ms = self._clock.now_ms
        skew_ms = self._skew_ms if deposed is None or deposed.skew_ms is None else deposed.skew_ms
        voters = [Voter(replica_id=leader_id, last_fetch_ms=-1, last_caught_up_ms=int(now_ms + skew_ms))]
        for replica_id in VOTERS:
            if replica_id != leader_id:
                fetched_ms = int(last_fetch_ms + skew_ms) - self._random.randint(0, 50)
                if deposed is not None and (late_ms := deposed.late_fetches_ms.get(replica_id, inf)) <= now_ms:
                    fetched_ms = int(late_ms + skew_ms)
                voters.append(Voter(replica_id=replica_id, last_fetch_ms=fetched_ms, last_caught_up_ms=fetched_ms))
        return QuorumDescription(
            leader_id=leader_id, leader_epoch=epoch, high_watermark=high_watermark, voters=tuple(voters)
        )


class CommitHistory:
    """What was committed at which event: the truth behind "as of any probe sent after event s"."""

    def __init__(self, committed: int) -> None:
        self._seqs = [0]
        self._offsets = [committed]

    def note(self, seq: int, committed: int) -> None:
        """Records that ``committed`` holds for every event after ``seq``."""
        self._seqs.append(seq)
        self._offsets.append(committed)

    def at(self, seq: int) -> int:
        """Returns the offset that was committed before the event ``seq``."""
        return self._offsets[bisect_left(self._seqs, seq) - 1] if seq > 0 else -1
