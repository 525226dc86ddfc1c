"""Brokers are dialled at the addresses in Metadata, also where a gateway leaves DescribeCluster as it is."""

import contextlib

import pytest

from tests.support.fake_login import FakeSasl
from tests.support.simulated_time import in_simulated_time
from tests.unit.sidecar.net.brokers.direct_client import direct_metadata
from tests.unit.sidecar.net.brokers.network import plain_login, wait
from tests.unit.sidecar.net.messages import request
from tests.unit.sidecar.net.simulated_sidecar import METADATA, simulated
from tidegate.codec.api_keys import ApiKey
from tidegate.config.sidecar import ClusterSecurity
from tidegate.config.values import HostPort
from tidegate.sidecar.survey import surveying

GATEWAY, SECOND_GATEWAY, INNER = "127.0.1.1", "127.0.2.1", "127.0.0.1"
DESCRIBE_CLUSTER = request(ApiKey.DESCRIBE_CLUSTER, 2, 7, {"include_fenced_brokers": True}, about="reader")
ROUND_S = 130
"""An idle sidecar has run discovery after this time."""


class Gateway:
    """Has the brokers' own ports at another IP address, and names that address in Metadata alone.

    The next cluster that the network starts is behind it. As in Kafka, Metadata omits fenced brokers.

    Attributes:
        unregistered: the brokers that no response lists.
    """

    def __init__(self, network, host=GATEWAY):
        self.unregistered = set()
        self._network = network
        self._start_cluster = network.cluster
        network.cluster = self._cluster
        self.move_to(host)

    def move_to(self, host):
        self.host = host
        if host != INNER:
            for port in (9001, 9002, 9003):
                self._network.listeners[host, port] = lambda port=port: self._network.listeners[INNER, port]()

    async def _cluster(self, *arguments, **named):
        cluster = await self._start_cluster(*arguments, **named)
        addresses, metadata = cluster.addresses, cluster.metadata

        def rewritten():
            live = [each for each in metadata()["brokers"] if each["node_id"] not in cluster.fenced]
            return metadata() | {"brokers": [each | {"host": self.host} for each in live]}

        cluster.addresses = lambda: {n: at for n, at in addresses().items() if n not in self.unregistered}
        cluster.metadata = rewritten
        return cluster


@contextlib.asynccontextmanager
async def behind_gateway(network, security=None, **arguments):
    section = {"bootstrap_servers": [f"{GATEWAY}:9001"], "security": security or {}}
    async with simulated(network, broker_count=3, cluster=section, **arguments) as sidecar:
        await wait(3)
        yield sidecar


def hosts_dialled(network):
    return {host for _, (host, _) in network.dialled}


def watched(sidecar):
    return {node_id: at.host for node_id, at in sidecar.app.driver.core.cluster.members.addresses.items()}


def own_requests(cluster, api_key):
    asked = [each for broker in cluster.brokers.values() for each in broker.asked_for(api_key)]
    return len([each for each in asked if each.client_id != "reader"])


@pytest.mark.parametrize("brokers_are_reachable", [False, True])
@in_simulated_time
async def test_dials_what_a_direct_client_dials(network, brokers_are_reachable):
    Gateway(network)
    if not brokers_are_reachable:
        network.faults |= {(INNER, port): OSError("No route to host") for port in (9001, 9002, 9003)}
    async with behind_gateway(network) as sidecar:
        direct = await direct_metadata(network, GATEWAY, 9001)
        for node_id in (1, 2, 3):
            client = await sidecar.connect(node_id)
            assert client.closed_s is None
            assert len((await client.ask(METADATA))["brokers"]) == len(direct["brokers"]) == 3
            assert len((await client.ask(DESCRIBE_CLUSTER))["brokers"]) == 3
        await wait(ROUND_S)
        assert hosts_dialled(network) == {broker["host"] for broker in direct["brokers"]} == {GATEWAY}


@pytest.mark.parametrize("host", [GATEWAY, INNER])
@in_simulated_time
async def test_metadata_is_asked_for_only_when_the_list_changes(network, host):
    Gateway(network).move_to(host)
    async with behind_gateway(network) as sidecar:
        cluster = sidecar.cluster
        before = own_requests(cluster, ApiKey.METADATA)
        await wait(2 * ROUND_S)
        assert own_requests(cluster, ApiKey.DESCRIBE_CLUSTER) > 3
        assert own_requests(cluster, ApiKey.METADATA) == before
        cluster.fenced = {3}
        await wait(2 * ROUND_S)
        assert own_requests(cluster, ApiKey.METADATA) == before + 1


@in_simulated_time
async def test_unreachable_broker_is_found_at_its_new_address(network):
    gateway = Gateway(network)
    async with behind_gateway(network) as sidecar:
        gateway.move_to(SECOND_GATEWAY)
        del network.listeners[GATEWAY, 9002]
        for wire in network.open_wires:
            if wire.socket.peer == (GATEWAY, 9002):
                wire.breaks()
        await wait(ROUND_S)
        assert watched(sidecar) == dict.fromkeys((1, 2, 3), SECOND_GATEWAY)


@in_simulated_time
async def test_new_address_in_a_clients_metadata_is_followed(network):
    gateway = Gateway(network)
    async with behind_gateway(network) as sidecar:
        gateway.move_to(SECOND_GATEWAY)
        await (await sidecar.connect()).ask(METADATA)
        await wait(ROUND_S)
        assert watched(sidecar) == dict.fromkeys((1, 2, 3), SECOND_GATEWAY)


@in_simulated_time
async def test_fenced_broker_keeps_its_address(network):
    Gateway(network)
    async with behind_gateway(network) as sidecar:
        sidecar.cluster.fenced = {3}
        await sidecar.brokers[3].stop()
        del network.listeners[GATEWAY, 9003]
        await wait(ROUND_S)
        assert sidecar.app.driver.core.cluster.members.fenced[3].host == GATEWAY
        assert hosts_dialled(network) == {GATEWAY}


@in_simulated_time
async def test_new_broker_in_a_clients_description(network):
    gateway = Gateway(network)
    gateway.unregistered = {3}
    async with behind_gateway(network) as sidecar:
        client = await sidecar.connect()
        await wait(10)
        gateway.unregistered = set()
        brokers = (await client.ask(DESCRIBE_CLUSTER))["brokers"]
        await wait(6)
        ports = sidecar.app.driver.listeners[0].ports
        assert [(each["host"], each["port"]) for each in brokers] == [ports.advertised(n) for n in (1, 2, 3)]
        assert (watched(sidecar)[3], hosts_dialled(network)) == (GATEWAY, {GATEWAY})


@in_simulated_time
async def test_clients_description_moves_no_broker_without_a_login(network):
    Gateway(network)
    async with behind_gateway(network, plain_login(), sasl=FakeSasl({"bob": "secret"})) as sidecar:
        client = await sidecar.connect(None)
        await client.log_in("bob")
        await client.ask(METADATA)
        assert len((await client.ask(DESCRIBE_CLUSTER))["brokers"]) == 3
        await wait(5)
        assert (watched(sidecar)[2], hosts_dialled(network)) == (GATEWAY, {GATEWAY})


@pytest.mark.parametrize(
    ("host", "is_fenced_later", "is_asked"),
    [(GATEWAY, False, False), (GATEWAY, True, True), (INNER, False, True)],
    ids=["never in Metadata", "once in Metadata", "no gateway"],
)
@in_simulated_time
async def test_commands_ask_a_fenced_broker_only_at_a_known_address(network, host, is_fenced_later, is_asked):
    Gateway(network, host)
    cluster = await network.cluster(3)
    async with surveying([HostPort(host, 9001)], ClusterSecurity()) as client:
        if is_fenced_later:
            await client.survey_with_fenced()
        cluster.fenced = {3}
        survey = await client.survey_with_fenced()
    assert [(each.host, each.answered) for each in survey.brokers] == [(host, True)] * 2
    assert [(each.node_id, each.answered) for each in survey.fenced] == [(3, is_asked)]
    assert hosts_dialled(network) == {host}
