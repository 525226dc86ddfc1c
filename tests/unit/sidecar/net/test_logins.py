"""Logins of clients: raw tokens without headers, SaslAuthenticate, and reauthentication."""

import asyncio
import struct
from pathlib import Path
from typing import Final

import pytest
from kio.schema.api_versions.v3 import ApiVersionsResponse
from kio.schema.metadata.v12 import MetadataRequest, MetadataResponse
from kio.schema.sasl_authenticate.v2 import SaslAuthenticateRequest, SaslAuthenticateResponse
from kio.schema.sasl_handshake.v0 import SaslHandshakeRequest as RawHandshakeRequest
from kio.schema.sasl_handshake.v0 import SaslHandshakeResponse as RawHandshakeResponse
from kio.schema.sasl_handshake.v1 import SaslHandshakeRequest, SaslHandshakeResponse

from tests.support.fake_broker import FakeCluster
from tests.support.fake_login import FakeSasl
from tests.support.raw_client import API_VERSIONS, PlainLogin, RawClientError, RawConnection, encode_request
from tests.support.sidecar import PATIENT
from tests.support.sidecar_app import FAST, ServingSidecar, serving
from tests.support.waiting import PATIENCE_S
from tidegate.codec.api_keys import ApiKey
from tidegate.sidecar.core.messages.raw_tokens import is_request

ALL_TOPICS = MetadataRequest(topics=None, allow_auto_topic_creation=False, include_topic_authorized_operations=False)
PLAIN_TOKEN: Final = b"\0alice\0alice-secret"
SCRAM_TOKENS: Final = (b"n,,n=alice,r=4f2a", b"c=biws,r=4f2a91,p=dHM=")
GSSAPI_TOKENS: Final = (bytes.fromhex("6082027006092a864886f712"), bytes.fromhex("050404ff000c000000000000"))


def cluster_with(*raw_responses: bytes | None) -> FakeCluster:
    cluster = FakeCluster(1)
    cluster.sasl = FakeSasl(passwords={"tidegate": "its-own", "alice": "alice-secret"}, raw_responses=raw_responses)
    return cluster


def framed(payload: bytes) -> bytes:
    return struct.pack(">i", len(payload)) + payload


@pytest.fixture
def security(tmp_path: Path) -> dict[str, object]:
    """Configures the sidecar's own credentials."""
    password = tmp_path / "password"
    password.write_text("its-own")
    sasl = {"mechanism": "PLAIN", "username": "tidegate", "password_file": str(password)}
    return {"security": {"protocol": "SASL_PLAINTEXT", "sasl": sasl}}


@pytest.mark.row("5.2")
@pytest.mark.parametrize(
    ("tokens", "responses"),
    [
        ((PLAIN_TOKEN,), (b"",)),
        ((b"\0a\0b",), (b"",)),
        (SCRAM_TOKENS, (b"r=4f2a91,s=QQ==,i=4096", b"v=rmF9pqV8S7suAoZWja4dJRkFsKQ=")),
        (GSSAPI_TOKENS, (bytes.fromhex("0504"), None)),
        ((b"", b"x" * 100_000), (b"y" * 100_000, b"\0" * 3)),
    ],
    ids=["plain", "short", "scram", "gssapi", "odd"],
)
async def test_raw_tokens_pass_until_the_first_request(
    security: dict[str, object], tokens: tuple[bytes, ...], responses: tuple[bytes | None, ...]
) -> None:
    async with (
        cluster_with(*responses) as cluster,
        serving(str(cluster.brokers[1].address), cluster=security) as sidecar,
        await RawConnection.open(sidecar.nodes[1]) as client,
    ):
        shook = await client.ask(RawHandshakeRequest(mechanism="PLAIN"), RawHandshakeResponse)
        assert shook.error_code.value == 0
        for token, response in zip(tokens, responses, strict=True):
            await client.send_bytes(framed(token))
            if response is not None:
                assert await client.receive_frame() == response
        described = await client.ask(ALL_TOPICS, MetadataResponse)
        assert [(b.host, b.port) for b in described.brokers] == [sidecar.nodes[1]]


@pytest.mark.row("5.2")
@pytest.mark.parametrize("step", [1, 3, 1000])
async def test_raw_tokens_may_be_split_anywhere(security: dict[str, object], step: int) -> None:
    async with (
        cluster_with(b"first", b"") as cluster,
        serving(str(cluster.brokers[1].address), cluster=security) as sidecar,
        await RawConnection.open(sidecar.nodes[1]) as client,
    ):
        conversation = encode_request(RawHandshakeRequest(mechanism="PLAIN"), 1)
        conversation += framed(b"\0a\0b") + framed(PLAIN_TOKEN)
        conversation += encode_request(API_VERSIONS, 2) + encode_request(ALL_TOPICS, 3)
        for start in range(0, len(conversation), step):
            await client.send_bytes(conversation[start : start + step])
            await asyncio.sleep(0)
        frames = [await client.receive_frame() for _ in range(5)]
        assert frames[1:3] == [b"first", b""]
        assert [struct.unpack_from(">i", found)[0] for found in (frames[0], *frames[3:])] == [1, 2, 3]


@pytest.mark.row("5.2")
async def test_a_login_of_today(security: dict[str, object]) -> None:
    async with cluster_with() as cluster, serving(str(cluster.brokers[1].address), cluster=security) as sidecar:
        async with await RawConnection.open(sidecar.nodes[1], login=PlainLogin.of("alice")) as client:
            assert await client.ask(ALL_TOPICS, MetadataResponse)
        with pytest.raises(RawClientError, match="login as bob rejected: Authentication failed"):
            await RawConnection.open(sidecar.nodes[1], login=PlainLogin.of("bob"))
        assert {request.principal for request in cluster.brokers[1].asked if request.client_id == "raw-client"} == {
            None,
            "alice",
        }


async def hold_a_read(sidecar: ServingSidecar, cluster: FakeCluster, client: RawConnection) -> int:
    """Makes a Metadata request wait; returns the offset that the broker must reach."""
    await client.ask(ALL_TOPICS, MetadataResponse)
    (session,) = sidecar.app.driver.core.sessions
    offset = cluster.commit(seen_by=())
    async with asyncio.timeout(PATIENCE_S):
        while session.bound.brokers:  # noqa: ASYNC110 - a probe of the sidecar's own redeems it
            await asyncio.sleep(0.001)
        session.bound.visible = offset
        await client.send(ALL_TOPICS)
        while not sidecar.app.driver.core.gate.held:  # noqa: ASYNC110 - it happens in this very loop
            await asyncio.sleep(0)
    return offset


@pytest.mark.row("5.3")
async def test_reauthentication_does_not_overtake_a_held_read(security: dict[str, object]) -> None:
    async with (
        cluster_with() as cluster,
        serving(str(cluster.brokers[1].address), consistency=PATIENT, cluster=security | {"probe": FAST}) as sidecar,
        await RawConnection.open(sidecar.nodes[1], login=PlainLogin.of("alice")) as client,
    ):
        broker = cluster.brokers[1]
        for _ in range(2):
            offset = await hold_a_read(sidecar, cluster, client)
            await client.send(SaslHandshakeRequest(mechanism="PLAIN"))
            await client.send(SaslAuthenticateRequest(auth_bytes=PLAIN_TOKEN))
            await client.send(API_VERSIONS)
            before = len(broker.asked)
            broker.position = offset
            assert (await client.receive(MetadataResponse)).brokers
            assert (await client.receive(SaslHandshakeResponse)).error_code.value == 0
            assert (await client.receive(SaslAuthenticateResponse)).error_code.value == 0
            assert (await client.receive(ApiVersionsResponse)).error_code.value == 0
            came = [request.api_key for request in broker.asked[before:] if request.client_id == "raw-client"]
            assert came == [ApiKey.METADATA, ApiKey.SASL_HANDSHAKE, ApiKey.SASL_AUTHENTICATE, ApiKey.API_VERSIONS]


def test_tokens_and_requests_are_distinguished() -> None:
    bearer = b"n,a=alice,\x01auth=Bearer eyJhbGciOiJub25lIn0\x01\x01"
    for token in (b"", b"\0a\0b", PLAIN_TOKEN, *SCRAM_TOKENS, *GSSAPI_TOKENS, bearer, b"\x01" * 9):
        assert not is_request(token)
    for request in (API_VERSIONS, ALL_TOPICS, SaslHandshakeRequest(mechanism="PLAIN")):
        for client_id in (None, "", "client"):
            assert is_request(encode_request(request, 7, client_id)[4:])
