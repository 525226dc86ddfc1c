"""Whether a producer that has left has abandoned its backlog: the requests that its broker has not taken yet.

| The producer                                    | Its backlog | Because                                          |
|-------------------------------------------------|-------------|--------------------------------------------------|
| has timed out                                   | discarded   | the producer repeats the requests elsewhere      |
| has exited, and the sidecar may have delayed it | delivered   | a direct connection might have delivered all     |
| has exited, and only the broker was slow        | discarded   | the records could land behind a successor's      |
| has closed only its own side                    | delivered   | a direct connection delivers all                 |

`lifecycle` ends the connection accordingly. This module knows nothing of sockets.
"""

import math
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Final

from tidegate.codec.api_keys import ApiKey
from tidegate.sidecar.core.exchanges.actions import Released
from tidegate.sidecar.core.exchanges.exchange import Exchange
from tidegate.sidecar.core.sessions.apis import Kind

TIMED_OUT_MS: Final = 1000.0
"""A client that leaves before its request has waited so long has not timed out, and repeats nothing."""
HOLD_FACTOR: Final = 20
"""A hold counts for so many times its length. After that, the hold is less than 5 % of the time that has passed."""
HOLDS_COUNT_MS_MAX: Final = 5000.0
"""How long holds count at most. A backlog that lasts so long after the last hold is the broker's."""


@dataclass(slots=True, kw_only=True)
class Departure:
    """What is known about a client that has left.

    Attributes:
        has_timed_out: the function of that name held at the first sign that the client had left.
        was_delayed: at that moment, the sidecar may have caused the backlog.
        has_exited: the client has turned out to read no more responses, while `has_queued_records` held.
    """

    has_timed_out: bool
    was_delayed: bool
    has_exited: bool = False

    @property
    def abandons_backlog(self) -> bool:
        """Whether the remaining requests are discarded."""
        return self.has_timed_out or (self.has_exited and not self.was_delayed)


class RecentHolds:
    """Adds up the holds of reads and uses, and forgets the holds as time passes.

    All clients' holds count, because a producer may ask for metadata on one connection and send records on another.
    """

    def __init__(self) -> None:
        self._count_until_ms = -math.inf

    def add(self, hold: Released, now_ms: float) -> None:
        """Records a hold that ends now. A write's held response does not count, because no record waits for it."""
        if hold.exchange.kind is Kind.WRITE:
            return
        until_ms = max(self._count_until_ms, now_ms) + HOLD_FACTOR * hold.held_ms
        self._count_until_ms = min(until_ms, now_ms + HOLDS_COUNT_MS_MAX)

    def may_explain_backlog(self, now_ms: float) -> bool:
        """Returns whether a direct connection might have delivered more of a producer's records by now."""
        return now_ms < self._count_until_ms


def has_queued_records(unanswered: Sequence[Exchange]) -> bool:
    """Returns whether a broker has several requests to answer, with a Produce among them.

    A broker reads a request only after its response to the request before. If that response meets a closed connection,
    the broker discards the requests that it has not read.
    """
    return len(unanswered) > 1 and any(each.request.api_key == ApiKey.PRODUCE for each in unanswered)


def has_timed_out(unanswered: Sequence[Exchange], now_ms: float) -> bool:
    """Returns whether a producer that leaves now has probably timed out, and repeats its requests elsewhere.

    Args:
        unanswered: the requests at the broker. Those that wait in the sidecar do not count, because a direct
            connection would have delivered them by now.
    """
    produces = (each for each in unanswered if each.request.api_key == ApiKey.PRODUCE)
    return has_queued_records(unanswered) and any(each.sent_ms <= now_ms - TIMED_OUT_MS for each in produces)
