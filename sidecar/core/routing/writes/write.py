"""Tracks which brokers have a metadata write, such as CreateTopics. There are two ways to confirm that a broker has the
write. The broker reports that it has reached the write's offset in the metadata log, or it passes a check. A check is a
request that asks the broker for the written object. A broker first makes a write visible in its responses, and then
applies the write, for example by creating a topic's logs.

A write is *confirmed* at a broker (identifiers say "proven") once either method has succeeded. The requests that wait
for a write are not stored here. They wait in the purgatory, with the `Write` as their key.
"""

from collections.abc import Callable, Collection, Iterable, Sequence
from enum import Enum
from typing import Final, Self

from tidegate.codec.api_keys import ApiKey
from tidegate.sidecar.core.cluster.checks.write_checks import CheckResult
from tidegate.sidecar.core.cluster.ids import NEVER, NodeId, Offset
from tidegate.sidecar.core.cluster.view import Broker, Head, View
from tidegate.sidecar.core.exchanges.connection import ClientConnection
from tidegate.sidecar.core.exchanges.exchange import Exchange
from tidegate.sidecar.core.exchanges.names import EVERYTHING, Names, Use
from tidegate.sidecar.core.messages.named import CHANGES_PARTITIONS, deleted_topics
from tidegate.sidecar.core.messages.write_outcomes import WriteOutcome
from tidegate.sidecar.core.routing.purgatory import NEVER_MS, Awaited, DelayedOperation, Probes, awaited_at
from tidegate.sidecar.core.routing.writes.broker_checks import (
    DESCRIBERS_MAX,
    IN_FLIGHT_MAX,
    BrokerVerifier,
    CheckReader,
    CheckRequests,
)
from tidegate.sidecar.core.routing.writes.sent_writes import SentWrite, rule_of
from tidegate.sidecar.core.sessions.apis import SessionEffect
from tidegate.sidecar.core.sessions.bounds import Bound, WaitReason
from tidegate.sidecar.core.sessions.session import Session

NAMES_MAX: Final = 10_000
"""If a write changes more resource names and name prefixes than this, the sidecar treats the write as changing every
resource.
"""
DESCRIBERS_PAUSE_MS: Final = 50
"""How long to wait for a Metadata response that includes the new topics, before `DESCRIBERS_MAX` more brokers are
asked.
"""


class State(Enum):
    """The states of a `Write`. `lifecycle` explains them, and has the legal transitions."""

    NEW, HELD, PENDING, EXPIRED, CONFIRMED, MERGED, DROPPED = range(7)


class Write(DelayedOperation):
    """The state of one metadata write, or of several merged writes: what was changed, and which brokers have the
    change.

    A `Write` is in the purgatory only from a call of `prove` until the brokers have the write, or the wait times out.

    Attributes:
        state: only `Lifecycle` changes it. A copy of a write stays `State.NEW`.
        names: the topics, groups, transactional ids and users that the write concerns.
        name_count: the original size of ``names``. It is cached, because a long job compares hundreds after each write.
        deleted: the topics that the write has deleted.
        changes_partitions: the write creates or deletes topics, or adds partitions. That also affects the clients that
            already use these topics.
        creates_logs: the write has created topics or partitions, and brokers have to apply the write.
        delays_metadata: False for auto-created topics, whose Metadata responses wait only for the partition leaders.
        is_foreign: the write stands for new topics that no client of this sidecar can have created.
        is_access: the write changes ACLs, credentials or brokers' defaults, which any response may depend on.
        needs_effect: a broker has to apply the write. If False, it is enough that the write is visible at the broker.
        is_repeat: the response says that the same change had been made earlier.
        topics_existed: the write is a CreateTopics whose topics all existed already.
        session_name: the writer's session; None if there is no single writer.
        arrived: the sequence number of the event in which the request arrived. For merged writes, it is the earliest.
        received: the sequence number of the event in which the sidecar learned of the write.
        acknowledged: the sequence number of the event in which the write became pending; `NEVER` until then.
        bound: the metadata offset from which a broker has the write. It is a promise (see `Bound`) until `resolve` or
            `locate` sets the offset.
        head: the head of the metadata log from which `resolve` took the offset; otherwise None.
        checks: the requests that can confirm the write sooner than ``bound`` can; None if there are none.
        sent: what the sidecar has learned while the write was on its way; None if it has forgotten that.
        checks_count_at: takes this write and some brokers, and returns the brokers at which ``checks`` count.
        withholds_checks: the checks did not count at some broker when `send_checks` was last called.
        found: has an entry for each broker that a `WriteSearch` has finished with. The value is True if a check has
            confirmed the write at that broker.
        read_back: the brokers without a metadata offset that have passed all checks of a `WriteSearch`. The value is
            False if the checks cannot show that the broker has applied the write.
        is_assumed: a `WriteSearch` has set the write's offset although no check has found the write.
        session: the session whose reads wait until a broker has applied the write; see `tell_session`.
    """

    def __init__(
        self, requests: CheckRequests, names: Names, *, needs_effect: bool = False, has_failed: bool = False
    ) -> None:
        super().__init__(0.0, 0.0)
        self._requests = requests
        self._purgatory = requests.purgatory
        self.state = State.NEW
        self.names = _bounded(names)
        self.name_count = len(self.names)
        self.deleted = Names()
        self.changes_partitions = True
        self.creates_logs = False
        self.delays_metadata = True
        self.is_foreign = False
        self.is_access = False
        self.needs_effect = needs_effect
        self._has_failed = has_failed
        self.is_repeat = False
        self.topics_existed = False
        self.session_name: str | None = None
        self.arrived = self.received = self._purgatory.turn.seq
        self.acknowledged = NEVER
        self.bound = Bound()
        self.head: Head | None = None
        self.checks: CheckReader | None = None
        self.sent: SentWrite | None = None
        self.checks_count_at: Callable[[Write, list[Broker]], list[Broker]] = lambda write, brokers: []
        self.withholds_checks = False
        self.found: dict[NodeId, bool] = {}
        self.read_back: dict[NodeId, bool] = {}
        self.is_assumed = False
        self.session: Session | None = None
        self._writer: ClientConnection | None = None
        self._verifiers: dict[NodeId, BrokerVerifier] = {}
        # The verifiers that start with a Metadata request, and the earliest time at which another may start.
        self._describers: list[BrokerVerifier] = []
        self._next_describer_ms = 0.0
        # Maps each broker that has passed the checks to its `Broker.incarnation` at that time.
        self._passed: dict[NodeId, int] = {}
        self._wanted: set[NodeId] = set()
        self.on_reset()

    @classmethod
    def of(
        cls, requests: CheckRequests, exchange: Exchange, response: bytes, outcome: WriteOutcome, names: Names
    ) -> Self:
        """Creates the `Write` for a client's write request whose response has just arrived."""
        request = exchange.request
        # A broker need not have applied a deletion. Once the deletion is visible, the broker refuses records for the
        # topic.
        deletes = request.api_key == ApiKey.DELETE_TOPICS
        awaits_effect = requests.purgatory.settings.write_barrier.awaits_effect
        write = cls(
            requests, names, needs_effect=awaits_effect and not deletes, has_failed=outcome is WriteOutcome.FAILED
        )
        write.changes_partitions = request.api_key in CHANGES_PARTITIONS
        write.creates_logs = write.changes_partitions and write.needs_effect and outcome is not WriteOutcome.ALREADY_SO
        write.is_access = request.session_effect is SessionEffect.HEAD_EFFECTIVE
        write.session_name = exchange.connection.session_name
        write.arrived = exchange.arrived
        write._writer = exchange.connection
        write.is_repeat = outcome is WriteOutcome.ALREADY_SO
        write.topics_existed = request.api_key == ApiKey.CREATE_TOPICS and write.is_repeat
        if deletes:
            write.deleted = deleted_topics(response, request.api_version)
        if rule_of(request) is not None:
            write.checks = CheckReader(request, response)
        return write

    def lacking(self, brokers: Iterable[Broker]) -> list[Broker]:
        """Returns those of ``brokers`` that are not known to have the write.

        Neither their metadata offset nor a check has confirmed the write.
        """
        # This inlines `Bound.is_met_by`. It runs after every probe, and a call per broker is slow in a large cluster.
        bound = self.bound
        if not bound.head_promised:
            brokers = [
                each for each in brokers if each.visible < bound.visible or each.effective < bound.applied_for_all_reads
            ]
        return [each for each in brokers if self._passed.get(each.node_id) != each.incarnation]

    def is_proven_at(self, broker: Broker) -> bool:
        """Returns whether the broker is known to have the write. A check that the broker passed before it restarted
        does not count.
        """
        return not self.lacking([broker])

    def still_awaited(self, brokers: Iterable[Broker]) -> list[Broker]:
        """Returns those of ``brokers`` that the sidecar still has to wait for, because they are not known or assumed to
        have the write.

        `is_presumed_at` says when the sidecar assumes that a broker has the write.
        """
        return [each for each in self.lacking(brokers) if not self.is_presumed_at(each)]

    def awaited_at(self, behind: Sequence[Broker]) -> Awaited:
        """Returns the condition for waking a request that waits for this write. The condition is that one of the
        brokers in ``behind`` reaches the write's offset.

        While the offset is unknown, the operation is woken by the next head of the metadata log instead. The brokers
        are probed less often if only a later record of the log can confirm the write. A later log head may make the
        checks count, so it also wakes the operation if checks were withheld.
        """
        awaits_later_record = self.needs_effect and (self.checks is None or all(map(self.bound.is_shown_by, behind)))
        awaited = awaited_at(self.bound, behind, is_relaxed=awaits_later_record)
        return awaited._replace(next_head=True) if self.withholds_checks else awaited

    def is_presumed_at(self, broker: Broker) -> bool:
        """Returns whether the sidecar assumes that a broker has applied the write, although it cannot confirm that.

        The sidecar assumes this if the broker has reached the write's offset and the metadata log has stopped growing.

        Only a later record could confirm the write, and none will come (`cluster.still_log`). Nothing is assumed while
        a check is in progress, because a broker may take many seconds to create the logs of new topics.
        """
        if not broker.is_at_still_head:
            return False
        verifier = self._verifiers.get(broker.node_id)
        is_checked = verifier is not None and verifier.result is None
        return not is_checked and self.bound.is_met_by(broker.presumed)

    @property
    def has_passed_checks(self) -> bool:
        """Whether at least one broker has passed all checks for this write."""
        return bool(self._passed)

    @property
    def may_not_exist(self) -> bool:
        """Whether the write was possibly never committed, because its response was an error such as a timeout.

        This becomes False when the controller next reports the head of the metadata log.
        """
        return bool(self.bound.failed_write_seq) and not self.bound.strict_seq

    @property
    def lacks_list(self) -> bool:
        """Whether the sidecar's list of brokers is possibly older than the write. An older list could omit a broker
        that has just joined.

        False while the write is not visible at any broker. Then no broker could return a recent enough list, and the
        write is unconfirmed anyway.
        """
        return self.lacks_list_at(self.bound.visible)

    def lacks_list_at(self, offset: Offset) -> bool:
        """Returns whether the sidecar's list of brokers is possibly older than ``offset``, which includes the write."""
        cluster = self._purgatory.cluster
        return not (self.bound.head_promised or cluster.has_no_offsets) and cluster.lists.is_due(offset, cluster.view)

    def request_list(self) -> float:
        """Requests a new list of the cluster's brokers if the sidecar's list is possibly older than the write.

        The response wakes the operations that wait with `Cluster.lists` as their key.

        Returns:
            The latest time at which to call this method again; `NEVER_MS` if no new list is needed.
        """
        cluster = self._purgatory.cluster
        return cluster.lists.request(self.bound.visible, cluster.view) if self.lacks_list else NEVER_MS

    @property
    def was_awaited(self) -> bool:
        """Whether `prove` has been called, for example because a request depended on the write."""
        return self.deadline_ms > 0

    @property
    def not_found(self) -> list[NodeId]:
        """The ids of the live brokers that still have to be asked for the written object, because they report no
        metadata offset.

        A broker is left out once a `WriteSearch` has a result for it.
        """
        return [node_id for node_id in self._purgatory.cluster.without_position if node_id not in self.found]

    def delays(self, use: Use) -> bool:
        """Returns whether a client request depends on this write, and so has to wait for it. ``use`` describes the
        request.

        Call this only for a write whose response has been sent.
        """
        if self.acknowledged >= use.before or (use.is_metadata and not self.delays_metadata):
            return False
        if use.unnamed and self.names.has_kind(use.unnamed):
            return True
        shared = self.names.among(use.since)
        return any(use.is_first(name, self.acknowledged, changes_partitions=self.changes_partitions) for name in shared)

    # The write's offset in the metadata log

    def on_reset(self) -> None:
        """Forgets the write's offset and all check results, because the metadata log was replaced.

        The next head of the log becomes the write's offset. The constructor also calls this, to set the initial state.
        """
        self.bound = Bound()
        self.bound.after_head(
            self._purgatory.turn.seq, WaitReason.OWN_WRITE, effective=self.needs_effect, failed=self._has_failed
        )
        self.head = None
        self.found.clear()
        self.is_assumed = False
        self._passed.clear()
        self.stop_checks()

    def resolve(self, *heads: Head | None) -> None:
        """Sets the write's offset in the metadata log, if it is still unknown. Each of ``heads`` is an end offset of
        that log, and the first one that certainly includes the write is used.

        Pass the oldest `Head` first. A later `Head` would make clients wait for unrelated records too.
        """
        for head in heads:
            if self.bound.head_promised:
                self.bound.resolve_confirmed_head(head)
                self.head = None if self.bound.head_promised else head
                if self.head is not None and self.topics_existed:
                    # A topic and its partitions are at least two records of one batch, and brokers publish whole
                    # batches. So the log's last record, which brokers of Kafka 3.9 get half a second late, is needless.
                    self.bound.lower_by_one_record(effective=self.needs_effect)

    def locate(self, offset: Offset) -> None:
        """Sets the write's offset in the metadata log. Pass an offset that a broker has reported, and that certainly
        includes the write.
        """
        self.bound = Bound()
        self.bound.at_least(offset, effective=self.needs_effect)
        self._purgatory.wake(self)

    def waive_effect(self) -> None:
        """Stops requiring that brokers have applied the write. From now on, it is enough that their responses include
        the change.

        This is called after a reload of the configuration has lowered ``write_barrier``.
        """
        self.needs_effect = False
        self.bound.waive_effect()

    def merged_with(self, later: "Write") -> "Write":
        """Returns a new `Write` that covers both this write and ``later``.

        The result has no checks, so only a broker's metadata offset can confirm it.
        """
        merged = Write(self._requests, self.names | later.names, needs_effect=self.needs_effect or later.needs_effect)
        merged.deleted = _bounded(self.deleted | later.deleted)
        merged.changes_partitions = self.changes_partitions or later.changes_partitions
        merged.delays_metadata = self.delays_metadata or later.delays_metadata
        merged.is_foreign = self.is_foreign and later.is_foreign
        merged.is_access = self.is_access or later.is_access
        merged.session_name = self.session_name if self.session_name == later.session_name else None
        merged.arrived = min(self.arrived, later.arrived)
        merged.acknowledged = self.acknowledged
        merged.bound = self.bound.capture()
        merged.bound.include(later.bound)
        return merged

    def without_checks(self) -> "Write":
        """Returns a copy of the write that has no checks and no check results. A broker counts as having the copied
        write only once its metadata offset is high enough.
        """
        return self.merged_with(self)

    def until_applied(self) -> "Write":
        """Returns a copy of the write that has no checks, and requires brokers to have fully applied the change.

        The copy requires this even if the original only has to be visible at the broker.
        """
        copy = self.without_checks()
        copy.needs_effect = True
        copy.bound.require_effect()
        return copy

    # Checks

    def send_checks(self, waiter: DelayedOperation, brokers: Sequence[Broker]) -> float | None:
        """Sends the checks that are due to the given brokers, but only to those that have reached the write's offset,
        and at which the checks count. ``waiter`` is woken when the responses arrive.

        Returns:
            The time at which to call this method again. None means that a large request or response is still being
            decoded to build the checks.
        """
        reader = self.checks
        self.withholds_checks = False
        showing = [broker for broker in brokers if broker.visible >= self.bound.visible]
        if reader is None or self.bound.head_promised or not showing:
            return NEVER_MS
        if not reader.decode_next_part():
            return None
        if not reader.shows_effect or len(reader.checks) > IN_FLIGHT_MAX:
            return NEVER_MS
        # An older object that was ruled out at a broker stays ruled out.
        unchecked = [broker for broker in showing if self._verifier_of(broker) is None]
        valid = {broker.node_id for broker in self.checks_count_at(self, unchecked)} if unchecked else set()
        self.withholds_checks = len(valid) < len(unchecked)
        retry_ms = NEVER_MS
        now_ms = self._purgatory.turn.now_ms
        described = next((each for each in self._describers if each.further is not None), None)
        # A write that timed out may be committed at a higher offset than the one that the sidecar has taken for it. So
        # each broker gets its own Metadata request for the topics.
        shares_description = reader.describes_topics and not self._has_failed
        for broker in showing:
            if (verifier := self._verifier_of(broker)) is None:
                if broker.node_id not in valid:
                    continue
                if described is None and now_ms < self._next_describer_ms:
                    retry_ms = min(retry_ms, self._next_describer_ms)
                    continue
                verifier = BrokerVerifier(
                    self._requests, waiter, broker, reader.checks, self._writer, self._record_check_result
                )
                self._verifiers[broker.node_id] = verifier
                if described is not None:
                    verifier.skip_description(broker, described)
                elif shares_description:
                    self._add_describer(verifier)
            retry_ms = min(retry_ms, verifier.ask() if verifier.retry_ms <= now_ms else verifier.retry_ms)
        return retry_ms

    def _verifier_of(self, broker: Broker) -> BrokerVerifier | None:
        verifier = self._verifiers.get(broker.node_id)
        return verifier if verifier is not None and verifier.incarnation == broker.incarnation else None

    def _add_describer(self, verifier: BrokerVerifier) -> None:
        self._describers.append(verifier)
        if len(self._describers) % DESCRIBERS_MAX == 0:
            self._next_describer_ms = self._purgatory.turn.now_ms + DESCRIBERS_PAUSE_MS

    def _record_check_result(self, verifier: BrokerVerifier) -> None:
        # Ignore a verifier that `stop_checks` has dropped. Its response may be about a metadata log that was replaced.
        if verifier.result is CheckResult.SHOWN and self._verifiers.get(verifier.node_id) is verifier:
            self._passed[verifier.node_id] = verifier.incarnation

    def stop_checks(self) -> None:
        """Cancels the checks in progress, but remembers which brokers have already passed.

        This also breaks the reference cycle with the operation that waits for the checks.
        """
        self._verifiers.clear()
        self._describers.clear()
        self._next_describer_ms = 0.0

    # Confirming a write after its response has been sent

    def prove(self, node_ids: Collection[NodeId]) -> None:
        """Starts finding out whether the given brokers have the write, and keeps trying for up to ``wait_timeout_ms``.

        Each time that a broker is confirmed, the requests that wait for the write are woken.
        """
        purgatory = self._purgatory
        is_new = not self._wanted.issuperset(node_ids)
        self._wanted.update(node_ids)
        self.deadline_ms = purgatory.turn.now_ms + purgatory.settings.wait_timeout_ms
        if not self.is_waiting:
            purgatory.add(self)
        elif is_new:
            purgatory.wake(self)

    def try_complete(self, woken_by: View) -> None:
        """Sends the checks that are due, and stops checking once no broker is left to wait for.

        It waits for the brokers that were passed to `prove`. A broker is done when it has the write, when
        `is_presumed_at` is true for it, or when it has left the cluster.

        The wait also ends if checks can no longer confirm the session's writes.
        """
        purgatory = self._purgatory
        brokers = purgatory.cluster.view.brokers
        self.resolve(woken_by.head, purgatory.cluster.view.head)
        if self.session is not None and not self.session.can_prove_effect:
            self._wanted.clear()
        wanted = [brokers[node_id] for node_id in self._wanted if node_id in brokers]
        retry_ms = self.send_checks(self, self.lacking(wanted))
        behind = self.still_awaited(wanted)
        if not behind:
            self.on_expiration()
            return
        if len(behind) < len(self._wanted):
            self._wanted = {broker.node_id for broker in behind}
            purgatory.wake_key(self)
        awaited = self.awaited_at(behind)
        if not (self.bound.head_promised or any(map(self.bound.is_shown_by, brokers.values()))):
            # Only the requests that wait for the write ask for probes. Otherwise a bulk job would cause probes after
            # every write.
            awaited = awaited._replace(probes=Probes())
        if retry_ms is None:
            purgatory.pause(self)
        else:
            purgatory.watch(self, awaited, retry_ms)

    def on_expiration(self) -> None:
        """Stops sending checks, and wakes the requests that wait for this write.

        A request that still has to wait calls `prove` again.
        """
        self._purgatory.remove(self)
        self._purgatory.wake_key(self)
        self._wanted.clear()
        self.stop_checks()
        self.tell_session()

    def tell_session(self) -> None:
        """Tells the writer's `Session` (its group of clients) which brokers have applied the write. The session's
        metadata reads then need not wait for these brokers.
        """
        if self.session is not None:
            brokers = self._purgatory.cluster.with_position if self.needs_effect else []
            if self.session.record_write_applied(self.received, filter(self.is_proven_at, brokers)):
                self._purgatory.wake_all()
            self.session = None


def _bounded(names: Names) -> Names:
    return EVERYTHING if len(names) > NAMES_MAX else names
