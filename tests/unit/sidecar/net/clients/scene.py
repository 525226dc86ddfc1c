"""A `Harness` for simulated time, whose client has a transport that ends like a real one, and says how and when."""

import asyncio
import socket
from contextlib import ExitStack, contextmanager
from unittest.mock import patch

from tests.support.simulated_time import elapsed_s
from tests.unit.sidecar.core.conversation import response_of
from tests.unit.sidecar.net import fakes
from tests.unit.sidecar.net.messages import request
from tests.unit.sidecar.net.scripts import strings
from tests.unit.sidecar.net.string_socket import Socket, whole
from tidegate.codec.api_keys import ApiKey
from tidegate.codec.frames import frame
from tidegate.config.sidecar import Limits
from tidegate.sidecar.core.sessions.session import Scope
from tidegate.sidecar.core_settings import core_of
from tidegate.sidecar.net.clients.connection import Client

PEER = fakes.ADDRESS
VERSIONS = request(ApiKey.API_VERSIONS, 0, 1, {})
HEARTBEAT = request(ApiKey.HEARTBEAT, 4, 2, None)
READ = request(ApiKey.METADATA, 12, 3, {})
WRITE = request(ApiKey.CREATE_TOPICS, 7, 4, {})
LOGIN = request(ApiKey.SASL_AUTHENTICATE, 2, 5, {"auth_bytes": b"token"})


def produce(acks, size=0):
    return request(ApiKey.PRODUCE, 9, 6, {"acks": acks, "topic_data": [{"partition_data": [{"records": bytes(size)}]}]})


class Transport(Socket):
    """The transport of a client.

    Attributes:
        peer: the other end of its socket, which carries only what a test leaves unread, and the ends.
        endings: each close, reset and abort, with its time.
        unsent_bytes: what its client has not read; until it has, a close does not end it.
    """

    def __init__(self, stack, **extra):
        super().__init__(whole)
        self._socket, self.peer = map(stack.enter_context, socket.socketpair())
        self.extra = {"socket": self._socket, **extra}
        self.endings, self.unsent_bytes, self.is_lost = [], 0, False

    def get_extra_info(self, name, default=None):
        return self.extra.get(name, super().get_extra_info(name, default))

    def get_write_buffer_size(self):
        return self.unsent_bytes

    def close(self):
        self._end("close", at_once=not (self.unsent_bytes or "ssl_object" in self.extra))

    def abort(self):
        is_reset = any(self._socket.getsockopt(socket.SOL_SOCKET, socket.SO_LINGER, 8))
        self._end("reset" if is_reset else "abort", at_once=True)

    def lose(self, error=None):
        if not self.is_lost:
            self.closed = self.is_lost = True
            self.protocol.connection_lost(error)

    def _end(self, how, *, at_once):
        self.closed = True
        self.endings.append((round(elapsed_s(), 6), how))
        if at_once:
            asyncio.get_running_loop().call_soon(self.lose)


class Scene(fakes.Harness):
    """One client and its brokers."""

    stack: ExitStack

    @property
    def transport(self):
        return self._socket

    @property
    def broker_transport(self):
        return self._upstreams[-1][1]

    @property
    def forwarded(self):
        """The bytes that the broker has got."""
        return bytes(self.broker_transport.written)

    @property
    def causes(self):
        """Why the connections of clients have ended."""
        return {cause: count for (side, cause), count in self.driver.counters.closed.items() if side == "client"}

    async def sends(self, data):
        self.client_sends(data)
        await self.settle()

    async def responds(self, count=1):
        self.broker_responds(count)
        await self.settle()

    async def asks(self, data):
        """The client sends one request, and gets its response."""
        await self.sends(data)
        await self.responds()

    async def creates(self, topic):
        """The client asks for a new topic, and the broker acknowledges it; no broker shows it yet."""
        await self.sends(request(ApiKey.CREATE_TOPICS, 7, 0, {"topics": [{"name": topic}]}))
        self.commits()
        self._responses[-1] = frame(response_of(ApiKey.CREATE_TOPICS, 7, {"topics": [{"name": topic}]}))
        await self.responds()

    def another(self, node_id=1, **extra):
        """Returns a further client, with this extra information in its transport."""
        transport = Transport(self.stack, **extra)
        transport.protocol = Client(self.driver, self.client.listener, node_id)
        transport.protocol.connection_made(transport)
        return transport.protocol


@contextmanager
def connected(*, needs_login=False, has_tls=False, opens=True, limits=None, consistency=None, **settings):
    """Yields a `Scene`.

    Args:
        opens: its upstream connection is open.
        consistency: keys of that section in the place of those of the `Harness`.
    """

    def core_with_keys(config):
        return core_of(config.model_copy(update={"consistency": config.consistency.model_copy(update=consistency)}))

    settings = {"carries_state": False, "expose_state": False, "scope": Scope.SERVICE} | settings
    with ExitStack() as stack:
        stack.enter_context(strings())
        stack.enter_context(patch.object(fakes, "core_of", core_with_keys))
        if needs_login:
            stack.enter_context(patch.object(fakes.Listener, "identity", None))
        with patch.object(fakes, "Socket", lambda _: Transport(stack, **{"ssl_object": True} if has_tls else {})):
            scene = Scene(feed=whole, limits=limits or Limits(), **settings)
        scene.stack = stack
        stack.callback(scene.driver.close)
        if opens:
            scene.opens()
        yield scene
