"""At the limit of open files, further clients are refused, and everything else keeps working."""

import asyncio
import logging
import re
import resource
import sys
from contextlib import AsyncExitStack, suppress

import pytest

from tests.support.certificates import Authority
from tests.support.fake_broker import FakeCluster
from tests.support.raw_client import RawClientError, RawConnection
from tests.support.sidecar import SidecarProcess
from tests.support.sidecar_app import serving
from tests.support.waiting import PATIENCE_S
from tests.unit.sidecar.connections.process import get, upgraded

FILES = 256
CLIENTS = 132
REFUSED = f"refused: the limit of open files ({FILES}) is reached"

needs_prlimit = pytest.mark.skipif(sys.platform != "linux", reason="only Linux limits another process")


@pytest.fixture
async def cluster():
    async with FakeCluster(3) as found:
        yield found


async def limited(cluster, **options):
    sidecar = await asyncio.to_thread(SidecarProcess, str(cluster.brokers[1].address), **options)
    resource.prlimit(sidecar.pid, resource.RLIMIT_NOFILE, (FILES, FILES))
    return sidecar


async def served_client(address, stack):
    """Returns a client that has had a response; None if it was refused."""
    with suppress(RawClientError, ConnectionError):
        client = await stack.enter_async_context(await RawConnection.open(address))
        await client.api_versions()
        return client
    return None


@needs_prlimit
@pytest.mark.slow
@pytest.mark.ci
async def test_clients_leave_a_reserve(cluster):
    with await limited(cluster) as sidecar:
        async with AsyncExitStack() as stack, asyncio.timeout(PATIENCE_S):
            addresses = list(sidecar.nodes.values())
            attempts = (served_client(addresses[number % 3], stack) for number in range(CLIENTS))
            clients = [client for client in await asyncio.gather(*attempts) if client]
            # All are from one host, which would get fewer than 95 if a tenth were withheld.
            assert 95 <= len(clients) <= (FILES - 24) // 2
            assert await asyncio.to_thread(get, sidecar.admin, "/livez") == {"status": "live"}
            assert (await asyncio.to_thread(get, sidecar.admin, "/readyz"))["guarantee"] == "full"
            for client in clients:
                assert await client.api_versions()
            await asyncio.to_thread(sidecar.wait_for_line, re.escape(REFUSED))
            assert [line for line in sidecar.log if "Too many open files" in line] == []
            assert sum(REFUSED in line for line in sidecar.log) == 1

            await clients[0].close()
            while not await served_client(sidecar.bootstrap, stack):
                pass
            assert "tidegate ready" in await upgraded(sidecar, "tidegate ready|upgrade failed")


@needs_prlimit
@pytest.mark.slow
@pytest.mark.ci
async def test_handshakes_leave_a_reserve(cluster, tmp_path):
    security = {"protocol": "SSL", "ssl": {"cert_file": str(Authority(tmp_path).sign("own").both_file)}}
    with await limited(cluster, listener={"security": security}) as sidecar:
        async with AsyncExitStack() as stack:
            for _ in range(FILES):
                await stack.enter_async_context(await RawConnection.open(sidecar.bootstrap))
            await asyncio.to_thread(sidecar.wait_for_line, re.escape(REFUSED))
            assert await asyncio.to_thread(get, sidecar.admin, "/livez") == {"status": "live"}


@pytest.mark.parametrize(
    ("limits", "levels"),
    [
        ({}, [logging.INFO]),
        pytest.param({"connections": 10_000}, [logging.WARNING], marks=pytest.mark.logs("the limit of open files")),
        ({"connections": 100}, []),
    ],
)
async def test_low_limit_at_the_start(limits, levels, cluster, caplog):
    caplog.set_level(logging.INFO)
    before = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (1024, before[1]))
    try:
        async with serving(str(cluster.brokers[1].address), limits=limits):
            pass
    finally:
        resource.setrlimit(resource.RLIMIT_NOFILE, before)
    lines = [each for each in caplog.records if each.getMessage().startswith("the limit of open files (1024) allows")]
    assert [each.levelno for each in lines] == levels
