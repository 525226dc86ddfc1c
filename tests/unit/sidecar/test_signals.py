"""What signals do to the process of a sidecar that has clients."""

import asyncio
import os
import signal

import pytest

from tests.support.fake_broker import FakeCluster
from tests.support.raw_client import RawConnection
from tests.support.sidecar import SidecarProcess
from tests.support.sidecar_app import running, settings
from tests.support.waiting import PATIENCE_S
from tidegate.sidecar.net.clients import drain


@pytest.mark.slow
@pytest.mark.row("6.1")
async def test_an_application_may_connect_again_after_sigterm():
    async with FakeCluster(1) as cluster:
        with await asyncio.to_thread(SidecarProcess, str(cluster.brokers[1].address)) as sidecar:
            async with await RawConnection.open(sidecar.bootstrap) as consumer:
                await consumer.api_versions()
                sidecar.terminate()
                await asyncio.to_thread(sidecar.wait_for_line, "draining")
            await asyncio.sleep(0.5)
            async with await RawConnection.open(sidecar.bootstrap) as producer:
                assert await producer.api_versions()
            os.kill(sidecar.pid, signal.SIGINT)
            assert await asyncio.to_thread(sidecar.wait) == 0


@pytest.mark.parametrize(
    ("stay_s", "drain_timeout_ms", "stay", "is_connected"),
    [
        (0.05, 3_600_000, True, True),
        (3600, 50, True, True),
        (3600, 3_600_000, False, True),
        (3600, 3_600_000, True, False),
    ],
    ids=["nobody returns", "drain timeout", "ctrl-c", "no client"],
)
async def test_the_stay_ends(monkeypatch, stay_s, drain_timeout_ms, stay, is_connected):
    monkeypatch.setattr(drain, "STAY_S", stay_s)
    async with FakeCluster(1) as cluster:
        config = settings(cluster.brokers[1].address, limits={"drain_timeout_ms": drain_timeout_ms})
        async with running(config) as sidecar:
            await sidecar.ready()
            if is_connected:
                async with await RawConnection.open(sidecar.bootstrap) as client:
                    await client.api_versions()
                    sidecar.app.stop(stay=stay)
            else:
                sidecar.app.stop(stay=stay)
            assert await asyncio.wait_for(sidecar.task, PATIENCE_S) is None
