"""Tells whether all brokers are saturated, so that reads should stay on their clients' own connections.

A broker handles one request of a connection at a time. If each request first waits in the broker's queue, the few
channels for routed reads answer far fewer reads than the clients' many connections would.
"""

from math import inf
from typing import Final, final

from tidegate.sidecar.core.cluster.state import Cluster

SLOW_MS: Final = 50
"""While any broker responds within this time, the cluster is not saturated."""
SLOWDOWN: Final = 3
"""Brokers that take so many times their lowest response time are saturated, because distance does not change."""
DISTANT_MS_MAX: Final = 400
"""Distance hardly explains a longer response time, so no read has to queue first to show the saturation."""
SATURATED_MS: Final = 30_000
"""How long saturation is assumed after a read has queued. Queues disappear as soon as reads avoid the channels."""


@final
class Saturation:
    """Watches the responses on the channels for routed reads."""

    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster
        self._until_ms = -inf

    def slow_response(self, sent_ms: float, previous_response_ms: float, now_ms: float) -> None:
        """Records whether a read has queued behind another; called if the channel was silent for over `SLOW_MS`.

        Distant brokers respond late too, but there no read takes longer for being behind another.
        """
        if sent_ms < previous_response_ms and now_ms - sent_ms > self._cluster.response_times.limit_ms:
            self._until_ms = now_ms + SATURATED_MS

    def holds(self, now_ms: float) -> bool:
        """Returns whether even the quickest broker is slow, and not because the cluster is distant."""
        times = self._cluster.response_times
        if not times.all_exceed(SLOW_MS, now_ms):
            return False
        return now_ms < self._until_ms or times.all_exceed(min(SLOWDOWN * times.lowest_ms, DISTANT_MS_MAX), now_ms)
