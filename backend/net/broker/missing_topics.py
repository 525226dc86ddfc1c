"""Notices a client that waits for a topic that nobody creates. Pure: the time is an argument.

A producer asks brokers to create its topic, and repeats that for up to a minute while they call the topic unknown. The
backend creates none, so it logs an explanation once a client has kept asking for `PATIENCE_MS`. The response stays
Kafka's, because librdkafka's admin client sends the same request when it polls for a topic. Only the demo, where a
person waits at a terminal, responds with an error that producers report at once.
"""

from typing import Final, final

PATIENCE_MS: Final = 1500
REQUESTS_MIN: Final = 3
PAUSE_MS_MAX: Final = 2000
"""Producers ask about once a second or more often. After a longer pause, a request counts as the first."""
WAITS_MAX: Final = 1000


@final
class MissingTopics:
    """Since when each client has been asking for each topic; shared by the brokers of a process.

    Attributes:
        refuses: Whether an overdue client gets an error that it does not retry.
    """

    def __init__(self, *, refuses: bool = False) -> None:
        self.refuses = refuses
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
