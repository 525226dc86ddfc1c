"""Delays the replay of committed batches, so that a broker lags on demand. Pure: time and randomness are arguments.

The delay of a batch counts from its arrival. A changed delay also applies to the batches that are already queued.
"""

from collections import deque
from dataclasses import dataclass
from typing import Final, final

from tidegate.backend.metadata.image.image import Image
from tidegate.backend.metadata.image.records import Batch, TopicRecord

DELAY_MS_MAX: Final = 3_600_000


@final
@dataclass(frozen=True, slots=True)
class Delay:
    """A random delay between two bounds in ms, inclusive; fixed if they are equal."""

    min_ms: int
    max_ms: int

    @classmethod
    def of(cls, value: "int | tuple[int, int] | Delay") -> "Delay":
        """Make a delay from a number of ms, or from a pair of bounds.

        Raises:
            ValueError: A bound is negative or above `DELAY_MS_MAX`, or they are out of order.
        """
        if isinstance(value, Delay):
            return value
        min_ms, max_ms = (value, value) if isinstance(value, int) else value
        if not 0 <= min_ms <= max_ms <= DELAY_MS_MAX:
            raise ValueError(f"a delay must be between 0 and {DELAY_MS_MAX} ms, with the lower bound first")
        return cls(min_ms, max_ms)

    def at(self, fraction: float) -> float:
        """The delay in ms at `fraction` (0 to 1) between the bounds."""
        return self.min_ms + fraction * (self.max_ms - self.min_ms)


NO_DELAY: Final = Delay(0, 0)


@final
class ReplayQueue:
    """Fetched batches, and images from snapshots, that are not published yet.

    Attributes:
        delay: How long each batch waits after its arrival.
        paused: Whether replay is paused; nothing is due then.
    """

    def __init__(self, delay: Delay) -> None:
        self.delay = delay
        self.paused = False
        self._queue: deque[tuple[Batch | Image, float, float]] = deque()
        self._records = 0

    @property
    def records(self) -> int:
        """Number of queued records; the caller stops fetching at its own limit."""
        return self._records

    def add(self, item: Batch | Image, now_ms: float, fraction: float) -> None:
        """Append the next batch or image; `fraction` (0 to 1) selects its delay between the bounds."""
        self._queue.append((item, now_ms, fraction))
        self._records += _records_in(item)

    def creates_topic(self, name: str) -> bool:
        """Whether a topic of this name is among what is queued."""
        return any(
            any(isinstance(record, TopicRecord) and record.name == name for record in item.records)
            if isinstance(item, Batch)
            else name in item.topics.by_name
            for item, _, _ in self._queue
        )

    def due_ms(self) -> float | None:
        """When the next batch is due; None if the queue is empty or paused."""
        if self.paused or not self._queue:
            return None
        _, arrived_ms, fraction = self._queue[0]
        return arrived_ms + self.delay.at(fraction)

    def take_due(self, now_ms: float) -> list[Batch | Image]:
        """Remove and return all that is due, in order. As in Kafka, the caller publishes it as one image."""
        due = []
        while (due_ms := self.due_ms()) is not None and due_ms <= now_ms:
            item, _, _ = self._queue.popleft()
            self._records -= _records_in(item)
            due.append(item)
        return due


def _records_in(item: Batch | Image) -> int:
    return len(item.records) if isinstance(item, Batch) else 1
