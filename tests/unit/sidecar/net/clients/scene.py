"""One client connection between fake transports, with the real `Client`, `Upstream`, driver and core.

    with connected() as scene:
        await scene.sends(HEARTBEAT)
        await scene.responds()
        assert scene.forwarded == HEARTBEAT

Nothing happens by itself: brokers respond when told to, data for a paused transport stays there, and the core's clock
moves only with `waits`. So a test can stop between any two bytes or probes, which a real broker pool would not allow.
A test of what the pool, the channels or the core's timer do belongs on `simulated_sidecar`.
"""

import asyncio
import socket
from collections import deque
from contextlib import ExitStack, contextmanager
from unittest.mock import patch

from tests.support.simulated_time import elapsed_s
from tests.unit.sidecar.core.conversation import quorum, response_of
from tests.unit.sidecar.net.messages import STREAM_BYTES_MIN, request, response_to
from tests.unit.sidecar.net.string_socket import Socket, whole
from tidegate.codec.api_keys import ApiKey
from tidegate.codec.consistency_state import ConsistencyState
from tidegate.codec.frames import FrameReader, frame
from tidegate.config.sidecar import Limits, SidecarConfig
from tidegate.sidecar.core.cluster.actions import OpenChannel, Probe, ProbeHead, ResetProbe
from tidegate.sidecar.core.cluster.events import (
    Address,
    ChannelOpened,
    ClusterDescribed,
    HeadReceived,
    PositionReceived,
    ProbeOpened,
)
from tidegate.sidecar.core.cluster.ids import OWN
from tidegate.sidecar.core.exchanges.events import Tick
from tidegate.sidecar.core.exchanges.lifecycle import State
from tidegate.sidecar.core.messages.addresses import NodePorts
from tidegate.sidecar.core.sessions.session import Scope
from tidegate.sidecar.core_settings import core_of
from tidegate.sidecar.net import relay
from tidegate.sidecar.net.brokers.forwarding.responses import Responses
from tidegate.sidecar.net.brokers.forwarding.upstream import Upstream
from tidegate.sidecar.net.clients import dispatcher
from tidegate.sidecar.net.clients.connection import Client
from tidegate.sidecar.net.driver import Driver

BROKERS = (1, 2)
CLUSTER = "the-cluster"
STARTS_MS = 1000.0
PEER = "192.0.2.1:50000"
"""The other end of every transport, and so the resolved address of every broker."""
_ROUNDS_MAX = 1000
_NO_TIMEOUTS = {"wait_timeout_ms": 300_000, "stall_limit_ms": None, "write_barrier": "none"}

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
        reports_end: its protocol hears of a close or an abort; otherwise only of `lose`.
    """

    def __init__(self, stack, feed=whole, **extra):
        super().__init__(feed)
        self._socket, self.peer = map(stack.enter_context, socket.socketpair())
        self.extra = {"socket": self._socket, **extra}
        self.endings = []
        self.unsent_bytes = 0
        self.is_lost = False
        self.reports_end = True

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
        if at_once and self.reports_end:
            asyncio.get_running_loop().call_soon(self.lose)


class _Listener:
    """A listener without sockets."""

    name = "default"
    lends_identity = False
    allowed_clients = ()
    trusted = ()

    def __init__(self, identity):
        self.identity = identity
        self.ports = NodePorts(20000, 20009, advertised_host="sidecar")
        self.ports.assign(BROKERS, present=BROKERS)

    def serve(self, node_id): ...


class _Brokers:
    """Stands in for the broker pool and for `Reachability`; keeps each request until the test responds to it."""

    def __init__(self):
        self.probes = {}
        self.heads = {}
        self.channels = deque()
        self.unanswered_reads = deque()
        self.routed = []
        self.reset = []

    def execute(self, action):
        match action:
            case Probe(node_id, sent):
                self.probes[node_id] = sent
            case ProbeHead(node_id, sent):
                self.heads[node_id] = sent
            case OpenChannel(node_id, identity):
                self.channels.append((node_id, identity))
            case ResetProbe(node_id):
                self.probes.pop(node_id, None)
                self.heads.pop(node_id, None)
                self.reset.append(node_id)

    def relay(self, node_id, channel_id, payload, on_response):
        self.routed.append(payload)
        self.unanswered_reads.append((payload, on_response))

    def connection_ended(self, node_id, then, *, was_open):
        then()

    def close_channels(self, identity): ...

    def watch(self, address): ...

    def unprobed_broker(self): ...

    def probe_timed_out(self, node_id): ...


class _ManualClockDriver(Driver):
    """A driver whose clock the test advances, and which sets no timer."""

    def __init__(self, config):
        super().__init__(core_of(config), config)
        self.clock_ms = STARTS_MS
        self.clock_s = lambda: self.clock_ms / 1000

    def _set_timer(self): ...


class OneConnection:
    """A client of broker 1, in a cluster of two brokers.

    Attributes:
        client, transport: the sidecar's `Client`, and its `Transport`.
        broker_transports: the transports of all its upstream connections so far.
        offset: the end of the metadata log.
    """

    def __init__(self, stack, config, feed, *, identity, has_tls, carries_state):
        self.offset = 10
        self.checks_bytes = False
        self.broker_transports = []
        self._stack = stack
        self._feed = feed
        self._shown = dict.fromkeys(BROKERS, 10)
        self._carries_state = carries_state
        self._channels = 0
        self._client_slow = False
        self._upstream = None
        self._requests = None
        self._responses = deque()
        self._outgoing = b""
        self._brokers = _Brokers()

        listener = _Listener(identity)
        self.driver = _ManualClockDriver(config)
        self.driver.broker_pool = self._brokers
        self.driver.reachability = self._brokers
        self.driver.responses = Responses(self.driver)
        self.driver.listeners = [listener]
        self.driver.handle(ClusterDescribed(CLUSTER, -1, tuple(Address(n, f"broker-{n}", 9092) for n in BROKERS)))
        for node_id in BROKERS:
            self.driver.handle(ProbeOpened(node_id, PEER))

        self.client = Client(self.driver, listener, 1)
        self.transport = Transport(stack, feed, **{"ssl_object": True} if has_tls else {})
        self.transport.protocol = self.client
        self.client.connection_made(self.transport)

    # Events, each followed by all that it causes

    async def settle(self):
        """Runs the event loop until nothing changes any more."""
        for _ in range(_ROUNDS_MAX):
            await asyncio.sleep(0)
            moved = self.transport.pump()
            if self.is_open:
                moved |= self.broker_transport.pump()
            self._serve()
            if not moved and not self.driver._reading_changed:
                break
        else:
            raise AssertionError("this never comes to rest")
        if self.checks_bytes and not self.client.closing():
            counters = self.driver.counters
            assert counters.client_bytes_in == self.transport.fed
            assert counters.client_bytes_out == len(self.transport.written)
            assert counters.broker_bytes_in == sum(each.fed for each in self.broker_transports)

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

    async def catch_up(self):
        """Responds to all outstanding probes, and to those that follow; opens requested channels."""
        for _ in range(3):
            self.waits(30)
            for step in (self.headed, lambda: self.probed(1), lambda: self.probed(2), self.channel):
                step()
                await self.settle()

    # Single events

    def another(self, node_id=1, **extra):
        """Returns a further client, with this extra information in its transport."""
        transport = Transport(self._stack, **extra)
        transport.protocol = Client(self.driver, self.client.listener, node_id)
        transport.protocol.connection_made(transport)
        return transport.protocol

    def client_sends(self, data):
        """Delivers data from the client."""
        self.transport.comes(data)

    def client_sends_invalid(self, data):
        """Delivers an invalid request, unless earlier ones are unread: how many are depends on the feed."""
        if self.client.connection.room() > 2 and not self.transport.paused:
            self.client_sends(data)

    def client_ends(self):
        """Closes the client's sending side."""
        self.transport.ends()

    def client_slow(self, slow):
        """Makes the client stop reading responses, or read again."""
        self._client_slow = slow
        (self.client.pause_writing if slow else self.client.resume_writing)()

    def drains(self):
        """Starts to drain the client, unless data from it is still unread, or would be read in pieces of any size."""
        if not self.transport.paused and self.client.first_request_id is not None:
            self.client.drain("drained")

    def opens(self):
        """Opens the upstream connection."""
        if self._upstream is not self.client.upstream:
            self._upstream = self.client.upstream
            self._requests = FrameReader(1 << 20)
            self._responses.clear()
            self._outgoing = b""
            self.broker_transports.append(Socket(self._feed))
            self.broker_transport.protocol = self._upstream
            self._upstream.connection_made(self.broker_transport)

    def broker_slow(self, slow):
        """Makes the broker stop reading requests, or read again."""
        if self.is_open:
            (self.client.upstream.pause_writing if slow else self.client.upstream.resume_writing)()

    def broker_responds(self, count, cut=0):
        """Sends the oldest responses, except for the last ``cut`` bytes, which follow next time."""
        for _ in range(min(count, len(self._responses))):
            self._outgoing += self._responses.popleft()
        self.broker_sends(b"", cut=cut)

    def broker_sends(self, data, *, cut=0):
        """Sends data from the broker, after any partial response."""
        self._outgoing += data
        if self.is_open:
            end = len(self._outgoing) - cut
            self.broker_transport.comes(self._outgoing[:end])
            self._outgoing = self._outgoing[end:]

    def broker_sends_invalid(self, data):
        """Sends an invalid response, unless one is incomplete."""
        if not self._outgoing and not self.client.relay.broker.kept_bytes:
            self.broker_sends(data)

    def broker_ends(self):
        """Closes the upstream connection, unless data from the client is unread: how much depends on the feed."""
        if self.is_open and not self.transport.paused:
            self.broker_transport.closed = True
            self._upstream.connection_lost(None)

    def commits(self, *seen_by):
        """Commits a record to the metadata log."""
        self.offset += 1
        self._shown |= dict.fromkeys(seen_by, self.offset)

    def probed(self, node_id):
        """Responds to the outstanding probe of a broker, if there is one."""
        if (sent := self._brokers.probes.pop(node_id, None)) is not None:
            shown = self._shown[node_id]
            self.driver.handle(PositionReceived(node_id, sent, shown, carries_state=self._carries_state))

    def headed(self):
        """Responds to an outstanding DescribeQuorum request, if there is one."""
        for via, sent in list(self._brokers.heads.items()):
            del self._brokers.heads[via]
            self.driver.handle(HeadReceived(via, sent, quorum(self.offset)))

    def channel(self):
        """Opens a requested channel to another broker, if there is one."""
        if self._brokers.channels:
            node_id, identity = self._brokers.channels.popleft()
            self._channels += 1
            shown = self._shown[node_id]
            self.driver.handle(ChannelOpened(node_id, 1000 + self._channels, shown, identity, PEER))

    def relayed(self):
        """Responds to a read that was routed to another broker."""
        if self._brokers.unanswered_reads:
            payload, on_response = self._brokers.unanswered_reads.popleft()
            response = self._response_to(payload)
            assert response is not None, "no produce is ever routed"
            on_response(response[4:])

    def waits(self, ms):
        """Advances the clock."""
        self.driver.clock_ms += ms
        self.driver.handle(Tick())
        # A broker whose probe took too long is back at once.
        for node_id in self._brokers.reset:
            self.driver.handle(ProbeOpened(node_id, PEER))
        self._brokers.reset.clear()

    def leaves(self):
        """Disconnects the client, and reports the end of all its connections."""
        self.transport.lose()
        self.driver.close()

    # What they have led to

    @property
    def broker_transport(self):
        """The transport of the latest upstream connection."""
        return self.broker_transports[-1]

    @property
    def forwarded(self):
        """The bytes that the broker has got."""
        return bytes(self.broker_transport.written)

    @property
    def causes(self):
        """Why the connections of clients have ended."""
        return {cause: count for (side, cause), count in self.driver.counters.closed.items() if side == "client"}

    @property
    def routed(self):
        """The reads that were sent to other brokers."""
        return list(self._brokers.routed)

    @property
    def probes(self):
        """The unanswered probes of positions and of the head, each by node id."""
        return dict(self._brokers.probes), dict(self._brokers.heads)

    @property
    def is_open(self):
        """Whether the upstream connection is open."""
        return self._upstream is self.client.upstream and not self.broker_transport.closed

    @property
    def has_unread_response(self):
        """Whether a large response is not read from the broker until its turn."""
        return not self._client_slow and any(each.paused for each in self.broker_transports[-1:])

    @property
    def has_request_behind_drain(self):
        """Whether a drain has stopped reading at the end of a request, although more has arrived."""
        return self.client.ending.state is State.DRAINING and self.transport.has_unread

    @property
    def is_idle(self):
        """Whether the client has all its responses."""
        return not (self.client.connection.in_flight or self._responses or self._outgoing or self.transport.paused)

    @property
    def is_reading(self):
        """Whether a request or response is partly read."""
        return bool(self.driver.piecewise_tasks._owners)

    @property
    def responses(self):
        """The first four bytes of each response to the client: the correlation id, except for raw tokens."""
        return [payload[:4] for payload in FrameReader(1 << 20).feed(bytes(self.transport.written))]

    @property
    def requests(self):
        """The requests that the broker has received, on all connections."""
        return [
            payload for each in self.broker_transports for payload in FrameReader(1 << 20).feed(bytes(each.written))
        ]

    # The broker

    def _serve(self):
        """Reads the requests sent to the broker, and queues its responses."""
        if self._upstream is self.client.upstream:
            for payload in self._requests.feed(self.broker_transport.taken()):
                if (response := self._response_to(payload)) is not None:
                    self._responses.append(response)

    def _response_to(self, payload):
        state = None
        if self._carries_state:
            state = ConsistencyState(cluster_id=CLUSTER, consistency_token=self._shown[1])
        return response_to(payload, offset=self._shown[1], state=state)


@contextmanager
def connected(
    *,
    opens=True,
    needs_login=False,
    has_tls=False,
    carries_state=False,
    expose_state=False,
    scope=Scope.SERVICE,
    limits=None,
    consistency=None,
    checks_bytes=False,
    feed=whole,
    stream_bytes_min=STREAM_BYTES_MIN,
    kind=OneConnection,
):
    """Yields a `OneConnection`. Reads wait without a timeout, and writes do not wait.

    Args:
        opens: its upstream connection is open.
        carries_state: the brokers' responses have a ConsistencyState.
        consistency: further keys of that section of the configuration.
        checks_bytes: `settle` compares the counters of bytes with the transports, which the test must not bypass.
        feed: cuts the data of both transports into the pieces that arrive at once.
        stream_bytes_min: the size from which frames are streamed; the default is far below the product's.
        kind: a subclass to yield instead.
    """
    keys = {**_NO_TIMEOUTS, "expose_state": expose_state, "scope": scope.value, **(consistency or {})}
    tree = {"cluster": {"bootstrap_servers": ["broker-1:9092"]}, "consistency": keys}
    # The limits are not validated again, so that a test can go below their ranges.
    config = SidecarConfig.model_validate(tree).model_copy(update={"limits": limits or Limits()})
    with (
        patch.object(Upstream, "open", lambda upstream, node_id: setattr(upstream, "node_id", node_id)),
        patch.object(dispatcher, "STREAM_BYTES_MIN", stream_bytes_min),
        patch.object(relay, "STREAM_BYTES_MIN", stream_bytes_min),
        ExitStack() as stack,
    ):
        identity = None if needs_login else OWN
        scene = kind(stack, config, feed, identity=identity, has_tls=has_tls, carries_state=carries_state)
        scene.checks_bytes = checks_bytes
        stack.callback(scene.driver.close)
        if opens:
            scene.opens()
        yield scene
