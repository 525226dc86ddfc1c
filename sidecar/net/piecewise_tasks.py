"""Runs long tasks in pieces, at most one piece per iteration of the event loop, so that other traffic is not delayed.

Reading a response of several megabytes takes far longer than a produce request may wait. The generators in
`codec.pausing` mark where a task can pause. A producer's acknowledgements wait behind its own refresh, so a short task
does not wait for long ones.
"""

import asyncio
from collections import deque
from collections.abc import Callable
from dataclasses import dataclass, field
from functools import partial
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


@dataclass(eq=False, slots=True)
class _Task:
    owner: object
    work: Pausing[None]
    size_class: int


@dataclass(slots=True)
class _Owner:
    """How many unfinished tasks an owner has, and what is called after the last."""

    tasks: int = 0
    callbacks: list[Callable[[], None]] = field(default_factory=list)


class PiecewiseTasks:
    """The unfinished tasks. Pieces go in turn to the shortest task and to the oldest, so that none starves.

    Tasks of about the same size run one after the other. Only one of them at a time then has a copy of its message.
    """

    def __init__(self) -> None:
        self._loop = asyncio.get_running_loop()
        # The oldest task comes first, here and in each class.
        self._waiting: dict[_Task, None] = {}
        self._classes: dict[int, deque[_Task]] = {}
        self._owners: dict[object, _Owner] = {}
        self._is_turn_of_shortest = True

    def start(self, owner: object, work: Pausing[None], size: int = 0) -> None:
        """Runs the first piece at once, which is nearly always the only one, and queues the rest.

        Args:
            size: that of the task's message, in bytes.
        """
        if next(work, _DONE) is not _DONE:
            self._enqueue(owner, work, size)

    def defer(self, owner: object, work: Pausing[None], size: int) -> Callable[[], None]:
        """Returns a function that will `start` a task. The task counts as unfinished from now on."""
        self._count_task(owner)
        return partial(self._start_deferred, owner, work, size)

    def run_after(self, owner: object, callback: Callable[[], None]) -> None:
        """Calls back once the owner's tasks are finished: nearly always at once."""
        if self.has_tasks(owner):
            self._owners[owner].callbacks.append(callback)
        else:
            callback()

    def has_tasks(self, owner: object) -> bool:
        """Returns whether a task of this owner is unfinished."""
        return owner in self._owners

    def _start_deferred(self, owner: object, work: Pausing[None], size: int) -> None:
        try:
            self.start(owner, work, size)
        finally:
            self._task_ended(owner)

    def _enqueue(self, owner: object, work: Pausing[None], size: int) -> None:
        # The sizes within a class differ by less than a factor of four.
        task = _Task(owner, work, size.bit_length() // 2)
        self._count_task(owner)
        self._waiting[task] = None
        self._classes.setdefault(task.size_class, deque()).append(task)
        if len(self._waiting) == 1:
            self._loop.call_soon(self._run_next)

    def _run_next(self) -> None:
        task = self._classes[min(self._classes)][0] if self._is_turn_of_shortest else next(iter(self._waiting))
        self._is_turn_of_shortest = not self._is_turn_of_shortest
        is_done = True
        try:
            is_done = next(task.work, _DONE) is _DONE
        finally:
            if is_done:
                self._remove(task)
            if self._waiting:
                self._loop.call_soon(self._run_next)
            if is_done:
                self._task_ended(task.owner)

    def _remove(self, task: _Task) -> None:
        del self._waiting[task]
        self._classes[task.size_class].popleft()
        if not self._classes[task.size_class]:
            del self._classes[task.size_class]

    def _count_task(self, owner: object) -> None:
        self._owners.setdefault(owner, _Owner()).tasks += 1

    def _task_ended(self, owner: object) -> None:
        self._owners[owner].tasks -= 1
        if not self._owners[owner].tasks:
            for callback in self._owners.pop(owner).callbacks:
                callback()
