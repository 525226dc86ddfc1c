"""Node ports when brokers come and go: a port that clients are given leads to the broker that they are told."""

import asyncio

import pytest
from kio.schema.metadata.v12 import MetadataResponse

from tests.support.fake_broker import FakeBroker, FakeCluster
from tests.support.raw_client import RawConnection
from tests.support.sidecar_app import ALL_TOPICS, ServingSidecar, running, serving, settings
from tests.support.state_client import StateClient
from tests.support.waiting import PATIENCE_S, until
from tests.unit.sidecar.advertised import advertised, clusters_reached
from tidegate.codec.api_keys import ApiKey
from tidegate.config.values import PortRange
from tidegate.sidecar.core.cluster.ids import NodeId


async def replace(cluster: FakeCluster, former: int, new: FakeBroker) -> None:
    await cluster.brokers.pop(former).stop()
    await new.start()
    cluster.brokers[new.node_id] = new


async def is_served(sidecar: ServingSidecar, broker: FakeBroker) -> bool:
    """Whether the port that was broker 2's at the start leads to this broker."""
    before = len(broker.asked_for(ApiKey.LIST_GROUPS))
    async with asyncio.timeout(PATIENCE_S):
        while sidecar.app._listeners[0].ports.port(NodeId(broker.node_id)) != sidecar.nodes[2].port:
            sidecar.app.discovery.refresh()
            await asyncio.sleep(0.01)
        async with await StateClient.open(sidecar.nodes[2]) as client:
            await client.ask(ApiKey.LIST_GROUPS, 0, {})
    return len(broker.asked_for(ApiKey.LIST_GROUPS)) == before + 1


async def test_the_port_of_a_broker_that_left_is_reused() -> None:
    async with FakeCluster(4) as cluster, serving(str(cluster.brokers[1].address)) as sidecar:
        second, ninth = cluster.brokers[2], FakeBroker(cluster, 9)
        for broker in (second, ninth):
            broker.handlers[ApiKey.LIST_GROUPS] = lambda request: {"error_code": 0, "groups": []}
        assert await is_served(sidecar, second)
        await replace(cluster, 2, ninth)
        assert await is_served(sidecar, ninth)
        await replace(cluster, 9, second)
        assert await is_served(sidecar, second)


async def test_a_broker_is_in_repeated_responses_once_it_has_a_port(monkeypatch: pytest.MonkeyPatch) -> None:
    async with FakeCluster(4) as cluster, serving(str(cluster.brokers[1].address)) as sidecar:
        (listener,), known = sidecar.app._listeners, sidecar.app.driver.core.cluster
        retry = listener.retry
        monkeypatch.setattr(listener, "retry", lambda: None)
        cluster.brokers[5] = FakeBroker(cluster, 5)
        await cluster.brokers[5].start()
        sidecar.app.discovery.refresh()
        await until(lambda: listener.without_port == {5})
        await cluster.brokers.pop(2).stop()
        await until(lambda: not known.view.brokers[NodeId(2)].up)
        sidecar.app.discovery.refresh()
        await until(lambda: 2 not in known.members.addresses)
        async with await RawConnection.open(sidecar.nodes[1]) as client:
            await client.api_versions()
            first = await client.ask(ALL_TOPICS, MetadataResponse)
            assert {broker.node_id for broker in first.brokers} == {1, 3, 4}
            retry()
            later = await client.ask(ALL_TOPICS, MetadataResponse)
            assert {broker.node_id for broker in later.brokers} == {1, 3, 4, 5}


@pytest.mark.parametrize(
    ("taken", "served"),
    [pytest.param(1, {1, 2}, marks=pytest.mark.logs("give each sidecar its own node_ports")), (3, {1})],
    ids=["another is free", "none is free"],
)
async def test_a_port_that_the_sidecar_of_another_cluster_has_is_not_advertised(taken, served):
    async with (
        FakeCluster(1, cluster_id="ours") as ours,
        FakeCluster(taken, cluster_id="theirs") as theirs,
        running(settings(ours.brokers[1].address)) as sidecar,
    ):
        await sidecar.ready()
        config = settings(theirs.brokers[1].address)
        overlapping = PortRange(sidecar.first_port + 1, sidecar.first_port + taken)
        listener = config.listeners[0].model_copy(update={"node_ports": overlapping})
        async with running(config.model_copy(update={"listeners": (listener,)})) as other:
            await other.ready()
            ours.brokers[2] = FakeBroker(ours, 2)
            await ours.brokers[2].start()
            directly = await clusters_reached(ours.brokers[1].address)
            assert directly == {1: "ours", 2: "ours"}
            assert await clusters_reached(sidecar.bootstrap) == dict.fromkeys(served, "ours")
        await until(lambda: sidecar.app.readiness().ready)
        assert await clusters_reached(sidecar.bootstrap) == directly


async def test_brokers_keep_their_ports_after_a_restart_while_broker_0_is_away():
    cluster = FakeCluster(2)
    cluster.brokers[0] = FakeBroker(cluster, 0)
    async with cluster:
        config = settings(cluster.brokers[1].address)
        async with running(config) as sidecar:
            await sidecar.ready()
            before = await advertised(sidecar.bootstrap)
        away = cluster.brokers.pop(0)
        async with running(config) as sidecar:
            await sidecar.ready()
            cluster.brokers[0] = away
            assert await advertised(sidecar.bootstrap) == before
