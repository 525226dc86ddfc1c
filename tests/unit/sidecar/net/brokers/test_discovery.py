"""The cluster is described more often while a broker is missing."""

import asyncio
import logging
from types import SimpleNamespace

import pytest

from tests.support.fake_login import FakeSasl
from tests.support.remedies import CHECK_ADDRESS
from tests.support.simulated_time import at, elapsed_s, in_simulated_time
from tests.unit.sidecar.core.conversation import Conversation
from tests.unit.sidecar.net.brokers.network import Owner, amend, failure, ignore, logged, plain_login, settle, wait
from tidegate.codec.api_keys import ApiKey
from tidegate.codec.error_codes import ErrorCode
from tidegate.config.sidecar import ClusterSecurity
from tidegate.config.values import HostPort
from tidegate.sidecar.core.cluster.events import Address, BrokersSeen, ClusterDescribed, LoginRefused
from tidegate.sidecar.net.brokers.broker_monitor import BrokerMonitor
from tidegate.sidecar.net.brokers.connector import Connector
from tidegate.sidecar.net.brokers.description import describe
from tidegate.sidecar.net.brokers.discovery import INTERVAL_S, RETRY_S, ClusterUnreachable, Discovery


@pytest.mark.parametrize(("up", "pause_s"), [((), RETRY_S), ((1,), RETRY_S), ((1, 2), INTERVAL_S)])
async def test_the_next_round_comes_soon_unless_all_brokers_are_up(up, pause_s):
    async def list_brokers():
        return SimpleNamespace(cluster=SimpleNamespace(cluster_id="c", brokers=()))

    talk = Conversation(brokers=2)
    talk.up(*up, at=10)
    discovery = Discovery(
        SimpleNamespace(cluster=talk.core.cluster, probes=talk.core.probes, owner=SimpleNamespace(log_throttle=None)),
        [],
        timeout_ms=1000,
    )
    discovery.list_brokers = list_brokers
    assert await discovery._round() == pause_s


# In simulated time

REFUSED = f"cannot connect: Connection refused; {CHECK_ADDRESS}"


def server(node_id):
    return HostPort("127.0.0.1", 9000 + node_id)


def address(node_id):
    return Address(node_id, "127.0.0.1", 9000 + node_id)


def discovering(*node_ids, security=None, is_idle=False):
    """Returns a discovery with these bootstrap servers, its core, and the owner between them. Nothing is probed."""
    talk = Conversation(brokers=0)
    owner = Owner(talk)
    probes = SimpleNamespace(cluster=talk.core.cluster, is_idle=is_idle)
    monitor = BrokerMonitor(
        owner, probes, Connector(security or ClusterSecurity(), bootstrap=list(map(server, node_ids)))
    )
    found = Discovery(monitor, list(map(server, node_ids)), timeout_ms=2000)
    return SimpleNamespace(discovery=found, talk=talk, owner=owner, monitor=monitor)


async def with_live_brokers(network, *bootstrap, **named):
    """The same once brokers 1 and 2 of three are up, at offsets 10 and 20, with a connection each."""
    cluster = await network.cluster(3)
    it = discovering(*bootstrap, **named)
    it.talk(ClusterDescribed("fake", 1, (address(1), address(2))))
    cluster.listed = {node_id: cluster.brokers[node_id].address for node_id in (1, 2)}
    probes = {}
    for node_id in (1, 2):
        it.talk.up(node_id, at=10 * node_id)
        probes[node_id] = SimpleNamespace(probe_connection=await it.monitor.connector.connect(server(node_id)))
    it.monitor.broker, it.brokers = probes.get, cluster.brokers
    network.dialled.clear()
    return it


def round_times(it):
    """Runs the discovery; returns a list that gets the time of each attempt."""
    times, list_brokers = [], it.discovery.list_brokers
    it.discovery.list_brokers = lambda: times.append(round(elapsed_s(), 6)) or list_brokers()
    it.task = asyncio.create_task(it.discovery.run())
    return times


def dialled(network):
    return [(at_s, port - 9000) for at_s, (_, port) in network.dialled]


@pytest.mark.parametrize("source", ["DescribeCluster", "Metadata after an error", "Metadata", "Metadata v0"])
@in_simulated_time
async def test_the_cluster_is_described_with_its_fenced_brokers_if_the_broker_can(network, source):
    cluster = await network.cluster(2)
    broker, cluster.fenced = cluster.brokers[1], {2}
    if source == "Metadata after an error":
        amend(broker, ApiKey.DESCRIBE_CLUSTER, error_code=ErrorCode.INVALID_REQUEST)
    elif source != "DescribeCluster":
        del broker.versions[ApiKey.DESCRIBE_CLUSTER]
    expected = ClusterDescribed("fake", 1, (address(1), address(2)))
    if source == "Metadata v0":
        broker.versions[ApiKey.METADATA], expected = (0, 0), ClusterDescribed(None, -1, expected.brokers)
    elif source == "DescribeCluster":
        expected = ClusterDescribed("fake", 1, (address(1),), (address(2),))
    assert await describe(await Connector(ClusterSecurity()).connect(server(1))) == expected
    assert all(each.body["include_fenced_brokers"] for each in broker.asked_for(ApiKey.DESCRIBE_CLUSTER))
    assert not any(each.body.get("allow_auto_topic_creation") and each.api_version for each in broker.asked)


@in_simulated_time
async def test_a_controller_and_a_cluster_without_live_brokers_describe_nothing(network):
    cluster = await network.cluster()
    connection = await Connector(ClusterSecurity()).connect(server(1))
    cluster.fenced = {1}
    assert await failure(describe(connection)) == ("protocol", "returned no brokers")
    connection.versions = {ApiKey.VOTE: (0, 2)}
    assert await failure(describe(connection)) == (
        "versions",
        "this is the port of a controller; use the port of a broker",
    )
    connection.versions = {}
    assert "no version of Metadata" in (await failure(describe(connection)))[1]


@in_simulated_time
async def test_the_next_bootstrap_server_is_asked_after_a_second_and_no_connection_is_left(network):
    cluster = await network.cluster(2)
    ignore(cluster.brokers[1], ApiKey.DESCRIBE_CLUSTER)
    it = discovering(1, 2)
    listing = await it.discovery.list_brokers()
    await settle()
    assert (listing.server, listing.position, elapsed_s()) == (server(2), 100, 1)
    assert (it.owner.events, network.open_wires) == ([listing.cluster], [])


@in_simulated_time
async def test_of_two_servers_that_respond_at_once_the_second_is_closed_too(network):
    cluster, go = await network.cluster(2), asyncio.Event()

    async def together(request):
        await go.wait()
        return cluster.description()

    for broker in cluster.brokers.values():
        broker.handlers[ApiKey.DESCRIBE_CLUSTER] = together
    at(1.5, go.set)
    await discovering(1, 2).discovery.list_brokers()
    await settle()
    assert (len(network.wires), network.open_wires) == (2, [])


@in_simulated_time
async def test_live_brokers_are_asked_first_by_position_each_for_the_whole_timeout(network):
    it = await with_live_brokers(network, 3)
    found = []
    for hangs in (2, 1, 3):
        listing = await it.discovery.list_brokers()
        found.append((listing.server, listing.position, elapsed_s()))
        ignore(it.brokers[hangs], ApiKey.DESCRIBE_CLUSTER)
    assert found == [(server(2), 20, 0), (server(1), 10, 2), (server(3), 100, 6)]
    with pytest.raises(ClusterUnreachable) as caught:
        await it.discovery.list_brokers()
    assert str(caught.value).splitlines() == [f"{server(n)}: the cluster was not described in time" for n in (2, 1, 3)]


@in_simulated_time
async def test_a_broker_that_refuses_the_login_is_not_asked(network):
    it = await with_live_brokers(network, 3)
    it.talk(LoginRefused(2, "no"))
    it.talk(LoginRefused(1, "no"))
    await it.discovery.list_brokers()
    assert dialled(network) == [(0, 3)]


@in_simulated_time
async def test_new_bootstrap_servers_come_first_until_one_of_them_has_responded(network):
    it = await with_live_brokers(network, 1)
    it.discovery.use([server(1)])
    found = [(await it.discovery.list_brokers()).server]
    it.discovery.also_ask([server(4)])
    it.discovery.use([server(3)])
    await it.brokers[3].stop()
    found.append((await it.discovery.list_brokers()).server)
    await it.brokers[3].start()
    found += [(await it.discovery.list_brokers()).server for _ in range(2)]
    assert (found, dialled(network)) == ([server(n) for n in (2, 2, 3, 2)], [(0, 3), (0, 3)])


@in_simulated_time
async def test_inherited_brokers_are_forgotten_once_the_cluster_is_described(network):
    await network.cluster()
    it = discovering(3, 1)
    it.discovery.also_ask([server(4)])
    for _ in range(2):
        await it.discovery.list_brokers()
    assert [node_id for _, node_id in dialled(network)] == [3, 4, 1, 3, 1]


@pytest.mark.parametrize(("bootstrap", "is_lasting"), [((1,), True), ((1, 2), False)])
@in_simulated_time
async def test_a_failure_lasts_only_if_waiting_helps_with_no_server(network, bootstrap, is_lasting):
    amend((await network.cluster()).brokers[1], ApiKey.API_VERSIONS, error_code=ErrorCode.INVALID_REQUEST)
    with pytest.raises(ClusterUnreachable) as caught:
        await discovering(*bootstrap).discovery.list_brokers()
    assert (caught.value.is_lasting, ClusterUnreachable("no response").is_lasting) == (is_lasting, False)


@pytest.mark.parametrize(("is_idle", "expected"), [(False, [0, 5, 10]), (True, [0, 35, 70])])
@in_simulated_time
async def test_rounds_come_every_five_seconds_and_up_to_24_times_rarer_while_idle(network, is_idle, expected):
    network.chance = 0.25
    it = await with_live_brokers(network, 3, is_idle=is_idle)
    times = round_times(it)
    await wait(expected[-1] + 1)
    assert (times, it.discovery.rounds) == (expected, 3)


@in_simulated_time
async def test_a_refresh_or_new_servers_start_one_round_at_once_even_while_idle(network):
    it = await with_live_brokers(network, 3, is_idle=True)
    times = round_times(it)
    at(20, it.discovery.refresh)
    at(21, it.discovery.use, [server(3)])
    at(22, it.discovery.use, [server(1)])
    await wait(24)
    assert times == [0, 20, 22]


@in_simulated_time
async def test_a_failure_is_retried_twice_a_second_even_while_idle_and_each_change_is_logged(network, caplog):
    caplog.set_level(logging.INFO)
    it = discovering(2, 1, is_idle=True)
    assert it.discovery.fault == "no server has responded yet"
    times = round_times(it)
    await wait(0.75)
    fault = f"127.0.0.1:9001: {REFUSED}; 127.0.0.1:9002: {REFUSED}"
    assert (times, it.discovery.fault, it.discovery.described.is_set()) == ([0, 0.5], fault, False)
    await network.cluster()
    await wait(1)
    assert (it.discovery.fault, it.discovery.described.is_set()) == (None, True)
    assert logged(caplog) == [
        ("WARNING", f"cannot describe the cluster: {fault}"),
        ("INFO", "cluster fake has 1 brokers"),
    ]


@in_simulated_time
async def test_servers_that_refuse_the_login_stand_in_and_are_asked_ever_more_rarely(network):
    cluster = await network.cluster(2, sasl=(sasl := FakeSasl()))
    it = discovering(1, 3, 2, security=plain_login())
    times = round_times(it)
    await wait(5)
    assert (times, it.discovery.described.is_set(), network.open_wires) == ([0, 1.6, 4.8], True, [])
    assert set(it.owner.taken()) == {BrokersSeen((Address(-2, "127.0.0.1", 9001), Address(-4, "127.0.0.1", 9002)))}
    sasl.passwords["alice"] = "secret"
    it.discovery.refresh()
    await settle()
    sasl.passwords.clear()
    await wait(2.5)
    assert times[3:] == [5, 5.5, 7.1], "a success ends the backoff"
    for broker in cluster.brokers.values():
        await broker.stop()
    await wait(3.5)
    assert times[6:] == [10.3, 10.8], "and so does a server that is down"


@in_simulated_time
async def test_no_server_stands_in_while_a_broker_is_live(network):
    it = await with_live_brokers(network, 3)
    for broker in it.brokers.values():
        del broker.handlers[ApiKey.DESCRIBE_CLUSTER]
    round_times(it)
    await settle()
    assert (it.discovery.rounds, it.owner.events) == (1, [])


@in_simulated_time
async def test_a_server_that_hangs_does_not_stand_in(network):
    ignore((await network.cluster()).brokers[1], ApiKey.DESCRIBE_CLUSTER)
    it = discovering(1)
    times = round_times(it)
    await wait(3)
    assert (times, it.owner.events, it.discovery.described.is_set()) == ([0, 2.5], [], False)


@in_simulated_time
async def test_only_bootstrap_changes_the_id(network):
    it = await with_live_brokers(network, 3)
    for node_id in (1, 2):
        amend(it.brokers[node_id], ApiKey.DESCRIBE_CLUSTER, cluster_id="other")
    assert (await it.discovery.list_brokers()).cluster.cluster_id == "fake"
    amend(it.brokers[3], ApiKey.DESCRIBE_CLUSTER, cluster_id="other")
    assert ((await it.discovery.list_brokers()).cluster.cluster_id, elapsed_s()) == ("other", 0)
