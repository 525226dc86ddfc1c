"""The relay between clients and brokers: it delays, stalls and records, and hides or refuses as a managed service does.

    with Gateway(cluster.brokers) as gateway:
        gateway.delay(2, 200)
        gateway.versions[ApiKey.DESCRIBE_CLUSTER] = None
        ... clients and sidecars at gateway.bootstrap ...

`with` runs the gateway in a thread of its own, and `async with` in the event loop of the test. Responses name the
gateway's ports instead of the brokers', and are otherwise unchanged until a test says so. The brokers' own traffic does
not pass the gateway, so a slow broker is not late with its metadata.
"""

import asyncio
import contextlib
import math
import threading
import time
from collections import Counter, deque
from functools import partial
from typing import NamedTuple

from tests.support.address import Address
from tests.support.kafka.ports import HOST
from tests.support.kafka.relay import Rule
from tests.support.waiting import PATIENCE_S
from tidegate.codec import decode_response, encode_response
from tidegate.codec.api_keys import ApiKey
from tidegate.codec.error_codes import ErrorCode
from tidegate.codec.frames import frame
from tidegate.codec.headers import (
    RequestHeader,
    ResponseHeader,
    encode_response_header,
    peek_correlation_id,
    read_request_header,
    response_body_offset,
    strip_response,
)
from tidegate.sidecar.net.brokers.broker_connection import CLIENT_ID

CLOSE = "close"
STALL_S = 25.0
"""Longer than an upgrade takes, and shorter than the request timeout of most clients."""
_MARKERS_S = 1.0
"""A coordinator writes its markers after its response to EndTxn. Until then, records still join that transaction."""
_POLL_S = 0.02
_ACCEPT_ITERATIONS = 6
_THROTTLED = (ApiKey.API_VERSIONS, ApiKey.METADATA, ApiKey.DESCRIBE_CLUSTER)


class Request(NamedTuple):
    """A request as it has reached the gateway."""

    at_s: float
    node_id: int
    header: RequestHeader
    payload: bytes


class Stall:
    """One request that stalls on its way to the broker, as behind a busy network thread; any thread may use it.

    The broker gets the request in the end, even if its client has left. Other connections are not delayed.

    Attributes:
        overtaken_by: the API whose next response to the same client ends the stall, at the worst moment: the client
            has gone on over another connection. That response waits until the broker has handled the stalled request.
        began: the request has reached the gateway.
        released: the request may go on to the broker.
        handled: the broker has responded, or closed the connection.
    """

    def __init__(self, api_key, overtaken_by):
        self.api_key = api_key
        self.overtaken_by = overtaken_by
        self.began = threading.Event()
        self.released = threading.Event()
        self.handled = threading.Event()
        self._header = None

    def end(self):
        """Releases the request, and returns when the broker has handled it."""
        self.released.set()
        assert self.handled.wait(PATIENCE_S), f"no response to the stalled {self.api_key.name}"

    def takes(self, header):
        return header.api_key == self.api_key and not self.began.is_set()

    async def forward_late(self, header, forward):
        self._header = header
        self.began.set()
        try:
            await _wait(self.released)
            forward()
            await _wait(self.handled)
        finally:
            self.handled.set()

    async def before_response(self, header):
        if header is self._header:
            self.handled.set()
        elif header.api_key == self.overtaken_by and self.began.is_set() and not self.released.is_set():
            self.released.set()
            await _wait(self.handled)
            await asyncio.sleep(_MARKERS_S)


class Gateway:
    """One port for each broker, so that all are equally far away. All attributes may be changed at any time.

    Args:
        brokers: their plaintext listeners, by node id.
        tls: the context of the gateway's own ports.
        strips_state: no response has a ConsistencyState, as with Apache Kafka.

    Attributes:
        nodes: its address for each broker.
        versions: the highest version that is offered of an API; None: none.
        quorum_fault: the error code of DescribeQuorum, or `CLOSE`.
        epochs: the FinalizedFeaturesEpoch of a broker instead of its own; -1: none.
        rewrites_description: whether DescribeCluster has the gateway's addresses too, and not only Metadata.
        ignores_replica_id: every ListOffsets request counts as a consumer's.
        round_trip_s: delays each response; the first of a connection also for the handshakes of TCP and TLS 1.2.
        throttle_ms: a connection is muted for so long after ApiVersions, Metadata and DescribeCluster.
        forgets_after_s: a connection of Tidegate's own that was idle for longer leads nowhere any more.
        forgotten: the number of requests that were lost so.
        on_response: is called with a request's header when the broker has responded, and before the client knows.
        requests: all so far.
        response_bytes: of the responses that were delivered, with their sizes.
        own_connections: the number of Tidegate's own connections so far, by node id.
    """

    def __init__(self, brokers, tls=None, *, strips_state=False):
        self.nodes = {}
        self.versions = {}
        self.quorum_fault = None
        self.epochs = {}
        self.rewrites_description = True
        self.ignores_replica_id = False
        self.round_trip_s = 0.0
        self.throttle_ms = 0
        self.forgets_after_s = math.inf
        self.forgotten = 0
        self.on_response = lambda _header: None
        self.requests = []
        self.response_bytes = 0
        self.own_connections = Counter()
        self._brokers = brokers
        self._tls = tls
        self._strips_state = strips_state
        self._delays = {node_id: Rule() for node_id in brokers}
        self._stalls = {}
        self._servers = []
        self._tasks = set()
        self._own_tasks = set()

    async def __aenter__(self):
        self._loop = asyncio.get_running_loop()
        for node_id in self._brokers:
            self.nodes[node_id] = await self.listen(node_id)
        return self

    async def __aexit__(self, *_):
        for server in self._servers:
            self._loop.remove_reader(server.sockets[0].fileno())
        # asyncio leaks a connection that is accepted, but has not reached `_serve` when its server closes.
        for _ in range(_ACCEPT_ITERATIONS):
            await asyncio.sleep(0)
        for server in self._servers:
            server.close()
        for task in self._tasks:
            task.cancel()
        await asyncio.gather(*self._tasks)

    def __enter__(self):
        loop = asyncio.new_event_loop()
        self._thread = threading.Thread(target=loop.run_forever, name="gateway", daemon=True)
        self._thread.start()
        return asyncio.run_coroutine_threadsafe(self.__aenter__(), loop).result()

    def __exit__(self, *_):
        try:
            asyncio.run_coroutine_threadsafe(self.__aexit__(), self._loop).result()
        finally:
            self._loop.call_soon_threadsafe(self._loop.stop)
            self._thread.join()
            self._loop.close()

    @property
    def bootstrap(self):
        return ",".join(map(str, self.nodes.values()))

    async def listen(self, node_id):
        """Returns a new address that leads to a broker."""
        server = await asyncio.start_server(partial(self._serve, node_id), HOST, 0, ssl=self._tls)
        self._servers.append(server)
        return Address(*server.sockets[0].getsockname())

    def delay(self, node_id, delay_ms):
        """Delays each response of a broker, also those that wait already. With None, the broker hangs."""
        self._loop.call_soon_threadsafe(self._delays[node_id].set, delay_ms)

    def stall(self, client_id, api_key, *, overtaken_by=None):
        """Stalls the client's next request of that API; returns the `Stall`."""
        self._stalls[client_id] = Stall(api_key, overtaken_by)
        return self._stalls[client_id]

    def closer_of_own_connections(self):
        """Returns a function that closes the connections that Tidegate itself has now."""
        tasks = self._own_tasks & self._tasks
        return lambda: [task.cancel() for task in tasks]

    def own_requests(self):
        """Returns the `requests` of Tidegate itself."""
        return [each for each in self.requests if each.header.client_id == CLIENT_ID]

    def probes(self):
        """Returns how many ApiVersions requests of Tidegate itself each broker has received."""
        return Counter(each.node_id for each in self.own_requests() if each.header.api_key == ApiKey.API_VERSIONS)

    def requests_with(self, text):
        """Returns how many requests that contain `text` each broker has received."""
        return Counter(each.node_id for each in self.requests if text.encode() in each.payload)

    async def _serve(self, node_id, from_client, to_client):
        self._tasks.add(task := asyncio.current_task())
        with contextlib.ExitStack() as stack, contextlib.suppress(OSError, asyncio.CancelledError):
            stack.callback(self._tasks.discard, task)
            stack.callback(to_client.transport.abort)
            # A test may put other brokers behind the gateway. Open connections stay with the former ones.
            brokers = dict(self._brokers)
            from_broker, to_broker = await asyncio.open_connection(*brokers[node_id])
            stack.callback(to_broker.close)
            await asyncio.sleep(self.round_trip_s * (3 if self._tls else 1))
            in_flight = deque()
            responses = asyncio.Queue()
            await _until_one_ends(
                self._forward_requests(node_id, task, from_client, to_broker, in_flight),
                self._queue_responses(node_id, brokers, from_broker, in_flight, responses),
                self._deliver_responses(node_id, responses, to_client),
            )

    async def _forward_requests(self, node_id, connection, reader, writer, in_flight):
        while True:
            idle_since_s = time.monotonic()
            payload = await _read_frame(reader)
            header, start = read_request_header(payload)
            self.requests.append(Request(time.monotonic(), node_id, header, payload))
            if header.client_id == CLIENT_ID:
                self.own_connections[node_id] += connection not in self._own_tasks
                self._own_tasks.add(connection)
                if time.monotonic() - idle_since_s > self.forgets_after_s:
                    self.forgotten += 1
                    await reader.read()
                    return
            if header.api_key != ApiKey.API_VERSIONS and not self._offers(header):
                return
            if self.ignores_replica_id and header.api_key == ApiKey.LIST_OFFSETS:
                payload = payload[:start] + (-1).to_bytes(4, signed=True) + payload[start + 4 :]
            in_flight.append(header)
            forward = partial(writer.write, frame(payload))
            if (stall := self._stalls.get(header.client_id)) and stall.takes(header):
                await stall.forward_late(header, forward)
            else:
                forward()
            if self.throttle_ms and header.api_key in _THROTTLED:
                await asyncio.sleep(self.throttle_ms / 1000)

    async def _queue_responses(self, node_id, brokers, reader, in_flight, responses):
        with contextlib.suppress(OSError, EOFError):
            while True:
                payload = await _read_frame(reader)
                # A produce with `acks=0` has no response.
                while (header := in_flight.popleft()).correlation_id != peek_correlation_id(payload):
                    pass
                if stall := self._stalls.get(header.client_id):
                    await stall.before_response(header)
                self.on_response(header)
                payload = self._edited(node_id, header, self._with_own_addresses(brokers, header, payload))
                responses.put_nowait((time.monotonic() + self.round_trip_s, frame(payload)))
        # The end of the connection must not overtake the responses before it.
        await responses.join()

    async def _deliver_responses(self, node_id, responses, writer):
        while True:
            due_s, response = await responses.get()
            await self._delays[node_id].wait_until_due(due_s)
            if not writer.is_closing():
                self.response_bytes += len(response)
                writer.write(response)
            responses.task_done()

    def _offers(self, header):
        highest = self.versions.get(header.api_key, math.inf)
        return highest is not None and header.api_version <= highest

    def _with_own_addresses(self, brokers, header, payload):
        """Replaces bytes, because decoding each response would slow down the benchmarks."""
        if self.rewrites_description or header.api_key != ApiKey.DESCRIBE_CLUSTER:
            for node_id, broker in brokers.items():
                payload = payload.replace(_encoded(broker), _encoded(self.nodes[node_id]))
        return payload

    def _edited(self, node_id, header, payload):
        """Returns the response that the client gets, or raises EOFError to close the connection."""
        key, version = header.api_key, header.api_version
        if key == ApiKey.API_VERSIONS and not self._offers(header):
            return _response(header, 0, {"error_code": ErrorCode.UNSUPPORTED_VERSION, "api_keys": []})
        if key == ApiKey.DESCRIBE_QUORUM and self.quorum_fault == CLOSE:
            raise EOFError
        if key == ApiKey.DESCRIBE_QUORUM and self.quorum_fault is not None:
            return _response(header, version, {"error_code": self.quorum_fault, "topics": [], "nodes": []})
        edits_versions = key == ApiKey.API_VERSIONS and (self.versions or node_id in self.epochs)
        if not (edits_versions or (self.throttle_ms and key in _THROTTLED)):
            return strip_response(payload, key, version) if self._strips_state else payload
        body = decode_response(key, version, payload, response_body_offset(payload, key, version))
        body["throttle_time_ms"] = self.throttle_ms
        if edits_versions:
            for api in body["api_keys"]:
                api["max_version"] = self.versions.get(api["api_key"], api["max_version"])
            body["api_keys"] = [api for api in body["api_keys"] if api["max_version"] is not None]
            if node_id in self.epochs:
                body["finalized_features_epoch"] = self.epochs[node_id]
        return _response(header, version, body)


def _response(header, version, body):
    start = encode_response_header(ResponseHeader(correlation_id=header.correlation_id), header.api_key, version)
    return start + encode_response(header.api_key, version, body)


def _encoded(address):
    """In every response that names a broker, the port follows the host."""
    return address.host.encode() + address.port.to_bytes(4)


async def _read_frame(reader):
    return await reader.readexactly(int.from_bytes(await reader.readexactly(4)))


async def _until_one_ends(*coroutines):
    """Cancels the others then. A closed connection is no error."""
    tasks = [asyncio.create_task(each) for each in coroutines]
    try:
        done, _ = await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
    finally:
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)
    with contextlib.suppress(OSError, EOFError):
        done.pop().result()


async def _wait(event):
    while not event.is_set():  # noqa: ASYNC110 - another thread sets the event
        await asyncio.sleep(_POLL_S)
