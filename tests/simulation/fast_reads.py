"""Offers gated reads and their responses to the core's `FastPath`, as `sidecar.net` does; only the rest are events."""

from random import Random

from tests.simulation import invariants
from tests.simulation.requests import note_of
from tidegate.sidecar.core.exchanges.actions import Decided, Send
from tidegate.sidecar.core.exchanges.events import RequestReceived, ResponseReceived
from tidegate.sidecar.core.sessions.apis import Kind

CACHED = 0.8
"""The share of responses that `net` finds in its cache; it has to read the others, and reports them as events."""
REPEATED = 0.6
"""The share of reads that a client sends again after the response. Only a repeated read uses a cached route."""


class FastReads:
    """The calls of the fast path of one driver. The invariants are checked after each, as after an event."""

    def __init__(self, driver):
        self._driver = driver
        self._fast_path = driver.core.fast_path
        self._is_on = driver.world.scenario.fast_path
        self._random = Random(f"fast path {driver.world.scenario.seed}")

    def send(self, client, request):
        """Sends a read if the fast path takes it; returns whether it did."""
        driver = self._driver
        if not self._is_on or request.kind is not Kind.READ:
            return False
        # `net` reuses the request object if a client repeats the same bytes. Here each request has its own note.
        if (
            client.last_read is None
            or request.state is not None
            or client.last_read.note.planned != request.note.planned
        ):
            client.last_read = request
        known = self._fast_path._routes.get(client.connection)
        route = self._fast_path.route_of_request(client.connection, client.last_read, driver.clock.now_ms)
        if route is None:
            return False
        exchange = self._fast_path.sent(route, request, 0, driver.clock.now_ms)
        decision = "forward" if route.is_upstream else "route"
        driver.world.counts[f"fast {decision}"] += 1
        driver.world.counts["fast on a cached route"] += route is known
        event = RequestReceived(client.connection, request)
        driver.world.trace.add(driver.clock.now_ms, exchange.sent, "fast", event)
        send = Send(exchange, route.channel, read_only=request.topics_end > 0 and not route.is_upstream)
        driver.world.trace.add(driver.clock.now_ms, exchange.sent, "fast", send)
        driver.carry_out(Decided(exchange, decision), exchange.sent)
        driver.carry_out(send, exchange.sent)
        invariants.check(driver, event)
        return True

    def deliver(self, exchange, response):
        """Delivers the response to a read if the fast path takes it; returns whether it did."""
        driver = self._driver
        note = note_of(exchange)
        client = note.client
        if not self._is_on or exchange.kind is not Kind.READ or response.rejection is not None or note.planned.missing:
            return False
        # A response that is still being read is ahead of this one.
        if driver.is_reading(client.connection) or self._random.random() > CACHED:
            return False
        state = response.state if client.flexible else None
        route = self._fast_path.route_of_response(exchange, driver.clock.now_ms, state)
        if route is None:
            return False
        driver.world.counts["fast responses"] += 1
        event = ResponseReceived(exchange, b"", state=state)
        seq = driver.core.turn.seq + 1
        client.routed_reads.pop(exchange, None)
        note.response = response
        note.state = "answered"
        driver.world.trace.add(driver.clock.now_ms, seq, "fast", event)
        driver.show_read(exchange, response)
        driver.note_promise(event, seq)
        self._fast_path.delivered(route, exchange, driver.clock.now_ms, state)
        client.deliver_one(exchange)
        client.deliver()
        invariants.check(driver, event)
        client.read_on()
        return True

    def may_repeat(self, client, planned):
        """Lets a client that has got the response to a read send that read again, as a client does that polls."""
        if self._is_on and not self._driver.world.healed and self._random.random() < REPEATED:
            self._driver.clock.after(self._random.uniform(0, 3), client.submit, [planned])
