"""The demo's cluster and sidecar: free ports, configured lag, retries, and cleanup."""

import asyncio
import socket

import pytest

from tidegate.demo import environment as module
from tidegate.demo.environment import LAGGING, StartFailed, start_environment
from tidegate.runtime.free_ports import LOOPBACK, free_ports

LAG_MS = 300


def is_free(address: tuple[str, int]) -> bool:
    with socket.socket() as probe:
        return probe.connect_ex(address) != 0


async def test_only_the_last_broker_lags() -> None:
    async with start_environment(LAG_MS, str) as running:
        brokers = running.backend.brokers
        assert {n: broker.replay_delay_ms.max_ms for n, broker in brokers.items()} == {1: 0, 2: 0, 3: LAG_MS}
        assert set(running.lags()) == {1, 2, 3}
        assert brokers[LAGGING].address == running.brokers[-1]


async def test_each_broker_has_a_port_that_is_closed_on_exit() -> None:
    async with start_environment(0, str) as running:
        addresses = {*running.brokers, *running.nodes, *running.routing_nodes}
        assert len(addresses) == 9
        assert not any(is_free(address) for address in addresses)
    assert all(is_free(address) for address in addresses)
    assert asyncio.all_tasks() == {asyncio.current_task()}


@pytest.mark.parametrize("lost", range(module._PORTS))
async def test_retries_when_a_port_was_taken(monkeypatch: pytest.MonkeyPatch, lost: int) -> None:
    both = free_ports(2 * module._PORTS)
    taken, free = both[: module._PORTS], both[module._PORTS :]
    offers = iter([taken, free])
    monkeypatch.setattr(module, "free_ports", lambda _: next(offers))
    with socket.create_server((LOOPBACK, taken[lost])):
        async with start_environment(0, str) as running:
            assert running.bootstrap == f"{LOOPBACK}:{free[0]}"


async def test_gives_up_when_ports_are_always_taken(monkeypatch: pytest.MonkeyPatch) -> None:
    taken = free_ports(module._PORTS)
    monkeypatch.setattr(module, "free_ports", lambda _: taken)
    with (
        socket.create_server((LOOPBACK, taken[0])),
        pytest.raises(StartFailed, match=f"cannot listen on .*:{taken[0]}"),
    ):
        async with start_environment(0, str):
            pass
