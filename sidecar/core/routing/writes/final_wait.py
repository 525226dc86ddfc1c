"""A sidecar that ends with its program waits for the writes that it has acknowledged without a proof.

What runs next has no sidecar that knows of them. So this wait does not end after ``wait_timeout_ms``, as the others do,
and includes the brokers that were given up: a broker is waited for as long as its position advances.
"""

from typing import Final

from tidegate.sidecar.core.cluster.actions import LogMessage
from tidegate.sidecar.core.cluster.ids import NEVER, NodeId
from tidegate.sidecar.core.cluster.view import Broker, Head, View
from tidegate.sidecar.core.routing.purgatory import NEVER_MS, DelayedOperation, Purgatory, awaited_at
from tidegate.sidecar.core.routing.writes.pending_writes import PendingWrites
from tidegate.sidecar.core.sessions.bounds import Bound, WaitReason

WAIT_MS_MAX: Final = 30_000
STANDSTILL_MS: Final = 10_000
"""A broker shows no new position while it makes the logs of one batch of topics, which can take seconds."""
SILENT_MS: Final = 2000


class FinalWait(DelayedOperation):
    """It is in the purgatory from `begin` until the brokers act upon all such writes."""

    def __init__(self, purgatory: Purgatory, pending: PendingWrites) -> None:
        super().__init__(0.0, 0.0)
        self._purgatory = purgatory
        self._pending = pending
        self._bound: Bound | None = None
        self._moved_ms: dict[NodeId, float] = {}
        self._tells_ms = NEVER_MS
        self._begun = NEVER

    def add(self, *, effective: bool) -> None:
        """The response to a write leaves, although a broker may lack it."""
        self._bound = self._bound or Bound()
        self._bound.after_head(self._purgatory.turn.seq, WaitReason.OWN_WRITE, effective=effective)

    def head_confirmed(self, head: Head) -> None:
        """Resolves the promise with the first head that includes the writes."""
        if self._bound is not None:
            self._bound.resolve_confirmed_head(head)

    def broker_changed(self, before: Broker, broker: Broker) -> None:
        """Notes when a position has advanced."""
        if broker.visible > before.visible:
            self._moved_ms[broker.node_id] = self._purgatory.turn.now_ms

    def broker_gone(self, node_id: NodeId) -> None:
        """Forgets a broker."""
        self._moved_ms.pop(node_id, None)

    def forget_writes(self) -> None:
        """The log is another one."""
        self._bound = None

    def begin(self) -> None:
        """The program has ended."""
        if not self.is_waiting:
            self.since_ms, self._begun = self._purgatory.turn.now_ms, self._purgatory.turn.seq
            self.deadline_ms, self._tells_ms = self.since_ms + WAIT_MS_MAX, self.since_ms + SILENT_MS
            self._pending.is_silent = True
            self._purgatory.add(self)

    def try_complete(self, woken_by: View) -> None:
        """Ends once no broker that advances lacks a write."""
        purgatory, now_ms, behind = self._purgatory, self._purgatory.turn.now_ms, self._behind()
        until_ms = {broker.node_id: self._stands_still_ms(broker) for broker in behind}
        advancing = [broker for broker in behind if now_ms < until_ms[broker.node_id]]
        if self._bound is None or not advancing:
            self.on_expiration()
            return
        if now_ms >= self._tells_ms:
            self._tells_ms = NEVER_MS
            self._warn(f"waiting up to {WAIT_MS_MAX // 1000} s until the last changes are in effect on", advancing)
        # Any new position counts as progress, also one below the writes.
        awaited = awaited_at(self._bound, advancing)._replace(next_probe=frozenset(until_ms))
        purgatory.watch(self, awaited, min(self._tells_ms, *(until_ms[broker.node_id] for broker in advancing)))

    def on_expiration(self) -> None:
        """Ends it, and names the brokers that may lack a write."""
        self._purgatory.remove(self)
        self._pending.is_silent = False
        if behind := self._behind():
            self._warn("ending although the last changes are not known to be in effect on", behind)

    def _stands_still_ms(self, broker: Broker) -> float:
        # An idle sidecar probes so seldom that an old position says nothing.
        moved_ms = self._moved_ms.get(broker.node_id) if broker.probe_sent > self._begun else None
        return (self.since_ms if moved_ms is None else moved_ms) + STANDSTILL_MS

    def _behind(self) -> list[Broker]:
        bound, pending = self._bound, self._pending
        if bound is None or not pending.is_possible:
            return []
        return [broker for broker in pending.cluster.with_position if broker.up and not bound.is_met_by(broker)]

    def _warn(self, text: str, brokers: list[Broker]) -> None:
        node_ids = ", ".join(str(broker.node_id) for broker in brokers)
        # The sidecar of a command logs nothing below a warning.
        self._purgatory.turn.add(LogMessage("warning", f"{text} broker{'s' * (len(brokers) > 1)} {node_ids}"))
