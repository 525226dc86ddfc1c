"""Invariants of clients that do not write metadata: producers, consumers, and clients that only read.

As in `tests.simulation.invariants`, each function is one, and its name is that of the `Violation`.
"""

from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Final

from tests.simulation.requests import note_of
from tests.simulation.trace import Violation
from tidegate.sidecar.core.cluster.ids import NEVER
from tidegate.sidecar.core.exchanges.connection import ClientConnection
from tidegate.sidecar.core.exchanges.consistency_state import Rejection
from tidegate.sidecar.core.exchanges.events import Event
from tidegate.sidecar.core.exchanges.exchange import Exchange
from tidegate.sidecar.core.sessions.apis import Kind

if TYPE_CHECKING:
    from tests.simulation.driver import Driver

ROUNDING_MS: Final = 1e-6
RETRY_DELAY_MS: Final = 30.0
"""From a timeout to the next DescribeQuorum response."""


@dataclass(frozen=True, slots=True)
class Stalled:
    """What waits on one connection.

    Attributes:
        read: the read that delays the others although it could be sent upstream; None: there is none.
        read_ms: since when that read does.
        since_ms: since when each produce or fetch response and each write waits.
    """

    read: Exchange | None = None
    read_ms: float = 0.0
    since_ms: Mapping[Exchange, float] = field(default_factory=dict)


def produce_and_fetch_wait_briefly(driver: "Driver", _event: Event) -> None:
    """Produce and fetch responses do not wait longer than the limit for reads that could be sent upstream.

    The limit covers all reads together: once it is reached, a read that delays the others is sent upstream at once.
    """
    limit_ms, now_ms = driver.world.scenario.stall_limit_ms, driver.clock.now_ms
    before, now = driver.before.waiting, driver.before.waiting = driver.before.waiting, {}
    for connection in driver.clients:
        if limit_ms is None or not connection.carries_data:
            continue
        read, known = _delaying_read(connection), before.get(connection, Stalled())
        since_ms = {each: known.since_ms.get(each, now_ms) for each in _waiting(connection, read, known.since_ms)}
        if connection.upstream is None or _lists_no_brokers(driver, connection):
            read = None
        stalled = now[connection] = Stalled(read, known.read_ms if read is known.read else now_ms, since_ms)
        waits_ms = now_ms - min(since_ms.values(), default=now_ms)
        if read is not None and now_ms > stalled.read_ms and waits_ms > limit_ms + ROUNDING_MS:
            raise Violation(
                "produce_and_fetch_wait_briefly", f"{note_of(read)} delays a response that has waited {waits_ms:.0f} ms"
            )


def _waiting(
    connection: ClientConnection, read: Exchange | None, known: Mapping[Exchange, float]
) -> Iterator[Exchange]:
    """Yields the responses and writes that wait for this read, or still wait after an earlier one."""
    behind = False
    for exchange in connection.exchanges:
        behind |= exchange is read
        data = exchange.request.is_data and exchange.response is not None
        if (data or (exchange.kind is Kind.WRITE and exchange.channel is None)) and (behind or exchange in known):
            yield exchange


def _delaying_read(connection: ClientConnection) -> Exchange | None:
    """Returns the read that delays a response or a write, unless that read itself waits for an upstream response."""
    exchanges = connection.exchanges
    for number, exchange in enumerate(exchanges):
        if exchange.kind is Kind.PLAIN or exchange.response is not None:
            continue
        if exchange.kind is Kind.WRITE or exchange.channel is connection.upstream:
            return None
        behind = exchanges[number:]
        kept = any(e.kind is Kind.PLAIN and e.response is not None for e in behind)
        return exchange if kept or any(e.kind is Kind.WRITE and e.channel is None for e in behind) else None
    return None


def _lists_no_brokers(driver: "Driver", connection: ClientConnection) -> bool:
    """Returns whether the client's own broker is fenced, so that its Metadata response lists no brokers."""
    broker = driver.core.cluster.view.brokers.get(connection.node_id)
    if broker is None:
        return any(exchange.rejection is Rejection.NO_BROKERS for exchange in connection.exchanges)
    return broker.lists_no_brokers


def no_produce_response_is_lost_for_a_read(driver: "Driver", connection: ClientConnection) -> None:
    """A connection with Produce requests in flight is not closed because a read timed out."""
    if connection.end_cause:
        return
    plain = [exchange for exchange in connection.exchanges if exchange.kind is Kind.PLAIN]
    spared = driver.world.scenario.stall_limit_ms is not None and connection.carries_data
    if spared and plain and not _lists_no_brokers(driver, connection):
        raise Violation("no_produce_response_is_lost_for_a_read", f"{note_of(plain[0])} gets no response")


def no_response_is_lost_with_its_broker(connection: ClientConnection) -> None:
    """Responses that arrived before the broker closed its connection are delivered."""
    lost = [e for e in connection.exchanges if e.kind is Kind.PLAIN and e.response is not None]
    if lost:
        raise Violation("no_response_is_lost_with_its_broker", f"the response to {note_of(lost[0])} had arrived")


def only_sessions_that_have_written_wait_for_the_head(driver: "Driver", _event: Event) -> None:
    """While controllers are down, only reads that must show an acknowledged write wait for them.

    Each broker may have a DescribeQuorum request in flight from before the read. If such a request succeeds, the
    controllers are not down, and the next request has the full timeout again.
    """
    pace_ms, now_ms = driver.world.scenario.probe_timeout_ms, driver.clock.now_ms
    before, now = driver.before.best_effort, driver.before.best_effort = driver.before.best_effort, {}
    for exchange, held in driver.core.gate.held.items():
        bound = held.bound
        requires_head = (
            bound.head or bound.head_effective or bound.client_token_since or bound.brokers or bound.effective_brokers
        )
        if bound.head_best_effort == NEVER or requires_head or not driver.core.cluster.live:
            continue
        # A replaced log renews the bound, and DescribeQuorum needs a live broker.
        since_ms, heads = now[bound] = before.get(bound, (now_ms, set()))
        heads.add(driver.core.cluster.head_ms)
        waits_ms = now_ms - since_ms
        if waits_ms > max(2, len(heads)) * pace_ms + RETRY_DELAY_MS:
            raise Violation(
                "only_sessions_that_have_written_wait_for_the_head", f"{note_of(exchange)} has waited {waits_ms:.0f} ms"
            )
