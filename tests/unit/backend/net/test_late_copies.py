"""Whole nodes, where a request that a broker has given up reaches the controller after all."""

import asyncio
from contextlib import AsyncExitStack
from dataclasses import replace

import pytest

from tests.support.kafka.ports import HOST, free_ports
from tests.support.state_client import StateClient
from tests.support.waiting import until
from tests.unit.backend.net.late_relay import LateRelay
from tidegate.backend.cluster import Backend
from tidegate.backend.cluster_settings import BrokerNode, ClusterSettings
from tidegate.backend.net.quorum.connection_pool import ConnectionPool
from tidegate.codec.api_keys import ApiKey
from tidegate.codec.error_codes import ErrorCode

pytestmark = pytest.mark.ci

VOTERS = (3001, 3002, 3003)
FIRST = VOTERS[0]
TOPIC = 2
"""The resource type of a topic's configs."""


class Nodes:
    """One `Backend` for each node. Broker 1 reaches the first controller through the relay; broker 2 directly."""

    def __init__(self, stack):
        self.settings = ClusterSettings(
            cluster_id="c",
            controllers={voter: (HOST, *free_ports(1)) for voter in VOTERS},
            brokers=(BrokerNode(node_id=1), BrokerNode(node_id=2)),
            # Leaders resign on request here, and must not fail because the machine is busy.
            fetch_timeout_ms=10_000,
        )
        self.relay = LateRelay(self.settings.controllers[FIRST])
        self.running = {}
        self._stack = stack

    async def start(self, node_id):
        settings = replace(self.settings, local=frozenset({node_id}))
        if node_id == 1:
            settings = replace(settings, controllers={**settings.controllers, FIRST: self.relay.address})
        self.running[node_id] = await self._stack.enter_async_context(Backend(settings))

    async def stop(self, node_id):
        await self.running.pop(node_id).stop()

    async def leader(self):
        def active():
            return [voter for voter in VOTERS if self.running[voter].controllers[voter].is_active]

        await until(active)
        return active()[0]

    async def fail_over(self):
        """Lets the leader resign. Of successors with equal logs, the lowest id wins."""
        leader = await self.leader()
        controller = self.running[leader].controllers[leader]
        epoch = controller.epoch
        self.running[leader].network.drivers[leader].resign()
        await until(lambda: controller.epoch > epoch)

    async def elect_first(self):
        while await self.leader() != FIRST:
            await self.fail_over()

    async def image(self):
        """The image of the active controller."""
        return self.running[await self.leader()].controller.image

    async def ask(self, api_key, api_version, body, *, via=1):
        async with await StateClient.open(self.running[via].broker(via).address) as client:
            return (await client.ask(api_key, api_version, body)).errors()

    async def create(self, *, via=1):
        topic = {"name": "orders", "num_partitions": 1, "replication_factor": 1, "assignments": [], "configs": []}
        assert await self.ask(ApiKey.CREATE_TOPICS, 7, {"topics": [topic], "timeout_ms": 0}, via=via) == {0}

    async def delete(self, timeout_ms=0):
        return await self.ask(ApiKey.DELETE_TOPICS, 5, {"topic_names": ["orders"], "timeout_ms": timeout_ms})

    async def retain(self, retention_ms, *, via=1):
        config = {"name": "retention.ms", "config_operation": 0, "value": str(retention_ms)}
        resource = {"resource_type": TOPIC, "resource_name": "orders", "configs": [config]}
        body = {"resources": [resource], "validate_only": False}
        assert await self.ask(ApiKey.INCREMENTAL_ALTER_CONFIGS, 1, body, via=via) == {0}


@pytest.fixture
async def nodes():
    """The first controller leads, and broker 2 serves."""
    async with AsyncExitStack() as stack:
        nodes = Nodes(stack)
        await stack.enter_async_context(nodes.relay)
        for node_id in (*VOTERS, 2):
            await nodes.start(node_id)
        await nodes.elect_first()
        yield nodes


async def repeated(nodes, api_key, request, *, fails_over):
    """Runs a request whose first copy is withheld; returns that copy when the first controller leads."""
    copy = nodes.relay.withhold(api_key, closes=not fails_over)
    asking = asyncio.create_task(request)
    await copy.taken.wait()
    if fails_over:
        await nodes.fail_over()
    await asking
    await nodes.elect_first()
    return copy


either_epoch = pytest.mark.parametrize("fails_over", [False, True], ids=["same epoch", "later epoch"])


@either_epoch
async def test_late_deletion_spares_the_new_topic(nodes, fails_over):
    await nodes.start(1)
    await nodes.create()
    copy = await repeated(nodes, ApiKey.ENVELOPE, nodes.delete(), fails_over=fails_over)
    await nodes.create(via=2)
    await copy.deliver()
    assert "orders" in (await nodes.image()).topics.by_name


@either_epoch
async def test_late_config_keeps_the_new_value(nodes, fails_over):
    await nodes.start(1)
    await nodes.create()
    copy = await repeated(nodes, ApiKey.ENVELOPE, nodes.retain(1000), fails_over=fails_over)
    await nodes.retain(2000, via=2)
    configs = (await nodes.image()).configs
    await copy.deliver()
    assert (await nodes.image()).configs == configs


async def test_next_write_supersedes_a_timed_out_one(nodes):
    await nodes.start(1)
    await nodes.create()
    copy = nodes.relay.withhold(ApiKey.ENVELOPE, closes=False)
    assert await nodes.delete(timeout_ms=1000) == {ErrorCode.REQUEST_TIMED_OUT}
    await nodes.retain(2000)
    await copy.deliver()
    assert "orders" in (await nodes.image()).topics.by_name


async def test_overtaken_write_is_sent_once(nodes):
    await nodes.start(1)
    await nodes.create()
    overtaken = nodes.relay.withhold(ApiKey.ENVELOPE, closes=False)
    deleting = asyncio.create_task(nodes.delete())
    await overtaken.taken.wait()
    await repeated(nodes, ApiKey.ENVELOPE, nodes.retain(2000), fails_over=False)
    repetition = nodes.relay.withhold(ApiKey.ENVELOPE, closes=False)
    await overtaken.deliver()
    assert await deleting == {0}
    assert not repetition.taken.is_set()
    assert "orders" not in (await nodes.image()).topics.by_name


async def test_restart_supersedes_the_former_writes(nodes):
    await nodes.start(1)
    await nodes.create()
    copy = await repeated(nodes, ApiKey.ENVELOPE, nodes.delete(), fails_over=False)
    await nodes.stop(1)
    await nodes.start(1)
    await nodes.create()
    await copy.deliver()
    assert "orders" in (await nodes.image()).topics.by_name


@either_epoch
async def test_late_registration_spares_the_next_process(nodes, fails_over):
    copy = await repeated(nodes, ApiKey.BROKER_REGISTRATION, nodes.start(1), fails_over=fails_over)
    await nodes.stop(1)
    await nodes.start(1)
    registration = (await nodes.image()).cluster.brokers[1]
    await copy.deliver()
    assert (await nodes.image()).cluster.brokers[1] == registration


async def test_late_registration_revives_no_broker(nodes):
    copy = await repeated(nodes, ApiKey.BROKER_REGISTRATION, nodes.start(1), fails_over=False)
    await nodes.stop(1)
    assert await nodes.ask(ApiKey.UNREGISTER_BROKER, 0, {"broker_id": 1}, via=2) == {0}
    await copy.deliver()
    assert 1 not in (await nodes.image()).cluster.brokers


@either_epoch
async def test_late_heartbeat_unfences_no_stopped_broker(nodes, fails_over):
    await nodes.start(1)
    copy = await repeated(nodes, ApiKey.BROKER_HEARTBEAT, asyncio.sleep(0), fails_over=fails_over)
    await nodes.stop(1)
    await until(lambda: nodes.running[2].broker(2).publication.image.cluster.brokers[1].fenced)
    await copy.deliver()
    assert (await nodes.image()).cluster.brokers[1].fenced


async def test_shutdown_supersedes_the_heartbeat_in_flight(nodes):
    await nodes.start(1)
    copy = nodes.relay.withhold(ApiKey.BROKER_HEARTBEAT, closes=False)
    await copy.taken.wait()
    await nodes.stop(1)
    await until(lambda: nodes.running[2].broker(2).publication.image.cluster.brokers[1].fenced)
    await copy.deliver()
    assert (await nodes.image()).cluster.brokers[1].fenced


async def test_late_shutdown_spares_the_next_process(nodes):
    await nodes.start(1)
    copy = await repeated(nodes, ApiKey.BROKER_HEARTBEAT, nodes.stop(1), fails_over=False)
    await nodes.start(1)
    await copy.deliver()
    assert not (await nodes.image()).cluster.brokers[1].fenced


async def test_given_up_connection_is_reset():
    accepted = asyncio.Queue()
    async with await asyncio.start_server(lambda *streams: accepted.put_nowait(streams), HOST, 0) as server:
        pool = ConnectionPool(*server.sockets[0].getsockname(), "broker-1", lambda: None)
        sending = asyncio.create_task(pool.send(ApiKey.UNREGISTER_BROKER, 0, {"broker_id": 1}, 60))
        reader, writer = await accepted.get()
        await reader.readexactly(1)
        sending.cancel()
        try:
            with pytest.raises(ConnectionResetError):
                await reader.read()
        finally:
            writer.close()
