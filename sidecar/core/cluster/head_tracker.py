"""What the brokers respond to DescribeQuorum: whether they do, and whether the head in a response counts.

`Cluster` keeps the head itself, beside the positions of the brokers. `probing` has the schedule of the requests, `head`
and `leadership` the rules for a response.
"""

from collections.abc import Collection

from tidegate.sidecar.core.cluster.actions import ClusterTurn, ProbeHead
from tidegate.sidecar.core.cluster.events import HeadFailed, HeadReceived
from tidegate.sidecar.core.cluster.head import Verdict
from tidegate.sidecar.core.cluster.ids import NodeId
from tidegate.sidecar.core.cluster.leadership import Leadership
from tidegate.sidecar.core.cluster.probing import FAULT_RETRY_MS, REFUSED_RETRY_MS, HeadProbes, Pace
from tidegate.sidecar.core.cluster.view import Head


class HeadTracker:
    """Sends DescribeQuorum requests and evaluates the responses.

    Attributes:
        refusals: the brokers that refuse DescribeQuorum, with the error that each returns.
        faulty: those of them that refuse in another way than Kafka does.
        unavailable: DescribeQuorum has had no response for a probe timeout, as when the controllers are down.
        problem: why the head is not confirmed; None if it is, or was not requested yet.
    """

    def __init__(self, turn: ClusterTurn, pace: Pace) -> None:
        self.refusals: dict[NodeId, str] = {}
        self.faulty: set[NodeId] = set()
        self.unavailable = False
        self.problem: str | None = None
        self._turn = turn
        self._timeout_ms = pace.timeout_ms
        self._probes = HeadProbes(pace)
        self._leadership = Leadership()
        self._unanswered_ms: float | None = None
        self._refused_by_all = False

    def received(self, event: HeadReceived, known: Head | None) -> Verdict | None:
        """Returns whether the head in a response replaces the known one; None if its request was lost before."""
        now_ms = self._turn.now_ms
        sent_ms = self._probes.answered(event.via, event.sent)
        if sent_ms is None:
            return None
        sent_ms += event.connect_ms
        self._probes.served(now_ms - sent_ms)
        self._allow(event.via)
        self._refused_by_all = False
        verdict = self._leadership.evaluate(
            known, event.response, sent=event.sent, sent_ms=sent_ms, now=self._turn.seq, now_ms=now_ms
        )
        if verdict is Verdict.CONFIRMED or verdict is Verdict.REGRESSED:
            self.problem = self._unanswered_ms = None
            self.unavailable = False
        else:
            self.problem = verdict.value
            self._probes.back_off(now_ms)
        return verdict

    def failed(self, event: HeadFailed) -> bool:
        """Takes an error; returns whether this broker refused the request."""
        now_ms = self._turn.now_ms
        if self._probes.answered(event.via, event.sent) is None:
            return False
        self._probes.back_off(now_ms)
        if event.refused:
            self._probes.refuse(event.via, now_ms + (FAULT_RETRY_MS if event.is_fault else REFUSED_RETRY_MS))
            self.refusals[event.via] = event.reason
            self.faulty = self.faulty | {event.via} if event.is_fault else self.faulty - {event.via}
        else:
            self._probes.served()
            self.problem = f"DescribeQuorum through broker {event.via} failed: {event.reason or 'no response'}"
        return event.refused

    def are_refused(self, brokers: Collection[NodeId]) -> bool:
        """Returns whether all these brokers have refused DescribeQuorum."""
        return self._probes.are_refused(brokers)

    def refused_by_all(self) -> bool:
        """No live broker is left to ask; returns whether that is new."""
        self._unanswered_ms, self.unavailable = None, False
        new, self._refused_by_all = not self._refused_by_all, True
        return new

    def became_unavailable(self) -> bool:
        """Returns whether `unavailable` begins now."""
        if self.unavailable or self._unanswered_ms is None:
            return False
        self.unavailable = self._turn.now_ms >= self._unanswered_ms + self._timeout_ms
        if self.unavailable and self.problem is None:
            self.problem = f"no broker has responded to DescribeQuorum within {self._timeout_ms} ms"
        return self.unavailable

    def lost(self, node_id: NodeId) -> None:
        """The connection to this broker closed."""
        self._probes.lost(node_id)
        if node_id in self.faulty:
            # Perhaps it was shutting down.
            self._allow(node_id)

    def forget(self, node_id: NodeId) -> None:
        """The broker left the cluster, or changed its address."""
        self.lost(node_id)
        self.refusals.pop(node_id, None)

    def prefer(self, node_id: NodeId) -> None:
        """Sends the next request to this broker, which forwarded a write."""
        self._probes.prefer(node_id)

    def want(self, wanted: bool) -> None:
        """Requests the head as often as allowed, until the next call with False."""
        self._probes.want(wanted)

    def probe(self, live: Collection[NodeId]) -> None:
        """Sends the requests that are due."""
        turn = self._turn
        while (via := self._probes.due(turn.now_ms, turn.seq, live)) is not None:
            if self._unanswered_ms is None:
                self._unanswered_ms = turn.now_ms
            turn.add(ProbeHead(via, turn.seq))

    def wakeup_ms(self, live: Collection[NodeId]) -> float:
        """Returns when `probe` next has something to send, or `unavailable` may begin."""
        wakeup = self._probes.wakeup_ms(live)
        if self._unanswered_ms is not None and not self.unavailable:
            wakeup = min(wakeup, self._unanswered_ms + self._timeout_ms)
        return wakeup

    def _allow(self, node_id: NodeId) -> None:
        self._probes.allow(node_id)
        self.refusals.pop(node_id, None)
        self.faulty.discard(node_id)
