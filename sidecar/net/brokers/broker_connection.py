"""A Kafka client connection of the sidecar itself, for discovery, probes and routed reads.

    connect        opens it: TCP, TLS, ApiVersions and SASL, within one timeout
    send, relay    send a request and pass the response to a callback; `call` and `api_versions` await it
    close          closes it; the owner receives the cause, whichever side closed it

It authenticates again before its session expires (KIP-368); requests wait meanwhile. Clients' own requests use
`sidecar.net.brokers.upstream` instead.
"""

import asyncio
import itertools
import logging
import random
import ssl
from collections.abc import Callable, Mapping
from importlib import metadata as packages
from types import MappingProxyType
from typing import Any, Final, cast

from tidegate.codec import CodecError, decode_response, encode_request
from tidegate.codec.api_keys import ApiKey
from tidegate.codec.consistency_state import ConsistencyState
from tidegate.codec.frames import SIZE_BYTES, FrameReader, explain_prefix, frame, frame_buffer
from tidegate.codec.headers import (
    RequestHeader,
    encode_request_header,
    peek_correlation_id,
    put_request_correlation_id,
    response_body_offset,
)
from tidegate.codec.pausing import PAUSE_BYTES
from tidegate.codec.piecewise import read_piecewise
from tidegate.codec.registry import known_versions, response_table
from tidegate.sidecar.core.cluster.error_names import error_name
from tidegate.sidecar.core.messages.versions import ApiVersions, read_api_versions
from tidegate.sidecar.core.sessions.apis import api_name
from tidegate.sidecar.net.brokers.broker_unavailable import CLOSED, BrokerUnavailable, closed_error, connect_error
from tidegate.sidecar.net.brokers.host_addresses import open_connection
from tidegate.sidecar.net.credentials.access import ClientTls, explain_tls, resolved_address_of, tls_arguments
from tidegate.sidecar.net.credentials.sasl import Login, LoginFailed, login
from tidegate.sidecar.net.piecewise_tasks import in_pieces

log = logging.getLogger("tidegate.connection")

CLIENT_ID: Final = "tidegate"
SOFTWARE: Final = {"client_software_name": "tidegate", "client_software_version": packages.version("tidegate")}
NO_TOPICS: Final[Mapping[str, Any]] = MappingProxyType({"topics": [], "allow_auto_topic_creation": False})
"""The body of a Metadata request that needs no privilege and creates no topic."""
API_VERSIONS_VERSION: Final = 3
"""The first version of ApiVersions whose response has the broker's metadata position."""

_CORRELATION_ID_MASK: Final = 0x7FFFFFFF
_LOGIN_KEYS: Final = frozenset({ApiKey.SASL_HANDSHAKE, ApiKey.SASL_AUTHENTICATE})
_REAUTHENTICATE_AFTER_S_MIN: Final = 1.1
"""Brokers reject a second authentication within one second."""

OnResponse = Callable[[bytes], None]


class LongResponse(Exception):
    """To decode a response would delay the clients, which share the event loop."""


class BrokerConnection(asyncio.Protocol):
    """A connection to one broker; created by `connect`.

    Attributes:
        versions: the broker's supported versions, (lowest, highest) by API key.
        position: the offset of its metadata image when the connection was opened; None if it reports none.
        reauthenticate_after_s: time between authentications; None if the session does not expire.
    """

    def __init__(self, frame_bytes_max: int, on_lost: Callable[[str], None] | None) -> None:
        self.versions: Mapping[int, tuple[int, int]] = MappingProxyType({})
        self.position: int | None = None
        self.reauthenticate_after_s: float | None = None
        self._frames = FrameReader(frame_bytes_max)
        self._on_lost = on_lost
        self._transport: asyncio.Transport | None = None
        self._waiting: dict[int, OnResponse] = {}
        self._calls: set[asyncio.Future[bytes]] = set()
        self._ids = itertools.count(1)
        self._responses = 0
        self._unauthenticated = True
        self._cause: str | None = None
        self._is_tls = False
        self._tls_fault: ssl.SSLError | None = None
        self._login: Login | None = None
        self._timeout_ms = 0
        self._reauthentication_timer: asyncio.TimerHandle | None = None
        self._reauthentication: asyncio.Task[None] | None = None
        self._queued_requests: list[tuple[bytes | bytearray, int, OnResponse]] | None = None

    # asyncio.Protocol

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        """Stores the transport."""
        self._transport = cast(asyncio.Transport, transport)
        self._is_tls = transport.get_extra_info("ssl_object") is not None
        if self._cause is not None:
            self._transport.abort()

    def data_received(self, data: bytes) -> None:
        """Passes each response to its callback; closes the connection if a response matches no request."""
        try:
            for payload in self._frames.feed(data):
                on_response = self._waiting.pop(peek_correlation_id(payload), None)
                if on_response is None:
                    raise CodecError(0, "correlation_id", "a response to no request")
                self._responses += 1
                on_response(payload)
        except CodecError:
            self.close(self._explain_first_bytes() or "protocol")

    def connection_lost(self, exc: Exception | None) -> None:
        """Fails the requests in flight and notifies the owner."""
        if isinstance(exc, ssl.SSLError):
            # With TLS 1.3 a broker rejects our certificate after the handshake has succeeded on our side.
            self._tls_fault = exc
            self._cause = self._cause or "tls"
        self._cause = self._cause or self._explain_first_bytes() or "closed"
        self._cancel_reauthentication()
        self._waiting.clear()
        for response in self._calls:
            if not response.done():
                response.set_exception(self._closed_error())
        if self._on_lost is not None:
            self._on_lost(self._cause)

    # Requests

    @property
    def is_open(self) -> bool:
        """Whether requests can be sent."""
        return self._cause is None and self._transport is not None

    @property
    def resolved_address(self) -> str:
        """The address that the connection leads to."""
        return resolved_address_of(self._transport)

    @property
    def in_flight(self) -> int:
        """The number of requests without a response."""
        return len(self._waiting)

    def send(
        self,
        api_key: int,
        api_version: int,
        body: Mapping[str, Any],
        on_response: OnResponse,
        state: ConsistencyState | None = None,
    ) -> None:
        """Sends a request.

        Args:
            on_response: receives the payload of the response; not called if the connection is closed first.
            state: the ConsistencyState of the request header, for versions that have one.
        """
        correlation_id = self._next_id()
        header = RequestHeader(
            api_key=api_key,
            api_version=api_version,
            correlation_id=correlation_id,
            client_id=CLIENT_ID,
            consistency_state=state,
        )
        payload = encode_request_header(header) + encode_request(api_key, api_version, body)
        self._send(frame(payload), correlation_id, on_response, waits=api_key not in _LOGIN_KEYS)

    def relay(self, payload: bytes, on_response: OnResponse) -> None:
        """Sends a client's request with a new correlation id, which the response carries too."""
        correlation_id = self._next_id()
        framed = frame_buffer(payload)
        put_request_correlation_id(framed, SIZE_BYTES, correlation_id)
        self._send(framed, correlation_id, on_response)

    async def call(
        self, api_key: int, api_version: int, body: Mapping[str, Any], bytes_max: int | None = None
    ) -> dict[str, Any]:
        """Sends a request and returns the decoded response; the caller sets the timeout.

        Args:
            bytes_max: for a response that may be long while clients are served; it is decoded in pieces.

        Raises:
            BrokerUnavailable: the connection was closed, or the response is malformed.
            LongResponse: the response has more than ``bytes_max``.
        """
        payload = await self._response_to(api_key, api_version, body)
        if bytes_max is not None and len(payload) > bytes_max:
            raise LongResponse
        try:
            start = response_body_offset(payload, api_key, api_version)
            if len(payload) <= PAUSE_BYTES or bytes_max is None:
                return decode_response(api_key, api_version, payload, start)
            return (await in_pieces(read_piecewise(payload, start, response_table(api_key), api_version)))[0]
        except CodecError as error:
            raise self._malformed_response(error) from error

    async def call_newest(self, api_key: int, body: Mapping[str, Any], bytes_max: int | None = None) -> dict[str, Any]:
        """The same in the newest version that both sides support.

        Raises:
            BrokerUnavailable: as `call`; or there is no such version.
            LongResponse: the response has more than ``bytes_max``.
        """
        if (version := self.version(api_key)) is None:
            raise BrokerUnavailable("versions", f"it supports no version of {api_name(api_key)} that Tidegate supports")
        return await self.call(api_key, version, body, bytes_max)

    async def api_versions(self) -> ApiVersions:
        """Sends ApiVersions; returns the broker's supported versions and metadata position. Needs no privilege.

        Raises:
            BrokerUnavailable: as `call`, or the broker is older than Kafka 2.4 and rejects this version.
        """
        payload = await self._response_to(ApiKey.API_VERSIONS, API_VERSIONS_VERSION, SOFTWARE)
        try:
            body_offset = response_body_offset(payload, ApiKey.API_VERSIONS, API_VERSIONS_VERSION)
            response = read_api_versions(payload, API_VERSIONS_VERSION, body_offset)
        except CodecError as error:
            raise self._malformed_response(error) from error
        if response.error_code:
            name = error_name(response.error_code)
            raise BrokerUnavailable("versions", f"ApiVersions v{API_VERSIONS_VERSION} failed with {name}")
        return response

    def version(self, api_key: int) -> int | None:
        """Returns the newest version that both sides support; None if there is none."""
        ours, theirs = known_versions(api_key), self.versions.get(api_key)
        if ours is None or theirs is None:
            return None
        newest = min(ours[-1], theirs[1])
        return newest if newest >= max(ours[0], theirs[0]) else None

    def hand_over(self, protocol: asyncio.Protocol) -> None:
        """Transfers the open connection, without requests in flight, to another protocol."""
        transport, self._transport = self._transport, None
        assert transport is not None, "it is open"
        assert not self._waiting, "no request is in flight"
        self._cancel_reauthentication()
        self._cause = "ours"
        transport.set_protocol(protocol)
        protocol.connection_made(transport)

    def close(self, cause: str = "ours") -> None:
        """Aborts the connection; the owner is notified as of any other close."""
        if self._cause is None:
            self._cause = cause
            if self._transport is not None:
                self._transport.abort()

    # Opening

    async def negotiate(self, credentials: Login | None, timeout_ms: int) -> None:
        """Requests the broker's versions and position, and authenticates if credentials are given.

        Args:
            timeout_ms: of later authentications; the caller limits this one.

        Raises:
            BrokerUnavailable: with the cause.
        """
        response = await self.api_versions()
        self.versions, self.position = response.versions, response.position
        if credentials is not None:
            self._unauthenticated = False
            self._login, self._timeout_ms = credentials, timeout_ms
            await self._log_in(credentials)

    async def _log_in(self, credentials: Login) -> None:
        try:
            lifetime_ms = await login(self, credentials.current())
        except LoginFailed as error:
            raise BrokerUnavailable("login", str(error)) from error
        self.reauthenticate_after_s = None
        if lifetime_ms > 0 and self.is_open:
            # The jitter keeps a broker's connections from authenticating all at once.
            self.reauthenticate_after_s = max(
                lifetime_ms / 1000 * random.uniform(0.75, 0.85), _REAUTHENTICATE_AFTER_S_MIN
            )
            self._reauthentication_timer = asyncio.get_running_loop().call_later(
                self.reauthenticate_after_s, self._start_reauthentication
            )

    def _start_reauthentication(self) -> None:
        self._reauthentication = asyncio.get_running_loop().create_task(self._reauthenticate())

    async def _reauthenticate(self) -> None:
        """Authenticates again; other requests are queued, because brokers reject them during SASL authentication."""
        assert self._login is not None, "it has authenticated before"
        self._queued_requests = []
        try:
            async with asyncio.timeout(self._timeout_ms / 1000):
                await self._log_in(self._login)
        except (BrokerUnavailable, TimeoutError) as error:
            why = f"no response within {self._timeout_ms} ms" if isinstance(error, TimeoutError) else error
            log.warning("re-authentication failed, the connection is closed: %s", why)
            self.close("login")
            return
        waiting, self._queued_requests = self._queued_requests, None
        for framed, correlation_id, on_response in waiting:
            self._send(framed, correlation_id, on_response)

    def _cancel_reauthentication(self) -> None:
        if self._reauthentication_timer is not None:
            self._reauthentication_timer.cancel()
        # A running authentication ends by itself: `_calls` fail when the connection is closed.

    # Steps

    async def _response_to(self, api_key: int, api_version: int, body: Mapping[str, Any]) -> bytes:
        if not self.is_open:
            raise self._closed_error()
        response: asyncio.Future[bytes] = asyncio.get_running_loop().create_future()

        def resolve(payload: bytes) -> None:
            if not response.done():
                response.set_result(payload)

        self._calls.add(response)
        try:
            self.send(api_key, api_version, body, resolve)
            return await response
        finally:
            self._calls.discard(response)

    def _next_id(self) -> int:
        return next(self._ids) & _CORRELATION_ID_MASK

    def _send(
        self, framed: bytes | bytearray, correlation_id: int, on_response: OnResponse, *, waits: bool = True
    ) -> None:
        if self._transport is None or self._cause is not None or self._transport.is_closing():
            return
        if waits and self._queued_requests is not None:
            self._queued_requests.append((framed, correlation_id, on_response))
            return
        self._waiting[correlation_id] = on_response
        self._transport.write(framed)

    def _malformed_response(self, error: CodecError) -> BrokerUnavailable:
        self.close("protocol")
        return BrokerUnavailable("protocol", f"malformed response: {error}")

    def _explain_first_bytes(self) -> str | None:
        """Returns the cause if the first bytes show that the peer is not a Kafka broker."""
        if self._responses:
            return None
        return explain_prefix(self._frames.first_bytes)

    def _closed_error(self) -> BrokerUnavailable:
        cause = self._cause or "closed"
        if self._tls_fault is not None:
            return BrokerUnavailable("tls", explain_tls(self._tls_fault, "the broker"))
        return closed_error(cause, self._responses, is_tls=self._is_tls, unauthenticated=self._unauthenticated)


async def connect(
    host: str,
    port: int,
    *,
    credentials: Login | None,
    timeout_ms: int,
    frame_bytes_max: int,
    tls: ClientTls | None = None,
    on_lost: Callable[[str], None] | None = None,
) -> BrokerConnection:
    """Opens a connection and authenticates.

    Args:
        on_lost: called with the cause when the connection is closed after this function has returned.

    Raises:
        BrokerUnavailable: with the cause, within ``timeout_ms``.
    """
    ready = False

    def lost(cause: str) -> None:
        if ready and on_lost is not None:
            on_lost(cause)

    connection = BrokerConnection(frame_bytes_max, lost)
    try:
        async with asyncio.timeout(timeout_ms / 1000):
            await open_connection(lambda: connection, host, port, tls_arguments(tls, timeout_ms))
            await connection.negotiate(credentials, timeout_ms)
        ready = connection.is_open
    except (OSError, UnicodeError) as error:
        raise connect_error(error, host, tls, timeout_ms) from error
    finally:
        if not ready:
            connection.close("negotiation")
    if not ready:
        raise BrokerUnavailable("closed", CLOSED)
    return connection
