"""A Kafka client connection for the requests that Tidegate itself sends to a broker.

Discovery, probes, rerouted metadata reads, the commands and the demo use this connection. A request that goes to the
client's broker normally uses `sidecar.net.brokers.forwarding.upstream` instead.

    connect        opens the connection: TCP, TLS, ApiVersions and SASL, within one timeout
    send, relay    send a request and pass the response to a callback; `call` and `api_versions` await the response
    close          closes the connection; `on_lost` receives the cause, whichever side has closed

The connection re-authenticates before its SASL session expires, and queues requests meanwhile. `sasl_session` decides
how.
"""

import asyncio
import itertools
import logging
import socket
import ssl
from collections.abc import Callable, Mapping
from functools import lru_cache, partial
from importlib import metadata as packages
from types import MappingProxyType
from typing import Any, Final, cast

from tidegate.codec import CodecError, encode_request
from tidegate.codec.api_keys import ApiKey
from tidegate.codec.compiled import decoder
from tidegate.codec.consistency_state import ConsistencyState
from tidegate.codec.error_codes import ErrorCode
from tidegate.codec.fields import response_fields
from tidegate.codec.frames import FrameReader, explain_prefix, frame
from tidegate.codec.headers import (
    RequestHeader,
    encode_request_header,
    peek_correlation_id,
    response_body_offset,
    with_request_correlation_id,
)
from tidegate.codec.pausing import PAUSE_BYTES
from tidegate.codec.piecewise import read_piecewise
from tidegate.codec.registry import known_versions, response_table
from tidegate.config.advice import OF_CONFIG_FILE, Advice
from tidegate.config.values import HostPort
from tidegate.runtime.unpatched import time
from tidegate.sidecar.core.cluster.error_names import error_name
from tidegate.sidecar.core.cluster.ids import UNKNOWN_OFFSET
from tidegate.sidecar.core.cluster.positions import has_position
from tidegate.sidecar.core.cluster.probes.timing import ON_TIME_MS
from tidegate.sidecar.core.messages.versions import ApiVersions, read_api_versions
from tidegate.sidecar.core.sessions.apis import api_name
from tidegate.sidecar.net.brokers.broker_unavailable import (
    CLOSED,
    BrokerUnavailable,
    Cause,
    closed_error,
    connect_error,
)
from tidegate.sidecar.net.brokers.sasl_session import SaslSession, begin_session, renew_session
from tidegate.sidecar.net.credentials.access import ClientTls, explain_tls, open_transport, resolved_address_of
from tidegate.sidecar.net.credentials.sasl import Login
from tidegate.sidecar.net.iteration_limit import after_poll
from tidegate.sidecar.net.piecewise_tasks import in_pieces
from tidegate.sidecar.net.tcp import enable_keepalive

log = logging.getLogger("tidegate.connection")

CLIENT_ID: Final = "tidegate"
SOFTWARE: Final = {"client_software_name": "tidegate", "client_software_version": packages.version("tidegate")}
NO_TOPICS: Final[Mapping[str, Any]] = MappingProxyType({"topics": [], "allow_auto_topic_creation": False})
"""The body of a Metadata request that needs no privilege and creates no topic."""
API_VERSIONS_VERSION: Final = 3
"""The first version of ApiVersions whose response contains the broker's metadata offset."""

_CORRELATION_ID_MASK: Final = 0x7FFFFFFF
_METADATA_WITHOUT_CREATION: Final = 4
_LOGIN_KEYS: Final = frozenset({ApiKey.SASL_HANDSHAKE, ApiKey.SASL_AUTHENTICATE})
_THROTTLE_MS_MAX: Final = 30_000
"""Longer throttle times are reduced to this value, because a client's request would time out by then."""
_CACHED_BYTES_MAX: Final = 4096
"""The size of the largest ApiVersions response that is cached. Kafka's responses need less than a quarter of this
size.
"""
IDLE_S: Final = 1.5
"""A connection is idle after this time without a response. A load balancer may have silently dropped an idle
connection.
"""

OnResponse = Callable[[bytes], None]


class LongResponse(Exception):
    """Raised when a response is too large to decode. Decoding would delay the clients, which share the event loop."""


class BrokerConnection(asyncio.Protocol):
    """A connection to one broker, which sends requests and matches the responses to them. Use `connect` to create it.

    Attributes:
        address: the host and port that the connection was opened to.
        client_id: the client id for all further requests.
        on_lost: called with the cause when either side closes the connection.
        on_response_begun: called with the size of a response when only its first part has arrived, once per response.
        on_response_continued: called with the number of new bytes whenever more of an incomplete response arrives.
        versions: the broker's supported versions, (lowest, highest) by API key.
        position: the broker's metadata offset when the connection was opened; -1 if the broker reports none.
        session: the SASL session; None if the connection has not authenticated.
        round_trip_s: how long the last timed request took, such as `api_versions`. On a SASL listener, the broker does
            not queue requests before the login, so a time from before the login includes only the network's delay.
    """

    def __init__(
        self, address: HostPort, frame_bytes_max: int, client_id: str = CLIENT_ID, advice: Advice = OF_CONFIG_FILE
    ) -> None:
        self.address = address
        self.on_lost: Callable[[Cause], None] | None = None
        self.on_response_begun: Callable[[int], None] | None = None
        self.on_response_continued: Callable[[int], None] | None = None
        self.versions: Mapping[int, tuple[int, int]] = MappingProxyType({})
        self.position = UNKNOWN_OFFSET
        self.session: SaslSession | None = None
        self._frame_bytes_max = frame_bytes_max
        self._frames = FrameReader(frame_bytes_max)
        self.client_id = client_id
        self._advice = advice
        self._api_versions_version = API_VERSIONS_VERSION
        self._on_delay: Callable[[float, bool], None] | None = None
        self._muted_until_s = self._received_s = self.round_trip_s = 0.0
        self._idle_check: asyncio.TimerHandle | None = None
        self._fault: BrokerUnavailable | None = None
        self._transport: asyncio.Transport | None = None
        self._waiting: dict[int, OnResponse] = {}
        self._calls: set[asyncio.Future[bytes]] = set()
        self._ids = itertools.count(1)
        self._responses = self._begun_bytes = 0
        self._has_begun_negotiation = False
        self._unauthenticated = True
        self._cause: Cause | None = None
        self._is_tls = False
        self._tls: ClientTls | None = None
        self._reauthentication_timer: asyncio.TimerHandle | None = None
        self._reauthentication: asyncio.Task[None] | None = None
        self._queued_requests: list[tuple[bytes, int, OnResponse]] | None = None

    # asyncio.Protocol

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        """Stores the transport and enables TCP keepalive. Aborts the transport if `close` has already been called."""
        self._transport = cast(asyncio.Transport, transport)
        self._is_tls = transport.get_extra_info("ssl_object") is not None
        if (connection := transport.get_extra_info("socket")) is not None:
            enable_keepalive(connection)
        if self._cause is not None:
            self._transport.abort()

    def data_received(self, data: bytes) -> None:
        """Passes each response to its callback; closes the connection if a response matches no request."""
        self._received_s = time.monotonic()
        try:
            for payload in self._frames.feed(data):
                on_response = self._waiting.pop(peek_correlation_id(payload), None)
                if on_response is None:
                    raise CodecError(0, "correlation_id", "a response to no request")
                self._responses += 1
                self._begun_bytes = 0
                on_response(payload)
        except CodecError:
            self.close(self._explain_first_bytes() or "protocol")
        if self.on_response_continued is not None and self._begun_bytes:
            self.on_response_continued(len(data))
        if self.on_response_begun is not None and not self._begun_bytes and self.is_open:
            self._begun_bytes = self._frames.begun_bytes
            if self._begun_bytes:
                self.on_response_begun(self._begun_bytes)

    def connection_lost(self, exc: Exception | None) -> None:
        """Fails the requests in flight, and calls `on_lost` with the cause of the close."""
        if isinstance(exc, ssl.SSLError):
            # With TLS 1.3, a broker rejects Tidegate's certificate after the handshake has succeeded on this side.
            self._fault = BrokerUnavailable("tls", explain_tls(exc, "the broker", self._advice))
            self._cause = self._cause or "tls"
        has_expired = self.session is not None and self.session.left_s <= 0
        self._cause = self._cause or self._explain_first_bytes() or ("login" if has_expired else "closed")
        if self._idle_check is not None:
            self._idle_check.cancel()
        self._cancel_reauthentication()
        self._waiting.clear()
        self.fail_calls(self.closed_error)
        # The callback usually refers to this connection, which would be a reference cycle.
        on_lost, self.on_lost = self.on_lost, None
        if on_lost is not None:
            on_lost(self._cause)

    # Requests

    @property
    def is_open(self) -> bool:
        """Whether the connection is open, so that requests can be sent."""
        return self._cause is None and self._transport is not None

    @property
    def resolved_address(self) -> str:
        """The IP address and port at the broker's end of the connection."""
        return resolved_address_of(self._transport)

    @property
    def ssl_object(self) -> object:
        """The transport's `ssl.SSLObject`, or None if the connection does not use TLS."""
        return None if self._transport is None else self._transport.get_extra_info("ssl_object")

    @property
    def in_flight(self) -> int:
        """The number of requests that have been sent and are waiting for a response."""
        return len(self._waiting)

    @property
    def responses(self) -> int:
        """The number of responses that the connection has received so far."""
        return self._responses

    @property
    def has_calls(self) -> bool:
        """Whether a coroutine, such as `call`, is waiting for a response on this connection."""
        return bool(self._calls)

    def fail_calls(self, error: Callable[[], BrokerUnavailable]) -> None:
        """Raises an error in every coroutine that is waiting for a response. Responses that arrive later for these
        coroutines are dropped.
        """
        for response in self._calls:
            if not response.done():
                response.set_exception(error())

    def pause_reading(self) -> None:
        """Stops reading from the socket until `resume_reading` is called."""
        if self._transport is not None and self.is_open:
            self._transport.pause_reading()

    def resume_reading(self) -> None:
        """Resumes reading from the socket after `pause_reading`."""
        if self._transport is not None and self.is_open:
            self._transport.resume_reading()

    def ensure_open(self) -> None:
        """Raises `BrokerUnavailable` with the cause if the connection is closed."""
        if not self.is_open:
            raise self.closed_error()

    def report_delays(self, on_delay: Callable[[float, bool], None]) -> None:
        """Sets the callback that is called whenever throttling or a re-authentication will delay requests.

        The callback receives the delay in ms, and whether a quota is the cause. It is called at once if the broker is
        throttling the connection now.
        """
        self._on_delay = on_delay
        self.throttled((self._muted_until_s - time.monotonic()) * 1000)

    def check_if_idle(
        self, probe_timeout_ms: int, reference: "BrokerConnection | None" = None, *, response_ms: float = 0.0
    ) -> None:
        """Tests an idle connection with an ApiVersions request, and closes the connection if no response arrives soon.

        Call this before sending a request. The caller's request may be slow for good reasons, but ApiVersions is
        normally quick, so a missing response suggests that the connection is dead.

        Args:
            reference: another connection to the same broker. If it is open, the idle connection is closed only after
                ``reference`` has answered a later request, so a broker that is merely slow keeps its connection.
            response_ms: how long the broker takes to answer probes at present.
        """
        idle_s = time.monotonic() - max(self._received_s, self._muted_until_s)
        if idle_s > IDLE_S and self.is_open and not self._waiting and not self.is_reauthenticating:
            timeout_s = probe_timeout_ms / 4000 + 2 * max(self.round_trip_s, response_ms / 1000)
            close = partial(self._close_if_silent, self._responses, reference)
            late_s = time.monotonic() + timeout_s + ON_TIME_MS / 1000
            check = asyncio.get_running_loop().call_later(timeout_s, _call_after_poll_if_late, close, late_s)
            self._idle_check = check
            self.send_api_versions(lambda _: check.cancel())

    def _close_if_silent(self, responses: int, reference: "BrokerConnection | None" = None) -> None:
        if self._responses != responses:
            return
        if reference is not None and reference.is_open:
            reference.send_api_versions(lambda _: self._close_if_silent(responses))
        else:
            self.close("timeout")

    def send(
        self,
        api_key: int,
        api_version: int,
        body: Mapping[str, Any],
        on_response: OnResponse,
        state: ConsistencyState | None = None,
    ) -> None:
        """Sends a request without waiting, and passes the response to a callback.

        Args:
            on_response: receives the payload of the response; not called if the connection is closed first.
            state: the ConsistencyState of the request header, for versions that have one.
        """
        correlation_id = self._next_id()
        header = RequestHeader(
            api_key=api_key,
            api_version=api_version,
            correlation_id=correlation_id,
            client_id=self.client_id,
            consistency_state=state,
        )
        payload = encode_request_header(header) + encode_request(api_key, api_version, body)
        self._send(frame(payload), correlation_id, on_response, waits=api_key not in _LOGIN_KEYS)

    def relay(self, payload: bytes, on_response: OnResponse) -> None:
        """Sends an already encoded request with a new correlation id. The response is passed to ``on_response`` and
        still has the new id.
        """
        correlation_id = self._next_id()
        self._send(frame(with_request_correlation_id(payload, correlation_id)), correlation_id, on_response)

    async def call(
        self, api_key: int, api_version: int, body: Mapping[str, Any], bytes_max: int | None = None
    ) -> dict[str, Any]:
        """Sends a request and returns the decoded response. This method has no timeout of its own.

        Args:
            bytes_max: the size limit for the response. Set it if the response may be large and the event loop also
                serves clients; decoding then yields to the event loop regularly. A Metadata response is then returned
                without its brokers, because after a write every broker is asked, and every response lists all brokers.

        Raises:
            BrokerUnavailable: the connection was closed, the response is malformed, or `fail_calls` was called.
            LongResponse: the response has more than ``bytes_max``.
        """
        payload = await self.response_to(api_key, api_version, body)
        if bytes_max is not None and len(payload) > bytes_max:
            raise LongResponse
        try:
            start = response_body_offset(payload, api_key, api_version)
            if bytes_max is not None and api_key == ApiKey.METADATA:
                payload = _without_brokers(payload, api_version, start)
            # Clients ignore bytes after the body; librdkafka's mock cluster sends one.
            if len(payload) <= PAUSE_BYTES or bytes_max is None:
                return decoder(response_table(api_key), api_version)(payload, start)[0]
            return (await in_pieces(read_piecewise(payload, start, response_table(api_key), api_version)))[0]
        except CodecError as error:
            raise self._malformed_response(error) from error

    async def call_newest(self, api_key: int, body: Mapping[str, Any], bytes_max: int | None = None) -> dict[str, Any]:
        """Sends a request in the newest API version that both Tidegate and the broker support, and returns the decoded
        response.

        Raises:
            BrokerUnavailable: as for `call`, or no suitable version exists.
            LongResponse: the response has more than ``bytes_max``.
        """
        if (version := self.version(api_key)) is None:
            raise BrokerUnavailable("versions", f"it supports no version of {api_name(api_key)} that Tidegate supports")
        if api_key == ApiKey.METADATA and body["topics"] and version < _METADATA_WITHOUT_CREATION:
            raise BrokerUnavailable("versions", f"Metadata v{version} would create the topics that it asks for")
        return await self.call(api_key, version, body, bytes_max)

    async def api_versions(self) -> ApiVersions:
        """Sends ApiVersions, and returns the broker's supported versions and metadata offset. The request needs no
        privilege.

        Raises:
            BrokerUnavailable: as for `call`, or the response has an error.
        """
        self._has_begun_negotiation = True
        version, sent_s = self._api_versions_version, time.monotonic()
        payload = await self.response_to(ApiKey.API_VERSIONS, version, SOFTWARE)
        self.round_trip_s = time.monotonic() - sent_s
        try:
            response = self._read_api_versions(payload)
        except CodecError as error:
            raise self._malformed_response(error) from error
        if response.error_code == ErrorCode.UNSUPPORTED_VERSION and version > 0:
            # Before Kafka 2.4 the response does not say which versions are supported.
            _, highest = response.versions.get(ApiKey.API_VERSIONS, (0, 0))
            self._api_versions_version, self._responses = max(0, min(highest, version - 1)), 0
            return await self.api_versions()
        if response.error_code:
            raise BrokerUnavailable("versions", f"ApiVersions v{version} failed with {error_name(response.error_code)}")
        return response

    def send_api_versions(self, on_response: Callable[[ApiVersions], None]) -> None:
        """Sends ApiVersions without waiting, and passes the decoded response to ``on_response``.

        `api_versions` must have run before, because it negotiates the version of the request.
        """
        request = _api_versions_request(self._api_versions_version, self.client_id)
        self.relay(request, lambda payload: on_response(self._read_api_versions(payload)))

    def _read_api_versions(self, payload: bytes) -> ApiVersions:
        version = self._api_versions_version
        start = response_body_offset(payload, ApiKey.API_VERSIONS, version)
        if len(payload) <= _CACHED_BYTES_MAX:
            response = _api_versions_response(payload[start:], version)
        else:
            response = read_api_versions(payload, version, start)
        self.throttled(response.throttle_time_ms)
        return response

    def throttled(self, throttle_ms: float) -> None:
        """Records the throttle time from a response. The broker reads no request from this connection for that time."""
        if throttle_ms > 0:
            throttle_ms = min(throttle_ms, _THROTTLE_MS_MAX)
            self._muted_until_s = time.monotonic() + throttle_ms / 1000
            if self._on_delay is not None:
                self._on_delay(throttle_ms, True)

    def version(self, api_key: int) -> int | None:
        """Returns the newest version of an API that both Tidegate and the broker support, or None if they share no
        version.
        """
        ours, theirs = known_versions(api_key), self.versions.get(api_key)
        if ours is None or theirs is None:
            return None
        newest = min(ours[-1], theirs[1])
        return newest if newest >= max(ours[0], theirs[0]) else None

    def hand_over(self, protocol: asyncio.Protocol) -> None:
        """Transfers the open transport to another asyncio protocol. Call this only when no request is in flight."""
        transport, self._transport = self._transport, None
        assert transport is not None, "it is open"
        assert not self._waiting, "no request is in flight"
        self._cancel_reauthentication()
        self._cause = "ours"
        transport.set_protocol(protocol)
        protocol.connection_made(transport)

    def close(self, cause: Cause = "ours") -> None:
        """Aborts the connection. `on_lost` is then called with ``cause``."""
        if self._cause is None:
            self._cause = cause
            if self._transport is not None:
                self._transport.abort()

    # Opening

    async def open(
        self, tls: ClientTls | None, connected: socket.socket | None = None, on_tcp: Callable[[], None] | None = None
    ) -> None:
        """Opens the TCP connection, or uses the socket ``connected`` if one is given. Then performs the TLS handshake
        if ``tls`` is set.

        The caller must set a timeout.

        Raises:
            OSError: the connection or the handshake has failed.
        """
        host, port, self._tls = self.address.host, self.address.port, tls
        where = {"host": host, "port": port} if connected is None else {"sock": connected}
        await open_transport(self, tls, on_tcp, **where)

    async def log_in(self, credentials: Login | None, timeout_ms: int) -> None:
        """Authenticates with SASL if credentials are given, and schedules a re-authentication before the SASL session
        expires.

        Raises:
            BrokerUnavailable: with the cause; the connection is closed.
        """
        if credentials is not None:
            self._unauthenticated = False
            try:
                self._use_session(await begin_session(self, credentials, timeout_ms, self._tls))
            except BaseException:
                self.close("negotiation")
                raise
        self.ensure_open()

    # Re-authentication

    def _use_session(self, session: SaslSession) -> None:
        self.session = session
        if session.renew_after_s is not None and self.is_open:
            self._reauthentication_timer = asyncio.get_running_loop().call_later(
                session.renew_after_s, self._start_reauthentication
            )

    def _start_reauthentication(self) -> None:
        self._reauthentication = asyncio.get_running_loop().create_task(self._reauthenticate())

    async def _reauthenticate(self) -> None:
        try:
            await self.log_in_again()
        except BrokerUnavailable as error:
            if self._cause != "ours":
                # Only probe connections set `_on_delay`. Their rejected logins are logged once for all brokers, in the
                # message about the guarantee.
                level = logging.WARNING if self._on_delay is None else logging.INFO
                log.log(level, "re-authentication failed, the connection to %s is closed: %s", self.address, error)

    async def log_in_again(self) -> None:
        """Repeats the SASL authentication, or postpones it (see `renew_session`).

        Raises:
            BrokerUnavailable: with the cause; the connection is closed.
        """
        assert self.session is not None, "it has authenticated before"
        try:
            self._use_session(await renew_session(self, self.session))
        except BrokerUnavailable as error:
            self._fault = error
            self.close(error.cause)
            raise
        waiting, self._queued_requests = self._queued_requests, None
        for framed, correlation_id, on_response in waiting or ():
            self._send(framed, correlation_id, on_response)

    @property
    def is_reauthenticating(self) -> bool:
        """Whether a re-authentication has begun on this connection's socket, so that new requests are queued."""
        return self._queued_requests is not None

    def queue_requests(self) -> None:
        """Queues new requests until `log_in_again` has ended, because brokers reject them during authentication."""
        assert self.session is not None, "it has authenticated before"
        self._queued_requests = []
        if self._on_delay is not None:
            self._on_delay((self.session.login_s + max(0.0, self._muted_until_s - time.monotonic())) * 1000, False)

    async def open_another(self, tls: ClientTls | None, timeout_ms: int) -> "BrokerConnection":
        """Opens a second connection to the same address, without a login. Raises `BrokerUnavailable` if that fails."""
        host, port, bytes_max = self.address.host, self.address.port, self._frame_bytes_max
        return await connect(host, port, credentials=None, timeout_ms=timeout_ms, frame_bytes_max=bytes_max, tls=tls)

    def take_socket_of(self, successor: "BrokerConnection") -> None:
        """Closes this connection's socket, and continues on the socket of ``successor``. Call this only when no request
        is in flight.

        Raises:
            BrokerUnavailable: one of the two connections is closed.
        """
        self.ensure_open()
        successor.ensure_open()
        assert self._transport is not None, "it is open"
        self._transport.set_protocol(asyncio.Protocol())
        self._transport.abort()
        successor.hand_over(self)
        self._muted_until_s = successor._muted_until_s

    def _cancel_reauthentication(self) -> None:
        if self._reauthentication_timer is not None:
            self._reauthentication_timer.cancel()
        # A running authentication needs no cancelling, because all `_calls` fail when the connection is closed.

    # Sending and error reporting

    async def response_to(
        self, api_key: int, api_version: int, body: Mapping[str, Any], state: ConsistencyState | None = None
    ) -> bytes:
        """Sends a request and returns the payload of the response.

        Raises:
            BrokerUnavailable: the connection was closed, or `fail_calls` was called.
        """
        self.ensure_open()
        response: asyncio.Future[bytes] = asyncio.get_running_loop().create_future()

        def resolve(payload: bytes) -> None:
            # The broker throttles the connection even if nobody waits for this response any more.
            self.throttled(_leading_throttle_ms(payload, api_key, api_version))
            if not response.done():
                response.set_result(payload)

        self._calls.add(response)
        try:
            self.send(api_key, api_version, body, resolve, state)
            return await response
        finally:
            self._calls.discard(response)

    def _next_id(self) -> int:
        return next(self._ids) & _CORRELATION_ID_MASK

    def _send(self, framed: bytes, correlation_id: int, on_response: OnResponse, *, waits: bool = True) -> None:
        if self._transport is None or self._cause is not None or self._transport.is_closing():
            return
        if waits and self._queued_requests is not None:
            self._queued_requests.append((framed, correlation_id, on_response))
            return
        if waits and self.session is not None and self.session.has_expired:
            # The renewal is overdue, for example because the KDC hangs. The broker would close the connection too.
            self.close("login")
            return
        self._waiting[correlation_id] = on_response
        self._transport.write(framed)

    def _malformed_response(self, error: CodecError) -> BrokerUnavailable:
        self.close("protocol")
        return BrokerUnavailable("protocol", f"malformed response: {error}")

    def _explain_first_bytes(self) -> Cause | None:
        """Returns a `Cause` if the first received bytes are TLS or HTTP instead of a Kafka response. Otherwise returns
        None.
        """
        if self._responses:
            return None
        return explain_prefix(self._frames.first_bytes)

    def closed_error(self) -> BrokerUnavailable:
        """Returns an exception that explains why the connection was closed."""
        cause = self._cause or "closed"
        if self._fault is not None:
            return BrokerUnavailable(cause, str(self._fault))
        if cause == "closed" and not self._has_begun_negotiation:
            return BrokerUnavailable(cause, CLOSED)
        return closed_error(
            cause, self._responses, is_tls=self._is_tls, unauthenticated=self._unauthenticated, advice=self._advice
        )


def _call_after_poll_if_late(callback: Callable[[], None], late_s: float) -> None:
    """Calls ``callback``, which handles the timeout of a request. If the clock is already past the time ``late_s``, the
    call is postponed until the event loop has read from its sockets.

    A late timer means that this process was busy, so the response may already be waiting in the socket.
    """
    if time.monotonic() > late_s:
        after_poll(callback)
    else:
        callback()


@lru_cache(maxsize=8)
def _api_versions_request(api_version: int, client_id: str) -> bytes:
    """Returns an encoded ApiVersions request. The result is cached, because these requests differ only in their
    correlation id.
    """
    header = RequestHeader(api_key=ApiKey.API_VERSIONS, api_version=api_version, correlation_id=0, client_id=client_id)
    return encode_request_header(header) + encode_request(ApiKey.API_VERSIONS, api_version, SOFTWARE)


@lru_cache(maxsize=8)
def _api_versions_response(body: bytes, api_version: int) -> ApiVersions:
    """Decodes the body of an ApiVersions response.

    The result is cached, because brokers of one Kafka release send identical bytes while their metadata offsets are
    equal.
    """
    return read_api_versions(body, api_version, 0)


def _without_brokers(payload: bytes, api_version: int, start: int) -> bytes:
    """Returns a copy of an encoded Metadata response in which the list of brokers is empty. The brokers are not
    decoded.
    """
    fields = response_fields(ApiKey.METADATA, api_version)
    names = list(fields)
    brokers, following = fields["brokers"], fields[names[names.index("brokers") + 1]]
    return payload[: brokers.offset(payload, start)] + brokers.encode([]) + payload[following.offset(payload, start) :]


def _leading_throttle_ms(payload: bytes, api_key: int, api_version: int) -> int:
    """Returns the throttle time of a response. Returns 0 if the response body does not begin with the field
    ``throttle_time_ms``.

    Most responses begin with the throttle time, such as those of Metadata and DescribeCluster. ApiVersions has the
    field later in its body, so the code that decodes ApiVersions records its throttle time.
    """
    first = next(response_table(api_key).body.untagged(api_version), None)
    if first is None or first.name != "throttle_time_ms":
        return 0
    start = response_body_offset(payload, api_key, api_version)
    return int.from_bytes(payload[start : start + 4], "big", signed=True)


async def connect(
    host: str,
    port: int,
    *,
    credentials: Login | None,
    timeout_ms: int,
    frame_bytes_max: int,
    tls: ClientTls | None = None,
    connected: socket.socket | None = None,
    advice: Advice = OF_CONFIG_FILE,
    on_tcp: Callable[[], None] | None = None,
) -> BrokerConnection:
    """Opens a connection to one address, sends ApiVersions, and authenticates if credentials are given.

    Use `Connector` for a host name that may have several IP addresses.

    Args:
        on_tcp: called as soon as the TCP connection is open.

    Raises:
        BrokerUnavailable: with the cause, within ``timeout_ms``.
    """
    ready = False
    connection = BrokerConnection(HostPort(host, port), frame_bytes_max, advice=advice)
    try:
        async with asyncio.timeout(timeout_ms / 1000):
            await connection.open(tls, connected, on_tcp)
            response = await connection.api_versions()
            connection.versions = response.versions
            if response.position is not None and has_position(response.versions):
                connection.position = response.position
            await connection.log_in(credentials, timeout_ms)
        ready = True
    except (OSError, UnicodeError) as error:
        raise connect_error(error, host, tls, timeout_ms, advice) from error
    finally:
        if not ready:
            connection.close("negotiation")
    return connection
