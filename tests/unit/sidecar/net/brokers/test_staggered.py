"""Alternatives that are tried one after the other, without waiting for one that hangs."""

import asyncio
from types import SimpleNamespace

import pytest

from tests.support.simulated_time import elapsed_s, in_simulated_time
from tests.unit.sidecar.net.brokers.network import wait
from tidegate.sidecar.net.brokers.broker_unavailable import BrokerUnavailable
from tidegate.sidecar.net.brokers.staggered import first_success


@pytest.mark.parametrize(
    ("outcomes", "begun", "winner", "failed", "closed"),
    [
        ({"a": (0.5, True), "b": (0, True)}, [0], "a", "", ""),
        ({"a": (0.5, False), "b": (0, True)}, [0, 0.5], "b", "a", ""),
        ({"a": (9, True), "b": (0.5, True), "c": (0, True)}, [0, 1], "b", "", ""),
        ({"a": (2, True), "b": (1, True)}, [0, 1], "a", "", "b"),
        ({"a": (2, True), "b": (1, False)}, [0, 1], "a", "", ""),
        ({"a": (5, False), "b": (0, False)}, [0, 1], None, "ba", ""),
    ],
    ids=["in time", "a failure", "one hangs", "two at once", "a failure at the same time", "all fail"],
)
@in_simulated_time
async def test_the_first_success_counts_and_no_other_is_left_open(outcomes, begun, winner, failed, closed):
    times, opened, closes = [], [], []

    async def attempt(name):
        times.append(elapsed_s())
        duration_s, succeeds = outcomes[name]
        await asyncio.sleep(duration_s)
        if not succeeds:
            raise BrokerUnavailable("connect", name)
        opened.append(name)
        return SimpleNamespace(name=name, close=lambda: closes.append(name))

    result, failures = await first_success(outcomes, attempt, delay_s=1)
    await wait(60)
    assert (times, result and result.name) == (begun, winner)
    assert ("".join(map(str, failures.values())), "".join(closes)) == (failed, closed)
    assert opened == [*(winner or ""), *closed]
