"""Misbehaving brokers close their own clients at most, every close is counted, and nothing leaks."""

import asyncio
import struct
from typing import Any, Final

import pytest

from tests.support.address import Address
from tests.support.fake_broker import FakeCluster, FakeRequest
from tests.support.raw_client import RawClientError, RawConnection
from tests.support.systems import needs_other_host
from tests.support.waiting import until
from tests.unit.sidecar.security.hostile import (
    ECHO,
    answer_echo,
    before,
    correlation_ids,
    echo,
    framed,
    metadata,
    request,
    software,
)
from tidegate.codec.api_keys import ApiKey
from tidegate.config.sidecar import Limits
from tidegate.sidecar.core.cluster.ids import NodeId
from tidegate.sidecar.net.brokers.addresses.own_addresses import is_own
from tidegate.sidecar.net.brokers.addresses.resolver import Resolver
from tidegate.sidecar.net.brokers.broker_connection import connect
from tidegate.sidecar.net.brokers.broker_unavailable import BrokerUnavailable
from tidegate.sidecar.net.brokers.probes.reachability import PortState
from tidegate.sidecar.net.clients.port import Port


@pytest.fixture
def ports_accept(monkeypatch):
    """The client comes before the broker's port refuses connections, however slow the machine is."""
    enter = Port.enter
    monkeypatch.setattr(Port, "enter", lambda port, _state: enter(port, PortState.ACCEPTS))


@pytest.mark.usefixtures("ports_accept")
@pytest.mark.row("6.5")
@pytest.mark.parametrize(
    ("node_id", "host", "port"), [(0, "x" * 300, 9092), (2**31 - 1, "127.0.0.1", 65_536)], ids=["host", "port"]
)
async def test_an_unreachable_broker_keeps_no_client_waiting(
    cluster: FakeCluster, node_id: int, host: str, port: int
) -> None:
    async with before(cluster) as sidecar:
        # If only Metadata listed the broker, the next discovery would remove it, and its port would refuse the client.
        cluster.listed = cluster.addresses() | {node_id: Address(host, port)}
        async with await RawConnection.open(sidecar.nodes[1]) as client:
            await client.send_bytes(metadata())
            assert await correlation_ids(client, 1) == [2]
            at = sidecar.app.driver.listeners[0].ports.advertised(NodeId(node_id))
            assert at is not None
            async with await RawConnection.open(Address(*at)) as lost:
                await lost.send_bytes(software())
                with pytest.raises(RawClientError, match="closed"):
                    await lost.receive_frame()
            failures = sidecar.app.driver.counters.probe_failures
            await until(lambda: any(node == node_id for node, _ in failures))
            await client.send_bytes(metadata())
            assert await correlation_ids(client, 1) == [2]


@pytest.mark.logs("is not used:")
@pytest.mark.logs("a port of this sidecar")
async def test_a_broker_advertised_at_the_sidecars_own_port_is_refused(
    cluster: FakeCluster, caplog: pytest.LogCaptureFixture
) -> None:
    response = cluster.metadata()
    async with before(cluster) as sidecar:
        own = Address("127.0.0.1", sidecar.nodes[1].port + 1)
        response["brokers"].append({"node_id": 2, "host": own.host, "port": own.port, "rack": ""})
        # Otherwise the next discovery would remove the broker, and its port would refuse the client.
        description = cluster.description()
        description["brokers"].append({"broker_id": 2, "host": own.host, "port": own.port, "rack": ""})
        cluster.brokers[1].handlers[ApiKey.DESCRIBE_CLUSTER] = lambda request: description
        cluster.brokers[1].handlers[ApiKey.METADATA] = lambda request: response
        async with await RawConnection.open(sidecar.nodes[1]) as client:
            await client.send_bytes(metadata())
            assert await correlation_ids(client, 1) == [2]
        counters = sidecar.app.driver.counters
        assert sidecar.app.driver.listeners[0].ports.advertised(NodeId(2)) == own
        async with await RawConnection.open(own) as lost:
            await lost.send_bytes(software())
            with pytest.raises(RawClientError, match="closed"):
                await lost.receive_frame()
        await until(lambda: counters.probe_failures[2, "connect"] > 2)
        assert counters.opened["client"] == 2
    remedy = f"it is advertised at {own}, a port of this sidecar; correct the broker's advertised.listeners"
    assert f"broker 2 is not used: {remedy}" in caplog.messages


@needs_other_host
async def test_a_host_that_is_not_allowed_gets_no_connection(
    cluster: FakeCluster, caplog: pytest.LogCaptureFixture
) -> None:
    reached = asyncio.Event()
    thief = await asyncio.start_server(lambda reader, writer: reached.set(), "127.0.0.2", 0)
    port = thief.sockets[0].getsockname()[1]
    cluster.listed = {1: cluster.brokers[1].address, 2: Address("127.0.0.2", port)}
    async with thief, before(cluster, allowed_hosts=["*.kafka.example"]) as sidecar:
        at = sidecar.app.driver.listeners[0].ports.advertised(NodeId(2))
        assert at is not None
        async with await RawConnection.open(Address(*at)) as lost:
            await lost.send_bytes(software())
            with pytest.raises(RawClientError, match="closed"):
                await lost.receive_frame()
        await until(lambda: sidecar.app.driver.counters.probe_failures[2, "connect"] > 2)
        assert not reached.is_set()
    remedy = "127.0.0.2 is not an allowed host; if it belongs to the cluster, add it to cluster.allowed_hosts"
    assert f"broker 2 is not used: {remedy}" in caplog.messages


def test_own_addresses_are_recognised_behind_a_wildcard() -> None:
    own = {("0.0.0.0", 9092), ("127.0.0.1", 9093)}
    assert is_own(own, "127.0.0.1", 9092)
    assert is_own(own, "127.0.0.1", 9093)
    assert not is_own(own, "192.0.2.1", 9092)
    assert not is_own(own, "127.0.0.2", 9093)
    assert not is_own(own, "::1", 9092), "another program can listen there"
    assert is_own(own, "0.0.0.0", 9093)
    assert is_own(own, "::ffff:127.0.0.1", 9093)


@pytest.mark.parametrize("host", ["x" * 300, "a..b", "", "nul\0byte"])
async def test_resolver_failures_are_os_errors(host: str) -> None:
    with pytest.raises(OSError, match=r"\w"):
        await Resolver(60_000).resolve(host, 9092)


async def test_a_bootstrap_host_that_is_no_name_is_explained() -> None:
    with pytest.raises(BrokerUnavailable, match=r"^the host name has a label that is empty") as found:
        await connect("a..b", 9092, credentials=None, timeout_ms=1000, frame_bytes_max=1000)
    assert found.value.cause == "resolve"


@pytest.mark.parametrize("size", [100, 200_000], ids=["small", "streaming"])
async def test_a_truncated_response_closes_its_client_only(cluster: FakeCluster, size: int) -> None:
    async def half(request: FakeRequest) -> None:
        await request.send(struct.pack(">ii", size, 7) + bytes(size // 2))
        cluster.brokers[1].hang_up(request.connection)

    async with before(cluster) as sidecar, await RawConnection.open(sidecar.nodes[1]) as other:
        cluster.brokers[1].handlers[ECHO] = half
        async with await RawConnection.open(sidecar.nodes[1]) as client:
            await client.send_bytes(echo(1))
            with pytest.raises(RawClientError, match="closed"):
                await client.receive_frame()
        cluster.brokers[1].handlers[ECHO] = answer_echo
        await other.send_bytes(echo(2))
        assert await other.receive_frame() == struct.pack(">ii", 7, 2)
        assert sidecar.app.driver.counters.closed["client", "broker_closed"] == 1


INVALID_RESPONSES: Final = {
    "negative": struct.pack(">i", -1),
    "zero": struct.pack(">i", 0),
    "no room for an id": struct.pack(">i", 3) + bytes(3),
    "above the limit": struct.pack(">i", Limits().frame_bytes + 1),
    "wrong id": struct.pack(">ii", 8, 8) + bytes(4),
}


@pytest.mark.row("5.7")
async def test_malformed_responses_close_their_client(cluster: FakeCluster) -> None:
    async with before(cluster) as sidecar:
        for count, response in enumerate(INVALID_RESPONSES.values(), 1):
            cluster.brokers[1].handlers[ECHO] = lambda request: request.send(response)  # noqa: B023 - over before the next
            async with await RawConnection.open(sidecar.nodes[1]) as client:
                await client.send_bytes(echo(1))
                with pytest.raises(RawClientError, match="closed"):
                    await client.receive_frame()
            await until(lambda: sidecar.app.driver.counters.closed["client", "broker_malformed"] == count)  # noqa: B023 - over before the next


GARBAGE: Final = {
    ApiKey.API_VERSIONS: software(),
    ApiKey.METADATA: metadata(),
    ApiKey.FIND_COORDINATOR: request(ApiKey.FIND_COORDINATOR, 4, {"coordinator_keys": ["k"]}),
    ApiKey.DESCRIBE_CLUSTER: request(ApiKey.DESCRIBE_CLUSTER, 2, {}),
    ApiKey.FETCH: request(ApiKey.FETCH, 17, {}),
    ApiKey.SHARE_FETCH: request(ApiKey.SHARE_FETCH, 1, {}),
}


@pytest.mark.row("5.7")
@pytest.mark.logs("malformed response from")
async def test_a_corrupt_response_closes_its_client_only(cluster: FakeCluster) -> None:
    handlers = cluster.brokers[1].handlers
    async with before(cluster) as sidecar, await RawConnection.open(sidecar.nodes[1]) as other:
        counted = sidecar.app.driver.counters.closed
        for count, (key, sent) in enumerate(GARBAGE.items(), 1):
            usual = handlers.get(key)

            async def response(request: FakeRequest) -> Any:
                if request.client_id == "tidegate":
                    return None if usual is None else usual(request)  # noqa: B023 - replaced in the same round
                await request.send(framed(request.payload[4:8] + b"\xff" * 9))
                return None

            handlers[key] = response
            async with await RawConnection.open(sidecar.nodes[1]) as client:
                await client.send_bytes(sent)
                with pytest.raises(RawClientError, match="closed"):
                    await client.receive_frame()
            assert counted["client", "broker_malformed"] == count
            if usual is None:
                del handlers[key]
            else:
                handlers[key] = usual
        await other.send_bytes(echo(2))
        assert await other.receive_frame() == struct.pack(">ii", 7, 2)
