"""Random hostile peers beside honest clients, who notice none of it; every connection ends with a cause.

`make test-slow` plays a few seconds, `make nightly` 100 000 moves.
"""

import asyncio
import contextlib
import logging
import os
import random
from collections.abc import AsyncIterator
from itertools import islice
from pathlib import Path
from typing import Any, Final

import psutil
import pytest
from kio.schema.metadata.v12 import MetadataResponse

from tests.support.address import Address
from tests.support.fake_broker import FakeCluster, FakeRequest, HangUp
from tests.support.fake_login import FakeSasl
from tests.support.hostile import messages
from tests.support.hostile.broker import HostileBroker
from tests.support.hostile.client import HostileClient
from tests.support.hostile.moves import moves
from tests.support.kafka.ports import free_ports
from tests.support.raw_client import PlainLogin, RawConnection
from tests.support.sidecar_app import ALL_TOPICS, FAST, ServingSidecar, serving
from tests.support.waiting import until
from tidegate.codec.api_keys import ApiKey
from tidegate.sidecar import logs
from tidegate.sidecar.net.clients import connection, ending

pytestmark = pytest.mark.slow

MOVES: Final = 33_400 if os.environ.get("TIDEGATE_NIGHTLY") else 700
MEMORY_GROWTH_MB_MAX: Final = 50
OWN, ALICE, MALLORY, ADMIN = "own-hunter2", "alice-hunter2", "mallory-pw", "admin-hunter2"
SECRETS: Final = tuple(secret.encode() for secret in (OWN, ALICE, ADMIN))
LOGINS: Final = (f"\0mallory\0{MALLORY}".encode(), b"\0alice\0guess", b"n,,n=alice,r=nonce")
READERS: Final = 3
READS_PER_CONNECTION: Final = 20


def produce(request: FakeRequest) -> dict[str, Any] | None:
    if request.body is None:
        raise HangUp
    return {"responses": []} if request.body["acks"] else None


@pytest.fixture
async def cluster() -> AsyncIterator[FakeCluster]:
    sasl = FakeSasl(passwords={"tidegate": OWN, "alice": ALICE, "mallory": MALLORY}, raw_responses=())
    async with FakeCluster(2, sasl=sasl) as found:
        for broker in found.brokers.values():
            broker.handlers[ApiKey.CREATE_TOPICS] = lambda _: {"topics": []}
            broker.handlers[ApiKey.PRODUCE] = produce
        yield found


@pytest.fixture
async def sidecar(
    cluster: FakeCluster, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> AsyncIterator[ServingSidecar]:
    monkeypatch.setattr(ending, "LINGER_S", 0.5)
    monkeypatch.setattr(connection, "STUCK_S", 0.5)
    (tmp_path / "own").write_text(OWN)
    (tmp_path / "token").write_text(ADMIN)
    own = {"mechanism": "PLAIN", "username": "tidegate", "password_file": str(tmp_path / "own")}
    async with serving(
        str(cluster.brokers[1].address),
        cluster={
            "security": {"protocol": "SASL_PLAINTEXT", "sasl": own},
            "probe": FAST,
        },
        admin={"bind": f"127.0.0.1:{free_ports(1)[0]}", "token_file": str(tmp_path / "token")},
    ) as found:
        yield found


@contextlib.asynccontextmanager
async def honest_clients(cluster: FakeCluster, sidecar: ServingSidecar) -> AsyncIterator[None]:
    """Clients of the first broker, who log in and read again and again; the first read without a response fails."""
    reads = 0

    async def read_on() -> None:
        nonlocal reads
        while True:
            login = PlainLogin(username="alice", password=ALICE)
            async with await RawConnection.open(sidecar.nodes[1], login=login) as client:
                for _ in range(READS_PER_CONNECTION):
                    response = await client.ask(ALL_TOPICS, MetadataResponse)
                    assert 1 in {broker.node_id for broker in response.brokers}
                    reads += 1
            for broker in cluster.brokers.values():
                broker.asked.clear()

    async with asyncio.TaskGroup() as group:
        readers = [group.create_task(read_on()) for _ in range(READERS)]
        yield
        enough = reads + 2 * READERS * READS_PER_CONNECTION
        await until(lambda: reads > enough)
        for reader in readers:
            reader.cancel()


def resident_mb() -> float:
    return psutil.Process().memory_info().rss / (1 << 20)


def balanced(sidecar: ServingSidecar) -> bool:
    """Whether every connection that was opened is open or was closed for a cause."""
    counters = sidecar.app.driver.counters
    open_now = {"client": counters.client_connections, "broker": sum(counters.broker_connections.values())}
    return all(
        counters.opened[side] == count + sum(ended for (where, _), ended in counters.closed.items() if where == side)
        for side, count in open_now.items()
    )


@pytest.mark.row("6.5")
@pytest.mark.timeout(3600)
@pytest.mark.parametrize("peer", ["client", "http_client", "broker"])
async def test_hostile_peers_harm_nobody_else(
    cluster: FakeCluster, sidecar: ServingSidecar, caplog: pytest.LogCaptureFixture, peer: str
) -> None:
    caplog.set_level(logging.INFO)
    seed = random.getrandbits(32)
    ports, sent = list(sidecar.nodes.values()), messages.kafka(*LOGINS)
    if peer == "http_client":
        bind = sidecar.app.config.admin.bind
        ports, sent = [Address(bind.host, bind.port)], messages.http()
    elif peer == "broker":
        HostileBroker(cluster.brokers[2], seed, [port.port for port in (*ports, cluster.brokers[1].address)])
        ports = [sidecar.nodes[2]]
    hostile, to_come = HostileClient(ports, SECRETS), moves(seed, sent)
    driver = sidecar.app.driver
    async with honest_clients(cluster, sidecar):
        await hostile.play(islice(to_come, MOVES // 5))
        before_mb = resident_mb()
        await hostile.play(islice(to_come, MOVES - MOVES // 5))
        assert resident_mb() - before_mb < MEMORY_GROWTH_MB_MAX
    await until(lambda: driver.counters.client_connections == 0)
    await until(lambda: balanced(sidecar))
    assert (driver.clients, driver.core.gate.held, driver.counters.internal_errors) == ([], {}, 0)
    assert hostile.received_bytes
    assert not hostile.leaked
    log = "\n".join(map(logs.JsonFormatter().format, caplog.records))
    assert not [secret for secret in (OWN, ALICE, MALLORY, ADMIN) if secret in log]
