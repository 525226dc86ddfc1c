"""Remembers which brokers may still have the logs of a deleted topic. Such a broker acknowledges records for the topic,
appends them to the old log, and drops them when it applies the deletion. So the sidecar refuses these records itself,
with NOT_LEADER_OR_FOLLOWER (`sidecar.net.clients.old_log_guard`), and the producer retries.

The refusal begins when a client may act on the deletion: when the DeleteTopics response is sent, or when a CreateTopics
for the same name is answered. Normally the write barrier has waited for all brokers by then, and nothing is refused.

The refusal ends at a broker once that broker has applied the deletion, which it does no later than it applies a new
topic with the same name. A broker that is given up, is fenced, is no longer listed or has restarted still has to
confirm that. A visible deletion is enough only if the topic cannot have been created again. Otherwise the broker may
have published both writes in one metadata image, which lists the topic while the old log is still in place.

Before version 6, a DeleteTopics response has no topic ids. The sidecar then refuses every id that Metadata responses
have given that name. If one is the id of the new topic, the broker would have rejected it too.

The sidecar never starts or continues a refusal whose end it could not notice, for example at a broker that reports no
metadata offset.
"""

from collections import OrderedDict, deque
from collections.abc import Collection
from contextlib import suppress
from dataclasses import dataclass, field
from itertools import islice, takewhile
from typing import Final, NamedTuple, TypeVar

from tidegate.codec import CodecError, decode_response
from tidegate.codec.api_keys import ApiKey
from tidegate.codec.error_codes import ErrorCode
from tidegate.codec.headers import response_body_offset
from tidegate.codec.produce_topics import TopicKey
from tidegate.sidecar.core.cluster.checks.known_topics import NAME_CHARS_MAX, NewTopics
from tidegate.sidecar.core.cluster.ids import NEVER, NodeId, Seq, is_bootstrap
from tidegate.sidecar.core.cluster.view import Broker, Head, View
from tidegate.sidecar.core.exchanges.actions import WatchUses
from tidegate.sidecar.core.exchanges.connection import ClientConnection
from tidegate.sidecar.core.exchanges.exchange import Exchange, Request
from tidegate.sidecar.core.exchanges.names import Names
from tidegate.sidecar.core.routing.purgatory import NEXT_HEAD, Awaited, DelayedOperation, Probes, Purgatory
from tidegate.sidecar.core.routing.settings import Barrier
from tidegate.sidecar.core.routing.writes.use_table import UseTable
from tidegate.sidecar.core.routing.writes.write_barrier import HeldWrite
from tidegate.sidecar.core.sessions.bounds import Bound, WaitReason

TOPICS_MAX: Final = 10_000
"""How many deleted topics are remembered for one broker. Beyond that, the oldest deletions are forgotten."""
RESPONSE_BYTES_MAX: Final = 262_144
"""The size of the largest DeleteTopics response that is decoded. The decoding does not yield to the event loop."""
_CREATED_MAX: Final = 1024
_GONE: Final = (ErrorCode.NONE, ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, ErrorCode.UNKNOWN_TOPIC_ID)
"""The error codes with which DeleteTopics says that a topic does not exist now. After any other error, such as a
timeout, the topic may still be in use.
"""

_Key = TypeVar("_Key")
_Value = TypeVar("_Value")


class DeletedTopics(NamedTuple):
    """The names and ids of deleted topics.

    Attributes:
        without_id: the names for which the DeleteTopics response had no id.
        is_complete: False if further topics were deleted, of which not even the names are known.
    """

    names: frozenset[str] = frozenset()
    ids: frozenset[bytes] = frozenset()
    without_id: frozenset[str] = frozenset()
    is_complete: bool = True

    @property
    def size(self) -> int:
        """How much these topics count toward `TOPICS_MAX`."""
        return max(len(self.names), len(self.ids), 1)


@dataclass(eq=False, slots=True)
class _Deletion:
    """One DeleteTopics request that has been answered.

    Attributes:
        arrived: the sequence number of the event in which the request arrived.
        bound: the metadata offset from which a broker has the deletion.
        is_acknowledged: a client may act on the deletion, so records are refused.
    """

    topics: DeletedTopics
    arrived: Seq
    answered_ms: float
    bound: Bound = field(default_factory=Bound)
    is_acknowledged: bool = False


class _Unapplied:
    """The deletions that one broker is not known to have applied, the oldest first.

    Attributes:
        acknowledged: how many of the deletions are acknowledged.
    """

    def __init__(self) -> None:
        self.deletions: dict[_Deletion, None] = {}
        self.acknowledged = 0
        self._size = 0
        # The latest deletion that has not fitted into `TOPICS_MAX`. It stands for the earlier ones too.
        self._forgotten: _Deletion | None = None
        self._topics: DeletedTopics | None = None

    def add(self, deletion: _Deletion) -> None:
        self.deletions[deletion] = None
        self._size += deletion.topics.size
        while self._size > TOPICS_MAX:
            if self._forgotten is not None:
                self.remove(self._forgotten)
            self._forgotten = next(iter(self.deletions))
            self._size -= self._forgotten.topics.size
            self._topics = None

    def count_acknowledged(self) -> None:
        self.acknowledged += 1
        self._topics = None

    def remove(self, deletion: _Deletion) -> None:
        del self.deletions[deletion]
        self.acknowledged -= deletion.is_acknowledged
        self._topics = None
        if deletion is self._forgotten:
            self._forgotten = None
        else:
            self._size -= deletion.topics.size

    @property
    def topics(self) -> DeletedTopics:
        """The topics of the acknowledged deletions."""
        if self._topics is None:
            parts = [each.topics for each in self.deletions if each.is_acknowledged and each is not self._forgotten]
            self._topics = DeletedTopics(
                frozenset().union(*(part.names for part in parts)),
                frozenset().union(*(part.ids for part in parts)),
                frozenset().union(*(part.without_id for part in parts)),
                self._forgotten is None and all(part.is_complete for part in parts),
            )
        return self._topics


class OldLogs:
    """Tracks the deleted topics of each broker, and says which topics of a Produce request have to be refused."""

    def __init__(self, purgatory: Purgatory, table: UseTable) -> None:
        self._purgatory = purgatory
        self._cluster = purgatory.cluster
        self._table = table
        self._held_writes: dict[Exchange, HeldWrite] = purgatory.of_kind(HeldWrite)
        self._unapplied: dict[NodeId, _Unapplied] = {}
        self._held: dict[ClientConnection, deque[tuple[HeldWrite, _Deletion]]] = {}
        self._probing: dict[NodeId, _Probing] = {}
        # When a CreateTopics for each name last arrived or was answered. Any topic may have been created until
        # `_any_created`.
        self._created: dict[str, Seq] = {}
        self._any_created = NEVER
        # The latest names in DeleteTopics requests, and the ids that clients have seen for these names.
        self._deleted_names: OrderedDict[str, None] = OrderedDict()
        self._names: OrderedDict[TopicKey, str] = OrderedDict()

    # Produce requests

    def watches(self, node_id: NodeId) -> bool:
        """Returns whether this broker may have an old log, so that its Produce requests have to be inspected."""
        return node_id in self._unapplied and self._unapplied[node_id].acknowledged > 0

    def refused(self, node_id: NodeId, keys: Collection[TopicKey]) -> set[TopicKey]:
        """Returns those of the topic names or ids ``keys`` whose records this broker might append to an old log."""
        deleted = self._topics_at(node_id)
        return {
            key
            for key in keys
            if key in deleted.names or key in deleted.ids or self._names.get(key) in deleted.without_id
        }

    def may_be_deleted(self, node_id: NodeId, key: TopicKey) -> bool:
        """Returns whether a topic that is not `refused` might still have an old log at this broker, because the sidecar
        does not know all names or ids of the deleted topics.
        """
        deleted = self._topics_at(node_id)
        if isinstance(key, bytes) and deleted.without_id and deleted.is_complete:
            name = self._names.get(key) or self._cluster.log.topics.name_of(key)
            return name is None or name in deleted.without_id
        return not deleted.is_complete

    def probe(self, node_id: NodeId) -> None:
        """Probes a broker for a while, so that the refusal ends soon after the broker has caught up."""
        if self.watches(node_id) and not (node_id in self._probing and self._probing[node_id].is_waiting):
            self._probing[node_id] = _Probing(self._purgatory, self, node_id)
            self._purgatory.add(self._probing[node_id])

    def topics_seen(self, new: NewTopics) -> None:
        """Records the ids that a Metadata response has for deleted names. A stale response can tell a producer an old
        id that the sidecar has not seen before the deletion.
        """
        for part in new.parts:
            for name in part.topics.keys() & self._deleted_names.keys():
                _remember(self._names, part.topics[name].topic_id, name)

    def _topics_at(self, node_id: NodeId) -> DeletedTopics:
        return self._unapplied[node_id].topics if node_id in self._unapplied else DeletedTopics()

    # Writes

    def write_arrived(self, request: Request) -> None:
        """Records which topics a client is about to create or delete."""
        if request.api_key == ApiKey.CREATE_TOPICS:
            self._note_created(request.names)
        elif request.api_key == ApiKey.DELETE_TOPICS:
            # Look up the ids now, because `KnownTopics` forgets a topic as soon as a response reports it as missing.
            for _, name in islice(request.names.exact, TOPICS_MAX):
                _remember(self._deleted_names, name[:NAME_CHARS_MAX], None)
                for topic_id in self._cluster.log.topics.ids_of(name):
                    _remember(self._names, topic_id, name)

    def _note_created(self, names: Names) -> None:
        if names.prefixes or len(self._created) + len(names) > _CREATED_MAX:
            self._created.clear()
            self._any_created = self._purgatory.turn.seq
        else:
            self._created.update((name[:NAME_CHARS_MAX], self._purgatory.turn.seq) for _, name in names.exact)

    def write_answered(self, exchange: Exchange, payload: bytes) -> None:
        """Records the response to a metadata write. Call this after the `WriteBarrier` has decided whether to hold
        it.
        """
        request = exchange.request
        if request.api_key == ApiKey.CREATE_TOPICS:
            self._note_created(request.names)
            # Another client's deletion may be held for longer than this response.
            for held in self._held.values():
                for _, deletion in held:
                    if not deletion.is_acknowledged and self._may_be_recreated(deletion):
                        self._acknowledge(deletion)
        elif request.api_key == ApiKey.DELETE_TOPICS and self._purgatory.settings.write_barrier is not Barrier.NONE:
            topics = deleted_topics_in(payload, request.api_version)
            if topics != DeletedTopics():
                self._add(exchange, _Deletion(topics, exchange.arrived, self._purgatory.turn.now_ms))

    def _add(self, exchange: Exchange, deletion: _Deletion) -> None:
        cluster = self._cluster
        deletion.bound.after_head(self._purgatory.turn.seq, WaitReason.OWN_WRITE)
        # A broker that is not listed keeps its clients, and may be listed again before it has caught up.
        for node_id in {*cluster.view.brokers, *cluster.members.fenced, *cluster.log.highest_offsets}:
            if not is_bootstrap(node_id):
                self._unapplied.setdefault(node_id, _Unapplied()).add(deletion)
        if (held := self._held_writes.get(exchange)) is None:
            self._acknowledge(deletion)
        else:
            self._held.setdefault(exchange.connection, deque()).append((held, deletion))

    def responses_released(self, connection: ClientConnection) -> None:
        """Starts to refuse records for the deletions of this connection whose responses are no longer held."""
        waiting = self._held.get(connection)
        while waiting and not waiting[0][0].is_waiting:
            held, deletion = waiting.popleft()
            if deletion.bound.head_promised and (offset := held.write.bound.offset) is not None:
                # The cluster refuses DescribeQuorum, and a `WriteSearch` has found the offset.
                deletion.bound.resolve_by_position(offset)
            self._acknowledge(deletion)
        if not waiting:
            self._held.pop(connection, None)

    def _acknowledge(self, deletion: _Deletion) -> None:
        behind = {node_id: each for node_id, each in self._unapplied.items() if deletion in each.deletions}
        newly_watched = {node_id for node_id, unapplied in behind.items() if not unapplied.acknowledged}
        if not deletion.is_acknowledged:
            deletion.is_acknowledged = True
            for unapplied in behind.values():
                unapplied.count_acknowledged()
        for node_id in behind:
            self._forget_applied(node_id, [deletion])
        if (watched := set(filter(self.watches, newly_watched))) and watched & self._table.brokers_with_records():
            self._purgatory.turn.add(WatchUses())

    def _may_be_recreated(self, deletion: _Deletion) -> bool:
        """Returns whether a client of this sidecar has possibly created one of the deleted topics again."""
        if not deletion.topics.is_complete:
            return max([self._any_created, *self._created.values()]) > deletion.arrived
        names = self._created.keys() & deletion.topics.names
        return self._any_created > deletion.arrived or any(self._created[name] > deletion.arrived for name in names)

    # News about the cluster

    def head_confirmed(self, head: Head) -> None:
        """Passes a new head of the metadata log to the deletions whose offsets are unknown."""
        unresolved = {
            deletion
            for unapplied in self._unapplied.values()
            for deletion in takewhile(lambda each: each.bound.head_promised, reversed(unapplied.deletions))
        }
        for deletion in unresolved:
            deletion.bound.resolve_confirmed_head(head)
        for node_id in list(self._unapplied) if unresolved else ():
            self.review(node_id)

    def broker_changed(self, before: Broker, broker: Broker) -> None:
        """Forgets the deletions that a broker has applied. If a deletion has only become visible there, the broker is
        probed until it reports a later record.
        """
        self.review(broker.node_id)
        if broker.visible > before.visible and self.watches(broker.node_id):
            oldest = next(iter(self._unapplied[broker.node_id].deletions))
            if oldest.bound.is_shown_by(broker):
                self.probe(broker.node_id)

    def review(self, node_id: NodeId) -> None:
        """Forgets the deletions that a broker has applied."""
        broker = self._cluster.view.brokers.get(node_id)
        if broker is None or (unapplied := self._unapplied.get(node_id)) is None:
            return
        if self._hides_offset(broker):
            self._forget_applied(node_id, list(unapplied.deletions))
        else:
            # Offsets rise from one deletion to the next, so a stuck broker costs only one comparison.
            shown = takewhile(lambda each: each.bound.visible <= broker.visible, unapplied.deletions)
            self._forget_applied(node_id, list(shown))

    def awaited_at(self, node_id: NodeId) -> Awaited:
        """Returns what the sidecar has to learn next, to end the refusal at a broker that it `watches`."""
        if next(reversed(self._unapplied[node_id].deletions)).bound.head_promised and not self._lacks_head:
            return NEXT_HEAD
        node_ids = frozenset({node_id})
        return Awaited(Probes(brokers=node_ids, is_relaxed=True), next_probe=node_ids)

    def reset(self) -> None:
        """Forgets all deletions, because their offsets belong to a metadata log that was replaced."""
        self._unapplied.clear()
        self._held.clear()

    def _forget_applied(self, node_id: NodeId, deletions: list[_Deletion]) -> None:
        unapplied = self._unapplied[node_id]
        broker = self._cluster.view.brokers.get(node_id) or Broker(node_id=node_id)
        for deletion in deletions:
            if self._is_over(deletion, broker):
                unapplied.remove(deletion)
        if not unapplied.deletions:
            del self._unapplied[node_id]
            self._probing.pop(node_id, None)

    def _is_over(self, deletion: _Deletion, broker: Broker) -> bool:
        """Returns whether the broker no longer appends records to the deleted logs, or the sidecar cannot find that
        out.
        """
        bound, purgatory = deletion.bound, self._purgatory
        if self._hides_offset(broker):
            return True
        if bound.head_promised:
            return deletion.is_acknowledged and self._lacks_head
        if not bound.is_shown_by(broker):
            return False
        # Without the log head, the sidecar cannot tell whether a later record will ever confirm the deletion.
        if broker.presumed.effective >= bound.visible or self._lacks_head:
            return True
        # While a broker is stuck, a producer or a program without this sidecar has time to create the topic again.
        is_prompt = purgatory.turn.now_ms < deletion.answered_ms + purgatory.settings.wait_timeout_ms
        return is_prompt and not self._may_be_recreated(deletion)

    def _hides_offset(self, broker: Broker) -> bool:
        return self._cluster.has_no_offsets or not broker.positions

    @property
    def _lacks_head(self) -> bool:
        return self._cluster.head_is_refused or self._cluster.head_tracker.is_outage


class _Probing(DelayedOperation):
    """Has one broker probed until it has no old logs, but for at most ``wait_timeout_ms``."""

    def __init__(self, purgatory: Purgatory, old_logs: OldLogs, node_id: NodeId) -> None:
        super().__init__(purgatory.turn.now_ms, purgatory.turn.now_ms + purgatory.settings.wait_timeout_ms)
        self._purgatory = purgatory
        self._old_logs = old_logs
        self._node_id = node_id

    def try_complete(self, woken_by: View) -> None:
        self._old_logs.review(self._node_id)
        if self._old_logs.watches(self._node_id):
            self._purgatory.watch(self, self._old_logs.awaited_at(self._node_id))
        else:
            self._purgatory.remove(self)

    def on_expiration(self) -> None:
        self._purgatory.remove(self)


def _remember(latest: OrderedDict[_Key, _Value], key: _Key, value: _Value) -> None:
    """Adds an entry, and drops the oldest entry if there are more than `TOPICS_MAX`."""
    latest[key] = value
    latest.move_to_end(key)
    if len(latest) > TOPICS_MAX:
        latest.popitem(last=False)


def deleted_topics_in(payload: bytes, api_version: int) -> DeletedTopics:
    """Returns the topics that no longer exist according to a DeleteTopics response."""
    if len(payload) <= RESPONSE_BYTES_MAX:
        with suppress(CodecError):
            start = response_body_offset(payload, ApiKey.DELETE_TOPICS, api_version)
            results = decode_response(ApiKey.DELETE_TOPICS, api_version, payload, start)["responses"]
            gone = [
                (name, each.get("topic_id", b""))
                for each in results
                if each["error_code"] in _GONE and len(name := each["name"] or "") <= NAME_CHARS_MAX
            ]
            return DeletedTopics(
                frozenset(name for name, _ in gone if name),
                frozenset(topic_id for _, topic_id in gone if any(topic_id)),
                frozenset(name for name, topic_id in gone if name and not any(topic_id)),
            )
    return DeletedTopics(is_complete=False)
