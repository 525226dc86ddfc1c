"""Many connections that close or read at the same moment are handled over several iterations of the event loop."""

import asyncio
from collections import Counter
from collections.abc import Callable
from contextlib import AsyncExitStack, asynccontextmanager
from functools import partial
from typing import Final
from unittest.mock import patch

import pytest

from tests.support.fake_broker import FakeCluster
from tests.support.raw_client import RawConnection
from tests.support.sidecar import PATIENT
from tests.support.sidecar_app import serving
from tests.support.waiting import until
from tests.unit.sidecar.net.messages import request
from tidegate.codec.api_keys import ApiKey
from tidegate.sidecar.core.exchanges.actions import Action
from tidegate.sidecar.core.exchanges.events import ClientClosed, Event, RequestReceived, UpstreamClosed
from tidegate.sidecar.net.iteration_limit import PER_ITERATION, IterationLimit, PipelineLimit

CLIENTS: Final = 4 * PER_ITERATION


class Iterations:
    """Counts events of one type by iteration of the event loop."""

    def __init__(self, counted: type[Event]) -> None:
        self.events: Counter[int] = Counter()
        self._counted = counted
        self._number = 0

    def count(self) -> None:
        self._number += 1
        asyncio.get_running_loop().call_soon(self.count)

    def handle(self, original: Callable[[Event, float], list[Action]], event: Event, now_ms: float) -> list[Action]:
        self.events[self._number] += isinstance(event, self._counted)
        return original(event, now_ms)


@pytest.mark.parametrize("who", ["application", "broker"])
async def test_simultaneous_disconnects_do_not_block_the_loop(who: str) -> None:
    iterations = Iterations(ClientClosed if who == "application" else UpstreamClosed)
    async with (
        FakeCluster(2) as cluster,
        serving(str(cluster.brokers[1].address)) as sidecar,
        AsyncExitStack() as stack,
    ):
        clients = [await stack.enter_async_context(await RawConnection.open(sidecar.nodes[2])) for _ in range(CLIENTS)]
        for client in clients:
            await client.api_versions()
        core = sidecar.app.driver.core
        with patch.object(core, "handle", partial(iterations.handle, core.handle)):
            iterations.count()
            if who == "application":
                await asyncio.gather(*(client.close() for client in clients))
            else:
                await cluster.brokers[2].stop()
            await until(lambda: iterations.events.total() >= CLIENTS)
    assert max(iterations.events.values()) <= PER_ITERATION


@asynccontextmanager
async def waiting_crowd(cluster: FakeCluster):
    """Yields the sidecar and connected clients whose reads have to wait, because no broker shows the last record."""
    async with serving(str(cluster.brokers[1].address), consistency=PATIENT) as sidecar, AsyncExitStack() as stack:
        clients = [await stack.enter_async_context(await RawConnection.open(sidecar.nodes[2])) for _ in range(CLIENTS)]
        for client in clients:
            await client.api_versions()
        cluster.commit(seen_by=())
        yield sidecar, clients


def metadata(correlation_id: int) -> bytes:
    return request(ApiKey.METADATA, 12, correlation_id, {"topics": []})


async def correlation_ids(client: RawConnection, count: int) -> list[int]:
    return [int.from_bytes((await client.receive_frame())[:4]) for _ in range(count)]


async def test_simultaneous_reads_do_not_block_the_loop_and_keep_their_order() -> None:
    iterations = Iterations(RequestReceived)
    async with FakeCluster(2) as cluster, waiting_crowd(cluster) as (sidecar, clients):
        core = sidecar.app.driver.core
        with patch.object(core, "handle", partial(iterations.handle, core.handle)):
            iterations.count()
            sent = metadata(7) + request(ApiKey.API_VERSIONS, 0, 8, {}) + metadata(9)
            await asyncio.gather(*(client.send_bytes(sent) for client in clients))
            await until(lambda: iterations.events.total() >= 2 * CLIENTS)
        assert max(iterations.events.values()) <= PER_ITERATION
        cluster.commit()
        assert [await correlation_ids(client, 3) for client in clients] == [[7, 8, 9]] * CLIENTS


async def test_the_read_of_a_producer_does_not_queue_behind_a_crowd() -> None:
    async with FakeCluster(2) as cluster, waiting_crowd(cluster) as (sidecar, (*_, producer)):
        cluster.brokers[2].handlers[ApiKey.PRODUCE] = lambda asked: {}
        await producer.send_bytes(request(ApiKey.PRODUCE, 9, 6, {"acks": 1}))
        assert await correlation_ids(producer, 1) == [6]
        driver = sidecar.app.driver
        with patch.object(driver.slow_reads, "admits", lambda: False):
            await producer.send_bytes(metadata(7))
            await until(lambda: len(driver.core.gate.held) == 1)


async def test_clients_may_leave_while_their_reads_queue() -> None:
    async with FakeCluster(2) as cluster, waiting_crowd(cluster) as (sidecar, clients):

        async def ask_and_leave(client: RawConnection) -> None:
            await client.send_bytes(metadata(7))
            await client.close()

        await asyncio.gather(*map(ask_and_leave, clients))
        driver = sidecar.app.driver
        await until(lambda: not driver.core.connections)
        assert not driver.core.gate.held


async def test_sixteen_pieces_of_work_are_done_in_each_iteration_and_in_their_order():
    limit = IterationLimit()
    for _ in range(2):
        assert limit.admits()
        await asyncio.sleep(0)
        done, counts = [], []
        for number in range(40):
            limit.handle(partial(done.append, number))
        for _ in range(4):
            counts.append(len(done))
            await asyncio.sleep(0)
        assert (counts, done) == ([16, 32, 40, 40], list(range(40)))


async def test_pipelines_keep_order_and_outlive_an_error(monkeypatch):
    limit = PipelineLimit()
    done = []
    errors = []
    monkeypatch.setattr(asyncio.get_running_loop(), "call_exception_handler", errors.append)
    while limit.admits("busy"):
        pass
    limit.defer("busy", lambda: 1 / 0)
    for number in range(10):
        limit.defer("busy", partial(done.append, number))
    assert limit.admits("another")
    await asyncio.sleep(0)
    assert (done, len(errors), limit.admits("busy")) == (list(range(7)), 1, False)
    await asyncio.sleep(0)
    assert (done, limit.admits("busy")) == (list(range(10)), True)
