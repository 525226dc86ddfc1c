"""Tries alternatives so that one that hangs delays the next only briefly, as RFC 8305 does with addresses."""

import asyncio
from collections.abc import Callable, Coroutine, Iterable, Sequence
from typing import Any, Protocol, TypeVar

from tidegate.sidecar.net.brokers.broker_unavailable import BrokerUnavailable

Candidate = TypeVar("Candidate")
Further = Callable[[Sequence[Candidate]], Coroutine[Any, Any, Candidate]]


class _Closable(Protocol):
    def close(self) -> None: ...


Result = TypeVar("Result", bound=_Closable)


async def first_success(
    candidates: Iterable[Candidate],
    attempt: Callable[[Candidate], Coroutine[Any, Any, Result]],
    *,
    delay_s: float,
    further: Further[Candidate] | None = None,
) -> tuple[Result | None, dict[Candidate, BrokerUnavailable]]:
    """Begins the next attempt when one has failed, or after ``delay_s``; the first success cancels the others.

    Further results are closed.

    Args:
        further: is given the candidates whose attempts hang, and may return another. Is asked only while the first
            attempt at one of ``candidates`` runs, so that the attempts come to an end.

    Returns:
        The result, None if all have failed; and the failures.
    """
    waiting = list(candidates)
    running: dict[asyncio.Task[Result], Candidate] = {}
    failures: dict[Candidate, BrokerUnavailable] = {}

    original: set[asyncio.Task[Result]] = set()

    def abandoned(task: asyncio.Task[Result]) -> None:
        if not task.cancelled() and task.exception() is None:
            task.result().close()

    try:
        while waiting or running:
            if waiting:
                candidate = waiting.pop(0)
                task = asyncio.create_task(attempt(candidate))
                running[task] = candidate
                original.add(task)
            if waiting or further is None or original.isdisjoint(running):
                await asyncio.wait(running, timeout=delay_s if waiting else None, return_when=asyncio.FIRST_COMPLETED)
            else:
                search = asyncio.create_task(further(list(running.values())))
                try:
                    await asyncio.wait([search, *running], return_when=asyncio.FIRST_COMPLETED)
                finally:
                    search.cancel()
                if search.done():
                    running[asyncio.create_task(attempt(search.result()))] = search.result()
            for task in [task for task in running if task.done()]:
                candidate = running.pop(task)
                try:
                    return task.result(), failures
                except BrokerUnavailable as error:
                    # The traceback leads back here, and only the garbage collector would free that cycle.
                    failures[candidate] = error.with_traceback(None)
        return None, failures
    finally:
        for task in running:
            task.cancel()
            task.add_done_callback(abandoned)
