"""Topics that were created at the same time, of which a group coordinator may not know although their checks passed.

A broker applies all records that have arrived in one step, and tells its coordinators at the end. So a small topic can
pass its checks while the broker still creates the logs of a large topic. The writer does not wait for that. Only the
requests that a coordinator answers from its own image wait, until the broker shows a later record.

A write that overlaps no other is not listed: its broker tells the coordinators right after creating the last log, and
waiting for the next record would cost each new subscription up to half a second.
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
    """The overlapping writes that are neither held nor pending any more, each for ``wait_timeout_ms``."""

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
        """Lists a write if it overlaps another, and checks have proven the write at some broker."""
        if write.overlaps and write.has_passed_checks:
            turn = self._purgatory.turn
            copy = write.without_checks()
            copy.acknowledged = write.acknowledged or turn.seq
            self._entries.append((turn.now_ms + self._purgatory.settings.wait_timeout_ms, copy))

    def clear(self) -> None:
        """Forgets the writes of a former metadata log."""
        self._entries.clear()
