"""Runs coroutines for a caller that blocks, on an event loop and a thread that the caller's program never sees."""

import asyncio
import os
import socket
from collections.abc import Callable, Coroutine
from concurrent.futures import Future
from contextlib import closing, suppress
from functools import partial
from typing import Any, TypeVar, final

from tidegate.runtime.unpatched import start_thread, thread, time

T = TypeVar("T")


@final
class PrivateLoop(asyncio.SelectorEventLoop):
    """An event loop whose clock cannot be frozen, and whose end waits for no blocking call."""

    def time(self) -> float:
        """Returns the real monotonic time."""
        return time.monotonic()

    def run_in_executor(  # type: ignore[override]  # the arguments are passed on unchecked
        self, executor: Any, func: Callable[..., T], *args: Any
    ) -> "asyncio.Future[T]":
        """Gives each call without an executor a daemon thread.

        asyncio's default executor would outlast a timeout while a name server hangs, and it refuses all work once the
        main thread has ended.
        """
        if executor is not None:
            return super().run_in_executor(executor, func, *args)
        result: Future[T] = Future()
        awaitable = asyncio.wrap_future(result, loop=self)
        _start_or_run(partial(_complete, result, partial(func, *args)))
        return awaitable


@final
class LoopThread:
    """A `PrivateLoop` that runs until it is closed, for calls from other threads.

    The handovers use the interpreter's own locks: those of gevent and eventlet do not work between threads.
    """

    def __init__(self, name: str) -> None:
        created: Future[PrivateLoop] = Future()
        creating = thread.allocate_lock()

        def run() -> None:
            # Created here, because a selector of gevent belongs to the thread that created it.
            _complete(created, PrivateLoop)
            loop = None if created.exception() else created.result()
            creating.release()
            if loop is not None:
                with closing(loop):
                    loop.run_forever()

        creating.acquire()
        self._join = start_thread(name, run)
        with creating:
            self._loop = created.result()

    @property
    def is_closed(self) -> bool:
        """Whether `close` has returned."""
        return self._loop.is_closed()

    def run(self, work: Callable[[], Coroutine[Any, Any, T]], timeout_s: float) -> T:
        """Returns the result of a coroutine function; raises `TimeoutError` if it takes too long."""
        running = thread.allocate_lock()
        tasks: list[asyncio.Task[T]] = []

        def start(coroutine: Coroutine[Any, Any, T]) -> None:
            tasks.append(self._loop.create_task(coroutine))
            tasks[0].add_done_callback(lambda _task: running.release())

        running.acquire()
        self._loop.call_soon_threadsafe(start, work())
        if not running.acquire(timeout=timeout_s):
            raise TimeoutError(f"no result within {timeout_s:g} s")
        return tasks[0].result()

    def close(self, timeout_s: float) -> None:
        """Cancels the remaining tasks, which would otherwise log errors, and ends the thread."""
        self.run(_cancel_other_tasks, timeout_s)
        self._loop.call_soon_threadsafe(self._loop.stop)
        self._join()


async def _cancel_other_tasks() -> None:
    remaining = asyncio.all_tasks() - {asyncio.current_task()}
    for task in remaining:
        task.cancel()
    await asyncio.gather(*remaining, return_exceptions=True)


def run_blocking(work: Callable[[], Coroutine[Any, Any, T]]) -> T:
    """Returns the result of a coroutine function.

    The caller's thread only waits on a socket, which behaves like `time.sleep`: other greenlets go on, the thread's own
    event loop is left alone, and signal handlers run. An exception of theirs, such as Ctrl-C, cancels the coroutine.
    """
    result: Future[T] = Future()
    callers_end, loops_end = socket.socketpair()
    # Only the descriptor goes to the other thread, because a socket of gevent belongs to the thread that created it.
    descriptor = loops_end.detach()

    def run() -> None:
        try:
            _complete(result, partial(_run_until_readable, work, descriptor))
        finally:
            with suppress(OSError):
                os.write(descriptor, b"\0")
            os.close(descriptor)

    with callers_end:
        try:
            callers_end.settimeout(None)
            join = _start_or_run(run)
            callers_end.recv(1)
        except BaseException:
            # A close would go unnoticed while a forked process has the socket too.
            with suppress(OSError):
                callers_end.shutdown(socket.SHUT_WR)
            raise
    join()
    return result.result()


def _run_until_readable(work: Callable[[], Coroutine[Any, Any, T]], descriptor: int) -> T:
    with asyncio.Runner(loop_factory=PrivateLoop) as runner:
        loop = runner.get_loop()
        task = loop.create_task(work())

        def cancel() -> None:
            loop.remove_reader(descriptor)
            task.cancel()

        loop.add_reader(descriptor, cancel)
        return loop.run_until_complete(task)


def _complete(result: "Future[T]", call: Callable[[], T]) -> None:
    if result.set_running_or_notify_cancel():
        try:
            result.set_result(call())
        except BaseException as error:  # noqa: BLE001 - the caller gets it
            result.set_exception(error)


def _start_or_run(run: Callable[[], None]) -> Callable[[], None]:
    """Returns as `start_thread`. Where no thread can be started, the calling thread does the work."""
    with suppress(RuntimeError):
        return start_thread("tidegate", run)
    run()
    return lambda: None
