"""A short outage of the password directory costs only seconds of protection, in simulated time."""

import asyncio
import contextlib
from functools import partial

import pytest

from tests.support.simulated_time import elapsed_s, in_simulated_time
from tests.unit.sidecar.net.brokers.network import wait
from tests.unit.sidecar.net.credentials.directory import OLD, Directory, is_healthy, logged_in, restart, seconds_until
from tests.unit.sidecar.net.simulated_sidecar import CREATE, METADATA, KafkaClient, simulated, with_logins
from tidegate.codec.api_keys import ApiKey

LATE, LAG_S = 3, 2
OUTAGE_S = 3


@contextlib.asynccontextmanager
async def beside_a_late_broker(network, lifetime_ms=0):
    """Yields a sidecar whose cluster writes a record every 500 ms. Each write adds a topic to the brokers' listings."""
    loop = asyncio.get_running_loop()
    async with simulated(network, broker_count=3, **with_logins(lifetime_ms=lifetime_ms)) as sidecar:
        cluster, offsets = sidecar.cluster, []

        def commit():
            offset = cluster.commit(seen_by=(1, 2))
            loop.call_later(LAG_S, setattr, sidecar.brokers[LATE], "position", offset)
            return offset

        def write_no_op():
            commit()
            loop.call_later(0.5, write_no_op)

        def create(request):
            offsets.append(commit())
            return {"topics": [{"name": "orders"}]}

        def list_topics(broker, request):
            topics = [{"name": f"topic-{offset}"} for offset in offsets if offset <= broker.position]
            return {**cluster.metadata(), "topics": topics}

        for broker in sidecar.brokers.values():
            broker.handlers |= {ApiKey.CREATE_TOPICS: create, ApiKey.METADATA: partial(list_topics, broker)}
        write_no_op()
        yield sidecar


async def connect_directly(sidecar, node_id):
    address = sidecar.brokers[node_id].address
    return (await asyncio.get_running_loop().create_connection(KafkaClient, address.host, address.port))[1]


async def is_stale(connect):
    """Lets bob write at broker 1, and returns whether he then reads older metadata at the late broker."""
    writer, reader = await connect(1), await connect(LATE)
    for client in (writer, reader):
        await client.log_in("bob")
    assert await writer.ask(CREATE)
    late, recent = await reader.ask(METADATA), await writer.ask(METADATA)
    writer.close()
    reader.close()
    return late["topics"] != recent["topics"]


def begin_outage(directory):
    directory.valid = set()
    asyncio.get_running_loop().call_later(OUTAGE_S, directory.valid.add, OLD)


@pytest.mark.parametrize("cause", ["sessions expire", "brokers restart"])
@in_simulated_time
async def test_reads_are_protected_again_seconds_after_an_outage(network, cause):
    async with beside_a_late_broker(network, 20_000 if cause == "sessions expire" else 0) as sidecar:
        directory = Directory(sidecar)
        await wait(15)
        begin_outage(directory)
        if cause == "brokers restart":
            await restart(sidecar)
        await wait(OUTAGE_S)
        assert len(directory.rejected_s) == 2
        assert not is_healthy(sidecar)
        await wait(directory.rejected_s[-1] + 5.5 - elapsed_s())
        assert await is_stale(partial(connect_directly, sidecar))
        assert not await is_stale(sidecar.connect)
        assert is_healthy(sidecar)


@pytest.mark.ci
@in_simulated_time
async def test_a_later_outage_costs_no_more_than_the_first(network):
    async with beside_a_late_broker(network) as sidecar:
        directory = Directory(sidecar)
        for _ in range(3):
            await wait(40)
            begin_outage(directory)
            await restart(sidecar)
            await seconds_until(lambda: logged_in(sidecar) == {1, 2, 3})
            assert 5 <= elapsed_s() - directory.rejected_s[-1] <= 6


@in_simulated_time
async def test_one_stray_rejection_costs_seconds_at_its_broker(network):
    async with beside_a_late_broker(network) as sidecar:
        directory = Directory(sidecar)
        await wait(5)
        directory.rejecting = {LATE}
        await restart(sidecar, LATE)
        await seconds_until(lambda: directory.rejected_s)
        directory.rejecting = set()
        assert await seconds_until(partial(is_healthy, sidecar)) <= 5.5


@pytest.mark.parametrize("rejecting", [{LATE}, {1, 2, 3}], ids=["one broker", "all brokers"])
@in_simulated_time
async def test_a_write_during_the_pause_does_not_blame_the_controllers(network, caplog, rejecting):
    async with beside_a_late_broker(network) as sidecar:
        directory = Directory(sidecar)
        await wait(5)
        directory.rejecting = rejecting
        await restart(sidecar, *rejecting)
        await wait(1)
        writer = await sidecar.connect(1)
        await writer.log_in("bob")
        assert await writer.ask(CREATE)
    (line,) = [each for each in caplog.messages if "did not wait for" in each]
    assert "could not confirm" in line
    assert "controllers" not in line
    assert "head" not in line
    assert "the sidecar cannot log in" in caplog.text
