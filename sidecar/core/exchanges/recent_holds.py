"""Records a finished wait for the `/recent` admin report and the log. Reads that wait before they are sent, and the
responses to writes, have more detailed records (`RecentRead` and `RecentWrite`).
"""

from typing import Final, NamedTuple

from tidegate.sidecar.core.exchanges.actions import Outcome, Released
from tidegate.sidecar.core.exchanges.exchange import Exchange
from tidegate.sidecar.core.sessions.bounds import WaitReason

HOLDS_MAX: Final = 20
LISTED_REASONS: Final = frozenset(
    {WaitReason.FIRST_USE, WaitReason.NEW_TOPIC, WaitReason.NEW_COORDINATOR, WaitReason.BROKER_POSITION}
)
"""The reasons for the waits that have no other record."""


class RecentHold(NamedTuple):
    """How long and why a request waited in the sidecar. ``decided_ms`` is the time at which the wait ended."""

    api_key: int
    client_id: str | None
    why: str
    outcome: Outcome
    waited_ms: float
    decided_ms: float


def recent_hold(released: Released, now_ms: float) -> RecentHold:
    """Returns the record of a wait that has just ended."""
    api_key, client_id = released.exchange.request.api_key, reported_client_id(released.exchange)
    return RecentHold(api_key, client_id, released.why, released.outcome, released.held_ms, now_ms)


def reported_client_id(exchange: Exchange) -> str | None:
    """Returns the client id of a request, or that of its connection if the sidecar has not parsed the request."""
    return exchange.request.client_id or exchange.connection.client_id or exchange.connection.first_client_id
