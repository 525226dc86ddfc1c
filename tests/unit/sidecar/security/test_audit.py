"""The audit log of a running sidecar: who logged in, what was written, and who was refused, without secrets."""

import asyncio
import contextlib
import json
import re
import struct
from pathlib import Path
from typing import Any, Final

import pytest

from tests.support.certificates import Authority
from tests.support.fake_broker import FakeCluster, FakeRequest, HangUp
from tests.support.fake_login import FakeSasl
from tests.support.sidecar import NO_BARRIER
from tests.support.sidecar_app import ServingSidecar, serving
from tests.support.state_client import StateClient
from tests.support.waiting import until
from tidegate.codec import encode_request
from tidegate.codec.api_keys import ApiKey
from tidegate.codec.error_codes import ErrorCode
from tidegate.codec.headers import RequestHeader, encode_request_header
from tidegate.config.sidecar import Ssl
from tidegate.config.tls import client_context
from tidegate.sidecar.net.clients.dispatcher import GATED_BYTES_MAX

PAGE: Final = Path(__file__).parents[4] / "docs/reference/audit-log.md"
ALICE: Final = b"\0alice\0hunter2-alice"
SECRET: Final = "hunter2"


def events(file: Path) -> list[dict[str, Any]]:
    """Returns the events of a file, whose fields must all be documented."""
    found = [json.loads(line) for line in file.read_text().splitlines()]
    cells = re.findall(r"^\| (`[^|]+) \|", PAGE.read_text(), re.MULTILINE)
    documented = set(re.findall(r"\w+", " ".join(cells)))
    assert {name for event in found for name in event} <= documented
    assert {event["event"] for event in found} <= documented
    return found


def audited(path: Path) -> dict[str, Any]:
    """Returns the sections for an audit log. The brokers write no next record, which a barrier would await."""
    return {"logging": {"audit_file": str(path)}, "consistency": NO_BARRIER}


def summary(file: Path, *names: str) -> list[tuple[Any, ...]]:
    return [tuple(event.get(name) for name in names) for event in events(file)]


def sasl(folder: Path) -> dict[str, Any]:
    """Returns the sidecar's own login."""
    password = folder / "password"
    password.write_text("hunter2-own")
    login = {"mechanism": "PLAIN", "username": "tidegate", "password_file": str(password)}
    return {"security": {"protocol": "SASL_PLAINTEXT", "sasl": login}}


def cluster_with_users() -> FakeCluster:
    cluster = FakeCluster(1, sasl=FakeSasl(passwords={"tidegate": "hunter2-own", "alice": "hunter2-alice"}))
    handlers = cluster.brokers[1].handlers
    handlers[ApiKey.CREATE_TOPICS] = lambda request: {"topics": (request.body or {"topics": []})["topics"]}
    handlers[ApiKey.ALTER_USER_SCRAM_CREDENTIALS] = lambda request: {"results": [{"user": "bob"}]}
    refused = {"name": "salaries", "error_code": ErrorCode.TOPIC_AUTHORIZATION_FAILED}
    handlers[ApiKey.METADATA] = lambda request: (
        cluster.metadata() | {"topics": [refused] if request.body and request.body["topics"] else []}
    )
    return cluster


async def log_in(client: StateClient, message: bytes) -> None:
    await client.ask(ApiKey.SASL_HANDSHAKE, 1, {"mechanism": "PLAIN"})
    await client.ask(ApiKey.SASL_AUTHENTICATE, 2, {"auth_bytes": message})


async def test_the_log_has_logins_writes_and_refused_reads(tmp_path: Path) -> None:
    path, moved = tmp_path / "audit.log", tmp_path / "audit.log.1"
    topic = {"name": "orders", "configs": [{"name": "x", "value": SECRET}]}
    credential = {"name": "bob", "mechanism": 2, "salt": b"hunter2", "salted_password": b"hunter2"}
    async with cluster_with_users() as cluster:
        at = serving(str(cluster.brokers[1].address), cluster=sasl(tmp_path), **audited(path))
        async with at as sidecar:
            async with await StateClient.open(sidecar.nodes[1]) as client:
                await log_in(client, b"\0alice\0hunter2-wrong")
            async with await StateClient.open(sidecar.nodes[1]) as client:
                await log_in(client, ALICE)
                await client.ask(ApiKey.CREATE_TOPICS, 7, {"topics": [topic]})
                await until(lambda: path.read_text().count("\n") == 3)
                path.rename(moved)
                for topics in ([{"name": "salaries"}], [{"name": "salaries"}], []):
                    # The second response takes the fast path.
                    await client.ask(ApiKey.METADATA, 12, {"topics": topics, "allow_auto_topic_creation": False})
                await client.ask(ApiKey.ALTER_USER_SCRAM_CREDENTIALS, 0, {"upsertions": [credential]})
    names = ("event", "principal", "api", "resource_type", "resource_name", "error")
    assert summary(moved, *names) == [
        ("login", "User:alice", None, None, None, "SASL_AUTHENTICATION_FAILED"),
        ("login", "User:alice", None, None, None, "NONE"),
        ("write", "User:alice", "CreateTopics", "TOPIC", "orders", "NONE"),
    ]
    refused = ("refused_read", "User:alice", "Metadata", "TOPIC", "salaries", "TOPIC_AUTHORIZATION_FAILED")
    assert summary(path, *names) == [
        refused,
        refused,
        ("write", "User:alice", "AlterUserScramCredentials", "USER", "bob", "NONE"),
    ]
    assert {event["client_id"] for event in events(path)} == {"me"}
    assert SECRET not in moved.read_text() + path.read_text()


def framed(key: int, version: int, body: dict[str, Any], padding: int = 0) -> bytes:
    header = RequestHeader(api_key=key, api_version=version, correlation_id=7, client_id="me")
    payload = encode_request_header(header) + encode_request(key, version, body) + bytes(padding)
    return struct.pack(">i", len(payload)) + payload


def hang_up(request: FakeRequest) -> None:
    raise HangUp


async def test_no_write_escapes_the_log(tmp_path: Path) -> None:
    path, topics = tmp_path / "audit.log", {"topics": [{"name": "orders"}]}
    async with cluster_with_users() as cluster:
        broker = cluster.brokers[1]
        broker.handlers[ApiKey.UNREGISTER_BROKER] = hang_up
        at = serving(str(broker.address), cluster=sasl(tmp_path), logging={"audit_file": str(path)})
        async with at as sidecar:
            reader, writer = await asyncio.open_connection(*sidecar.nodes[1])
            writer.write(
                framed(ApiKey.SASL_HANDSHAKE, 1, {"mechanism": "PLAIN"})
                + framed(ApiKey.SASL_AUTHENTICATE, 2, {"auth_bytes": ALICE})
                + framed(ApiKey.CREATE_TOPICS, 7, topics)
            )
            await until(lambda: bool(broker.asked_for(ApiKey.CREATE_TOPICS)))
            await until(lambda: "User:alice" in path.read_text())
            # A long request is recorded from its first bytes.
            broker.handlers[ApiKey.CREATE_TOPICS] = hang_up
            writer.write(framed(ApiKey.CREATE_TOPICS, 7, topics, padding=GATED_BYTES_MAX))
            with contextlib.suppress(ConnectionError):
                await reader.read()
            writer.close()
            async with await StateClient.open(sidecar.nodes[1]) as client:
                await log_in(client, ALICE)
                with pytest.raises(asyncio.IncompleteReadError):
                    await client.ask(ApiKey.UNREGISTER_BROKER, 0, {"broker_id": 5})
    assert summary(path, "event", "principal", "api", "resource_name", "error") == [
        ("write", None, "CreateTopics", "orders", None),
        ("login", "User:alice", None, None, "NONE"),
        ("write", "User:alice", "CreateTopics", "orders", None),
        ("login", "User:alice", None, None, "NONE"),
        ("write", "User:alice", "UnregisterBroker", "5", None),
    ]


@pytest.mark.parametrize(
    ("identity", "expected"),
    [
        ("client", [("login", "User:alice", "NONE"), ("write", "User:alice", "NONE")]),
        ("sidecar", [("login", None, "ILLEGAL_SASL_STATE"), ("write", None, "NONE")]),
    ],
)
async def test_logins_without_headers_and_refused_ones(
    tmp_path: Path, identity: str, expected: list[tuple[str, str | None, str]]
) -> None:
    path = tmp_path / "audit.log"
    async with cluster_with_users() as cluster:
        at = serving(
            str(cluster.brokers[1].address),
            listener={"identity": identity},
            cluster=sasl(tmp_path),
            **audited(path),
        )
        async with at as sidecar, await StateClient.open(sidecar.nodes[1]) as client:
            shook = await client.ask(ApiKey.SASL_HANDSHAKE, 0, {"mechanism": "PLAIN"})
            if shook.body["error_code"] == ErrorCode.NONE:
                client._writer.write(struct.pack(">i", len(ALICE)) + ALICE)
                assert await client._reader.readexactly(4) == bytes(4)
            await client.ask(ApiKey.CREATE_TOPICS, 7, {"topics": [{"name": "orders"}]})
    assert summary(path, "event", "principal", "error") == expected


async def test_refused_certificates_are_in_the_log(tmp_path: Path) -> None:
    path, authority = tmp_path / "audit.log", Authority(tmp_path)
    own, app, mallory = (authority.sign(name) for name in ("sidecar", "app", "mallory"))
    files = {"cert_file": str(own.both_file), "ca_file": str(authority.ca_file)}
    security = {"protocol": "SSL", "ssl": files, "client_auth": "required", "allowed_clients": ["app"]}

    async def ask(sidecar: ServingSidecar, cert_file: Path | None) -> None:
        context = client_context(Ssl(ca_file=authority.ca_file, cert_file=cert_file))
        async with await StateClient.open(sidecar.nodes[1], context) as client:
            await client.ask(ApiKey.CREATE_TOPICS, 7, {"topics": [{"name": "orders"}]})

    async with FakeCluster(1) as cluster:
        cluster.brokers[1].handlers[ApiKey.CREATE_TOPICS] = lambda request: {"topics": [{"name": "orders"}]}
        at = serving(str(cluster.brokers[1].address), listener={"security": security}, **audited(path))
        async with at as sidecar:
            await ask(sidecar, app.both_file)
            for stranger in (mallory.both_file, None):
                with pytest.raises((OSError, asyncio.IncompleteReadError)):
                    await ask(sidecar, stranger)
            await until(lambda: path.read_text().count("\n") == 3)
    assert summary(path, "event", "certificate", "reason") == [
        ("write", ["app"], None),
        ("refused_connection", ["mallory"], "its certificate (mallory) is not in allowed_clients"),
        ("refused_connection", None, "the client sent no certificate, which client_auth requires: configure one"),
    ]
