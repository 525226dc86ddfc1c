"""A minimal broker for tests on loopback: asyncio, our codec, and one handler per API.

    cluster = FakeCluster(broker_count=2)
    async with cluster:
        cluster.brokers[1].handlers[ApiKey.METADATA] = my_handler
        ... connect to cluster.brokers[1].address ...

By default it handles ApiVersions with its position, Metadata and DescribeCluster with the brokers of the cluster, and
DescribeQuorum with a recent high watermark. A handler gets a `FakeRequest` and returns the response body, or None for
no response, or raises `HangUp`. `asked` contains all requests. Not an oracle: `tests.support.raw_client` is one.
"""

import asyncio
import contextlib
import ssl
from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass
from functools import partial
from types import TracebackType
from typing import Any, Self

from tests.support.address import Address
from tests.support.fake_login import FakeSasl, FakeSession
from tests.support.kafka.ports import free_ports
from tidegate.codec import CodecError, decode_request, encode_response
from tidegate.codec.api_keys import ApiKey
from tidegate.codec.consistency_state import ConsistencyState
from tidegate.codec.error_codes import ErrorCode
from tidegate.codec.frames import FrameReader, frame
from tidegate.codec.headers import ResponseHeader, encode_response_header, read_request_header
from tidegate.codec.registry import known_versions

FRAME_BYTES_MAX = 1 << 22
READ_BYTES = 65536
NOW_MS = 1_000_000


class HangUp(Exception):
    """Raised by a handler to close the connection without a response."""


@dataclass(frozen=True, slots=True, kw_only=True)
class FakeRequest:
    """One request.

    Attributes:
        body: The decoded body; None if our codec does not support the API or version.
        state: The ConsistencyState in its header.
        send: Sends raw bytes, and returns once there is buffer space; for handlers that write their response themselves
            and return None.
        connection: The number of the connection, counted from the broker's first.
        principal: The authenticated principal; None before authentication.
    """

    api_key: int
    api_version: int
    client_id: str | None
    body: dict[str, Any] | None
    payload: bytes
    state: ConsistencyState | None = None
    send: Callable[[bytes], Awaitable[None]]
    connection: int = 0
    principal: str | None = None


Handler = Callable[[FakeRequest], Awaitable[Mapping[str, Any] | None] | Mapping[str, Any] | None]


class FakeBroker:
    """One broker.

    Attributes:
        address: Its listener; the same after a restart.
        handlers: The handler of each API key; may be replaced at any time.
        asked: All requests, in order of arrival.
        position: The offset of its metadata image; None to report none.
        versions: The supported versions of each API key, (min, max).
        accepted: The number of connections accepted so far.
        connections_max: Kafka's `max.connections.per.ip`: further connections are accepted, and closed unread.
        expired: The requests at which it has closed a connection, because the SASL session had expired.
        carries_state: Whether it implements the proposal: flexible responses contain cluster id and position.
        queue_s: How long requests wait in its request queue. As in Kafka, a login and the requests before it do not.
        on_login: Gets the message of each SaslAuthenticate before the broker checks it; may raise `HangUp`.
    """

    def __init__(self, cluster: "FakeCluster", node_id: int) -> None:
        self.node_id = node_id
        self.address = Address("127.0.0.1", 0)
        self.handlers: dict[int, Handler] = {
            ApiKey.API_VERSIONS: self._api_versions,
            ApiKey.METADATA: lambda request: cluster.metadata(),
            ApiKey.DESCRIBE_CLUSTER: lambda request: cluster.description(),
            ApiKey.DESCRIBE_QUORUM: lambda request: cluster.quorum(),
            ApiKey.DESCRIBE_GROUPS: lambda request: {},
            ApiKey.DESCRIBE_TRANSACTIONS: lambda request: {},
        }
        self.asked: list[FakeRequest] = []
        self.position: int | None = cluster.offset
        self.versions = {int(key): (found[0], found[-1]) for key in ApiKey if (found := known_versions(key))}
        self.accepted = 0
        self.connections_max: int | None = None
        self.expired: list[FakeRequest] = []
        self.carries_state = False
        self.queue_s = 0.0
        self.on_login: Callable[[bytes], None] = lambda message: None
        self._encoded_api_versions: tuple[int, Mapping[str, Any], bytes] = -1, {}, b""
        self._cluster = cluster
        self._server: asyncio.Server | None = None
        self._is_stopped = False
        self._connections: set[asyncio.Task[None]] = set()
        self._writers: dict[int, asyncio.StreamWriter] = {}

    async def start(self) -> None:
        """Start to listen, on the same port as before a restart."""
        self._is_stopped = False
        # While the broker is stopped, the kernel could give an ephemeral port to any other socket on the machine.
        port = self.address.port or free_ports(1)[0]
        self._server = await asyncio.start_server(self._accept, self.address.host, port, ssl=self._cluster.tls)
        self.address = Address(*self._server.sockets[0].getsockname())

    async def stop(self) -> None:
        """Close the listener and all connections, like a killed process."""
        self._is_stopped = True
        if self._server is not None:
            for listening in self._server.sockets:
                asyncio.get_running_loop().remove_reader(listening.fileno())
            # asyncio loses a connection that it has accepted in this turn if the server is closed before the next.
            await asyncio.sleep(0)
            self._server.close()
        for writer in self._writers.values():
            writer.close()
        for task in self._connections:
            task.cancel()
        while self._writers:  # noqa: ASYNC110 - they end in this very loop
            await asyncio.sleep(0)
        self._server = None

    def hang_up(self, connection: int) -> None:
        """Close one connection (`FakeRequest.connection`), as brokers do with idle ones."""
        self._writers[connection].close()

    def asked_for(self, api_key: int) -> list[FakeRequest]:
        """The requests for one API."""
        return [request for request in self.asked if request.api_key == api_key]

    def _accept(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> Awaitable[None] | None:
        """Called at once, so that `stop` knows each connection; `start_server` runs the result in a task."""
        is_full = self.connections_max is not None and len(self._writers) >= self.connections_max
        if self._is_stopped or is_full:
            writer.close()
            return None
        self.accepted += 1
        self._writers[self.accepted] = writer
        return self._serve(reader, writer, self.accepted)

    async def _serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter, number: int) -> None:
        task = asyncio.current_task()
        assert task is not None, "start_server runs this in a task"
        self._connections.add(task)
        frames = FrameReader(FRAME_BYTES_MAX)
        session = FakeSession(self._cluster.sasl) if self._cluster.sasl else None
        try:
            while data := await reader.read(READ_BYTES):
                for payload in frames.feed(data):
                    if session is not None and session.takes_raw_tokens:
                        if (response := session.take_raw_token(payload)) is not None:
                            writer.write(frame(response))
                    elif (response := await self._handle(payload, writer, number, session)) is not None:
                        writer.write(frame(response))
                    if session is not None and session.is_rejected:
                        return
        except (OSError, CodecError, HangUp, asyncio.CancelledError):
            pass
        finally:
            self._connections.remove(task)
            writer.close()
            with contextlib.suppress(OSError, asyncio.CancelledError):
                await writer.wait_closed()
            del self._writers[number]

    async def _handle(
        self, payload: bytes, writer: asyncio.StreamWriter, number: int, session: FakeSession | None
    ) -> bytes | None:
        async def send(data: bytes) -> None:
            writer.write(data)
            await writer.drain()

        header, start = read_request_header(payload)
        key, version = header.api_key, header.api_version
        is_known = version in (known_versions(key) or ())
        request = FakeRequest(
            api_key=key,
            api_version=version,
            client_id=header.client_id,
            body=decode_request(key, version, payload, start) if is_known else None,
            payload=payload,
            state=header.consistency_state,
            send=send,
            connection=number,
            principal=None if session is None else session.principal,
        )
        self.asked.append(request)
        if session is not None and not session.admits(key):
            self.expired.append(request)
            raise HangUp
        handler = self.handlers.get(key)
        if session is not None and key in (ApiKey.SASL_HANDSHAKE, ApiKey.SASL_AUTHENTICATE):
            if key == ApiKey.SASL_AUTHENTICATE and request.body is not None:
                self.on_login(bytes(request.body["auth_bytes"]))
            respond = session.handshake if key == ApiKey.SASL_HANDSHAKE else session.authenticate
            handler = handler or (lambda request: respond(request.body or {}))
            session.takes_raw_tokens = key == ApiKey.SASL_HANDSHAKE and version == 0
        elif session is not None and session.principal is None and key != ApiKey.API_VERSIONS:
            raise HangUp
        elif self.queue_s and (session is None or session.principal is not None):
            await asyncio.sleep(self.queue_s)
        if handler is None:
            raise HangUp
        body = handler(request)
        if isinstance(body, Awaitable):
            body = await body
        if body is None:
            return None
        state = None
        if self.carries_state and self.position is not None:
            state = ConsistencyState(cluster_id=self._cluster.cluster_id, consistency_token=self.position)
        response_header = ResponseHeader(correlation_id=header.correlation_id, consistency_state=state)
        encode = self._encode_api_versions if handler == self._api_versions else partial(encode_response, key)
        return encode_response_header(response_header, key, version) + encode(version, body)

    def _encode_api_versions(self, version: int, body: Mapping[str, Any]) -> bytes:
        """Each probe asks for it, and it is long and seldom changes."""
        if self._encoded_api_versions[:2] != (version, body):
            self._encoded_api_versions = version, body, encode_response(ApiKey.API_VERSIONS, version, body)
        return self._encoded_api_versions[2]

    def _api_versions(self, request: FakeRequest) -> dict[str, Any]:
        position = {} if self.position is None else {"finalized_features_epoch": self.position}
        supported = [
            {"api_key": key, "min_version": low, "max_version": high}
            for key, (low, high) in sorted(self.versions.items())
        ]
        return {"error_code": ErrorCode.NONE, "api_keys": supported, **position}


class FakeCluster:
    """Brokers 1 to ``broker_count``, a separate controller, and a metadata log.

    Attributes:
        offset: The last committed offset; `commit` advances it and the brokers' positions.
        refuses_quorum: Whether DescribeQuorum fails with CLUSTER_AUTHORIZATION_FAILED.
        fenced: The node ids of fenced brokers.
        listed: What Metadata and DescribeCluster list instead of the brokers, if not None.
        host: The advertised host of the brokers.
        tls: The TLS context of brokers that start from now on; None for plaintext.
        sasl: The accepted credentials; None to disable SASL.
    """

    def __init__(
        self,
        broker_count: int = 1,
        *,
        cluster_id: str = "fake",
        offset: int = 100,
        tls: ssl.SSLContext | None = None,
        sasl: FakeSasl | None = None,
    ) -> None:
        self.cluster_id = cluster_id
        self.offset = offset
        self.leader_epoch = 1
        self.refuses_quorum = False
        self.fenced: set[int] = set()
        self.listed: dict[int, Address] | None = None
        self.host = "127.0.0.1"
        self.tls = tls
        self.sasl = sasl
        self.brokers = {node_id: FakeBroker(self, node_id) for node_id in range(1, broker_count + 1)}

    async def __aenter__(self) -> Self:
        # If one broker cannot start, the others' open listeners would make a later test fail.
        async with contextlib.AsyncExitStack() as started:
            for broker in self.brokers.values():
                await broker.start()
                started.push_async_callback(broker.stop)
            started.pop_all()
        return self

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        for broker in self.brokers.values():
            await broker.stop()

    def commit(self, *, seen_by: tuple[int, ...] | None = None) -> int:
        """Append a record, which `seen_by` (None: all brokers) replay at once; returns its offset."""
        self.offset += 1
        for node_id in self.brokers if seen_by is None else seen_by:
            self.brokers[node_id].position = self.offset
        return self.offset

    def addresses(self) -> dict[int, Address]:
        """The advertised addresses by node id."""
        if self.listed is not None:
            return self.listed
        return {node_id: Address(self.host, broker.address.port) for node_id, broker in self.brokers.items()}

    def metadata(self) -> dict[str, Any]:
        """A Metadata response without topics."""
        brokers = [{"node_id": node_id, "host": at.host, "port": at.port} for node_id, at in self.addresses().items()]
        return {"brokers": brokers, "cluster_id": self.cluster_id, "controller_id": 1, "topics": []}

    def description(self) -> dict[str, Any]:
        """A DescribeCluster response."""
        brokers = [
            {"broker_id": node_id, "host": at.host, "port": at.port, "is_fenced": node_id in self.fenced}
            for node_id, at in self.addresses().items()
        ]
        return {"error_code": ErrorCode.NONE, "cluster_id": self.cluster_id, "controller_id": 1, "brokers": brokers}

    def quorum(self) -> dict[str, Any]:
        """A DescribeQuorum response."""
        if self.refuses_quorum:
            return {"error_code": ErrorCode.CLUSTER_AUTHORIZATION_FAILED, "topics": []}
        voter = {
            "replica_id": 9,
            "log_end_offset": self.offset + 1,
            "last_fetch_timestamp": NOW_MS,
            "last_caught_up_timestamp": NOW_MS,
        }
        partition = {
            "partition_index": 0,
            "error_code": ErrorCode.NONE,
            "leader_id": 9,
            "leader_epoch": self.leader_epoch,
            "high_watermark": self.offset + 1,
            "current_voters": [voter],
            "observers": [],
        }
        topics = [{"topic_name": "__cluster_metadata", "partitions": [partition]}]
        return {"error_code": ErrorCode.NONE, "topics": topics, "nodes": []}
