"""When offsets of the metadata log became known, in bounded memory."""

from bisect import bisect_left, bisect_right
from operator import attrgetter
from typing import Final, NamedTuple

from tidegate.sidecar.core.cluster.ids import UNKNOWN_OFFSET, Offset

NOOP_MS: Final = 500
"""How often Kafka appends a record to an idle log (``metadata.max.idle.interval.ms``)."""
MARKS_MAX: Final = 512
_OFFSET: Final = attrgetter("offset")
_KNOWN_MS: Final = attrgetter("known_ms")


class Mark(NamedTuple):
    """An offset, and when it became known.

    Attributes:
        is_fresh: no broker can have shown it much earlier.
    """

    offset: Offset
    known_ms: float
    is_fresh: bool = False


class Timeline:
    """Rising offsets. Older ones are thinned out, so a lag from them may be too short, but never too long."""

    def __init__(self) -> None:
        self._marks: list[Mark] = []

    def __len__(self) -> int:
        return len(self._marks)

    @property
    def highest(self) -> Offset:
        """The last offset; -1 if there is none."""
        return self._marks[-1].offset if self._marks else UNKNOWN_OFFSET

    def add(self, mark: Mark) -> None:
        """Adds an offset above `highest`."""
        if len(self._marks) >= MARKS_MAX:
            del self._marks[1 : MARKS_MAX // 2 : 2]
        self._marks.append(mark)

    def first_above(self, offset: Offset) -> Mark | None:
        """Returns the oldest mark that a broker at this position lacks."""
        index = bisect_right(self._marks, offset, key=_OFFSET)
        return self._marks[index] if index < len(self._marks) else None

    def last_up_to(self, offset: Offset) -> Mark | None:
        """Returns the newest mark that a broker at this position shows."""
        index = bisect_right(self._marks, offset, key=_OFFSET)
        return self._marks[index - 1] if index else None

    def last_before(self, at_ms: float) -> Mark | None:
        """Returns the newest mark that was known before this time."""
        index = bisect_left(self._marks, at_ms, key=_KNOWN_MS)
        return self._marks[index - 1] if index else None
