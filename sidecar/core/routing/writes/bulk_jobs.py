"""Detects bulk jobs, such as a script that creates many topics. A bulk job is a series of metadata writes from one
client. The series becomes a bulk job once the sidecar has delayed its responses for `BULK_MS` in total.

The delays must also make up more than half of the series' duration.

Writers are identified by their client id, because a client spreads its writes over several connections. This module
tracks only times. `use_table` tracks which resources were written and used.
"""

from dataclasses import dataclass, field, replace
from math import inf
from typing import Final

from tidegate.sidecar.core.exchanges.exchange import Exchange
from tidegate.sidecar.core.exchanges.turn import Turn

GAP_MS: Final = 5000
"""A longer pause between two writes ends a series of writes.

The limit is this long because a script needs seconds to start one of Kafka's command-line tools.
"""
BULK_MS: Final = 10_000
"""A series of writes becomes a bulk job once its responses have been delayed for this long in total, and for more than
half of the series' duration.
"""
CLIENTS_MAX: Final = 1000
FALLS_MIN: Final = 3
"""How many writes in a row must carry a shrinking timeout before the sidecar assumes that they share one deadline.

Each timeout must have shrunk by about the time since the previous write. kafka-go mixes fixed timeouts of 5000 and 2500
ms, so a single decrease may be chance.
"""
_JITTER_MS: Final = 100
"""Two writes whose deadlines differ by less than this are treated as having the same deadline (`_Countdown`).

A program queues its calls one after the other, so each call's deadline is slightly later.
"""


@dataclass(frozen=True, slots=True, kw_only=True)
class _Countdown:
    """Detects that a client has queued several writes with the same deadline.

    Java's admin client queues its calls and sends one at a time. The timeout in each request is the time that is left
    until the deadline.

    Attributes:
        timeout_ms, arrived_ms: the timeout in the latest write, and the time at which that write arrived.
        falls: how many timeouts in a row have shrunk by the time since the previous write.
        waited_ms: how long the responses have been held since a timeout last grew. A longer timeout means a new
            deadline.
    """

    timeout_ms: int = 0
    arrived_ms: float = 0.0
    falls: int = 0
    waited_ms: float = 0.0

    def after(self, exchange: Exchange) -> "_Countdown":
        """Returns a copy of this `_Countdown`, updated with the timeout of the write request in ``exchange``.

        Writes of ACLs and configs carry no timeout, and are ignored.
        """
        timeout_ms = exchange.request.timeout_ms
        if timeout_ms <= 0:
            return self
        fallen_ms = self.timeout_ms - timeout_ms
        elapsed_ms = exchange.arrived_ms - self.arrived_ms
        counts_down = fallen_ms > 0 and abs(fallen_ms - elapsed_ms) < max(elapsed_ms / 2, _JITTER_MS)
        return _Countdown(
            timeout_ms=timeout_ms,
            arrived_ms=exchange.arrived_ms,
            falls=self.falls + 1 if counts_down else 0,
            waited_ms=0.0 if self.timeout_ms and fallen_ms < -_JITTER_MS else self.waited_ms,
        )

    @property
    def runs_out(self) -> bool:
        """Whether the client's queued writes are likely to miss their shared deadline.

        The sidecar assumes so if the delays that it has caused so far are at least as long as the time until the
        deadline.
        """
        return self.falls >= FALLS_MIN and self.timeout_ms <= self.waited_ms


@dataclass(eq=False, slots=True, kw_only=True)
class WriteSeries:
    """The timing of consecutive metadata writes from one client id, with no pause longer than `GAP_MS`.

    Attributes:
        since_ms, waited_ms: the bulk timer. These are the time at which the timer started, and how long responses have
            been held since then.
        released_ms: the time at which the response to the latest write was sent.
        read_ms: the latest time at which a read of this client had to wait for a write.
        is_reported: the series has been logged and counted as a bulk job.
        waiting_connections, responded_ms: the ids of the client's connections that wait for a response, and the time of
            the latest response. Only `JavaQueues` uses them.
    """

    since_ms: float
    released_ms: float
    waited_ms: float = 0.0
    read_ms: float = -inf
    countdown: _Countdown = _Countdown()
    is_bulk: bool = False
    is_reported: bool = False
    waiting_connections: set[int] = field(default_factory=set)
    responded_ms: float = -inf

    def is_active_at(self, at_ms: float) -> bool:
        """Returns whether a write that arrives at ``at_ms`` would still belong to this series."""
        return at_ms <= self.released_ms + GAP_MS

    def reset_timer(self, now_ms: float) -> None:
        """Sets the total waiting time back to zero, so that the series no longer counts as a bulk job."""
        self.is_reported &= not self.is_bulk
        self.since_ms = now_ms
        self.waited_ms = 0.0
        self.is_bulk = False


class BulkJobDetector:
    """Decides which clients are running a bulk job. It keeps one `WriteSeries` for each client id.

    Only the `CLIENTS_MAX` client ids that have written most recently are remembered.
    """

    def __init__(self, turn: Turn) -> None:
        self._series: dict[str, WriteSeries] = {}
        self._turn = turn

    def record_wait(self, exchange: Exchange, since_ms: float) -> WriteSeries:
        """Records in the client's `WriteSeries` how long a write's response was delayed, and returns the series.

        Call this when the response is sent. If several responses were held at the same time, that time counts only
        once.
        """
        now_ms = self._turn.now_ms
        series = self._series_of(exchange)
        if series is None:
            series = WriteSeries(since_ms=exchange.arrived_ms, released_ms=since_ms)
        elif not series.is_bulk and since_ms - series.since_ms > 2 * series.waited_ms + BULK_MS:
            # Reset the timer of a mostly idle series, or hours of occasional writes would hide a later bulk job.
            series.reset_timer(exchange.arrived_ms)
            series.countdown = _Countdown()
        waited_ms = now_ms - max(since_ms, series.released_ms)
        countdown = series.countdown.after(exchange)
        series.waited_ms += waited_ms
        series.released_ms = now_ms
        series.countdown = replace(countdown, waited_ms=countdown.waited_ms + waited_ms)
        series.is_bulk |= series.waited_ms >= BULK_MS and 2 * series.waited_ms > now_ms - series.since_ms
        self._series.pop(exchange.request.client_id, None)
        self._series[exchange.request.client_id] = series
        if len(self._series) > CLIENTS_MAX:
            del self._series[next(iter(self._series))]
        return series

    def record_held_read(self, exchange: Exchange) -> None:
        """Records that a client's metadata read waits until a broker has an earlier write.

        This shows `waits_for_checks` that the client reads between its writes.
        """
        if (series := self._series_of(exchange)) is not None:
            series.read_ms = self._turn.now_ms

    def waits_for_checks(self, job: WriteSeries | None) -> bool:
        """Returns whether a client is likely to wait while the sidecar asks the brokers whether they have its write.

        ``job`` is the client's bulk job if the write will not be held, and otherwise None. Such a job waits only if it
        reads between its writes, because a read waits until a new ACL is applied.
        """
        return job is None or self._turn.now_ms <= job.read_ms + GAP_MS

    def job_of(self, exchange: Exchange) -> WriteSeries | None:
        """Returns the `WriteSeries` that a write belongs to, if the sidecar treats that series as a bulk job. Otherwise
        returns None.

        A series is also treated as a bulk job if the client has queued writes that are likely to miss their deadline.
        """
        series = self._series_of(exchange)
        return series if series is not None and (series.is_bulk or series.countdown.after(exchange).runs_out) else None

    def runs_out_of_time(self, exchange: Exchange) -> bool:
        """Returns whether delaying the response to this write could make the client's later, queued writes time out."""
        series = self._series_of(exchange)
        return series is not None and exchange.request.timeout_ms > 0 and series.countdown.after(exchange).runs_out

    def latest_series(self, client_id: str) -> WriteSeries | None:
        """Returns the latest `WriteSeries` of a client id, which may have ended. Returns None if none is remembered."""
        return self._series.get(client_id)

    def _series_of(self, exchange: Exchange) -> WriteSeries | None:
        series = self.latest_series(exchange.request.client_id)
        return series if series is not None and series.is_active_at(exchange.arrived_ms) else None
