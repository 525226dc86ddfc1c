"""A Metadata response that omits the broker of a client's held write, which makes librdkafka drop that connection."""

import asyncio

import pytest

from tests.support.simulated_time import elapsed_s, in_simulated_time
from tests.unit.sidecar.net.brokers.network import wait
from tests.unit.sidecar.net.messages import request
from tests.unit.sidecar.net.simulated_sidecar import METADATA, ORDERS, about, instant, simulated
from tidegate.codec.api_keys import ApiKey

CREATE_OF_READER = request(ApiKey.CREATE_TOPICS, 7, 3, {**ORDERS, "timeout_ms": 600_000}, about="reader")
CREATE_OF_ANOTHER = request(ApiKey.CREATE_TOPICS, 7, 3, {**ORDERS, "timeout_ms": 600_000}, about="another")


def omit(sidecar, node_id):
    listed = sidecar.cluster.metadata()
    listed["brokers"] = [each for each in listed["brokers"] if each["node_id"] != node_id]
    sidecar.brokers[1].handlers[ApiKey.METADATA] = lambda _: listed


async def held_write(sidecar, create=CREATE_OF_READER):
    """Returns the connections of a reader at broker 1, and of a writer whose write at broker 2 waits for broker 3."""

    def commit(_):
        sidecar.cluster.commit(seen_by=(1, 2))
        return ORDERS

    sidecar.brokers[2].handlers[ApiKey.CREATE_TOPICS] = commit
    reader = await sidecar.connect(1)
    # Repeated responses come from the cache, on the fast path.
    for _ in range(3):
        await reader.ask(METADATA)
    writer = await sidecar.connect(2)
    await writer.send(create)
    await wait(0.1)
    assert len(writer.responses) == 1
    return reader, writer


@pytest.mark.parametrize("is_cached", [False, True])
@in_simulated_time
async def test_write_leaves_first(network, is_cached):
    async with simulated(network, broker_count=3) as sidecar:
        if is_cached:
            omit(sidecar, 2)
        reader, writer = await held_write(sidecar)
        omit(sidecar, 2)
        since_s = elapsed_s()
        reading = asyncio.create_task(reader.ask(METADATA))
        await wait(0.009)
        assert len(writer.responses) == 2
        assert not reading.done()
        assert [each["node_id"] for each in (await reading)["brokers"]] == [1, 3]
        assert elapsed_s() - since_s == about(0.01, 0.002)
        assert writer.closed_s is None


@in_simulated_time
async def test_second_response_waits_too(network):
    async with simulated(network, broker_count=3) as sidecar:
        second = await sidecar.connect(1)
        await second.ask(METADATA)
        reader, _ = await held_write(sidecar)
        omit(sidecar, 2)
        since_s = elapsed_s()
        await reader.send(METADATA)
        await wait(0.002)
        await second.ask(METADATA)
        assert elapsed_s() - since_s >= 0.01

        since_s = elapsed_s()
        await second.ask(METADATA)
        assert elapsed_s() - since_s == about(0, 0.002)


@pytest.mark.parametrize(("after_s", "delay_s"), [(0, 0.01), (0.02, 0)])
@in_simulated_time
async def test_client_gets_time_to_read_a_response_that_has_just_left(network, after_s, delay_s):
    async with simulated(network, broker_count=3) as sidecar:
        reader, writer = await held_write(sidecar)
        omit(sidecar, 2)
        sidecar.cluster.commit()
        while len(writer.responses) < 2:
            await wait(0.001)
            sidecar.cluster.commit()
        await wait(after_s)
        since_s = elapsed_s()
        await reader.ask(METADATA)
        assert elapsed_s() - since_s == about(delay_s, 0.003)


@pytest.mark.parametrize(
    ("omitted", "create"), [(3, CREATE_OF_READER), (2, CREATE_OF_ANOTHER)], ids=["broker", "client"]
)
@in_simulated_time
async def test_others_are_not_affected(network, omitted, create):
    async with simulated(network, broker_count=3) as sidecar:
        reader, writer = await held_write(sidecar, create)
        omit(sidecar, omitted)
        since_s = elapsed_s()
        await reader.ask(METADATA)
        assert elapsed_s() - since_s == about(0, 0.002)
        await wait(0.1)
        assert len(writer.responses) == 1


@in_simulated_time
async def test_close_ends_delay(network):
    async with simulated(network, broker_count=3) as sidecar:
        reader, _ = await held_write(sidecar)
        omit(sidecar, 2)
        await reader.send(METADATA)
        connection = reader.accepted().connection
        reader.accepted().close("internal_error")
        await instant()
        assert not sidecar.app.driver.core.gate.purgatory.of_connection(connection)
