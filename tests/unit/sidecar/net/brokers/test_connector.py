"""Connecting to host names."""

import asyncio
import gc
import socket
import time
from typing import Any

import pytest
import uvloop

from tests.support.fake_broker import FakeCluster
from tests.support.systems import needs_other_host
from tidegate.codec.api_keys import ApiKey
from tidegate.config.sidecar import ClusterSecurity
from tidegate.config.values import HostPort
from tidegate.sidecar.net.brokers.connector import Connector


@needs_other_host
async def test_all_addresses_of_a_host_are_tried(monkeypatch: pytest.MonkeyPatch) -> None:
    async def getaddrinfo(host: str, port: int, **_: Any) -> list[Any]:
        return [(socket.AF_INET, socket.SOCK_STREAM, 6, "", (ip, port)) for ip in ("127.0.0.2", "127.0.0.1")]

    loop = asyncio.get_running_loop()
    async with FakeCluster() as cluster:
        monkeypatch.setattr(loop, "getaddrinfo", getaddrinfo)
        (await Connector(ClusterSecurity()).connect(HostPort("kafka", cluster.brokers[1].address.port))).close()
        assert cluster.brokers[1].accepted == 1


def test_an_abandoned_lookup_reports_nothing() -> None:
    reports: list[dict[str, Any]] = []

    async def abandon() -> None:
        loop = asyncio.get_running_loop()
        loop.set_exception_handler(lambda _, context: reports.append(context))
        opening = asyncio.create_task(Connector(ClusterSecurity()).connect(HostPort("no-host.invalid", 9092)))
        await asyncio.sleep(0)
        opening.cancel()
        # The lookups end in the order in which they began.
        for _ in range(3):
            with pytest.raises(OSError, match=r"\w"):
                await loop.getaddrinfo("no-host.invalid", 9092)
        gc.collect()

    with asyncio.Runner(loop_factory=uvloop.new_event_loop) as runner:
        runner.run(abandon())
    assert not reports


async def test_the_fourth_connection_to_a_broker_waits_for_a_second():
    async with FakeCluster() as cluster:
        connector, server = Connector(ClusterSecurity()), HostPort(*cluster.brokers[1].address)
        started_s = time.monotonic()
        for connection in await asyncio.gather(*(connector.connect(server) for _ in range(4))):
            connection.close()
        assert time.monotonic() - started_s >= 1


async def test_a_throttle_counts_when_its_request_was_cancelled():
    def throttles(request):
        call.cancel()
        return cluster.description() | {"throttle_time_ms": 700}

    async with FakeCluster() as cluster:
        cluster.brokers[1].handlers[ApiKey.DESCRIBE_CLUSTER] = throttles
        connection = await Connector(ClusterSecurity()).connect(HostPort(*cluster.brokers[1].address))
        delays = []
        connection.report_delays(lambda *delay: delays.append(delay))
        call = asyncio.create_task(connection.call_newest(ApiKey.DESCRIBE_CLUSTER, {}))
        await asyncio.wait([call])
        await connection.api_versions()
        connection.close()
        assert delays == [(700, True)]
