"""Recent creations and deletions of topics, which brokers show but their group coordinators may not know yet.

A broker tells its coordinators of a change last, and only a later record shows that the broker has done so. The writer
does not wait for that record. Only the requests that would notice wait:

- New topics and partitions pass their checks once their logs exist. The broker may then still start its fetchers, or
  create the logs of another topic. The requests that a coordinator answers from its own image wait.
- Deleted topics. A broker shows the deletion before it removes the logs. Requests for the topic's offsets wait.
"""

from collections import deque
from typing import Final

from tidegate.sidecar.core.routing.purgatory import Purgatory
from tidegate.sidecar.core.routing.writes.write import Write

WRITES_MAX: Final = 256
"""Older writes are dropped. Brokers have usually applied a write by the time that so many more have passed checks."""


class UnappliedWrites:
    """Deletions and creations that are no longer held or pending, each for ``wait_timeout_ms``."""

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
        """Lists a deletion, and a creation if checks have proven the write at some broker."""
        awaits_effect = self._purgatory.settings.write_barrier.awaits_effect
        is_deletion = bool(write.deleted) and awaits_effect and not write.bound.head_promised
        if is_deletion or (write.creates_logs and write.has_passed_checks):
            turn = self._purgatory.turn
            copy = write.until_applied()
            copy.acknowledged = write.acknowledged or turn.seq
            self._entries.append((turn.now_ms + self._purgatory.settings.wait_timeout_ms, copy))

    def clear(self) -> None:
        """Forgets the writes of a former metadata log."""
        self._entries.clear()
