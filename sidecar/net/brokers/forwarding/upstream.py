"""Opens and closes the *upstream connection*. Each client connection to the sidecar has one such connection, which
carries the client's requests on to a broker.

`sidecar.net.relay` copies the bytes between the client and this connection.
"""

import asyncio
import logging
import socket
import ssl
from contextlib import suppress
from enum import Enum, auto
from functools import partial
from typing import Final

from tidegate.codec.frames import explain_prefix
from tidegate.sidecar.core.cluster.ids import NodeId, broker_name
from tidegate.sidecar.core.exchanges.events import UpstreamClosed, UpstreamOpened
from tidegate.sidecar.core.exchanges.exchange import Exchange
from tidegate.sidecar.core.exchanges.head_of_line import has_only_reads
from tidegate.sidecar.core.sessions.apis import Kind
from tidegate.sidecar.net import closing
from tidegate.sidecar.net.brokers.addresses.broker_address import ADDRESS_CHECK_S
from tidegate.sidecar.net.brokers.broker_connection import connect
from tidegate.sidecar.net.brokers.broker_unavailable import BrokerUnavailable
from tidegate.sidecar.net.brokers.forwarding.reauthentication import Reauthentication
from tidegate.sidecar.net.credentials.access import Endpoint, explain_tls, open_transport, resolved_address_of
from tidegate.sidecar.net.credentials.sasl import Login
from tidegate.sidecar.net.driver import Driver
from tidegate.sidecar.net.interfaces import UpstreamOwner
from tidegate.sidecar.net.relay import Relay
from tidegate.sidecar.net.response_budget import LARGE_BYTES_MIN, Claim
from tidegate.sidecar.net.tcp import enable_keepalive, reset
from tidegate.sidecar.net.tls import take_unread, was_reset

log = logging.getLogger("tidegate.upstream")

CONNECT_TIMEOUT_MS: Final = 10_000
"""The timeout for connecting to the broker. It equals the default of ``socket.connection.setup.timeout.ms`` in Kafka
clients.

If hundreds of clients connect at once, the broker's backlog is full, and the kernel retries only after one second, then
after three. The attempt ends sooner if the broker does not respond to probes either; see `Upstream._check_broker`.
"""
UNPROBED_TIMEOUTS: Final = 4
"""If a broker has not reported its metadata offset yet, an unanswered attempt to connect to it may last this many times
`cluster.probe.timeout_ms`.

This happens just after an upgrade, for example. The broker is then not known to be failing. With the default timeout,
the time covers both of the kernel's early retries. `CONNECT_TIMEOUT_MS` still applies.
"""
SETUP_TIMEOUT_MS: Final = 120_000
"""The timeout for the TLS handshake and the login, after the broker has accepted the TCP connection. Clients time out
earlier.
"""
CLOSE_TIMEOUT_S: Final = 5.0
"""When the sidecar closes the connection, it keeps trying to send buffered requests for this long.

The limit does not apply if the client relies on the delivery of its requests, as with `acks=0`.
`Upstream._shorten_setup_timeout` uses the same time for an unfinished TLS handshake or login.
"""
UNANSWERED_S: Final = 3.0
"""A connection is reported as failing if, this long after the sidecar began to open it, the client has sent a request
but has received no response.

When Kafka has reached ``max.connections``, it neither reads from a new connection nor closes it.
"""

_REMEDIES: Final = {
    "tls_hello": "the peer sent a TLS client hello: use the port of a Kafka broker",
    "http": "this is the port of an HTTP server: use the port of a Kafka broker",
}


class Pause(Enum):
    """A reason to stop reading from the broker's socket. Code that passes a reason to `Upstream.pause` must later pass
    the same reason to `Upstream.resume`.
    """

    SLOW_CLIENT = auto()
    """The client does not read its responses."""
    TURN = auto()
    """A large response has begun to arrive, but the response to an earlier request has to be delivered first."""
    BUDGET = auto()
    """A large response to a metadata read has begun to arrive, and the `ResponseBudget` has no memory left for it."""


class Upstream(asyncio.Protocol):
    """Owns the socket to a client's broker, and tracks the reasons why reading from that socket is paused."""

    def __init__(self, driver: Driver, client: UpstreamOwner, relay: Relay) -> None:
        self.data_received = relay.from_broker  # type: ignore[method-assign]  # saves an interpreted call
        self._driver = driver
        self._client = client
        self._relay = relay
        self._side = relay.broker

        # Opening. The relay buffers requests until there is a transport. Until the broker has accepted the connection,
        # the timer `_checking` checks whether the broker's probes fail. From then on, `_setup_limit` limits the time
        # for TLS and the login.
        self.node_id = NodeId(-1)
        self._transport: asyncio.Transport | None = None
        self._opening: asyncio.Task[None] | None = None
        self._checking: asyncio.TimerHandle
        self._setup_limit: asyncio.Timeout | None = None
        # While the first endpoint has not accepted the connection, this is the task that waits for another address of
        # the broker, or the timer that will start that task.
        self._race: asyncio.TimerHandle | asyncio.Task[None] | None = None

        # Flow control. Responses are read while `pauses` is empty. Requests are buffered while `is_congested` is true,
        # because the connection is not open or the broker is slow. `_watch` aborts the connection if the broker stops
        # reading.
        self.pauses: set[Pause] = set()
        self.is_congested = True
        self._watch: closing.SendWatch | None = None

        # The SASL session, if the sidecar has logged in for the client and the login expires. `_renewing` first waits
        # for the responses in flight, and then lends the transport to another protocol for the new login.
        self._session: Reauthentication | None = None
        self._renewing: asyncio.Task[None] | None = None
        self._is_logging_in_again = False

        # A close by the sidecar. `_finishing` delays the close until the connection is open or the login is renewed.
        # `_aborting` aborts a close that hangs, and `_cause` is the label in the metrics.
        self._finishing = False
        self._aborting: asyncio.TimerHandle | None = None
        self._cause = "ours"

        # What to report when the connection ends. A TCP reset is passed on to the client as a reset. Requests that had
        # not reached the broker are reported as dropped. `_is_settled` means that nothing is left to report.
        self.was_reset = False
        self._undelivered_at_eof = 0
        self._is_settled = False
        # The timer that reports the connection as failing if the first response does not arrive in time.
        self._unanswered: asyncio.TimerHandle | None = None

    def open(self, node_id: NodeId) -> None:
        """Starts to connect to a broker."""
        self.node_id = node_id
        self._unanswered = asyncio.get_running_loop().call_later(UNANSWERED_S, self._check_first_response)
        self._opening = asyncio.get_running_loop().create_task(self._open())

    def is_full(self, unsent_bytes_max: int) -> bool:
        """Whether too many request bytes are waiting to be sent to the broker. The sidecar should then pause reading
        from the client.
        """
        return self.is_congested if self._transport is not None else self._side.unsent_bytes > unsent_bytes_max

    @property
    def delays_input(self) -> bool:
        """Whether the client's requests cannot be forwarded now. This is the case while the connection is opening, the
        broker reads too slowly, or the login is being renewed.

        A client connection that is ending keeps its unforwarded requests meanwhile, so each of these waits needs a time
        limit.
        """
        session = self._session if self._renewing is not None else None
        return self.is_congested or (session is not None and not session.responses_are_overdue)

    def close(self) -> None:
        """Sends the buffered requests to the broker, and then closes the connection.

        If requests are buffered while the connection is still opening, the opening is completed first.
        """
        delivers = not self._side.ended and self._client.relies_on_delivery
        if self._is_logging_in_again or (self._transport is None and self._side.unsent_bytes):
            self._finishing = True
            self._shorten_setup_timeout()
        elif self._transport is not None and not self._side.ended:
            self._end()
            self._close_transport(self._transport, delivers=delivers)
        else:
            self._end()
            delivers = False
            # Never cancel the task once the connection is open: uvloop would not call `connection_lost`.
            if self._transport is None:
                self._stop_opening()
        if delivers:
            self._driver.deliveries.add(self)

    def _shorten_setup_timeout(self) -> None:
        """Shortens the timeout for the TLS handshake and the login. Called when the client has disconnected, so that
        its unfinished broker connection does not delay the sidecar's shutdown.

        The timeout stays as it is if the client has sent records with `acks=0`.
        """
        limit = self._setup_limit
        if limit is not None and not (limit.expired() or self._client.sent_acks_zero):
            limit.reschedule(asyncio.get_running_loop().time() + CLOSE_TIMEOUT_S)

    def _close_transport(self, transport: asyncio.Transport, *, delivers: bool) -> None:
        if not delivers:
            transport.close()
            if transport.get_write_buffer_size():
                # A broker that reads nothing more would keep the connection open forever.
                self._aborting = asyncio.get_running_loop().call_later(CLOSE_TIMEOUT_S, transport.abort)
            return
        if self._watch is not None:
            self._watch.cancel()
        if not transport.is_closing():
            # Set the protocol again, because uvloop has cached the relay's method as `data_received`.
            transport.set_protocol(self)
            # Keep reading, because a broker stops reading requests if its responses are not read.
            transport.resume_reading()
        self._watch = closing.SendWatch(transport, self._abort_stalled_connection, partial(self._delivered, transport))

    def _delivered(self, transport: asyncio.Transport) -> None:
        # From now on, only a FIN or the close_notify of TLS is sent. These bytes must not count as undelivered
        # requests.
        self._is_settled = True
        transport.close()
        if self._client.has_abandoned_requests and transport.get_extra_info("ssl_object") is not None:
            # A TLS shutdown would discard responses until the broker closes too, so the broker would keep processing
            # the abandoned requests.
            transport.abort()

    @property
    def undelivered_bytes(self) -> int:
        """The number of request bytes that have not reached the broker's host yet.

        It is 0 after these bytes have been reported as dropped.
        """
        if self._is_settled:
            return 0
        return self._side.unsent_bytes + (0 if self._transport is None else closing.unsent_bytes(self._transport))

    @property
    def delivered_bytes(self) -> int:
        """The number of request bytes that have reached the broker's host."""
        return self._side.written_bytes + self._side.unsent_bytes - self.undelivered_bytes

    @property
    def sent_acks_zero(self) -> bool:
        """Whether the client has sent a Produce request with `acks=0` on this connection."""
        return self._client.sent_acks_zero

    def give_up(self, cause: str) -> None:
        """Aborts the connection, and discards the request bytes that have not reached the broker.

        The loss is reported if the client assumes that its requests are delivered, as with `acks=0`.
        """
        transport = self._transport
        if self._client.relies_on_delivery:
            self._driver.dropped(self._client.peer, self.undelivered_bytes, cause)
        self._driver.deliveries.discard(self)
        self._is_settled = True
        self._end()
        if transport is not None:
            transport.abort()
        else:
            self._stop_opening()

    def _stop_opening(self) -> None:
        if self._opening is not None:
            self._opening.cancel()
        self._break_reference_cycles()

    def _break_reference_cycles(self) -> None:
        """Drops the references to the client and to the tasks. Otherwise only a full garbage collection could free the
        client's memory.
        """
        self._opening = self._watch = None
        self._is_settled = True
        with suppress(AttributeError):
            del self._client

    def _end(self) -> None:
        if not self._side.ended:
            self._side.end()
            if self._unanswered is not None:
                self._unanswered.cancel()
            # TLS may still pass on data that it has decrypted, which the relay must not get any more.
            del self.data_received

    def pause(self, why: Pause) -> None:
        """Stops reading responses until `resume` is called with the same reason."""
        self.pauses.add(why)
        self._update_reading()

    def resume(self, why: Pause) -> None:
        """Removes one reason for pausing, and resumes reading responses if no other reason remains."""
        if why in self.pauses:
            self.pauses.remove(why)
            self._update_reading()

    def _update_reading(self) -> None:
        if self._transport is None or self._is_logging_in_again or self._side.ended:
            return
        if self.pauses:
            self._transport.pause_reading()
        else:
            self._transport.resume_reading()
        self._client.review_backlog()

    def response_collected(self, exchange: Exchange, size: int) -> None:
        """Pauses reading from the broker if a large metadata response does not fit into the sidecar's memory limit
        (`ResponseBudget`). Called when the first part of a response has arrived and has to be buffered.
        """
        if size < LARGE_BYTES_MIN or exchange.kind is not Kind.READ or self._transport is None:
            return
        responses = self._driver.responses
        read_on = partial(self.resume, Pause.BUDGET)
        is_queued = partial(self._driver.piecewise_tasks.has_tasks, exchange.connection)
        is_over = partial(responses.is_gone, exchange)
        backlog = self._client.backlog
        claim = Claim(size, is_over, self._may_wait_for_room, read_on, is_queued, lambda: backlog.has_departed)
        if not responses.budget.admits(exchange, claim):
            self.pause(Pause.BUDGET)

    def _may_wait_for_room(self) -> bool:
        if self._side.ended or self._relay.held or self._client.sent_acks_zero:
            return False
        return has_only_reads(self._client.connection)

    async def _open(self) -> None:
        driver = self._driver
        try:
            async with asyncio.timeout(CONNECT_TIMEOUT_MS / 1000) as limit:
                self._check_later(limit)
                await self._dial(await driver.endpoint(self.node_id), limit)
        except (OSError, TimeoutError, BrokerUnavailable) as error:
            self._report_unreachable(error)
            is_needed = not (self._side.ended or self._finishing)
            if self in driver.deliveries or (is_needed and self._client.sent_acks_zero):
                driver.deliveries.discard(self)
                driver.dropped(self._client.peer, self._side.unsent_bytes, "broker_unreachable")
            self._end()
            if is_needed:
                self._report(UpstreamClosed(self._client.connection))
            if self._transport is None:
                self._break_reference_cycles()
        except asyncio.CancelledError:
            # Nobody awaits the task. A cancelled task keeps its traceback, which makes a cycle through `limit`.
            pass
        else:
            # Frees half a kilobyte per client.
            self._opening = None
            self._side.enable_fast_writes(driver.burst)
            self._relay.client.enable_fast_writes(driver.burst)
        finally:
            self._checking.cancel()
            del self._checking
            self._setup_limit = None

    async def _dial(self, endpoint: Endpoint, limit: asyncio.Timeout) -> None:
        """Connects to ``endpoint``. If the TCP connection fails there, tries another IP address of the broker once."""
        try:
            async with asyncio.timeout(None) as attempt:
                loop = asyncio.get_running_loop()
                self._race = loop.call_later(ADDRESS_CHECK_S, self._start_race, endpoint, attempt, limit)
                await self._connect(endpoint, limit)
                return
        except OSError:
            self._end_race()
            was_accepted = self._transport is not None or self._setup_limit is not None
            if was_accepted or (other := await self._driver.broker_pool.other_endpoint(self.node_id, endpoint)) is None:
                raise
        finally:
            self._end_race()
        await self._connect(other, limit)

    def _start_race(self, endpoint: Endpoint, attempt: asyncio.Timeout, limit: asyncio.Timeout) -> None:
        """Starts a task that aborts a hanging connection attempt as soon as the sidecar has switched to another IP
        address of the broker.

        The timer of `_check_broker` then restarts, so that the attempt at the new address gets its own time.
        """

        async def race() -> None:
            await self._driver.broker_pool.wait_for_other_address(self.node_id, endpoint)
            if self._transport is None:
                attempt.reschedule(asyncio.get_running_loop().time())
                self._checking.cancel()
                self._check_later(limit)

        self._race = asyncio.get_running_loop().create_task(race())

    def _end_race(self) -> None:
        if self._race is not None:
            self._race.cancel()
            self._race = None

    async def _connect(self, endpoint: Endpoint, limit: asyncio.Timeout) -> None:
        login = endpoint.login.for_client() if endpoint.login and self._client.listener.lends_identity else None
        if endpoint.tls is None and login is None:
            await asyncio.get_running_loop().create_connection(lambda: self, endpoint.host, endpoint.port)
        else:
            await self._set_up(endpoint, login, limit)

    async def _set_up(self, endpoint: Endpoint, login: Login | None, limit: asyncio.Timeout) -> None:
        """Opens the TCP connection, and then performs the TLS handshake and the login with the longer timeout
        `SETUP_TIMEOUT_MS`.

        A broker that hangs still accepts connections, and a direct client would wait for that broker.
        """
        loop = asyncio.get_running_loop()
        connected = socket.socket(socket.AF_INET6 if ":" in endpoint.host else socket.AF_INET)
        try:
            connected.setblocking(False)
            connected.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            await loop.sock_connect(connected, (endpoint.host, endpoint.port))
            self._checking.cancel()
            self._end_race()
            if not limit.expired():
                limit.reschedule(loop.time() + SETUP_TIMEOUT_MS / 1000)
                self._setup_limit = limit
            if self._finishing:
                self._shorten_setup_timeout()
            if login is None:
                await open_transport(self, endpoint.tls, sock=connected)
            else:
                await self._open_logged_in(endpoint, login, connected)
        except BaseException:
            connected.close()
            raise

    def _check_later(self, limit: asyncio.Timeout) -> None:
        timeouts = 1 if self.node_id in self._driver.core.cluster.probed_ms else UNPROBED_TIMEOUTS
        delay_s = timeouts * self._driver.connect_timeout_ms / 1000
        self._checking = asyncio.get_running_loop().call_later(delay_s, self._check_broker, limit)

    def _check_broker(self, limit: asyncio.Timeout) -> None:
        """Runs while the connection is still opening. Aborts the attempt if the broker is down, or does not answer the
        sidecar's monitoring requests. Otherwise schedules another check.

        A host that drops packets never refuses a connection, so the attempt would last for the whole timeout.
        """
        if not self._driver.core.cluster.is_silent(self.node_id):
            self._check_later(limit)
        else:
            limit.reschedule(asyncio.get_running_loop().time())

    def _check_first_response(self) -> None:
        self._unanswered = None
        if self._relay.received_bytes and not self._relay.has_responded:
            self._driver.health.connection_failed(self.node_id)

    def _report_unreachable(self, error: Exception) -> None:
        self._driver.health.connection_failed(self.node_id)
        if isinstance(error, ssl.SSLError):
            reason = explain_tls(error, "the broker", self._driver.advice)
        elif isinstance(error, TimeoutError) and self._setup_limit is not None:
            reason = "it accepts connections, but does not respond"
        elif isinstance(error, TimeoutError):
            is_up = not self._driver.core.cluster.is_silent(self.node_id)
            failing = "no connection within cluster.probe.timeout_ms, and its probes fail"
            reason = f"no connection within {CONNECT_TIMEOUT_MS} ms" if is_up else failing
        else:
            reason = getattr(error, "strerror", None) or str(error) or type(error).__name__
        text = f"client {self._client.peer}: cannot connect to {broker_name(self.node_id)}: {reason}"
        # A TLS failure is a warning here. Probes reuse their open connections, so they would not notice the failure.
        level = logging.WARNING if isinstance(error, ssl.SSLError) else logging.INFO
        # Use the same subject as `health.trials`, so that repeated messages are logged before the message about the
        # recovery, not after it.
        subject = f"new connections to {broker_name(self.node_id)}"
        self._driver.log_throttle.log(log, level, text, (self.node_id, reason), subject)

    async def _open_logged_in(self, endpoint: Endpoint, login: Login, connected: socket.socket) -> None:
        """Opens a connection that the sidecar authenticates on behalf of its client."""
        connection = await connect(
            endpoint.host,
            endpoint.port,
            tls=endpoint.tls,
            credentials=login,
            timeout_ms=SETUP_TIMEOUT_MS,
            connected=connected,
            frame_bytes_max=self._driver.limits.frame_bytes,
            advice=self._driver.advice,
        )
        connection.hand_over(self)
        if connection.session is not None and connection.session.renew_after_s is not None and not self._side.ended:
            self._session = Reauthentication(self._relay, connection)

    def reauthenticate(self) -> None:
        """Starts to renew the SASL login, unless a renewal is already running. Call this when a request has to wait for
        the renewal (`Relay.held`).
        """
        if self._renewing is None and not self._side.ended:
            self._renewing = asyncio.get_running_loop().create_task(self._reauthenticate(self._client))

    async def _reauthenticate(self, client: UpstreamOwner) -> None:
        session = self._session
        transport = self._transport
        assert session is not None, "only a session holds the relay"
        assert transport is not None, "only an open connection has a session"
        await session.wait_for_responses(client.connection)
        if self._side.ended or transport.is_closing():
            return
        self._is_logging_in_again = True
        transport.resume_reading()
        try:
            await session.authenticate(transport, self)
        except BrokerUnavailable as error:
            why = f"cannot authenticate again at {broker_name(self.node_id)}: {error}"
            self._driver.log_throttle.log(log, logging.WARNING, f"client {client.peer} closed: {why}", why)

    def _reauthenticated(self) -> None:
        self._is_logging_in_again = False
        self._renewing = None
        if self.is_congested:
            # The broker has read the login, and so all earlier requests. But the transport has called
            # `resume_writing` on the protocol that had borrowed the transport.
            self.resume_writing()
        if self._finishing:
            self.close()
            return
        if self.pauses:
            self._update_reading()
        self._relay.send_held()
        self._client.update_reading()

    # asyncio.Protocol

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        """Stores the transport and sends the buffered requests.

        It is also called when `Reauthentication` gives the transport back after a new login.
        """
        if self._is_logging_in_again:
            if transport is not self._transport:
                self._transport = transport  # type: ignore[assignment]  # a stream has a Transport
                self._side.open(transport)  # type: ignore[arg-type]  # the same
                self._side.enable_fast_writes(self._driver.burst)
            self._reauthenticated()
            return
        if self._side.ended:
            transport.close()
            return
        self._transport = transport  # type: ignore[assignment]  # a stream has a Transport
        self.is_congested = False
        if (connection := transport.get_extra_info("socket")) is not None:
            enable_keepalive(connection)
        driver = self._driver
        driver.counters.broker_connections[self.node_id] += 1
        driver.counters.opened["broker"] += 1
        driver.health.connection_opened(self.node_id, transport.get_extra_info("ssl_object"))
        self._side.open(transport)  # type: ignore[arg-type]  # the same
        if self._finishing:
            self.close()
            return
        if self.pauses:
            self._update_reading()
        address = resolved_address_of(transport)
        driver.handle(UpstreamOpened(self._client.connection, driver.next_channel_id(), address))
        self._client.update_reading()

    def data_received(self, data: bytes) -> None:
        """Discards data that the broker sends after the client has disconnected.

        If the client was a producer whose remaining requests are to be dropped, this also resets the connection. On a
        direct connection, the producer's own kernel would send this reset. Until `_end` is called, `Relay.from_broker`
        replaces this method.
        """
        is_delivering = self in self._driver.deliveries and not self._is_settled
        if self._transport is None or not is_delivering or not self._client.has_abandoned_requests:
            return
        self._driver.deliveries.remove(self)
        self._is_settled = True
        reset(self._transport)

    def eof_received(self) -> None:
        """Records whether the broker has reset the connection, and how many request bytes are undelivered. The
        transport then closes.

        Both values can be read only while the socket is still open.
        """
        self.was_reset = self._transport is not None and was_reset(self._transport)
        self._undelivered_at_eof = self.undelivered_bytes

    def connection_lost(self, exc: Exception | None) -> None:
        """Cleans up after the connection has closed. If the sidecar did not close it, reports `UpstreamClosed` to the
        core, which then ends the client's connection too.

        If the broker has reset the connection, the client's connection is also reset.
        """
        driver = self._driver
        self.was_reset |= exc is not None
        if exc is not None and self._transport is not None and not self._side.ended:
            self._take_last_responses(self._transport)
        if self._transport is not None:
            driver.counters.broker_connections[self.node_id] -= 1
            cause = self._cause if self._side.ended else ("broker_reset" if self.was_reset else "broker_closed")
            driver.counters.closed["broker", cause] += 1
        self._is_logging_in_again = False
        for timer in (self._aborting, self._watch, self._session):
            if timer is not None:
                timer.cancel()
        if self in driver.deliveries:
            driver.deliveries.remove(self)
            if self._watch is not None:
                driver.dropped(self._client.peer, self._watch.unsent_bytes, "broker_closed")
        if not self._side.ended:
            if not self._relay.has_responded:
                # With TLS 1.3, a broker rejects the sidecar's certificate only after the handshake.
                self._report_unreachable(exc or ConnectionError("it closed the connection before its first response"))
            if self._client.sent_acks_zero and not self._finishing:
                watched_bytes = 0 if self._watch is None else self._watch.unsent_bytes
                size = max(watched_bytes, self._undelivered_at_eof, self.undelivered_bytes)
                driver.dropped(self._client.peer, size, "broker_closed")
            self._end()
            self._report(UpstreamClosed(self._client.connection))
        self._break_reference_cycles()

    def _take_last_responses(self, transport: asyncio.Transport) -> None:
        """Forwards the responses that are still unread in the socket after a connection error.

        After a failed write, asyncio closes the transport without reading these responses.
        """
        if rest := take_unread(transport):
            self._relay.from_broker(rest)

    def _report(self, event: UpstreamClosed) -> None:
        driver = self._driver
        # The close must not overtake a long response that is still being decoded.
        after_responses = partial(driver.piecewise_tasks.run_after, event.connection, partial(driver.handle, event))
        report = partial(driver.disconnects.handle, after_responses)
        driver.reachability.connection_ended(self.node_id, report, was_open=self._transport is not None)

    def pause_writing(self) -> None:
        """Pauses reading from the client because the write buffer is full. Also starts a timer that detects a broker
        that has stopped reading.
        """
        self.is_congested = True
        if self._watch is None and self._transport is not None:
            self._watch = closing.SendWatch(self._transport, self._abort_stalled_connection)
        self._client.update_reading()

    def resume_writing(self) -> None:
        """Resumes reading from the client because the write buffer has space again."""
        self.is_congested = False
        if self._watch is not None and not self._side.ended:
            self._watch.cancel()
            self._watch = None
        self._client.update_reading()

    def _abort_stalled_connection(self) -> None:
        why = f"{broker_name(self.node_id)} has read nothing for {closing.STALLED_S:g} s"
        self._driver.log_throttle.log(log, logging.WARNING, f"client {self._client.peer} closed: {why}", why)
        self._client.close("broker_stalled")
        self.give_up("broker_stalled")

    def unreadable(self, data: bytes, reason: str) -> None:
        """Closes the client's connection and the broker connection, because ``data`` from the broker is malformed."""
        cause = explain_prefix(data[:16])
        self._cause = cause or "protocol"
        if cause == "tls_alert":
            reason = f"this port requires TLS: {self._driver.advice.use_tls()}"
        why = f"malformed response from {broker_name(self.node_id)}: {_REMEDIES.get(cause or '', reason)}"
        self._driver.log_throttle.log(log, logging.WARNING, f"client {self._client.peer}: {why}", why)
        self._driver.health.connection_failed(self.node_id)
        self._client.close("broker_malformed")
        self.close()
