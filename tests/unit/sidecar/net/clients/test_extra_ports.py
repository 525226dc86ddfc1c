"""More brokers than node ports: all are served, unless the range is configured."""

from functools import partial

import pytest

from tests.support.fake_broker import FakeCluster
from tests.support.kafka.ports import free_ports
from tests.support.sidecar_app import occupied, running, settings
from tests.support.waiting import until
from tests.unit.sidecar.advertised import advertised, clusters_reached
from tidegate.config.load import from_arguments
from tidegate.config.sidecar import SidecarConfig
from tidegate.config.values import PortRange
from tidegate.sidecar.app import App
from tidegate.sidecar.core.messages.addresses import ExtraPorts
from tidegate.sidecar.net.clients import extra_ports as module
from tidegate.sidecar.net.clients.extra_ports import extra_ports
from tidegate.sidecar.net.clients.sockets import Sockets


def extra_of(*listeners, **sections):
    tree = {"cluster": {"bootstrap_servers": ["kafka:9092"]}, "listeners": list(listeners), **sections}
    config = SidecarConfig.model_validate(tree)
    return extra_ports(config, config.listeners[0])


def test_the_default_range_goes_on_up_to_19999():
    config = from_arguments(bootstrap="kafka:9092")
    assert extra_ports(config, config.listeners[0]) == extra_of({}) == ExtraPorts(range(19200, 20000))


@pytest.mark.parametrize("listener", [{"node_ports": "19101-19199"}, {"advertised_node_ports": "30001-30099"}])
def test_a_configured_or_mapped_range_is_a_limit(listener):
    assert not extra_of(listener).ports


def test_ports_of_the_configuration_are_reserved_where_they_would_collide():
    near = {"name": "near", "bind": "127.0.0.1:19292", "node_ports": "19301-19302"}
    far = {"name": "far", "bind": "127.0.0.2:19392", "node_ports": "19401-19402"}
    found = extra_of({}, near, far, admin={"bind": "127.0.0.1:19464"}, cluster={"bootstrap_servers": "localhost:19500"})
    assert found.reserved == {19292, 19301, 19302, 19464, 19500}


@pytest.fixture
def ports(monkeypatch):
    """Two free ports that stand for the default range, and four extra ones behind them."""
    monkeypatch.setattr(module, "EXTRA_PORTS", 4)
    return free_ports(6)


def unconfigured(cluster, ports, **sections):
    config = settings(cluster.brokers[1].address, **sections)
    listener = config.listeners[0].model_copy(update={"node_ports": PortRange(ports[0], ports[1])})
    listener.model_fields_set.remove("node_ports")
    return config.model_copy(update={"listeners": (listener,)})


async def served(sidecar):
    await sidecar.ready()
    found = {node_id: at.port for node_id, at in (await advertised(sidecar.bootstrap)).items()}
    assert await clusters_reached(sidecar.bootstrap) == dict.fromkeys(found, "fake")
    return found


async def test_all_brokers_are_served_at_the_same_ports_after_a_restart(ports):
    async with FakeCluster(4) as cluster:
        for _ in range(2):
            async with running(unconfigured(cluster, ports)) as sidecar:
                assert await served(sidecar) == dict(zip((1, 2, 3, 4), ports, strict=False))
            cluster.brokers = dict(reversed(cluster.brokers.items()))


@pytest.mark.logs("give each sidecar its own node_ports")
async def test_a_taken_extra_port_does_not_fail_the_start_and_the_spare_one_is_remembered(ports, tmp_path):
    expected = {1: ports[0], 2: ports[1], 3: ports[5], 4: ports[3]}
    async with FakeCluster(4) as cluster:
        config = unconfigured(cluster, ports, state_file=str(tmp_path / "state.json"))
        with occupied(ports[2]):
            async with running(config) as sidecar:
                assert await served(sidecar) == expected
        async with running(config) as sidecar:
            assert await served(sidecar) == expected


async def test_a_successor_takes_over_the_extra_ports(ports, monkeypatch):
    async with FakeCluster(4) as cluster:
        config = unconfigured(cluster, ports)
        async with running(config) as former:
            before = await served(former)
            former.app.hand_over()
            await until(former.task.done)
        # Without the sockets, broker 3 would now take the port of broker 1.
        await cluster.brokers.pop(1).stop()
        monkeypatch.setattr("tests.support.sidecar_app.App", partial(App, sockets=Sockets(former.app.for_successor)))
        bootstrap = settings(cluster.brokers[2].address).cluster
        async with running(config.model_copy(update={"cluster": bootstrap})) as successor:
            assert await served(successor) == {node_id: before[node_id] for node_id in (2, 3, 4)}
