"""The workload's client against brokers that respond well, badly, or not at all."""

import pytest

from tests.support.fake_broker import FakeCluster, HangUp
from tests.support.waiting import PATIENCE_S
from tidegate.codec.api_keys import ApiKey
from tidegate.codec.frames import frame
from tidegate.config.values import HostPort
from tidegate.workload import client
from tidegate.workload.changes import config_changed, metadata
from tidegate.workload.client import Connection, NotSupported, RequestFailed, connect_on_loopback

pytestmark = pytest.mark.usefixtures("patient")


@pytest.fixture
async def broker():
    async with FakeCluster(cluster_id="c") as cluster:
        yield cluster.brokers[1]


@pytest.fixture
async def connection(broker):
    connection = Connection(HostPort(*broker.address), connect_on_loopback, "tester")
    yield connection
    connection.close()


async def cluster_id(connection):
    return (await connection.request(metadata())).body["cluster_id"]


def fail_once(broker, handler):
    usual = broker.handlers[ApiKey.METADATA]

    def once(request):
        broker.handlers[ApiKey.METADATA] = usual
        return handler(request)

    broker.handlers[ApiKey.METADATA] = once


async def test_requests_share_one_connection(broker, connection):
    assert [await cluster_id(connection), await cluster_id(connection)] == ["c", "c"]
    assert [(each.connection, each.client_id) for each in broker.asked_for(ApiKey.METADATA)] == [(1, "tester")] * 2


async def test_version_is_negotiated(broker, connection):
    broker.versions[ApiKey.METADATA] = (0, 5)
    assert await cluster_id(connection) == "c"
    assert [each.api_version for each in broker.asked_for(ApiKey.METADATA)] == [5]


async def test_creating_metadata_is_not_sent(broker, connection):
    broker.versions[ApiKey.METADATA] = (0, 3)
    with pytest.raises(NotSupported, match="Metadata v4 or later"):
        await connection.request(metadata("t"))
    assert broker.asked_for(ApiKey.METADATA) == []


async def test_older_api_is_used(broker, connection):
    del broker.versions[ApiKey.INCREMENTAL_ALTER_CONFIGS]
    broker.handlers[ApiKey.ALTER_CONFIGS] = lambda request: {}
    await connection.request(config_changed("t", "7").write)
    (asked,) = broker.asked_for(ApiKey.ALTER_CONFIGS)
    assert asked.body["resources"][0]["configs"] == [{"name": "retention.ms", "value": "7"}]


def hang_up(request):
    raise HangUp


BAD = {
    "closed": (hang_up, "Metadata to 127.0.0.1:.*the connection was closed"),
    "another response": (lambda request: request.send(frame(b"\x7f\xff\xff\xff")), "not in Kafka's protocol"),
    "too few bytes": (lambda request: request.send(frame(request.payload[4:8] + b"\0")), "malformed response"),
    "no frame": (lambda request: request.send(b"HTTP"), "not in Kafka's protocol"),
}


@pytest.mark.parametrize(("handler", "text"), BAD.values(), ids=BAD)
async def test_reconnects_after_an_invalid_response(broker, connection, handler, text):
    fail_once(broker, handler)
    with pytest.raises(RequestFailed, match=text):
        await cluster_id(connection)
    assert await cluster_id(connection) == "c"


async def test_connection_refused(broker, connection):
    await broker.stop()
    with pytest.raises(RequestFailed, match=r"127\.0\.0\.1:.*refused"):
        await cluster_id(connection)


async def test_response_timeout(broker, connection, monkeypatch):
    await connection.open()
    monkeypatch.setattr(client, "TIMEOUT_S", 0.05)
    fail_once(broker, lambda request: request.send(b"\0\0\0\x10\0\0"))
    with pytest.raises(RequestFailed, match="no response within"):
        await cluster_id(connection)
    monkeypatch.setattr(client, "TIMEOUT_S", PATIENCE_S)
    assert await cluster_id(connection) == "c"
