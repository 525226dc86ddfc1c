"""Clients that have not logged in, at brokers that require SASL: they get what the broker would do, nothing else."""

import asyncio
import contextlib
import struct
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any, Final

import pytest

from tests.support.fake_broker import FakeCluster
from tests.support.fake_login import FakeSasl
from tests.support.raw_client import RawClientError, RawConnection
from tests.support.sidecar import PATIENT
from tests.support.sidecar_app import ServingSidecar, serving
from tests.unit.sidecar.security.hostile import framed, metadata, request
from tidegate.codec.api_keys import ApiKey
from tidegate.codec.error_codes import ErrorCode
from tidegate.sidecar.net.clients import connection

PASSWORD: Final = "own-secret"
SCRAM_CHALLENGE: Final = b"r=4f2a91,s=QQ==,i=4096"

pytestmark = pytest.mark.row("5.10")


@contextlib.asynccontextmanager
async def sasl_cluster(folder: Path, **sections: Any) -> AsyncIterator[tuple[FakeCluster, ServingSidecar]]:
    """Runs a broker that requires SASL, and a sidecar in which every gated read would wait."""
    (folder / "password").write_text(PASSWORD)
    own = {"mechanism": "PLAIN", "username": "tidegate", "password_file": str(folder / "password")}
    security = {"security": {"protocol": "SASL_PLAINTEXT", "sasl": own}}
    sasl = FakeSasl(passwords={"tidegate": PASSWORD, "alice": "alice-secret"}, raw_responses=(SCRAM_CHALLENGE, b"v="))
    async with FakeCluster(1, sasl=sasl) as cluster:
        sections = {"consistency": {**PATIENT, "level": "linearizable", "scope": "client_id"}, **sections}
        async with serving(str(cluster.brokers[1].address), cluster=security, **sections) as sidecar:
            cluster.commit(seen_by=())
            yield cluster, sidecar


def login(message: bytes) -> bytes:
    return request(ApiKey.SASL_AUTHENTICATE, 2, {"auth_bytes": message}, 4)


def handshake(version: int) -> bytes:
    return request(ApiKey.SASL_HANDSHAKE, version, {"mechanism": "PLAIN"}, 3)


@pytest.mark.parametrize(
    "steps",
    [(), (handshake(1),), (handshake(1), login(b"\0alice\0wrong")), (handshake(1), login(b"n,,n=alice,r=4f2a"))],
    ids=["none", "handshake", "wrong_password", "half_a_login"],
)
@pytest.mark.parametrize("sent", [metadata(), request(ApiKey.CREATE_TOPICS, 7, {"topics": []})], ids=["read", "write"])
async def test_requests_before_the_login_reach_the_broker(
    tmp_path: Path, steps: tuple[bytes, ...], sent: bytes
) -> None:
    async with sasl_cluster(tmp_path) as (cluster, sidecar):
        broker, core = cluster.brokers[1], sidecar.app.driver.core
        async with await RawConnection.open(sidecar.nodes[1]) as client:
            if b"n=alice" in b"".join(steps):
                challenge = {"error_code": 0, "error_message": None, "auth_bytes": SCRAM_CHALLENGE}
                broker.handlers[ApiKey.SASL_AUTHENTICATE] = lambda _: challenge
            elif b"wrong" in b"".join(steps):
                # This broker leaves the connection open after the rejection, so that the request can arrive.
                rejection = {"error_code": ErrorCode.SASL_AUTHENTICATION_FAILED, "auth_bytes": b""}
                broker.handlers[ApiKey.SASL_AUTHENTICATE] = lambda _: rejection
            for step in steps:
                await client.send_bytes(step)
                await client.receive_frame()
            await client.send_bytes(sent)
            with pytest.raises(RawClientError, match="closed"):
                await client.receive_frame()
        last = [ask for ask in broker.asked if ask.client_id == "raw-client"][-1]
        assert framed(last.payload) == sent
        assert last.principal is None
        assert len(core.sessions) == 0
        assert not any(kind in ("hold", "forward") for _, kind in sidecar.app.driver.counters.requests)


@pytest.mark.parametrize("raw", [False, True], ids=["sasl_authenticate", "raw_tokens"])
async def test_reads_after_the_login_are_gated(tmp_path: Path, raw: bool) -> None:
    async with sasl_cluster(tmp_path) as (cluster, sidecar), await RawConnection.open(sidecar.nodes[1]) as client:
        messages = (b"n,,n=alice,r=4f2a", b"c=biws,r=4f2a91,p=dHM=") if raw else (b"\0alice\0alice-secret",)
        for sent in (handshake(0 if raw else 1), *map(framed if raw else login, messages)):
            await client.send_bytes(sent)
            await client.receive_frame()
        await client.send_bytes(metadata())
        async with asyncio.timeout(60):
            while not sidecar.app.driver.core.gate.held:  # noqa: ASYNC110 - it happens in this very loop
                await asyncio.sleep(0.001)
        cluster.commit()
        assert await client.receive_frame()


@pytest.mark.row("5.7")
async def test_large_requests_are_refused_until_the_login(tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    produce = struct.pack(">hhih", ApiKey.PRODUCE, 9, 7, -1)
    async with sasl_cluster(tmp_path) as (cluster, sidecar):
        counters = sidecar.app.driver.counters
        for raw in (False, True):
            async with await RawConnection.open(sidecar.nodes[1]) as client:
                if raw:
                    await client.send_bytes(handshake(0))
                    await client.receive_frame()
                await client.send_bytes(struct.pack(">i", 524_289) + produce)
                with pytest.raises(RawClientError, match="closed"):
                    await client.receive_frame()
        assert counters.closed["client", "oversized"] == 2
        cluster.brokers[1].handlers[ApiKey.PRODUCE] = lambda _: {"responses": []}
        async with await RawConnection.open(sidecar.nodes[1]) as client:
            large = request(ApiKey.PRODUCE, 9, {"acks": 1, "topic_data": [{"name": "t" * 30_000}] * 25})
            for sent in (handshake(1), login(b"\0alice\0alice-secret"), large):
                await client.send_bytes(sent)
                await client.receive_frame()
    assert "a frame of 524289 bytes is above the limit before the login (524288)" in caplog.text


@pytest.mark.row("6.5")
@pytest.mark.parametrize(
    "sent",
    [pytest.param(b"", marks=pytest.mark.logs("sent no request")), metadata()[:-3], handshake(1)],
    ids=["nothing", "half_a_request", "no_login"],
)
async def test_clients_that_do_not_log_in_are_closed(
    tmp_path: Path, sent: bytes, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(connection, "SETUP_TIMEOUT_S", 0.3)
    async with sasl_cluster(tmp_path) as (_, sidecar):
        async with await RawConnection.open(sidecar.nodes[1]) as client:
            await client.send_bytes(sent)
            async with asyncio.timeout(60):
                # The broker may respond to the handshake in time.
                while await client._reader.read(1024):
                    pass
        assert sidecar.app.driver.counters.closed["client", "setup_timeout"] == 1
