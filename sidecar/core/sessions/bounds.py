"""Defines `Bound`, which holds the offsets in Kafka's metadata log that a broker must reach before it answers a
client's metadata read. A required offset can still be unknown. The `Bound` then holds a placeholder, called a
*promise*, until a probe (the sidecar's own request to a broker) returns the offset. The *log head* is the last
committed offset. A broker first adds a change to its metadata image, and *applies* it a moment later, for example by
enforcing a new ACL. A *session* is a group of clients that share one `Bound`. Times such as ``seq`` come from the
sidecar's logical clock (`Seq`).

Promises are needed because Kafka's responses do not say which metadata offset they reflect. There are two kinds:

- A promise *on the head* is made after a write, for example. It is a placeholder for the log head.
  The head includes the write, because a write is committed before it is acknowledged.
- A promise *on a broker* is made when a broker answers a read. It is a placeholder for the metadata offset that the
  broker had at that time.

Each promise records the time at which it was made. To *resolve* a promise is to replace it by a real offset. Only a
probe that was sent after that time is allowed to resolve the promise, because an earlier probe might return too low an
offset. One probe resolves all earlier promises of its kind, so a promise costs no probe of its own.

A change is *visible* at a broker once it is in the broker's metadata image. An *incarnation* is a number that changes
whenever a broker might have restarted, so it identifies one broker process.

`satisfies` is the safety rule, and ARCHITECTURE.md, "Promises", lists what each response adds. Only this module assigns
the fields of a `Bound`, so every way in which a bound can change is a method here. The module does not know when probes
are sent.
"""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field, replace
from enum import Enum
from typing import Final, Self

from tidegate.sidecar.core.cluster.ids import NEVER, UNKNOWN_OFFSET, NodeId, Offset, Seq
from tidegate.sidecar.core.cluster.view import Broker, Channel, Head, View


class WaitReason(Enum):
    """The reason why a request or a response is held, as reported by the admin route `/held` and by the metrics."""

    OWN_WRITE = "own write"
    NEW_SESSION = "new session"
    LINEARIZABLE = "linearizable"
    LOST_BROKER = "lost broker"
    EARLIER_READ = "earlier read"
    BROKER_BEHIND = "broker behind"
    SLOW_BROKER = "slow broker"
    NOT_EFFECTIVE = "not effective"
    CONNECTING = "connecting"
    CLIENT_STATE = "client state"
    WRITE_BARRIER = "write barrier"
    NEW_TOPIC = "new topic"
    NEW_COORDINATOR = "new coordinator"
    FIRST_USE = "first use"
    BROKER_POSITION = "broker position"
    TOKEN = "token"  # noqa: S105 - no secret


@dataclass(frozen=True, slots=True)
class AcknowledgedWrite:
    """Describes a metadata write of a session, so that reports can say which write a read is waiting for."""

    api_key: int
    client_id: str
    at_ms: float


@dataclass(slots=True)
class BoundReport:
    """Records why a `Bound` has its present value, for the metrics and the admin routes `/held` and `/recent`.

    These fields do not affect which brokers satisfy the bound. `Sender.must_not_delay_records` also reads the two
    reasons, to tell whether a read waits for a write.

    Attributes:
        why: the reason for which `Bound.visible` was last raised.
        head_why: the reason for the latest promise on the head.
        write: the latest acknowledged write.
        change: the first head after the latest write that changed something, for the metric of prevented stale reads.
        change_seq: the event of the latest write that changed something, while its head is unknown; otherwise `NEVER`.
    """

    why: WaitReason = WaitReason.EARLIER_READ
    head_why: WaitReason = WaitReason.NEW_SESSION
    write: AcknowledgedWrite | None = None
    change: Offset = UNKNOWN_OFFSET
    change_seq: Seq = NEVER

    def copy(self) -> "BoundReport":
        """Returns a copy. This is several times faster than `dataclasses.replace`."""
        return BoundReport(self.why, self.head_why, self.write, self.change, self.change_seq)


_BEST_EFFORT: Final = frozenset({WaitReason.NEW_SESSION, WaitReason.LOST_BROKER, WaitReason.EARLIER_READ})
"""The reasons for waiting for the log head that involve no write. While the controllers are down, the highest metadata
offset of any broker may replace the head in these cases.
"""

_VISIBLE_ONLY: Final = frozenset({WaitReason.LOST_BROKER, WaitReason.EARLIER_READ})
"""The reasons for waiting for the log head for which a broker only needs the head in its metadata image. The broker
need not have applied the records yet.
"""

GONE: Final = -1
"""Stands in for a broker's incarnation number when the broker has left the cluster or changed its address, or when its
process is unknown.
"""


@dataclass(slots=True)
class AfterBroker:
    """A placeholder (a promise) for the metadata offset that one broker had at the time ``seq``. A later probe of this
    broker supplies the offset.

    Instances are never changed. The class is not frozen, because a promise is created for every response, and freezing
    would triple the cost.

    Attributes:
        incarnation: identifies the broker process.
        offset: any other broker satisfies the promise from this offset on; -1 while no such offset is known.
    """

    incarnation: int
    seq: Seq
    offset: Offset = UNKNOWN_OFFSET

    def resolved_by(self, broker: Broker) -> bool:
        """Returns whether the broker's last probe supplies the offset for this placeholder. The probe must have been
        sent after the time ``seq``, and the broker must not have restarted since that time.
        """
        return self.incarnation == broker.incarnation and self.seq < broker.probe_sent

    def limited_to(self, head: Head) -> Self:
        """Returns a copy of this placeholder that uses the log head as its offset. That is safe, because no broker's
        metadata offset can be above the head.

        The promise is returned unchanged if it already has an offset, or if the head was requested before the promise
        was made.
        """
        if self.offset == UNKNOWN_OFFSET and self.seq < head.probe_sent:
            return replace(self, offset=head.offset)
        return self


@dataclass(slots=True)
class AfterEffective(AfterBroker):
    """A placeholder for an unknown offset. It says how far one broker had applied the metadata log at the time ``seq``.

    The promise is kept even once its offset is known, because the same process satisfies the promise without any
    confirmation. If only the offset were kept, reads at this broker would wait for the next record of the metadata log.
    """


@dataclass(eq=False, slots=True)
class Bound:
    """The metadata offsets that a broker must reach before it is allowed to answer a read. An offset that is still
    unknown has a placeholder (a promise).

    Each session has a bound, and each read gets a copy. A write also has a bound, which says when a broker has the
    write.

    Invariants:

    1. The bound of a session only grows. Resolving a promise replaces it by an offset that covers all that the promise
       stood for. The exceptions are `fall_back_to_highest_offset`, `relax_for_outage` and `resolve_by_position`.
       These change only the copy of a read, and never drop an acknowledged write.
    2. A read gets its copy from `capture`. The copy's promises are resolved, but later responses add nothing to it.
    3. Every offset is committed in the present metadata log, so every live broker reaches it. A client's consistency
       token is trusted only once the log head is known to have reached the token's offset.
    4. Only a probe that was sent after a promise was made resolves that promise.
    5. A promise on a broker refers to one broker process. If the process ends, it becomes a promise on the head.

    A field that ends in ``_seq`` is a promise on the head. Its value is the time at which the latest promise of this
    kind was made, or `NEVER` if none is unresolved.

    Attributes:
        visible: the offset that the broker's metadata image must have, for every read.
        applied_for_all_reads: the offset that the broker must have applied before it answers any read. Only writes that
            any response may depend on raise this offset, such as ACLs.
        in_effect_on: the incarnations of the brokers that are exempt from ``applied_for_all_reads``, because the
            sidecar has checked directly that these brokers have applied the writes. A bound shares this dict with its
            copies until `end_exemptions`.
        applied_for_broker_state_reads: the offset that the broker must have applied before it answers a read from its
            running state instead of its metadata image, as for DescribeAcls or the broker's own configs. The session's
            start, its consistency tokens and some writes (`requirements.delays_broker_state_reads`) raise this offset.
        applied_for_log_dir_reads: the offset that the broker must have applied before it answers DescribeLogDirs. Every
            write raises this offset.
        replaying: the brokers that must have applied ``visible``, in place of the offsets that `relax_for_outage` has
            dropped. Only the bound of a read has this field set.

        strict_seq: a promise that only the controllers can resolve, as after an acknowledged write.
        best_effort_seq: a promise that the highest offset of any broker may resolve while the controllers are down.
        failed_write_seq: the promise of a write that was not acknowledged. The write may be committed all the same.
        all_reads_seq: a promise whose head also raises ``applied_for_all_reads``.
        broker_state_reads_seq: a promise whose head also raises ``applied_for_broker_state_reads``.
        lost_position: the last known offset of a broker that has restarted or left while a promise was on that
            broker. The promise has become ``best_effort_seq``, and never resolves to less than this offset.
        brokers: the latest promise on each broker, for what the broker's metadata image had.
        effective_brokers: the latest promise on each broker, for what the broker had applied.

        client_token: the offset in the ConsistencyState that the client has sent. A session's bound has none.
        client_token_seq: the time at which the token arrived; `NEVER` once it is confirmed, or without a token.
        unreachable: waiting does not help, because the client's token is above the log head or from another cluster.

        report: why the bound has its present value.
    """

    visible: Offset = UNKNOWN_OFFSET
    applied_for_all_reads: Offset = UNKNOWN_OFFSET
    applied_for_broker_state_reads: Offset = UNKNOWN_OFFSET
    applied_for_log_dir_reads: Offset = UNKNOWN_OFFSET
    in_effect_on: dict[NodeId, int] = field(default_factory=dict)
    replaying: frozenset[NodeId] = frozenset()
    strict_seq: Seq = NEVER
    best_effort_seq: Seq = NEVER
    failed_write_seq: Seq = NEVER
    all_reads_seq: Seq = NEVER
    broker_state_reads_seq: Seq = NEVER
    lost_position: Offset = UNKNOWN_OFFSET
    brokers: dict[NodeId, AfterBroker] = field(default_factory=dict)
    effective_brokers: dict[NodeId, AfterEffective] = field(default_factory=dict)
    client_token: Offset = UNKNOWN_OFFSET
    client_token_seq: Seq = NEVER
    unreachable: bool = False
    report: BoundReport = field(default_factory=BoundReport)

    def capture(self) -> "Bound":
        """Returns a copy of a session's bound for one read. Later changes to the session's bound do not affect the
        copy, except for `exempt_from_effect`.
        """
        return Bound(
            visible=self.visible,
            applied_for_all_reads=self.applied_for_all_reads,
            applied_for_broker_state_reads=self.applied_for_broker_state_reads,
            applied_for_log_dir_reads=self.applied_for_log_dir_reads,
            in_effect_on=self.in_effect_on,
            strict_seq=self.strict_seq,
            best_effort_seq=self.best_effort_seq,
            failed_write_seq=self.failed_write_seq,
            all_reads_seq=self.all_reads_seq,
            broker_state_reads_seq=self.broker_state_reads_seq,
            lost_position=self.lost_position,
            brokers=self.brokers.copy(),
            effective_brokers=self.effective_brokers.copy(),
            report=self.report.copy(),
        )

    def copy(self) -> "Bound":
        """Returns a complete copy. Unlike `capture`, this also copies the fields that belong to a single read, such as
        the client's consistency token.
        """
        return replace(
            self,
            brokers=self.brokers.copy(),
            effective_brokers=self.effective_brokers.copy(),
            report=self.report.copy(),
        )

    # Raising a bound

    def after_head(
        self, seq: Seq, why: WaitReason, *, effective: bool = False, applied: bool = True, failed: bool = False
    ) -> None:
        """Requires a broker to have reached the log head. The offset is not known yet, so this adds a placeholder. The
        first head that the sidecar requests after the time ``seq`` will replace the placeholder.

        Args:
            effective: every read also waits until its broker has applied that head, as after a change of ACLs.
            applied: reads of applied state, such as DescribeAcls, wait until their broker has applied that head.
            failed: the promise is for a write that was not acknowledged.
        """
        if seq > max(self.strict_seq, self.best_effort_seq, self.failed_write_seq):
            self.report.head_why = why
        if why in _BEST_EFFORT:
            self.best_effort_seq = max(self.best_effort_seq, seq)
        elif failed:
            self.failed_write_seq = max(self.failed_write_seq, seq)
        else:
            self.strict_seq = max(self.strict_seq, seq)
        if applied and why not in _VISIBLE_ONLY:
            self.broker_state_reads_seq = max(self.broker_state_reads_seq, seq)
        if effective:
            self.all_reads_seq = max(self.all_reads_seq, seq)

    def after_head_applied(self, seq: Seq) -> None:
        """Makes reads such as DescribeAcls wait until their broker has applied the metadata log up to the log head. The
        sidecar must request this head after the time ``seq``.
        """
        self.broker_state_reads_seq = max(self.broker_state_reads_seq, seq)

    def make_linearizable(self, arrived: Seq) -> None:
        """Makes a read see every write that was committed before the read arrived. To do so, it requires a log head
        that the sidecar requests after the time ``arrived``.

        The promises on single brokers are removed, because the head includes all that any broker had.
        """
        # A head probed after the latest of these events includes what any broker had at any of the events.
        promises = [*self.brokers.values(), *self.effective_brokers.values()]
        latest = max([arrived, *(promise.seq for promise in promises)])
        self.brokers.clear()
        self.effective_brokers.clear()
        self.after_head(latest, WaitReason.LINEARIZABLE)

    def after_broker(self, broker: Broker, seq: Seq) -> None:
        """Requires the metadata offset that ``broker`` had at the time ``seq``. This offset is not known yet, so the
        method adds a placeholder for it.

        A held response is recorded only when it is released, so the bound might already have a newer promise on the
        same broker process. In that case the newer promise stays.
        """
        former = self.brokers.get(broker.node_id)
        if former is not None and former.incarnation == broker.incarnation and former.seq > seq:
            return
        self.brokers[broker.node_id] = AfterBroker(broker.incarnation, seq)
        if former is not None and former.incarnation != broker.incarnation:
            # The former process can no longer be probed; the head includes all that the process had.
            self.after_head(former.seq, WaitReason.LOST_BROKER)

    def renew_broker(self, broker: Broker, seq: Seq) -> bool:
        """Changes the time of the placeholder for this broker's metadata offset to ``seq``, the time of a newer
        response. Returns False if the bound has no such placeholder.

        The placeholder (a promise) must be unresolved, and must refer to the broker's current process.

        The update does not change which brokers satisfy the bound, so cached routes stay valid. If the result is False,
        the caller has to add a promise with `after_broker`, and then possibly fewer brokers satisfy the bound.
        """
        former = self.brokers.get(broker.node_id)
        if former is None or former.incarnation != broker.incarnation or former.offset != UNKNOWN_OFFSET:
            return False
        self.brokers[broker.node_id] = AfterBroker(broker.incarnation, seq)
        return True

    def after_effective(self, broker: Broker, seq: Seq) -> None:
        """Requires all the changes, such as ACLs, that ``broker`` had already applied at the time ``seq``.

        The offset of these changes is not known yet, so this adds a promise (`AfterEffective`).
        """
        self.replace_broker_promises(broker.node_id, broker.incarnation)
        former = self.effective_brokers.get(broker.node_id)
        if former is None or former.seq <= seq:
            self.effective_brokers[broker.node_id] = AfterEffective(broker.incarnation, seq)

    def at_least(self, offset: Offset, *, effective: bool = False) -> None:
        """Requires a broker's metadata image to have reached ``offset``. With ``effective``, the broker must also have
        applied the offset.

        The offset must exist in the log, so pass only an offset that this cluster has reported.
        """
        if offset > self.visible:
            self._raise_visible(offset, WaitReason.EARLIER_READ)
        if effective:
            self.applied_for_all_reads = max(self.applied_for_all_reads, offset)

    def at_least_applied(self, offset: Offset) -> None:
        """Requires a broker's metadata image to have reached ``offset``. For reads such as DescribeAcls, the broker
        must also have applied the offset.
        """
        self.at_least(offset)
        self.applied_for_broker_state_reads = max(self.applied_for_broker_state_reads, offset)

    def at_least_own_write(self, offset: Offset) -> None:
        """Requires a broker to have reached ``offset``, which is the known offset of a metadata write by this session.

        Use this instead of a promise when the write's offset is already known.
        """
        if offset >= self.visible:
            self._raise_visible(offset, WaitReason.OWN_WRITE)
        self.raise_for_log_dir_reads(offset)

    def raise_for_log_dir_reads(self, offset: Offset) -> None:
        """Makes reads of a broker's log directories wait until the broker has applied ``offset``."""
        self.applied_for_log_dir_reads = max(self.applied_for_log_dir_reads, offset)

    def _raise_visible(self, offset: Offset, why: WaitReason) -> None:
        self.visible = offset
        self.report.why = why

    def include(self, writes: "Bound", *, with_effect: bool = True) -> None:
        """Adds the requirements of ``writes`` to this bound. ``writes`` is the `Bound` that a broker must reach to have
        certain metadata writes.

        Promises on brokers are not copied, because a write's bound has none. ``applied_for_all_reads`` is raised only
        if ``with_effect`` is set.
        """
        self.at_least_applied(writes.visible)
        self.after_head(writes.strict_seq, WaitReason.OWN_WRITE)
        self.after_head(writes.failed_write_seq, WaitReason.OWN_WRITE, failed=True)
        if with_effect and (writes.all_reads_seq or writes.applied_for_all_reads != UNKNOWN_OFFSET):
            self.applied_for_all_reads = max(self.applied_for_all_reads, writes.applied_for_all_reads)
            self.end_exemptions()
            self.all_reads_seq = max(self.all_reads_seq, writes.all_reads_seq)

    def require_client_token(self, offset: Offset, arrived: Seq, head: Head | None) -> None:
        """Requires ``offset``, which a client has sent with its read as a consistency token. The read waits until the
        sidecar knows that the log head has reached this offset.

        Args:
            arrived: the time at which the read arrived.
            head: the latest known head of the metadata log.
        """
        self.client_token = offset
        self.client_token_seq = arrived
        if head is not None:
            self._check_client_token(head)

    def refuse_client_token(self, arrived: Seq) -> None:
        """Marks the bound as impossible to satisfy, because the client has sent a consistency token from another
        cluster.
        """
        self.client_token_seq = arrived
        self.unreachable = True

    # Requiring that a broker has applied a change

    def require_effect(self) -> None:
        """Adds the requirement that a broker has applied a write. Having the write in its metadata image is then no
        longer enough.

        Call this on the `Bound` that says when a broker has this write.
        """
        self.applied_for_all_reads = self.visible
        self.all_reads_seq = max(self.strict_seq, self.failed_write_seq)

    def waive_effect(self) -> None:
        """Removes the requirement that a broker has applied a write. Having the write in its metadata image is then
        enough.

        Call this on the `Bound` that says when a broker has this write.
        """
        self.applied_for_all_reads = UNKNOWN_OFFSET
        self.all_reads_seq = NEVER

    def end_exemptions(self) -> None:
        """Makes every broker confirm again that it has applied ``applied_for_all_reads``. Call this when the bound gets
        another write of ACLs or credentials.

        Earlier copies of the bound do not require that write, so they keep their exemptions.
        """
        self.in_effect_on = {}

    def exempt_from_effect(self, incarnations: Mapping[NodeId, int]) -> None:
        """Records which brokers are known to have applied the session's writes, such as new ACLs. These brokers need
        not report that they have applied the offset ``applied_for_all_reads``.

        The brokers also become exempt in the copies that were made since `end_exemptions`, because these copies require
        the same writes. So a read that is already held can continue.
        """
        self.in_effect_on.update(incarnations)

    def require_replay(self, node_ids: frozenset[NodeId]) -> None:
        """Adds a stricter requirement for the brokers ``node_ids``, which are still replaying the metadata log. They
        must have applied the required offset (``visible``), and not only have it in their metadata images.

        This requirement stays even after `relax_for_outage`.
        """
        self.replaying = node_ids

    # Reports

    def note_write(self, write: AcknowledgedWrite) -> None:
        """Records the session's latest acknowledged write, for reports."""
        self.report.write = write

    def note_change(self, seq: Seq) -> None:
        """Records, for the metrics, that a write has possibly changed the metadata. ``seq`` is the time at which the
        write's response arrived.
        """
        self.report.change_seq = max(self.report.change_seq, seq)

    # Resolving promises

    def resolve_head(self, head: Head) -> None:
        """Replaces the placeholders for the log head by the offset of ``head``. A placeholder stays if it was added
        after the sidecar requested ``head``.
        """
        if (self.strict_seq or self.failed_write_seq) and NEVER < self.report.change_seq < head.probe_sent:
            self.report.change = head.offset
            self.report.change_seq = NEVER
        if NEVER < self.broker_state_reads_seq < head.probe_sent:
            lost = self.lost_position if head.is_tentative else UNKNOWN_OFFSET
            self.at_least_applied(lost)
            self.applied_for_broker_state_reads = max(self.applied_for_broker_state_reads, head.offset)
            self.broker_state_reads_seq = NEVER
        has_write = NEVER < self.strict_seq < head.probe_sent or NEVER < self.failed_write_seq < head.probe_sent
        if has_write or NEVER < self.best_effort_seq < head.probe_sent:
            if head.offset >= self.visible:
                self._raise_visible(head.offset, self.report.head_why)
            if has_write:
                self.applied_for_log_dir_reads = max(self.applied_for_log_dir_reads, head.offset)
            if self.strict_seq < head.probe_sent:
                self.strict_seq = NEVER
            if self.failed_write_seq < head.probe_sent:
                self.failed_write_seq = NEVER
            if self.best_effort_seq < head.probe_sent:
                if head.is_tentative:
                    self.at_least(self.lost_position)
                self.best_effort_seq = NEVER
                self.lost_position = UNKNOWN_OFFSET
            # The head includes all that any broker had before its probe was sent.
            self.brokers = {node_id: p for node_id, p in self.brokers.items() if p.seq >= head.probe_sent}
            self.effective_brokers = {node_id: p.limited_to(head) for node_id, p in self.effective_brokers.items()}
        if NEVER < self.all_reads_seq < head.probe_sent:
            self.applied_for_all_reads = max(self.applied_for_all_reads, head.offset)
            self.all_reads_seq = NEVER
        if self.client_token_seq:
            self._check_client_token(head)

    def resolve_confirmed_head(self, head: Head | None) -> None:
        """Replaces the placeholders for the log head by the offset of ``head``, but only if ``head`` comes from the
        leader of the controller quorum.

        If DescribeQuorum is refused, the sidecar uses the highest offset of any broker as the head. This method ignores
        such a head, because it may lack a write.
        """
        if head is not None and head.leader_epoch >= 0:
            self.resolve_head(head)

    def resolve(self, view: View) -> None:
        """Replaces as many placeholders as possible by real offsets. ``view`` supplies the log head and the brokers'
        metadata offsets.
        """
        for node_id in self.to_probe & view.brokers.keys():
            broker = view.brokers[node_id]
            self.resolve_broker(broker)
            if broker.overloaded and view.head is not None and view.head.is_confirmed:
                self._limit_to_head(node_id, view.head)
        if view.head is not None:
            self.resolve_head(view.head)

    def _limit_to_head(self, node_id: NodeId, head: Head) -> None:
        """Uses the log head in place of the unknown metadata offset of the slow broker ``node_id``. Reads then need not
        wait for the slow broker to answer a probe.

        This applies only to promises that were made before the head was requested. The promises stay, because the slow
        broker still satisfies them, and its probe might return a lower offset.
        """
        if (shown := self.brokers.get(node_id)) is not None:
            self.brokers[node_id] = shown.limited_to(head)
        if (effective := self.effective_brokers.get(node_id)) is not None:
            self.effective_brokers[node_id] = effective.limited_to(head)

    def lower_by_one_record(self, *, effective: bool) -> None:
        """Subtracts one from the offset that a broker's metadata image must reach. With ``effective``, also subtracts
        one from the offset that a broker must have applied.

        Call this only for the bound of a write, just after the log head has resolved it. `Write` explains when that is
        safe.
        """
        self.visible -= 1
        if effective:
            self.applied_for_all_reads -= 1

    def resolve_by_position(self, position: Offset) -> None:
        """Requires the metadata offset ``position`` instead of the log head. Call this when the sidecar cannot get the
        log head from the controllers.

        The caller must have checked that a broker at the offset ``position`` has the session's acknowledged writes.
        """
        self.at_least(position)
        self.strict_seq = NEVER

    def fall_back_to_highest_offset(self, offset: Offset) -> None:
        """Uses ``offset``, the highest metadata offset of any broker, in place of the log head while the controllers
        are down.

        Only the promises that stem from reads or a session's start are resolved. The promise of a write keeps waiting
        for a real head, because the write may not have reached any broker yet.
        """
        if self.best_effort_seq:
            self.at_least(max(offset, self.lost_position))
            last_write = max(self.strict_seq, self.failed_write_seq)
            if self.broker_state_reads_seq > last_write:
                self.applied_for_broker_state_reads = max(
                    self.applied_for_broker_state_reads, offset, self.lost_position
                )
                self.broker_state_reads_seq = last_write
            self.best_effort_seq = NEVER
            self.lost_position = UNKNOWN_OFFSET

    def relax_for_outage(self, offset: Offset) -> None:
        """Drops the requirements that cannot be confirmed without the controllers. Call this only once the controllers
        have been down for longer than an election takes.

        ``offset`` is the highest metadata offset of any broker. It replaces the head for writes that were not
        acknowledged.

        Offsets that had to be applied now only have to be visible. No later record will come to confirm that they are
        applied, and the brokers have had seconds to apply their images. The caller can keep this requirement for some
        brokers with `require_replay`.

        Nothing changes while an acknowledged write or a client's consistency token needs the head.
        """
        if self.strict_seq or self.client_token_seq:
            return
        self.fall_back_to_highest_offset(offset)
        if self.failed_write_seq or self.all_reads_seq:
            self.at_least(offset)
        self.at_least(
            max(self.applied_for_all_reads, self.applied_for_broker_state_reads, self.applied_for_log_dir_reads)
        )
        for node_id, promise in list(self.effective_brokers.items()):
            if promise.offset != UNKNOWN_OFFSET:
                # The promise's offset may be that of a head, which no broker will reach.
                self.at_least(min(promise.offset, offset))
                del self.effective_brokers[node_id]
        self.failed_write_seq = NEVER
        self.all_reads_seq = NEVER
        self.broker_state_reads_seq = NEVER
        self.applied_for_all_reads = UNKNOWN_OFFSET
        self.applied_for_broker_state_reads = UNKNOWN_OFFSET
        self.applied_for_log_dir_reads = UNKNOWN_OFFSET

    def _check_client_token(self, head: Head) -> None:
        if head.offset >= self.client_token:
            if self.client_token > self.visible:
                self._raise_visible(self.client_token, WaitReason.CLIENT_STATE)
            self.applied_for_broker_state_reads = max(self.applied_for_broker_state_reads, self.client_token)
            self.client_token_seq = NEVER
        elif self.client_token_seq < head.probe_sent and head.is_confirmed:
            self.unreachable = True

    def broker_changed(self, before: Broker, broker: Broker) -> None:
        """Replaces the placeholders for this broker's metadata offset by the offset that the broker has just reported.

        If the broker has restarted, the promises on its former process become a promise on the head.
        """
        self.replace_broker_promises(broker.node_id, broker.incarnation, before.visible)
        self.resolve_broker(broker)

    def resolve_broker(self, broker: Broker) -> None:
        """Replaces the placeholders for this broker's metadata offset by the offset from the broker's last probe.

        A placeholder (a promise) is resolved only if the probe was sent after the promise was made, and to the same
        broker process.
        """
        promise = self.brokers.get(broker.node_id)
        if promise is not None and promise.resolved_by(broker):
            self.at_least(broker.visible if promise.offset == UNKNOWN_OFFSET else min(broker.visible, promise.offset))
            del self.brokers[broker.node_id]
        from_effective = self.effective_brokers.get(broker.node_id)
        if (
            from_effective is not None
            and from_effective.offset == UNKNOWN_OFFSET
            and from_effective.resolved_by(broker)
        ):
            self.effective_brokers[broker.node_id] = replace(from_effective, offset=broker.visible)

    def replace_broker_promises(self, node_id: NodeId, incarnation: int, position: Offset = UNKNOWN_OFFSET) -> None:
        """Handles a broker that has restarted or left the cluster. If the bound was waiting to learn this broker's
        metadata offset, it now requires the log head instead.

        The former process cannot be probed any more, but the head includes all that it had.

        Args:
            incarnation: the broker's present incarnation; `GONE` if the broker has left.
            position: the last known metadata offset of the former process.
        """
        promise = self.brokers.get(node_id)
        if promise is not None and promise.incarnation != incarnation:
            self.after_head(promise.seq, WaitReason.LOST_BROKER)
            self.lost_position = max(self.lost_position, position)
            del self.brokers[node_id]
        from_effective = self.effective_brokers.get(node_id)
        if from_effective is not None and from_effective.incarnation != incarnation:
            if from_effective.offset == UNKNOWN_OFFSET:
                self.after_head(from_effective.seq, WaitReason.LOST_BROKER)
                self.after_head_applied(from_effective.seq)
                self.lost_position = max(self.lost_position, position)
            self.at_least_applied(from_effective.offset)
            del self.effective_brokers[node_id]

    # Comparing a bound with a broker's metadata offset

    def is_shown_by(self, broker: Broker) -> bool:
        """Returns whether the broker's metadata image has reached the required offset.

        The result is False while the bound waits for the log head. Promises on brokers are ignored.
        """
        return not self.head_promised and broker.visible >= self.visible

    def is_met_by(self, broker: Broker) -> bool:
        """Returns whether the broker meets two conditions. Its metadata image has reached the required offset, and it
        has applied the changes that affect every read, such as ACLs.

        Promises on brokers are ignored.
        """
        return self.is_shown_by(broker) and self.is_effective_on(broker)

    def is_effective_on(self, broker: Broker) -> bool:
        """Returns whether the broker is known to have applied the changes that every read depends on, such as ACLs.

        This is known either from the broker's metadata offset, or from a direct check (``in_effect_on``).
        """
        if self.all_reads_seq:
            return False
        return (
            broker.effective >= self.applied_for_all_reads
            or self.in_effect_on.get(broker.node_id) == broker.incarnation
        )

    @property
    def image_offset(self) -> Offset:
        """The offset that a broker's metadata image must reach for every read, or -1 if none is required. Unresolved
        promises are ignored.

        Reaching this offset is not enough for `is_met_by`, which also requires that the broker has applied
        ``applied_for_all_reads``.
        """
        return max(self.visible, self.applied_for_all_reads)

    @property
    def offset(self) -> Offset | None:
        """`image_offset`, or None if no offset is required or the bound still waits to learn the log head."""
        return None if self.head_promised or self.image_offset == UNKNOWN_OFFSET else self.image_offset

    @property
    def to_probe(self) -> set[NodeId]:
        """The ids of the brokers whose metadata offsets this bound requires but does not know yet. The sidecar must
        probe these brokers.
        """
        if not self.effective_brokers:
            # Most sessions read no applied state, and every read asks for this set.
            return {*self.brokers}
        return {
            *self.brokers,
            *(node_id for node_id, p in self.effective_brokers.items() if p.offset == UNKNOWN_OFFSET),
        }

    @property
    def promises(self) -> list[tuple[NodeId, AfterBroker]]:
        """All placeholders for the metadata offsets of individual brokers, as pairs of broker id and placeholder.

        They come from ``brokers`` and ``effective_brokers``.
        """
        return [*self.brokers.items(), *self.effective_brokers.items()]

    @property
    def head_promised(self) -> Seq:
        """The time at which the latest placeholder for the log head was added. It is `NEVER` if the bound does not wait
        for the log head.

        ``broker_state_reads_seq`` is not considered.
        """
        return max(
            self.strict_seq, self.best_effort_seq, self.failed_write_seq, self.all_reads_seq, self.client_token_seq
        )


def position_covers(broker: Broker, channel: Channel) -> bool:
    """Returns whether the broker's last probed metadata offset can be trusted for reads on the connection ``channel``.
    It cannot be trusted if the broker might have restarted between the probe and the opening of the connection.

    The probe must have been sent after the connection was opened, and to an address that leads to the same process.
    Otherwise the connection might lead to a restarted broker, which might be at a lower offset.
    """
    return broker.probe_sent > channel.established and broker.is_probed_at(channel.resolved_address)


def is_visible(bound: Bound, broker: Broker, channel: Channel) -> bool:
    """Returns whether the broker's metadata image is certain to contain everything that ``bound`` requires, for a read
    on the connection ``channel``.

    It is possible that the broker has not applied these changes yet. A broker process always satisfies a promise on
    itself, because its image never goes back.
    """
    if bound.head_promised or broker.lists_no_brokers:
        return False
    covered = position_covers(broker, channel)
    elsewhere = offset_of_promises(bound.promises, broker, covered=covered)
    if elsewhere is None:
        return False
    shown = channel.position if broker.positions else UNKNOWN_OFFSET
    visible = max(shown, broker.visible) if covered else shown
    return visible >= max(bound.image_offset, elsewhere)


def satisfies(
    bound: Bound, broker: Broker, channel: Channel, *, effective: bool, is_local: bool = False, shows_logs: bool = False
) -> bool:
    """Returns whether the response to a read on the connection ``channel`` is certain to include all that ``bound``
    requires.

    This is the safety rule of routing. A read that is sent although the result is False may be stale.

    Args:
        effective: the response comes from state that the broker has applied, such as ACLs, and not only from its image.
        is_local: the response has only this broker's own configs or log directories, which no other broker reports.
        shows_logs: the response has log directories, and so reveals which topics the broker has applied.
    """
    if not is_visible(bound, broker, channel):
        return False
    covered = position_covers(broker, channel)
    required = bound.applied_for_all_reads
    if covered and required != UNKNOWN_OFFSET and bound.is_effective_on(broker):
        required = UNKNOWN_OFFSET
    if effective:
        applied = must_have_applied(bound, broker, covered=covered, is_local=is_local, shows_logs=shows_logs)
        required = max(required, applied)
    if broker.node_id in bound.replaying:
        required = max(required, bound.visible)
    return required == UNKNOWN_OFFSET or (covered and broker.effective >= required)


def must_have_applied(bound: Bound, broker: Broker, *, covered: bool, is_local: bool, shows_logs: bool) -> Offset:
    """Returns the offset up to which the broker must have applied the metadata log before it answers a read such as
    DescribeAcls.

    `satisfies` and `offset_of_promises` explain the arguments.
    """
    elsewhere = None if is_local else offset_of_promises(bound.effective_brokers.items(), broker, covered=covered)
    written = bound.applied_for_log_dir_reads if shows_logs else UNKNOWN_OFFSET
    return max(bound.applied_for_broker_state_reads, written, elsewhere or UNKNOWN_OFFSET)


def offset_of_promises(
    promises: Iterable[tuple[NodeId, AfterBroker]], broker: Broker, *, covered: bool
) -> Offset | None:
    """Returns the highest offset that the placeholders in ``promises`` require ``broker`` to reach. Returns None if one
    of the required offsets is still unknown.

    Args:
        covered: the connection leads to the broker process that was probed (`position_covers`). The promises on this
            process then need no offset, because a broker's image never goes back.
    """
    highest = UNKNOWN_OFFSET
    for node_id, promise in promises:
        if covered and node_id == broker.node_id and promise.incarnation == broker.incarnation:
            continue
        if promise.offset == UNKNOWN_OFFSET:
            return None
        highest = max(highest, promise.offset)
    return highest
