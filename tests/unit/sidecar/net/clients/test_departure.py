"""A producer that leaves loses its backlog only if its broker had left a Produce unanswered for a second by then."""

import asyncio

import pytest

from tests.support.simulated_time import elapsed_s, in_simulated_time
from tests.unit.sidecar.net.brokers.network import delay, ignore, logged, wait
from tests.unit.sidecar.net.simulated_sidecar import (
    ACKS_ONE,
    ACKS_ZERO,
    FEW_PROBES,
    LIST_OFFSETS,
    ON_USE,
    PEER,
    about,
    simulated,
)
from tidegate.codec.api_keys import ApiKey

REQUESTS = 30
FEW_IN_FLIGHT = {"in_flight_per_connection": 10}
DISCARD = (
    f"connection from {PEER} left while broker 1 had not answered a Produce for 1 s: "
    "its remaining requests are discarded, since a producer repeats them"
)


def answer_in_turn(sidecar, response_s):
    """Returns the Produce requests taken from the latest client. Like Kafka, a broker stops if a write has failed."""
    upstream = sidecar.clients[-1].upstream
    taken = []
    has_failed = False

    async def take(asked):
        nonlocal has_failed
        if has_failed:
            return None
        taken.append(asked)
        if not asked.body["acks"]:
            return None
        await asyncio.sleep(response_s)
        has_failed = upstream.ended is not None
        return {}

    for broker in sidecar.brokers.values():
        broker.handlers[ApiKey.PRODUCE] = take
    return taken


def discards(caplog):
    return [line for line in logged(caplog) if "discarded" in line[1]]


@pytest.mark.parametrize(
    ("waits_s", "has_timed_out"),
    [
        (0.1, False),
        (0.99, False),
        pytest.param(1.01, True, marks=pytest.mark.logs("its remaining requests are discarded")),
    ],
)
@in_simulated_time
async def test_discard_needs_a_second(network, caplog, waits_s, has_timed_out):
    """The broker needs a minute for all, so every request is old before its response comes."""
    async with simulated(network, cluster={"probe": FEW_PROBES}) as sidecar:
        producer = await sidecar.connect()
        taken = answer_in_turn(sidecar, 3)
        await producer.send(ACKS_ONE * REQUESTS)
        await wait(waits_s)
        producer.close()
        await wait(3 * REQUESTS + 1)
        assert len(taken) <= 3 if has_timed_out else len(taken) == REQUESTS
        assert producer.upstream.ended
    assert discards(caplog) == [("WARNING", DISCARD)] * has_timed_out


@pytest.mark.parametrize("limits", [{}, FEW_IN_FLIGHT], ids=["all in flight", "above the limit"])
@in_simulated_time
async def test_held_records_are_delivered(network, caplog, limits):
    """The sidecar holds the records for longer than a second, and then the broker is slow."""
    async with simulated(network, consistency=ON_USE, limits=limits, cluster={"probe": FEW_PROBES}) as sidecar:
        await sidecar.create_topic()
        producer = await sidecar.connect(2)
        taken = answer_in_turn(sidecar, 1.5)
        await producer.send(ACKS_ONE * REQUESTS)
        await wait(2)
        producer.close()
        await wait(1)
        assert taken == []
        sidecar.catch_up()
        await wait(1.5 * REQUESTS + 5)
        assert len(taken) == REQUESTS
    assert discards(caplog) == []


@in_simulated_time
async def test_other_slow_request_is_no_timeout(network, caplog):
    async with simulated(network) as sidecar:
        producer = await sidecar.connect()
        delay(sidecar.brokers[1], ApiKey.LIST_OFFSETS, 3)
        taken = answer_in_turn(sidecar, 0.1)
        await producer.send(LIST_OFFSETS)
        await wait(2)
        await producer.send(ACKS_ONE * REQUESTS)
        producer.close()
        await wait(10)
        assert len(taken) == REQUESTS
    assert discards(caplog) == []


@in_simulated_time
async def test_acks_zero_prevents_discard(network, caplog):
    async with simulated(network) as sidecar:
        producer = await sidecar.connect()
        taken = answer_in_turn(sidecar, 2)
        await producer.send(ACKS_ZERO + ACKS_ONE * 5)
        await wait(1.5)
        producer.close()
        await wait(15)
        assert len(taken) == 6
    assert discards(caplog) == []


@in_simulated_time
async def test_shutdown_waits_for_delivery(network):
    async with simulated(network) as sidecar:
        producer = await sidecar.connect()
        taken = answer_in_turn(sidecar, 2)
        await producer.send(ACKS_ONE * REQUESTS)
        producer.close()
        sidecar.app.stop()
        await sidecar.running
        assert len(taken) == REQUESTS


@in_simulated_time
async def test_shutdown_gives_up_a_down_broker(network):
    """The manual advises a grace period of ten seconds more than the drain timeout."""
    async with simulated(network, limits={"drain_timeout_ms": 30_000}) as sidecar:
        producer = await sidecar.connect()
        for api_key in (ApiKey.PRODUCE, ApiKey.METADATA, ApiKey.API_VERSIONS, ApiKey.FETCH):
            ignore(sidecar.brokers[1], api_key)
        await producer.send(ACKS_ONE * 3)
        producer.close()
        sidecar.app.stop()
        await sidecar.running
        assert 30 < elapsed_s() < 40


@in_simulated_time
async def test_hung_broker_ends_delivery(network):
    async with simulated(network, cluster={"probe": FEW_PROBES}) as sidecar:
        producer = await sidecar.connect()
        answer_in_turn(sidecar, 999)
        await producer.send(ACKS_ONE * REQUESTS)
        producer.close()
        while not producer.upstream.ended:
            await wait(0.1)
            assert elapsed_s() < 100
        assert elapsed_s() == about(60)
