"""A fake broker leaves nothing open, whose warning would fail another test, and can restart on its port."""

import asyncio
import gc
import socket
from pathlib import Path

import pytest

from tests.support.address import Address
from tests.support.fake_broker import FakeCluster

EPHEMERAL_PORTS = Path("/proc/sys/net/ipv4/ip_local_port_range")


@pytest.mark.parametrize("turns", range(5))
async def test_connection_accepted_during_the_stop_is_closed(turns: int) -> None:
    async with FakeCluster(1) as cluster:
        client = socket.create_connection(cluster.brokers[1].address)
        # With each turn of the loop, the connection comes one step further.
        for _ in range(turns):
            await asyncio.sleep(0)
    client.close()
    await asyncio.sleep(0)
    gc.collect()


@pytest.fixture
def ephemeral_ports():
    if not EPHEMERAL_PORTS.exists():
        pytest.skip("reads Linux's range of ephemeral ports")
    lowest, highest = map(int, EPHEMERAL_PORTS.read_text().split())
    return range(lowest, highest + 1)


async def test_port_is_not_ephemeral(ephemeral_ports):
    async with FakeCluster(2) as cluster:
        for broker in cluster.brokers.values():
            assert broker.address.port not in ephemeral_ports


async def test_failed_start_leaves_no_listener():
    cluster = FakeCluster(2)
    with socket.create_server(("127.0.0.1", 0)) as taken:
        cluster.brokers[2].address = Address(*taken.getsockname())
        with pytest.raises(OSError, match="in use"):
            await cluster.__aenter__()
    with pytest.raises(ConnectionRefusedError):
        socket.create_connection(cluster.brokers[1].address).close()
