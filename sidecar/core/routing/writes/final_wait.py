"""Delays the sidecar's exit until every metadata write of its clients has reached every broker. This applies if the
sidecar was started for a single program, and that program has ended.

The sidecar of the next program will not know of these writes. So this wait also covers expired writes and the brokers
in `GivenUpBrokers`. It lasts at most `WAIT_MS_MAX`, and ends with a `Verdict`. It has two forms:

- Normally, the sidecar waits for a broker only while that broker keeps advancing its metadata offset.
- A *strict* wait decides the exit code of `run -- COMMAND`. It lasts while any broker may still be confirmed, and it
  repeats the checks for the `UnfoundWrites`. It also waits for the writes that were in flight or held when it began.
"""

from collections.abc import Iterable, Sequence
from typing import Final

from tidegate.sidecar.core.cluster.actions import LogMessage
from tidegate.sidecar.core.cluster.ids import NEVER, UNLISTED, NodeId, Offset, broker_names
from tidegate.sidecar.core.cluster.view import Broker, View
from tidegate.sidecar.core.exchanges.connection import ClientConnection
from tidegate.sidecar.core.routing.purgatory import NEVER_MS, NOTHING, Awaited, DelayedOperation, Probes
from tidegate.sidecar.core.routing.writes.doubts import EXCUSES, Doubt, is_usable, listed_brokers
from tidegate.sidecar.core.routing.writes.pending_writes import lacking
from tidegate.sidecar.core.routing.writes.verdict import Verdict
from tidegate.sidecar.core.routing.writes.write import Write
from tidegate.sidecar.core.routing.writes.write_barrier import WriteBarrier

WAIT_MS_MAX: Final = 30_000
STANDSTILL_MS: Final = 10_000
"""Unless the wait is strict, the sidecar stops waiting for a broker whose metadata offset has not advanced for this
long. A healthy broker can stay at one offset for seconds, while it creates the logs for one batch of topics.
"""
RESPONSE_MS_MAX: Final = 20_000
"""How long a strict wait expects the response to a write. The rest of the wait is left for reaching the log head."""
OPEN_CHECK_MS: Final = 20
"""The interval at which a strict wait checks whether the writes that were in flight or held have ended."""
STILL_PROBE_MS: Final = 500
"""The interval at which the wait probes brokers whose metadata offsets have never moved."""
NEXT_RECORD_MS: Final = 1000
"""How long a strict wait without a log head expects one more record. An idle cluster writes two in this time."""
WARN_AFTER_MS: Final = 2000
_ENDING: Final = "ending although the last metadata changes are not known to be applied on"


class FinalWait(DelayedOperation):
    """Waits until each metadata write of the program has reached every broker. The wait starts when the program has
    ended.

    Attributes:
        failures: the doubt about each broker that has made a strict wait fail. The caller has to report them.
    """

    def __init__(self, barrier: WriteBarrier) -> None:
        super().__init__(0.0, 0.0)
        self.verdict = Verdict(barrier)
        self.failures: dict[NodeId, Doubt] = {}
        self._purgatory = barrier.purgatory
        self._cluster = barrier.purgatory.cluster
        self._pending = barrier.pending
        self._is_strict = False
        self._warns_after_shutdown = False
        self._moved_ms: dict[NodeId, float] = {}
        self._warn_at_ms = NEVER_MS
        self._begun = NEVER
        # The brokers' highest offset after the program's end, and the time until which a higher one is expected.
        self._next_record: tuple[Offset, float] | None = None

    def broker_changed(self, before: Broker, broker: Broker) -> None:
        """Records that a broker responds, and the current time if its metadata offset has advanced."""
        if broker.up:
            self.verdict.reached.add(broker.node_id)
        if broker.visible > before.visible:
            self._moved_ms[broker.node_id] = self._purgatory.turn.now_ms

    def broker_gone(self, node_id: NodeId) -> None:
        """Forgets when a broker that has left the cluster last advanced."""
        self._moved_ms.pop(node_id, None)

    def begin(self, connections: Iterable[ClientConnection], *, is_strict: bool) -> None:
        """Starts waiting for the brokers. Call this when the program has ended."""
        if not self.is_waiting:
            self._is_strict = is_strict
            self.since_ms = self._purgatory.turn.now_ms
            self._begun = self._purgatory.turn.seq
            self.deadline_ms = self.since_ms + WAIT_MS_MAX
            self._warn_at_ms = self.since_ms + WARN_AFTER_MS
            self._pending.is_silent = True
            self.verdict.program_ended(connections, is_strict=is_strict)
            self._purgatory.add(self)

    def try_complete(self, woken_by: View) -> None:
        """Sends the checks that are due, and ends the wait if no broker is left to wait for."""
        purgatory = self._purgatory
        now_ms = purgatory.turn.now_ms
        retry_ms = self._pending.lifecycle.unfound.send_checks(self) if self._is_strict else NEVER_MS
        if retry_ms is None:
            purgatory.pause(self)
            return
        if self._is_strict:
            retry_ms = min(retry_ms, self._locate_without_head())
            if now_ms >= self.since_ms + RESPONSE_MS_MAX:
                self.verdict.stop_awaiting_responses()
            if self.verdict.has_open_writes:
                retry_ms = min(retry_ms, now_ms + OPEN_CHECK_MS)
            writes = self.verdict.writes()
            doubts = self.verdict.doubts(refused_after=self._begun)
            until_ms = {node_id: NEVER_MS for node_id, doubt in doubts.items() if doubt is Doubt.LATE}
        else:
            writes = [write for write in self._pending.lifecycle.unconfirmed if not write.is_foreign]
            writes = writes if self._pending.is_supported else []
            until_ms = self._standstills_ms(writes)
        if until_ms and now_ms >= self._warn_at_ms:
            self._warn_at_ms = NEVER_MS
            text = f"waiting up to {WAIT_MS_MAX // 1000} s until the last metadata changes are applied on"
            self._warn(f"{text} {broker_names(list(until_ms))}")
        list_ms = min((write.request_list() for write in writes), default=NEVER_MS)
        if node_ids := frozenset(until_ms.keys() - {UNLISTED}):
            self._watch(writes, node_ids, min(retry_ms, self._warn_at_ms, *until_ms.values()))
        elif self._is_strict and self.verdict.has_open_writes:
            purgatory.watch(self, NOTHING, retry_ms)
        elif list_ms != NEVER_MS and (self._is_strict or now_ms < self.since_ms + STANDSTILL_MS):
            purgatory.watch(self, Awaited(key=self._cluster.lists), list_ms)
        elif updating := self._updating_coordinators():
            self._watch(writes, updating, now_ms + purgatory.settings.wait_timeout_ms)
        else:
            self.on_expiration()

    def on_expiration(self) -> None:
        """Ends the wait. Each broker that is not known to have every write is named in ``failures``, or in a
        warning.
        """
        self._purgatory.remove(self)
        self._pending.is_silent = False
        # Only a strict wait includes the writes that are in flight or held, but the shutdown gives them some time too.
        self._warns_after_shutdown = not self._is_strict and self.verdict.has_open_writes
        for text in () if self._warns_after_shutdown else self._judge():
            self._warn(text)

    def warnings_after_shutdown(self) -> list[str]:
        """Returns the warnings that the end of the wait has left out, because some writes were in flight or held."""
        return self._judge() if self._warns_after_shutdown else []

    def _judge(self) -> list[str]:
        """Sets ``failures`` if the wait is strict, and returns the warnings about all other doubts."""
        warnings = []
        doubts = self.verdict.doubts(refused_after=self._begun if self._is_strict else NEVER)
        failures = {node_id: doubt for node_id, doubt in doubts.items() if doubt not in EXCUSES}
        if self._is_strict:
            self.failures = failures
        elif failures:
            warnings.append(f"{_ENDING} {broker_names(list(failures))}")
        for excuse, text in EXCUSES.items():
            if node_ids := [node_id for node_id, doubt in doubts.items() if doubt is excuse]:
                warnings.append(f"{_ENDING} {broker_names(node_ids)}, {text}")
        return warnings

    def _locate_without_head(self) -> float:
        """Takes the brokers' highest offset for the program's direct writes, if the cluster refuses the log head.
        Returns the time at which to call this method again.

        Each usable broker first has to answer a new probe. One more record is then awaited, because brokers of Kafka
        3.9 get the log's last record half a second late. The offset only has to be visible at the brokers. To confirm
        that they have applied it would take a later record, which a cluster without NoOp records never writes.
        """
        cluster, write = self._cluster, self.verdict.whole_log_without_head
        if write is None or not write.bound.head_promised:
            return NEVER_MS
        probes = [broker.probe_sent for broker in listed_brokers(cluster) if is_usable(broker, cluster)]
        if min(probes, default=NEVER) <= self._begun:
            return NEVER_MS
        now_ms = self._purgatory.turn.now_ms
        self._next_record = self._next_record or (cluster.highest_position, now_ms + NEXT_RECORD_MS)
        first_offset, until_ms = self._next_record
        if cluster.highest_position <= first_offset and now_ms < until_ms:
            return until_ms
        write.waive_effect()
        write.locate(cluster.highest_position)
        return NEVER_MS

    def _watch(self, writes: Sequence[Write], node_ids: frozenset[NodeId], retry_ms: float) -> None:
        for node_id in node_ids if self._cluster.validator.stands_still else ():
            # No probes are sent for operations while offsets count as missing, but the brokers may have been stuck.
            self._cluster.position_probes.measure(node_id, STILL_PROBE_MS)
        needs_head = any(write.bound.head_promised for write in writes)
        awaited = Awaited(Probes(needs_head, node_ids), next_head=needs_head, next_probe=node_ids)
        self._purgatory.watch(self, awaited, retry_ms)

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
        writes = [write for write in writes if pending.lifecycle.is_before_the_end(write.arrived)]
        brokers = filter(pending.given_up.is_worth_waiting_for, listed_brokers(self._cluster))
        return frozenset(broker.node_id for broker in lacking(writes, brokers))

    def _standstills_ms(self, writes: Sequence[Write]) -> dict[NodeId, float]:
        """Returns the live brokers that lack some of ``writes`` and have lately advanced their metadata offsets, each
        with the time at which the sidecar stops waiting for it.
        """
        until_ms = {}
        for broker in lacking(writes, filter(self._cluster.may_be_up, listed_brokers(self._cluster))):
            # An idle sidecar probes rarely, so a metadata offset from before this wait does not mean that the broker is
            # stuck.
            moved_ms = self._moved_ms.get(broker.node_id) if broker.probe_sent > self._begun else None
            until_ms[broker.node_id] = (self.since_ms if moved_ms is None else moved_ms) + STANDSTILL_MS
        return {node_id: ms for node_id, ms in until_ms.items() if self._purgatory.turn.now_ms < ms}

    def _warn(self, text: str) -> None:
        # A sidecar that wraps a command logs nothing below a warning.
        self._purgatory.turn.add(LogMessage("warning", text))
