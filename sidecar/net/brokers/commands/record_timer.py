"""Times the arrival of the next metadata record at each broker, for `tidegate lag`."""

import asyncio
import math
from collections.abc import Sequence
from typing import Final

from tidegate.runtime.printable import one_line
from tidegate.sidecar.core.cluster.delays import Delays, delays_of, late_brokers, late_line
from tidegate.sidecar.core.cluster.ids import NodeId
from tidegate.sidecar.core.cluster.support import ClusterSupport
from tidegate.sidecar.core.cluster.survey import Survey
from tidegate.sidecar.net.brokers.commands.cluster_client import ClusterClient

NEXT_RECORD_S: Final = 1.5
"""How long to wait until some broker has a new record. An idle cluster writes one every 500 ms."""
PAUSE_S: Final = 0.01
RECORDS_MAX: Final = 3
"""How many records are timed while a broker seems late, so that a single pause makes no broker late."""


async def delays_and_verdict(client: ClusterClient, survey: Survey, wait_ms: int) -> tuple[Delays, list[str]]:
    """Returns the delays of the brokers that respond, and the lines of a verdict that names each late broker.

    There are no delays if the log stands still.

    Args:
        wait_ms: how long to wait for a broker that lacks a record.
    """
    survey = await client.conclude(survey)
    overdue = await client.find_overdue(survey, wait_ms)
    delays: Delays = {}
    if survey.offer is not ClusterSupport.NOTHING:
        timed = [each.node_id for each in survey.brokers if each.offset is not None and each.node_id not in overdue]
        delays = await _measure(client, timed, wait_ms)
    overdue = sorted({*overdue, *(node_id for node_id, delay_ms in delays.items() if delay_ms == math.inf)})
    late = [late_line(n, delays[n]) for n in late_brokers(delays, client.api_versions) if n not in overdue]
    verdict = [*map(one_line, survey.verdict(overdue, wait_ms)), *late]
    return {**delays, **dict.fromkeys(overdue if delays else (), math.inf)}, verdict


async def _measure(client: ClusterClient, node_ids: Sequence[NodeId], wait_ms: int) -> Delays:
    """Times up to `RECORDS_MAX` records, and returns each broker's shortest delay."""
    delays = await _time_next_record(client, node_ids, wait_ms)
    for _ in range(RECORDS_MAX - 1):
        if all(delays[node_id] == math.inf for node_id in late_brokers(delays, client.api_versions)):
            break
        again = await _time_next_record(client, list(delays), wait_ms)
        delays = {node_id: min(delay_ms, again.get(node_id, delay_ms)) for node_id, delay_ms in delays.items()}
    return delays


async def _time_next_record(client: ClusterClient, node_ids: Sequence[NodeId], wait_ms: int) -> Delays:
    positions = filter(None, await asyncio.gather(*map(client.position, node_ids)))
    offsets = {each.node_id: each.offset for each in positions if each.offset is not None}
    highest = max(offsets.values(), default=0)
    arrivals_s = dict.fromkeys(offsets, math.inf)
    now_s = asyncio.get_running_loop().time
    still_after_s = now_s() + NEXT_RECORD_S

    async def follow(node_id: NodeId) -> None:
        is_due = False
        while not is_due:
            await asyncio.sleep(PAUSE_S)
            first_s = min(arrivals_s.values())
            # Only a probe that is sent after the deadline proves that the broker has missed the deadline.
            is_due = now_s() >= (still_after_s if first_s == math.inf else first_s + wait_ms / 1000)
            position = await client.position(node_id)
            if position is None or position.offset is None or (is_due and first_s == math.inf):
                del arrivals_s[node_id]
                return
            if position.offset > highest:
                arrivals_s[node_id] = now_s()
                return

    await asyncio.gather(*map(follow, offsets))
    return delays_of(arrivals_s)
