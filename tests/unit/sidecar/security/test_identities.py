"""Routed reads use the principal of their client; principals are never mixed."""

import asyncio
import contextlib
import logging
import os
from collections import Counter
from collections.abc import AsyncIterator, Callable, Mapping
from pathlib import Path
from random import Random
from typing import Any

import pytest

from tests.support.fake_broker import FakeCluster, FakeRequest
from tests.support.fake_login import FakeSasl
from tests.support.sidecar_app import FAST, ServingSidecar, serving
from tests.support.state_client import StateClient
from tests.support.waiting import PATIENCE_S, until
from tidegate.codec.api_keys import ApiKey
from tidegate.codec.error_codes import ErrorCode
from tidegate.sidecar.core.cluster.ids import NodeId
from tidegate.sidecar.net.brokers.forwarding.responses import Responses
from tidegate.sidecar.net.credentials import identities

PASSWORDS = {"tidegate": "own-secret", "alice": "alice-secret", "bob": "bob-secret"}
TOKENS = {"token-of-carol": "carol"}
METADATA = (ApiKey.METADATA, 12, {"topics": [], "allow_auto_topic_creation": False})

pytestmark = pytest.mark.row("5.4")


class SaslCluster:
    """Two brokers that require SASL, broker 1 one record behind, and a sidecar."""

    def __init__(self, cluster: FakeCluster, sidecar: ServingSidecar) -> None:
        self.cluster = cluster
        self.sidecar = sidecar
        self.identities = sidecar.app.driver.identities

    def principals_at(self, node_id: int) -> set[str | None]:
        """Returns the principals of DescribeConfigs requests at a broker; the sidecar itself never sends one."""
        return {request.principal for request in self.cluster.brokers[node_id].asked_for(ApiKey.DESCRIBE_CONFIGS)}

    async def login(self, message: bytes, mechanism: str = "PLAIN") -> StateClient:
        client = await StateClient.open(self.sidecar.nodes[1])
        await self.log_in(client, message, mechanism)
        return client

    async def log_in(self, client: StateClient, message: bytes, mechanism: str = "PLAIN") -> None:
        agreed = await client.ask(ApiKey.SASL_HANDSHAKE, 1, {"mechanism": mechanism})
        assert agreed.body["error_code"] == ErrorCode.NONE
        accepted = await client.ask(ApiKey.SASL_AUTHENTICATE, 2, {"auth_bytes": message})
        assert accepted.body["error_code"] == ErrorCode.NONE


def plain(username: str) -> bytes:
    return f"\0{username}\0{PASSWORDS[username]}".encode()


def bearer(token: str) -> bytes:
    return f"n,,\x01auth=Bearer {token}\x01\x01".encode()


async def routed_principal(client: StateClient) -> str:
    """Returns the principal and broker of a client's routed read."""
    body = {"resources": [{"resource_type": 2, "resource_name": "t", "configuration_keys": None}]}
    response = (await client.ask(ApiKey.DESCRIBE_CONFIGS, 4, body)).body
    return str(response["results"][0]["error_message"])


def reporting_principal(node_id: int) -> Callable[[FakeRequest], Mapping[str, Any]]:
    """Returns a handler whose response contains the principal of the request and the broker."""

    def handler(request: FakeRequest) -> Mapping[str, Any]:
        result = {
            "error_code": ErrorCode.NONE,
            "error_message": f"{request.principal} at {node_id}",
            "resource_type": 2,
            "resource_name": "t",
            "configs": [],
        }
        return {"results": [result]}

    return handler


@contextlib.asynccontextmanager
async def sasl_cluster(
    folder: Path, *, behind: bool = True, level: str = "linearizable", **listener: Any
) -> AsyncIterator[SaslCluster]:
    sasl = FakeSasl(passwords=dict(PASSWORDS), tokens=dict(TOKENS))
    password_file = folder / "password"
    password_file.write_text(PASSWORDS["tidegate"])
    login = {"mechanism": "PLAIN", "username": "tidegate", "password_file": str(password_file)}
    async with FakeCluster(2, sasl=sasl) as cluster:
        for node_id, broker in cluster.brokers.items():
            broker.handlers[ApiKey.DESCRIBE_CONFIGS] = reporting_principal(node_id)
        section = {
            "security": {"protocol": "SASL_PLAINTEXT", "sasl": login},
            "probe": FAST,
        }
        bootstrap = str(cluster.brokers[1].address)
        consistency = {"level": level, "wait_timeout_ms": 15_000}
        async with serving(bootstrap, listener=listener, cluster=section, consistency=consistency) as sidecar:
            if behind:
                cluster.commit(seen_by=(2,))
            yield SaslCluster(cluster, sidecar)


async def test_routed_reads_use_the_clients_identity(tmp_path: Path) -> None:
    async with sasl_cluster(tmp_path) as at, contextlib.AsyncExitStack() as stack:
        messages = [(plain("alice"), "PLAIN"), (plain("bob"), "PLAIN"), (bearer("token-of-carol"), "OAUTHBEARER")]
        clients = [await stack.enter_async_context(await at.login(*login)) for login in messages * 2]
        for _ in range(3):
            responses = await asyncio.gather(*map(routed_principal, clients))
            assert responses == ["alice at 2", "bob at 2", "carol at 2"] * 2
        assert len(at.identities) == 3, "clients with the same login share one"
        reads = at.cluster.brokers[2].asked_for(ApiKey.DESCRIBE_CONFIGS)
        channels = Counter(principal for _, principal in {(read.connection, read.principal) for read in reads})
        assert channels.total() == len({read.connection for read in reads}), "no channel has two principals"
        assert max(channels.values()) <= 2, "at most one for each client that reads at the same time"
        assert at.principals_at(1) == set()


async def test_logins_that_cannot_be_repeated_stay_with_their_broker(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(identities, "REPLAYABLE_MECHANISMS", frozenset())
    async with sasl_cluster(tmp_path) as at, await StateClient.open(at.sidecar.nodes[1]) as client:
        await at.log_in(client, plain("alice"))
        reading = asyncio.create_task(routed_principal(client))
        await until(lambda: bool(at.sidecar.app.driver.core.gate.held))
        at.cluster.commit()
        assert await reading == "alice at 1"
        assert at.principals_at(2) == set()


async def test_a_login_refused_by_another_broker_is_harmless(tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    caplog.set_level(logging.DEBUG)
    async with sasl_cluster(tmp_path) as at, await at.login(plain("alice")) as client:
        at.cluster.brokers[2].handlers[ApiKey.SASL_AUTHENTICATE] = lambda request: {
            "error_code": ErrorCode.SASL_AUTHENTICATION_FAILED,
            "error_message": "expired",
            "auth_bytes": b"",
        }
        reading = asyncio.create_task(routed_principal(client))
        await until(lambda: len(at.identities) == 0)
        at.cluster.commit()
        assert await reading == "alice at 1"
        async with await at.login(plain("alice")) as another:
            assert len(at.identities) == 0, "it is not tried again at once"
            assert await routed_principal(another) == "alice at 1"
    assert "broker 2: SASL PLAIN login failed: expired" in caplog.text
    assert not any(secret in caplog.text for secret in PASSWORDS.values())


async def test_an_identity_ends_with_its_last_client(tmp_path: Path) -> None:
    async with sasl_cluster(tmp_path) as at:
        counters = at.sidecar.app.driver.counters
        broker = at.cluster.brokers[2]

        def channels_of_alice():
            """The sidecar's own connections are left out, because it opens another if the head is late."""
            return {ask.connection for ask in broker.asked if ask.principal == "alice"} & broker._writers.keys()

        async with await at.login(plain("alice")) as first:
            await routed_principal(first)
            (channel,) = channels_of_alice()
            async with await at.login(plain("alice")) as second:
                await routed_principal(second)
                assert channels_of_alice() == {channel}
        await until(lambda: not channels_of_alice() and counters.broker_connections[2] == len(broker._writers))
        assert len(at.identities) == 0
        assert at.identities._authentications == {}
        core = at.sidecar.app.driver.core
        assert {identity for _, identity in core.gate.channels.established} <= {0}
        assert core.cluster.view.brokers[next(iter(core.cluster.members.addresses))].up


async def test_an_unused_channel_is_closed_and_opened_again(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("tidegate.sidecar.net.brokers.channels.CHANNEL_IDLE_S", 0.05)
    monkeypatch.setattr("tidegate.sidecar.net.brokers.channels._IDLE_CHECK_S_MIN", 0.05)
    async with sasl_cluster(tmp_path) as at, await at.login(plain("alice")) as client:
        core = at.sidecar.app.driver.core
        assert await routed_principal(client) == "alice at 2"
        incarnation = core.cluster.view.brokers[NodeId(2)].incarnation
        await until(lambda: not core.gate.channels.established)
        assert len(at.identities) == 1
        assert await routed_principal(client) == "alice at 2"
        assert core.cluster.view.brokers[NodeId(2)].incarnation == incarnation
        channels = [request.connection for request in at.cluster.brokers[2].asked_for(ApiKey.DESCRIBE_CONFIGS)]
        assert len(set(channels)) == 2


@pytest.mark.row("5.3")
async def test_reauthentication_changes_the_identity_of_routed_reads(tmp_path: Path) -> None:
    async with sasl_cluster(tmp_path) as at, await at.login(bearer("token-of-carol"), "OAUTHBEARER") as client:
        assert await routed_principal(client) == "carol at 2"
        assert at.cluster.sasl is not None
        at.cluster.sasl.tokens["newer-token"] = at.cluster.sasl.tokens.pop("token-of-carol")
        await at.log_in(client, bearer("newer-token"), "OAUTHBEARER")
        assert await routed_principal(client) == "carol at 2"
        asked = at.cluster.brokers[2].asked_for(ApiKey.DESCRIBE_CONFIGS)
        assert len({request.connection for request in asked}) == 2
        assert len(at.identities) == 1


@pytest.mark.row("5.3")
async def test_an_identity_ends_with_the_session_of_its_client(tmp_path: Path) -> None:
    async with sasl_cluster(tmp_path) as at:
        assert at.cluster.sasl is not None
        at.cluster.sasl.enforces_lifetime = False
        async with await at.login(plain("alice")) as expiring, await at.login(plain("alice")) as renewing:
            assert await routed_principal(expiring) == "alice at 2"
            for client, lifetime_ms in ((renewing, 100), (renewing, 0), (expiring, 100)):
                at.cluster.sasl.lifetime_ms = lifetime_ms
                await at.log_in(client, plain("alice"))
            at.cluster.sasl.lifetime_ms = 0
            core = at.sidecar.app.driver.core
            await until(lambda: [one.identity is None for one in core.connections.values()] == [True, False])
            assert await routed_principal(renewing) == "alice at 2"
            reading = asyncio.create_task(routed_principal(expiring))
            await until(lambda: bool(core.gate.held))
            at.cluster.commit()
            assert await reading == "alice at 1", "which closes the connection if the session has expired"


async def test_a_failed_login_gives_no_identity(tmp_path: Path) -> None:
    async with sasl_cluster(tmp_path) as at:
        async with await StateClient.open(at.sidecar.nodes[1]) as client:
            await client.ask(ApiKey.SASL_HANDSHAKE, 1, {"mechanism": "PLAIN"})
            response = await client.ask(ApiKey.SASL_AUTHENTICATE, 2, {"auth_bytes": b"\0alice\0wrong"})
            assert response.body["error_code"] == ErrorCode.SASL_AUTHENTICATION_FAILED
            assert len(at.identities) == 0
        async with await StateClient.open(at.sidecar.nodes[1]) as client:
            await client.ask(ApiKey.SASL_HANDSHAKE, 1, {"mechanism": "OAUTHBEARER"})
            challenge = await client.ask(ApiKey.SASL_AUTHENTICATE, 2, {"auth_bytes": bearer("unknown")})
            assert challenge.body["error_code"] == ErrorCode.NONE
            assert challenge.body["auth_bytes"] != b""
            assert len(at.identities) == 0


async def test_the_sidecar_logs_in_for_clients_that_do_not(tmp_path: Path) -> None:
    async with sasl_cluster(tmp_path, identity="sidecar") as at, await StateClient.open(at.sidecar.nodes[1]) as client:
        assert await routed_principal(client) == "tidegate at 2"
        groups = {"error_code": ErrorCode.NONE, "groups": []}
        at.cluster.brokers[1].handlers[ApiKey.LIST_GROUPS] = lambda request: groups
        assert (await client.ask(ApiKey.LIST_GROUPS, 3, {})).body["error_code"] == ErrorCode.NONE
        assert [request.principal for request in at.cluster.brokers[1].asked_for(ApiKey.LIST_GROUPS)] == ["tidegate"]
        assert (await client.ask(ApiKey.API_VERSIONS, 3, {})).body["error_code"] == ErrorCode.NONE


@pytest.mark.parametrize("version", [0, 1])
@pytest.mark.logs("tried to authenticate, but listener")
async def test_a_login_on_a_lending_listener_is_refused(
    tmp_path: Path, caplog: pytest.LogCaptureFixture, version: int
) -> None:
    async with sasl_cluster(tmp_path, identity="sidecar") as at, await StateClient.open(at.sidecar.nodes[1]) as client:
        refused = (await client.ask(ApiKey.SASL_HANDSHAKE, version, {"mechanism": "PLAIN"})).body
        assert refused == {"error_code": ErrorCode.ILLEGAL_SASL_STATE, "mechanisms": []}
        late = (await client.ask(ApiKey.SASL_AUTHENTICATE, 2, {"auth_bytes": plain("alice")})).body
        assert late["error_code"] == ErrorCode.ILLEGAL_SASL_STATE
        assert await routed_principal(client) == "tidegate at 2", "and it can go on"
        for broker in at.cluster.brokers.values():
            said = [request.body for request in broker.asked_for(ApiKey.SASL_AUTHENTICATE)]
            assert {body and body["auth_bytes"] for body in said} == {plain("tidegate")}
    assert "security.protocol to PLAINTEXT, or to SSL if the listener uses TLS" in caplog.text
    assert PASSWORDS["alice"] not in caplog.text


@pytest.mark.parametrize("seed", range(20 if os.environ.get("TIDEGATE_NIGHTLY") else 2))
@pytest.mark.ci
async def test_many_logins_never_mix_identities(tmp_path: Path, seed: int, monkeypatch: pytest.MonkeyPatch) -> None:
    """Clients connect, read, authenticate again and disconnect, while logins fail and channels break at random."""
    monkeypatch.setattr(identities, "RETRY_REFUSED_AFTER_MS", 0.0)
    random = Random(seed)
    users = {f"user-{number}": f"secret-{number}" for number in range(6)}
    routed_reads = 0

    async def live(at: SaslCluster) -> None:
        nonlocal routed_reads
        for _ in range(4):
            user = random.choice(sorted(users))
            message = f"\0{user}\0{users[user]}".encode()
            async with await StateClient.open(at.sidecar.nodes[random.choice((1, 2))]) as client:
                await at.log_in(client, message)
                for _ in range(random.randint(1, 6)):
                    if random.random() < 0.2:
                        await at.log_in(client, message)
                    who, _, where = (await routed_principal(client)).partition(" at ")
                    assert who == user
                    routed_reads += where == "2"

    async def spoil(at: SaslCluster) -> None:
        while True:
            await asyncio.sleep(random.uniform(0.005, 0.03))
            known = at.identities
            match random.choice(("commit", "commit", "commit", "refuse", "break")):
                case "commit":
                    at.cluster.commit(seen_by=random.choice(((1, 2), (2,), (1,))))
                    at.cluster.brokers[1].position = at.cluster.brokers[2].position = at.cluster.offset
                case "refuse" if known._by_identity:
                    known.login_refused(random.choice(list(known._by_identity)), "a storm")
                case "break":
                    for link in at.sidecar.app.driver.broker_pool._channels.values():  # type: ignore[attr-defined]  # its insides
                        for channel in list(link._channels.values())[:1]:
                            channel.connection.close("closed")

    async with sasl_cluster(tmp_path) as at:
        assert at.cluster.sasl is not None
        at.cluster.sasl.passwords |= users
        # In a task group, an error of the task that makes the faults fails the test.
        async with asyncio.timeout(PATIENCE_S), asyncio.TaskGroup() as tasks:
            spoiling = tasks.create_task(spoil(at))
            await asyncio.gather(*(live(at) for _ in range(12)))
            spoiling.cancel()
        await until(lambda: len(at.identities) == 0)
        assert routed_reads > 10
        assert {identity for _, identity in at.sidecar.app.driver.core.gate.channels.established} <= {0}
        assert at.sidecar.app.driver.counters.internal_errors == 0


@pytest.mark.row("5.3")
async def test_cached_responses_are_never_shared_between_identities(tmp_path: Path) -> None:
    async with sasl_cluster(tmp_path, behind=False, level="session") as at, contextlib.AsyncExitStack() as stack:
        usual = at.cluster.metadata()

        def visible(request: FakeRequest) -> Mapping[str, Any]:
            return {**usual, "topics": [{"name": request.principal, "partitions": []}]}

        for broker in at.cluster.brokers.values():
            broker.handlers[ApiKey.METADATA] = visible

        async def seen(client: StateClient) -> list[str]:
            return [topic["name"] for topic in (await client.ask(*METADATA)).body["topics"]]

        alice = await stack.enter_async_context(await at.login(plain("alice")))
        bob = await stack.enter_async_context(await at.login(plain("bob")))
        for _ in range(5):
            assert (await seen(alice), await seen(bob)) == (["alice"], ["bob"])
        driver = at.sidecar.app.driver
        assert sum(driver.counters.forwarded_seconds[ApiKey.METADATA].counts) > 0, "the short way was taken"
        assert isinstance(driver.responses, Responses)
        assert len(driver.responses.cache) >= 2
        await at.log_in(alice, plain("alice"))
        for _ in range(2):
            assert (await seen(alice), await seen(bob)) == (["alice"], ["bob"])
