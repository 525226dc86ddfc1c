"""After we have closed our side, input is forwarded until none can be on its way any more."""

import pytest

from tests.support.simulated_time import in_simulated_time, skip_to, sleep_until
from tests.unit.sidecar.net.brokers.network import amend, ignore, wait
from tests.unit.sidecar.net.simulated_sidecar import ACKS_ZERO, CREATE, FETCH, METADATA, about, instant, simulated
from tidegate.codec.api_keys import ApiKey
from tidegate.codec.frames import frame
from tidegate.sidecar.core.exchanges.lifecycle import State


async def connect_producer(sidecar, more=b""):
    """Returns a producer with `acks=0` that does not react to a close."""
    producer = await sidecar.connect()
    producer.ignores_close = True
    await producer.send(ACKS_ZERO + more)
    return producer


async def half_close(producer):
    producer.accepted().close("shutdown")
    await instant()


async def assert_given_up_at(producer, time_s):
    ending = producer.accepted().ending
    skip_to(time_s - 0.01)
    await sleep_until(time_s - 0.004)
    assert ending.state is State.HALF_CLOSED
    await sleep_until(time_s + 0.004)
    assert ending.state is not State.HALF_CLOSED


@pytest.mark.parametrize(("more", "limit_s"), [(b"", 1), (ACKS_ZERO[:9], 5)], ids=["between requests", "half read"])
@in_simulated_time
async def test_silent_client_ends_at_limit(network, more, limit_s):
    async with simulated(network) as sidecar:
        producer = await connect_producer(sidecar, more)
        await sleep_until(0.124)
        skip_to(0.125)
        await half_close(producer)
        await sleep_until(0.122 + limit_s)
        assert (producer.closed_s, sidecar.close_causes) == (about(0.125, 0), {})
        skip_to(0.125 + limit_s)
        await instant()
        assert sidecar.close_causes == {"shutdown": 1}


@in_simulated_time
async def test_limit_starts_after_responses(network):
    async with simulated(network) as sidecar:
        amend(sidecar.brokers[1], ApiKey.FETCH, responses=[{"partitions": [{"records": bytes(1 << 20)}]}])
        producer = await connect_producer(sidecar)
        producer.transport.pause_reading()
        await producer.send(FETCH)
        await half_close(producer)
        await sleep_until(0.5)
        producer.transport.resume_reading()
        await sleep_until(0.51)
        assert (len(producer.responses), producer.closed_s) == (2, about(0.5, 0.002))
        await assert_given_up_at(producer, 1.5)


@in_simulated_time
async def test_input_extends_the_limit(network):
    async with simulated(network) as sidecar:
        producer = await connect_producer(sidecar, ACKS_ZERO[:9])
        await half_close(producer)
        skip_to(3)
        await producer.send(ACKS_ZERO[9:] + ACKS_ZERO[:9])
        await assert_given_up_at(producer, 8)
        assert sidecar.produced() == 2


@in_simulated_time
async def test_input_in_socket_is_awaited(network):
    async with simulated(network) as sidecar:
        producer = await connect_producer(sidecar)
        await half_close(producer)
        producer.accepted().transport.pause_reading()
        await producer.send(ACKS_ZERO)
        await assert_given_up_at(producer, 5)


@in_simulated_time
async def test_queued_write_is_awaited(network):
    async with simulated(network) as sidecar:
        ignore(sidecar.brokers[1], ApiKey.CREATE_TOPICS)
        producer = await connect_producer(sidecar, CREATE + METADATA + CREATE)
        await half_close(producer)
        await assert_given_up_at(producer, 5)


@pytest.mark.parametrize(("has_ended", "ends_s"), [(False, 9), (True, 5)])
@in_simulated_time
async def test_slow_broker_excuses_silence(network, has_ended, ends_s):
    async with simulated(network) as sidecar:
        producer = await connect_producer(sidecar, ACKS_ZERO[:9])
        upstream = producer.upstream.protocol
        upstream.pause_writing()
        await half_close(producer)
        if has_ended:
            upstream.close()
        skip_to(3.99)
        await sleep_until(4)
        if not has_ended:
            upstream.resume_writing()
        await assert_given_up_at(producer, ends_s)


@in_simulated_time
async def test_input_is_limited_to_32_mib(network):
    mebibyte = frame(ACKS_ZERO[4:].ljust((1 << 20) - 4, b"\0"))
    async with simulated(network) as sidecar:
        producer = await connect_producer(sidecar)
        # Recording and decoding so much would make the test slow.
        producer.upstream.write = lambda data: None
        await half_close(producer)
        for _ in range(32):
            await producer.send(mebibyte)
        await wait(0.01)
        assert sidecar.close_causes == {}
        await producer.send(b"\0")
        await wait(0.003)
        assert sidecar.close_causes == {"shutdown": 1}


@in_simulated_time
async def test_close_by_client_ends_the_wait(network):
    async with simulated(network) as sidecar:
        producer = await connect_producer(sidecar)
        await half_close(producer)
        producer.close()
        await wait(0.01)
        assert sidecar.close_causes == {"shutdown": 1}
        assert producer.accepted() is None, "no timer refers to the client"
