"""What a client gets for a broker's response, and what the sidecar learns from the response."""

import asyncio

import pytest

from tests.support.fake_broker import FakeBroker
from tests.support.simulated_time import at, elapsed_s, in_simulated_time, sleep_until
from tests.unit.sidecar.net.brokers.network import amend, delay, logged
from tests.unit.sidecar.net.messages import request
from tests.unit.sidecar.net.simulated_sidecar import (
    ACKS_ONE,
    FETCH,
    METADATA,
    NO_BARRIER,
    ORDERS,
    PEER,
    VERSIONS,
    about,
    instant,
    simulated,
)
from tidegate.codec import encode_response
from tidegate.codec.api_keys import ApiKey
from tidegate.codec.error_codes import ErrorCode
from tidegate.codec.frames import frame
from tidegate.sidecar.core.exchanges.consistency_state import Rejection, state_in
from tidegate.sidecar.net.response_budget import LARGE_BYTES_MIN

own_or_routed = pytest.mark.parametrize("node_id", [pytest.param(1, id="own"), pytest.param(2, id="routed")])


def our_ports(sidecar, count=2):
    first = sidecar.app.config.listeners[0].node_ports.first
    return list(range(first, first + count))


def ports_in(brokers):
    return [broker["port"] for broker in brokers]


async def add_broker(sidecar, node_id):
    broker = sidecar.brokers[node_id] = FakeBroker(sidecar.cluster, node_id)
    await broker.start()
    return broker


@own_or_routed
@pytest.mark.parametrize("topics", [0, LARGE_BYTES_MIN // 30_000 + 1], ids=["small", "large"])
@in_simulated_time
async def test_read_is_rewritten_and_timed(network, node_id, topics):
    async with simulated(network, consistency=NO_BARRIER) as sidecar:
        await sidecar.create_topic()
        amend(sidecar.brokers[1], ApiKey.METADATA, topics=[{"name": "t" * 30_000}] * topics)
        delay(sidecar.brokers[1], ApiKey.METADATA, 0.002)
        client = await sidecar.connect(node_id, first=None)
        for _ in range(3):
            assert ports_in((await client.ask(METADATA))["brokers"]) == our_ports(sidecar)
        assert [payload[:4] for payload in client.responses] == [METADATA[8:12]] * 3
        counters = sidecar.counters
        timed = counters.upstream_seconds[ApiKey.METADATA], counters.forwarded_seconds[ApiKey.METADATA]
        assert sum(each.total for each in timed) == pytest.approx(0.006, abs=1e-4)


@own_or_routed
@in_simulated_time
async def test_cached_until_ports_change(network, node_id):
    async with simulated(network, consistency=NO_BARRIER) as sidecar:
        await sidecar.create_topic()
        client = await sidecar.connect(node_id, first=METADATA)
        await client.ask(METADATA)
        sidecar.counters.forwarded_seconds.clear()
        on_fast_path = sidecar.counters.forwarded_seconds[ApiKey.METADATA]
        await client.ask(METADATA)
        assert sum(on_fast_path.counts) == 1
        sidecar.app.driver.responses.ports_changed()
        await client.ask(METADATA)
        assert sum(on_fast_path.counts) == 1


@in_simulated_time
async def test_api_versions_takes_fast_path(network):
    async with simulated(network) as sidecar:
        client = await sidecar.connect()
        assert len(client.responses) == sum(sidecar.counters.forwarded_seconds[ApiKey.API_VERSIONS].counts) == 1


@own_or_routed
@pytest.mark.parametrize(("version", "read_only_version"), [(1, 4), (12, 12)])
@in_simulated_time
async def test_missing_topic_is_created(network, version, read_only_version, node_id):
    """The first attempt of a routed read must not create the topic, which version 1 cannot express."""
    unknown = ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
    async with simulated(network, consistency=NO_BARRIER) as sidecar:
        await sidecar.create_topic()
        amend(sidecar.brokers[1], ApiKey.METADATA, topics=[{"name": "orders", "error_code": unknown}])
        client = await sidecar.connect(node_id)
        body = await client.ask(
            request(ApiKey.METADATA, version, 2, {**ORDERS, "allow_auto_topic_creation": True}, about="reader")
        )
        assert [topic["error_code"] for topic in body["topics"]] == [unknown]
        assert ports_in(body["brokers"]) == our_ports(sidecar)
        sent = [(read.api_version, read.body.get("allow_auto_topic_creation", True)) for read in sidecar.reads(1)]
        assert sent == [(read_only_version, False)] * (node_id == 2) + [(version, True)]


@pytest.mark.parametrize("expose_state", [True, False])
@in_simulated_time
async def test_state_is_exposed_on_request(network, expose_state):
    async with simulated(network, carries_state=True, consistency={"expose_state": expose_state}) as sidecar:
        client = await sidecar.connect(first=METADATA)
        await client.ask(METADATA)
        assert sum(sidecar.counters.forwarded_seconds[ApiKey.METADATA].counts) == 1
        assert [state_in(each, ApiKey.METADATA, 12) is not None for each in client.responses] == [expose_state] * 2


@pytest.mark.parametrize("is_stamped", [True, False])
@in_simulated_time
async def test_refusal_of_our_stamp_is_hidden(network, is_stamped):
    async with simulated(network, carries_state=is_stamped) as sidecar:
        amend(sidecar.brokers[1], ApiKey.METADATA, error_code=Rejection.STALE.value)
        at(0.05, lambda: amend(sidecar.brokers[1], ApiKey.METADATA, error_code=0))
        body = await (await sidecar.connect()).ask(request(ApiKey.METADATA, 13, 2, {"topics": []}))
        assert body["error_code"] == (0 if is_stamped else Rejection.STALE.value)


@pytest.mark.parametrize("behind", [VERSIONS, FETCH], ids=["ApiVersions", "Fetch"])
@in_simulated_time
async def test_plain_response_waits_for_read(network, behind):
    async with simulated(network, consistency=NO_BARRIER) as sidecar:
        await sidecar.hold_reads()
        client = await sidecar.connect(first=None)
        await client.send(METADATA + behind)
        assert client.responses == []
        sidecar.catch_up()
        await sleep_until(0.09)
        assert [payload[:4] for payload in client.responses] == [METADATA[8:12], behind[8:12]]


@in_simulated_time
async def test_blocked_response_limits_hold(network):
    async with simulated(network, consistency=NO_BARRIER) as sidecar:
        await sidecar.hold_reads()
        await (await sidecar.connect()).ask(METADATA + ACKS_ONE)
        assert elapsed_s() == about(0.1)


@in_simulated_time
async def test_new_broker_gets_a_port(network):
    async with simulated(network) as sidecar:
        client = await sidecar.connect(first=METADATA)
        await add_broker(sidecar, 3)
        assert ports_in((await client.ask(METADATA))["brokers"]) == our_ports(sidecar, 3)


@pytest.mark.parametrize("size", [0, 100_000], ids=["whole", "streamed"])
@in_simulated_time
async def test_new_leader_gets_a_port(network, size):
    async with simulated(network) as sidecar:
        client = await sidecar.connect()
        leader = await add_broker(sidecar, 3)
        moved = {"error_code": ErrorCode.NOT_LEADER_OR_FOLLOWER, "current_leader": {"leader_id": 3, "leader_epoch": 1}}
        body = {
            "responses": [{"partitions": [{"records": bytes(size)}, moved]}],
            "node_endpoints": [{"node_id": 3, "host": leader.address.host, "port": leader.address.port}],
        }

        async def respond_in_two_parts(fetch):
            data = frame(fetch.payload[4:8] + b"\0" + encode_response(ApiKey.FETCH, 17, body))
            await fetch.send(data[:50])
            await fetch.send(data[50:])

        sidecar.brokers[1].handlers[ApiKey.FETCH] = respond_in_two_parts
        response = await client.ask(request(ApiKey.FETCH, 17, 2, {}))
        assert ports_in(response["node_endpoints"]) == our_ports(sidecar, 3)[2:]


@in_simulated_time
async def test_malformed_response_closes(network, caplog):
    async with simulated(network) as sidecar:
        sidecar.brokers[1].handlers[ApiKey.METADATA] = lambda read: read.send(frame(read.payload[4:8] + bytes(3)))
        assert await (await sidecar.connect()).ask(METADATA) is None
        await instant()
        assert sidecar.close_causes == {"broker_malformed": 1}
    assert f"client {PEER} closed: malformed response from a broker: " in caplog.text


@in_simulated_time
async def test_response_without_ports_closes(network, caplog):
    async with simulated(network) as sidecar:
        client = await sidecar.connect()
        amend(sidecar.brokers[1], ApiKey.METADATA, brokers=[{"node_id": -5, "host": "127.0.0.1", "port": 9001}])
        assert await client.ask(METADATA) is None
        await instant()
        assert sidecar.close_causes == {"no_node_port": 1}
    why = "listener default has no node port for any of the brokers; widen its node_ports"
    assert ("ERROR", f"client {PEER} closed: {why}") in logged(caplog)


@in_simulated_time
async def test_late_response_is_ignored(network):
    async with simulated(network, consistency=NO_BARRIER) as sidecar:
        await sidecar.create_topic()
        client = await sidecar.connect(2, first=METADATA)
        delay(sidecar.brokers[1], ApiKey.METADATA, 0.5)
        await client.send(METADATA)
        await sleep_until(0.2)
        sidecar.app.driver.clients[0].close("shutdown")
        await sleep_until(1)
        assert (len(sidecar.reads(1)), len(client.responses)) == (2, 1)


@pytest.mark.parametrize(("throttle_ms", "channels"), [(0, 1), (1, 2)])
@in_simulated_time
async def test_throttled_channel_is_replaced(network, throttle_ms, channels):
    async with simulated(network, consistency=NO_BARRIER) as sidecar:
        await sidecar.create_topic()
        amend(sidecar.brokers[1], ApiKey.METADATA, throttle_time_ms=throttle_ms)
        client = await sidecar.connect(2, first=METADATA)
        await client.ask(METADATA)
        assert len({read.connection for read in sidecar.reads(1)}) == channels


@in_simulated_time
async def test_resent_read_drops_first_response(network):
    """The channel is lost while its large response is being rewritten in pieces."""
    async with simulated(network, consistency=NO_BARRIER) as sidecar:
        await sidecar.create_topic()
        client = await sidecar.connect(2, first=METADATA)
        broker = sidecar.brokers[1]
        describe = broker.handlers[ApiKey.METADATA]

        def respond_and_hang_up(read):
            broker.handlers[ApiKey.METADATA] = lambda again: describe(again) | ORDERS
            asyncio.get_running_loop().call_soon(broker.hang_up, read.connection)
            return describe(read) | {"topics": [{"name": "t" * 200}] * 2000}

        broker.handlers[ApiKey.METADATA] = respond_and_hang_up
        # The response to a read that may create topics is searched for missing topics, which takes many pieces.
        may_create = {**ORDERS, "allow_auto_topic_creation": True}
        body = await client.ask(request(ApiKey.METADATA, 12, 2, may_create, about="reader"))
        await sleep_until(5)
        assert [topic["name"] for topic in body["topics"]] == ["orders"]
        assert (len(sidecar.reads(1)), len(client.responses)) == (3, 2)
