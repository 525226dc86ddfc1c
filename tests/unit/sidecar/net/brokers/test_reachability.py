"""A client whose broker has gone is closed once its port has the state that it should meet next."""

import asyncio
import socket
from types import SimpleNamespace

import pytest

from tests.support.fake_broker import FakeCluster
from tests.support.sidecar_app import FAST, serving
from tests.support.waiting import until
from tests.unit.sidecar.core.conversation import Conversation
from tidegate.config.values import HostPort
from tidegate.sidecar.core.cluster.events import Address
from tidegate.sidecar.net.brokers import reachability
from tidegate.sidecar.net.brokers.reachability import PortState, Reachability


@pytest.fixture
def server():
    with socket.create_server(("127.0.0.1", 0)) as found:
        yield found


@pytest.fixture
async def ports(server, monkeypatch):
    for name in ("CHECK_TIMEOUT_S", "_ATTEMPT_TIMEOUT_S", "ACCEPTED_S"):
        monkeypatch.setattr(reachability, name, 600)
    address = server.getsockname()
    pool = SimpleNamespace(
        cluster=Conversation(brokers=1).core.cluster,
        endpoint=lambda node_id: asyncio.sleep(0, (*address, None, None)),
        connector=SimpleNamespace(resolve=lambda server: asyncio.sleep(0, [])),
    )
    found = Reachability(pool, list, lambda: None)
    found.watch(Address(1, *address))
    yield found
    found.close()


def ends(ports, node_id=1, *, was_open=True):
    """Returns a list that gets the state of the port when the client may be closed."""
    states = []
    ports.connection_ended(node_id, lambda: states.append(ports.state(node_id)), was_open=was_open)
    return states


@pytest.mark.parametrize("state", [PortState.ACCEPTS, PortState.REFUSES])
async def test_only_the_first_client_waits_for_an_attempt(ports, server, state):
    if state is PortState.REFUSES:
        server.close()
    first = ends(ports)
    assert first == []
    await until(lambda: first)
    assert first == ends(ports) == [state]
    assert ends(ports, was_open=False) == ([] if state is PortState.ACCEPTS else [state]), "a failure is news"


async def test_no_client_waits_for_an_unknown_broker_nor_at_the_stop(ports):
    assert ends(ports, 2) == [PortState.REFUSES]
    waiting = ends(ports)
    ports.close()
    assert waiting == ends(ports) == [PortState.ACCEPTS]


async def test_a_listener_names_the_brokers_whose_ports_refuse():
    async with FakeCluster(2) as cluster, serving(str(cluster.brokers[1].address), cluster={"probe": FAST}) as sidecar:
        (listener,) = sidecar.app.driver.listeners
        assert listener.refusing == []
        await cluster.brokers[2].stop()
        await until(lambda: sidecar.app._reachability.state(2) is PortState.REFUSES)
        assert listener.refusing == [2]


async def test_the_bootstrap_port_accepts_if_a_server_does_that_cannot_describe_the_cluster(server):
    """Its clients then meet a close, as they would there."""
    pool = SimpleNamespace(
        cluster=Conversation(brokers=0).core.cluster,
        discovery=SimpleNamespace(rounds=1, fault="it closed the connection"),
        connector=SimpleNamespace(resolve=lambda address: asyncio.sleep(0, [address])),
    )
    states = []
    ports = Reachability(pool, lambda: [HostPort(*server.getsockname())], lambda: states.append(ports.state(None)))
    assert ports.state(None) is PortState.QUEUES
    ports.review()
    await until(lambda: states)
    assert states == [PortState.ACCEPTS]
