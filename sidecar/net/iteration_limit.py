"""Spreads work that many connections cause at once over iterations of the event loop, so that others are not delayed.

An application that ends closes all its connections at once, and a broker that stops closes those of all its clients.
Thousands of clients may also ask for metadata at once, faster than the core can hold their reads.
"""

import asyncio
from collections import deque
from collections.abc import Callable
from typing import Final

PER_ITERATION: Final = 16
"""Each takes up to 200 us."""
_SHORTEST_TIMER_S: Final = 0.001
"""uvloop runs the callback of a shorter timer without polling first."""


def after_poll(callback: Callable[[], object]) -> None:
    """Calls back in a later iteration, once the event loop has read from all sockets that have input now.

    After a long iteration, a timeout proves nothing before that: its response may be in the socket.
    """
    loop = asyncio.get_running_loop()
    # A timer that is started within an iteration may still run in that iteration.
    loop.call_soon(loop.call_later, _SHORTEST_TIMER_S, callback)


class IterationLimit:
    """Calls back at once, which is nearly always possible, or in one of the next iterations, in order."""

    def __init__(self) -> None:
        self._loop = asyncio.get_running_loop()
        self._handled = 0
        self._waiting: deque[Callable[[], None]] = deque()

    def admits(self) -> bool:
        """Returns whether one more piece of work fits into this iteration, and counts it if so."""
        if self._handled == 0:
            self._loop.call_soon(self._next_iteration)
        if self._handled == PER_ITERATION:
            return False
        self._handled += 1
        return True

    def handle(self, work: Callable[[], None]) -> None:
        """Calls ``work`` in this iteration, unless too many others were handled in it."""
        if self.admits():
            work()
        else:
            self._waiting.append(work)

    def _next_iteration(self) -> None:
        self._handled = 0
        while self._waiting and self.admits():
            self._waiting.popleft()()
