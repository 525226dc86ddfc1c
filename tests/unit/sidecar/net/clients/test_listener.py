"""The ports of a listener: which broker has which, what they do with new clients, and who is told of a change."""

import asyncio
import socket
import sys
from contextlib import asynccontextmanager
from types import SimpleNamespace

import pytest

from tests.support.kafka.ports import free_ports
from tests.support.simulated_time import elapsed_s, in_simulated_time
from tests.support.waiting import until
from tests.unit.sidecar.net.lone_driver import LoneDriver
from tests.unit.sidecar.running import occupied
from tidegate.config.sidecar import Limits
from tidegate.config.sidecar import Listener as ListenerConfig
from tidegate.sidecar.core.cluster.ids import OWN
from tidegate.sidecar.core.messages.addresses import ExtraPorts
from tidegate.sidecar.net.brokers.reachability import PortState
from tidegate.sidecar.net.clients import listener as module
from tidegate.sidecar.net.clients import port as port_module
from tidegate.sidecar.net.clients.acceptor import ClientProtocol
from tidegate.sidecar.net.clients.listener import BindError, Listener
from tidegate.sidecar.net.clients.sockets import NamedSocket, Sockets

HOST = "127.0.0.1"
IN_USE = "Address already in use"
only_linux = pytest.mark.skipif(sys.platform != "linux", reason="only there does a port that refuses keep its socket")


class Sidecar(LoneDriver):
    """The driver of a listener with two node ports; also stands in for the state file and the service manager.

    Attributes:
        saved: the node ports in the state file.
        advertised: those in responses to clients.
        stored: the names of the sockets that the service manager keeps.
        states: by node id, those of the ports that do not accept.
    """

    def __init__(self):
        super().__init__()
        self.bootstrap, self.first, self.second, *self.extra = free_ports(5)
        self.responses.ports_changed = self.ports_changed
        self.remembered, self.ports, self.saved, self.advertised, self.states = {}, {}, {}, {}, {}
        self.stored, self.waits = [], 0

    @asynccontextmanager
    async def listening(self, inherited=(), *, login=None, extra=None, **keys):
        config = ListenerConfig(bind=f"{HOST}:{self.bootstrap}", node_ports=f"{self.first}-{self.second}", **keys)
        self.stored += [name for name, _ in inherited]
        self.sockets = Sockets(inherited, lambda each: self.stored.append(each.name), self.stored.remove)
        access = SimpleNamespace(login=login)
        listener = Listener(self, config, self, access, None, self.sockets, self.state_of, extra)
        try:
            listener.open()
            yield listener
        finally:
            listener.close()
            self.sockets.close()

    def finds(self, listener, *node_ids):
        self.discover(*node_ids)
        for node_id in node_ids:
            listener.serve(node_id)

    def state_of(self, node_id):
        return self.states.get(node_id, PortState.ACCEPTS)

    def changed(self):
        self.saved = dict(self.ports["default"].assigned)

    def ports_changed(self):
        ports = self.ports["default"]
        self.advertised = {node_id: at[1] for node_id in ports.assigned if (at := ports.advertised(node_id))}

    def bootstrap_must_wait(self):
        self.waits += 1
        return super().bootstrap_must_wait()


@pytest.fixture
async def sidecar():
    return Sidecar()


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
        assert sidecar.saved == sidecar.advertised == {1: sidecar.first, 2: sidecar.second}
        assert is_accepting(listener) == [True] * 3
        sockets = listener.sockets()
    listener.serve(1)
    assert (bound(listener), [each.fileno() for _, each in sockets]) == ({}, [-1] * 3)


async def test_mapped_ports_are_advertised_instead_of_the_bound_ones(sidecar):
    async with sidecar.listening(advertised_node_ports="30001-30002") as listener:
        sidecar.finds(listener, 2)
    assert (sidecar.saved, sidecar.advertised) == ({2: sidecar.second}, {2: 30002})


async def test_a_client_belongs_to_the_broker_of_its_port_and_only_one_of_the_bootstrap_port_may_wait(
    sidecar, monkeypatch
):
    came = []

    class Client(ClientProtocol):
        def __init__(self, driver, listener, node_id):
            self.node_id = node_id

        def connection_made(self, transport):
            came.append((self.node_id, sidecar.waits > 0))
            transport.abort()

    monkeypatch.setattr(module, "Client", Client)
    async with sidecar.listening() as listener:
        sidecar.finds(listener, 1)
        with socket.create_connection((HOST, sidecar.first)):
            await until(lambda: len(came) == 1)
        with socket.create_connection((HOST, sidecar.bootstrap)):
            await until(lambda: len(came) == 2)
    assert came == [(1, False), (None, True)]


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
        sidecar.advertised = None
        with occupied(sidecar.first):
            sidecar.finds(listener, 1)
            assert (listener.unbound, sidecar.advertised) == ({1: why}, {})
            listener.retry()
        assert listener.unbound == {}
        assert sidecar.saved == sidecar.advertised == {1: bound(listener)["own/node/default/1"]} == {1: sidecar.second}
    assert caplog.messages == [
        f"listener default: broker 1 cannot be served: {why}",
        f"listener default: broker 1 has port {sidecar.second} instead: {why}; give each sidecar its own node_ports",
    ]


async def test_a_broker_stays_unbound_while_no_other_port_can_be_bound_or_until_it_leaves(sidecar):
    async with sidecar.listening() as listener:
        with occupied(sidecar.first), occupied(sidecar.second):
            sidecar.finds(listener, 1)
            listener.retry()
            assert (list(listener.unbound), sidecar.saved) == ([1], {1: sidecar.first})
            sidecar.finds(listener)
            listener.retry()
        assert listener.unbound == {}


async def test_a_broker_whose_extra_port_is_taken_moves_even_at_the_start(sidecar):
    async with sidecar.listening(extra=ExtraPorts(range(sidecar.extra[0], sidecar.extra[1] + 1))) as listener:
        with occupied(sidecar.extra[0]):
            sidecar.finds(listener, 1, 2, 3)
    assert sidecar.advertised == {1: sidecar.first, 2: sidecar.second, 3: sidecar.extra[1]}


async def test_a_broker_without_a_port_is_logged_once_and_gets_that_of_one_that_leaves(sidecar, caplog):
    async with sidecar.listening() as listener:
        sidecar.finds(listener, 1, 2, 3, 4)
        listener.retry()
        assert listener.without_port == {3, 4}
        sidecar.discover(2, 3)
        listener.retry()
        assert listener.without_port == set()
        assert sidecar.saved == sidecar.advertised == {2: sidecar.second, 3: sidecar.first}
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
    sidecar.remembered = {"default": {1: sidecar.first, 3: sidecar.second}}
    kept, outside = occupied(sidecar.first), occupied(sidecar.extra[0])
    inherited = [NamedSocket("own/node/default/2", kept), NamedSocket("own/node/default/4", outside)]
    async with sidecar.listening(inherited) as listener:
        assert listener.sockets()[1:] == inherited[:1]
        assert sidecar.saved == {2: sidecar.first, 3: sidecar.second}
        assert sidecar.stored == ["own/node/default/2", "own/node/default/4", "own/bootstrap/default"]


async def test_after_a_predecessor_a_broker_whose_port_is_taken_moves_at_once(sidecar):
    async with sidecar.listening([NamedSocket("own/bootstrap/default", occupied(sidecar.bootstrap))]) as listener:
        with occupied(sidecar.first):
            sidecar.finds(listener, 1)
    assert sidecar.advertised == {1: sidecar.second}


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
        sidecar.states = dict.fromkeys((None, 1), PortState.REFUSES)
        listener.follow_brokers()
        assert (listener.refusing, bound(listener)) == ([1], {})
        sidecar.states = {}
        with occupied(sidecar.bootstrap), occupied(sidecar.first):
            listener.follow_brokers()
        assert (listener.unbound, sidecar.advertised) == ({1: why}, {})
        listener.follow_brokers()
        listener.retry()
        assert list(bound(listener).values()) == [sidecar.bootstrap, sidecar.first]
        assert sidecar.advertised == {1: sidecar.first}
    assert caplog.messages == [
        f"listener default: {whose} cannot be served: {why}" for whose in ("the bootstrap port", "broker 1")
    ]


@in_simulated_time
async def test_clients_that_a_reload_no_longer_accepts_are_closed_one_by_one_within_ten_seconds(monkeypatch):
    sidecar = Sidecar()
    closed = []

    def client(name, of, refusal):
        return SimpleNamespace(
            listener=of, refusal=lambda: refusal, drain=lambda cause: closed.append((elapsed_s(), name, cause))
        )

    async with sidecar.listening() as listener:
        clients = [client("accepted", listener, ""), client("of another listener", None, "why")]
        clients += [client(number, listener, "why") for number in range(4)]
        monkeypatch.setattr(Sidecar, "clients", clients)
        assert listener.trusted == ()
        listener.reconfigure(SimpleNamespace(trusted=(b"authority",)), ("alice",))
        assert (listener.trusted, listener.allowed_clients) == ((b"authority",), ("alice",))
        await asyncio.sleep(20)
    assert closed == [(0, 0, "tls"), (2.5, 1, "tls"), (5, 2, "tls"), (7.5, 3, "tls")]


@pytest.mark.parametrize(
    ("other_host", "own_host", "why"),
    [(8, 0, "limits.connections (10) is reached"), (0, 7, "its host has 9 connections")],
)
async def test_handshakes_count_towards_the_limits_of_connections_and_end_with_the_listener(
    sidecar, monkeypatch, caplog, other_host, own_host, why
):
    async def endless_handshake(*arguments, **named):
        await asyncio.Event().wait()

    monkeypatch.setattr("tidegate.sidecar.net.clients.acceptor.open_tls", endless_handshake)
    monkeypatch.setattr(module, "Client", lambda *_: SimpleNamespace(awaits_first_response=bool))
    sidecar.limits = Limits(connections=10)
    for host in ["192.0.2.1"] * other_host + [HOST] * own_host:
        sidecar.counters.client_opened(host)
    async with sidecar.listening() as listener:
        listener.reconfigure("a context", ())
        for _ in range(3):
            socket.create_connection((HOST, sidecar.bootstrap)).close()
        await until(lambda: listener.acceptor.pending + len(caplog.messages) == 3)
        assert [f"refused: {why}" in line for line in caplog.messages] == [True]
    await until(lambda: not listener.acceptor.pending)


@pytest.mark.parametrize("is_audited", [False, True])
async def test_a_failed_handshake_is_in_the_audit_log_if_there_is_one(sidecar, monkeypatch, caplog, is_audited):
    async def slow_handshake(*arguments, **named):
        raise ConnectionAbortedError

    monkeypatch.setattr("tidegate.sidecar.net.clients.acceptor.open_tls", slow_handshake)
    monkeypatch.setattr(module, "Client", lambda *_: ClientProtocol())
    refused = []
    if is_audited:
        sidecar.audit = SimpleNamespace(connection_refused=lambda *event: refused.append(event))
    async with sidecar.listening() as listener:
        listener.reconfigure("a context", ())
        with socket.create_connection((HOST, sidecar.bootstrap)) as client:
            await until(lambda: bool(caplog.messages))
            event = f"{HOST}:{client.getsockname()[1]}", "default", "the TLS handshake took longer than 10 s"
    assert refused == [event] * is_audited
