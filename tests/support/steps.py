"""Counts the work of a function, so that a test can tell how it grows without looking at a clock."""

import gc
import sys
from collections.abc import Callable
from contextlib import suppress
from typing import Any

from tidegate.codec import CodecError


def steps_of(work: Callable[[], object]) -> int:
    """Returns the number of Python lines that `work` runs, which does not depend on the machine."""
    steps = 0

    def trace(frame: Any, event: str, arg: Any) -> Any:
        nonlocal steps
        steps += 1
        return trace

    # The collector may run finalizers of earlier tests' objects, whose lines would count.
    before, collects = sys.gettrace(), gc.isenabled()
    gc.disable()
    sys.settrace(trace)
    try:
        with suppress(CodecError):
            work()
    finally:
        sys.settrace(before)
        if collects:
            gc.enable()
    return steps
