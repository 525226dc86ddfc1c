"""Reassembles TCP segments into the byte stream of each direction.

Reorders segments, drops retransmissions, and reports data that is missing from the capture. Does not interpret the
bytes.
"""

import heapq
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass, field
from typing import Final, NamedTuple, final

from tidegate.codec.inspect.pcap import FIN, RST, SYN, Endpoint, Segment

PENDING_BYTES_MAX: Final = 64 << 20
"""Bytes of one direction that may wait for a missing segment; above that, it is considered lost."""

_SEQUENCES: Final = 1 << 32


@final
@dataclass(slots=True, eq=False)
class Connection:
    """A TCP connection; `is_whole` if the capture has its handshake."""

    client: Endpoint
    broker: Endpoint
    is_whole: bool


class Opened(NamedTuple):
    """The first segment of a connection in the capture."""

    connection: Connection


class Bytes(NamedTuple):
    """The next bytes of one direction.

    `packet` and `at_s` are those of the segment that completed them; `other_waits` is whether data of the other
    direction is missing at this point.
    """

    connection: Connection
    from_client: bool
    data: bytes
    packet: int
    at_s: float
    other_waits: bool


class Lost(NamedTuple):
    """Bytes of one direction are missing from the capture; the rest of that direction is skipped."""

    connection: Connection
    from_client: bool
    missing: int


class Ended(NamedTuple):
    """One direction was closed by its sender."""

    connection: Connection
    from_client: bool


Event = Opened | Bytes | Lost | Ended


@final
@dataclass(slots=True, eq=False)
class _Direction:
    """The stream of one sender, by position; sequence numbers wrap at 2**32, positions do not."""

    first: int | None = None
    taken: int = 0
    pending: list[tuple[int, int, bytes]] = field(default_factory=list)
    pending_bytes: int = 0
    end: int | None = None
    is_over: bool = False

    def position(self, sequence: int) -> int:
        """The position of a sequence number: the one nearest to the last byte read."""
        assert self.first is not None
        ahead = (sequence - self.first - self.taken + _SEQUENCES // 2) % _SEQUENCES - _SEQUENCES // 2
        return self.taken + ahead

    def keep(self, position: int, packet: int, payload: bytes) -> None:
        """Buffer a segment, if it has any new bytes."""
        if position + len(payload) > self.taken:
            self.pending_bytes += len(payload)
            heapq.heappush(self.pending, (position, packet, payload))

    def take(self) -> bytes:
        """All bytes that are now in order."""
        out = bytearray()
        while self.pending and self.pending[0][0] <= self.taken:
            position, _, payload = heapq.heappop(self.pending)
            self.pending_bytes -= len(payload)
            fresh = payload[self.taken - position :]
            out += fresh
            self.taken += len(fresh)
        return bytes(out)


@final
@dataclass(slots=True, eq=False)
class _Tracked:
    connection: Connection
    directions: dict[Endpoint, _Direction]


def reassemble(segments: Iterable[Segment], is_from_client: Callable[[Segment], bool]) -> Iterator[Event]:
    """The events of all connections, in the order in which the capture completes them.

    Args:
        segments: Segments of any number of connections.
        is_from_client: Asked about the first segment of a connection whose handshake is not in the capture.
    """
    tracked: dict[frozenset[Endpoint], _Tracked] = {}
    for segment in segments:
        pair = frozenset((segment.source, segment.target))
        current = tracked.get(pair)
        if current is None or _is_reopened(current, segment):
            if current is not None:
                yield from _end_of_capture(current)
            current = _track(segment, is_from_client)
            tracked[pair] = current
            yield Opened(current.connection)
        yield from _advance(current, segment)
    for current in tracked.values():
        yield from _end_of_capture(current)


def _is_reopened(current: _Tracked, segment: Segment) -> bool:
    """Whether the same two endpoints open a new connection: a SYN that is not a retransmission of the first."""
    direction = current.directions[segment.source]
    if not segment.flags & SYN or direction.first is None:
        return False
    return direction.is_over or direction.position(segment.sequence + 1) > 0


def _track(segment: Segment, is_from_client: Callable[[Segment], bool]) -> _Tracked:
    client, broker = segment.source, segment.target
    if segment.flags & SYN:
        # SYN with ACK (0x10) is the second segment of the handshake: its sender is the broker.
        if segment.flags & 0x10:
            client, broker = broker, client
    elif not is_from_client(segment):
        client, broker = broker, client
    connection = Connection(client, broker, is_whole=bool(segment.flags & SYN))
    return _Tracked(connection, {client: _Direction(), broker: _Direction()})


def _advance(current: _Tracked, segment: Segment) -> Iterator[Event]:
    direction = current.directions[segment.source]
    if direction.is_over:
        return
    connection, from_client = current.connection, segment.source == current.connection.client
    sequence = (segment.sequence + bool(segment.flags & SYN)) % _SEQUENCES
    if direction.first is None:
        direction.first = sequence
    position = direction.position(sequence)
    direction.keep(position, segment.packet, segment.payload)
    if data := direction.take():
        other_waits = bool(current.directions[segment.target].pending)
        yield Bytes(connection, from_client, data, segment.packet, segment.at_s, other_waits)
    if segment.flags & FIN:
        direction.end = position + len(segment.payload) + segment.missing
    if direction.pending_bytes > PENDING_BYTES_MAX:
        yield from _lost(connection, from_client, direction)
    elif segment.flags & RST or (direction.end is not None and direction.end <= direction.taken):
        direction.is_over = True
        yield Ended(connection, from_client)


def _end_of_capture(current: _Tracked) -> Iterator[Event]:
    """The capture has ended: segments that are still missing are lost."""
    for sender, direction in current.directions.items():
        if direction.pending and not direction.is_over:
            yield from _lost(current.connection, sender == current.connection.client, direction)


def _lost(connection: Connection, from_client: bool, direction: _Direction) -> Iterator[Event]:
    missing = direction.pending[0][0] - direction.taken
    direction.is_over = True
    direction.pending.clear()
    yield Lost(connection, from_client, missing)
