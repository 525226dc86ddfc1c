"""An exception in a wait ends that wait's client, and nothing else."""

import asyncio

import pytest

from tests.support.simulated_time import elapsed_s, in_simulated_time, sleep_until
from tests.unit.sidecar.net.messages import request
from tests.unit.sidecar.net.simulated_sidecar import (
    ACKS_ZERO,
    CREATE,
    METADATA,
    NO_BARRIER,
    ON_USE,
    ORDERS,
    VERSIONS,
    instant,
    simulated,
)
from tidegate.codec.api_keys import ApiKey
from tidegate.sidecar.core.exchanges.actions import TokenRefusal
from tidegate.sidecar.core.routing.reads.fast_path import FastPath
from tidegate.sidecar.core.routing.reads.held_reads import HeldRead
from tidegate.sidecar.core.routing.reads.token_requests import TokenRequest
from tidegate.sidecar.core.routing.writes.uses import HeldUse, Uses
from tidegate.sidecar.core.routing.writes.write_barrier import HeldWrite, WriteBarrier
from tidegate.sidecar.net.admin.timings import Timings
from tidegate.sidecar.net.clients import dispatcher

UNLUCKY_CREATE = request(ApiKey.CREATE_TOPICS, 7, 3, {**ORDERS, "timeout_ms": 600_000}, about="unlucky")
UNLUCKY_METADATA = request(ApiKey.METADATA, 12, 2, {"topics": [], "allow_auto_topic_creation": False}, about="unlucky")


def break_for_one_client(monkeypatch, sidecar, owner, name):
    """Makes a method raise for the client id "unlucky", and gives the sidecar its own exception handler back."""
    asyncio.get_running_loop().set_exception_handler(sidecar.app._unexpected)
    method = getattr(owner, name)

    def broken(*arguments, **named):
        exchanges = (getattr(each, "exchange", each) for each in arguments)
        if any(getattr(getattr(each, "request", None), "client_id", "") == "unlucky" for each in exchanges):
            raise RuntimeError("a bug")
        return method(*arguments, **named)

    monkeypatch.setattr(owner, name, broken)


@pytest.mark.parametrize(
    ("owner", "name"), [(WriteBarrier, "acknowledge"), (HeldWrite, "release"), (Timings, "released")]
)
@in_simulated_time
async def test_held_write(network, monkeypatch, caplog, owner, name):
    async with simulated(network) as sidecar:
        break_for_one_client(monkeypatch, sidecar, owner, name)
        before, unlucky, after = [await sidecar.connect(1) for _ in range(3)]
        for client in (before, unlucky, after):
            await client.send(UNLUCKY_CREATE if client is unlucky else CREATE)
        sidecar.catch_up()
        await sleep_until(2)
        assert [client.closed_s is not None for client in (before, unlucky, after)] == [False, True, False]
        assert len(before.responses) == len(after.responses) == 2
        assert sidecar.close_causes == {"internal_error": 1}
        assert sidecar.counters.internal_errors == 1
        assert not sidecar.counters.probe_failures
        assert not sidecar.app.driver.core.gate.purgatory.held
        (warning,) = [record.getMessage() for record in caplog.records if record.levelname != "INFO"]
        assert warning.startswith("unexpected, please report")


@in_simulated_time
async def test_held_write_of_a_client_that_leaves(network, monkeypatch):
    async with simulated(network) as sidecar:
        break_for_one_client(monkeypatch, sidecar, WriteBarrier, "acknowledge")
        unlucky = await sidecar.connect(1)
        connection = unlucky.accepted().connection
        await unlucky.send(UNLUCKY_CREATE + UNLUCKY_CREATE)
        unlucky.close()
        await sleep_until(10)
        gate = sidecar.app.driver.core.gate
        assert connection.closed
        assert not gate.purgatory.held
        assert not gate.requirements.unacknowledged
        assert sidecar.counters.internal_errors == 1


@in_simulated_time
async def test_held_read(network, monkeypatch):
    async with simulated(network, consistency=NO_BARRIER) as sidecar:
        await sidecar.hold_reads()
        unlucky, other = await sidecar.connect(1), await sidecar.connect(1)
        await unlucky.send(UNLUCKY_METADATA)
        break_for_one_client(monkeypatch, sidecar, HeldRead, "try_complete")
        await other.send(METADATA)
        sidecar.catch_up()
        await sleep_until(1)
        assert unlucky.closed_s is not None
        assert (other.closed_s, len(other.responses)) == (None, 2)
        assert not sidecar.counters.probe_failures


@in_simulated_time
async def test_held_use(network, monkeypatch):
    async with simulated(network, consistency=ON_USE) as sidecar:
        await sidecar.create_topic()
        producer = await sidecar.connect(2)
        await producer.send(ACKS_ZERO)
        asyncio.get_running_loop().set_exception_handler(sidecar.app._unexpected)
        monkeypatch.setattr(HeldUse, "try_complete", lambda *_: 1 // 0)
        sidecar.catch_up()
        await sleep_until(2)
        sidecar.app.stop()
        await asyncio.wait([sidecar.running], timeout=40)
        assert sidecar.running.done()
        assert sidecar.counters.internal_errors == 1
        assert sidecar.produced(2) == 1


def fail(*_):
    raise RuntimeError("a bug")


async def ends_only(sidecar, unlucky, other):
    """The records behind the failed wait still arrive, and then the connection ends."""
    await sleep_until(elapsed_s() + 2)
    assert unlucky.closed_s is not None
    assert sidecar.produced(2) == 1
    assert sidecar.counters.internal_errors == 1
    assert await other.ask(VERSIONS)


@in_simulated_time
async def test_use_that_cannot_be_held(network, monkeypatch):
    async with simulated(network, consistency=ON_USE) as sidecar:
        await sidecar.create_topic()
        unlucky, other = await sidecar.connect(2), await sidecar.connect(1)
        asyncio.get_running_loop().set_exception_handler(sidecar.app._unexpected)
        monkeypatch.setattr(Uses, "hold", fail)
        await unlucky.send(ACKS_ZERO)
        await ends_only(sidecar, unlucky, other)


@in_simulated_time
async def test_long_request(network, monkeypatch):
    def fail_later(_):
        yield
        fail()

    async with simulated(network) as sidecar:
        unlucky, other = await sidecar.connect(2), await sidecar.connect(1)
        asyncio.get_running_loop().set_exception_handler(sidecar.app._unexpected)
        monkeypatch.setattr(dispatcher, "read_request", fail_later)
        names = [{"name": f"topic-{number:04}"} for number in range(1000)]
        await unlucky.send(request(ApiKey.METADATA, 12, 2, {"topics": names}) + ACKS_ZERO)
        await ends_only(sidecar, unlucky, other)


@in_simulated_time
async def test_deferred_read(network, monkeypatch):
    async with simulated(network) as sidecar:
        unlucky, other = await sidecar.connect(2), await sidecar.connect(1)
        asyncio.get_running_loop().set_exception_handler(sidecar.app._unexpected)
        # Other clients' reads have filled this iteration of the event loop.
        while sidecar.app.driver.slow_reads.admits():
            pass
        unlucky.accepted().data_received(METADATA + ACKS_ZERO)
        assert unlucky.accepted().relay.suspended
        monkeypatch.setattr(FastPath, "route_of_request", fail)
        await ends_only(sidecar, unlucky, other)


@in_simulated_time
async def test_token_request(network, monkeypatch):
    async with simulated(network) as sidecar:
        asyncio.get_running_loop().set_exception_handler(sidecar.app._unexpected)
        monkeypatch.setattr(TokenRequest, "try_complete", lambda *_: 1 // 0)
        assert await sidecar.app.driver.request_token("service") is TokenRefusal.UNCONFIRMED
        await instant()
        assert elapsed_s() < 1
        assert not sidecar.counters.probe_failures
