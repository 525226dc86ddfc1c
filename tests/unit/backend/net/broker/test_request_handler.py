"""Authentication and authorization of clients on real sockets: SASL, TLS, certificates and ACLs."""

import asyncio
import base64
import hashlib
import logging
import ssl
import struct
from collections.abc import Mapping
from pathlib import Path
from types import SimpleNamespace
from typing import Any, Final

import pytest
import scramp
import uvloop

from tests.support.certificates import Authority
from tidegate.backend import app
from tidegate.backend.cluster import Backend
from tidegate.backend.cluster_settings import embedded
from tidegate.backend.metadata.access.authorizer import AuthorizerSettings
from tidegate.backend.metadata.image.image import Image
from tidegate.backend.metadata.image.tokens import TokenSettings
from tidegate.backend.net.broker import request_handler
from tidegate.backend.net.broker.publication import Publication
from tidegate.backend.net.listener.listener import ConnectionInfo
from tidegate.backend.net.listener.login_limits import LoginLimits
from tidegate.backend.net.listener.security import NO_SECURITY, Security
from tidegate.backend.settings_from_config import security_of
from tidegate.codec import decode_response, encode_request
from tidegate.codec.api_keys import ApiKey
from tidegate.codec.error_codes import ErrorCode
from tidegate.codec.frames import frame
from tidegate.codec.headers import RequestHeader, encode_request_header, response_body_offset
from tidegate.config.backend import BackendConfig, BackendSecurity
from tidegate.config.sidecar import Ssl
from tidegate.config.tls import client_context

pytestmark = pytest.mark.usefixtures("patient")

TIMEOUT_S: Final = 60
USERS: Final = {"ann": "ann-secret", "bob": "bob-secret"}
SASL: Final = Security(protocol="SASL_PLAINTEXT", passwords=USERS, session_lifetime_ms=0)
ALL_TOPICS: Final = {"topics": None, "allow_auto_topic_creation": False}


def one_broker(security: Security = NO_SECURITY) -> Backend:
    """A cluster without NoOpRecords, which would have to become effective before the test's own records."""
    return Backend(embedded(controllers=1, brokers=1, noop_interval_ms=0, security=security))


def encoded(api_key: ApiKey, version: int, body: Mapping[str, Any]) -> bytes:
    header = RequestHeader(api_key=api_key, api_version=version, correlation_id=1, client_id="t")
    return encode_request_header(header) + encode_request(api_key, version, body)


class Client:
    """One connection."""

    def __init__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self._reader, self._writer = reader, writer

    @classmethod
    async def connect(cls, cluster: Backend, tls: ssl.SSLContext | None = None) -> "Client":
        host, port = cluster.broker(1).address
        async with asyncio.timeout(TIMEOUT_S):
            return cls(*await asyncio.open_connection(host, port, ssl=tls))

    async def request(self, api_key: ApiKey, version: int, body: Mapping[str, Any]) -> dict[str, Any]:
        response = await self.send(encoded(api_key, version, body))
        return decode_response(api_key, version, response, response_body_offset(response, api_key, version))

    async def send(self, payload: bytes) -> bytes:
        self._writer.write(frame(payload))
        async with asyncio.timeout(TIMEOUT_S):
            (size,) = struct.unpack(">i", await self._reader.readexactly(4))
            return await self._reader.readexactly(size)

    async def authenticate(self, user: str, password: str, version: int = 2) -> dict[str, Any]:
        await self.request(ApiKey.SASL_HANDSHAKE, 1, {"mechanism": "PLAIN"})
        return await self.request(ApiKey.SASL_AUTHENTICATE, version, {"auth_bytes": f"\0{user}\0{password}".encode()})

    async def is_closed(self) -> bool:
        async with asyncio.timeout(TIMEOUT_S):
            try:
                return await self._reader.read() == b""
            except (ConnectionError, ssl.SSLError):
                return True

    async def close(self) -> None:
        self._writer.close()
        try:
            await self._writer.wait_closed()
        except (ConnectionError, ssl.SSLError):
            return


def names(response: Mapping[str, Any]) -> list[str]:
    return [topic["name"] for topic in response["topics"]]


def topic(name: str) -> dict[str, Any]:
    return {"topics": [{"name": name, "num_partitions": 1, "replication_factor": 1}]}


async def wait_effective(cluster: Backend) -> None:
    await cluster.broker(1).publication.wait_effective(cluster.head_offset)


async def test_only_authenticated_clients_are_served() -> None:
    async with one_broker(SASL) as cluster:
        client = await Client.connect(cluster)
        supported = await client.request(
            ApiKey.API_VERSIONS, 3, {"client_software_name": "t", "client_software_version": "1"}
        )
        assert {int(ApiKey.SASL_HANDSHAKE), int(ApiKey.METADATA)} <= {row["api_key"] for row in supported["api_keys"]}
        response = await client.authenticate("ann", "ann-secret")
        assert (response["error_code"], response["session_lifetime_ms"]) == (0, 0)
        assert [broker["node_id"] for broker in (await client.request(ApiKey.METADATA, 12, ALL_TOPICS))["brokers"]] == [
            1
        ]
        again = await client.request(ApiKey.SASL_HANDSHAKE, 1, {"mechanism": "PLAIN"})
        assert again == {"error_code": ErrorCode.ILLEGAL_SASL_STATE, "mechanisms": []}
        await client.close()
        unauthenticated = await Client.connect(cluster)
        with pytest.raises(asyncio.IncompleteReadError):
            await unauthenticated.request(ApiKey.METADATA, 12, ALL_TOPICS)
        await unauthenticated.close()


@pytest.mark.parametrize("version", [0, 1, 2])
async def test_wrong_password_closes_connection_after_delay(
    version: int, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    monkeypatch.setattr(request_handler, "FAILED_AUTHENTICATION_DELAY_S", 0.01)
    async with one_broker(SASL) as cluster:
        client = await Client.connect(cluster)
        with caplog.at_level(logging.WARNING, "tidegate.listener"):
            response = await client.authenticate("ann", "guess", version)
            assert await client.is_closed()
        assert response["error_code"] == ErrorCode.SASL_AUTHENTICATION_FAILED
        assert response["error_message"] == "Authentication failed: Invalid username or password"
        assert "closed: PLAIN authentication failed: invalid username or password" in caplog.text
        assert "guess" not in caplog.text
        await client.close()


@pytest.mark.parametrize("version", [0, 1])
async def test_failed_authentication_is_delayed(version: int, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(request_handler, "FAILED_AUTHENTICATION_DELAY_S", 3600)
    apis: Any = SimpleNamespace(check_version=lambda *_: None)
    client = ConnectionInfo(host="127.0.0.1", port=1)
    handler = request_handler.BrokerRequestHandler(apis, SASL, Publication(Image.empty("c")), LoginLimits(), client)
    await handler.handle(encoded(ApiKey.SASL_HANDSHAKE, version, {"mechanism": "PLAIN"}))
    token = b"\0ann\0guess"
    payload = encoded(ApiKey.SASL_AUTHENTICATE, 2, {"auth_bytes": token}) if version else token
    handling = asyncio.create_task(handler.handle(payload))
    # Without the delay, the task is done after its first step.
    await asyncio.sleep(0)
    assert not handling.done()
    handling.cancel()


async def test_request_size_is_limited_before_authentication(caplog: pytest.LogCaptureFixture) -> None:
    async with one_broker(SASL) as cluster:
        unauthenticated, client = await Client.connect(cluster), await Client.connect(cluster)
        large = bytes(request_handler.SASL_FRAME_BYTES_MAX + 1)
        with pytest.raises((asyncio.IncompleteReadError, ConnectionError)):
            await unauthenticated.send(large)
        assert f"the limit is {request_handler.SASL_FRAME_BYTES_MAX}" in caplog.text
        await client.authenticate("ann", "ann-secret")
        many = {"topics": [{"name": "x" * 200} for _ in range(3000)], "allow_auto_topic_creation": False}
        response = await client.request(ApiKey.METADATA, 9, many)
        assert [topic["error_code"] for topic in response["topics"]] == [3]
        await unauthenticated.close()
        await client.close()


async def test_certificate_of_unknown_ca_is_rejected(
    authority: Authority, tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    (tmp_path / "other").mkdir()
    eve = Authority(tmp_path / "other").sign("eve")
    files = Ssl(ca_file=authority.ca_file, cert_file=eve.cert_file, key_file=eve.key_file)
    security = secured(authority, "SSL", client_auth="required")
    async with one_broker(security) as cluster:
        client = await Client.connect(cluster, client_context(files))
        assert await client.is_closed()
        await client.close()
    assert "closed: the client's certificate is not trusted: unable to get local issuer" in caplog.text


async def test_handshake_v0_is_followed_by_raw_tokens() -> None:
    async with one_broker(SASL) as cluster:
        client = await Client.connect(cluster)
        await client.request(ApiKey.SASL_HANDSHAKE, 0, {"mechanism": "PLAIN"})
        assert await client.send(b"\0ann\0ann-secret") == b""
        assert names(await client.request(ApiKey.METADATA, 1, ALL_TOPICS)) == []
        await client.close()


async def test_raw_tokens_authenticate_the_principal() -> None:
    authorizer = AuthorizerSettings(super_users=frozenset({"User:ann"}))
    async with one_broker(Security(protocol="SASL_PLAINTEXT", passwords=USERS, authorizer=authorizer)) as cluster:
        codes = []
        for user in USERS:
            client = await Client.connect(cluster)
            await client.request(ApiKey.SASL_HANDSHAKE, 0, {"mechanism": "PLAIN"})
            await client.send(f"\0{user}\0{USERS[user]}".encode())
            response = await client.request(ApiKey.CREATE_TOPICS, 5, topic(f"of-{user}"))
            codes.append(response["topics"][0]["error_code"])
            await client.close()
        assert codes == [0, ErrorCode.TOPIC_AUTHORIZATION_FAILED]


async def test_sasl_requests_fail_without_sasl() -> None:
    async with one_broker() as cluster:
        client = await Client.connect(cluster)
        for version in (0, 1):
            response = await client.request(ApiKey.SASL_HANDSHAKE, version, {"mechanism": "PLAIN"})
            assert response == {"error_code": ErrorCode.ILLEGAL_SASL_STATE, "mechanisms": []}
        response = await client.request(ApiKey.SASL_AUTHENTICATE, 2, {"auth_bytes": b"x"})
        assert response["error_code"] == ErrorCode.ILLEGAL_SASL_STATE
        await client.close()


async def test_acls_apply_once_effective() -> None:
    authorizer = AuthorizerSettings(super_users=frozenset({"User:ann"}))
    security = Security(protocol="SASL_PLAINTEXT", passwords=USERS, authorizer=authorizer)
    async with one_broker(security) as cluster:
        ann, bob = await Client.connect(cluster), await Client.connect(cluster)
        await ann.authenticate("ann", "ann-secret")
        await bob.authenticate("bob", "bob-secret")
        await ann.request(ApiKey.CREATE_TOPICS, 5, topic("orders"))
        await wait_effective(cluster)
        assert names(await bob.request(ApiKey.METADATA, 12, ALL_TOPICS)) == []
        refused = await bob.request(ApiKey.CREATE_TOPICS, 5, topic("bills"))
        assert refused["topics"][0]["error_code"] == ErrorCode.TOPIC_AUTHORIZATION_FAILED
        cluster.broker(1).publish_delay_ms = 3_600_000
        acl = {"resource_type": 2, "resource_name": "orders", "resource_pattern_type": 3, "principal": "User:bob"}
        acl |= {"host": "127.0.0.1", "operation": 8, "permission_type": 3}
        await ann.request(ApiKey.CREATE_ACLS, 3, {"creations": [acl]})
        await cluster.broker(1).publication.wait_published(cluster.head_offset)
        assert names(await bob.request(ApiKey.METADATA, 12, ALL_TOPICS)) == []
        cluster.broker(1).publish_delay_ms = 0
        await wait_effective(cluster)
        assert names(await bob.request(ApiKey.METADATA, 12, ALL_TOPICS)) == ["orders"]
        await ann.close()
        await bob.close()


@pytest.fixture
def authority(tmp_path: Path) -> Authority:
    return Authority(tmp_path)


def secured(authority: Authority, protocol: Any, **more: Any) -> Security:
    broker = authority.sign("broker")
    files = Ssl(cert_file=broker.cert_file, key_file=broker.key_file, ca_file=authority.ca_file)
    return security_of(BackendSecurity.model_construct(protocol=protocol, ssl=files, **more))


async def test_certificate_subject_is_the_principal(authority: Authority) -> None:
    security = secured(authority, "SSL", client_auth="required", authorizer="standard", super_users=("User:CN=ann",))
    async with one_broker(security) as cluster:
        found = []
        for name in ("ann", "bob"):
            identity = authority.sign(name)
            files = Ssl(ca_file=authority.ca_file, cert_file=identity.cert_file, key_file=identity.key_file)
            client = await Client.connect(cluster, client_context(files))
            response = await client.request(ApiKey.CREATE_TOPICS, 5, topic(f"of-{name}"))
            found.append(response["topics"][0]["error_code"])
            await client.close()
        assert found == [0, ErrorCode.TOPIC_AUTHORIZATION_FAILED]


async def test_certificates_are_reloaded_unless_invalid(authority: Authority, caplog: pytest.LogCaptureFixture) -> None:
    broker, other = authority.sign("broker"), authority.sign("other")
    files = Ssl(cert_file=broker.cert_file, key_file=broker.key_file, ca_file=authority.ca_file)
    config = BackendConfig.model_construct(security=BackendSecurity.model_construct(protocol="SSL", ssl=files))
    async with one_broker(security_of(config.security)) as cluster:

        async def serial() -> str:
            client = await Client.connect(cluster, client_context(Ssl(ca_file=authority.ca_file)))
            shown = client._writer.get_extra_info("peercert")["serialNumber"]
            await client.close()
            assert isinstance(shown, str)
            return shown

        before = await serial()
        for old, new in ((broker.cert_file, other.cert_file), (broker.key_file, other.key_file)):
            old.write_bytes(new.read_bytes())
        assert await serial() == before
        await app.renew_tls(cluster, config)
        after = await serial()
        assert after != before
        broker.key_file.write_text("no key")
        await app.renew_tls(cluster, config)
        assert await serial() == after
        assert "reload failed, the previous configuration stays in use: " in caplog.text
        await cluster.broker(1).stop()
        await cluster.start_broker(1)
        assert await serial() == after


def test_client_certificates_work_on_uvloop(authority: Authority) -> None:
    """In production, the backend runs on uvloop, which has its own TLS implementation."""
    uvloop.run(test_certificate_subject_is_the_principal(authority))


async def test_missing_certificate_or_tls_closes_connection_with_reason(
    authority: Authority, caplog: pytest.LogCaptureFixture
) -> None:
    security = secured(authority, "SSL", client_auth="required")
    async with one_broker(security) as cluster:
        with caplog.at_level(logging.WARNING, "tidegate.listener"):
            without_certificate = await Client.connect(cluster, client_context(Ssl(ca_file=authority.ca_file)))
            assert await without_certificate.is_closed()
            plain = await Client.connect(cluster)
            with pytest.raises((asyncio.IncompleteReadError, ConnectionError)):
                await plain.request(ApiKey.METADATA, 12, ALL_TOPICS)
            await without_certificate.close()
            await plain.close()
    assert "the client presented no certificate, but client_auth is required" in caplog.text
    assert "the client does not use TLS; set its security.protocol to SSL or SASL_SSL" in caplog.text


async def test_sasl_over_tls(authority: Authority, tmp_path: Path) -> None:
    users = tmp_path / "users"
    users.write_text("ann:ann-secret\n")
    security = secured(authority, "SASL_SSL", client_auth="none", users_file=users)
    async with one_broker(security) as cluster:
        client = await Client.connect(cluster, client_context(Ssl(ca_file=authority.ca_file)))
        assert (await client.authenticate("ann", "ann-secret"))["error_code"] == 0
        assert names(await client.request(ApiKey.METADATA, 12, ALL_TOPICS)) == []
        await client.close()


async def scram(cluster: Backend, user: str, password: str, extension: str = "") -> tuple[Client, int]:
    """Authenticate with SCRAM-SHA-256; returns the connection and the error code."""
    client, login = await Client.connect(cluster), scramp.ScramClient(["SCRAM-SHA-256"], user, password)
    await client.request(ApiKey.SASL_HANDSHAKE, 1, {"mechanism": "SCRAM-SHA-256"})
    message = login.get_client_first() + extension
    login.client_first_bare += extension
    first = await client.request(ApiKey.SASL_AUTHENTICATE, 2, {"auth_bytes": message.encode()})
    if first["error_code"]:
        return client, first["error_code"]
    login.set_server_first(first["auth_bytes"].decode())
    last = await client.request(ApiKey.SASL_AUTHENTICATE, 2, {"auth_bytes": login.get_client_final().encode()})
    login.set_server_final(last["auth_bytes"].decode())
    return client, last["error_code"]


async def test_scram_credential_works_once_effective() -> None:
    async with one_broker(SASL) as cluster:
        client = await Client.connect(cluster)
        await client.authenticate("ann", "ann-secret")
        salt = b"salt of 16 bytes"
        upsertion = {"name": "sue", "mechanism": 1, "iterations": 4096, "salt": salt}
        upsertion["salted_password"] = hashlib.pbkdf2_hmac("sha256", b"sue-pw", salt, 4096)
        cluster.broker(1).publish_delay_ms = 3_600_000
        await client.request(ApiKey.ALTER_USER_SCRAM_CREDENTIALS, 0, {"deletions": [], "upsertions": [upsertion]})
        await cluster.broker(1).publication.wait_published(cluster.head_offset)
        await client.close()
        sue, error = await scram(cluster, "sue", "sue-pw")
        assert error == ErrorCode.SASL_AUTHENTICATION_FAILED
        await sue.close()
        cluster.broker(1).publish_delay_ms = 0
        await wait_effective(cluster)
        sue, error = await scram(cluster, "sue", "sue-pw")
        assert error == 0
        assert names(await sue.request(ApiKey.METADATA, 12, ALL_TOPICS)) == []
        await sue.close()


async def test_token_client_is_owner_but_cannot_create_tokens() -> None:
    authorizer = AuthorizerSettings(super_users=frozenset({"User:ann"}))
    tokens = TokenSettings(secret="token secret")
    security = Security(protocol="SASL_PLAINTEXT", passwords=USERS, authorizer=authorizer, tokens=tokens)
    async with one_broker(security) as cluster:
        bob = await Client.connect(cluster)
        await bob.authenticate("bob", "bob-secret")
        token = await bob.request(ApiKey.CREATE_DELEGATION_TOKEN, 3, {"max_lifetime_ms": -1})
        await wait_effective(cluster)
        quorum = await bob.request(ApiKey.DESCRIBE_QUORUM, 2, {"topics": []})
        assert quorum["error_code"] == ErrorCode.CLUSTER_AUTHORIZATION_FAILED
        token_client, error = await scram(
            cluster, token["token_id"], base64.b64encode(token["hmac"]).decode(), ",tokenauth=true"
        )
        assert error == 0
        described = [
            await each.request(ApiKey.DESCRIBE_DELEGATION_TOKEN, 3, {"owners": None}) for each in (bob, token_client)
        ]
        assert [len(described[0]["tokens"]), described[1]["error_code"]] == [
            1,
            ErrorCode.DELEGATION_TOKEN_REQUEST_NOT_ALLOWED,
        ]
        refused = await token_client.request(ApiKey.CREATE_DELEGATION_TOKEN, 3, {"max_lifetime_ms": -1})
        assert (refused["error_code"], refused["principal_name"]) == (
            ErrorCode.DELEGATION_TOKEN_REQUEST_NOT_ALLOWED,
            "bob",
        )
        await bob.close()
        await token_client.close()
