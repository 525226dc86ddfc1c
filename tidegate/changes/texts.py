"""Times, numbers and lists as text on one line."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from datetime import UTC, datetime, timedelta
from typing import Final

_EPOCH: Final = datetime(1970, 1, 1, tzinfo=UTC)


def time_text(timestamp_ms: int) -> str:
    """A time of Kafka in ISO 8601; as the number that it is if it is outside of the calendar."""
    try:
        time = _EPOCH + timedelta(milliseconds=timestamp_ms)
    except OverflowError:
        return str(timestamp_ms)
    return time.isoformat(timespec="milliseconds").replace("+00:00", "Z")


def counted(number: int, noun: str) -> str:
    """For example "1 partition" or "12 partitions"."""
    return f"{number} {noun}" if number == 1 else f"{number} {noun}s"


def list_text(values: Iterable[object]) -> str:
    """The values, separated by commas; "none" if there are none."""
    return ", ".join(map(str, values)) or "none"


def name_of(table: Sequence[str], number: int) -> str:
    """Kafka's name of a number; the number itself if Kafka is newer."""
    return table[number] if 0 <= number < len(table) else str(number)
