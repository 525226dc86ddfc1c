"""Decides which brokers are overloaded, by comparing how long they take to answer probes. A probe is an ApiVersions
request that the sidecar sends itself.

A probe is the same work for every broker, so the times can be compared. Clients' requests cannot be compared: a Fetch
may wait for records on purpose, and a read may just be large. So a slow read only starts a comparison, in which the
read's broker and a few other brokers are probed.

    a probe is slow    if it takes more than twice the quickest broker's time, plus `SLACK_MS`
    overload begins    with the second slow probe in a row, or if a slow probe stays unanswered for `OVERDUE_MS` more
    overload ends      with a quick probe, but no sooner than `HOLD_DOWN_MS` after repeated slow probes

While its clients read, an overloaded broker is probed every `COMPARISON_INTERVAL_MS`, so that its recovery is noticed.

The limit is relative, so no broker is overloaded in a cluster that is far away or equally busy everywhere. This module
knows nothing about metadata offsets or sessions.
"""

from dataclasses import dataclass
from heapq import nsmallest
from math import inf
from typing import Final

from tidegate.sidecar.core.cluster.ids import NodeId

SLACK_MS: Final = 10
"""The margin that is added to the limit for a slow probe. A smaller delay is not worth rerouting reads for."""
OVERDUE_MS: Final = 50
HOLD_DOWN_MS: Final = 3000
"""The minimum time for which a broker stays marked as overloaded after repeated slow probes.

The broker may be quick again only because reads avoid it, so the reads must not return at once.
"""
COMPARISON_INTERVAL_MS: Final = 1000
"""The minimum interval at which slow reads at one broker trigger probes to compare that broker with others."""
REFERENCES: Final = 2
"""How many other brokers are probed for comparison with a slow broker.

If the delay is in the sidecar or its network, their response times rise too.
"""


@dataclass(slots=True)
class _History:
    """The recent probe results of one broker, and the timers that depend on them.

    Attributes:
        slow_probes: how many of the latest probes in a row were slow.
        held_down_until_ms: a quick probe ends the overload only after this time.
        next_comparison_ms: the earliest time at which a slow read may start the next comparison.
        lowest_ms: the response time of the quickest probe on this connection.
        slow_ms: the response time of the latest slow probe, or the age at which a probe was found overdue.
    """

    slow_probes: int = 0
    held_down_until_ms: float = -inf
    next_comparison_ms: float = -inf
    lowest_ms: float = inf
    slow_ms: float = 0.0


class ResponseTimes:
    """Measures how long each connected broker takes to answer probes, and keeps the set of overloaded brokers.

    Attributes:
        limit_ms: a response that takes longer is slow. The limit is infinite until two brokers can be compared.
        quickest_ms: the latest response time of the quickest broker. It is infinite if no broker has responded.
        lowest_ms: the lowest response time that any of the open probe connections has ever had.
        overloaded: the brokers that reads should avoid.
    """

    def __init__(self) -> None:
        self.limit_ms = inf
        self.quickest_ms = inf
        self.lowest_ms = inf
        self.overloaded: set[NodeId] = set()
        self._histories: dict[NodeId, _History] = {}
        self._latest_ms: dict[NodeId, float] = {}
        self._sent_ms: dict[NodeId, float] = {}
        # The same as `_sent_ms`, without the probes that were found overdue. The oldest probe comes first.
        self._on_time: dict[NodeId, float] = {}

    def probe_sent(self, node_id: NodeId, now_ms: float) -> None:
        """Starts timing a probe. A broker has at most one probe in flight."""
        self._sent_ms[node_id] = now_ms
        self._on_time[node_id] = now_ms
        if node_id not in self._histories:
            self._histories[node_id] = _History()

    def probe_delayed(self, node_id: NodeId) -> None:
        """Stops timing a broker's probe in flight, because the probe is delayed for a reason other than the broker's
        load.

        The reason is a quota, a login, or a busy sidecar.
        """
        self._sent_ms.pop(node_id, None)
        self._on_time.pop(node_id, None)

    def probe_answered(self, node_id: NodeId, now_ms: float) -> None:
        """Records the response time of a broker's probe, and updates whether the broker is overloaded."""
        self._on_time.pop(node_id, None)
        if (sent_ms := self._sent_ms.pop(node_id, None)) is None:
            return
        self._record(node_id, now_ms - sent_ms)
        history = self._histories[node_id]
        history.lowest_ms = min(history.lowest_ms, now_ms - sent_ms)
        self.lowest_ms = min(self.lowest_ms, history.lowest_ms)
        if now_ms - sent_ms <= self.limit_ms:
            history.slow_probes = 0
            if now_ms >= history.held_down_until_ms:
                self.overloaded.discard(node_id)
            return
        history.slow_probes += 1
        history.slow_ms = now_ms - sent_ms
        if history.slow_probes > 1:
            self.overloaded.add(node_id)
            history.held_down_until_ms = now_ms + HOLD_DOWN_MS

    def second_probe_ms(self, node_id: NodeId, now_ms: float) -> float | None:
        """Returns how long to wait before probing a broker again after a single slow probe.

        The second probe decides whether the broker is overloaded. Returns None if no second probe is needed. That
        includes a broker that is not overloaded and has had no slow read lately.
        """
        history = self._histories.get(node_id)
        if history is None or history.slow_probes != 1:
            return None
        if node_id in self.overloaded:
            return COMPARISON_INTERVAL_MS
        return 0 if now_ms < history.next_comparison_ms else None

    def forget(self, node_id: NodeId) -> None:
        """Discards the response times of a broker that is down or no longer connected."""
        for by_broker in (self._histories, self._latest_ms, self._sent_ms, self._on_time):
            by_broker.pop(node_id, None)
        self.overloaded.discard(node_id)
        self.lowest_ms = min((history.lowest_ms for history in self._histories.values()), default=inf)
        self._update_limit()

    def mark_overdue(self, now_ms: float) -> list[NodeId]:
        """Marks each broker as overloaded whose probe has been unanswered for too long. Returns the ids of these
        brokers.
        """
        overdue = []
        while self.wakeup_ms() <= now_ms:
            node_id = next(iter(self._on_time))
            self._histories[node_id].slow_ms = now_ms - self._on_time.pop(node_id)
            self.overloaded.add(node_id)
            overdue.append(node_id)
        return overdue

    def wakeup_ms(self) -> float:
        """Returns the time at which the oldest probe in flight becomes overdue, so that `mark_overdue` must be
        called.
        """
        return next(iter(self._on_time.values()), inf) + self.limit_ms + OVERDUE_MS

    def response_ms(self, node_id: NodeId, now_ms: float) -> float | None:
        """Returns a broker's current response time. This is the duration of its last answered probe, or the age of its
        unanswered probe, whichever is longer.

        Returns None if the broker has not answered a probe yet.
        """
        if node_id not in self._latest_ms:
            return None
        return max(self._latest_ms[node_id], now_ms - self._sent_ms.get(node_id, now_ms))

    def slow_response_ms(self, node_id: NodeId, now_ms: float) -> float | None:
        """Returns the response time because of which a broker counts as overloaded, or None if it is not overloaded.

        The broker's later probes may have been quick (see `HOLD_DOWN_MS`).
        """
        if node_id not in self.overloaded:
            return None
        return max(self._histories[node_id].slow_ms, now_ms - self._sent_ms.get(node_id, now_ms))

    def all_exceed(self, limit_ms: float, now_ms: float) -> bool:
        """Returns whether every broker's `response_ms` is above ``limit_ms``. Returns False if no broker has responded
        yet.
        """
        if self.quickest_ms > limit_ms:
            return self.quickest_ms < inf
        for node_id, took_ms in self._latest_ms.items():
            if took_ms <= limit_ms and now_ms - self._sent_ms.get(node_id, now_ms) <= limit_ms:
                return False
        return True

    def needs_comparison(self, node_id: NodeId, read_sent_ms: float, now_ms: float) -> bool:
        """Returns whether a broker was so slow to answer a client's metadata read that it is possibly overloaded. If
        so, the caller should call `start_comparison`.
        """
        if now_ms - read_sent_ms <= self.limit_ms:
            return False
        history = self._histories.get(node_id)
        return history is not None and now_ms >= history.next_comparison_ms

    def start_comparison(self, node_id: NodeId, now_ms: float) -> list[NodeId]:
        """Starts to check whether a broker is overloaded, after it was slow to answer a client's metadata read. Returns
        the brokers that the caller must probe for this comparison.

        These are the read's broker, and the quickest of the other brokers.
        """
        self._histories[node_id].next_comparison_ms = now_ms + COMPARISON_INTERVAL_MS
        others = (other for other in self._latest_ms if other != node_id)
        references = nsmallest(REFERENCES, others, key=self._latest_ms.__getitem__)
        # A broker that already has a probe in flight needs no other probe.
        return [each for each in (node_id, *references) if each not in self._sent_ms]

    def _record(self, node_id: NodeId, took_ms: float) -> None:
        former_ms = self._latest_ms.get(node_id, -inf)
        self._latest_ms[node_id] = took_ms
        # Only the quickest broker's time sets the limit. A search after every probe is slow in a large cluster.
        if min(former_ms, took_ms) <= self.quickest_ms:
            self._update_limit()

    def _update_limit(self) -> None:
        self.quickest_ms = min(self._latest_ms.values(), default=inf)
        self.limit_ms = 2 * self.quickest_ms + SLACK_MS if len(self._latest_ms) > 1 else inf
