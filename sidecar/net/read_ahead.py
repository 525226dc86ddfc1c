"""Bounds the input that is read behind held Produce requests, for each connection and over all of them.

A producer's close arrives only after all that the producer has written. So the sidecar reads on behind a held Produce,
and keeps that input. Without room, the close of a producer with a large backlog is noticed only when the hold ends.
Knows nothing of connections but their sizes.
"""

from collections.abc import Hashable
from typing import Final, final

CONNECTION_BYTES_MAX: Final = 1_048_576
BYTES_MAX: Final = 16 << 20
"""The limit for all connections together. The last read from a socket can go beyond this or the limit above."""


@final
class ReadAhead:
    """How much input each connection with a held Produce has in memory."""

    def __init__(self) -> None:
        self._kept_bytes: dict[Hashable, int] = {}
        self._total_bytes = 0

    def has_room(self, connection: Hashable, kept_bytes: int) -> bool:
        """Notes how much input a connection has now; returns whether the connection may read more."""
        self._total_bytes += kept_bytes - self._kept_bytes.get(connection, 0)
        self._kept_bytes[connection] = kept_bytes
        return kept_bytes < CONNECTION_BYTES_MAX and self._total_bytes < BYTES_MAX

    def remove(self, connection: Hashable) -> None:
        """Ends the count of a connection whose hold has ended."""
        self._total_bytes -= self._kept_bytes.pop(connection, 0)
