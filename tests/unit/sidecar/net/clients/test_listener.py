"""The ports of a listener: which broker has which, what they do with new clients, and who is told of a change."""

import asyncio
import json
import socket
import ssl
import sys
from contextlib import ExitStack, asynccontextmanager
from types import SimpleNamespace

import pytest

from tests.support.certificates import Authority
from tests.support.kafka.ports import free_ports
from tests.support.sidecar_app import occupied
from tests.support.simulated_time import in_simulated_time, sleep_until
from tests.support.waiting import PATIENCE_S, until
from tests.unit.sidecar.net.audit.auditing import auditing
from tests.unit.sidecar.net.brokers.network import delay, plain_login
from tests.unit.sidecar.net.lone_driver import LoneDriver
from tests.unit.sidecar.net.simulated_sidecar import FETCH, about, instant, simulated
from tidegate.codec.api_keys import ApiKey
from tidegate.config.sidecar import ClusterSecurity
from tidegate.config.sidecar import Listener as ListenerConfig
from tidegate.sidecar.core.cluster.ids import OWN
from tidegate.sidecar.core.messages.addresses import ExtraPorts
from tidegate.sidecar.core.messages.disposition import plain_request
from tidegate.sidecar.net.brokers.probes.reachability import PortState
from tidegate.sidecar.net.clients import port as port_module
from tidegate.sidecar.net.clients import state_file
from tidegate.sidecar.net.clients.listener import BindError, Listener
from tidegate.sidecar.net.clients.sockets import NamedSocket, Sockets
from tidegate.sidecar.net.credentials.access import Access
from tidegate.sidecar.reloading import listener_tls

HOST = "127.0.0.1"
IN_USE = "Address already in use"
only_linux = pytest.mark.skipif(sys.platform != "linux", reason="only there does a port that refuses keep its socket")


class Sidecar(LoneDriver):
    """The driver of a listener with two node ports; also stands in for the service manager.

    Attributes:
        stored: the names of the sockets that the service manager keeps.
        states: by node id, those of the ports that do not accept.
    """

    def __init__(self, folder):
        super().__init__()
        self.bootstrap, self.first, self.second, *self.extra = free_ports(5)
        self.state_path = folder / "state.json"
        self.states = {}
        self.stored = []

    @asynccontextmanager
    async def listening(self, inherited=(), *, login=None, extra=None, **keys):
        config = ListenerConfig(bind=f"{HOST}:{self.bootstrap}", node_ports=f"{self.first}-{self.second}", **keys)
        self.stored += [name for name, _ in inherited]
        self.sockets = Sockets(inherited, lambda each: self.stored.append(each.name), self.stored.remove)
        self.state = state_file.StateFile(self.state_path)
        access = Access(plain_login() if login else ClusterSecurity())
        listener = Listener(self, config, self.state, access, None, self.sockets, self.state_of, extra)
        try:
            listener.open()
            yield listener
        finally:
            listener.close()
            self.sockets.close()
            await self.state.flush(PATIENCE_S)

    def finds(self, listener, *node_ids):
        self.discover(*node_ids)
        for node_id in node_ids:
            # Fills the cache, which the listener has to clear.
            self.advertised()
            listener.serve(node_id)

    def state_of(self, node_id):
        return self.states.get(node_id, PortState.ACCEPTS)

    async def saved(self):
        """Returns the node ports in the state file."""
        await self.state.flush(PATIENCE_S)
        return state_file.read(self.state_path)["default"]

    def advertised(self):
        """Returns the node ports for clients. Like a response, the result is kept in the response cache."""
        ports = self.state.ports["default"]
        correlation_id = bytes(4)
        key = ports, plain_request(ApiKey.METADATA, 12), correlation_id
        if self.responses.cache.find(*key) is None:
            pairs = [(node_id, at[1]) for node_id in ports.assigned if (at := ports.advertised(node_id))]
            self.responses.cache.keep(*key, correlation_id + json.dumps(pairs).encode(), complete=False)
        return dict(json.loads(self.responses.cache.find(*key).removeprefix(correlation_id)))


@pytest.fixture
async def sidecar(tmp_path):
    return Sidecar(tmp_path)


def bound(listener):
    return {name: each.getsockname()[1] for name, each in listener.sockets()}


def is_accepting(listener):
    """Returns for each port whether its clients are accepted; a port that is asked stops that."""
    return [asyncio.get_running_loop().remove_reader(each) for _, each in listener.sockets()]


async def test_each_broker_gets_a_port_that_is_bound_saved_and_advertised_until_the_close(sidecar):
    async with sidecar.listening() as listener:
        sidecar.finds(listener, 1, 2, 2)
        assert bound(listener) == {
            "own/bootstrap/default": sidecar.bootstrap,
            "own/node/default/1": sidecar.first,
            "own/node/default/2": sidecar.second,
        }
        assert sidecar.stored == list(bound(listener))
        assert sidecar.own_addresses == {(HOST, port) for port in bound(listener).values()}
        assert await sidecar.saved() == sidecar.advertised() == {1: sidecar.first, 2: sidecar.second}
        assert is_accepting(listener) == [True] * 3
        sockets = listener.sockets()
    listener.serve(1)
    assert (bound(listener), [each.fileno() for _, each in sockets]) == ({}, [-1] * 3)


async def test_mapped_ports_are_advertised_instead_of_the_bound_ones(sidecar):
    async with sidecar.listening(advertised_node_ports="30001-30002") as listener:
        sidecar.finds(listener, 2)
    assert (await sidecar.saved(), sidecar.advertised()) == ({2: sidecar.second}, {2: 30002})


@pytest.mark.parametrize(
    ("identity", "login", "expected"), [("client", None, OWN), ("client", "PLAIN", None), ("sidecar", "PLAIN", OWN)]
)
async def test_clients_have_the_sidecars_identity_unless_they_have_to_log_in(sidecar, identity, login, expected):
    async with sidecar.listening(identity=identity, login=login) as listener:
        assert listener.identity == expected


async def test_a_bootstrap_port_that_is_taken_is_an_error(sidecar):
    with occupied(sidecar.bootstrap), pytest.raises(BindError, match=f"^cannot listen on .*:\\d+: {IN_USE}$"):
        async with sidecar.listening():
            pass


async def test_a_broker_whose_port_is_taken_at_the_start_is_not_advertised_and_moves_later(sidecar, caplog):
    why = f"cannot listen on {HOST}:{sidecar.first}: {IN_USE}"
    async with sidecar.listening() as listener:
        with occupied(sidecar.first):
            sidecar.finds(listener, 1)
            assert (listener.unbound, sidecar.advertised()) == ({1: why}, {})
            assert await sidecar.saved() == {1: sidecar.first}
            listener.retry()
        assert listener.unbound == {}
        assert (
            await sidecar.saved()
            == sidecar.advertised()
            == {1: bound(listener)["own/node/default/1"]}
            == {1: sidecar.second}
        )
    assert caplog.messages == [
        f"listener default: broker 1 cannot be served: {why}",
        f"listener default: broker 1 has port {sidecar.second} instead: {why}; give each sidecar its own node_ports",
    ]


async def test_taken_port_leaves_the_cache(sidecar):
    state_file.write(sidecar.state_path, {"default": {1: sidecar.first}}, keep_backup=False)
    async with sidecar.listening() as listener:
        assert sidecar.advertised() == {1: sidecar.first}
        with occupied(sidecar.first):
            sidecar.finds(listener, 1)
        assert sidecar.advertised() == {}


async def test_a_broker_stays_unbound_while_no_other_port_can_be_bound_or_until_it_leaves(sidecar):
    async with sidecar.listening() as listener:
        with occupied(sidecar.first), occupied(sidecar.second):
            sidecar.finds(listener, 1)
            listener.retry()
            assert (list(listener.unbound), await sidecar.saved()) == ([1], {1: sidecar.first})
            sidecar.finds(listener)
            listener.retry()
        assert listener.unbound == {}


async def test_a_broker_whose_extra_port_is_taken_moves_even_at_the_start(sidecar):
    async with sidecar.listening(extra=ExtraPorts(range(sidecar.extra[0], sidecar.extra[1] + 1))) as listener:
        with occupied(sidecar.extra[0]):
            sidecar.finds(listener, 1, 2, 3)
    assert sidecar.advertised() == {1: sidecar.first, 2: sidecar.second, 3: sidecar.extra[1]}


async def test_a_broker_without_a_port_is_logged_once_and_gets_that_of_one_that_leaves(sidecar, caplog):
    async with sidecar.listening() as listener:
        sidecar.finds(listener, 1, 2, 3, 4)
        listener.retry()
        assert listener.without_port == {3, 4}
        sidecar.discover(2, 3)
        listener.retry()
        assert listener.without_port == set()
        assert await sidecar.saved() == sidecar.advertised() == {2: sidecar.second, 3: sidecar.first}
        assert sidecar.stored == list(bound(listener))
        assert sidecar.stored[1:] == ["own/node/default/2", "own/node/default/3"]
    assert [line for line in caplog.messages if line.startswith("listener")] == [
        f"listener default: no port is left for broker {n}; widen its node_ports" for n in (3, 4)
    ]


async def test_the_port_of_a_socket_unit_passes_from_one_broker_to_another(sidecar):
    async with sidecar.listening([NamedSocket("tidegate.socket", occupied(sidecar.first))]) as listener:
        sidecar.finds(listener, 1, 2)
        sidecar.finds(listener, 2, 3)
        assert bound(listener)["unit/node/default/3"] == sidecar.first
        assert is_accepting(listener) == [True] * 3


async def test_brokers_keep_the_ports_that_they_had_at_a_predecessor_whatever_the_state_file_says(sidecar):
    state_file.write(sidecar.state_path, {"default": {1: sidecar.first, 3: sidecar.second}}, keep_backup=False)
    kept, outside = occupied(sidecar.first), occupied(sidecar.extra[0])
    inherited = [NamedSocket("own/node/default/2", kept), NamedSocket("own/node/default/4", outside)]
    async with sidecar.listening(inherited) as listener:
        assert listener.sockets()[1:] == inherited[:1]
        assert await sidecar.saved() == {2: sidecar.first, 3: sidecar.second}
        assert sidecar.stored == ["own/node/default/2", "own/node/default/4", "own/bootstrap/default"]


async def test_after_a_predecessor_a_broker_whose_port_is_taken_moves_at_once(sidecar):
    async with sidecar.listening([NamedSocket("own/bootstrap/default", occupied(sidecar.bootstrap))]) as listener:
        with occupied(sidecar.first):
            sidecar.finds(listener, 1)
    assert sidecar.advertised() == {1: sidecar.second}


@only_linux
async def test_a_port_that_refused_at_the_predecessor_does_so_until_its_broker_is_known(sidecar):
    inherited = occupied(sidecar.first)
    inherited.shutdown(socket.SHUT_RD)
    async with sidecar.listening([NamedSocket("own/node/default/1", inherited)]) as listener:
        assert listener.refusing == [1]
        listener.follow_brokers()
        assert listener.refusing == []


@only_linux
async def test_in_a_pause_clients_queue_except_at_ports_that_refuse(sidecar):
    async with sidecar.listening([NamedSocket("tidegate.socket", occupied(sidecar.second))]) as listener:
        sidecar.states = dict.fromkeys((1, 2), PortState.REFUSES)
        sidecar.finds(listener, 1, 2)
        listener.pause()
        assert (listener.refusing, is_accepting(listener)) == ([1], [False, False, False])
        listener.resume()
        assert (listener.refusing, is_accepting(listener)) == ([1], [True, False, True])


async def test_a_port_that_was_taken_while_it_refused_is_no_longer_advertised(sidecar, monkeypatch, caplog):
    monkeypatch.setattr(port_module, "sys", SimpleNamespace(platform="darwin"))
    why = f"cannot listen again: {IN_USE}"
    async with sidecar.listening() as listener:
        sidecar.finds(listener, 1)
        assert sidecar.advertised() == {1: sidecar.first}
        sidecar.states = dict.fromkeys((None, 1), PortState.REFUSES)
        listener.follow_brokers()
        assert (listener.refusing, bound(listener)) == ([1], {})
        sidecar.states = {}
        with occupied(sidecar.bootstrap), occupied(sidecar.first):
            listener.follow_brokers()
        assert (listener.unbound, sidecar.advertised()) == ({1: why}, {})
        listener.follow_brokers()
        listener.retry()
        assert list(bound(listener).values()) == [sidecar.bootstrap, sidecar.first]
        assert sidecar.advertised() == {1: sidecar.first}
    assert caplog.messages == [
        f"listener default: {whose} cannot be served: {why}" for whose in ("the bootstrap port", "broker 1")
    ]


# The whole sidecar


@pytest.fixture
def authority(tmp_path):
    return Authority(tmp_path)


@pytest.fixture
def with_tls(authority):
    """The keys of a listener that requires client certificates."""
    own = authority.sign("sidecar")
    files = {"cert_file": str(own.cert_file), "key_file": str(own.key_file), "ca_file": str(authority.ca_file)}
    return {"security": {"protocol": "SSL", "ssl": files, "client_auth": "required"}}


async def connect_tls(sidecar, authority, name):
    """Returns a client of broker 1 with a certificate for this name."""
    context = ssl.create_default_context(cafile=authority.ca_file)
    context.load_cert_chain(authority.sign(name).both_file)
    return await sidecar.connect(tls=context)


@in_simulated_time
async def test_only_bootstrap_clients_wait(network):
    async with simulated(network, cluster={"probe": {"idle_interval_ms": 60_000}}) as sidecar:
        driver = sidecar.app.driver
        (listener,) = driver.listeners
        await sleep_until(10)
        delay(sidecar.brokers[1], ApiKey.API_VERSIONS, 0.1)
        delay(sidecar.brokers[2], ApiKey.API_VERSIONS, 0.2)
        with socket.create_connection((HOST, listener.ports.port(2))), socket.create_connection((HOST, listener.port)):
            await sleep_until(10.05)
            assert [client.connection.node_id for client in driver.clients] == [2]
            await sleep_until(10.15)
            assert [client.connection.node_id for client in driver.clients] == [2, 1]


@in_simulated_time
async def test_reload_closes_one_by_one(network, authority, with_tls):
    first, second, *nodes = free_ports(6)
    listeners = [
        {"name": "tls", "bind": f"{HOST}:{first}", "node_ports": f"{nodes[0]}-{nodes[1]}", **with_tls},
        {"name": "plain", "bind": f"{HOST}:{second}", "node_ports": f"{nodes[2]}-{nodes[3]}"},
    ]
    async with simulated(network, listeners=listeners) as sidecar:
        listener, other = sidecar.app.driver.listeners
        clients = [await connect_tls(sidecar, authority, name) for name in ("alice", "b", "c", "d", "e")]
        for client in clients:
            await client.ask(FETCH)
        await sleep_until(1)
        context = listener_tls(sidecar.app.config.listeners[0])
        listener.reconfigure(context, ("alice",))
        assert (listener.acceptor.context, listener.trusted, other.trusted) == (context, context.trusted, ())
        await sleep_until(2)
        other.reconfigure(None, ())
        await sleep_until(12)
        assert [client.closed_s for client in clients] == [None, *map(about, (1, 3.5, 6, 8.5))]
        assert sidecar.close_causes == {"tls": 4}


@pytest.mark.parametrize(
    ("other_host", "own_host", "why"),
    [(8, 0, "limits.connections (10) is reached"), (0, 7, "its host has 9 connections")],
)
@in_simulated_time
async def test_handshakes_count_as_clients(network, with_tls, caplog, other_host, own_host, why):
    async with simulated(network, listener=with_tls, limits={"connections": 10}) as sidecar:
        (listener,) = sidecar.app.driver.listeners
        for host in ["192.0.2.1"] * other_host + [HOST] * own_host:
            sidecar.counters.client_opened(host)
        with ExitStack() as stack:
            for _ in range(3):
                stack.enter_context(socket.create_connection((HOST, listener.port)))
            await until(lambda: listener.acceptor.pending + len(caplog.messages) == 3)
            assert [f"refused: {why}" in line for line in caplog.messages] == [True]
            listener.close()
            await instant()
            assert not listener.acceptor.pending


@pytest.mark.parametrize("is_audited", [False, True])
@in_simulated_time
async def test_failed_handshake_is_audited(network, with_tls, tmp_path, is_audited):
    async with (
        simulated(network, listener=with_tls) as sidecar,
        auditing(sidecar.app.driver, tmp_path, is_on=is_audited) as events,
    ):
        with socket.create_connection((HOST, sidecar.app.driver.listeners[0].port)) as client:
            await sleep_until(11)
            expected = f"{HOST}:{client.getsockname()[1]}", "default", "the TLS handshake took longer than 10 s"
        assert sidecar.close_causes == {"tls": 1}
    assert [(event["client"], event["listener"], event["reason"]) for event in events] == [expected] * is_audited
