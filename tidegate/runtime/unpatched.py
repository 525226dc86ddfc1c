"""The interpreter's own `time` and threads, and random numbers, for code that runs inside somebody else's program.

freezegun replaces the functions of `time`, and gevent and eventlet also those of `_thread`. Timeouts need a clock that
runs, and an event loop needs a thread that no other code shares. A second instance of a built-in module has the
original functions, even if the first instance was patched before this import.
"""

import _thread as shared_thread
import threading
from collections.abc import Callable
from importlib.machinery import BuiltinImporter, ModuleSpec
from importlib.util import module_from_spec
from random import SystemRandom
from types import BuiltinFunctionType, ModuleType
from typing import TYPE_CHECKING, Final

__all__ = ["random", "start_thread", "thread", "threads_are_greenlets", "time"]

random: Final = SystemRandom()
"""For jitter: a draw from the module `random` would change the numbers of a program that has seeded it."""


def _new_instance(name: str) -> ModuleType:
    module = module_from_spec(ModuleSpec(name, BuiltinImporter))  # type: ignore[arg-type]  # the class is the loader
    BuiltinImporter.exec_module(module)
    return module


if TYPE_CHECKING:
    import _thread as thread
    import time
else:
    thread = _new_instance("_thread")
    time = _new_instance("time")


def threads_are_greenlets() -> bool:
    """Returns whether gevent or eventlet has patched `threading`, so that a blocking call stops all its threads."""
    return not isinstance(shared_thread.start_new_thread, BuiltinFunctionType)


def start_thread(name: str, run: Callable[[], object]) -> Callable[[], None]:
    """Starts a daemon thread of the operating system, also where `threading` would start a greenlet.

    Returns:
        A function that waits for the thread's end. It blocks the caller's other greenlets too.

    Raises:
        RuntimeError: no thread can be started, such as in the `atexit` functions of Python 3.12.
    """
    if not threads_are_greenlets():
        # Debuggers and thread dumps only know the threads of `threading`.
        started = threading.Thread(target=run, name=name, daemon=True)
        started.start()
        return started.join
    running = thread.allocate_lock()

    def run_and_release() -> None:
        try:
            run()
        finally:
            running.release()

    def join() -> None:
        with running:
            pass

    running.acquire()
    thread.start_new_thread(run_and_release, ())
    return join
