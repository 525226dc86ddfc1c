"""What becomes of the backlog of a producer that leaves: its requests that the broker has not answered.

Without the sidecar, the producer's kernel answers the broker's next response with a reset, and the broker then discards
the requests that it has not read. The sidecar does the same, whether the producer has timed out, exited or been killed.
Delivering more would duplicate the records of a producer that repeats them, or put old records behind a successor's.

Two rules make up for the time that the sidecar has cost the producer:

- **Credit.** After the departure, the backlog gets as long as the sidecar had held it, and at most `CREDIT_MS_MAX`.
  The credit ends once nothing is unanswered, because later requests have lost no time. Any client gets credit, such
  as a consumer for its last commits. Requests that lay unread while the sidecar's process stood still count as held.
- **A held Produce is released** when its client leaves, so that the records stay ahead of a successor's. The broker
  may then refuse them, as it would without the sidecar.

Neither rule applies to records with `acks=0`. Their producer takes them for delivered, so they wait, and all arrive.

This module knows nothing of sockets and timers, nor why a request is held. `lifecycle` ends the connection.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Final, NamedTuple

from tidegate.codec.api_keys import ApiKey
from tidegate.sidecar.core.exchanges.exchange import Exchange

CREDIT_MS_MAX: Final = 3000.0
"""The default of `consistency.wait_timeout_ms`, which is the longest hold of a use."""
UNREAD_MS_MIN: Final = 100.0
"""Requests that lay unread for less than this earn no credit: a busy process is often that late, and so is a broker."""


class Flow(NamedTuple):
    """Where the requests of a connection are.

    Attributes:
        at_broker: how many requests were sent to the client's own broker, and have no response.
        has_input: requests have arrived, and have not been forwarded yet.
        withholds_input: the sidecar takes no further request for now, for a reason of its own.
        withholds_response: the sidecar has stopped reading within a response, for a reason of its own.
        awaits_response: any response has not been delivered yet, also one that comes from another broker.
    """

    at_broker: int
    has_input: bool
    withholds_input: bool
    withholds_response: bool
    awaits_response: bool

    @property
    def is_held(self) -> bool:
        """Whether the sidecar delays a request that the broker would otherwise take now.

        A broker handles the requests of a connection one at a time. While the broker works on an earlier request, a
        later request would wait without the sidecar too, so that time earns no credit.
        """
        if self.at_broker:
            return self.withholds_response and (self.at_broker > 1 or self.has_input)
        return self.withholds_input and self.has_input


@dataclass(slots=True)
class Backlog:
    """The credit of one connection, and whether the connection's requests are abandoned.

    Attributes:
        has_departed: the client has closed its side, or the connection is broken.
        is_abandoned: a direct connection would lose the backlog at the broker's next response. This is never undone.
        has_delivered_late: within the credit, the broker has got to a request that was waiting when the client left.
    """

    has_departed: bool = False
    is_abandoned: bool = False
    has_delivered_late: bool = False
    _at_broker: tuple[int, ...] | None = None
    _is_held: bool = False
    _earned_ms: float = 0.0
    _spent_ms: float = 0.0
    _reviewed_ms: float = 0.0

    @property
    def has_credit(self) -> bool:
        """Whether the connection has credit left, or is earning some."""
        return self._is_held or self.credit_left_ms > 0

    @property
    def credit_left_ms(self) -> float:
        """How long the backlog of a departed client still gets, as of the latest `review`."""
        return max(0.0, self._earned_ms - self._spent_ms)

    def review(self, now_ms: float, flow: Flow) -> None:
        """Records where the requests are now. Call this whenever a hold may have begun or ended."""
        self._advance(now_ms)
        self._is_held = flow.is_held
        if not (flow.awaits_response or flow.has_input):
            self._earned_ms = 0.0

    def depart(self, now_ms: float) -> None:
        """Starts to spend the credit, because the client has left."""
        self._advance(now_ms)
        self.has_departed = True

    def note_unread(self, first: Exchange, arrived_ms: float) -> None:
        """Gives credit for the time that requests lay unread in the client's socket.

        Args:
            first: the request that the broker handles first. If that was read before the last data arrived, the broker
                had work meanwhile, so no time was lost.
            arrived_ms: since when the client's last data lay in a socket whose reading the sidecar had not paused.
        """
        if (unread_ms := first.arrived_ms - arrived_ms) >= UNREAD_MS_MIN:
            self._earned_ms = min(CREDIT_MS_MAX, max(self._earned_ms, unread_ms))

    def _advance(self, now_ms: float) -> None:
        elapsed_ms = max(0.0, now_ms - self._reviewed_ms)
        self._reviewed_ms += elapsed_ms
        if self._is_held:
            self._earned_ms = min(CREDIT_MS_MAX, self._earned_ms + elapsed_ms)
        elif self.has_departed:
            self._spent_ms = min(self._earned_ms, self._spent_ms + elapsed_ms)

    def note_progress(self, unanswered: Sequence[Exchange]) -> None:
        """Sets `has_delivered_late`. Call this after the departure, and before each `review`.

        A broker works on the first unanswered request only. So it has got to a further request if another request is
        first now, or if it has answered several.

        Args:
            unanswered: the requests at the client's own broker.
        """
        before = self._at_broker
        self._at_broker = tuple(each.correlation_id for each in unanswered[:2])
        if before is not None and self.has_credit:
            self.has_delivered_late |= self._at_broker[:1] != before[:1] if unanswered else len(before) > 1

    def abandon_if_due(self, unanswered: Sequence[Exchange]) -> None:
        """Abandons the backlog of a departed client once the credit is used up. Call this after `review`.

        Args:
            unanswered: the requests at the client's own broker.
        """
        if self.has_departed and not self.has_credit and has_queued_records(unanswered):
            self.is_abandoned = True


def has_queued_records(unanswered: Sequence[Exchange]) -> bool:
    """Returns whether a broker has several requests to answer, with a Produce among them.

    A broker reads a request only after its response to the request before. If that response meets a closed connection,
    the broker discards the requests that it has not read.
    """
    return len(unanswered) > 1 and any(each.request.api_key == ApiKey.PRODUCE for each in unanswered)


def is_released_at_departure(api_key: int, *, expects_response: bool) -> bool:
    """Returns whether the hold of a use ends when its client leaves."""
    return api_key == ApiKey.PRODUCE and expects_response
