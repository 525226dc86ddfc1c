"""The gateway keeps the order of a connection, and a stalled request reaches its broker when the test says so."""

import asyncio

import pytest

from tests.support import gateway as module
from tests.support.fake_broker import FakeCluster
from tests.support.gateway import Gateway
from tests.support.state_client import StateClient
from tests.support.waiting import until
from tidegate.codec.api_keys import ApiKey

CLIENT_ID = "me"
GROUPS = (ApiKey.DESCRIBE_GROUPS, 5, {"groups": []})
METADATA = (ApiKey.METADATA, 12, {"topics": []})


@pytest.fixture
async def broker():
    async with FakeCluster() as cluster:
        yield cluster.brokers[1]


@pytest.fixture
async def gateway(broker):
    async with Gateway({1: broker.address}) as gateway:
        yield gateway


def arrived(broker):
    return [request.api_key for request in broker.asked]


async def test_requests_pass_while_responses_wait(broker, gateway):
    gateway.delay(1, None)
    async with await StateClient.open(gateway.nodes[1]) as client:
        await client.send(*METADATA)
        await client.send(*GROUPS)
        await until(lambda: len(broker.asked) == 2)
        assert gateway.response_bytes == 0
        gateway.delay(1, 0)
        assert (await client.receive()).body["brokers"][0]["port"] == gateway.nodes[1].port
        assert (await client.receive()).body["groups"] == []


async def test_stalled_request_outlives_its_client(broker, gateway):
    stall = gateway.stall(CLIENT_ID, ApiKey.DESCRIBE_GROUPS)
    async with await StateClient.open(gateway.nodes[1]) as client:
        await client.send(*GROUPS)
        await until(stall.began.is_set)
    assert arrived(broker) == []
    await asyncio.to_thread(stall.end)
    assert arrived(broker) == [ApiKey.DESCRIBE_GROUPS]


async def test_stalled_request_arrives_before_the_response_that_overtakes_it(broker, gateway, monkeypatch):
    monkeypatch.setattr(module, "_MARKERS_S", 0)
    stall = gateway.stall(CLIENT_ID, ApiKey.DESCRIBE_GROUPS, overtaken_by=ApiKey.METADATA)
    async with await StateClient.open(gateway.nodes[1]) as first, await StateClient.open(gateway.nodes[1]) as second:
        await first.send(*GROUPS)
        await until(stall.began.is_set)
        await second.ask(*METADATA)
        assert arrived(broker) == [ApiKey.METADATA, ApiKey.DESCRIBE_GROUPS]
