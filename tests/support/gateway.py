"""A relay on loopback that makes a cluster look like a managed service: it hides, refuses, throttles and delays.

    async with Gateway(cluster.nodes) as gateway:
        gateway.versions[ApiKey.DESCRIBE_CLUSTER] = None
        ... clients and sidecars at gateway.bootstrap ...

Brokers are advertised at its ports, and no response has a ConsistencyState.
"""

import asyncio
import contextlib
import math
import time
from collections import Counter
from functools import partial

from tests.support.address import Address
from tidegate.codec import decode_response, encode_response
from tidegate.codec.api_keys import ApiKey
from tidegate.codec.error_codes import ErrorCode
from tidegate.codec.frames import frame
from tidegate.codec.headers import (
    ResponseHeader,
    encode_response_header,
    read_request_header,
    response_body_offset,
    strip_response,
)
from tidegate.sidecar.net.brokers.broker_connection import CLIENT_ID

CLOSE = "close"
_ACCEPT_ITERATIONS = 6
_REWRITTEN = (ApiKey.API_VERSIONS, ApiKey.METADATA, ApiKey.DESCRIBE_CLUSTER)


class Gateway:
    """One port for each broker. All attributes may be changed at any time.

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
        own_connections, own_requests: those of Tidegate itself, by node id; and by API key.
        own_log: when each of these requests came, its node id, and its payload.
    """

    def __init__(self, brokers, tls=None):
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
        self.own_connections = Counter()
        self.own_requests = Counter()
        self.own_log = []
        self._brokers = brokers
        self._tls = tls
        self._servers = []
        self._tasks = set()
        self._own_tasks = set()

    async def __aenter__(self):
        for node_id in self._brokers:
            self.nodes[node_id] = await self.listen(node_id)
        return self

    async def __aexit__(self, *_):
        # asyncio leaks a connection that is accepted, but has not reached `_serve` when its server closes.
        for _ in range(_ACCEPT_ITERATIONS):
            await asyncio.sleep(0)
        for server in self._servers:
            server.close()
        for task in self._tasks:
            task.cancel()
        await asyncio.gather(*self._tasks)

    @property
    def bootstrap(self):
        return ",".join(map(str, self.nodes.values()))

    async def listen(self, node_id):
        """Returns a new address that leads to a broker."""
        server = await asyncio.start_server(partial(self._serve, node_id), "127.0.0.1", 0, ssl=self._tls)
        self._servers.append(server)
        return Address(*server.sockets[0].getsockname())

    def closer_of_own_connections(self):
        """Returns a function that closes the connections that Tidegate itself has now."""
        tasks = self._own_tasks & self._tasks
        return lambda: [task.cancel() for task in tasks]

    async def _serve(self, node_id, reader, writer):
        self._tasks.add(task := asyncio.current_task())
        with contextlib.ExitStack() as stack, contextlib.suppress(OSError, EOFError, asyncio.CancelledError):
            stack.callback(self._tasks.discard, task)
            stack.callback(writer.transport.abort)
            broker = await asyncio.open_connection(*self._brokers[node_id])
            stack.callback(broker[1].close)
            await asyncio.sleep(self.round_trip_s * (3 if self._tls else 1))
            while True:
                await self._exchange(node_id, reader, writer, broker)

    async def _exchange(self, node_id, reader, writer, broker):
        idle_since_s = time.monotonic()
        request = await _read_frame(reader)
        header, start = read_request_header(request)
        if header.client_id == CLIENT_ID:
            self.own_requests[header.api_key] += 1
            self.own_log.append((time.monotonic(), node_id, request))
            self.own_connections[node_id] += asyncio.current_task() not in self._own_tasks
            self._own_tasks.add(asyncio.current_task())
            if time.monotonic() - idle_since_s > self.forgets_after_s:
                self.forgotten += 1
                await reader.read()
                raise EOFError
        if self.ignores_replica_id and header.api_key == ApiKey.LIST_OFFSETS:
            request = request[:start] + (-1).to_bytes(4, signed=True) + request[start + 4 :]
        throttle_ms = self.throttle_ms if header.api_key in _REWRITTEN else 0
        if (response := self._refusal(header)) is None:
            response = self._rewritten(node_id, header, await self._forward(header, request, broker), throttle_ms)
        asyncio.get_running_loop().call_later(self.round_trip_s, _write_frame, writer, response)
        await asyncio.sleep(throttle_ms / 1000)

    async def _forward(self, header, request, broker):
        broker[1].write(frame(request))
        return await _read_frame(broker[0])

    def _refusal(self, header):
        highest = self.versions.get(header.api_key, math.inf)
        if highest is None or header.api_version > highest:
            if header.api_key != ApiKey.API_VERSIONS:
                raise EOFError
            return _response(header, 0, {"error_code": ErrorCode.UNSUPPORTED_VERSION, "api_keys": []})
        if header.api_key != ApiKey.DESCRIBE_QUORUM or self.quorum_fault is None:
            return None
        if self.quorum_fault == CLOSE:
            raise EOFError
        return _response(header, header.api_version, {"error_code": self.quorum_fault, "topics": [], "nodes": []})

    def _rewritten(self, node_id, header, payload, throttle_ms):
        key, version = header.api_key, header.api_version
        if key not in (*_REWRITTEN, ApiKey.FIND_COORDINATOR):
            return strip_response(payload, key, version)
        body = decode_response(key, version, payload, response_body_offset(payload, key, version))
        body["throttle_time_ms"] = throttle_ms
        if key == ApiKey.METADATA or self.rewrites_description:
            for broker in body.get("brokers", ()):
                broker["host"], broker["port"] = self.nodes[broker.get("node_id", broker.get("broker_id"))]
        if key == ApiKey.FIND_COORDINATOR:
            for coordinator in body.get("coordinators") or [body]:
                if coordinator.get("node_id") in self.nodes:
                    coordinator["host"], coordinator["port"] = self.nodes[coordinator["node_id"]]
        if key == ApiKey.API_VERSIONS:
            for api in body["api_keys"]:
                api["max_version"] = self.versions.get(api["api_key"], api["max_version"])
            body["api_keys"] = [api for api in body["api_keys"] if api["max_version"] is not None]
            if node_id in self.epochs:
                body["finalized_features_epoch"] = self.epochs[node_id]
        return _response(header, version, body)


def _response(header, version, body):
    start = encode_response_header(ResponseHeader(correlation_id=header.correlation_id), header.api_key, version)
    return start + encode_response(header.api_key, version, body)


async def _read_frame(reader):
    return await reader.readexactly(int.from_bytes(await reader.readexactly(4)))


def _write_frame(writer, payload):
    if not writer.is_closing():
        writer.write(frame(payload))
