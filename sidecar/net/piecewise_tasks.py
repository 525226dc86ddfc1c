"""Runs long tasks in pieces, at most one piece per iteration of the event loop, so that other traffic is not delayed.

Reading a response of several megabytes takes far longer than a produce request may wait. The generators in
`codec.pausing` mark where a task can pause.
"""

import asyncio
from collections import deque
from collections.abc import Callable
from typing import TypeVar

from tidegate.codec.pausing import Pausing
from tidegate.codec.returned import Returned

T = TypeVar("T")
_DONE = object()


async def in_pieces(work: Pausing[T]) -> T:
    """Returns the result of long work to a coroutine; the event loop runs at each pause."""
    pieces = Returned(work)
    for _ in pieces:
        await asyncio.sleep(0)
    return pieces.value


class PiecewiseTasks:
    """A queue of tasks that run in pieces, one after the other."""

    def __init__(self) -> None:
        self._loop = asyncio.get_running_loop()
        self._waiting: deque[tuple[object, Pausing[None]]] = deque()

    def start(self, owner: object, work: Pausing[None]) -> None:
        """Runs the first piece at once, which is nearly always the only one, and queues the rest."""
        if next(work, _DONE) is not _DONE:
            self._enqueue(owner, work)

    def run_after(self, owner: object, callback: Callable[[], None]) -> None:
        """Calls back once the owner's tasks are finished: nearly always at once."""
        if self.has_tasks(owner):
            self._enqueue(owner, _as_work(callback))
        else:
            callback()

    def has_tasks(self, owner: object) -> bool:
        """Returns whether a task of this owner is unfinished."""
        return any(waiting is owner for waiting, _ in self._waiting)

    def _enqueue(self, owner: object, work: Pausing[None]) -> None:
        self._waiting.append((owner, work))
        if len(self._waiting) == 1:
            self._loop.call_soon(self._run_next)

    def _run_next(self) -> None:
        is_done = True
        try:
            is_done = next(self._waiting[0][1], _DONE) is _DONE
        finally:
            if is_done:
                self._waiting.popleft()
            if self._waiting:
                self._loop.call_soon(self._run_next)


def _as_work(callback: Callable[[], None]) -> Pausing[None]:
    callback()
    yield from ()
