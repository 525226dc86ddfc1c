"""The whole sidecar in front of fake brokers, in simulated time. No class of the product is replaced.

    async with simulated(network) as sidecar:
        client = await sidecar.connect(1)
        await client.ask(METADATA)

Brokers are in the memory of the fixture `network`. Clients use Unix socket pairs instead of the sidecar's ports,
because simulated time would not wait for TCP's acknowledgements. `unstarted` returns the same sidecar before it runs.
"""

import asyncio
import contextlib
import socket
import weakref
from functools import partial

import pytest

from tests.support.fake_login import SCRAM, FakeSasl
from tests.support.kafka.ports import free_ports
from tests.support.simulated_time import elapsed_s
from tests.unit.sidecar.net.brokers.network import delay, plain_login, wait
from tests.unit.sidecar.net.messages import request
from tidegate.codec import decode_response
from tidegate.codec.api_keys import ApiKey
from tidegate.codec.frames import FrameReader
from tidegate.codec.headers import peek_request, response_body_offset
from tidegate.config.files import Inline
from tidegate.config.sidecar import SidecarConfig
from tidegate.sidecar.app import App
from tidegate.sidecar.net.clients.connection import Client
from tidegate.sidecar.net.tls import open_tls
from tidegate.sidecar.reloading import SecurityFiles

PEER = "127.0.0.1:50000"
ORDERS = {"topics": [{"name": "orders"}]}
VERSIONS = request(ApiKey.API_VERSIONS, 0, 1, {})
METADATA = request(ApiKey.METADATA, 12, 2, {"topics": [], "allow_auto_topic_creation": False}, about="reader")
CREATE = request(ApiKey.CREATE_TOPICS, 7, 3, {**ORDERS, "timeout_ms": 600_000})
LIST_OFFSETS = request(ApiKey.LIST_OFFSETS, 7, 4, ORDERS)
FETCH = request(ApiKey.FETCH, 12, 5, {})
ACKS_ZERO = request(ApiKey.PRODUCE, 9, 6, {"acks": 0, "topic_data": ORDERS["topics"]})
ACKS_ONE = request(ApiKey.PRODUCE, 9, 7, {"acks": 1, "topic_data": ORDERS["topics"]})

NO_BARRIER = {"write_barrier": "none"}
"""Consistency settings with which a read at the late broker is routed."""
ON_USE = {"write_barrier": "on_use", "wait_timeout_ms": 300_000}
"""Consistency settings with which a use waits for minutes."""
FEW_PROBES = {"min_interval_ms": 500}
"""Probe settings with which minutes of waiting take little real time."""


def about(time_s, late_s=0.25):
    """Equals this time, or one that polling has delayed a little."""
    return pytest.approx(time_s + late_s / 2, abs=late_s / 2 + 0.001)


def with_logins(**sasl):
    """Returns arguments for `simulated` with which the sidecar logs in as alice, and clients may as bob."""
    return {"sasl": FakeSasl({"alice": "secret", "bob": "secret"}, **sasl), "cluster": {"security": plain_login()}}


async def instant():
    """Returns when the sidecar and its peers have done all that needs no timer."""
    await wait(1e-5)


async def reload(sidecar, password=None, wait_s=2):
    """Simulated time would not wait for the thread of a real reload."""
    former = config = sidecar.app.config
    if password is not None:
        sasl = config.cluster.security.sasl.model_copy(update={"password_file": Inline("the test", password)})
        security = config.cluster.security.model_copy(update={"sasl": sasl})
        config = config.model_copy(update={"cluster": config.cluster.model_copy(update={"security": security})})
    sidecar.app.reconfigure(config, SecurityFiles(config, former))
    await wait(wait_s)


class _Accepted(socket.socket):
    def getpeername(self):
        return "127.0.0.1", 50000


class KafkaClient(asyncio.Protocol):
    """A client's end of its connection.

    Attributes:
        accepted: a weak reference to the sidecar's `Client` at the other end.
        closed_s: when the client saw the sidecar end the connection; None before.
        ignores_close: the client then keeps its own side open.
    """

    def __init__(self):
        self.responses = []
        self.closed_s = None
        self.ignores_close = False
        self._frames = FrameReader(1 << 24)
        self._changed = asyncio.Event()

    async def send(self, data):
        self.transport.write(data)
        await instant()

    async def ask(self, data):
        """Sends a request, and returns the body of the next response; None if the connection ends first."""
        self._changed.clear()
        before = len(self.responses)
        await self.send(data)
        await self._changed.wait()
        if len(self.responses) == before:
            return None
        api_key, version, _ = peek_request(data[4:])
        payload = self.responses[before]
        return decode_response(api_key, version, payload, response_body_offset(payload, api_key, version))

    async def log_in(self, user):
        await self.ask(request(ApiKey.SASL_HANDSHAKE, 1, 8, {"mechanism": "PLAIN"}))
        await self.ask(request(ApiKey.SASL_AUTHENTICATE, 1, 9, {"auth_bytes": f"\0{user}\0secret".encode()}))

    async def log_in_with_scram(self):
        """Logs in as carol. The sidecar cannot repeat this login, so it cannot route the client's reads."""
        await self.ask(request(ApiKey.SASL_HANDSHAKE, 1, 8, {"mechanism": SCRAM}))
        for message in (b"n,,n=carol,r=4f2a", b"c=biws,r=carol,p=dHM="):
            await self.ask(request(ApiKey.SASL_AUTHENTICATE, 1, 9, {"auth_bytes": message}))

    def close(self):
        self.transport.abort()

    def connection_made(self, transport):
        self.transport = transport

    def data_received(self, data):
        for payload in self._frames.feed(data):
            self.responses.append(payload)
            self._changed.set()

    def eof_received(self):
        self.closed_s = elapsed_s()
        self._changed.set()
        return self.ignores_close

    def connection_lost(self, error):
        if error is not None and self.closed_s is None:
            self.eof_received()


class SimulatedSidecar:
    """A running `App` and its cluster.

    Attributes:
        running: the task of `App.run`.
    """

    def __init__(self, network, cluster, config, attempts=None):
        self.cluster = cluster
        self.brokers = cluster.brokers
        self.app = App(config, lambda line: None, attempts=attempts)
        self.counters = self.app.driver.counters
        self.running = asyncio.create_task(self.app.run())
        self.clients = []
        self._network = network

    async def connect(self, node_id=1, *, first=VERSIONS, tls=None):
        """Returns a client that has had its ``first`` response. Its ``upstream`` is the `Wire` to its broker.

        Args:
            tls: the client's context, if the listener has TLS.
        """
        loop = asyncio.get_running_loop()
        driver = self.app.driver
        near, far = socket.socketpair()
        accepted = Client(driver, driver.listeners[0], node_id)
        client = KafkaClient()
        accept = partial(loop.connect_accepted_socket, sock=_Accepted(fileno=far.detach()))
        connect = partial(loop.connect_accepted_socket, sock=near)
        if tls is None:
            await accept(lambda: accepted)
            await connect(lambda: client)
        else:
            await asyncio.gather(
                open_tls(accept, accepted, driver.listeners[0].acceptor.context),
                open_tls(connect, client, tls, server_hostname="127.0.0.1"),
            )
        client.accepted = weakref.ref(accepted)
        self.clients.append(client)
        await (client.ask(first) if first else instant())
        client.upstream = next((wire for wire in self._network.wires if wire.protocol is accepted.upstream), None)
        return client

    async def stalled_producer(self, data=ACKS_ZERO, *, has_left=False):
        """Returns a client whose broker reads its request only after ``upstream.transmit``."""
        producer = await self.connect(1)
        producer.upstream.stall()
        await producer.send(data)
        if has_left:
            producer.close()
            await instant()
        return producer

    async def waiting_client(self, data, response_s):
        """Returns a client with a request in flight, to which broker 1 responds after so many seconds."""
        client = await self.connect(1)
        delay(self.brokers[1], peek_request(data[4:])[0], response_s)
        await client.send(data)
        return client

    async def create_topic(self):
        """Has a client create the topic "orders", which only broker 1 shows until `catch_up`."""
        admin = await self.connect(1)
        await admin.ask(CREATE)
        admin.close()
        await instant()

    async def hold_reads(self):
        """Has a client create a topic that no broker shows until `catch_up`; needs `NO_BARRIER`."""

        def create(request):
            self.cluster.commit(seen_by=())
            return ORDERS

        self.brokers[1].handlers[ApiKey.CREATE_TOPICS] = create
        await self.create_topic()

    def reads(self, node_id):
        """Returns the clients' Metadata requests that a broker has received."""
        return [each for each in self.brokers[node_id].asked_for(ApiKey.METADATA) if each.client_id == "reader"]

    def catch_up(self):
        """Lets all brokers show all writes, and a further record every 500 ms, as an idle cluster does."""
        self.cluster.commit()
        asyncio.get_running_loop().call_later(0.5, self.catch_up)

    def produced(self, node_id=1):
        """Returns how many Produce requests a broker has received."""
        return len(self.brokers[node_id].asked_for(ApiKey.PRODUCE))

    @property
    def close_causes(self):
        """How many client connections have ended for each cause."""
        return {cause: count for (side, cause), count in self.counters.closed.items() if side == "client" and count}


@contextlib.asynccontextmanager
async def simulated(
    network, *, broker_count=2, sasl=None, carries_state=False, listener=None, attempts=None, **sections
):
    """Yields a `SimulatedSidecar` with these sections of the configuration; almost no time has passed by then."""
    cluster = await network.cluster(broker_count, sasl=sasl)

    def create(request):
        cluster.commit(seen_by=(1,))
        return ORDERS

    for broker in cluster.brokers.values():
        broker.carries_state = carries_state
        broker.handlers[ApiKey.CREATE_TOPICS] = create
        broker.handlers[ApiKey.LIST_OFFSETS] = broker.handlers[ApiKey.FETCH] = lambda request: {}
        broker.handlers[ApiKey.PRODUCE] = lambda request: {} if request.body["acks"] else None
    port, admin, *node_ports = free_ports(6)
    tree = {
        "listeners": [
            {"bind": f"127.0.0.1:{port}", "node_ports": f"{node_ports[0]}-{node_ports[-1]}", **(listener or {})}
        ],
        "admin": {"bind": f"127.0.0.1:{admin}"},
        **sections,
        "cluster": {"bootstrap_servers": [str(cluster.brokers[1].address)], **sections.get("cluster", {})},
    }
    loop = asyncio.get_running_loop()
    # The admin listener needs a real socket.
    loop.create_server = partial(asyncio.BaseEventLoop.create_server, loop)
    fail_test = loop.get_exception_handler()
    sidecar = SimulatedSidecar(network, cluster, SidecarConfig.model_validate(tree), attempts)
    try:
        await instant()
        del loop.create_server
        # The sidecar has installed a handler that only logs.
        loop.set_exception_handler(fail_test)
        yield sidecar
    finally:
        for client in sidecar.clients:
            client.close()
        sidecar.app.stop()
        sidecar.app.stop()
        await sidecar.running
        for each in sidecar.app.for_successor or ():
            each.socket.close()
        await instant()


def unstarted(bootstrap, **cluster):
    """Returns an `App` with these keys of `cluster`, for tests that start discovery and review the ports themselves.

    It probes the brokers that its driver hears of. It binds no port, and runs no periodic task.
    """
    tree = {"cluster": {"bootstrap_servers": [str(server) for server in bootstrap], **cluster}}
    app = App(SidecarConfig.model_validate(tree), lambda line: None)
    for listener in app.driver.listeners:
        listener.close()
    return app
