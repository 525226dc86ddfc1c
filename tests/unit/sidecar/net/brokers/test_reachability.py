"""A client whose broker has gone is closed once its port has the state that it should meet next."""

import asyncio
import errno
import socket
from types import SimpleNamespace

import pytest

from tests.support.fake_broker import FakeCluster
from tests.support.sidecar_app import FAST, serving
from tests.support.simulated_time import at, elapsed_s, in_simulated_time, skip_to
from tests.support.waiting import until
from tests.unit.sidecar.core.conversation import Conversation
from tests.unit.sidecar.net.brokers.network import SILENCE, settle, wait
from tidegate.config.sidecar import ClusterSecurity
from tidegate.config.values import HostPort
from tidegate.sidecar.core.cluster.events import Address
from tidegate.sidecar.net.brokers import reachability
from tidegate.sidecar.net.brokers.broker_unavailable import BrokerUnavailable
from tidegate.sidecar.net.brokers.connector import Connector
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


# In simulated time

ACCEPTS, QUEUES, DROPS, REFUSES = PortState.ACCEPTS, PortState.QUEUES, PortState.DROPS, PortState.REFUSES
FIRST, SECOND = ("10.0.0.1", 9092), ("10.0.0.2", 9092)


class Pool:
    """Stands in for the pool and its discovery; broker N and bootstrap server N are `kafka-N`, at 10.0.0.N.

    Attributes:
        changes: when the port of ``shown`` was said to have changed its state, and to which.
        refreshes: when discovery was asked for a round.
    """

    rounds, fault, lookup = 0, None, None

    def __init__(self, network, *node_ids, shown=1):
        network.names = {f"kafka-{n}": [f"10.0.0.{n}"] for n in (1, 2)}
        self.cluster = SimpleNamespace(members=SimpleNamespace(addresses={}), live=[])
        self.connector, self.discovery = Connector(ClusterSecurity()), self
        self.changes, self.refreshes, self.accepting, self._shown = [], [], [], shown
        self._brokers = {n: SimpleNamespace(fault=None, accepts_at=self.accepting.append) for n in (-2, 1, 2)}
        self.ports = Reachability(self, lambda: [HostPort(f"kafka-{n}", 9092) for n in (1, 2)], self._changed)
        for node_id in node_ids:
            self.lists(node_id)
        self.changes.clear()

    def _changed(self):
        self.changes.append((round(elapsed_s(), 6), self.ports.state(self._shown)))

    def lists(self, node_id):
        self.cluster.members.addresses[node_id] = address = Address(node_id, f"kafka-{abs(node_id)}", 9092)
        self.ports.watch(address)

    def unlists(self, node_id):
        del self.cluster.members.addresses[node_id]
        self.ports.unwatch(node_id)

    def broker(self, node_id):
        return self._brokers[node_id]

    def refresh(self):
        self.refreshes.append(elapsed_s())

    async def endpoint(self, node_id):
        if self.lookup is SILENCE:
            await asyncio.Event().wait()
        if self.lookup in ("resolve", "connect"):
            raise BrokerUnavailable(self.lookup, "no")
        return self.lookup or f"10.0.0.{node_id}", 9092, None, None

    def client_ends(self, node_id=1, *, was_open=True):
        """Returns a list that gets the time at which the client may be closed, and the state of the port."""
        found = []
        self.ports.connection_ended(
            node_id, lambda: found.append((elapsed_s(), self.ports.state(node_id))), was_open=was_open
        )
        return found


@pytest.mark.parametrize(
    ("fault", "lookup", "is_live", "expected"),
    [
        (None, None, False, (0, ACCEPTS)),
        (OSError(errno.ECONNREFUSED, ""), None, True, (0, REFUSES)),
        (OSError(errno.EHOSTUNREACH, ""), None, True, (0, REFUSES)),
        (OSError(errno.EMFILE, ""), None, False, (0, ACCEPTS)),
        (SILENCE, None, False, (0.5, DROPS)),
        (SILENCE, None, True, (0.5, ACCEPTS)),
        (None, SILENCE, False, (0.5, ACCEPTS)),
        (None, "resolve", True, (0, REFUSES)),
        (None, "connect", False, (0, ACCEPTS)),
    ],
)
@in_simulated_time
async def test_clients_wait_half_a_second_at_most_for_one_attempt(network, fault, lookup, is_live, expected):
    pool = Pool(network, 1)
    network.names.clear()
    network.faults[FIRST], pool.lookup, pool.cluster.live = fault, lookup, [1] * is_live
    first, second = pool.client_ends(), pool.client_ends()
    await wait(0.5)
    assert first == second == [expected] == pool.changes[:1]
    assert all(not each.is_blocking and each.family == socket.AF_INET for each in network.sockets)
    assert pool.client_ends() == [(0.5, pool.ports.state(1))]


@pytest.mark.parametrize(
    ("fault", "later"),
    [
        (None, [(0, ACCEPTS)]),
        (OSError(errno.ECONNREFUSED, ""), [(0, REFUSES)]),
        (SILENCE, [(0.5, DROPS)]),
    ],
)
@in_simulated_time
async def test_after_a_probes_timeout_the_port_does_not_answer_before_the_brokers_host(network, fault, later):
    pool = Pool(network, 1)
    network.faults[FIRST] = fault
    pool.ports.probe_timed_out(1)
    assert pool.changes == [(0, DROPS)], "before any client can be told of the broker"
    await wait(3)
    assert pool.changes[1:] == later


@in_simulated_time
async def test_a_probes_timeout_changes_no_port_that_refuses_nor_any_at_the_stop(network):
    pool = Pool(network, 1, 2)
    pool.client_ends()
    await settle()
    pool.ports.probe_timed_out(1)
    pool.ports.close()
    pool.ports.probe_timed_out(2)
    assert (pool.ports.state(1), pool.ports.state(2)) == (REFUSES, ACCEPTS)


@in_simulated_time
async def test_a_later_client_joins_the_attempt_that_is_under_way(network):
    pool = Pool(network, 1)
    network.faults[FIRST] = SILENCE
    pool.client_ends()
    await wait(0.25)
    second = pool.client_ends()
    await wait(0.5)
    assert second == [(0.5, DROPS)]


@in_simulated_time
async def test_a_socket_that_is_connected_to_itself_has_reached_no_broker(network):
    pool = Pool(network, 1)
    pool.lookup, opens = "::1", network.socket
    network.listen("::1", 9092)
    reachability.socket.socket = lambda family: setattr(found := opens(family), "own", ("::1", 9092)) or found
    ended = pool.client_ends()
    await settle()
    assert (ended, network.sockets[0].family) == ([(0, REFUSES)], socket.AF_INET6)


@in_simulated_time
async def test_an_accepted_attempt_counts_for_a_second_and_for_that_listing_only(network):
    pool = Pool(network, 1)
    network.listen(*FIRST)
    for pause_s in (0.875, 0.125, 0):
        pool.client_ends()
        await wait(pause_s)
    assert (network.times, all(each.is_closed for each in network.sockets)) == ([0, 1], True)
    pool.unlists(1)
    pool.lists(1)
    assert pool.client_ends() == []


@in_simulated_time
async def test_a_broker_that_refuses_is_tried_four_times_and_looked_up_once_a_second(network):
    pool = Pool(network, 1)
    pool.client_ends()
    at(0.5, network.names.clear)
    at(1.1, network.listen, *FIRST)
    await wait(60)
    assert network.times == [0, 0, 0.25, 0.5, 0.75, 1, 1.25], "a lookup that fails leaves the former address"
    assert [at_s for at_s, _ in network.looked_up] == [0, 1]
    assert (pool.changes, pool.accepting) == ([(0, REFUSES), (1.25, ACCEPTS)], [HostPort(*FIRST)])


@in_simulated_time
async def test_attempts_at_a_silent_host_overlap_and_end_after_two_seconds_or_with_a_success(network):
    pool = Pool(network, 1)
    network.faults[FIRST] = SILENCE
    pool.client_ends()
    await wait(3.1)
    assert sum(not each.is_closed for each in network.sockets) == 8
    network.faults.clear()
    at(3.6, network.listen, *FIRST)
    await wait(0.75)
    assert pool.changes == [(0.5, DROPS), (3.25, REFUSES), (3.75, ACCEPTS)]
    assert all(each.is_closed for each in network.sockets)


@in_simulated_time
async def test_the_first_of_several_addresses_that_accept_is_taken_and_a_local_fault_is_no_answer(network):
    pool = Pool(network, 1)
    network.names["kafka-1"] = ["10.0.0.3", "10.0.0.2", "10.0.0.4"]
    network.faults["10.0.0.3", 9092] = OSError(errno.EMFILE, "")
    network.listen(*SECOND)
    network.listen("10.0.0.4", 9092)
    pool.client_ends()
    await wait(1)
    assert pool.accepting == [HostPort(*SECOND)]


@pytest.mark.parametrize(("cause", "is_tried"), [("connect", True), ("resolve", True), ("timeout", False)])
@in_simulated_time
async def test_each_new_failure_of_the_sidecars_own_connections_is_checked_once(network, cause, is_tried):
    pool = Pool(network, 1, 2)
    network.listen(*FIRST)
    for _ in range(2):
        pool.broker(1).fault = BrokerUnavailable(cause, "no")
        for _ in range(2):
            pool.ports.review()
            await wait(1)
    assert network.times == [0, 2] * is_tried


@in_simulated_time
async def test_failures_from_before_a_brokers_return_are_no_news(network):
    pool = Pool(network, 1)
    at(0.6, network.listen, *FIRST)
    for _ in range(2):
        pool.broker(1).fault = BrokerUnavailable("connect", "no")
        pool.ports.review()
        await wait(0.4)
    pool.ports.review()
    await wait(1)
    assert pool.changes == [(0, REFUSES), (0.75, ACCEPTS)]


@in_simulated_time
async def test_a_port_that_refused_queues_until_its_broker_was_tried(network):
    pool = Pool(network)
    network.listen(*FIRST)
    pool.ports.refused_before(1)
    pool.lists(1)
    await settle()
    pool.lists(2)
    await settle()
    assert (pool.changes, network.times) == ([(0, QUEUES), (0, ACCEPTS), (0, ACCEPTS)], [0])


@in_simulated_time
async def test_an_unlisted_broker_refuses_and_discovery_looks_for_it_once_it_accepts(network):
    pool = Pool(network, 1, 2)
    network.faults[FIRST] = SILENCE
    waiting = pool.client_ends()
    await wait(0.25)
    network.faults.clear()
    pool.unlists(1)
    at(0.9, network.listen, *FIRST)
    await wait(60)
    assert waiting == pool.changes == [(0.25, REFUSES)]
    assert pool.refreshes == [1, 1.25, 1.5, 1.75, 2, 2.25, 2.5, 2.75]
    pool.lists(1)
    await settle()
    assert pool.changes[1:] == [(60.25, QUEUES), (60.25, ACCEPTS)]


@in_simulated_time
async def test_an_unlisted_broker_is_tried_for_ten_minutes_and_a_stand_in_not_at_all(network):
    pool = Pool(network, 1, -2)
    pool.unlists(1)
    pool.unlists(-2)
    await settle()
    skip_to(599.625)
    await wait(60)
    assert (network.times, pool.refreshes) == ([0, 599.625, 599.875], [])


@in_simulated_time
async def test_nothing_is_tried_after_the_close(network):
    pool = Pool(network, 1, 2)
    pool.client_ends()
    await settle()
    pool.ports.close()
    pool.unlists(2)
    await wait(60)
    assert network.times == [0, 0]


@in_simulated_time
async def test_the_bootstrap_port_is_as_open_as_the_best_of_the_brokers(network):
    pool = Pool(network, shown=None)
    assert (pool.ports.state(None), pool.ports.state(1), pool.ports.unprobed_broker()) == (QUEUES, QUEUES, None)
    pool.lists(1)
    pool.lists(2)
    pool.client_ends(1)
    await settle()
    assert (pool.ports.state(None), pool.ports.state(3), pool.ports.unprobed_broker()) == (ACCEPTS, REFUSES, 2)
    pool.cluster.live = [2]
    assert pool.ports.unprobed_broker() is None
    pool.cluster.live, network.faults[SECOND] = [], SILENCE
    pool.client_ends(2)
    await wait(0.5)
    assert (pool.ports.state(None), pool.ports.unprobed_broker()) == (DROPS, None)


@pytest.mark.parametrize(
    ("rounds", "listed", "fault", "states"),
    [
        (0, (), "closed", []),
        (1, (1,), "closed", []),
        (1, (), "closed", [ACCEPTS]),
        (1, (), "kafka-1:9092: no response in time", [QUEUES]),
    ],
)
@in_simulated_time
async def test_the_bootstrap_port_follows_the_servers_once_discovery_has_failed(network, rounds, listed, fault, states):
    pool = Pool(network, *listed, shown=None)
    network.listen(*SECOND)
    pool.rounds, pool.fault = rounds, fault
    for _ in range(2):
        pool.ports.review()
        await wait(1)
    assert pool.changes == [(0, state) for state in states]


@in_simulated_time
async def test_the_bootstrap_port_refuses_with_all_servers_and_then_queues_for_a_whole_round(network):
    pool = Pool(network, shown=None)
    pool.rounds, pool.fault = 5, "refused"
    pool.ports.review()
    await wait(0.6)
    assert pool.ports.state(1) is REFUSES
    network.listen(*SECOND)
    for pool.rounds in (5, 6, 7):
        pool.ports.review()
        await wait(1)
    assert (pool.changes, pool.refreshes) == ([(0, REFUSES), (0.75, QUEUES), (2.6, ACCEPTS)], [0.75])
