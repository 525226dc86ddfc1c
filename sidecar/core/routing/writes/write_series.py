"""Metadata writes that one client sends in a row: their waits add up, which no single one of them shows.

A series whose writes have waited long enough is a bulk job. A program that uses what it writes is none, so the first
use of anything that a series has written starts its time again. A topic that was in use before says nothing, because
a bulk job may change the configs of all such topics; unless the series keeps returning to it, as a test does.

Clients are told apart by their client id, because they spread their writes over connections.
"""

from dataclasses import dataclass, replace
from typing import Final, NamedTuple

from tidegate.codec.api_keys import ApiKey
from tidegate.sidecar.core.cluster.ids import Seq
from tidegate.sidecar.core.exchanges.exchange import Exchange
from tidegate.sidecar.core.exchanges.names import Name, Names, Use
from tidegate.sidecar.core.exchanges.turn import Turn
from tidegate.sidecar.core.messages.named import CHANGES_PARTITIONS

GAP_MS: Final = 5000
"""A longer time between two writes ends a series; a script needs seconds to start one of Kafka's tools."""
BULK_MS: Final = 10_000
"""A series is a bulk job once its writes have waited this long in all, and for most of its time."""
UNDER_WAY_MS: Final = 1000
"""Uses are looked for once its writes have waited this long, so that a few writes cost produce and fetch nothing."""
ROUNDS_MIN: Final = 4
"""How often a name must have been written and then used. A bulk job may give a topic a config and two ACLs."""
CLIENTS_MAX: Final = 1000
NAMES_MAX: Final = 10_000
PREFIXES_MAX: Final = 16
"""So many of the names and prefixes that were written last are remembered."""
FALLS_MIN: Final = 3
"""How many timeouts in a row must have fallen by the time that passed. kafka-go mixes fixed timeouts of 5000 and
2500 ms, so a single fall may be chance."""
_NAME_CHARS_MAX: Final = 255
_JITTER_MS: Final = 100
"""By how much a fall may always differ from the time that passed: calls are queued, and arrive, a little apart."""


@dataclass(frozen=True, slots=True, kw_only=True)
class _Countdown:
    """The latest timeout of a series, and when it arrived.

    Attributes:
        falls: how many in a row have fallen by the time that passed.
        waited_ms: how long writes have waited since a timeout last rose, which is a new deadline.
    """

    timeout_ms: int = 0
    arrived_ms: float = 0.0
    falls: int = 0
    waited_ms: float = 0.0

    def after(self, exchange: Exchange) -> "_Countdown":
        """Returns it with one more write. One without a timeout, such as for an ACL or a config, changes nothing."""
        timeout_ms = exchange.request.timeout_ms
        if timeout_ms <= 0:
            return self
        fallen_ms, passed_ms = self.timeout_ms - timeout_ms, exchange.arrived_ms - self.arrived_ms
        counts_down = fallen_ms > 0 and abs(fallen_ms - passed_ms) < max(passed_ms / 2, _JITTER_MS)
        return _Countdown(
            timeout_ms=timeout_ms,
            arrived_ms=exchange.arrived_ms,
            falls=self.falls + 1 if counts_down else 0,
            waited_ms=0.0 if self.timeout_ms and fallen_ms < -_JITTER_MS else self.waited_ms,
        )

    @property
    def runs_out(self) -> bool:
        """Whether the writes share one deadline, and have waited for longer than is left until it."""
        return self.falls >= FALLS_MIN and self.timeout_ms <= self.waited_ms


@dataclass(eq=False, slots=True, kw_only=True)
class _Series:
    """When it began or was last used, how long its writes have waited since, and when the latest left."""

    since_ms: float
    released_ms: float
    waited_ms: float = 0.0
    countdown: _Countdown = _Countdown()
    is_bulk: bool = False


class _Written(NamedTuple):
    """The latest write of one name.

    Attributes:
        rounds: how often the series has written it, with a use before each further time.
        is_used, is_named: it has had its first use since; it has had any.
    """

    series: _Series
    seq: Seq
    changes_partitions: bool
    creates: bool
    rounds: int = 1
    is_used: bool = False
    is_named: bool = False


class WriteSeries:
    """The series of the clients that wrote last."""

    def __init__(self, turn: Turn) -> None:
        self._series: dict[str, _Series] = {}
        self._names: dict[Name, _Written] = {}
        self._prefixes: dict[Name, _Written] = {}
        self._under_way_until_ms = float("-inf")
        self._turn = turn

    def released(self, exchange: Exchange, since_ms: float) -> None:
        """Adds a write whose response leaves now; time in which several writes waited counts once."""
        client_id, now_ms, series = exchange.request.client_id, self._turn.now_ms, self._continued_by(exchange)
        if series is None:
            series = _Series(since_ms=exchange.arrived_ms, released_ms=since_ms)
        elif not series.is_bulk and since_ms - series.since_ms > 2 * series.waited_ms + BULK_MS:
            # Else a service that has written now and then for hours could never be found to run a bulk job.
            series.since_ms, series.waited_ms, series.countdown = exchange.arrived_ms, 0.0, _Countdown()
        waited_ms, countdown = now_ms - max(since_ms, series.released_ms), series.countdown.after(exchange)
        series.waited_ms += waited_ms
        series.released_ms = now_ms
        series.countdown = replace(countdown, waited_ms=countdown.waited_ms + waited_ms)
        series.is_bulk |= series.waited_ms >= BULK_MS and 2 * series.waited_ms > now_ms - series.since_ms
        self._series.pop(client_id, None)
        self._series[client_id] = series
        if len(self._series) > CLIENTS_MAX:
            del self._series[next(iter(self._series))]

    def wrote(self, exchange: Exchange, names: Names, *, may_become_bulk: bool) -> None:
        """Notes what a write has changed that was just `released`."""
        series = self._series[exchange.request.client_id]
        api_key = exchange.request.api_key
        written = _Written(series, self._turn.seq, api_key in CHANGES_PARTITIONS, api_key == ApiKey.CREATE_TOPICS)
        _remember(self._names, names.exact, written, NAMES_MAX)
        # What concerns everybody is used by anybody, which says nothing about the program that wrote it.
        _remember(self._prefixes, frozenset(each for each in names.prefixes if each[1]), written, PREFIXES_MAX)
        if may_become_bulk and series.waited_ms >= UNDER_WAY_MS:
            self._under_way_until_ms = self._turn.now_ms + GAP_MS

    def is_unused(self, topic: Name) -> bool:
        """Returns whether a series that goes on has made or extended a topic, which nobody has used since."""
        written = self._names.get(topic)
        if written is None or written.is_used or not written.changes_partitions:
            return False
        return self._turn.now_ms <= written.series.released_ms + GAP_MS

    def is_created_and_unused(self, topic: Name) -> bool:
        """Returns whether a topic `is_unused`, and was not merely extended."""
        return self.is_unused(topic) and self._names[topic].creates

    @property
    def is_under_way(self) -> bool:
        """Whether a series may become a bulk job, or is one."""
        return self._turn.now_ms < self._under_way_until_ms

    def used(self, use: Use) -> None:
        """Starts the time of each series again of whose writes this is the first use."""
        named = [(self._names, name, name) for name in use.since if name in self._names]
        for prefix in self._prefixes:
            named += [(self._prefixes, prefix, name) for name in Names(prefixes=frozenset({prefix})).among(use.since)]
        for table, key, name in named:
            if (written := table[key]).is_used:
                continue
            is_first = use.is_first(name, written.seq, changes_partitions=written.changes_partitions)
            # Another client's use of it may still be a first one.
            table[key] = written._replace(is_used=is_first, is_named=True)
            if is_first or written.rounds >= ROUNDS_MIN:
                written.series.since_ms, written.series.waited_ms = self._turn.now_ms, 0.0
                written.series.is_bulk = False

    def is_bulk(self, exchange: Exchange) -> bool:
        """Returns whether a write continues a bulk job. So does a queue that runs out of time, whoever uses it."""
        series = self._continued_by(exchange)
        return series is not None and (series.is_bulk or series.countdown.after(exchange).runs_out)

    def runs_out_of_time(self, exchange: Exchange) -> bool:
        """Returns whether a write has a timeout that it shares with others, and may not wait any more.

        Java's admin client queues its calls and sends one at a time, each with the time that is left. Any number may
        be queued behind this one, and they would expire there.
        """
        series = self._continued_by(exchange)
        return series is not None and exchange.request.timeout_ms > 0 and series.countdown.after(exchange).runs_out

    def _continued_by(self, exchange: Exchange) -> _Series | None:
        series = self._series.get(exchange.request.client_id)
        return series if series is not None and exchange.arrived_ms <= series.released_ms + GAP_MS else None


def _remember(table: dict[Name, _Written], names: frozenset[Name], written: _Written, limit: int) -> None:
    for name in sorted(names) if len(names) <= limit else ():
        before = table.pop(name, None)
        if len(name[1]) <= _NAME_CHARS_MAX:
            table[name] = _after(before, written) if before is not None and before.series is written.series else written
        if len(table) > limit:
            del table[next(iter(table))]


def _after(before: _Written, written: _Written) -> _Written:
    # An ACL for a new topic does not make the use of that topic a repeated one.
    changes_partitions = written.changes_partitions or (before.changes_partitions and not before.is_used)
    creates = written.creates or (before.creates and not before.is_used)
    return written._replace(
        changes_partitions=changes_partitions, creates=creates, rounds=before.rounds + before.is_named
    )
