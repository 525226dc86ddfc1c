"""Delays the sidecar's exit until every metadata write of its clients has reached every broker. This applies if the
sidecar was started for a single program, and that program has ended.

Only the writes whose responses were sent to a client count. So does a topic that a client has possibly auto-created,
but not a topic that a client has merely seen. `Write` decides when a broker has a write, as it does for the barrier.

The sidecar of the next program will not know of these writes. So this wait also covers expired writes and the brokers
in `GivenUpBrokers`. It lasts at most `WAIT_MS_MAX`, and never includes a fenced broker. It has two forms:

- Normally, the sidecar waits for a broker only while that broker keeps advancing its metadata offset.
- A *strict* wait decides the exit code of `run -- COMMAND`. It also waits for a broker that is stuck or down, and it
  repeats the checks for the `UnfoundWrites`. It skips a broker that the sidecar has never reached, as behind a tunnel.
"""

from collections.abc import Sequence
from typing import Final

from tidegate.sidecar.core.cluster.actions import LogMessage
from tidegate.sidecar.core.cluster.ids import NEVER, UNLISTED, NodeId, broker_names, is_bootstrap
from tidegate.sidecar.core.cluster.view import Broker, View
from tidegate.sidecar.core.routing.purgatory import NEVER_MS, Awaited, DelayedOperation, Probes, Purgatory
from tidegate.sidecar.core.routing.writes.pending_writes import PendingWrites, lacking
from tidegate.sidecar.core.routing.writes.write import Write

WAIT_MS_MAX: Final = 30_000
STANDSTILL_MS: Final = 10_000
"""The sidecar stops waiting for a broker whose metadata offset has not advanced for this long. In a strict wait, this
applies only to a broker that has reached the end of the log.

A healthy broker can stay at one offset for seconds, while it creates the logs for one batch of topics.
"""
STANDSTILL_WITHOUT_HEAD_MS: Final = 3000
"""Replaces `STANDSTILL_MS` if the cluster refuses DescribeQuorum. `StillLog` then cannot notice that the log has
stopped growing, so on such a log every wait would last for the whole time.
"""
WARN_AFTER_MS: Final = 2000
_ENDING: Final = "ending although the last metadata changes are not known to be applied on"


class FinalWait(DelayedOperation):
    """Waits until each acknowledged metadata write has reached every broker. The wait starts when the program has
    ended.

    Attributes:
        failed_at: the brokers for which a strict wait has timed out. The caller has to report them.
    """

    def __init__(self, purgatory: Purgatory, pending: PendingWrites) -> None:
        super().__init__(0.0, 0.0)
        self.failed_at: list[NodeId] = []
        self._purgatory = purgatory
        self._cluster = purgatory.cluster
        self._pending = pending
        self._unfound = pending.lifecycle.unfound
        self._is_strict = False
        self._moved_ms: dict[NodeId, float] = {}
        # The state of each broker when it last responded. A broker that is down has no offsets in the `View`.
        self._last_up: dict[NodeId, Broker] = {}
        self._warn_at_ms = NEVER_MS
        self._begun = NEVER

    def broker_changed(self, before: Broker, broker: Broker) -> None:
        """Records the state of a broker that responds, and the current time if its metadata offset has advanced."""
        if broker.up:
            self._last_up[broker.node_id] = broker
        if broker.visible > before.visible:
            self._moved_ms[broker.node_id] = self._purgatory.turn.now_ms

    def broker_gone(self, node_id: NodeId) -> None:
        """Forgets a broker that has left the cluster."""
        self._moved_ms.pop(node_id, None)
        self._last_up.pop(node_id, None)

    def begin(self, *, is_strict: bool) -> None:
        """Starts waiting for the brokers. Call this when the program has ended."""
        if not self.is_waiting:
            self._is_strict = is_strict
            self.since_ms = self._purgatory.turn.now_ms
            self._begun = self._purgatory.turn.seq
            self.deadline_ms = self.since_ms + WAIT_MS_MAX
            self._warn_at_ms = self.since_ms + WARN_AFTER_MS
            self._pending.is_silent = True
            self._purgatory.add(self)

    def try_complete(self, woken_by: View) -> None:
        """Sends the checks that are due, and ends the wait if no broker is left to wait for."""
        purgatory = self._purgatory
        now_ms = purgatory.turn.now_ms
        retry_ms = self._unfound.send_checks(self, self._awaited_brokers()) if self._is_strict else NEVER_MS
        if retry_ms is None:
            purgatory.pause(self)
            return
        writes = self._writes()
        until_ms = {node_id: ms for node_id, ms in self._wait_until_ms(writes).items() if now_ms < ms}
        if until_ms and now_ms >= self._warn_at_ms:
            self._warn_at_ms = NEVER_MS
            text = f"waiting up to {WAIT_MS_MAX // 1000} s until the last metadata changes are applied on"
            self._warn(f"{text} {broker_names(list(until_ms))}")
        list_ms = min((write.request_list() for write in writes), default=NEVER_MS)
        if until_ms:
            retry_ms = min(retry_ms, self._warn_at_ms, *until_ms.values())
            self._watch(writes, frozenset(until_ms), retry_ms)
        elif list_ms != NEVER_MS and now_ms < self.since_ms + STANDSTILL_MS:
            purgatory.watch(self, Awaited(key=self._cluster.lists), list_ms)
        elif updating := self._updating_coordinators():
            self._watch(writes, updating, now_ms + purgatory.settings.wait_timeout_ms)
        else:
            self.on_expiration()

    def on_expiration(self) -> None:
        """Ends the wait. Each broker that is not known to have every write is named in ``failed_at``, or in a
        warning.
        """
        self._purgatory.remove(self)
        self._pending.is_silent = False
        writes = self._writes()
        until_ms = self._wait_until_ms(writes)
        self.failed_at = sorted(node_id for node_id, ms in until_ms.items() if ms == NEVER_MS)
        if skipped := sorted(until_ms.keys() - self.failed_at):
            self._warn(f"{_ENDING} {broker_names(skipped)}")
        elif not self.failed_at and any(write.lacks_list for write in writes):
            self._warn(f"{_ENDING} {broker_names([UNLISTED])}")
        if self._is_strict:
            unreached = [broker for broker in self._listed_brokers() if not self._was_reached(broker)]
            node_ids = {broker.node_id for broker in self._behind(writes, unreached)}
            if node_ids := node_ids | self._unfound.not_found_at(unreached):
                self._warn(f"{_ENDING} {broker_names(sorted(node_ids))}, which this sidecar has never reached")

    def _watch(self, writes: Sequence[Write], node_ids: frozenset[NodeId], retry_ms: float) -> None:
        needs_head = any(write.bound.head_promised for write in writes)
        awaited = Awaited(Probes(needs_head, node_ids), next_head=needs_head, next_probe=node_ids)
        self._purgatory.watch(self, awaited, retry_ms)

    # The writes

    def _writes(self) -> list[Write]:
        """Returns the program's unconfirmed writes that the brokers' metadata offsets can confirm."""
        writes = [write for write in self._pending.lifecycle.unconfirmed if not write.is_foreign]
        if self._pending.is_supported:
            return writes
        if not self._is_strict:
            return []
        writes += self._unfound.writes
        return [write for write in writes if not (write.bound.head_promised and self._cluster.head_is_refused)]

    def _updating_coordinators(self) -> frozenset[NodeId]:
        """Returns the ids of the brokers whose group coordinators may not know yet of a new or deleted topic.

        The writes are already confirmed, so these brokers get only the time that `Lifecycle.unapplied` gives them.
        """
        pending = self._pending
        if not (pending.is_supported and self._purgatory.settings.write_barrier.awaits_effect):
            return frozenset()
        writes = pending.lifecycle.unapplied
        # A pending write that is confirmed may be about to become an unapplied write.
        writes += [write.until_applied() for write in pending.writes if write.deleted or write.creates_logs]
        brokers = filter(pending.given_up.is_worth_waiting_for, self._listed_brokers())
        return frozenset(broker.node_id for broker in lacking(writes, brokers))

    # The brokers

    def _listed_brokers(self) -> list[Broker]:
        unlisted = self._cluster.members.unlisted
        brokers = self._cluster.view.brokers
        return [broker for node_id, broker in brokers.items() if not (node_id in unlisted or is_bootstrap(node_id))]

    def _was_reached(self, broker: Broker) -> bool:
        return broker.node_id in self._last_up or self._cluster.may_be_up(broker)

    def _awaited_brokers(self) -> list[Broker]:
        return list(filter(self._was_reached if self._is_strict else self._cluster.may_be_up, self._listed_brokers()))

    def _behind(self, writes: Sequence[Write], brokers: list[Broker]) -> list[Broker]:
        """Returns those of ``brokers`` that report a metadata offset, and are not known to have all of ``writes``."""
        behind = lacking(writes, filter(self._cluster.has_position, brokers))
        # A broker that went down after it had reached the writes applies them when it starts again.
        return [each for each in behind if each.up or not _has_reached(self._last_up.get(each.node_id, each), writes)]

    def _wait_until_ms(self, writes: Sequence[Write]) -> dict[NodeId, float]:
        """Returns the brokers that are not known to have every write, each with the time at which the sidecar stops
        waiting for it. That time is `NEVER_MS` if the broker makes a strict wait fail.
        """
        brokers = self._awaited_brokers()
        behind = self._behind(writes, brokers)
        if not self._is_strict:
            return {broker.node_id: self._standstill_ms(broker) for broker in behind}
        head = self._cluster.view.head
        end = self._cluster.highest_position if head is None else max(head.offset, self._cluster.highest_position)
        until_ms = {
            each.node_id: self._standstill_ms(each) if each.visible >= end and _has_reached(each, writes) else NEVER_MS
            for each in behind
        }
        return until_ms | dict.fromkeys(sorted(self._unfound.not_found_at(brokers)), NEVER_MS)

    def _standstill_ms(self, broker: Broker) -> float:
        # An idle sidecar probes rarely, so a metadata offset from before this wait does not mean that the broker is
        # stuck.
        moved_ms = self._moved_ms.get(broker.node_id) if broker.probe_sent > self._begun else None
        limit_ms = STANDSTILL_WITHOUT_HEAD_MS if self._cluster.head_is_refused else STANDSTILL_MS
        return (self.since_ms if moved_ms is None else moved_ms) + limit_ms

    def _warn(self, text: str) -> None:
        # A sidecar that wraps a command logs nothing below a warning.
        self._purgatory.turn.add(LogMessage("warning", text))


def _has_reached(broker: Broker, writes: Sequence[Write]) -> bool:
    return all(write.bound.is_shown_by(broker) for write in writes)
