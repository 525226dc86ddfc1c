"""Asks leaders whether they serve new partitions; `sidecar.core.routing.leader_waits` decides when."""

import asyncio
from collections.abc import Callable

from tidegate.codec.api_keys import ApiKey
from tidegate.sidecar.core.cluster.known_topics import serves
from tidegate.sidecar.core.exchanges.actions import AskLeader
from tidegate.sidecar.core.exchanges.events import LeaderAnswered
from tidegate.sidecar.net.brokers.broker_connection import LongResponse
from tidegate.sidecar.net.brokers.broker_unavailable import BrokerUnavailable
from tidegate.sidecar.net.brokers.topic_service import Call


class Leaders:
    """The requests in flight; each ends with its connection at the latest."""

    def __init__(self, report: Callable[[LeaderAnswered], None]) -> None:
        self._report = report
        self._tasks: set[asyncio.Task[None]] = set()

    def ask(self, call: Call, action: AskLeader) -> None:
        """Sends the request, and reports its outcome later."""
        task = asyncio.create_task(self._ask(call, action))
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)

    async def _ask(self, call: Call, action: AskLeader) -> None:
        try:
            verdict = serves(await call(action.node_id, ApiKey.LIST_OFFSETS, action.led.offsets_request()))
        except (BrokerUnavailable, LongResponse):
            verdict = None
        self._report(LeaderAnswered(action.node_id, action.led, verdict))
