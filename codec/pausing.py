"""Long work in short steps: a generator that pauses regularly, so that its caller can do something else meanwhile.

The time to process a response grows with its size, and a client may request all topics of a large cluster. On the event
loop such work runs step by step (`sidecar.net.piecewise_tasks`); elsewhere `finish` runs it at once. Small messages are
done before the first pause. Pauses are counted in bytes, so no clock is needed.
"""

from collections.abc import Generator
from typing import Final, TypeVar, final

from tidegate.codec.returned import Returned

PAUSE_BYTES: Final = 8_192
"""Bytes processed between two pauses: a millisecond of work at most, with the smallest fields."""

T = TypeVar("T")
Pausing = Generator[None, None, T]
"""Yields at each pause, and returns its result."""


def finish(work: Generator[object, None, T]) -> T:
    """Run the work to its end; returns its result."""
    steps = Returned(work)
    for _ in steps:
        pass
    return steps.value


@final
class Pace:
    """Decides when to pause."""

    __slots__ = ("_pause_at",)

    def __init__(self, offset: int) -> None:
        """Start at this offset."""
        self._pause_at = offset + PAUSE_BYTES

    def is_due(self, offset: int) -> bool:
        """Whether enough bytes were processed since the last pause; if so, the caller must yield."""
        if offset < self._pause_at:
            return False
        self._pause_at = offset + PAUSE_BYTES
        return True
