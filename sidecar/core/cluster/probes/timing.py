"""Keeps the sidecar's own delays out of the brokers' response times.

`ResponseTimes` takes a broker for overloaded if its probes exceed a limit. If the sidecar is busy or throttled when
that limit passes, the response may have been in the socket in time. The probe is then not timed until the driver has
polled. A probe that is still unanswered after that poll is really slow, and is timed from its start again.

The driver calls `review` before each event, and at `due_ms`. Nothing changes while the sidecar is on time.
"""

from collections.abc import Mapping
from math import inf
from typing import Final, NamedTuple

from tidegate.sidecar.core.cluster.ids import NodeId
from tidegate.sidecar.core.cluster.response_times import OVERDUE_MS
from tidegate.sidecar.core.cluster.state import Cluster

ON_TIME_MS: Final = 3
"""The timers of a sidecar that keeps up are no later than this; they have a resolution of 1 ms."""


class _Probe(NamedTuple):
    """A probe in flight, and when it passes its next limit: first that of a slow probe, then that of an overdue one."""

    sent_ms: float
    due_ms: float


class ProbeTiming:
    """Watches the position probes in flight until they are overdue.

    Attributes:
        due_ms: when the next probe passes a limit, unless it is answered before.
    """

    def __init__(self, cluster: Cluster) -> None:
        self.due_ms = inf
        self._cluster = cluster
        self._probes: dict[NodeId, _Probe] = {}

    def probe_sent(self, node_id: NodeId, sent_ms: float) -> None:
        """Starts to watch a probe."""
        self._watch(node_id, _Probe(sent_ms, sent_ms + self._cluster.response_times.limit_ms))

    def review(self, now_ms: float) -> dict[NodeId, float]:
        """Stops timing the probes whose limit has passed unnoticed.

        Returns:
            When each of these probes was sent. The caller polls, and then passes them to `time_again`.
        """
        doubted: dict[NodeId, float] = {}
        if now_ms < self.due_ms:
            return doubted
        self.due_ms = inf
        probes = self._probes
        self._probes = {}
        for node_id, probe in probes.items():
            if not self._cluster.position_probes.is_awaited_since(node_id, probe.sent_ms):
                continue
            if now_ms < probe.due_ms:
                self._watch(node_id, probe)
            elif now_ms <= probe.due_ms + ON_TIME_MS:
                self._watch_until_overdue(node_id, probe.sent_ms, now_ms)
            else:
                self._cluster.response_times.probe_delayed(node_id)
                doubted[node_id] = probe.sent_ms
        return doubted

    def time_again(self, doubted: Mapping[NodeId, float], reviewed_ms: float) -> bool:
        """Times the probes that the poll has not found answered; returns whether there are any, which need a tick."""
        probes = self._cluster.position_probes
        slow = {node_id: sent_ms for node_id, sent_ms in doubted.items() if probes.is_awaited_since(node_id, sent_ms)}
        for node_id, sent_ms in slow.items():
            self._cluster.response_times.probe_sent(node_id, sent_ms)
            self._watch_until_overdue(node_id, sent_ms, reviewed_ms)
        return bool(slow)

    def _watch_until_overdue(self, node_id: NodeId, sent_ms: float, unanswered_ms: float) -> None:
        overdue_ms = sent_ms + self._cluster.response_times.limit_ms + OVERDUE_MS
        if unanswered_ms < overdue_ms:
            self._watch(node_id, _Probe(sent_ms, overdue_ms))

    def _watch(self, node_id: NodeId, probe: _Probe) -> None:
        self._probes[node_id] = probe
        self.due_ms = min(self.due_ms, probe.due_ms)
