"""Splits long work into turns of a few milliseconds, because the quorum runs on the same event loop.

A broker sorts, builds and encodes a large read in such turns, from the one image that the read began with. Large reads
alternate with each other, so heartbeats and small reads wait no longer behind fifty large reads than behind one.
"""

import asyncio
import contextlib
from typing import Final, TypeVar

from tidegate.codec.pausing import Pausing
from tidegate.codec.returned import Returned
from tidegate.runtime.unpatched import time

TURN_S: Final = 0.002

T = TypeVar("T")


async def in_turns(work: Pausing[T], queue: asyncio.Lock | None = None) -> T:
    """Finish the work, but let others run every `TURN_S`; returns its result.

    Args:
        work: Finishes without any wait if it takes less than one turn.
        queue: Long works that share this lock take turns, so that many delay the event loop no more than one.
    """
    end_s = time.monotonic() + TURN_S
    steps = Returned(work)
    for _ in steps:
        if time.monotonic() >= end_s:
            async with queue or contextlib.nullcontext():
                await asyncio.sleep(0)
            end_s = time.monotonic() + TURN_S
    return steps.value
