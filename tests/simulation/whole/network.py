"""An event loop with sockets in memory, which wakes up late as a real one does. Knows neither sidecar nor backend.

Unlike in the network of the unit tests, data takes time, and servers accept through their own listening sockets.
"""

import asyncio
import errno
import heapq
import itertools
import math
import os
from collections import defaultdict, deque
from functools import partial
from types import SimpleNamespace

from tests.support.simulated_time import Clock, Loop
from tests.unit.sidecar.net.brokers import network as instant

ITERATION_S = 2e-6
SYN_RETRY_S = 1.0


class LateClock(Clock):
    """Oversleeps at random. The input that has arrived by then is handled before the timers that are due."""

    def __init__(self, dice, mean_lateness_s):
        super().__init__()
        self.mean_lateness_s = mean_lateness_s
        self._dice = dice
        self._arrivals = []
        self._order = itertools.count()

    def arrive_at(self, time_s, callback):
        heapq.heappush(self._arrivals, (time_s, next(self._order), callback))

    def select(self, timeout=None):
        self.now_s += ITERATION_S
        arrival_s = self._arrivals[0][0] if self._arrivals else math.inf
        if timeout != 0 and arrival_s > self.now_s:
            self.now_s = min(arrival_s, self.now_s + timeout) + self._dice.expovariate(1 / self.mean_lateness_s)
        while self._arrivals and self._arrivals[0][0] <= self.now_s:
            heapq.heappop(self._arrivals)[2]()
        return []


class Port:
    """An address, whoever listens there.

    Attributes:
        backlog: None while nobody listens; with 0, attempts to connect are dropped.
        is_unreachable: attempts to connect are dropped on their way.
        is_blocked: it refuses although somebody listens.
        accepts_early: it queues connections although nobody listens, as a load balancer does.
        delay_s: how much longer the server's output takes.
        held: while the server is paused, the data in both directions; else None.
        links: the server's ends of the connections.
        on_input: called with such an end and the data that is on its way there.
    """

    def __init__(self, *, is_unreachable=False):
        self.backlog = self.on_readable = self.held = None
        self.is_unreachable = is_unreachable
        self.is_blocked = self.accepts_early = False
        self.delay_s = 0.0
        self.queue = deque()
        self.links = []
        self.on_input = lambda _link, _data: None

    def pause(self):
        self.held = []

    def resume(self):
        held, self.held = self.held or (), None
        for arrive in held:
            arrive()

    def poll(self):
        if self.on_readable is not None and self.queue:
            asyncio.get_running_loop().call_soon(self.poll)
            self.on_readable()

    def stop_listening(self):
        self.backlog = self.on_readable = None
        while self.queue:
            self.queue.popleft().close()


REFUSES = Port()
DROPS = Port(is_unreachable=True)
"""Where the routes of unused addresses lead."""


class Link(instant.Wire):
    """One end of a connection. It keeps its input until it has a protocol.

    Attributes:
        first_input: tells whose connection this is.
        extra_latency_s: of its input.
        is_silent: its input is lost.
    """

    def __init__(self, connected, port, *, is_server):
        super().__init__(asyncio.Protocol(), connected)
        connected.link = self
        self.is_paused = True
        self.is_silent = False
        self.extra_latency_s = 0.0
        self.first_input = b""
        self._port = port
        self._is_server = is_server
        self._due_s = 0.0

    def write(self, data):
        if data and not self.ended:
            self.peer.comes(bytes(data))

    def comes(self, data):
        loop = self.socket.loop
        delay_s = loop.latency_s + self.extra_latency_s + (0 if self._is_server else self._port.delay_s)
        self._due_s = max(self._due_s, loop.time() + delay_s)
        self.first_input = self.first_input or data
        if self._is_server:
            self._port.on_input(self, data)
        loop.clock.arrive_at(self._due_s, partial(self._arrive, data))

    def _arrive(self, data):
        if self._port.held is not None:
            self._port.held.append(partial(self._arrive, data))
        elif not self.is_silent:
            super().comes(data)


class Socket(instant.Socket):
    """A socket that listens or connects. Its descriptor is negative, so that no system call can use it."""

    def __init__(self, loop, family):
        super().__init__(family)
        self.loop = loop
        self.port = self.link = None
        self._descriptor = -2 - len(loop.sockets)
        self.own = "127.0.0.1", 40000 + len(loop.sockets)
        loop.sockets[self._descriptor] = self

    def fileno(self):
        return self._descriptor

    def bind(self, address):
        self.own = address
        self.port = self.loop.ports[address]

    def listen(self, backlog):
        self.port.backlog = backlog

    def accept(self):
        if not self.port.queue:
            raise BlockingIOError
        accepted = self.port.queue.popleft()
        return accepted, accepted.peer

    def shutdown(self, _how):
        if self.port is not None:
            self.port.stop_listening()
        else:
            self.link.peer.comes(b"")

    def connect_ex(self, _address):
        """The sidecar fills a queue with this. Here, a backlog of 0 is full already."""

    def detach(self):
        """The sidecar gives back a socket that it has borrowed by its descriptor."""

    def close(self):
        if self.port is not None and not self.is_closed:
            self.port.stop_listening()
        if self.link is not None:
            self.link.abort()
        super().close()


class Future(asyncio.Future):
    """Hashed by its number instead of its address, so that sets of futures have the same order in every run."""

    def __hash__(self):
        return self.number


class Task(asyncio.Task):
    """Likewise; a task is hashed while it is created."""

    def __init__(self, loop, work, **named):
        self.number = next(loop.numbers)
        super().__init__(work, loop=loop, **named)

    def __hash__(self):
        return self.number


class Network(Loop):
    """The event loop; `socket` takes the place of ``socket.socket``.

    Attributes:
        ports: by the address that is bound.
        routes: the port that new connections to an address reach, where that address is not the bound one.
        look_up: a coroutine function that returns the IP address of a name.
    """

    def __init__(self, clock, latency_s):
        super().__init__(clock)
        self.latency_s = latency_s
        self.ports = defaultdict(Port)
        self.routes = {}
        self.look_up = None
        self.sockets = {}
        self.numbers = itertools.count()
        self.set_task_factory(Task)

    def create_future(self):
        future = Future(loop=self)
        future.number = next(self.numbers)
        return future

    def socket(self, family=None, _kind=None, fileno=None):
        return Socket(self, family) if fileno is None else self.sockets[fileno]

    def add_reader(self, listening, callback, *arguments):
        listening.port.on_readable = partial(callback, *arguments)
        self.call_soon(listening.port.poll)

    def remove_reader(self, listening):
        listening.port.on_readable = None

    async def getaddrinfo(self, host, port, **_):
        return [(0, 0, 0, "", (await self._resolve(host), port))]

    async def _resolve(self, host):
        return host if host[0].isdigit() else await self.look_up(host)

    async def create_server(self, *_):
        """Nobody connects to the admin listener."""
        return SimpleNamespace(sockets=[], close=lambda: None)

    async def sock_connect(self, near, address):
        await asyncio.sleep(2 * self.latency_s)
        while True:
            port = self.routes.get(address) or self.ports[address]
            if port.backlog != 0 and not port.is_unreachable:
                break
            await asyncio.sleep(SYN_RETRY_S)
        if (port.backlog is None or port.is_blocked) and not port.accepts_early:
            raise OSError(errno.ECONNREFUSED, os.strerror(errno.ECONNREFUSED))
        far = self.socket()
        near.peer = far.own = address
        far.peer = near.own
        self._join(near, far, port)

    def _join(self, near, far, port):
        """Connects two sockets, and lets the server accept its end."""
        Link(near, port, is_server=False).peer = Link(far, port, is_server=True)
        far.link.peer = near.link
        port.links.append(far.link)
        port.queue.append(far)
        self.call_soon(port.poll)

    async def create_connection(self, factory, host=None, port=None, sock=None):
        if sock is None:
            sock = self.socket()
            await self.sock_connect(sock, (await self._resolve(host), port))
        return await self.connect_accepted_socket(factory, sock)

    async def connect_accepted_socket(self, factory, sock, **_):
        protocol = factory()
        link = self._transport_of(sock, protocol)
        protocol.connection_made(link)
        try:
            await asyncio.sleep(0)
        except asyncio.CancelledError:
            link.close()
            raise
        return link, protocol

    def _transport_of(self, sock, protocol):
        sock.link.protocol = protocol
        sock.link.resume_reading()
        return sock.link
