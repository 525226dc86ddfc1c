"""Remembers each acknowledged write that was not confirmed at every listed broker when the sidecar stopped waiting for
it. `FinalWait` takes these writes up again.

If the cluster reports the log head and every broker's metadata offset, one offset stands for all these writes. On any
other cluster, each write keeps its checks (`final_checks`), which are used as in a `WriteSearch`:

- A broker without a metadata offset has to pass the checks itself.
- Without the log head, the first broker that passes the checks locates the write. The other brokers are then confirmed
  by their offsets, or by checks that they pass after they have reached the write's offset.

A write that undoes an earlier write would pass its checks at a broker that has neither write. So it *follows* the
earlier write: its checks count only after the broker has passed what is left of the earlier write's checks.

Unlike a search, this module never assumes that a broker has a write.
"""

from collections import deque
from collections.abc import Iterator, Sequence
from typing import Final

from tidegate.codec.api_keys import ApiKey
from tidegate.sidecar.core.cluster.checks.write_checks import CheckResult
from tidegate.sidecar.core.cluster.ids import NodeId, Seq
from tidegate.sidecar.core.cluster.view import Broker, Head
from tidegate.sidecar.core.exchanges.exchange import Exchange
from tidegate.sidecar.core.exchanges.names import Names
from tidegate.sidecar.core.routing.purgatory import NEVER_MS, DelayedOperation, Purgatory
from tidegate.sidecar.core.routing.writes.broker_checks import BrokerVerifier, CheckRequests
from tidegate.sidecar.core.routing.writes.doubts import Doubt, doubt_without_checks, is_usable, listed_brokers
from tidegate.sidecar.core.routing.writes.final_checks import FinalChecks, FinalVerifier, LatestWrites
from tidegate.sidecar.core.routing.writes.write import Write
from tidegate.sidecar.core.sessions.bounds import AfterBroker

BYTES_MAX: Final = 33_554_432
"""The most memory for the writes that keep their checks. Above this limit, the oldest writes lose their checks."""
_ENTRY_BYTES: Final = 8192
"""The memory that is counted for a write besides its request and response."""
_OBJECT_BYTES: Final = 512
"""The memory that is counted for each object in `LatestWrites`."""
CHECKED_MAX: Final = 16
"""How many writes have checks in flight at a time."""


class UnfoundWrite:
    """A write that is not confirmed at some broker, together with its checks.

    Attributes:
        names: the resources that the write concerns.
        may_recreate: a broker may still have an older topic of the same name, whose logs would pass the checks.
        follows, is_followed: the write follows an earlier write, or a later write follows this one.
    """

    def __init__(self, requests: CheckRequests, exchange: Exchange, checks: FinalChecks, write: Write) -> None:
        self.checks = checks
        # Only the response has the names of topics that were deleted by their ids.
        self.names = exchange.request.names | Names(write.deleted.exact)
        self.may_recreate = False
        self.follows = self.is_followed = False
        self._requests = requests
        self._purgatory = requests.purgatory
        self._cluster = requests.purgatory.cluster
        self._writer = exchange.connection
        self._searched: Write | None = write
        self._own = Write(requests, Names(), needs_effect=write.needs_effect)
        self._read_back = write.read_back
        # A client that asks the controller not to wait takes REQUEST_TIMED_OUT for success.
        expects_timeout = write.changes_partitions and exchange.request.timeout_ms <= 0
        self._may_not_exist = write.may_not_exist and not expects_timeout
        self._was_never_made = False
        self._verifiers: dict[NodeId, FinalVerifier] = {}
        # For each broker that has finished its checks: a promise for its metadata offset at that time.
        self._finished: dict[NodeId, AfterBroker] = {}

    @property
    def write(self) -> Write:
        """The `Write` that has the write's offset, or a promise for it. It ignores an offset that is only assumed."""
        searched = self._searched
        return self._own if searched is None or searched.bound.head_promised or searched.is_assumed else searched

    @property
    def is_asking(self) -> bool:
        """Whether some broker has not finished its checks yet."""
        return any(verifier.result is None for verifier in self._verifiers.values())

    @property
    def denied(self) -> set[str]:
        """The permissions for which brokers have refused checks."""
        return {each.denied for each in self._verifiers.values() if each.denied and each.result is CheckResult.UNKNOWN}

    @property
    def has_objects_to_record(self) -> bool:
        """Whether the write's objects still have to be added to `LatestWrites`. A write that has failed replaces no
        object, unless some broker has shown the write.
        """
        return not self.checks.is_recorded and (self._was_shown or not self._may_not_exist)

    def follow(self, earlier: "UnfoundWrite") -> None:
        """Discards what the search for this write has found at the brokers that may have lacked ``earlier``."""
        self.follows = earlier.is_followed = True
        self._searched = None
        self._read_back = {node_id: each for node_id, each in self._read_back.items() if node_id in earlier._read_back}
        self._stop_checks()

    def check_again(self) -> None:
        """Discards the checks and their results, because a later write has changed one of the checked resources."""
        self.checks.discard()
        self._stop_checks()

    def reset(self) -> None:
        """Forgets the write's offset and the results of its checks."""
        self._searched = None
        self._own.on_reset()
        self._stop_checks()

    def doubt_at(self, broker: Broker) -> Doubt:
        """Returns why the write is not confirmed at this broker."""
        cluster, write = self._cluster, self.write
        if self._was_never_made:
            return Doubt.NONE
        if broker.node_id in cluster.obstacles.refused_logins:
            return Doubt.LATE
        if not cluster.has_position(broker):
            doubt = self._doubt_without_offset(broker)
        elif not self._lacks_head or write.is_proven_at(broker):
            doubt = doubt_without_checks(write, broker, cluster)
        elif write.bound.head_promised:
            is_hopeless = self._result_at(broker) is CheckResult.UNKNOWN and not self._was_shown
            doubt = Doubt.NEEDS_HEAD if is_hopeless and cluster.head_is_denied else Doubt.LATE
        else:
            doubt = Doubt.NONE if self._result_at(broker) is CheckResult.SHOWN else Doubt.LATE
        # A write that has failed was not acknowledged, so it needs no confirmation that is impossible.
        return Doubt.NONE if self._may_not_exist and doubt is not Doubt.LATE else doubt

    def _doubt_without_offset(self, broker: Broker) -> Doubt:
        if broker.node_id in self._read_back:
            return Doubt.NONE if self._read_back[broker.node_id] else Doubt.UNPROVABLE
        if (result := self._result_at(broker)) is None:
            return Doubt.LATE
        if result is CheckResult.SHOWN and (self.checks.shows_effect or not self._awaits_effect):
            return Doubt.NONE
        if not self.checks.is_readable:
            return Doubt.UNCHECKED
        if result is CheckResult.UNKNOWN and self._verifiers[broker.node_id].denied:
            return Doubt.DENIED
        # The broker's offset has never moved. It is no real offset only if it stays behind a log head even now.
        is_constant = not self._cluster.head_is_refused and self._finished[broker.node_id].resolved_by(broker)
        return Doubt.UNPROVABLE if is_constant or not broker.positions else Doubt.LATE

    def send_checks(self, waiter: DelayedOperation, brokers: Sequence[Broker]) -> float | None:
        """Works like `Write.send_checks`."""
        if not self.checks.build_next_part():
            return None
        self._locate()
        if self._may_not_exist and self.write.bound.head_promised and not self._was_shown:
            waited_ms = self._purgatory.turn.now_ms - waiter.since_ms
            self._was_never_made = waited_ms >= self._purgatory.settings.wait_timeout_ms
        asked = [broker for broker in brokers if self.doubt_at(broker) is Doubt.LATE and self._may_ask(broker)]
        return min((self._verifier_of(waiter, broker).ask() for broker in asked), default=NEVER_MS)

    @property
    def _awaits_effect(self) -> bool:
        return self._purgatory.settings.write_barrier.awaits_effect

    @property
    def _lacks_head(self) -> bool:
        return self.write.head is None and self._cluster.head_is_refused

    @property
    def _was_shown(self) -> bool:
        return bool(self._read_back) or any(each.result is CheckResult.SHOWN for each in self._verifiers.values())

    def _result_at(self, broker: Broker) -> CheckResult | None:
        verifier = self._verifiers.get(broker.node_id)
        return verifier.result if verifier is not None and verifier.incarnation == broker.incarnation else None

    def _may_ask(self, broker: Broker) -> bool:
        """Returns whether the result of the checks would count at this broker."""
        if not is_usable(broker, self._cluster):
            return False
        if not self._cluster.has_position(broker):
            return True
        bound = self.write.bound
        shows_effect = self.checks.shows_effect and not self.may_recreate
        return self._lacks_head and (bool(bound.head_promised) or (shows_effect and bound.is_shown_by(broker)))

    def _verifier_of(self, waiter: DelayedOperation, broker: Broker) -> FinalVerifier:
        verifier = self._verifiers.get(broker.node_id)
        if verifier is None or verifier.incarnation != broker.incarnation:
            is_locating = self._cluster.has_position(broker) and self.write.bound.head_promised
            in_effect = self._awaits_effect and not is_locating
            verifier = self._verifiers[broker.node_id] = FinalVerifier(
                self._requests, waiter, broker, self.checks.checks, self._writer, self._finish, in_effect=in_effect
            )
        return verifier

    def _finish(self, verifier: BrokerVerifier) -> None:
        if self._verifiers.get(verifier.node_id) is verifier:
            self._finished[verifier.node_id] = AfterBroker(verifier.incarnation, self._purgatory.turn.seq)

    def _locate(self) -> None:
        """Sets the write's offset once a broker has passed the checks, and has then reported its metadata offset."""
        cluster = self._cluster
        for broker in cluster.with_position if self._own.bound.head_promised and self._lacks_head else ():
            if self._result_at(broker) is CheckResult.SHOWN and self._finished[broker.node_id].resolved_by(broker):
                self._own.locate(cluster.highest_position)
                self._searched = None
                self._stop_checks()
                return

    def _stop_checks(self) -> None:
        self._verifiers.clear()
        self._finished.clear()


class UnfoundWrites:
    """All acknowledged writes that are neither pending nor confirmed at every listed broker.

    Attributes:
        merged: one `Write` without checks, which stands for all writes that are no `UnfoundWrite`.
        whole_log: a log head, which stands for the writes whose responses the sidecar has not seen (see `Verdict`).
    """

    def __init__(self, purgatory: Purgatory) -> None:
        self.merged: Write | None = None
        self.whole_log: Write | None = None
        self._cluster = purgatory.cluster
        self._entries: deque[UnfoundWrite] = deque()
        self._latest = LatestWrites()
        self._bytes = 0
        # The brokers at which a write that was removed from the list has `Doubt.UNPROVABLE`.
        self._unprovable: set[NodeId] = set()

    @property
    def writes(self) -> list[Write]:
        """A `Write` for the offset of each remembered write."""
        return [*([] if self.merged is None else [self.merged]), *(entry.write for entry in self._entries)]

    @property
    def denied(self) -> list[str]:
        """The permissions for which brokers have refused checks."""
        return sorted({permission for entry in self._entries for permission in entry.denied})

    @property
    def has_unreadable(self) -> bool:
        """Whether some write has no checks because its request was too large to keep."""
        return any(not entry.checks.is_readable for entry in self._entries)

    def add_without_checks(self, write: Write) -> None:
        """Remembers the offset of a write, unless the write is confirmed at every listed broker."""
        if write.lacking(listed_brokers(self._cluster)) or write.lacks_list:
            self.merged = (self.merged or write).merged_with(write)
            self.merged.names = self.merged.deleted = Names()

    def add(self, requests: CheckRequests, exchange: Exchange, response: bytes, write: Write, *, counts: bool) -> None:
        """Remembers a write whose response is being sent, together with its checks, until the write is confirmed.

        Args:
            counts: False for a write that has arrived after the program's end. Nobody waits for this write. It replaces
                the objects of earlier writes only if it is confirmed already.
        """
        request = exchange.request
        checks = FinalChecks(request, response, self._latest, write.received, is_repeat=write.is_repeat)
        entry = UnfoundWrite(requests, exchange, checks, write)
        if request.api_key == ApiKey.CREATE_TOPICS and not write.is_repeat:
            deletions = (each for each in self._entries if each.checks.api_key == ApiKey.DELETE_TOPICS)
            entry.may_recreate = any(each.names.overlaps(entry.names) for each in deletions)
        brokers = listed_brokers(self._cluster)
        if not self._entries:
            self._latest.clear()
        is_settled = self._settle(entry, brokers, keeps_excuses=counts)
        if not (self._entries if is_settled else counts):
            return
        # The checks of earlier writes need the objects of a confirmed write too. A large write is decoded at the end,
        # and so is a write that may have to follow it. Such writes must not push the unconfirmed writes out.
        may_follow = counts and not (is_settled and self._bytes > BYTES_MAX // 2)
        unrecorded = (each for each in self._entries if each.has_objects_to_record)
        is_postponed = may_follow and any(each.names.overlaps(entry.names) for each in unrecorded)
        if is_postponed or not self._record_objects(entry, may_follow=may_follow) or entry.follows or not is_settled:
            self._entries.append(entry)
            self._bytes += _size_of(entry)
        while self._entries and (self._is_full or self._settle(self._entries[0], brokers)):
            oldest = self._entries.popleft()
            self._bytes -= _size_of(oldest)
            if not self._settle(oldest, brokers):
                self.add_without_checks(oldest.write)

    @property
    def _is_full(self) -> bool:
        return self._bytes + _OBJECT_BYTES * self._latest.count > BYTES_MAX

    def _record_objects(self, entry: UnfoundWrite, *, may_follow: bool = True) -> bool:
        """Does the next step of adding a write's objects to `LatestWrites`. Returns True if no step is left."""
        if not entry.has_objects_to_record:
            return True
        if (recorded := entry.checks.record_next_part()) is None:
            return False
        for other in self._entries:
            if other.checks.received >= entry.checks.received:
                continue
            if not recorded.resources.isdisjoint(other.checks.checked):
                other.check_again()
            # A search asks only the most advanced brokers, and these have the earlier write once its offset is known.
            is_unlocated = other.write.bound.head_promised or self._cluster.without_position
            if may_follow and is_unlocated and other.checks.received in recorded.replaced:
                entry.follow(other)
        return True

    def _settle(self, entry: UnfoundWrite, brokers: Sequence[Broker], *, keeps_excuses: bool = True) -> bool:
        """Returns whether nothing more can be learned about a write. If so, this keeps the write's excuses."""
        doubts = {broker.node_id: entry.doubt_at(broker) for broker in brokers}
        if not doubts or {*doubts.values()} - {Doubt.NONE, Doubt.UNPROVABLE} or entry.write.lacks_list:
            return False
        self._unprovable.update(node_id for node_id, doubt in doubts.items() if doubt and keeps_excuses)
        return True

    def head_confirmed(self, head: Head) -> None:
        """Passes a new head of the metadata log to the writes whose offsets are unknown."""
        for write in filter(None, (self.merged, self.whole_log)):
            write.resolve(head)
        for entry in self._entries if head.leader_epoch >= 0 else ():
            entry.write.resolve(head)

    def send_checks(self, waiter: DelayedOperation) -> float | None:
        """Works like `Write.send_checks`, for the latest `CHECKED_MAX` writes that need checks."""
        if not all(map(self._record_objects, self._entries)):
            return None
        brokers = listed_brokers(self._cluster)
        while self._entries and self._settle(self._entries[-1], brokers):
            self._bytes -= _size_of(self._entries.pop())
        retry_ms = NEVER_MS
        asking = 0
        awaited = self._first_followed(brokers)
        for entry in reversed(self._entries):
            received = entry.checks.received
            ready = [each for each in brokers if not entry.follows or received <= awaited.get(each.node_id, received)]
            if (entry_ms := entry.send_checks(waiter, ready)) is None:
                return None
            retry_ms = min(retry_ms, entry_ms)
            if (asking := asking + entry.is_asking) == CHECKED_MAX:
                break
        return retry_ms if awaited == self._first_followed(brokers) else None

    def _first_followed(self, brokers: Sequence[Broker]) -> dict[NodeId, Seq]:
        """Returns for each broker the earliest write that other writes follow, and that the broker may still lack."""
        first = {}
        for broker in brokers:
            late = (each for each in self._entries if each.is_followed and each.doubt_at(broker) is Doubt.LATE)
            if (entry := next(late, None)) is not None:
                first[broker.node_id] = entry.checks.received
        return first

    def doubts_at(self, broker: Broker) -> Iterator[Doubt]:
        """Yields the doubt about each write at this broker, starting with the latest write."""
        yield from (entry.doubt_at(broker) for entry in reversed(self._entries))
        if self.merged is not None:
            yield doubt_without_checks(self.merged, broker, self._cluster)
        if broker.node_id in self._unprovable:
            yield Doubt.UNPROVABLE

    def reset(self) -> None:
        """Forgets all offsets, because they may belong to another metadata log. The writes stay unconfirmed."""
        for write in filter(None, (self.merged, self.whole_log)):
            write.on_reset()
        for entry in self._entries:
            entry.reset()


def _size_of(entry: UnfoundWrite) -> int:
    return entry.checks.size + _ENTRY_BYTES
