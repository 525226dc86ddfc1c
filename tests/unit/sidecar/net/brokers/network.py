"""A network in memory, for tests in simulated time: nothing in it takes time, and no packet leaves the process.

The fixture `network` puts it in the place of the event loop's sockets and name lookups, so a `FakeCluster` runs in it
unchanged.
"""

import asyncio
import errno
import itertools
import socket
from collections import deque
from types import SimpleNamespace

from tests.support.address import Address
from tests.support.fake_broker import FakeCluster
from tests.support.simulated_time import elapsed_s
from tidegate.codec.api_keys import ApiKey
from tidegate.codec.error_codes import ErrorCode
from tidegate.config.files import Inline
from tidegate.config.sidecar import ClusterSecurity
from tidegate.sidecar.net.brokers.broker_unavailable import BrokerUnavailable

SILENCE = object()
"""The fault of a host that drops packets."""


class Socket:
    """Keeps its options, and where it leads."""

    def __init__(self, family=socket.AF_INET):
        self.family, self.options, self.error = family, {}, 0
        self.is_blocking, self.is_closed = True, False
        self.own, self.peer = ("127.0.0.1", 50000), None

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.close()

    def close(self):
        self.is_closed = True

    def fileno(self):
        return -1

    def setblocking(self, is_blocking):
        self.is_blocking = is_blocking

    def setsockopt(self, level, option, value):
        self.options[level, option] = value

    def getsockopt(self, level, option):
        return self.error if option == socket.SO_ERROR else 0

    def getsockname(self):
        return self.own

    def getpeername(self):
        return self.peer


class Wire(asyncio.Transport):
    """One end of a connection; without a `peer` the test plays the other end.

    Attributes:
        buffered_bytes: what it claims not to have sent yet; `close` waits for ever while there are any.
        ended: how and when it was closed.
    """

    def __init__(self, protocol, connected=None, **extra):
        self.socket = connected or Socket()
        super().__init__({"socket": self.socket, "peername": self.socket.peer, **extra})
        self.protocol, self.peer = protocol, None
        self.written, self.buffered_bytes = b"", 0
        self.is_paused, self.ended = False, None
        self._is_lost = False
        self._unread = deque()
        self._unsent = None

    def set_protocol(self, protocol):
        self.protocol = protocol

    def get_write_buffer_size(self):
        return self.buffered_bytes

    def set_write_buffer_limits(self, high):
        pass

    def is_closing(self):
        return self.ended is not None

    def write(self, data):
        self.written += data
        if self._unsent is not None:
            self._unsent += data
            self.buffered_bytes = len(self._unsent)
        elif self.peer is not None and not self.ended:
            self.peer.comes(bytes(data))

    def stall(self):
        """Buffers all further output until `transmit`, as if the peer had stopped reading."""
        self._unsent = b""

    def transmit(self, size=None):
        """Passes so many buffered bytes on to the peer; all by default."""
        if data := self._unsent[:size]:
            self.peer.comes(data)
        self._unsent = self._unsent[len(data) :]
        self.buffered_bytes = len(self._unsent)
        if self.ended:
            self.close()

    def pause_reading(self):
        self.is_paused = True

    def resume_reading(self):
        self.is_paused = False
        asyncio.get_running_loop().call_soon(self._read)

    def close(self):
        self.ended = self.ended or ("closed", elapsed_s())
        if not self.buffered_bytes:
            self._lose(None)

    def abort(self):
        if not self._is_lost:
            self.ended = ("aborted", elapsed_s())
            self._lose(None)

    def breaks(self, error=None):
        """Ends the connection as a failed read or write does."""
        self.ended = ("broken", elapsed_s())
        self._lose(error)

    def comes(self, data):
        """Lets data arrive; none means the end of the input."""
        self._unread.append(data)
        asyncio.get_running_loop().call_soon(self._read)

    def _read(self):
        while self._unread and not (self.is_paused or self.ended):
            if data := self._unread.popleft():
                self.protocol.data_received(data)
            elif not self.protocol.eof_received():
                self.close()

    def _lose(self, error):
        if not self._is_lost:
            self._is_lost = True
            asyncio.get_running_loop().call_soon(lambda: self.protocol.connection_lost(error))
            if self.peer is not None:
                self.peer.comes(b"")


class Network:
    """Hosts, their names and their listeners.

    Attributes:
        names: the IP addresses of a name, or a fault; an IP address stands for itself.
        faults: what an attempt to connect meets instead of a listener, by IP address and port: an error, or `SILENCE`.
        looked_up, dialled: the time and the target of each lookup, and of each attempt to connect.
        wires: the near ends of all connections so far.
        chance: what the product draws instead of a random number between 0 and 1.
    """

    def __init__(self):
        self.names, self.faults, self.listeners = {}, {}, {}
        self.looked_up, self.dialled, self.sockets, self.wires = [], [], [], []
        self.chance = 0.5
        self._ports = itertools.count(9001)

    async def cluster(self, broker_count=1, **settings):
        """Starts a cluster whose brokers listen at 127.0.0.1, from port 9001 on."""
        cluster = FakeCluster(broker_count, **settings)
        for broker in cluster.brokers.values():
            # To list all APIs would take most of the time of a test.
            listed = (*broker.handlers, ApiKey.SASL_HANDSHAKE, ApiKey.SASL_AUTHENTICATE)
            broker.versions = {key: broker.versions[key] for key in listed}
            broker.address = Address("127.0.0.1", next(self._ports))
            await broker.start()
        return cluster

    def listen(self, host, port):
        """Accepts connections, and responds to nothing."""
        self.listeners[host, port] = asyncio.Protocol

    @property
    def times(self):
        """When each attempt to connect began."""
        return [round(at_s, 6) for at_s, _ in self.dialled]

    @property
    def open_wires(self):
        return [wire for wire in self.wires if not wire.ended]

    def socket(self, family):
        self.sockets.append(Socket(family))
        self.sockets[-1].created_s = elapsed_s()
        return self.sockets[-1]

    # The methods of an event loop

    async def getaddrinfo(self, host, port, **_):
        self.looked_up.append((elapsed_s(), host))
        unknown = [host] if host[0].isdigit() or ":" in host else socket.gaierror(socket.EAI_NONAME, "Name not known")
        return [(0, 0, 0, "", (each, port)) for each in await _or_fault(self.names.get(host, unknown))]

    async def sock_connect(self, connected, address):
        self.dialled.append((elapsed_s(), address))
        refusal = None if address in self.listeners else OSError(errno.ECONNREFUSED, "Connection refused")
        await _or_fault(self.faults.get(address, refusal))
        connected.peer = address

    async def create_connection(self, factory, host=None, port=None, sock=None):
        if sock is None:
            await self.sock_connect(sock := Socket(), (host, port))
        near, far = Wire(factory(), sock), Wire(self.listeners[sock.peer]())
        near.peer, far.peer = far, near
        self.wires.append(near)
        far.protocol.connection_made(far)
        near.protocol.connection_made(near)
        await asyncio.sleep(0)
        return near, near.protocol

    async def create_server(self, factory, host, port, **_):
        address = host, port
        self.listeners[address] = factory
        listening = SimpleNamespace(getsockname=lambda: address, fileno=lambda: 1 << 20)
        return SimpleNamespace(sockets=[listening], close=lambda: self.listeners.pop(address))


async def _or_fault(outcome):
    await asyncio.sleep(0)
    if outcome is SILENCE:
        await asyncio.Event().wait()
    if isinstance(outcome, asyncio.Future):
        await outcome
    if isinstance(outcome, Exception):
        raise outcome
    return outcome


async def settle():
    """Returns when nothing is left to do at this time."""
    loop = asyncio.get_running_loop()
    await asyncio.sleep(0)
    while loop._ready:  # noqa: ASYNC110 - no event says that all others have happened
        await asyncio.sleep(0)


async def wait(duration_s):
    """Lets time pass, and returns when all has happened that is due by then."""
    await asyncio.sleep(duration_s)
    await settle()


async def failure(awaitable):
    """Returns the cause and the text of the `BrokerUnavailable` that it has to raise."""
    try:
        await awaitable
    except BrokerUnavailable as error:
        return error.cause, str(error)
    raise AssertionError("it has succeeded")


def delay(broker, api_key, delay_s):
    """Makes a broker respond to an API late."""
    respond = broker.handlers[api_key]
    broker.handlers[api_key] = lambda request: asyncio.sleep(delay_s, respond(request))


def amend(broker, api_key, **fields):
    """Changes fields in a broker's responses to an API."""
    respond = broker.handlers[api_key]
    broker.handlers[api_key] = lambda request: respond(request) | fields


def ignore(broker, api_key):
    """Makes a broker leave the requests of an API without a response."""
    broker.handlers[api_key] = lambda request: None


def plain_login(user="alice"):
    """Returns the settings with which a user logs in; simulated time would not wait for a file to be read."""
    sasl = {"mechanism": "PLAIN", "username": user, "password_file": Inline("the test", "secret")}
    return ClusterSecurity.model_validate({"protocol": "SASL_PLAINTEXT", "sasl": sasl})


def logged(caplog):
    """Returns the level and the text of each line of the product."""
    return [(each.levelname, each.getMessage()) for each in caplog.records if each.name.startswith("tidegate")]


def checks_ids(cluster, broker, reached):
    """Refuses other ids as Kafka 4.4 does; ``reached`` returns the node that a named request gets to."""
    respond = broker.handlers[ApiKey.API_VERSIONS]

    def checked(request):
        if request.api_version == 5:
            named = request.body["cluster_id"], request.body["node_id"]
            if named != (cluster.cluster_id, reached()):
                return {"error_code": ErrorCode.REBOOTSTRAP_REQUIRED}
        return respond(request)

    broker.handlers[ApiKey.API_VERSIONS] = checked
