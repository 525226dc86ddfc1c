"""Asks brokers for the object of a held write, with the checks of `sidecar.core.cluster.write_checks`.

    wait_for_effect   all brokers show the write by their positions; do they act upon it, before the log's next record?
    search_write      there is no head, or no position (`sidecar.core.routing.write_searches`); who shows the write?

The sidecar asks as its own principal. Where that is refused it asks as the writer, if it can repeat the writer's login.
"""

import asyncio
from collections.abc import Callable
from contextlib import suppress
from itertools import islice, takewhile
from typing import TYPE_CHECKING, Final

from tidegate.codec import CodecError
from tidegate.codec.headers import request_body_offset, response_body_offset
from tidegate.codec.piecewise import read_piecewise
from tidegate.codec.registry import request_table, response_table
from tidegate.sidecar.core.cluster.ids import OWN, NodeId
from tidegate.sidecar.core.cluster.write_checks import WRITES, BeginLogin, Check, Describe, Finding
from tidegate.sidecar.core.exchanges.events import ChannelWanted, EffectProven, WriteFound
from tidegate.sidecar.core.exchanges.exchange import Exchange, Request
from tidegate.sidecar.core.routing.settings import Barrier
from tidegate.sidecar.core.routing.write_searches import Search
from tidegate.sidecar.net.brokers.broker_connection import LongResponse
from tidegate.sidecar.net.brokers.broker_unavailable import BrokerUnavailable
from tidegate.sidecar.net.brokers.connector import Priority
from tidegate.sidecar.net.driver import Driver
from tidegate.sidecar.net.piecewise_tasks import in_pieces

if TYPE_CHECKING:
    from tidegate.sidecar.net.brokers.links import Links

PAUSE_S: Final = 0.01
"""After the first request: brokers create the log of a partition within milliseconds. Then it doubles."""
PAUSE_S_MAX: Final = 0.1
IN_FLIGHT_MAX: Final = 20
"""The checks of one write that a broker is sent at once; probes wait behind them."""
CHECKS_MAX: Final = 200
_REQUEST_BYTES_MAX: Final = 131_072
_RESPONSE_BYTES_MAX: Final = 2_097_152
"""Longer writes are not read; the response to CreateTopics has all configs of each topic."""


class NotProvable(Exception):
    """Brokers cannot be asked for this."""


async def wait_for_effect(driver: Driver, links: "Links", exchange: Exchange) -> None:
    """Reports `EffectProven` once brokers act upon this write; ends when its response is no longer held."""
    barrier = driver.core.gate.barrier
    if (write := barrier.writes.get(exchange)) is None:
        return
    checks, shows_effect = await _checks_of(exchange.request, write.payload)
    if not shows_effect or len(checks) > IN_FLIGHT_MAX:
        return
    inquiry = _Inquiry(driver, links, exchange, checks, lambda: barrier.awaited if exchange in barrier.writes else [])
    node_ids = barrier.awaited
    with suppress(TimeoutError):
        async with asyncio.timeout(barrier.settings.wait_timeout_ms / 1000):
            findings = await asyncio.gather(*(inquiry.wait(node_id, in_effect=True) for node_id in node_ids))
        by_broker = dict(zip(node_ids, findings, strict=True))
        if all(by_broker.get(node_id) is Finding.SHOWN for node_id in barrier.awaited):
            driver.handle(EffectProven(exchange))


async def search_write(driver: Driver, links: "Links", exchange: Exchange) -> None:
    """Reports `WriteFound` for each broker that shows this write; ends with its search."""
    barrier = driver.core.gate.barrier
    searches = barrier.searches
    if (search := searches.running.get(exchange)) is None:
        return
    checks, shows_effect = await _checks_of(exchange.request, search.payload)
    inquiry = _Inquiry(driver, links, exchange, checks, lambda: searches.to_ask(exchange))
    asking: dict[NodeId, asyncio.Task[None]] = {}

    async def ask(search: Search, node_id: NodeId) -> None:
        in_effect = barrier.settings.write_barrier is Barrier.EFFECTIVE and node_id in searches.without_position
        finding = await inquiry.wait(node_id, in_effect=in_effect)
        if finding is not Finding.NOT_YET:
            is_proven = finding is Finding.SHOWN and (shows_effect or not in_effect)
            if not is_proven:
                await asyncio.sleep(max(0, search.blind_until_ms - driver.now_ms()) / 1000)
            driver.handle(WriteFound(exchange, node_id, is_proven, was_late=node_id in inquiry.late))
        del asking[node_id]

    try:
        while exchange in searches.running:
            for node_id in searches.to_ask(exchange):
                if node_id not in asking:
                    asking[node_id] = asyncio.create_task(ask(search, node_id))
            await asyncio.sleep(PAUSE_S)
    finally:
        for task in asking.values():
            task.cancel()


async def _checks_of(request: Request, payload: bytes) -> tuple[list[Check], bool]:
    """Returns the checks of a write with this response, and whether a broker that passes them acts upon it."""
    key, version = request.api_key, request.api_version
    if len(request.payload) > _REQUEST_BYTES_MAX or len(payload) > _RESPONSE_BYTES_MAX:
        return [None], False
    try:
        start = request_body_offset(request.payload)
        written, _ = await in_pieces(read_piecewise(request.payload, start, request_table(key), version))
        start = response_body_offset(payload, key, version)
        response, _ = await in_pieces(read_piecewise(payload, start, response_table(key), version))
    except CodecError:
        # Only the broker knows this version.
        return [None], False
    row = WRITES[key]
    checks = list(islice(row.checks(written, response), CHECKS_MAX + 1))
    if len(checks) > CHECKS_MAX:
        checks[-1] = None
    return checks, not checks or (row.shows_effect is not None and row.shows_effect(written))


class _Inquiry:
    """Puts the checks of one write to brokers.

    Args:
        wanted: returns the brokers whose answers still matter.

    Attributes:
        late: the brokers that have responded without the write.
    """

    def __init__(
        self,
        driver: Driver,
        links: "Links",
        exchange: Exchange,
        checks: list[Check],
        wanted: Callable[[], list[NodeId]],
    ) -> None:
        self.late: set[NodeId] = set()
        self._driver = driver
        self._links = links
        self._writer = exchange.connection
        self._checks = checks
        self._wanted = wanted
        self._was_refused = False
        self._begun: set[tuple[NodeId, BeginLogin]] = set()

    async def wait(self, node_id: NodeId, *, in_effect: bool) -> Finding:
        """Asks a broker until it has passed all checks that it can; `NOT_YET` if that ceased to matter before."""
        pending, result, pause_s, at_once = self._checks, Finding.SHOWN, PAUSE_S, 1
        while pending:
            if node_id not in self._wanted():
                return Finding.NOT_YET
            if result is Finding.UNKNOWN and isinstance(pending[0], BeginLogin):
                # The user may not be there yet, and the broker would count a failed login.
                break
            batch = pending[:at_once]
            findings = await asyncio.gather(*(self._check(node_id, check, in_effect) for check in batch))
            passed = list(takewhile(lambda finding: finding <= Finding.UNKNOWN, findings))
            pending, result, at_once = pending[len(passed) :], max([result, *passed]), IN_FLIGHT_MAX
            if len(passed) < len(batch):
                # The items of a write arrive together, so one is enough to ask for while the broker is behind.
                await asyncio.sleep(pause_s)
                pause_s, at_once = min(2 * pause_s, PAUSE_S_MAX), 1
        return result

    async def _check(self, node_id: NodeId, check: Check, in_effect: bool) -> Finding:
        if check is None:
            return Finding.UNKNOWN
        try:
            if isinstance(check, Describe):
                return await self._describe(node_id if check.node_id is None else check.node_id, check, in_effect)
            # Only repeats wait for the limit on connections: else a client could set three passwords a second.
            priority = Priority.NORMAL if (node_id, check) in self._begun else Priority.CLIENT
            self._begun.add((node_id, check))
            known = await self._links.known_credential(node_id, check.mechanism, check.username, priority)
        except (LongResponse, NotProvable, CodecError):
            return Finding.UNKNOWN
        except BrokerUnavailable as error:
            return Finding.UNKNOWN if error.cause == "versions" else Finding.NOT_YET
        return Finding.SHOWN if known == (check.salt, check.iterations) else Finding.NOT_YET

    async def _describe(self, node_id: NodeId, check: Describe, in_effect: bool) -> Finding:
        as_writer, cluster = check.as_writer or self._was_refused, self._driver.core.cluster
        identity = self._writer.identity if as_writer else OWN
        broker = cluster.view.brokers.get(node_id)
        if broker is None or identity is None or (identity != OWN and self._writer.closed):
            raise NotProvable
        if identity != OWN and (node_id, identity) not in cluster.channels:
            self._driver.handle(ChannelWanted(node_id, identity))
        try:
            response = await self._links.call(node_id, check.api_key, check.request, identity)
            finding = check.judge(response)
        except BrokerUnavailable as error:
            if error.cause != "login":
                raise
            finding = Finding.REFUSED
        if finding is Finding.REFUSED:
            if identity == self._writer.identity:
                raise NotProvable
            self._was_refused = True
        elif finding is Finding.NOT_YET:
            self.late.add(node_id)
        elif finding is Finding.SHOWN and in_effect and check.in_effect:
            further = check.in_effect(broker, response)
            return finding if further is None else await self._describe(node_id, further, in_effect)
        return finding
