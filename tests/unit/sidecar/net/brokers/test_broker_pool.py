"""The sidecar's own connections to a broker end with its address, also one that is still being opened."""

import asyncio
from types import SimpleNamespace

import pytest

from tests.support.fake_broker import FakeBroker, FakeCluster, FakeRequest
from tests.support.sidecar_app import serving
from tests.support.systems import needs_other_host
from tests.support.waiting import until
from tests.unit.sidecar.core.conversation import Conversation
from tidegate.codec.api_keys import ApiKey
from tidegate.config.values import HostPort
from tidegate.sidecar.core.cluster.actions import OpenChannel, Unwatch, Watch
from tidegate.sidecar.core.cluster.events import Address, ChannelClosed, ProbeClosed
from tidegate.sidecar.core.cluster.ids import OWN, NodeId
from tidegate.sidecar.core.exchanges.events import Event
from tidegate.sidecar.net.brokers.broker_unavailable import BrokerUnavailable
from tidegate.sidecar.net.brokers.discovery import ClusterUnreachable, Discovery


async def test_a_link_to_a_former_address_reports_nothing() -> None:
    async with FakeCluster(2) as cluster, serving(str(cluster.brokers[1].address)) as sidecar:
        driver, old = sidecar.app.driver, cluster.brokers[2]
        await until(lambda: NodeId(2) in driver.core.cluster.live)

        async def never(_: FakeRequest) -> None:
            await asyncio.Event().wait()

        old.handlers[ApiKey.API_VERSIONS] = never
        asked = len(old.asked)
        driver.broker_pool.execute(OpenChannel(NodeId(2), OWN))
        await until(lambda: len(old.asked) > asked)
        events: list[Event] = []
        handle = driver.handle

        def noted(event: Event) -> None:
            events.append(event)
            handle(event)

        driver.handle = noted  # type: ignore[method-assign]  # notes what passes
        cluster.brokers[2] = moved = FakeBroker(cluster, 2)
        await moved.start()
        driver.broker_pool.execute(Unwatch(NodeId(2)))
        driver.broker_pool.execute(Watch(Address(NodeId(2), *moved.address)))
        driver.broker_pool.execute(OpenChannel(NodeId(2), OWN))
        await until(lambda: (NodeId(2), OWN) in driver.core.gate.channels.established)
        assert not [event for event in events if isinstance(event, ChannelClosed | ProbeClosed)], (
            "the core would take it for the end of the new connection"
        )
        await old.stop()


@needs_other_host
async def test_a_broker_is_found_at_any_address_of_its_host(monkeypatch: pytest.MonkeyPatch) -> None:
    async def resolve(host: str, port: int) -> list[tuple[str, int]]:
        return [("127.0.0.2", port), ("127.0.0.2", port), ("127.0.0.1", port)]

    monkeypatch.setattr("tidegate.sidecar.net.brokers.advertised_hosts.resolve", resolve)
    async with FakeCluster(2) as cluster, serving(str(cluster.brokers[1].address)) as sidecar:
        await until(lambda: {NodeId(1), NodeId(2)} <= set(sidecar.app.driver.core.cluster.live))


async def test_discovery_opens_no_connection_to_a_known_broker() -> None:
    async with FakeCluster(2) as cluster, serving(str(cluster.brokers[1].address)) as sidecar:
        discovery, known = sidecar.app.discovery, sidecar.app.driver.core.cluster
        await until(lambda: len(known.live) == 2 and known.view.head is not None)
        accepted = [broker.accepted for broker in cluster.brokers.values()]
        for _ in range(3):
            rounds = discovery.rounds
            discovery.refresh()
            await until(lambda rounds=rounds: discovery.rounds > rounds)  # type: ignore[misc]  # of this iteration
        assert [broker.accepted for broker in cluster.brokers.values()] == accepted


async def test_after_an_upgrade_a_live_broker_is_asked_second(monkeypatch: pytest.MonkeyPatch) -> None:
    """Each server that hangs ahead of it would add a second to the pause of all clients."""
    first, second, third, unlisted = (HostPort("127.0.0.1", port) for port in (1, 2, 3, 4))
    asked = []

    async def refuse(self, server):
        asked.append(server)
        raise BrokerUnavailable("connect", "refused")

    core = Conversation(brokers=1).core
    monkeypatch.setattr(Discovery, "_ask_server", refuse)
    discovery = Discovery(
        SimpleNamespace(cluster=core.cluster, probes=core.probes), [first, second, third], timeout_ms=1000
    )
    discovery.also_ask([third, unlisted, first])
    with pytest.raises(ClusterUnreachable):
        await discovery.list_brokers()
    assert asked == [first, third, unlisted, second]
