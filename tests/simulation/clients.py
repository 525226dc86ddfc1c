"""Simulated clients: they pipeline requests, expect responses in order, and disconnect or reconnect."""

from collections import deque
from copy import copy
from functools import partial
from typing import TYPE_CHECKING

from tests.simulation import (
    barrier_invariants,
    deletion_invariants,
    freshness_invariants,
    order_invariants,
    state_invariants,
    use_invariants,
)
from tests.simulation.brokers import Process
from tests.simulation.links import Link, Work
from tests.simulation.requests import (
    BrokerResponse,
    Note,
    NotedRequest,
    PlannedRequest,
    Seen,
    note_of,
    request_of,
    seen_in,
)
from tidegate.codec.api_keys import ApiKey
from tidegate.sidecar.core.cluster.view import Channel
from tidegate.sidecar.core.exchanges.connection import ClientConnection
from tidegate.sidecar.core.exchanges.events import (
    ClientClosed,
    RequestReceived,
    UpstreamClosed,
    UpstreamOpened,
    UseRequested,
)
from tidegate.sidecar.core.exchanges.exchange import Exchange
from tidegate.sidecar.core.exchanges.names import EVERYTHING
from tidegate.sidecar.core.sessions.apis import Kind
from tidegate.sidecar.core.sessions.session import Scope, session_name

if TYPE_CHECKING:
    from tests.simulation.driver import Driver

USES = (ApiKey.PRODUCE, ApiKey.FIND_COORDINATOR)


class Client:
    """One client connection, including the upstream connection to its own broker.

    Attributes:
        principal: its principal.
        unread: the requests that the sidecar has not read yet.
        expected: the requests that the sidecar has read and not responded to, in order.
        upstream_in_flight: the requests in flight upstream, in order.
        routed_reads: the reads in flight to other brokers.
        flexible: its requests have headers with room for a ConsistencyState.
        floor: what the responses so far have shown, by log and session.
        last_read: the first of its latest reads that were all alike.
        is_open: the upstream connection has opened; ``has_lost_broker``: it has ended.
    """

    def __init__(
        self, driver: "Driver", name: str, client_id: str, principal: str, connection: ClientConnection
    ) -> None:
        self.driver = driver
        self.name = name
        self.principal = principal
        self.connection = connection
        scope = Scope(driver.world.scenario.scope)
        connection.session_name = session_name(scope, connection.connection_id, client_id)
        connection.in_flight_max = driver.world.scenario.in_flight_max
        connection.waiting_bytes_max = driver.world.scenario.waiting_bytes_max
        self.unread: deque[PlannedRequest] = deque()
        self.expected: deque[Note] = deque()
        self.upstream_in_flight: deque[Exchange] = deque()
        self.routed_reads: dict[Exchange, Channel] = {}
        self.floor: dict[tuple[int, str], Seen] = {}
        self.flexible = driver.world.scenario.carries_state and driver.world.state_random.random() < 0.8
        self.closed = self.has_produced = self.has_produced_before_writes = False
        self._held_use: tuple[PlannedRequest, use_invariants.Acknowledged] | None = None
        self._count = 0
        self._connected_at = driver.world.log.committed
        self._unsent: list[tuple[Exchange, Work]] = []
        self.last_read: NotedRequest | None = None
        self.is_open = False
        self.has_lost_broker = False
        self._upstream = driver.connect(connection.node_id, on_open=self._opened, on_end=self._ended)

    @property
    def process(self) -> Process | None:
        """The process of its own broker."""
        return self._upstream.process

    @property
    def is_ending(self) -> bool:
        """Whether the connection may be about to close: its broker is gone, or one of its reads has to fail."""
        world = self.driver.world
        if self.has_lost_broker or world.log_replaced or self.process not in world.live_since(self._connected_at):
            return True
        timed_out_ms = world.clock.now_ms - world.scenario.wait_timeout_ms
        return any(note.arrived_ms <= timed_out_ms or note.has_bad_token for note in self.expected)

    # Requests

    def submit(self, requests: list[PlannedRequest]) -> None:
        """Sends these requests, all at once."""
        self.unread.extend(requests)
        self.read_on()

    def read_on(self) -> None:
        """Lets the sidecar read requests, as many as the core accepts."""
        while self.unread and not self.closed and self._held_use is None and self.connection.room() > 0:
            self._take(self.unread.popleft())

    def leave(self) -> None:
        """Closes the connection and reports it to the core."""
        if not self.closed:
            self.close()
            self.driver.handle(ClientClosed(self.connection))

    def close(self) -> None:
        """Closes the connection and the upstream one."""
        self.closed = True
        self._upstream.close()

    def _take(self, planned: PlannedRequest) -> None:
        driver, connection = self.driver, self.connection
        planned = driver.world.varied(driver.world.with_token(planned) if self.flexible else planned)
        use = planned, copy(driver.acknowledged)
        uses = driver.core.gate.uses
        is_watched = planned.api_key in USES and uses.watches(connection, planned.api_key)
        # These requests name everything; `tests.simulation.jobs` has those with names.
        if is_watched and uses.must_wait(
            connection, delayed := uses.record_use(connection, planned.api_key, EVERYTHING)
        ):
            use_invariants.running_clients_are_not_held(self)
            self._held_use = use
            driver.handle(UseRequested(connection, planned.api_key, delayed))
        else:
            self._pass_on(*use)

    def resume_use(self) -> None:
        """Goes on with the request that has waited for pending writes."""
        use, self._held_use = self._held_use, None
        if not self.closed:
            self._pass_on(*use)
            self.read_on()

    def _pass_on(self, planned: PlannedRequest, acknowledged: use_invariants.Acknowledged) -> None:
        driver, connection = self.driver, self.connection
        if planned.api_key in USES and not self.has_produced:
            use_invariants.a_first_use_finds_all_writes_in_effect(driver, connection, acknowledged)
            self.has_produced = planned.api_key is ApiKey.PRODUCE
            self.has_produced_before_writes = self.has_produced and not use_invariants.may_be_pending(driver)
        self._count += 1
        note = Note(self, planned, self._count, driver.world.log.committed, driver.world.generation)
        request = request_of(note)
        self.expected.append(note)
        driver.undeleted.record_request(note)
        if request.kind is Kind.PLAIN:
            order_invariants.nothing_overtakes_a_waiting_write(self, note)
            uses = driver.core.gate.uses
            uses.record_forwarded(connection, request)
            exchange = connection.forward(request, 0, driver.clock.now_ms)
            self.send(exchange, driver.world.work_of(exchange, read_only=False))
        elif not driver.fast_reads.send(self, request):
            driver.handle(RequestReceived(connection, request))

    def see(self, exchange: Exchange, seen: Seen) -> None:
        """Records what a response has shown: for the session, and for the requests behind it."""
        note = note_of(exchange)
        self.driver.world.see(self.connection.session_name, note, seen)
        if exchange.kind is Kind.READ and note.is_upstream:
            for later in self.expected:
                later.seen_upstream = later.seen_upstream.merged(seen)
            return
        for later in self.expected:
            if later.seen_on_arrival is not None:
                later.seen_on_arrival = later.seen_on_arrival.merged(seen)

    # Upstream

    def send(self, exchange: Exchange, work: Work) -> None:
        """Sends a request upstream, once the connection is open."""
        note_of(exchange).state = "sent"
        self.upstream_in_flight.append(exchange)
        if self.is_open:
            self._upstream.send(work, partial(self._answered, exchange))
        else:
            self._unsent.append((exchange, work))

    def upstream_gone(self) -> None:
        """The broker left the cluster, which closes the upstream connection."""
        if not self.closed:
            self._upstream.close()
            self._ended(self._upstream)

    def break_upstream(self) -> None:
        """Resets the upstream connection, so that the responses in flight are lost."""
        self._upstream.end(reset=True)

    def _opened(self, link: Link) -> None:
        self.is_open = True
        unsent, self._unsent = self._unsent, []
        for exchange, work in unsent:
            link.send(work, partial(self._answered, exchange))
        self.driver.handle(UpstreamOpened(self.connection, self.driver.next_channel_id()))
        self.read_on()

    def _ended(self, _link: Link) -> None:
        self.has_lost_broker = True
        closed = UpstreamClosed(self.connection)
        self.driver.after_reading(self.connection, partial(self.driver.handle, closed))

    def _answered(self, exchange: Exchange, response: BrokerResponse) -> None:
        expected = self.upstream_in_flight.popleft()
        if not self.driver.fast_reads.deliver(exchange, response):
            order_invariants.upstream_responses_belong_to_their_requests(exchange, expected, self.connection)
            self.driver.answered(exchange, response)

    # Responses

    def deliver(self) -> None:
        """Delivers the responses that are ready."""
        for exchange in self.connection.take_ready():
            self.deliver_one(exchange)

    def deliver_one(self, exchange: Exchange) -> None:
        """Delivers one response."""
        note = note_of(exchange)
        order_invariants.responses_are_delivered_in_order(self, note)
        self.expected.popleft()
        if note.response is not None:
            freshness_invariants.reads_of_a_client_never_go_back(self, exchange, note, note.response)
            deletion_invariants.a_read_creates_its_unrelated_topic(exchange, note)
        if note.writes and note.response is not None:
            self.see(exchange, seen_in(exchange, note.response))
        if note.writes and note.is_acknowledged and note.generation == self.driver.world.generation:
            if note.result is None:
                barrier_invariants.live_brokers_have_the_write(self.driver, note)
            else:
                state_invariants.listed_brokers_hold_the_write(self.driver, note)
            use_invariants.no_broker_has_the_former_topic(self.driver, note)
            self.driver.acknowledged.add(note)
        if exchange.kind is Kind.READ and note.token is None:
            self.driver.fast_reads.may_repeat(self, note.planned)
        self.driver.world.counts["responses"] += 1
