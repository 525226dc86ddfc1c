"""Connecting to host names."""

import asyncio
import errno
import socket
import ssl
import time
from typing import Any

import pytest

from tests.support.fake_broker import FakeCluster
from tests.support.fake_login import FakeSasl
from tests.support.remedies import CHECK_ADDRESS, CHECK_MAPPING, CORRECT_LISTENERS, map_address
from tests.support.simulated_time import elapsed_s, in_simulated_time
from tests.support.systems import needs_other_host
from tests.unit.sidecar.net.brokers.network import SILENCE, amend, failure, plain_login, wait
from tidegate.codec.api_keys import ApiKey
from tidegate.config.sidecar import ClusterSecurity
from tidegate.config.values import AddressMapping, HostPort
from tidegate.sidecar.net.brokers.connector import Connector, Priority
from tidegate.sidecar.net.credentials.access import ClientTls

PATIENCE_MS = 60_000
"""The timeout on real sockets, which no pause of the machine reaches."""


@needs_other_host
async def test_all_addresses_of_a_host_are_tried(monkeypatch: pytest.MonkeyPatch) -> None:
    def getaddrinfo(host: str, port: int, **_: Any) -> list[Any]:
        return [(socket.AF_INET, socket.SOCK_STREAM, 6, "", (ip, port)) for ip in ("127.0.0.2", "127.0.0.1")]

    async with FakeCluster() as cluster:
        monkeypatch.setattr(socket, "getaddrinfo", getaddrinfo)
        (
            await Connector(ClusterSecurity(), PATIENCE_MS).connect(HostPort("kafka", cluster.brokers[1].address.port))
        ).close()
        assert cluster.brokers[1].accepted == 1


async def test_the_fourth_connection_to_a_broker_waits_for_a_second():
    async with FakeCluster() as cluster:
        connector, server = Connector(ClusterSecurity(), PATIENCE_MS), HostPort(*cluster.brokers[1].address)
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
        connection = await Connector(ClusterSecurity(), PATIENCE_MS).connect(HostPort(*cluster.brokers[1].address))
        delays = []
        connection.report_delays(lambda *delay: delays.append(delay))
        call = asyncio.create_task(connection.call_newest(ApiKey.DESCRIBE_CLUSTER, {}))
        await asyncio.wait([call])
        await connection.api_versions()
        connection.close()
        assert delays == [(700, True)]


# In simulated time

BROKER = HostPort("127.0.0.1", 9001)
UNKNOWN = "the host name does not resolve: Name not known"


@in_simulated_time
async def test_three_connections_to_a_broker_begin_in_any_second_and_a_probe_goes_first(network):
    await network.cluster(2)
    connector = Connector(ClusterSecurity())

    async def opened_s(priority, server=BROKER):
        await connector.open(server, [server], priority)
        return round(elapsed_s(), 6)

    for _ in range(3):
        await opened_s(Priority.NORMAL)
        await wait(0.25)
    waiting = [opened_s(priority) for priority in (Priority.NORMAL, Priority.PROBE, Priority.CLIENT)]
    other = opened_s(Priority.NORMAL, HostPort("127.0.0.1", 9002))
    assert await asyncio.gather(*waiting, other) == [1.32, 1.05, 0.75, 0.75]


@in_simulated_time
async def test_names_of_one_address_share_the_limit_unless_tls_may_choose_the_broker(network):
    tls = ClientTls(context=ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT), server_hostname="kafka")
    for has_tls, times in ((False, [0, 0, 0, 1.07]), (True, [1.07] * 4)):
        connector = Connector(ClusterSecurity())
        if has_tls:
            connector.access.tls = lambda host: tls
        network.dialled.clear()
        for name in "abcd":
            await failure(connector.open(HostPort(name, 9001), [BROKER]))
        assert network.times == times


@in_simulated_time
async def test_the_next_address_is_tried_after_a_quarter_second_and_each_for_ten(network):
    network.names["kafka"] = ["10.0.0.1", "10.0.0.2"]
    network.faults = dict.fromkeys([("10.0.0.1", 9092), ("10.0.0.2", 9092)], SILENCE)
    found = await failure(Connector(ClusterSecurity()).connect(HostPort("kafka", 9092)))
    assert (found, network.times, elapsed_s()) == (
        ("timeout", f"no response within 10000 ms; {map_address('kafka:9092')}"),
        [0, 0.25],
        10.25,
    )


@in_simulated_time
async def test_a_refusal_says_more_than_an_address_that_cannot_be_used(network):
    network.names["kafka"] = ["10.0.0.1", "10.0.0.2"]
    network.faults = {("10.0.0.1", 9092): OSError(errno.EADDRNOTAVAIL, "")}
    _, text = await failure(Connector(ClusterSecurity()).connect(HostPort("kafka", 9092)))
    assert text.startswith("cannot connect: Connection refused")


@in_simulated_time
async def test_a_lookup_has_the_same_timeout(network):
    network.names["kafka"] = SILENCE
    found = await failure(Connector(ClusterSecurity(), 2500).resolve(HostPort("kafka", 9092)))
    assert (found, elapsed_s()) == (("timeout", f"DNS did not answer within 2500 ms; {map_address('kafka:9092')}"), 2.5)


@in_simulated_time
async def test_an_address_that_has_responded_gives_the_reason(network):
    amend((await network.cluster()).brokers[1], ApiKey.API_VERSIONS, error_code=42)
    network.names["kafka"] = ["10.0.0.1", "127.0.0.1", "10.0.0.2"]
    found = await failure(Connector(ClusterSecurity()).connect(HostPort("kafka", 9001)))
    assert found == ("versions", "ApiVersions v3 failed with INVALID_REQUEST")


@pytest.mark.parametrize(
    ("host", "expected"),
    [
        ("first", f"{UNKNOWN}; {CHECK_ADDRESS}"),
        ("mapped", f"mapped to tunnel:1: {UNKNOWN}; {CHECK_MAPPING}"),
        (
            "other",
            f"{UNKNOWN}; behind a tunnel or a published port, add --map-address other:9092=HOST:PORT "
            "(in YAML, cluster.address_map)",
        ),
        (
            "::1",
            "cannot connect: Connection refused; "
            + map_address("[::1]:9092").replace("[::1]:9092=HOST:PORT", "'[::1]:9092=HOST:PORT'"),
        ),
        ("any; text", f"{UNKNOWN}; {CORRECT_LISTENERS}"),
        ("127.0.0.1", f"cannot connect: Connection refused; {map_address('127.0.0.1:9092')}"),
    ],
)
@in_simulated_time
async def test_remedy_fits_the_address(network, host, expected):
    mapping = AddressMapping.parse("mapped:9092=tunnel:1")
    connector = Connector(ClusterSecurity(), bootstrap=[HostPort("first", 9092)], address_map=[mapping])
    assert (await failure(connector.connect(HostPort(host, 9092))))[1] == expected


@pytest.mark.parametrize(("size", "is_open"), [(16 << 20, True), ((16 << 20) + 1, False)])
@in_simulated_time
async def test_a_response_may_have_sixteen_mebibytes(network, size, is_open):
    broker = (await network.cluster(sasl=FakeSasl(passwords={"alice": "secret"}))).brokers[1]
    connection = await Connector(plain_login()).connect(BROKER)
    connection.data_received(size.to_bytes(4, "big"))
    assert (connection.is_open, len(broker.asked_for(ApiKey.SASL_AUTHENTICATE))) == (is_open, 1)
