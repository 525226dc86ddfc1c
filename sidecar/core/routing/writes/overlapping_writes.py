"""Writes that count as proven, although a group coordinator may not know of them yet.

A broker applies all records that have arrived in one step, and tells its coordinators at the end. The writer does not
wait for that in two cases. Only the requests that would notice wait, until the broker shows a later record:

- Topics that are created at the same time. A small topic can pass its checks while the broker still creates the logs of
  a large topic. The requests that a coordinator answers from its own image wait.
- Deleted topics. A broker shows the deletion before it removes the logs. Requests for the topic's offsets wait.

A creation that overlaps no other is not listed: its broker tells the coordinators right after creating the last log,
and waiting for the next record would cost each new subscription up to half a second.
"""

from collections import deque
from collections.abc import Iterable
from typing import Final

from tidegate.sidecar.core.routing.purgatory import Purgatory
from tidegate.sidecar.core.routing.writes.write import Write

WRITES_MAX: Final = 256
"""Older writes are dropped. Brokers have usually applied a write by the time that so many more have passed checks."""


def mark_overlap(write: Write, unproven: Iterable[Write]) -> None:
    """Sets `Write.overlaps` on a new write and on the first of ``unproven`` that creates logs too, if there is any."""
    if write.creates_logs and (other := next((each for each in unproven if each.creates_logs), None)):
        write.overlaps = True
        other.overlaps = True


class OverlappingWrites:
    """Deletions and overlapping creations that are no longer held or pending, each for ``wait_timeout_ms``."""

    def __init__(self, purgatory: Purgatory) -> None:
        self._purgatory = purgatory
        self._entries: deque[tuple[float, Write]] = deque(maxlen=WRITES_MAX)

    def __bool__(self) -> bool:
        return bool(self._entries) and self._purgatory.turn.now_ms < self._entries[-1][0]

    @property
    def writes(self) -> list[Write]:
        """Copies of the writes that only a position can prove, the oldest first."""
        now_ms = self._purgatory.turn.now_ms
        return [write for until_ms, write in self._entries if now_ms < until_ms]

    def add(self, write: Write) -> None:
        """Lists a deletion, and a write that overlaps another if checks have proven the write at some broker."""
        awaits_effect = self._purgatory.settings.write_barrier.awaits_effect
        is_deletion = bool(write.deleted) and awaits_effect and not write.bound.head_promised
        if is_deletion or (write.overlaps and write.has_passed_checks):
            turn = self._purgatory.turn
            copy = write.until_applied()
            copy.acknowledged = write.acknowledged or turn.seq
            self._entries.append((turn.now_ms + self._purgatory.settings.wait_timeout_ms, copy))

    def clear(self) -> None:
        """Forgets the writes of a former metadata log."""
        self._entries.clear()
