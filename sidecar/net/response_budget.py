"""Bounds the memory of large responses to gated reads, over all clients: further ones are left with their brokers.

Such a response is buffered whole, and fifty clients may ask for all topics at once. It counts from its first bytes
until its client has taken it. While there is no room, its connection is not read, as if the client were slow. Nothing
fails because of it, and a response that anything but reads waits behind is read at once.

A response passes through too many hands for each to report its end, so the budget looks for itself, and only while it
has any. It knows nothing of connections or exchanges.
"""

import asyncio
from collections.abc import Callable, Hashable
from typing import Final, NamedTuple

LARGE_BYTES_MIN: Final = 262_144
"""Shorter responses do not count: they may have arrived with one read from the socket."""
BYTES_MAX: Final = 32 << 20
"""Several responses with a hundred thousand partitions. They are rewritten one at a time, so more are no faster."""
OVERDUE_S: Final = 0.5
"""Once all that count are older, one more is read: their clients or brokers may never go on."""
_WAITING_CHECK_S: Final = 0.002
"""Less than it takes to read a large response, which is what a request behind it waits for anyway."""
_CHECK_S_PER_WAITING: Final = 0.000_01
"""Keeps the checks below a tenth of the time if thousands wait."""
_IDLE_CHECK_S: Final = 0.25


class Claim(NamedTuple):
    """A large response.

    Attributes:
        is_over: whether it takes no memory any more.
        may_wait: whether it may still be left with its broker.
        read_on: resumes reading from its connection.
    """

    size: int
    is_over: Callable[[], bool]
    may_wait: Callable[[], bool] = bool
    read_on: Callable[[], object] = bool


class ResponseBudget:
    """The large responses that are in memory, and those that wait for room, in the order of their arrival."""

    def __init__(self) -> None:
        self._loop = asyncio.get_running_loop()
        self._counted: dict[Hashable, Claim] = {}
        self._waiting: dict[Hashable, Claim] = {}
        self._bytes = 0
        self._counted_s: dict[Hashable, float] = {}
        self._timer: asyncio.TimerHandle | None = None

    def admits(self, key: Hashable, claim: Claim) -> bool:
        """Returns whether a response may be read now; if not, the caller pauses until `Claim.read_on`.

        Args:
            key: an earlier claim with this key is over.
        """
        self._remove(key)
        if not self._waiting:
            self._remove_ended()
        waits = (bool(self._waiting) or not self._has_room(claim.size)) and claim.may_wait()
        if waits:
            self._waiting[key] = claim
        else:
            self._count(key, claim)
        if self._timer is None or (waits and len(self._waiting) == 1):
            self._check_later()
        return not waits

    def _has_room(self, size: int) -> bool:
        if not self._counted or self._bytes + size <= BYTES_MAX:
            return True
        return self._loop.time() >= next(reversed(self._counted_s.values())) + OVERDUE_S

    def _count(self, key: Hashable, claim: Claim) -> None:
        self._counted[key], self._counted_s[key] = claim, self._loop.time()
        self._bytes += claim.size

    def _remove(self, key: Hashable) -> None:
        self._waiting.pop(key, None)
        if (claim := self._counted.pop(key, None)) is not None:
            del self._counted_s[key]
            self._bytes -= claim.size

    def _remove_ended(self) -> None:
        for key in [key for key, claim in self._counted.items() if claim.is_over()]:
            self._remove(key)

    def _check_later(self) -> None:
        if self._timer is not None:
            self._timer.cancel()
        waiting_s = max(_WAITING_CHECK_S, (len(self._waiting) + len(self._counted)) * _CHECK_S_PER_WAITING)
        self._timer = self._loop.call_later(waiting_s if self._waiting else _IDLE_CHECK_S, self._check)

    def _check(self) -> None:
        self._timer = None
        self._remove_ended()
        admitted, is_first = [], True
        for key, claim in list(self._waiting.items()):
            is_first = is_first and self._has_room(claim.size)
            if is_first or not claim.may_wait():
                del self._waiting[key]
                self._count(key, claim)
                admitted.append(claim)
        if self._counted or self._waiting:
            self._check_later()
        for claim in admitted:
            claim.read_on()
