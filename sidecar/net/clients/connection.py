"""A client connection: admission, flow control, the order of responses, and closing. Its relay has the bytes."""

import asyncio
from collections.abc import Callable, Mapping
from functools import partial
from typing import Any, Final

from tidegate.codec.frames import frame
from tidegate.codec.software import Software
from tidegate.codec.timeouts import ends_by_reset
from tidegate.sidecar.core.cluster.ids import NodeId
from tidegate.sidecar.core.exchanges.connection import ClientConnection
from tidegate.sidecar.core.exchanges.exchange import Exchange
from tidegate.sidecar.core.messages.disposition import Disposition, plain_request
from tidegate.sidecar.net.admin.log_throttle import host_of
from tidegate.sidecar.net.backoff import has_left, reset
from tidegate.sidecar.net.brokers.upstream import Upstream
from tidegate.sidecar.net.clients.acceptor import ClientProtocol
from tidegate.sidecar.net.clients.connection_limit import refusal
from tidegate.sidecar.net.clients.dispatcher import Dispatcher
from tidegate.sidecar.net.clients.parting import Parting
from tidegate.sidecar.net.closing import SendWatch, Sink, unread_bytes
from tidegate.sidecar.net.credentials import client_certificates
from tidegate.sidecar.net.credentials.access import resolved_address_of
from tidegate.sidecar.net.driver import Driver
from tidegate.sidecar.net.interfaces import ClientListener
from tidegate.sidecar.net.relay import Relay

_UNSENT_BYTES_MAX: Final = 65536
"""How much is buffered while the upstream connection opens, before reading from the client pauses."""
GRACE_S: Final = 0.4
"""How long the close that fails a read waits for the responses ahead of it."""
SETUP_TIMEOUT_S: Final = 30.0
"""How long a client that has to log in may take for its first request, and then as long again for the login.

Clients send ApiVersions at once, and give up a login after ``request.timeout.ms``, which is 30 s by default.
"""
LINGER_S: Final = 60.0
"""How long a connection that is about to be closed still receives responses."""
LAST_RESPONSE_S: Final = 0.1
"""How long a drained client has to read its last response.

kafka-python discards a response that it reads together with the close, and would send those records again.
"""
CLOSE_TIMEOUT_S: Final = 5.0
"""How long closing a connection waits for written data to be sent."""

_BACKED_OFF: Final = frozenset({"no_broker", "broker_unreachable", "broker_closed", "broker_malformed"})
_BY_CLIENT: Final = frozenset({"client_closed", "client_reset", "truncated"})
_BY_CHOICE: Final = frozenset(
    {"drained", "shutdown", "tls", "wait_timeout", "too_many_held", "no_node_port", "broker_left"}
)
"""Closes that the broker would not have caused, while it may still take requests."""


class Client(ClientProtocol):
    """A client connection.

    Attributes:
        connection: its state in the core, once it has a broker.
        upstream: the connection to its own broker.
        software: the client library, if it names itself.
        gets_state: the ConsistencyState stays in its responses.
        has_unacknowledged: it has sent a Produce with `acks=0`.
        is_parting: it gets no more responses, but its requests are still forwarded.
    """

    def __init__(self, driver: Driver, listener: ClientListener, node_id: NodeId | None) -> None:
        self.connection: ClientConnection
        self.relay = Relay(driver.counters, driver.limits.frame_bytes, driver.clock_s)
        self.data_received = self.relay.from_client  # type: ignore[method-assign]  # saves an interpreted call
        self.upstream = Upstream(driver, self, self.relay)
        self.listener = listener
        self._driver = driver
        self._node_id = node_id
        self._transport: asyncio.Transport = None  # type: ignore[assignment]  # set before anything else happens
        self._dispatcher: Dispatcher
        self._reading = True
        self._admitted = False
        self._finished: str | None = None
        self._draining = False
        self._cause: str | None = None
        self._last: Exchange | None = None
        self._last_cause = ""
        self._setup: asyncio.TimerHandle | None = None
        self._ending: asyncio.TimerHandle | SendWatch | None = None
        self._parting: Parting | None = None
        self._has_ended = self._has_backlog = self._has_resumed = False
        self._watching: asyncio.TimerHandle | None = None
        self.peer = "?"
        self.software = Software.UNNAMED
        self.gets_state = self.has_unacknowledged = self.is_parting = False

    def closing(self) -> bool:
        """Whether the connection is closed or closing."""
        return self._cause is not None

    @property
    def certificate(self) -> Mapping[str, Any] | None:
        """The verified certificate, as of ``SSLSocket.getpeercert``; None or empty if the client has none."""
        return self._transport.get_extra_info("peercert")  # type: ignore[no-any-return]  # by name

    def refusal(self) -> str:
        """Returns why its certificate is not accepted, or not any more; empty if it is, or if there is none."""
        if self.certificate and self._transport.get_extra_info("sslcontext").trusted != self.listener.trusted:
            return "its certificate was verified with a former ca_file or crl_file"
        return client_certificates.refusal(self.listener.allowed_clients, self.certificate)

    def awaits_first_response(self) -> bool:
        """Whether it is open and has had no response."""
        return not (self.relay.has_responded or self.closing())

    def handshake_failed(self) -> None:
        """Releases the upstream connection, which was never opened."""
        self.upstream.close()

    # asyncio.Protocol

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        """Starts to connect to the client's broker; closes the connection if there is none."""
        self._transport = transport  # type: ignore[assignment]  # of a stream, asyncio gives a Transport
        self.relay.client.open(self._transport)
        self.peer = resolved_address_of(transport) or "?"
        counters, host = self._driver.counters, host_of(self.peer)
        counters.client_opened(host)
        # The buffers of a client that has left count until they are delivered.
        total = counters.client_connections + len(self._driver.deliveries)
        if why := refusal(self._driver.limits.connections, total, counters.clients_by_host[host]):
            self._driver.warn(self.peer, f"refused: {why}")
            self.close("too_many_connections")
            return
        if why := self.refusal():
            self._driver.warn(self.peer, f"refused: {why}")
            if self._driver.audit is not None:
                self._driver.audit.connection_refused(self.peer, self.listener.name, why, self.certificate)
            self.close("tls")
            return
        connection = self._driver.open_client(self, self._node_id)
        if connection is None:
            self.close("no_broker")
            return
        self.connection = connection
        self._dispatcher = Dispatcher(self._driver, self)
        self.relay.open(connection, self._driver.core.cluster.loads[connection.node_id], self._dispatcher)
        self._admitted = True
        self._driver.backoff.succeeded(self.upstream.node_id)
        self.upstream.open(connection.node_id)
        if connection.awaits_login:
            self._setup = asyncio.get_running_loop().call_later(SETUP_TIMEOUT_S, self._expect_request)

    def broker_responded(self) -> None:
        """Ends the broker's backoff."""
        self._driver.backoff.succeeded(self.connection.node_id)

    def _expect_request(self) -> None:
        if not self._dispatcher.has_request:
            self._setup_timed_out("sent no request")
        elif self.connection.awaits_login:
            self._setup = asyncio.get_running_loop().call_later(SETUP_TIMEOUT_S, self._expect_login)

    def _expect_login(self) -> None:
        if self.connection.awaits_login:
            self._setup_timed_out("did not log in")

    def _setup_timed_out(self, why: str) -> None:
        self._driver.warn(self.peer, f"closed: it {why} in time")
        self.close("setup_timeout")

    def eof_received(self) -> bool:
        """Delivers the outstanding responses to a half-closed client; TLS connections cannot be half-closed."""
        self._driver.disconnects.handle(self._half_closed)
        return self._transport.get_extra_info("ssl_object") is None

    def _half_closed(self) -> None:
        self._draining, self._has_ended = False, True
        if self._parting is not None:
            self._parting.cancel()
        self._finish("client_closed" if self._parting is None else self._parting.cause)
        if not self.closing():
            self._end_later(LINGER_S, self._linger_ended)

    def _linger_ended(self) -> None:
        if self.has_waiting_input and self.upstream.is_congested:
            self._end_later(LINGER_S, self._linger_ended)
        else:
            self._close("client_closed")

    def connection_lost(self, exc: Exception | None) -> None:
        """Closes the upstream connection and removes the client, once the requests that were read are forwarded."""
        if not self.closing() and self.has_waiting_input and (exc is None or self.has_unacknowledged):
            self._transport = Sink(self._transport, partial(self.connection_lost, None))
            self.relay.client.divert(self._transport)
            self._half_closed()
            self.resume_writing()
            return
        cause = self._cause or ("client_closed" if exc is None else "client_reset")
        if not self.closing() and self._parting is not None:
            cause = self._parting.cause
        elif not self.closing() and self.relay.client.kept_bytes:
            cause = "truncated"
        self._cause = cause
        self.relay.client.end()
        self._driver.counters.client_closed(host_of(self.peer), cause)
        self._driver.disconnects.handle(self._remove)

    def _remove(self) -> None:
        for timer in (self._setup, self._ending, self._watching, self._parting):
            if timer is not None:
                timer.cancel()
        self._ending = None
        self.upstream.close()
        if self._admitted:
            self._driver.client_closed(self)
            # Breaks the reference cycles: a run of the garbage collector would block the event loop.
            self.relay.release()
            del self._dispatcher

    @property
    def is_slow(self) -> bool:
        """Whether responses are buffered that it has not read."""
        return self.upstream.paused

    def pause_writing(self) -> None:
        """Pauses reading from the broker and from the client, whose requests other brokers may handle."""
        self.upstream.pause_reading()
        self.update_reading()

    def resume_writing(self) -> None:
        """Resumes reading."""
        self.upstream.resume_reading()
        self.update_reading()

    # Requests

    def requests_read(self) -> None:
        """Pauses reading if further requests have to wait; closes a client that is drained and has no more."""
        self.update_reading()
        if self._draining:
            self._close_when_done()

    def update_reading(self) -> None:
        """Pauses or resumes reading from the client, as order, limits and the broker's pace require."""
        if self.closing():
            return
        while (readable := self._is_readable()) and self.relay.go_on():
            if self.closing():
                return
        had_backlog, self._has_backlog = self._has_backlog, not readable and self.relay.client.kept_bytes > 0
        if self.relay.held and (self.relay.client.kept_bytes or self.relay.behind):
            self.upstream.reauthenticate()
        if self._draining:
            readable = readable and self.half_read
        if readable != self._reading and (self._finished is None or self._draining):
            self._reading = readable
            self.relay.watched = not readable or self._draining
            if readable:
                self._has_resumed = True
                self._transport.resume_reading()
            else:
                self._transport.pause_reading()
                if self._watching is None:
                    self._watch_later(had_left=False)
        if self._has_ended and (had_backlog or self._has_backlog):
            self._close_when_done()

    def _watch_later(self, *, had_left: bool) -> None:
        self._has_resumed = False
        self._watching = asyncio.get_running_loop().call_later(LINGER_S, self._watch, had_left)

    def _watch(self, had_left: bool) -> None:
        """Looks whether the client has left: while reading is paused, the event loop does not notice.

        It is kept as long as its input moves, or waits for a broker that reads slowly.
        """
        self._watching = None
        if self._reading or self.closing():
            return
        is_stuck = not (self._has_resumed or self.upstream.is_congested) and has_left(self._transport)
        if is_stuck and had_left:
            self._close("client_closed")
        else:
            self._watch_later(had_left=is_stuck)

    def _is_readable(self) -> bool:
        # The rest of a streamed request is read whatever the limits: without it there would never be a response.
        relay = self.relay
        takes = bool(relay.request_left) or (
            self.connection.room() > 0 and not (relay.held and relay.client.kept_bytes)
        )
        upstream = self.upstream
        return (
            self._last is None
            and takes
            and not (relay.suspended or upstream.paused or upstream.is_full(_UNSENT_BYTES_MAX))
        )

    @property
    def half_read(self) -> bool:
        """Whether a request has been received in part."""
        return bool(self.relay.client.kept_bytes or self.relay.request_left)

    @property
    def has_waiting_input(self) -> bool:
        """Whether requests have been read that would be lost if the client were removed now."""
        relay = self.relay
        return self._admitted and bool(
            self._has_backlog or relay.suspended or self.connection.writes_queued or (relay.held and relay.behind)
        )

    @property
    def relies_on_delivery(self) -> bool:
        """Whether it takes its requests for delivered: it has closed the connection itself, or uses `acks=0`."""
        return self.has_unacknowledged or self._has_ended or self._cause in _BY_CLIENT

    @property
    def is_delivering(self) -> bool:
        """Whether it is being closed, and its upstream connection may still have to deliver requests."""
        if self.closing():
            return self.relies_on_delivery and not self.relay.broker.ended
        return self.is_parting

    def send_upstream(self, payload: bytes) -> None:
        """Sends one request to the client's own broker."""
        self.relay.send(frame(payload))
        self.upstream.read_left_response()
        if self.relay.held:
            self.upstream.reauthenticate()

    def watch_uses(self) -> None:
        """Has the relay pass the next request of each kind to the dispatcher."""
        self.relay.forget()

    def resume_use(self) -> None:
        """Goes on with the request that has waited for pending writes."""
        self._dispatcher.resume_use()

    # Responses

    def deliver(self) -> None:
        """Sends the responses whose turn has come."""
        if self.closing():
            return
        now_ms = self._driver.now_ms()
        for exchange in self.connection.take_ready():
            self.relay.respond(exchange.response or b"")
            self._driver.timings.delivered(exchange, now_ms)
        self.upstream.read_left_response()
        self.responses_sent()

    def responses_sent(self) -> None:
        """Closes the connection if it only waited for these responses; else there may be room for more requests."""
        if self._last is not None and not self.closing() and self.connection.is_next(self._last):
            self.close(self._last_cause)
        self._close_when_done()
        self._driver.schedule_reading(self)

    def respond_plain(self, exchange: Exchange, payload: bytes) -> None:
        """Sends the response to a plain request, after all earlier ones."""
        if self.connection.is_next(exchange):
            self.connection.delivered(exchange)
            self.relay.respond(payload)
            self._driver.timings.delivered(exchange, self._driver.now_ms())
        else:
            self.connection.add_response(exchange, payload)

    def respond(self, api_key: int, api_version: int, correlation_id: int, payload: bytes) -> None:
        """Responds to a request without the broker, after the earlier ones."""
        driver = self._driver
        driver.counters.requests[api_key, Disposition.LOCAL.value] += 1
        request, now_ms = plain_request(api_key, api_version), driver.now_ms()
        exchange = self.connection.take_local(request, correlation_id, driver.core.turn.next_seq(), now_ms)
        driver.timings.response_received(exchange, now_ms)
        self.connection.add_response(exchange, payload)
        self.deliver()

    # Closing

    def reject(self, cause: str, reason: str) -> None:
        """Closes the connection because of a request that is not valid."""
        self._driver.warn(self.peer, f"closed: {reason}")
        self.close(cause)

    def close(self, cause: str, at: Exchange | None = None) -> None:
        """Closes the connection once written data is sent.

        Args:
            cause: one of `sidecar.net.admin.counters.CAUSES`.
            at: the responses ahead of this exchange are delivered first, for at most `GRACE_S`.
        """
        if self._admitted and not self.closing():
            self._driver.client_closing(self)
        if at is not None and not self.connection.is_next(at):
            if self._last is None:
                self._last, self._last_cause = at, cause
                self.relay.watched = True
                asyncio.get_running_loop().call_later(GRACE_S, self.close, cause)
        elif cause in _BY_CHOICE and self._may_have_input():
            self._part(cause)
        else:
            self._close(cause, resets=at is not None and ends_by_reset(self.software))

    def _may_have_input(self) -> bool:
        """Returns whether requests that the client will not send again may not have been forwarded yet."""
        if self.closing() or not self._admitted or self.relay.broker.ended:
            return False
        if self._has_ended:
            return self.has_waiting_input
        if self._transport.get_extra_info("socket") is None:
            return False
        return self.is_parting or self.has_unacknowledged or has_left(self._transport)

    def _part(self, cause: str) -> None:
        self._last = None
        self._driver.schedule_reading(self)
        if self.is_parting:
            return
        self.is_parting = True
        if self._has_ended:
            self.relay.client.divert(Sink(self._transport))
        else:
            self._finished, self._draining = None, False
            if self._ending is not None:
                self._ending.cancel()
            self._parting = Parting(self, self._transport, cause)
        self.upstream.resume_reading()

    def cut_off(self, cause: str) -> None:
        """Resets the connection, whatever is on its way."""
        self._close(cause, resets=True)

    def _close(self, cause: str, *, resets: bool = False) -> None:
        if self.closing():
            return
        self._cause = cause
        self.relay.client.end()
        if self._parting is not None:
            self._parting.cancel()
        if self.has_unacknowledged and (cause in _BY_CHOICE or cause in ("client_closed", "broker_stalled")):
            self._driver.dropped(self.peer, self.relay.client.kept_bytes + unread_bytes(self._transport), cause)
        if cause in _BACKED_OFF and not self.relay.has_responded:
            # The client reconnects as soon as the connection is closed.
            self._end_later(self._driver.backoff.failed(self.upstream.node_id), self._end_unanswered)
        elif resets and not self._transport.get_write_buffer_size():
            # All written data is sent, so the reset cannot discard a response.
            reset(self._transport)
        elif cause == "broker_closed" and not self.connection.awaits_login and not self._has_ended:
            # The broker's last responses would wait in the kernel for a client that reads late.
            self._cancel_timers()
            self._ending = SendWatch(self._transport, self._transport.abort, self._end)
        else:
            self._end()

    def _end_unanswered(self) -> None:
        # franz-go takes a close before the first response for a mistake in its TLS settings, and gives up.
        if self._cause == "broker_unreachable" and self.software is Software.FRANZ_GO:
            reset(self._transport)
        else:
            self._end()

    def _end(self) -> None:
        transport = self._transport
        has_tls = transport.get_extra_info("ssl_object") is not None and not isinstance(transport, Sink)
        transport.close()
        if has_tls:
            # Like a broker, we do not wait for the client to close TLS too: what it writes meanwhile would be lost
            # without an error. The timeout of the TLS shutdown ends this watch for a client that reads nothing.
            self._cancel_timers()
            self._ending = SendWatch(transport, transport.abort, transport.abort)
        else:
            # A client that reads nothing more would keep the connection open forever.
            self._end_later(CLOSE_TIMEOUT_S, transport.abort)

    def _end_later(self, delay_s: float, end: Callable[[], None]) -> None:
        self._cancel_timers()
        self._ending = asyncio.get_running_loop().call_later(delay_s, end)

    def _cancel_timers(self) -> None:
        for timer in (self._setup, self._ending):
            if timer is not None:
                timer.cancel()

    def drain(self, cause: str) -> None:
        """Closes the connection once all requests that the client has begun to send have their responses."""
        # A client that has left is read to its end.
        if not (self.closing() or self.is_parting or self._finished is not None or has_left(self._transport)):
            self._draining = True
            self._end_later(LINGER_S, partial(self.close, cause))
            self._finish(cause)
            self.update_reading()

    def _finish(self, cause: str) -> None:
        self._finished, self.relay.watched = cause, True
        self._close_when_done()

    def _close_when_done(self) -> None:
        if self._finished is None or self.closing() or self.relay.suspended:
            return
        connection, left = self.connection, not self._draining
        if left and self.has_waiting_input:
            return
        if left and self.relay.request_left and connection.in_flight <= 1 + len(self.relay.behind):
            # The rest of the request is missing, so there will be no response to it, nor to those behind it.
            self.close("truncated")
        elif left and (
            connection.in_flight == 0
            or connection.only_reads_wait
            or self.is_parting
            or isinstance(self._transport, Sink)
        ):
            # The client is gone, and the held reads have no other effect than their responses.
            self.close("truncated" if self.relay.client.kept_bytes else self._finished)
        elif connection.in_flight == 0 and self.has_unacknowledged:
            self.close(self._finished)
        elif connection.in_flight == 0 and not self.half_read:
            self._end_later(LAST_RESPONSE_S, partial(self.close, self._finished))
