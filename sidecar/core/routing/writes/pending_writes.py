"""Waits until the brokers have the pending writes, and says which requests depend on them. A write is pending if the
client has received the response, but some broker is not yet known to have the change (see `lifecycle`).
"""

from collections.abc import Iterable, Sequence
from typing import Final

from tidegate.sidecar.core.cluster.actions import LogMessage
from tidegate.sidecar.core.cluster.guarantee import DELAYED_BY_QUOTA
from tidegate.sidecar.core.cluster.ids import NEVER, UNLISTED, Seq, broker_names
from tidegate.sidecar.core.cluster.view import Broker, View
from tidegate.sidecar.core.exchanges.connection import ClientConnection
from tidegate.sidecar.core.exchanges.names import Resource, Use
from tidegate.sidecar.core.routing.purgatory import NOTHING, DelayedOperation, Purgatory
from tidegate.sidecar.core.routing.writes.given_up_brokers import GivenUpBrokers
from tidegate.sidecar.core.routing.writes.lifecycle import Lifecycle
from tidegate.sidecar.core.routing.writes.write import Write
from tidegate.sidecar.core.sessions.bounds import Bound

QUIET_MS: Final = 200
"""The sidecar starts to ask brokers whether they have the pending writes only after no write has arrived for this long.

It asks sooner if a client's request is waiting for a pending write.
"""


class PendingWrites(DelayedOperation):
    """Stays in the purgatory until all pending writes are confirmed, or until ``wait_timeout_ms`` after the last write.

    Attributes:
        writes: the list `Lifecycle.pending`, which this class only reads.
        is_silent: do not log a timeout, because `FinalWait` keeps waiting for the same writes.
    """

    def __init__(self, purgatory: Purgatory, given_up: GivenUpBrokers) -> None:
        super().__init__(0.0, 0.0)
        self.lifecycle = Lifecycle(purgatory, given_up)
        self.writes: Sequence[Write] = self.lifecycle.pending
        self.is_silent = False
        self.given_up = given_up
        self.cluster = purgatory.cluster
        self._purgatory = purgatory
        self._urgent_before = NEVER

    # Queries

    @property
    def is_supported(self) -> bool:
        """Whether the sidecar can track pending writes on this cluster (see `Lifecycle.supports_pending`)."""
        return self.lifecycle.supports_pending

    def has_write_before(self, seq: Seq) -> bool:
        """Returns whether the list has a write that became pending before ``seq``. ``seq`` is a time on the sidecar's
        logical clock.
        """
        return bool(self.writes) and self.writes[0].acknowledged < seq

    def awaited_by(self, use: Use, brokers: Sequence[Broker]) -> list[Write]:
        """Returns the pending writes that the client request ``use`` has to wait for.

        The request waits for a write if it depends on the write, and one of ``brokers`` is not known to have the write.

        The oldest write comes first, but the deletions that an OffsetFetch waits for are added at the end.
        """
        writes = [write for write in self.writes if write.delays(use)]
        if Resource.TOPIC_PATTERN in use.unnamed:
            # A passed check is not enough for a pattern subscription. A check can pass once a new topic's logs exist,
            # but the group coordinator matches patterns against the topic only later. This also holds if CreateTopics
            # has found that the topic exists, because another program may have just created the topic.
            writes = [write.without_checks() for write in writes]
        if use.needs_coordinator_image:
            earlier = [write for write in self.lifecycle.unapplied if not write.deleted and write.delays(use)]
            writes = earlier + [write.without_checks() if write.creates_logs else write for write in writes]
        if use.offsets_of:
            deletions = (write for write in (*self.lifecycle.unapplied, *self.writes) if write.deleted)
            writes += [write.until_applied() for write in deletions if write.deleted.overlaps(use.offsets_of)]
        return [write for write in writes if write.lacking(brokers)]

    def required_of_reads(self, connection: ClientConnection, *, concerns_pending_writes: bool) -> Bound | None:
        """Returns the metadata offset that a broker needs for a read on this connection, so that the response includes
        other clients' pending writes. Returns None if the read need not include any of these writes.

        The result is a `Bound`. It covers only the writes of other sessions.

        A read on a connection that has produced or consumed waits only if it asks for a resource that a pending write
        changes, or for everything, such as all topics. The caller says so with `concerns_pending_writes`.
        """
        if (
            not self.writes
            or (connection.is_running and not concerns_pending_writes)
            or not self.given_up.still_awaited
        ):
            return None
        bound = None
        for write in self.writes:
            if write.session_name != connection.session_name:
                bound = bound or Bound()
                bound.include(write.bound, with_effect=write.is_access)
        return bound

    # Changes

    def add(self, write: Write) -> None:
        """Adds a write to the list. A request that depends on the write then waits until the request's broker has the
        change.
        """
        purgatory = self._purgatory
        self._drop_proven()
        self.lifecycle.make_pending(write)
        self.since_ms = purgatory.turn.now_ms
        self.deadline_ms = self.since_ms + purgatory.settings.wait_timeout_ms
        if not self.is_waiting:
            purgatory.add(self, NOTHING)
        purgatory.watch(self, NOTHING, self.since_ms + QUIET_MS)
        if self.has_write_before(self._urgent_before):
            purgatory.wake(self)

    def prove_soon(self, before: Seq) -> None:
        """Marks the writes that became pending before the logical time ``before`` as urgent. The sidecar then finds out
        sooner whether the brokers have these writes.

        Normally the sidecar first waits until no write has arrived for a while.

        See `QUIET_MS`.
        """
        self._urgent_before = max(self._urgent_before, before)

    def try_complete(self, woken_by: View) -> None:
        """Removes the writes that the brokers are known to have, and stops waiting when no write is left."""
        self._drop_proven()
        if self.writes:
            behind = lacking(self.writes, self.given_up.still_awaited)
            awaited = self.writes[0].awaited_at(behind)._replace(key=self.cluster.lists)
            self._purgatory.watch(self, awaited, self.writes[0].request_list())
        else:
            self._purgatory.remove(self)

    def on_expiration(self) -> None:
        """Empties the list when the brokers have not got the writes in time. The sidecar also stops waiting for the
        brokers that are still behind.

        The writes expire, and the brokers are added to `GivenUpBrokers`.

        Requests that are already waiting keep their own deadlines.
        """
        behind = lacking(self.writes, self.given_up.still_awaited)
        self._purgatory.remove(self)
        for write in list(self.writes):
            self.given_up.add_lagging(behind, write.bound, self.since_ms)
            self.lifecycle.end_wait(write, has_timed_out=True)
        if not self.is_silent:
            names = broker_names([broker.node_id for broker in behind] or [UNLISTED])
            text = (
                f"acknowledged metadata writes were not known to be applied on {names} within "
                "consistency.wait_timeout_ms"
            )
            if behind and all(self.cluster.is_delayed_by_quota(broker.node_id, self.since_ms) for broker in behind):
                text += f": {DELAYED_BY_QUOTA}"
            self._purgatory.turn.add(LogMessage("warning", text))

    def _drop_proven(self) -> None:
        brokers = self.given_up.still_awaited
        while self.writes and not self.writes[0].still_awaited(brokers):
            if self.writes[0].lacks_list:
                self.writes[0].request_list()
                return
            if self.writes[0].lacking(brokers):
                self.cluster.still_log.record_affected_request()
            self.lifecycle.end_wait(self.writes[0])


def lacking(writes: Sequence[Write], brokers: Iterable[Broker]) -> list[Broker]:
    """Returns those of ``brokers`` that are not known to have all of ``writes``.

    A write does not count at a broker for which `Write.is_presumed_at` is true.
    """
    return [broker for broker in brokers if any(write.still_awaited([broker]) for write in reversed(writes))]
