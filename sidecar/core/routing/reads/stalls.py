"""Stalls: produce and fetch responses that wait because a gated read is ahead of them.

Responses are delivered in the order of requests, so a held read delays the produce and fetch responses behind it. One
limit covers all reads of a connection: it begins when the first response has to wait, and ends when none does.
`sidecar.core.routing.gate` decides what happens to the reads at the limit.
"""

from dataclasses import dataclass

from tidegate.sidecar.core.exchanges.connection import ClientConnection


@dataclass(slots=True)
class _Stall:
    """Since when responses of one connection wait, and when its reads are checked next."""

    since_ms: float
    next_check_ms: float


class Stalls:
    """The connections with waiting responses.

    Args:
        limit_ms: how long responses may wait; None: as long as the read.
    """

    def __init__(self, limit_ms: int | None) -> None:
        self._limit_ms = limit_ms
        self._stalls: dict[ClientConnection, _Stall] = {}

    def limit(self, limit_ms: int | None) -> None:
        """Changes the limit, also for the responses that wait already."""
        self._limit_ms = limit_ms
        for stall in self._stalls.values():
            stall.next_check_ms = self._first_check_ms(stall.since_ms)

    def _first_check_ms(self, since_ms: float) -> float:
        return float("inf") if self._limit_ms is None else since_ms + self._limit_ms / 2

    def begin(self, connection: ClientConnection, now_ms: float) -> None:
        """A read delays a response or a write. Ignored for connections of admin clients, which carry no data.

        A stall that has begun already keeps its time. It is also recorded without a limit: a reload may set one.
        """
        if not connection.carries_data:
            return
        if connection not in self._stalls:
            self._stalls[connection] = _Stall(now_ms, self._first_check_ms(now_ms))
        self.check(connection, now_ms)

    def check(self, connection: ClientConnection, now_ms: float, *, at_once: bool = False) -> bool:
        """Returns whether this connection is due now: its responses have waited up to the limit.

        To be called when another read begins to delay its responses.

        Args:
            at_once: the read that delays them need not wait up to the limit.
        """
        if connection not in self or not (at_once or self.is_over(connection, now_ms)):
            return False
        self._stalls[connection].next_check_ms = now_ms
        return True

    def check_all(self, now_ms: float) -> None:
        """A broker can take reads again, so connections that have waited up to the limit are due now."""
        for connection in self._stalls:
            self.check(connection, now_ms)

    def end(self, connection: ClientConnection) -> None:
        """No response waits any more, or the connection closed."""
        self._stalls.pop(connection, None)

    def __contains__(self, connection: ClientConnection) -> bool:
        return self._limit_ms is not None and connection in self._stalls

    def is_over(self, connection: ClientConnection, now_ms: float) -> bool:
        """Returns whether the responses of this connection have waited up to the limit."""
        stall = self._stalls.get(connection)
        return stall is not None and self._limit_ms is not None and stall.since_ms + self._limit_ms <= now_ms

    def due(self, now_ms: float) -> list[ClientConnection]:
        """Returns the connections to check: after half of the limit, at the limit, then at every half."""
        if self._limit_ms is None:
            return []
        due = [connection for connection, stall in self._stalls.items() if stall.next_check_ms <= now_ms]
        for connection in due:
            stall = self._stalls[connection]
            end_ms = stall.since_ms + self._limit_ms
            stall.next_check_ms = end_ms if end_ms > now_ms else now_ms + self._limit_ms / 2
        return due

    def wakeup_ms(self) -> float:
        """Returns when `due` next returns something."""
        if self._limit_ms is None or not self._stalls:
            return float("inf")
        return min(stall.next_check_ms for stall in self._stalls.values())
