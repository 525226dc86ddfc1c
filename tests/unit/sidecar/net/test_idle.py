"""When the broker closes an upstream connection, idle or not, the client's is closed too."""

import asyncio
import contextlib
from collections.abc import Callable
from typing import Any

import pytest
from kio.schema.metadata.v12 import MetadataRequest

from tests.support.fake_broker import FakeBroker, FakeCluster, FakeRequest
from tests.support.fake_login import FakeSasl
from tests.support.raw_client import PlainLogin, RawClientError, RawConnection
from tests.support.raw_client import encode_request as framed
from tests.support.sidecar_app import serving
from tests.support.waiting import until
from tidegate.codec.api_keys import ApiKey

ALL_TOPICS = MetadataRequest(topics=None, allow_auto_topic_creation=False, include_topic_authorized_operations=False)


def last_connection(broker: FakeBroker) -> int:
    """Returns the number of the client's latest upstream connection."""
    return [request for request in broker.asked if request.client_id == "raw-client"][-1].connection


async def expect_close(client: RawConnection) -> None:
    with pytest.raises(RawClientError, match="closed"):
        await client.receive_frame()


@pytest.mark.row("6.3")
async def test_forgotten_connections_end_when_the_broker_closes_them() -> None:
    async with FakeCluster(1) as cluster, serving(str(cluster.brokers[1].address)) as sidecar:
        broker, counters, forgotten = cluster.brokers[1], sidecar.app.driver.counters, {}
        async with contextlib.AsyncExitStack() as stack:
            for _ in range(100):
                client = await stack.enter_async_context(await RawConnection.open(sidecar.nodes[1]))
                await client.api_versions()
                forgotten[last_connection(broker)] = client
            for connection in forgotten:
                broker.hang_up(connection)
            for client in forgotten.values():
                await expect_close(client)
            await until(lambda: not counters.client_connections)
        assert counters.closed["client", "broker_closed"] == 100


async def in_flight(client: RawConnection, broker: FakeBroker) -> None:
    async def never(request: FakeRequest) -> None:
        await asyncio.Event().wait()

    broker.handlers[ApiKey.METADATA] = never
    await client.send(ALL_TOPICS)
    await until(lambda: any(ask.client_id == "raw-client" for ask in broker.asked_for(ApiKey.METADATA)))


async def half_sent(client: RawConnection, broker: FakeBroker) -> None:
    await client.send_bytes(framed(ALL_TOPICS, 9)[:20])


@pytest.mark.row("6.3")
@pytest.mark.parametrize("state", [in_flight, half_sent])
async def test_a_busy_client_is_closed_with_its_upstream_connection(state: Callable[..., Any]) -> None:
    async with FakeCluster(1) as cluster, serving(str(cluster.brokers[1].address)) as sidecar:
        async with await RawConnection.open(sidecar.nodes[1]) as client:
            await client.api_versions()
            await state(client, cluster.brokers[1])
            inside = sidecar.app.driver.clients[0]
            if state is half_sent:
                await until(lambda: inside.half_read)
            cluster.brokers[1].hang_up(last_connection(cluster.brokers[1]))
            await expect_close(client)
        assert sidecar.app.driver.counters.closed["client", "broker_closed"] == 1


@pytest.mark.row("6.3")
async def test_a_client_that_has_logged_in_must_know(tmp_path: Any) -> None:
    (tmp_path / "password").write_text("its-own")
    sasl = {"mechanism": "PLAIN", "username": "tidegate", "password_file": str(tmp_path / "password")}
    cluster = FakeCluster(1)
    cluster.sasl = FakeSasl(passwords={"tidegate": "its-own", "alice": "alice-secret"})
    security = {"security": {"protocol": "SASL_PLAINTEXT", "sasl": sasl}}
    async with (
        cluster,
        serving(str(cluster.brokers[1].address), cluster=security) as sidecar,
        await RawConnection.open(sidecar.nodes[1], login=PlainLogin.of("alice")) as client,
    ):
        cluster.brokers[1].hang_up(last_connection(cluster.brokers[1]))
        await expect_close(client)
