"""Finds the brokers that `tidegate lag` calls late or overdue."""

import asyncio
import math
from collections.abc import Mapping

from tidegate.runtime.printable import one_line
from tidegate.sidecar.core.cluster.ids import NodeId
from tidegate.sidecar.core.cluster.survey import Survey
from tidegate.sidecar.net.brokers.commands.cluster_client import ClusterClient

DelaysMs = Mapping[NodeId, float]
"""How many milliseconds after the fastest broker each broker got a record. Infinity means that the wait timed out."""


async def delays_and_verdict(client: ClusterClient, survey: Survey, wait_ms: int) -> tuple[DelaysMs, list[str]]:
    """Returns the delays of the brokers that respond, and the lines of a verdict that names each late broker.

    There are no delays if the log stands still.

    Args:
        wait_ms: how long to wait for a broker that lacks a record.
    """
    survey = await client.conclude(survey)
    overdue, delays = await asyncio.gather(client.find_overdue(survey, wait_ms), client.measure_delays())
    delays_ms = delays.latest_ms
    overdue = sorted({*overdue, *(node_id for node_id, delay_ms in delays_ms.items() if delay_ms == math.inf)})
    late = [_late_line(node_id, delays_ms[node_id]) for node_id in sorted(delays.late.difference(overdue))]
    verdict = [*map(one_line, survey.verdict(overdue, wait_ms)), *late]
    return {**delays_ms, **dict.fromkeys(overdue if delays_ms else (), math.inf)}, verdict


def _late_line(node_id: NodeId, delay_ms: float) -> str:
    return (
        f"Late: broker {node_id} gets metadata changes at least {delay_ms:.0f} ms after the fastest broker. "
        "For that long, clients without a sidecar can get stale metadata there, and writes through a sidecar wait. "
        "Check the broker's load and its connection to the controllers."
    )
