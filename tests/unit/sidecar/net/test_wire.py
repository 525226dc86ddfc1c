"""What clients see on the wire: order, correlation ids, versions, and brokers that move."""

import asyncio
import socket
import struct
from collections.abc import AsyncIterator
from datetime import timedelta
from typing import Any

import pytest
from kio.schema.api_versions.v3 import ApiVersionsResponse
from kio.schema.metadata.v12 import MetadataResponse

from tests.support.address import Address
from tests.support.fake_broker import FakeBroker, FakeCluster, FakeRequest
from tests.support.kafka.ports import free_ports
from tests.support.raw_client import API_VERSIONS, RawClientError, RawConnection, decode_response
from tests.support.raw_client import encode_request as framed
from tests.support.sidecar import NO_BARRIER, PATIENT
from tests.support.sidecar_app import FAST, ServingSidecar, serving
from tests.support.waiting import until
from tests.unit.sidecar.net.traffic import ALL_TOPICS, held_read, mine, request
from tidegate.codec import decode_response as decode_body
from tidegate.codec.api_keys import ApiKey
from tidegate.codec.headers import response_body_offset
from tidegate.codec.registry import known_versions
from tidegate.config.sidecar import ClusterSecurity
from tidegate.config.sidecar import Listener as ListenerConfig
from tidegate.sidecar.core.cluster.ids import OWN, NodeId
from tidegate.sidecar.net.brokers.addresses.resolver import Resolver
from tidegate.sidecar.net.brokers.broker_connection import CLIENT_ID
from tidegate.sidecar.net.clients.listener import BindError, Listener
from tidegate.sidecar.net.clients.state_file import StateFile
from tidegate.sidecar.net.credentials.access import Access

pytestmark = pytest.mark.ci


@pytest.fixture
async def cluster() -> AsyncIterator[FakeCluster]:
    async with FakeCluster(2) as found:
        yield found


@pytest.fixture
async def sidecar(cluster: FakeCluster) -> AsyncIterator[ServingSidecar]:
    """Reads stay held for as long as a test needs. The brokers write no next record, which a barrier would await."""
    consistency = {**PATIENT, **NO_BARRIER}
    async with serving(str(cluster.brokers[1].address), consistency=consistency, cluster={"probe": FAST}) as found:
        yield found


@pytest.fixture
async def client(sidecar: ServingSidecar) -> AsyncIterator[RawConnection]:
    async with await RawConnection.open(sidecar.nodes[1]) as found:
        yield found


# Ports


@pytest.mark.row("2.4")
async def test_a_broker_with_a_new_address_keeps_its_port(sidecar: ServingSidecar, cluster: FakeCluster) -> None:
    moved = cluster.brokers[2]
    async with await RawConnection.open(sidecar.nodes[2]) as client:
        assert await client.api_versions()
        await moved.stop()
        moved.address = Address("127.0.0.1", 0)
        await moved.start()
        with pytest.raises(RawClientError, match="closed"):
            await client.receive_frame()
    known = sidecar.app.driver.core.cluster.members.addresses
    sidecar.app.discovery.refresh()
    await until(lambda: known[NodeId(2)].port == moved.address.port)
    before = len(mine(cluster, 2))
    async with await RawConnection.open(sidecar.nodes[2]) as client:
        response = await client.ask(ALL_TOPICS, MetadataResponse)
        assert {b.node_id: (b.host, b.port) for b in response.brokers} == sidecar.nodes
        assert await client.api_versions()
    assert len(mine(cluster, 2)) > before


@pytest.mark.row("2.4")
@pytest.mark.logs("is no longer listed by the cluster")
async def test_a_removed_broker_closes_clients_and_keeps_its_port(
    sidecar: ServingSidecar, cluster: FakeCluster
) -> None:
    left = cluster.brokers[2]
    async with await RawConnection.open(sidecar.nodes[2]) as client:
        assert await client.api_versions()
        del cluster.brokers[2]
        await left.stop()
        with pytest.raises(RawClientError, match="closed"):
            await client.receive_frame()
    sidecar.app.discovery.refresh()
    await until(lambda: NodeId(2) not in sidecar.app.driver.core.cluster.members.addresses)
    ports = sidecar.app.driver.listeners[0].ports
    assert ports.port(NodeId(2)) == sidecar.nodes[2].port
    ports.assign([NodeId(3)], present=())
    assert ports.port(NodeId(3)) != sidecar.nodes[2].port
    async with await RawConnection.open(sidecar.nodes[1]) as client:
        response = await client.ask(ALL_TOPICS, MetadataResponse)
        assert [b.node_id for b in response.brokers] == [1]


@pytest.mark.row("2.4")
async def test_a_moved_broker_closes_its_clients(sidecar: ServingSidecar, cluster: FakeCluster) -> None:
    old = cluster.brokers[2]
    async with await RawConnection.open(sidecar.nodes[2]) as client:
        assert await client.api_versions()
        cluster.brokers[2] = FakeBroker(cluster, 2)
        await cluster.brokers[2].start()
        try:
            sidecar.app.discovery.refresh()
            with pytest.raises(RawClientError, match="closed"):
                await client.receive_frame()
            assert sidecar.app.driver.counters.closed["client", "broker_left"] == 1
        finally:
            await old.stop()


@pytest.mark.row("2.4")
async def test_a_host_name_is_resolved_again_after_a_loss(
    sidecar: ServingSidecar, cluster: FakeCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    old = cluster.brokers[2]
    told = old.address

    async def resolve(host: str, port: int) -> list[tuple[str, int]]:
        return [old.address if port == told.port else (host, port)]

    monkeypatch.setattr(Resolver, "resolve", staticmethod(resolve))
    # The cluster still names the old address, as with a DNS name that now leads to another machine.
    response = cluster.description()
    for broker in cluster.brokers.values():
        broker.handlers[ApiKey.DESCRIBE_CLUSTER] = lambda request: response
    await old.stop()
    old.address = Address("127.0.0.1", 0)
    await old.start()
    accepted, known = old.accepted, sidecar.app.driver.core.cluster
    await until(lambda: old.accepted > accepted and known.view.brokers[NodeId(2)].up)
    async with await RawConnection.open(sidecar.nodes[2]) as client:
        assert await client.api_versions()
    assert mine(cluster, 2)


@pytest.mark.row("2.5")
async def test_a_listener_binds_to_an_ipv6_address_without_brackets(sidecar: ServingSidecar) -> None:
    (port,) = free_ports(1)
    config = ListenerConfig(name="six", bind=f"[::1]:{port}", node_ports=f"{port + 1}-{port + 2}")
    access = Access(ClusterSecurity())
    listener = Listener(sidecar.app.driver, config, StateFile(None), access, None)
    try:
        socket.create_server(("::1", 0), family=socket.AF_INET6).close()
    except OSError:
        with pytest.raises(BindError, match=rf"^cannot listen on \[::1\]:{port}"):
            listener.open()
        return
    listener.open()
    try:
        async with await RawConnection.open(Address("::1", port)) as client:
            assert await client.api_versions()
            assert sidecar.app.driver.clients[-1].peer.startswith("[::1]:")
    finally:
        listener.close()


# Order and ids


@pytest.mark.row("3.1")
async def test_responses_from_all_sources_leave_in_request_order(
    sidecar: ServingSidecar, cluster: FakeCluster, client: RawConnection
) -> None:
    offset = await held_read(sidecar, cluster, client)
    await client.send(API_VERSIONS)
    await client.send_bytes(request(ApiKey.API_VERSIONS, 99, correlation_id=50))
    await client.send(ALL_TOPICS)
    await until(lambda: any(c.waiting_bytes for c in sidecar.app.driver.core.connections.values()))
    cluster.brokers[2].position = offset
    assert await client.receive(MetadataResponse)
    assert await client.receive(ApiVersionsResponse)
    assert struct.unpack_from(">i", await client.receive_frame())[0] == 50
    cluster.brokers[1].position = offset
    assert await client.receive(MetadataResponse)


@pytest.mark.row("3.2")
async def test_a_correlation_id_may_come_again_and_again(
    sidecar: ServingSidecar, cluster: FakeCluster, client: RawConnection
) -> None:
    await client.send_bytes(b"".join(framed(each, 7) for each in (API_VERSIONS, ALL_TOPICS, ALL_TOPICS, API_VERSIONS)))
    kinds = (ApiVersionsResponse, MetadataResponse, MetadataResponse, ApiVersionsResponse)
    for kind in kinds:
        assert decode_response(await client.receive_frame(), kind, 7)
    offset = cluster.commit(seen_by=(2,))
    (session,) = sidecar.app.driver.core.sessions
    await until(lambda: not session.bound.brokers)
    session.bound.visible = offset
    await client.send_bytes(framed(ALL_TOPICS, 7) * 3)
    for _ in range(3):
        assert decode_response(await client.receive_frame(), MetadataResponse, 7)
    assert len([request for request in mine(cluster, 2) if request.api_key == ApiKey.METADATA]) == 3, (
        "the other broker answered"
    )


@pytest.mark.row("3.3")
@pytest.mark.parametrize("version", [0, 2, 3, 8, 9, 13])
async def test_produce_without_acknowledgement_is_not_waited_for(
    cluster: FakeCluster, client: RawConnection, version: int
) -> None:
    async def response(ask: FakeRequest) -> dict[str, Any] | None:
        return {"responses": []} if ask.body and ask.body["acks"] else None

    cluster.brokers[1].handlers[ApiKey.PRODUCE] = response
    name = {"transactional_id": "t"} if version >= 3 else {}
    silent, loud = (request(ApiKey.PRODUCE, version, {"acks": n, **name}, correlation_id=60 + n) for n in (0, 1))
    await client.send_bytes(silent + framed(API_VERSIONS, 11) + silent * 2 + loud + silent + framed(API_VERSIONS, 12))
    found = [struct.unpack_from(">i", await client.receive_frame())[0] for _ in range(3)]
    assert found == [11, 61, 12]
    assert len([ask for ask in mine(cluster) if ask.api_key == ApiKey.PRODUCE]) == 5


@pytest.mark.row("3.4")
async def test_requests_may_precede_the_upstream_connection(sidecar: ServingSidecar, cluster: FakeCluster) -> None:
    driver, go = sidecar.app.driver, asyncio.Event()
    endpoint = driver.endpoint

    async def later(node_id: NodeId) -> Any:
        await go.wait()
        return await endpoint(node_id)

    driver.endpoint = later  # type: ignore[method-assign]  # a stand-in
    async with await RawConnection.open(sidecar.nodes[1]) as client:
        await client.send_bytes(framed(API_VERSIONS, 1) + framed(API_VERSIONS, 2))
        await until(lambda: bool(driver.clients) and driver.clients[0].connection.in_flight == 2)
        await client.send_bytes(framed(API_VERSIONS, 3))
        await until(lambda: bool(driver.clients) and driver.clients[0].connection.in_flight == 3)
        go.set()
        assert [struct.unpack_from(">i", await client.receive_frame())[0] for _ in range(3)] == [1, 2, 3]


@pytest.mark.row("3.5")
async def test_requests_of_a_closed_client_reach_the_broker(sidecar: ServingSidecar, cluster: FakeCluster) -> None:
    cluster.brokers[1].handlers[ApiKey.PRODUCE] = lambda ask: None
    driver, go = sidecar.app.driver, asyncio.Event()
    endpoint = driver.endpoint

    async def later(node_id: NodeId) -> Any:
        await go.wait()
        return await endpoint(node_id)

    driver.endpoint = later  # type: ignore[method-assign]  # a stand-in
    async with await RawConnection.open(sidecar.nodes[1]) as client:
        await client.send_bytes(request(ApiKey.PRODUCE, 9, {"acks": 0}) * 3)
        await until(lambda: driver.counters.relayed_requests[ApiKey.PRODUCE, "silent"].value == 3)
    await until(lambda: driver.counters.client_connections == 0)
    go.set()
    await until(lambda: len(mine(cluster)) == 3)


@pytest.mark.row("3.7")
async def test_a_write_never_overtakes_a_held_read(
    sidecar: ServingSidecar, cluster: FakeCluster, client: RawConnection
) -> None:
    offset = await held_read(sidecar, cluster, client)
    broker = cluster.brokers[1]
    broker.handlers[ApiKey.CREATE_TOPICS] = lambda ask: {"topics": []}
    before = len(mine(cluster))
    await client.send(API_VERSIONS)
    await client.send_bytes(request(ApiKey.CREATE_TOPICS, 7, {"topics": []}, correlation_id=70))
    await until(lambda: len(mine(cluster)) > before)
    assert [ask.api_key for ask in mine(cluster)[before:]] == [ApiKey.API_VERSIONS]
    broker.position = offset
    assert await client.receive(MetadataResponse)
    assert await client.receive(ApiVersionsResponse)
    assert struct.unpack_from(">i", await client.receive_frame())[0] == 70
    came = [ask.api_key for ask in mine(cluster)[before:]]
    assert came == [ApiKey.API_VERSIONS, ApiKey.METADATA, ApiKey.CREATE_TOPICS]


@pytest.mark.row("3.9")
async def test_a_throttled_routed_response_closes_the_channel(
    sidecar: ServingSidecar, cluster: FakeCluster, client: RawConnection
) -> None:
    throttle_ms = 60_000
    cluster.brokers[2].handlers[ApiKey.METADATA] = lambda request: (
        cluster.metadata() | {"throttle_time_ms": throttle_ms}
    )
    offset = await held_read(sidecar, cluster, client)
    cluster.brokers[2].position = offset
    response = await client.receive(MetadataResponse)
    assert response.throttle_time == timedelta(milliseconds=throttle_ms)
    assert (NodeId(2), OWN) not in sidecar.app.driver.core.gate.channels.established


# Versions


@pytest.mark.row("4.3")
async def test_two_downgrades_in_a_row(cluster: FakeCluster, client: RawConnection) -> None:
    broker = cluster.brokers[1]
    plain = broker.handlers[ApiKey.API_VERSIONS]

    async def response(ask: FakeRequest) -> Any:
        if ask.api_version <= 3:
            return plain(ask)
        refusal = struct.pack(">ihihhh", 7, 35, 1, ApiKey.API_VERSIONS, 0, 3)
        await ask.send(struct.pack(">i", len(refusal)) + refusal)
        return None

    broker.handlers[ApiKey.API_VERSIONS] = response
    newest = list(known_versions(ApiKey.API_VERSIONS) or ())[-1]
    software = {"client_software_name": "new", "client_software_version": "9"}
    for version, body, told in ((99, None, newest), (newest, software, 3)):
        await client.send_bytes(request(ApiKey.API_VERSIONS, version, body))
        said = struct.unpack_from(">ihihhh", await client.receive_frame())
        assert said == (7, 35, 1, ApiKey.API_VERSIONS, 0, told)
    assert await client.api_versions()


@pytest.mark.row("4.4")
async def test_the_clients_api_versions_request_is_forwarded_unchanged(
    cluster: FakeCluster, client: RawConnection
) -> None:
    await client.api_versions()
    (request,) = mine(cluster)
    assert request.payload == framed(API_VERSIONS, 1)[4:]
    assert request.body is not None
    assert request.body["client_software_name"] == "raw-client"


@pytest.mark.row("4.5")
@pytest.mark.parametrize(("key", "version"), [(999, 3), (ApiKey.HEARTBEAT, 99)])
async def test_unknown_apis_are_forwarded_unchanged(
    cluster: FakeCluster, client: RawConnection, key: int, version: int
) -> None:
    said = b"\0\0\0\7" + bytes(range(200))

    async def response(request: FakeRequest) -> None:
        await request.send(struct.pack(">i", len(said)) + said)

    cluster.brokers[1].handlers[key] = response
    head = struct.pack(">hhih", key, version, 7, 10) + b"raw-client" + b"\0" + bytes(range(100))
    await client.send_bytes(struct.pack(">i", len(head)) + head)
    assert await client.receive_frame() == said
    assert mine(cluster)[-1].payload == head


@pytest.mark.row("4.6")
async def test_probes_use_supported_versions_and_create_no_topics(cluster: FakeCluster) -> None:
    for node_id, newest in ((1, 9), (2, 12)):
        cluster.brokers[node_id].versions |= {int(ApiKey.METADATA): (4, newest), int(ApiKey.DESCRIBE_QUORUM): (0, 1)}
    bootstrap = ",".join(str(broker.address) for broker in cluster.brokers.values())
    async with (
        serving(bootstrap, cluster={"probe": FAST}) as sidecar,
        await RawConnection.open(sidecar.nodes[1]) as client,
    ):
        await client.ask(ALL_TOPICS, MetadataResponse)
        await until(lambda: sidecar.app.driver.core.cluster.view.head is not None)
    for broker in cluster.brokers.values():
        own = [request for request in broker.asked if request.client_id == "tidegate"]
        assert own
        for asked in own:
            low, high = broker.versions[asked.api_key]
            assert low <= asked.api_version <= high, asked
            if asked.api_key == ApiKey.METADATA:
                assert asked.body is not None
                assert (asked.body["topics"], asked.body["allow_auto_topic_creation"]) == ([], False)


@pytest.mark.row("4.7")
async def test_unknown_tagged_fields_survive_both_directions(cluster: FakeCluster, client: RawConnection) -> None:
    cluster.brokers[1].handlers[ApiKey.METADATA] = lambda ask: cluster.metadata() | {"unknown_tags": {77: b"from afar"}}
    body = {"topics": None, "allow_auto_topic_creation": False, "unknown_tags": {88: b"to afar"}}
    sent = request(ApiKey.METADATA, 12, body, unknown_tags={99: b"in the header"})
    await client.send_bytes(sent)
    assert (await client.receive_frame()).endswith(b"\x01\x4d\x09from afar")
    assert mine(cluster)[-1].payload == sent[4:]


async def test_only_metadata_errors_may_lack_brokers(
    sidecar: ServingSidecar, cluster: FakeCluster, client: RawConnection
) -> None:
    """Kafka 4 has REBOOTSTRAP_REQUIRED as a top-level error; a fenced broker returns no brokers and no error."""
    nobody: dict[str, Any] = {"brokers": [], "topics": []}
    responses = [nobody | {"error_code": 129}, nobody]

    def response(ask: FakeRequest) -> dict[str, Any]:
        return responses.pop(0) if ask.client_id != CLIENT_ID and responses else cluster.metadata()

    for broker in cluster.brokers.values():
        broker.handlers[ApiKey.METADATA] = response
    found = []
    for _ in range(2):
        await client.send_bytes(request(ApiKey.METADATA, 13, {"topics": None}))
        payload = await client.receive_frame()
        body = decode_body(ApiKey.METADATA, 13, payload, response_body_offset(payload, ApiKey.METADATA, 13))
        found.append((body["error_code"], bool(body["brokers"])))
    assert found == [(129, False), (0, True)]
