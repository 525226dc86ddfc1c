"""Metadata writes that one client sends in a row: their waits add up, which no single one of them shows.

Clients are told apart by their client id, because they spread their writes over connections.
"""

from dataclasses import dataclass
from typing import Final

from tidegate.sidecar.core.exchanges.exchange import Exchange
from tidegate.sidecar.core.exchanges.turn import Turn

GAP_MS: Final = 5000
"""A longer time between two writes ends a series; a script needs seconds to start one of Kafka's tools."""
BULK_MS: Final = 10_000
"""A series is a bulk job once its writes have waited this long in all, and for most of its time."""
CLIENTS_MAX: Final = 1000
FALLS_MIN: Final = 3
"""How many timeouts in a row must have fallen by the time that passed. kafka-go mixes fixed timeouts of 5000 and
2500 ms, so a single fall may be chance."""
_JITTER_MS: Final = 100
"""By how much a fall may always differ from the time that passed: calls are queued, and arrive, a little apart."""


@dataclass(frozen=True, slots=True, kw_only=True)
class _Countdown:
    """The latest timeout of a series, when it arrived, and how many in a row have fallen by the time that passed."""

    timeout_ms: int = 0
    arrived_ms: float = 0.0
    falls: int = 0

    def after(self, exchange: Exchange) -> "_Countdown":
        """Returns it with one more write. One without a timeout, such as for an ACL or a config, changes nothing."""
        timeout_ms = exchange.request.timeout_ms
        if timeout_ms <= 0:
            return self
        fallen_ms, passed_ms = self.timeout_ms - timeout_ms, exchange.arrived_ms - self.arrived_ms
        counts_down = fallen_ms > 0 and abs(fallen_ms - passed_ms) < max(passed_ms / 2, _JITTER_MS)
        falls = self.falls + 1 if counts_down else 0
        return _Countdown(timeout_ms=timeout_ms, arrived_ms=exchange.arrived_ms, falls=falls)


@dataclass(frozen=True, slots=True, kw_only=True)
class _Series:
    """When it began, how long its writes have waited in all, when the latest left, and what their timeouts show."""

    since_ms: float
    waited_ms: float
    released_ms: float
    countdown: _Countdown
    is_bulk: bool = False


class WriteSeries:
    """The series of the clients that wrote last."""

    def __init__(self, turn: Turn) -> None:
        self._series: dict[str, _Series] = {}
        self._turn = turn

    def released(self, exchange: Exchange, since_ms: float) -> None:
        """Adds a write whose response leaves now; time in which several writes waited counts once."""
        request, now_ms, before = exchange.request, self._turn.now_ms, self._continued_by(exchange)
        # Else a service that has written now and then for hours could never be found to run a bulk job.
        if before is None or (not before.is_bulk and since_ms - before.since_ms > 2 * before.waited_ms + BULK_MS):
            before = _Series(since_ms=exchange.arrived_ms, waited_ms=0.0, released_ms=since_ms, countdown=_Countdown())
        waited_ms = before.waited_ms + now_ms - max(since_ms, before.released_ms)
        self._series.pop(request.client_id, None)
        self._series[request.client_id] = _Series(
            since_ms=before.since_ms,
            waited_ms=waited_ms,
            released_ms=now_ms,
            countdown=before.countdown.after(exchange),
            is_bulk=before.is_bulk or (waited_ms >= BULK_MS and 2 * waited_ms > now_ms - before.since_ms),
        )
        if len(self._series) > CLIENTS_MAX:
            del self._series[next(iter(self._series))]

    def is_bulk(self, exchange: Exchange) -> bool:
        """Returns whether a write continues a bulk job."""
        series = self._continued_by(exchange)
        return series is not None and series.is_bulk

    def runs_out_of_time(self, exchange: Exchange) -> bool:
        """Returns whether writes share one deadline, and have waited for longer than is left until it.

        Java's admin client queues its calls and sends one at a time, each with the time that is left. Any number may
        be queued behind this one, and they would expire there.
        """
        before, timeout_ms = self._continued_by(exchange), exchange.request.timeout_ms
        if before is None or not 0 < timeout_ms <= before.waited_ms:
            return False
        return before.countdown.after(exchange).falls >= FALLS_MIN

    def _continued_by(self, exchange: Exchange) -> _Series | None:
        series = self._series.get(exchange.request.client_id)
        return series if series is not None and exchange.arrived_ms <= series.released_ms + GAP_MS else None
