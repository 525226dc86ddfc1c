"""A producer that leaves loses its backlog only after a timeout, or where a direct connection would lose it too."""

import asyncio

import pytest

from tests.support.simulated_time import elapsed_s, in_simulated_time
from tests.unit.sidecar.net.brokers.network import delay, ignore, logged, wait
from tests.unit.sidecar.net.simulated_sidecar import (
    ACKS_ONE,
    ACKS_ZERO,
    FEW_PROBES,
    LIST_OFFSETS,
    METADATA,
    NO_BARRIER,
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
EXIT = (
    f"connection from {PEER} left before broker 1 had answered its Produce requests: "
    "its remaining requests are discarded, as on a direct connection; let the producer flush before it exits"
)
DISCARDS = pytest.mark.logs("its remaining requests are discarded")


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


async def hold_a_read(sidecar, held_s=1):
    """Has the sidecar hold another connection's Metadata request for about so long; needs `NO_BARRIER`."""
    await sidecar.hold_reads()
    reader = await sidecar.connect()
    await reader.send(METADATA)
    await wait(held_s)
    assert len(reader.responses) == 1
    sidecar.catch_up()
    while len(reader.responses) == 1:
        await wait(0.01)
    reader.close()


def discards(caplog):
    return [line for line in logged(caplog) if "discarded" in line[1]]


@pytest.mark.parametrize(
    ("waits_s", "has_timed_out"),
    [
        (0.1, False),
        (0.99, False),
        pytest.param(1.01, True, marks=DISCARDS),
    ],
)
@in_simulated_time
async def test_discard_needs_a_second(network, caplog, waits_s, has_timed_out):
    """The broker needs a minute for all, so every request is old before its response comes."""
    async with simulated(network, consistency=NO_BARRIER, cluster={"probe": FEW_PROBES}) as sidecar:
        await hold_a_read(sidecar)
        producer = await sidecar.connect()
        taken = answer_in_turn(sidecar, 3)
        await producer.send(ACKS_ONE * REQUESTS)
        await wait(waits_s)
        producer.close()
        await wait(3 * REQUESTS + 1)
        assert len(taken) <= 3 if has_timed_out else len(taken) == REQUESTS
        assert producer.upstream.ended
    assert discards(caplog) == [("WARNING", DISCARD)] * has_timed_out


@DISCARDS
@pytest.mark.parametrize("limits", [{}, FEW_IN_FLIGHT], ids=["all in flight", "above the limit"])
@in_simulated_time
async def test_exit_leaves_nothing_behind_a_successor(network, caplog, limits):
    async with simulated(network, limits=limits) as sidecar:
        producer = await sidecar.connect()
        taken = answer_in_turn(sidecar, 0.1)
        await producer.send(ACKS_ONE * REQUESTS)
        producer.close()
        await wait(0.5)
        before_successor = len(taken)
        await wait(10)
        assert 0 < len(taken) == before_successor
    assert discards(caplog) == [("WARNING", EXIT)]


@pytest.mark.parametrize(
    ("held_s", "later_s", "is_delivered"),
    [
        (0.1, 1.5, True),
        pytest.param(0.1, 3, False, marks=DISCARDS),
        (2, 4.5, True),
        pytest.param(2, 5.5, False, marks=DISCARDS),
    ],
)
@in_simulated_time
async def test_hold_counts_for_a_while(network, held_s, later_s, is_delivered):
    async with simulated(network, consistency=NO_BARRIER) as sidecar:
        await hold_a_read(sidecar, held_s)
        await wait(later_s)
        producer = await sidecar.connect()
        taken = answer_in_turn(sidecar, 0.1)
        await producer.send(ACKS_ONE * REQUESTS)
        producer.close()
        await wait(10)
        assert (len(taken) == REQUESTS) is is_delivered


@in_simulated_time
async def test_short_holds_add_up(network):
    async with simulated(network, consistency=NO_BARRIER) as sidecar:
        for _ in range(10):
            await hold_a_read(sidecar, 0.02)
        await wait(2)
        producer = await sidecar.connect()
        taken = answer_in_turn(sidecar, 0.1)
        await producer.send(ACKS_ONE * REQUESTS)
        producer.close()
        await wait(10)
        assert len(taken) == REQUESTS


@DISCARDS
@in_simulated_time
async def test_held_write_explains_no_backlog(network):
    async with simulated(network) as sidecar:
        asyncio.get_running_loop().call_later(1, sidecar.catch_up)
        await sidecar.create_topic()
        assert elapsed_s() > 1
        producer = await sidecar.connect()
        taken = answer_in_turn(sidecar, 0.1)
        await producer.send(ACKS_ONE * REQUESTS)
        producer.close()
        await wait(10)
        assert len(taken) < 5


@in_simulated_time
async def test_half_close_is_no_exit(network):
    async with simulated(network) as sidecar:
        producer = await sidecar.connect()
        taken = answer_in_turn(sidecar, 0.1)
        await producer.send(ACKS_ONE * REQUESTS)
        producer.transport.write_eof()
        await wait(10)
        assert len(taken) == REQUESTS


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
    async with simulated(network, consistency=NO_BARRIER) as sidecar:
        await hold_a_read(sidecar)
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
    async with simulated(network, consistency=NO_BARRIER) as sidecar:
        await hold_a_read(sidecar)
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
