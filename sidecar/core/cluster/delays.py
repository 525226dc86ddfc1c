"""Decides which brokers `tidegate lag` calls late, from how long after the fastest broker each of them gets a record.

A count of records cannot show that. An idle cluster writes two records a second, so a broker that is 900 ms late lacks
only one or two.
"""

import math
from collections.abc import Mapping
from typing import Final

from tidegate.codec.api_keys import ApiKey
from tidegate.sidecar.core.cluster.ids import NodeId

LATE_MS: Final = 250
"""How much longer than a healthy broker a broker must take to be late."""
FETCH_WAIT_MS: Final = 500
"""How long a controller holds a broker's Fetch request if there is no new record.

Before Kafka 4.1 (KIP-1166), a commit does not end that wait. With several controllers, a broker in the process of the
active controller therefore learns of each commit this much earlier than all other brokers.
"""
_FETCH_VERSION_OF_4_1: Final = 18

Delays = Mapping[NodeId, float]
"""How many milliseconds after the fastest broker each broker got a record. Infinity means that the wait timed out."""


def delays_of(arrivals_s: Mapping[NodeId, float]) -> Delays:
    """Returns the delays for the times at which a record arrived, or no delays if it has arrived nowhere."""
    first_s = min(arrivals_s.values(), default=math.inf)
    return {} if first_s == math.inf else {n: (at_s - first_s) * 1000 for n, at_s in arrivals_s.items()}


def late_brokers(delays: Delays, versions: Mapping[NodeId, Mapping[int, tuple[int, int]]]) -> list[NodeId]:
    """Returns the brokers whose delay is longer than a healthy broker's. ``versions`` has their API versions."""

    # Only one broker can share the process of the active controller, so the second fastest shows what is normal.
    second_ms = sorted(delays.values())[1] if len(delays) > 1 else 0.0

    def limit_ms(node_id: NodeId) -> float:
        _, newest = versions.get(node_id, {}).get(ApiKey.FETCH, (0, 0))
        return LATE_MS if newest >= _FETCH_VERSION_OF_4_1 else LATE_MS + min(second_ms, FETCH_WAIT_MS)

    return sorted(node_id for node_id, delay_ms in delays.items() if delay_ms > limit_ms(node_id))


def late_line(node_id: NodeId, delay_ms: float) -> str:
    """Returns the line of the verdict that names a late broker."""
    return (
        f"Late: broker {node_id} gets metadata changes {delay_ms:.0f} ms after the fastest broker. "
        "For that long, clients without a sidecar can get stale metadata there, and writes through a sidecar wait. "
        "Check the broker's load and its connection to the controllers."
    )
