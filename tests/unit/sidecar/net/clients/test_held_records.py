"""Records with acks=0 that wait in the sidecar reach their broker however the connection ends, or count as dropped."""

import contextlib

import pytest

from tests.support.simulated_time import at, in_simulated_time, sleep_until
from tests.unit.sidecar.net.brokers.network import delay
from tests.unit.sidecar.net.simulated_sidecar import (
    ACKS_ONE,
    ACKS_ZERO,
    FEW_PROBES,
    LIST_OFFSETS,
    METADATA,
    ON_USE,
    VERSIONS,
    instant,
    simulated,
)
from tidegate.codec.api_keys import ApiKey

RECORDS = ACKS_ZERO * 20
in_each_place = pytest.mark.parametrize(
    "writes",
    [
        pytest.param([ACKS_ZERO] * 20, id="held"),
        pytest.param([LIST_OFFSETS + RECORDS], id="read behind a held use"),
        pytest.param([LIST_OFFSETS, RECORDS], id="unread behind a held use"),
    ],
)


@contextlib.asynccontextmanager
async def holding(network, writes):
    """Yields a sidecar, and a producer whose requests wait until broker 2 shows a new topic."""
    async with simulated(network, consistency=ON_USE, cluster={"probe": FEW_PROBES}) as sidecar:
        await sidecar.create_topic()
        producer = await sidecar.connect(2)
        for data in writes:
            await producer.send(data)
        yield sidecar, producer


async def assert_delivered_after(sidecar, lag_s):
    await sleep_until(lag_s)
    assert sidecar.produced(2) == 0, "the broker would discard records for a topic that it does not know"
    sidecar.catch_up()
    await sleep_until(lag_s + 5)
    assert sidecar.produced(2) == 20
    assert not sidecar.counters.dropped_bytes


@in_each_place
@in_simulated_time
async def test_upgrade_delivers(network, writes):
    async with holding(network, writes) as (sidecar, _):
        upgrade = sidecar.app.hand_over()
        await assert_delivered_after(sidecar, 10)
        await upgrade


@in_simulated_time
async def test_upgrade_is_postponed(network):
    async with holding(network, [RECORDS]) as (sidecar, producer):
        sidecar.app.hand_over()
        await sleep_until(10)
        assert producer.closed_s is None


@in_each_place
@in_simulated_time
async def test_shutdown_delivers(network, writes):
    async with holding(network, writes) as (sidecar, _):
        sidecar.app.stop(timeout_ms=0)
        await assert_delivered_after(sidecar, 11)
        await sidecar.running


@pytest.mark.ci
@in_each_place
@in_simulated_time
async def test_client_close_delivers(network, writes):
    async with holding(network, writes) as (sidecar, producer):
        producer.close()
        await assert_delivered_after(sidecar, 125)


@in_each_place
@in_simulated_time
async def test_client_reset_delivers(network, writes):
    """The sidecar notices the reset when it writes the response to an earlier request."""
    async with holding(network, []) as (sidecar, producer):
        delay(sidecar.brokers[2], ApiKey.API_VERSIONS, 0.01)
        for data in (VERSIONS, *writes):
            await producer.send(data)
        producer.close()
        await assert_delivered_after(sidecar, 65)
        assert sidecar.close_causes["client_reset"] == 1


@pytest.mark.parametrize("cause", ["shutdown", "broker_closed"])
@in_each_place
@in_simulated_time
async def test_loss_is_reported(network, caplog, writes, cause):
    async with holding(network, writes) as (sidecar, producer):
        if cause == "shutdown":
            sidecar.app.stop()
            sidecar.app.stop()
        else:
            producer.upstream.peer.close()
        await sleep_until(2)
        size = sum(map(len, writes))
        assert sidecar.counters.dropped_bytes == {cause: size}
        assert f"up to {size} bytes of its requests were dropped" in caplog.text


@in_simulated_time
async def test_acks_one_is_left_to_retry(network):
    """Its client sends the request again, so forwarding it without a response would write the records twice."""
    async with holding(network, [ACKS_ONE, ACKS_ONE]) as (sidecar, _):
        sidecar.app.stop(timeout_ms=0)
        at(6, sidecar.catch_up)
        await sidecar.running
        assert sidecar.produced(2) == 0
        assert not sidecar.counters.dropped_bytes


@in_simulated_time
async def test_first_records_during_drain(network):
    async with simulated(network) as sidecar:
        producer = await sidecar.connect(first=METADATA)
        sidecar.app.stop(timeout_ms=0)
        await instant()
        await producer.send(RECORDS)
        await sidecar.running
        assert sidecar.produced() == 20


@in_simulated_time
async def test_records_behind_deferred_read(network):
    """Of many reads at once, most wait for a later iteration of the event loop."""
    async with simulated(network) as sidecar:
        producers = [await sidecar.connect() for _ in range(50)]
        for producer in producers:
            producer.transport.write(METADATA + ACKS_ZERO)

        def dismiss_all():
            assert sidecar.produced() < 50
            for client in sidecar.app.driver.clients:
                client.close("shutdown")

        at(0, dismiss_all)
        await sleep_until(2)
        assert sidecar.produced() == 50
