"""Ends the wait of a producer for a topic that nobody creates. Pure: the time is an argument.

A producer asks brokers to create its topic, and repeats that for up to a minute while they call the topic unknown. The
backend creates none, and "unknown" is the response that shows a lagging broker. So it stays, until a client has kept
asking for `PATIENCE_MS`; then it gets an error that producers report at once.
"""

from typing import Final, final

PATIENCE_MS: Final = 1500
REQUESTS_MIN: Final = 3
PAUSE_MS_MAX: Final = 2000
"""Producers ask about once a second or more often. After a longer pause, a request counts as the first."""
WAITS_MAX: Final = 1000


@final
class MissingTopics:
    """Since when each client has been asking for each topic; shared by the brokers of a process."""

    def __init__(self) -> None:
        self._waits: dict[int, tuple[float, float, int]] = {}

    def is_overdue(self, client_id: str | None, name: str, now_ms: float) -> bool:
        """Notes a request for a missing topic; returns whether the client has waited long enough."""
        # A hash, because a client id may have 32 kB.
        key, waits = hash((client_id, name)), self._waits
        first_ms, last_ms, requests = waits.pop(key, (now_ms, now_ms, 0))
        if now_ms - last_ms > PAUSE_MS_MAX:
            first_ms, requests = now_ms, 0
        waits[key] = first_ms, now_ms, requests + 1
        if len(waits) > WAITS_MAX:
            del waits[next(iter(waits))]
        return now_ms - first_ms >= PATIENCE_MS and requests + 1 >= REQUESTS_MIN
