"""Waits for the state that a test needs, however long the machine takes."""

import asyncio
from collections.abc import Callable
from types import SimpleNamespace
from typing import Final

import pytest

PATIENCE_S: Final = 60.0


async def until(holds: Callable[[], bool]) -> None:
    """Returns when the condition is true.

    Raises:
        TimeoutError: after `PATIENCE_S`.
    """
    async with asyncio.timeout(PATIENCE_S):
        while not holds():  # noqa: ASYNC110 - what is waited for lies inside the code under test, or in another thread
            await asyncio.sleep(0.001)


def end_at_first_pause(monkeypatch: pytest.MonkeyPatch) -> list[float]:
    """Lets `tidegate wait` look at the cluster once, however long that takes, and then ends its time.

    Returns:
        The pause that it would have made, once it has ended.
    """
    pauses: list[float] = []

    async def end(pause_s: float) -> None:
        pauses.append(pause_s)
        raise TimeoutError

    stand_in = SimpleNamespace(timeout=asyncio.timeout, gather=asyncio.gather, sleep=end)
    monkeypatch.setattr("tidegate.sidecar.net.brokers.commands.waiter.asyncio", stand_in)
    return pauses
