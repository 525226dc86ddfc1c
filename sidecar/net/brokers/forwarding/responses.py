"""Decodes the brokers' responses, and replaces the broker addresses in them with the sidecar's addresses. A response
normally goes next to the *core* (`sidecar.core`), which decides what to send to the client. The *fast path* skips the
core, and sends the response straight to the client. A *read* is a client's request for metadata. The sidecar can
*reroute* a read, which means sending it to another broker.

The decoding of a long response yields to the event loop regularly (`sidecar.net.piecewise_tasks`). A later response may
therefore be finished first, and the core restores the order. For pipelined reads, only a few responses are decoded in
each iteration of the event loop. A response that was seen before comes from a cache, and usually takes the fast path.
"""

import contextlib
import logging
from collections.abc import Callable
from dataclasses import replace
from functools import lru_cache, partial
from typing import NamedTuple

from tidegate.codec import CodecError
from tidegate.codec.api_keys import ApiKey
from tidegate.codec.consistency_state import ConsistencyState
from tidegate.codec.fields import response_fields
from tidegate.codec.fixed_length import fit_node_endpoints
from tidegate.codec.headers import response_body_offset, strip_response, with_response_correlation_id
from tidegate.codec.pausing import Pausing
from tidegate.codec.registry import known_versions
from tidegate.codec.walk import walk_tail
from tidegate.sidecar.core.cluster.checks.known_topics import NewTopics
from tidegate.sidecar.core.cluster.events import Address, BrokersSeen
from tidegate.sidecar.core.cluster.ids import NodeId, Seq
from tidegate.sidecar.core.cluster.view import Channel
from tidegate.sidecar.core.exchanges.connection import ClientConnection
from tidegate.sidecar.core.exchanges.consistency_state import Rejection, rejection_in, state_in
from tidegate.sidecar.core.exchanges.events import ChannelThrottled, LeaderChanged, ResponseBlocked, ResponseReceived
from tidegate.sidecar.core.exchanges.exchange import DELIVERED, Exchange, Request
from tidegate.sidecar.core.messages.addresses import NodePorts, PortsExhausted, rewrite_endpoints
from tidegate.sidecar.core.messages.assignments import reveals_metadata
from tidegate.sidecar.core.messages.requests import read_only_version
from tidegate.sidecar.core.messages.response_cache import RESPONSE_BYTES_MAX, ResponseCache
from tidegate.sidecar.core.messages.responses import (
    RewrittenResponse,
    addresses_of,
    brokers_named,
    in_version_of,
    is_refusal,
    is_unchanged,
    misses_topics,
    read_response,
    rewritten_api_versions,
    throttle_time_ms,
    topic_errors,
    unknown_as_leaderless,
)
from tidegate.sidecar.core.messages.versions import READ_HERE
from tidegate.sidecar.core.routing.writes.unlisted_brokers import other_writing_connections
from tidegate.sidecar.core.sessions.apis import Kind
from tidegate.sidecar.net.admin.log_throttle import host_of
from tidegate.sidecar.net.admin.timings import note_queued
from tidegate.sidecar.net.credentials.identities import LOGIN_KEYS
from tidegate.sidecar.net.driver import Driver
from tidegate.sidecar.net.interfaces import ClientHandle
from tidegate.sidecar.net.iteration_limit import PipelineLimit
from tidegate.sidecar.net.response_budget import LARGE_BYTES_MIN, Claim, ResponseBudget

log = logging.getLogger("tidegate.sidecar")

_READ = Kind.READ
"""An alias for `Kind.READ`. In Python 3.11, looking up an enum member is slower than a function call."""
_THROTTLE = "throttle_time_ms"
_NO_THROTTLE = bytes(4)


class _Arrival(NamedTuple):
    """A response that has just arrived, together with a record of how its request was sent: on which connection, in
    which API version, and when.

    These values are copied from the `Exchange`, because the request may be sent again before the response has been
    decoded.
    """

    exchange: Exchange
    payload: bytes
    ports: NodePorts
    api_version: int
    channel: Channel | None
    sent: Seq

    @classmethod
    def of(cls, exchange: Exchange, payload: bytes, ports: NodePorts) -> "_Arrival":
        return cls(exchange, payload, ports, version_sent(exchange), exchange.channel, exchange.sent)

    @property
    def is_outdated(self) -> bool:
        """Whether this response must be ignored, because the request has been rerouted or sent again in the
        meantime.
        """
        return self.exchange.channel is not self.channel or self.exchange.sent != self.sent


class Responses:
    """Handles the brokers' responses to client requests.

    Attributes:
        budget: limits the memory that large responses use.
    """

    def __init__(self, driver: Driver) -> None:
        self._cache = ResponseCache()
        self._log = driver.core.cluster.log
        self.budget = ResponseBudget()
        # Send all reads of a client's burst before decoding their responses. Produce requests may be waiting unread
        # behind the burst. The responses would also start waits and raise the session's required offset (`Bound`), so
        # the remaining reads could not take the fast path.
        self._pipelined = PipelineLimit(after=driver.pipelined_reads, run_batch=self._in_one_write)
        self._topics_revision = 0
        self._driver = driver

    @property
    def cache(self) -> ResponseCache:
        """The cache that maps a response's original bytes to the rewritten response.

        The cache is replaced when the cluster's metadata log is replaced, because responses from the former log would
        hide new topics.
        """
        if self._log is not (known := self._driver.core.cluster.log):
            self._log = known
            self._cache = ResponseCache()
        return self._cache

    def deliver_fast(
        self, client: ClientHandle, exchange: Exchange, payload: bytes, now_ms: float, state: ConsistencyState | None
    ) -> bool:
        """Sends a response to the client if the response can take the fast path. Returns whether the response was sent.

        Args:
            exchange: the request whose response is next on the connection to the client's broker.
            state: the ConsistencyState in the response header, if the caller has looked for one.
        """
        if exchange.kind is not _READ:
            ready = self._prepare_fast_response(exchange, payload, now_ms) if state is None else None
            if ready is not None:
                client.relay.respond(ready)
            return ready is not None
        return self._deliver_read(client, exchange, payload, now_ms, state)

    def _deliver_read(
        self, client: ClientHandle, exchange: Exchange, payload: bytes, now_ms: float, state: ConsistencyState | None
    ) -> bool:
        """Tries to send a metadata read's response to the client on the fast path. Returns whether the response was
        sent.

        The response may come from any broker.
        """
        driver = self._driver
        request = exchange.request
        if request.api_key in READ_HERE and len(payload) > RESPONSE_BYTES_MAX:
            return False
        barrier = driver.core.gate.barrier
        if barrier.may_have_unread and other_writing_connections(barrier, exchange, now_ms):
            return False
        state = state or state_in(payload, request.api_key, request.api_version)
        if (route := driver.core.fast_path.route_of_response(exchange, now_ms, state)) is None:
            return False
        if state is not None and not client.gets_state_in(request.api_key):
            payload = strip_response(payload, request.api_key, request.api_version)
        if request.api_key in READ_HERE:
            # No check for a rejection is needed, because responses that reject the sidecar's ConsistencyState are never
            # cached.
            ready = self.cache.find(client.listener.ports, request, payload)
        else:
            ready = payload if exchange.stamp is None or _accepts_stamp(request, payload) else None
        if ready is None:
            return False
        client.relay.respond_early(ready)
        driver.core.fast_path.delivered(route, exchange, now_ms, state)
        driver.response_forwarded(exchange, now_ms)
        if state is not None:
            self._count_state(exchange, payload, state)
        if driver.audit is not None:
            driver.audit.answered(client, exchange, payload, version_sent(exchange))
        return True

    def _prepare_fast_response(self, exchange: Exchange, payload: bytes, now_ms: float) -> bytes | None:
        connection, request = exchange.connection, exchange.request
        if not connection.is_next(exchange):
            return None
        if request.api_key == ApiKey.API_VERSIONS:
            payload, position = rewritten_api_versions(payload, request.api_version)
            connection.upstream_reported(position)
        elif not (request.response_is_opaque or is_unchanged(payload, request)):
            return None
        connection.forwarded(exchange)
        self._driver.response_forwarded(exchange, now_ms)
        return payload

    def is_gone(self, exchange: Exchange) -> bool:
        """Returns whether the sidecar has finished with the response of ``exchange``, so that the response uses no more
        memory. This is true once the response has been written to the client, or the client has disconnected.
        """
        client = self._driver.client_of(exchange.connection)
        return client is None or (exchange.state is DELIVERED and not client.is_slow)

    def ports_changed(self) -> None:
        """Clears the cache of rewritten responses. Call this when a broker gets a sidecar port or is removed, because
        the cached addresses may then be wrong.
        """
        self.cache.clear()

    def received(self, exchange: Exchange, payload: bytes, ports: NodePorts) -> None:
        """Handles a response from the broker that the client is connected to. ``payload`` has the client's correlation
        id.
        """
        self._note_times(exchange)
        self._start(exchange, self._handle(_Arrival.of(exchange, payload, ports)), len(payload))

    def received_routed(
        self, exchange: Exchange, sent: Seq, channel: Channel, ports: NodePorts, payload: bytes
    ) -> None:
        """Handles the response to a metadata read that the sidecar has rerouted over one of its own broker connections.

        Args:
            sent: the sequence number of the event in which the read was sent on ``channel``.
            payload: the response, which still has the sidecar's own correlation id.
        """
        if len(payload) >= LARGE_BYTES_MIN and exchange.sent == sent:
            is_queued = partial(self._driver.piecewise_tasks.has_tasks, exchange.connection)
            self.budget.admits(exchange, Claim(len(payload), partial(self.is_gone, exchange), is_queued=is_queued))
        # If `sent` differs, the read has timed out and was sent to another broker.
        is_awaited = exchange.sent == sent and not exchange.connection.closed
        if is_awaited:
            payload = with_response_correlation_id(payload, exchange.correlation_id)
            if self._deliver_routed(exchange, payload):
                return
            self._note_times(exchange)
            self._driver.core.gate.channels.response_waits(channel, exchange)
        arrival = _Arrival.of(exchange, payload, ports)
        self._start(exchange, self._handle_routed(arrival, channel, is_awaited=is_awaited), len(payload))

    def streamed_tail(
        self, exchange: Exchange, tail: bytes, errors: frozenset[int], state: ConsistencyState | None, ports: NodePorts
    ) -> bytes:
        """Replaces the broker addresses in the last bytes (``tail``) of a large response that is being streamed to the
        client. Returns the new tail.

        It also reports new brokers and a changed partition leader to the core. The tail keeps its length, because the
        size of the frame has already been sent.

        Raises:
            codec.CodecError: the tail is malformed.
        """
        walk = walk_tail(tail, exchange.request.api_key, exchange.request.api_version, errors)
        self._assign_ports(addresses_of(walk.endpoints))
        if walk.leader_changed:
            self._driver.handle(LeaderChanged(exchange, state))
        if not walk.endpoints:
            return tail
        return fit_node_endpoints(tail, walk, rewrite_endpoints([dict(each) for each in walk.endpoints], ports))

    def _start(self, exchange: Exchange, work: Pausing[None], size: int) -> None:
        """Starts to decode a response. If many responses to one client's metadata requests arrive together, some are
        deferred to a later iteration of the event loop.
        """
        connection = exchange.connection
        tasks = self._driver.piecewise_tasks
        # Responses of the kind `PLAIN` are never deferred. While one response is deferred, the relay cannot forward the
        # later responses by itself. If those were deferred too, the relay would never take over again for a producer
        # that always has requests in flight.
        if exchange.kind is Kind.PLAIN or self._pipelined.admits(connection):
            tasks.start(connection, work, size)
        else:
            self._pipelined.defer(connection, tasks.defer(connection, work, size))

    def _in_one_write(self, connection: ClientConnection, batch: Callable[[], None]) -> None:
        if (client := self._driver.client_of(connection)) is None:
            batch()
        else:
            client.relay.respond_together(batch)

    def _handle_routed(self, arrival: _Arrival, channel: Channel, *, is_awaited: bool) -> Pausing[None]:
        exchange = arrival.exchange
        if is_awaited:
            try:
                yield from self._handle(arrival)
            except Exception:
                # Not `finally`, which would also run when an unfinished task is freed after the event loop has ended.
                self._driver.routed_response_goes_on(channel, exchange)
                raise
            self._driver.routed_response_goes_on(channel, exchange)
        with contextlib.suppress(CodecError):
            # During the throttle time, the broker stops reading from the sidecar's connection, not from the client's.
            if (yield from throttle_time_ms(arrival.payload, exchange.request.api_key, arrival.api_version)) > 0:
                self._driver.handle(ChannelThrottled(channel))

    def _deliver_routed(self, exchange: Exchange, payload: bytes) -> bool:
        """Tries to send a rerouted read's response to the client on the fast path. Returns whether the response was
        sent.
        """
        client = self._driver.client_of(exchange.connection)
        # While a client is paused or closing, its `Dispatcher` must be told of every response, so skip the fast path.
        if client is None or client.relay.watched or client.closing():
            return False
        if _may_be_throttled(payload, exchange.request.api_key, version_sent(exchange)):
            return False
        return self._deliver_read(client, exchange, payload, self._driver.now_ms(), None)

    def _handle(self, arrival: _Arrival) -> Pausing[None]:
        exchange, payload, ports, api_version, _, _ = arrival
        driver, connection, request = self._driver, exchange.connection, exchange.request
        client = driver.client_of(connection)
        if client is None or arrival.is_outdated:
            return
        api_key = request.api_key
        state = state_in(payload, api_key, api_version)
        if state is not None and exchange.kind is not Kind.PLAIN:
            self._count_state(exchange, payload, state)
        try:
            if exchange.stamp is not None and (rejection := rejection_in(payload, api_key, api_version)):
                driver.counters.consistency_errors[rejection] += 1
                driver.handle(ResponseReceived(exchange, b"", state=state, rejection=rejection))
                return
            if state is not None and not client.gets_state_in(api_key):
                payload = strip_response(payload, api_key, api_version)
            reading = yield from self._read(exchange, payload, api_version, ports)
            may_miss_topics = exchange.is_repeated or exchange.is_creation_withheld
            needs_errors = reading is not None and (reading.misses_topics or may_miss_topics)
            errors = (yield from topic_errors(payload, api_version)) if needs_errors else None
            listed = yield from self._listed_for_writers(exchange, payload, api_version)
        except (CodecError, PortsExhausted) as error:
            self._close(client, error)
            return
        if driver.client_of(connection) is None or arrival.is_outdated:
            return
        if reading is None:
            driver.handle(ResponseReceived(exchange, b"", creates=True, state=state))
            return
        if reading.lists_no_brokers:
            driver.handle(ResponseReceived(exchange, reading.payload, state=state, rejection=Rejection.NO_BROKERS))
            return
        connection.upstream_reported(reading.position)
        if api_key in LOGIN_KEYS:
            driver.identities.response_received(connection, request, payload)
        if exchange.kind is Kind.PLAIN and not (reading.leader_changed or reveals_metadata(request, payload)):
            client.respond_plain(exchange, reading.payload)
            client.deliver()
            if exchange.response is not None:
                driver.handle(ResponseBlocked(connection))
        else:
            if driver.audit is not None and exchange.kind is not Kind.PLAIN:
                driver.audit.answered(client, exchange, payload, api_version)
            driver.handle(
                ResponseReceived(
                    exchange,
                    reading.payload,
                    leader_changed=reading.leader_changed,
                    state=state,
                    new_topics=reading.new_topics,
                    topic_errors=errors,
                    listed=listed,
                )
            )

    def _listed_for_writers(self, exchange: Exchange, payload: bytes, api_version: int) -> Pausing[frozenset[NodeId]]:
        """Returns the node ids of the brokers in a Metadata response. To save work, returns an empty set instead if the
        core does not need the ids.

        The core needs them if the same client may be waiting for a write's response on another connection.

        The result becomes `ResponseReceived.listed`. `unlisted_brokers` explains why the core needs it.
        """
        if not other_writing_connections(self._driver.core.gate.barrier, exchange, self._driver.now_ms()):
            return frozenset()
        named = yield from brokers_named(payload, ApiKey.METADATA, api_version)
        return frozenset(address.node_id for address in named)

    def _count_state(self, exchange: Exchange, payload: bytes, state: ConsistencyState) -> None:
        """Updates the metrics about the ConsistencyState headers (KIP-1243) of a response and of its request."""
        counters = self._driver.counters
        if state.consistency_token >= 0:
            counters.tokens_read += 1
        if exchange.stamp is not None:
            counters.stamped_requests += 1
        elif exchange.request.state is not None and exchange.kind is _READ:
            # If the broker rejects the client's own ConsistencyState, the error is passed to the client. No other code
            # looks for that error, so it is counted here.
            with contextlib.suppress(CodecError):
                if rejection := rejection_in(payload, exchange.request.api_key, version_sent(exchange)):
                    counters.consistency_errors[rejection] += 1

    def _note_times(self, exchange: Exchange) -> None:
        driver, now_ms = self._driver, self._driver.now_ms()
        if exchange.kind is not Kind.PLAIN:
            note_queued(exchange, exchange.sent_ms)
        driver.timings.upstream(exchange, now_ms - exchange.sent_ms)
        driver.timings.response_received(exchange, now_ms)

    def _read(
        self, exchange: Exchange, payload: bytes, api_version: int, ports: NodePorts
    ) -> Pausing[RewrittenResponse | None]:
        """Decodes a response, and returns it rewritten for the client.

        Returns None if a Metadata response lacks topics, and the sidecar had turned off the automatic topic creation
        that the client asked for.
        """
        request = exchange.request
        may_create = request.topics_end > 0 and not (exchange.is_repeated or exchange.is_creation_withheld)
        is_read_only = exchange.is_read_only
        if request.api_key not in READ_HERE:
            return RewrittenResponse(payload)
        if (known := self.cache.find(ports, request, payload)) is not None:
            return RewrittenResponse(known)
        if len(payload) >= LARGE_BYTES_MIN and exchange.kind is Kind.READ:
            # Yield, so that this task is queued. Queued tasks of equal size run one after the other, so only one large
            # response at a time is in memory together with its copy.
            yield
        if exchange.is_creation_withheld:
            payload = yield from unknown_as_leaderless(payload, api_version)
        is_missing = may_create and (yield from misses_topics(payload, api_version))
        if is_missing and is_read_only:
            return None
        named = yield from brokers_named(payload, request.api_key, api_version)
        if request.api_key == ApiKey.DESCRIBE_CLUSTER and not self._driver.core.cluster.members.trusts_description(
            named
        ):
            self._reserve_ports(named, ports)
        else:
            self._assign_ports(named)
        if request.api_key == ApiKey.METADATA:
            self._driver.core.cluster.members.metadata_seen(named)
        reading = yield from read_response(payload, request.api_key, api_version, ports)
        if api_version != request.api_version:
            reading = RewrittenResponse((yield from in_version_of(request, reading.payload)))
        if (
            not named
            and exchange.kind is Kind.READ
            and request.api_key == ApiKey.METADATA
            and not is_refusal(request, payload, api_version)
        ):
            return replace(reading, lists_no_brokers=True)
        if is_missing:
            reading = replace(reading, misses_topics=True)
        if (new_topics := (yield from self._new_topics(request, reading.payload))) is not None:
            return replace(reading, new_topics=new_topics)
        # If the client has sent its own ConsistencyState, the response may be a rejection. Other clients must not get
        # that response from the cache.
        if request.kind is Kind.READ and (may_create or not request.topics_end) and request.state is None:
            self.cache.keep(ports, request, payload, reading.payload, complete=may_create and not is_missing)
        return reading

    def _new_topics(self, request: Request, payload: bytes) -> Pausing[NewTopics | None]:
        waits = self._driver.core.gate.leader_waits
        if request.api_key != ApiKey.METADATA or request.kind is not Kind.READ or not waits.is_enabled:
            return None
        cluster = self._driver.core.cluster
        found = yield from cluster.log.topics.find_new(
            payload, request.api_version, is_listing=request.lists_all_topics
        )
        if self._topics_revision != cluster.log.topics.revision:
            # In versions without topic ids, the response for a recreated topic may have the same bytes as before.
            self._topics_revision = cluster.log.topics.revision
            self.cache.clear()
        return found

    def _assign_ports(self, named: tuple[Address, ...]) -> None:
        """Reports the unknown brokers in a response to the core, so that each of them gets a port on the sidecar."""
        cluster = self._driver.core.cluster
        fresh = tuple(filter(cluster.should_adopt_address, named))
        # If a broker's address has changed, the event makes an idle sidecar run discovery.
        if fresh or (self._driver.core.probes.is_idle and any(map(cluster.members.has_moved, named))):
            self._driver.handle(BrokersSeen(fresh))

    def _reserve_ports(self, named: tuple[Address, ...], ports: NodePorts) -> None:
        """Reserves a port on the sidecar for each new broker in a DescribeCluster response. Only the node ids in
        ``named`` are used, not the addresses.

        The addresses in this response cannot be trusted (see `address_book`). With a port, a new broker can stay in the
        rewritten response. The port opens after discovery has found the broker.
        """
        members = self._driver.core.cluster.members
        live = [address.node_id for address in named]
        new = [node_id for node_id in live if node_id not in members.addresses]
        with contextlib.suppress(PortsExhausted):
            ports.assign(new, ports.assigned, live=live, fenced=members.fenced)
        if new or not members.address_book.have_differed:
            # The event makes an idle sidecar run discovery.
            self._driver.handle(BrokersSeen(()))

    def _close(self, client: ClientHandle, error: CodecError | PortsExhausted) -> None:
        log_throttle = self._driver.log_throttle
        if isinstance(error, CodecError):
            text = f"client {client.peer} closed: malformed response from a broker: {error}"
            log_throttle.log(log, logging.WARNING, text, (host_of(client.peer), "unreadable"))
            client.close("broker_malformed")
        else:
            why = f"listener {client.listener.name} has no node port for any of the brokers; widen its node_ports"
            log_throttle.log(log, logging.ERROR, f"client {client.peer} closed: {why}", why)
            client.close("no_node_port")


def _accepts_stamp(request: Request, payload: bytes) -> bool:
    """Returns whether the response ``payload`` shows that the broker has accepted the request's ConsistencyState header
    (KIP-1243). The sidecar added this header to the client's request.

    Returns False for a malformed response too. `Responses._handle` deals with both cases.
    """
    try:
        return rejection_in(payload, request.api_key, request.api_version) is None
    except CodecError:
        return False


def version_sent(exchange: Exchange) -> int:
    """Returns the API version in which the sidecar sent a request to the broker. This can differ from the version that
    the client used.
    """
    return read_only_version(exchange.request) if exchange.is_read_only else exchange.request.api_version


def _may_be_throttled(payload: bytes, api_key: int, api_version: int) -> bool:
    """Returns whether a response might have a throttle time above 0, without decoding the response.

    Returns False only if the response has no such field, or begins with a throttle time of 0, as nearly all responses
    do.
    """
    fields = _response_field_names(api_key, api_version)
    if _THROTTLE not in fields:
        return False
    try:
        start = response_body_offset(payload, api_key, api_version)
    except CodecError:
        return True
    return fields[0] != _THROTTLE or not payload.startswith(_NO_THROTTLE, start)


@lru_cache(maxsize=256)
def _response_field_names(api_key: int, api_version: int) -> tuple[str, ...]:
    """Returns the names of a response's fields in wire order, or an empty tuple if the version is unknown."""
    is_known = api_version in (known_versions(api_key) or ())
    return tuple(response_fields(api_key, api_version)) if is_known else ()
