"""Who may act as a node: hostile clients of a controller, hostile controllers, and nodes with mutual TLS."""

import asyncio
import logging
import ssl
from collections.abc import AsyncIterator, Mapping
from contextlib import AsyncExitStack
from pathlib import Path
from typing import Any, Final

import psutil
import pytest

from tests.support.acl_requests import acl_filter, creation
from tests.support.certificates import Authority, Identity
from tests.support.kafka.ports import free_ports
from tests.support.state_client import StateClient
from tests.support.waiting import until
from tidegate.backend import app
from tidegate.backend.cluster import Backend
from tidegate.backend.metadata.access.client import Client
from tidegate.backend.metadata.image.records import BrokerEndpoint
from tidegate.backend.metadata.writes.write import WriteRequest
from tidegate.backend.net.controller.active_controller import Registration
from tidegate.backend.net.controller.envelope import ENVELOPE_VERSION, wrap
from tidegate.backend.net.controller.registration_wire import heartbeat_request, registration_request
from tidegate.backend.net.listener.node_tls import NodeTls
from tidegate.backend.net.quorum.connection_pool import ConnectionPool, NoResponse
from tidegate.backend.net.quorum.requests import request_body
from tidegate.backend.raft.messages import BeginQuorumEpochRequest, FetchRequest, Request, VoteRequest
from tidegate.backend.settings_from_config import node_tls_of, settings_of
from tidegate.codec.api_keys import ApiKey
from tidegate.codec.error_codes import ErrorCode
from tidegate.config.backend import BackendConfig, Quorum
from tidegate.config.load import parse_backend
from tidegate.config.sidecar import Ssl

pytestmark = pytest.mark.usefixtures("patient")

TIMEOUT_S: Final = 60
BROKER, CONTROLLER, STRANGER = "broker", "controller", "stranger"


@pytest.fixture(scope="module")
def authority(tmp_path_factory: pytest.TempPathFactory) -> Authority:
    return Authority(tmp_path_factory.mktemp("authority"))


@pytest.fixture(scope="module")
def identities(authority: Authority) -> dict[str, Identity]:
    """Certificates of one CA: two nodes, and a stranger."""
    return {name: authority.sign(name) for name in (BROKER, CONTROLLER, STRANGER)}


def ssl_files(authority: Authority, identity: Identity) -> Ssl:
    return Ssl(ca_file=authority.ca_file, cert_file=identity.cert_file, key_file=identity.key_file)


def node_tls(authority: Authority, identity: Identity) -> NodeTls:
    tls = node_tls_of(Quorum(ssl=ssl_files(authority, identity), allowed_subjects=(f"CN={BROKER}", f"CN={CONTROLLER}")))
    assert tls is not None
    return tls


class Processes:
    """The configuration of a controller and a broker; each is a `Backend`, like a process of its own."""

    def __init__(self, folder: Path, quorum: str = "") -> None:
        self.broker_port, self.controller_port = free_ports(2)
        self._text = f"""
cluster_id: c
data_dir: {folder}
nodes:
  - {{id: 1, roles: [broker], listen: "127.0.0.1:{self.broker_port}"}}
  - {{id: 2, roles: [controller], controller_listen: "127.0.0.1:{self.controller_port}"}}
{quorum}
"""

    def config(self, local: str) -> BackendConfig:
        return parse_backend(f"{self._text}local: {local}", "f", {})

    @property
    def controller(self) -> tuple[str, int]:
        return "127.0.0.1", self.controller_port


def tls_keys(authority: Authority, identity: Identity) -> str:
    files = f"{{ca_file: {authority.ca_file}, cert_file: {identity.cert_file}, key_file: {identity.key_file}}}"
    return f'quorum: {{ssl: {files}, allowed_subjects: "CN={BROKER};CN={CONTROLLER}"}}'


@pytest.fixture
async def controller(
    tmp_path: Path, authority: Authority, identities: Mapping[str, Identity]
) -> AsyncIterator[tuple[str, int]]:
    """The address of a controller with TLS, which serves a broker in another process."""
    processes = Processes(tmp_path, tls_keys(authority, identities[CONTROLLER]))
    async with Backend(settings_of(processes.config("[2]"))):
        yield processes.controller


def create_topic(name: str) -> dict[str, Any]:
    one = {"name": name, "num_partitions": 1, "replication_factor": 1, "assignments": [], "configs": []}
    return {"topics": [one], "timeout_ms": 10_000}


def hostile_requests() -> list[tuple[int, int, Mapping[str, Any]]]:
    """A write as an administrator, a broker at another address or shut down, and requests that end a leader's epoch."""
    write = WriteRequest(
        api_key=ApiKey.CREATE_TOPICS,
        api_version=7,
        body=create_topic("mine"),
        client=Client(principal="User:admin", can_request_tokens=True),
        broker_id=1,
    )
    elsewhere = BrokerEndpoint(name="PLAINTEXT", host="hostile.example", port=9092, security_protocol=0)
    registration = Registration(
        broker_id=1, incarnation_id=bytes(16), end_points=(elsewhere,), log_dir=bytes(16), features=()
    )
    quorum: list[Request] = [
        VoteRequest(replica_epoch=9, replica_id=3, last_offset_epoch=9, last_offset=99, pre_vote=False),
        BeginQuorumEpochRequest(leader_id=3, leader_epoch=99),
        FetchRequest(
            replica_id=3,
            current_leader_epoch=1,
            fetch_offset=0,
            last_fetched_epoch=0,
            max_wait_ms=0,
            max_bytes=1000,
            high_watermark=None,
        ),
    ]
    return [
        (ApiKey.ENVELOPE, ENVELOPE_VERSION, wrap(write, correlation_id=1)),
        (ApiKey.BROKER_REGISTRATION, 4, registration_request(registration, "c")),
        (ApiKey.BROKER_HEARTBEAT, 1, heartbeat_request(1, 1, 1, shutting_down=True)),
        *((sent.api_key, sent.api_version, sent.body) for sent in (request_body(one, "c", 2) for one in quorum)),
    ]


async def assert_refused(address: tuple[str, int], tls: ssl.SSLContext | None) -> None:
    """Every hostile request gets CLUSTER_AUTHORIZATION_FAILED, and the end of its connection."""
    for api_key, api_version, body in hostile_requests():
        async with await StateClient.open(address, tls) as client:
            assert (await client.ask(api_key, api_version, body)).errors() == {ErrorCode.CLUSTER_AUTHORIZATION_FAILED}
            await client.send(ApiKey.DESCRIBE_CLUSTER, 2, {"endpoint_type": 2})
            with pytest.raises((EOFError, ConnectionError)):
                await client.receive()


async def test_cluster_of_one_process_takes_no_client_for_a_node(tmp_path: Path) -> None:
    processes = Processes(tmp_path)
    async with Backend(settings_of(processes.config("[1, 2]"))) as backend:
        await assert_refused(processes.controller, None)
        assert not backend.controller.image.topics.by_name
        async with await StateClient.open(processes.controller) as client:
            assert (await client.ask(ApiKey.CREATE_TOPICS, 7, create_topic("t"))).errors() == {0}


async def test_controller_describes_itself_only_with_permission(tmp_path: Path) -> None:
    processes = Processes(tmp_path, "security: {authorizer: standard}")
    async with Backend(settings_of(processes.config("[1, 2]"))), await StateClient.open(processes.controller) as client:
        for api_key, body in (
            (ApiKey.DESCRIBE_CLUSTER, {"endpoint_type": 2}),
            (ApiKey.DESCRIBE_QUORUM, {"topics": []}),
        ):
            response = (await client.ask(api_key, 2, body)).body
            assert response["error_code"] == ErrorCode.CLUSTER_AUTHORIZATION_FAILED


@pytest.mark.parametrize("authorizer", ["none", "standard, allow_everyone_if_no_acl_found: true"])
async def test_controller_of_one_process_serves_nobody_who_bypasses_the_login(tmp_path, authorizer):
    processes = Processes(tmp_path, f"security: {{protocol: SASL_PLAINTEXT, authorizer: {authorizer}}}")
    async with (
        Backend(settings_of(processes.config("[1, 2]"))) as backend,
        await StateClient.open(processes.controller) as client,
    ):
        for api_key, version, body in (
            (ApiKey.CREATE_TOPICS, 7, create_topic("t")),
            (ApiKey.DELETE_TOPICS, 5, {"topic_names": ["t"], "timeout_ms": 1000}),
            (ApiKey.CREATE_ACLS, 3, {"creations": [creation("t", "User:eve")]}),
            (ApiKey.DESCRIBE_ACLS, 3, acl_filter()),
            (ApiKey.DESCRIBE_CLUSTER, 2, {"endpoint_type": 2}),
            (ApiKey.DESCRIBE_QUORUM, 2, {"topics": []}),
        ):
            response = await client.ask(api_key, version, body)
            assert response.errors() == {ErrorCode.CLUSTER_AUTHORIZATION_FAILED}
            assert "Connect to a broker instead" in str(response.body)
        assert not backend.controller.image.topics.by_name
        assert not backend.controller.image.acls.by_id
        assert (await client.ask(ApiKey.API_VERSIONS, 0)).errors() == {0}


async def test_certificate_of_the_ca_does_not_make_a_node(
    controller: tuple[str, int],
    authority: Authority,
    identities: Mapping[str, Identity],
    caplog: pytest.LogCaptureFixture,
) -> None:
    await assert_refused(controller, node_tls(authority, identities[STRANGER]).client)
    assert "ENVELOPE of User:CN=stranger, who is not a node; see quorum.allowed_subjects" in caplog.text


async def test_controller_refuses_clients_without_a_certificate(
    controller: tuple[str, int], authority: Authority
) -> None:
    with pytest.raises((OSError, EOFError)):
        async with await StateClient.open(controller, ssl.create_default_context(cafile=authority.ca_file)) as client:
            await client.ask(ApiKey.API_VERSIONS, 0)


async def test_nodes_connect_with_mutual_tls(
    tmp_path: Path, authority: Authority, identities: Mapping[str, Identity], caplog: pytest.LogCaptureFixture
) -> None:
    processes = Processes(tmp_path, tls_keys(authority, identities[CONTROLLER]))
    config = processes.config("[2]")
    async with AsyncExitStack() as stack:
        stack.enter_context(caplog.at_level(logging.INFO))
        controllers = await stack.enter_async_context(Backend(settings_of(config)))
        brokers = await stack.enter_async_context(Backend(settings_of(processes.config("[1]"))))
        before = controllers.network.tls
        await app.renew_tls(controllers, config)
        assert "new connections use the new certificates" in caplog.text
        assert controllers.network.tls is not before
        async with await StateClient.open(brokers.broker(1).address) as client:
            assert (await client.ask(ApiKey.CREATE_TOPICS, 7, create_topic("t"))).errors() == {0}
        assert "t" in controllers.controller.image.topics.by_name


def has_connection(port: int) -> bool:
    connections = (each for each in psutil.Process().net_connections() if each.raddr)
    return any(port in (each.laddr.port, each.raddr.port) for each in connections)


@pytest.mark.parametrize(
    ("server", "reason"),
    [
        (STRANGER, "its certificate `CN=stranger` is not in quorum.allowed_subjects"),
        ("other-ca", "its certificate is not trusted: unable to get local issuer certificate; see quorum.ssl"),
    ],
)
async def test_node_sends_nothing_to_a_hostile_controller(
    tmp_path: Path,
    authority: Authority,
    identities: Mapping[str, Identity],
    caplog: pytest.LogCaptureFixture,
    server: str,
    reason: str,
) -> None:
    received: list[bytes] = []

    async def accept(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        received.append(await reader.read())
        writer.close()

    identity = identities.get(server) or Authority(tmp_path).sign(CONTROLLER)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(identity.cert_file, identity.key_file)
    tls = node_tls(authority, identities[BROKER])
    async with await asyncio.start_server(accept, "127.0.0.1", 0, ssl=context) as hostile:
        host, port = hostile.sockets[0].getsockname()
        pool = ConnectionPool(host, port, "broker-1", lambda: tls)
        for _ in range(2):
            with pytest.raises(NoResponse):
                await pool.send(ApiKey.API_VERSIONS, 0, {}, TIMEOUT_S)
        # TLS takes a round trip to close. The warning about a socket that outlives this loop would fail a later test.
        await until(lambda: not has_connection(port))
    assert b"".join(received) == b""
    assert caplog.text.count(reason) == 1
