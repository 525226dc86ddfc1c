"""Remembers which brokers may still have the logs of a deleted topic. Such a broker acknowledges records for the topic,
appends them to the old log, and drops them when it applies the deletion. So the sidecar refuses these records itself,
with NOT_LEADER_OR_FOLLOWER (`sidecar.net.clients.old_log_guard`), and the producer retries.

The refusal begins when a client may act on the deletion: when the DeleteTopics response is sent, or the response to a
CreateTopics for the same name. Normally the write barrier has waited for all brokers by then, and nothing is refused.

The refusal ends at a broker once that broker has applied the deletion, which it does no later than it applies a new
topic with the same name. A broker that is given up, is fenced, is no longer listed or has restarted still has to
confirm that. A visible deletion is enough only if the topic cannot have been created again. Otherwise the broker may
have published both writes in one metadata image, which lists the topic while the old log is still in place.

Before version 6, a DeleteTopics response has no topic ids. The sidecar then refuses every id that Metadata responses
have given that name. If one is the id of the new topic, the broker would have rejected it too.

The sidecar never starts or continues a refusal whose end it could not notice, for example at a broker that reports no
metadata offset. So it also forwards the records while it cannot probe a broker that answers clients (`gives_up`).
A broker that rejects the sidecar's login cannot be probed either. Its deletions are kept, so that the refusal resumes
with the login.
"""

from collections import OrderedDict
from collections.abc import Collection
from itertools import islice, takewhile
from math import inf
from typing import Final, TypeVar

from tidegate.codec.api_keys import ApiKey
from tidegate.codec.produce_topics import TopicKey
from tidegate.sidecar.core.cluster.checks.known_topics import NAME_CHARS_MAX, NewTopics
from tidegate.sidecar.core.cluster.ids import NEVER, NodeId, Seq, is_bootstrap
from tidegate.sidecar.core.cluster.view import Broker, Head, View
from tidegate.sidecar.core.exchanges.actions import WatchUses
from tidegate.sidecar.core.exchanges.connection import ClientConnection
from tidegate.sidecar.core.exchanges.exchange import Exchange, Request
from tidegate.sidecar.core.exchanges.names import Names, Resource
from tidegate.sidecar.core.messages.deleted_topics import DeletedTopics
from tidegate.sidecar.core.routing.purgatory import NEXT_HEAD, Awaited, DelayedOperation, Probes, Purgatory
from tidegate.sidecar.core.routing.settings import Barrier
from tidegate.sidecar.core.routing.writes.unapplied_deletions import TOPICS_MAX, Deletion, UnappliedDeletions
from tidegate.sidecar.core.routing.writes.use_table import UseTable
from tidegate.sidecar.core.routing.writes.write_barrier import HeldWrite
from tidegate.sidecar.core.sessions.bounds import WaitReason

ANSWER_MS: Final = 1200
"""A broker may be paused if it answers no client for this long, either after it was sent records for a deleted topic,
or around the time of a deletion. A producer that is being refused retries at least once a second by default.
"""
_CREATED_MAX: Final = 1024

_Key = TypeVar("_Key")
_Value = TypeVar("_Value")


class OldLogs:
    """Tracks the deleted topics of each broker, and says which topics of a Produce request have to be refused."""

    def __init__(self, purgatory: Purgatory, table: UseTable) -> None:
        self._purgatory = purgatory
        self._cluster = purgatory.cluster
        self._table = table
        self._held_writes: dict[Exchange, HeldWrite] = purgatory.of_kind(HeldWrite)
        self._unapplied: dict[NodeId, UnappliedDeletions] = {}
        # For each connection, the first held response that will acknowledge each deletion, in the order of responses.
        self._held: dict[ClientConnection, OrderedDict[Deletion, HeldWrite]] = {}
        # The deletions that are not acknowledged, by topic name. The key None has those with unknown topics.
        self._unacknowledged: dict[str | None, dict[Deletion, None]] = {}
        self._probing: dict[NodeId, _Probing] = {}
        # When a CreateTopics for each name last arrived or was answered. Any topic may have been created until
        # `_any_created`.
        self._created: dict[str, Seq] = {}
        self._any_created = NEVER
        # The latest deleted names for which the response had no id.
        self._deleted_names: OrderedDict[str, None] = OrderedDict()
        # The names of the latest topics in DeleteTopics requests, by the ids that clients have seen for them.
        self._names: OrderedDict[TopicKey, str] = OrderedDict()

    # Produce requests

    def watches(self, node_id: NodeId) -> bool:
        """Returns whether this broker may have an old log, so that its Produce requests have to be inspected."""
        return node_id in self._unapplied and self._unapplied[node_id].acknowledged > 0

    def refused(self, node_id: NodeId, keys: Collection[TopicKey]) -> set[TopicKey]:
        """Returns those of the topic names or ids ``keys`` whose records this broker might append to an old log."""
        deleted = self._topics_at(node_id)
        return {key for key in keys if key in deleted.keys or self._names.get(key) in deleted.without_id}

    def gives_up(self, node_id: NodeId, now_ms: float) -> bool:
        """Returns whether records for a `refused` topic are forwarded anyway, because the sidecar would not notice that
        this broker has caught up.

        That is so if the broker has answered clients for ``wait_timeout_ms`` while it could not be probed, and also
        after the latest deletion. A paused broker does not qualify. When it resumes, it reads the waiting records
        before it applies the deletion.

        A broker also counts as not probed while the sidecar cannot log in to fetch the log head for its deletions.
        """
        broker, answers = self._cluster.view.brokers.get(node_id), self._cluster.answers[node_id]
        if broker is not None and _can_be_probed(broker) and not self._offsets_await_head(node_id):
            return False
        has_answered_since = answers.last_ms > self._topics_at(node_id).answered_ms
        return has_answered_since and answers.duration_ms(now_ms) >= self._purgatory.settings.wait_timeout_ms

    def _offsets_await_head(self, node_id: NodeId) -> bool:
        """Returns whether the offsets of all of a broker's deletions are unknown, and DescribeQuorum fails."""
        oldest = next(iter(self._topics_at(node_id).deletions), None)
        return oldest is not None and bool(oldest.bound.head_promised) and self._cluster.head_is_refused

    def seems_healthy(self, node_id: NodeId, now_ms: float) -> bool:
        """Returns whether nothing suggests that a broker is late, although some of its topics are `refused`.

        That happens if a client creates a topic without waiting for the response to its deletion. Even a healthy broker
        then needs the next record of the metadata log to confirm the deletion.
        """
        deletions = (each for each in self._topics_at(node_id).deletions if each.is_acknowledged)
        return all(each.was_visible and self._is_prompt(each, now_ms) for each in deletions)

    def _is_prompt(self, deletion: Deletion, now_ms: float) -> bool:
        return now_ms < deletion.answered_ms + self._purgatory.settings.wait_timeout_ms

    def may_be_deleted(self, node_id: NodeId, key: TopicKey) -> bool:
        """Returns whether a topic that is not `refused` might still have an old log at this broker, because the sidecar
        does not know all names or ids of the deleted topics.
        """
        deleted = self._topics_at(node_id)
        if isinstance(key, bytes) and deleted.without_id and deleted.is_complete:
            name = self.name_of(key)
            return name is None or name in deleted.without_id
        return not deleted.is_complete

    def name_of(self, topic_id: bytes) -> str | None:
        """Returns the name that a client has seen for this topic id, or None if the sidecar remembers none."""
        return self._names.get(topic_id) or self._cluster.log.topics.name_of(topic_id)

    def records_arrived(self, node_id: NodeId) -> None:
        """Handles a Produce request with a `refused` topic. Probes the broker, and watches whether it is paused."""
        self._cluster.answers[node_id].expect(self._purgatory.turn.now_ms + ANSWER_MS)
        self._probe(node_id)

    def _probe(self, node_id: NodeId) -> None:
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

    def _topics_at(self, node_id: NodeId) -> UnappliedDeletions:
        return self._unapplied.get(node_id) or UnappliedDeletions()

    # Writes

    def write_arrived(self, request: Request) -> None:
        """Records which topics a client is about to create or delete."""
        if request.api_key == ApiKey.CREATE_TOPICS:
            self._note_created(request.names)
        elif request.api_key == ApiKey.DELETE_TOPICS:
            # Look up the topics now, because `KnownTopics` forgets a topic as soon as a response reports it as missing.
            for kind, text in islice(request.names.exact, TOPICS_MAX):
                if name := self.name_of(bytes.fromhex(text)) if kind is Resource.TOPIC_ID else text:
                    self._remember_ids(name)

    def _remember_ids(self, name: str) -> None:
        for topic_id in self._cluster.log.topics.ids_of(name):
            _remember(self._names, topic_id, name)

    def _note_created(self, names: Names) -> None:
        if names.prefixes or len(self._created) + len(names) > _CREATED_MAX:
            self._created.clear()
            self._any_created = self._purgatory.turn.seq
        else:
            self._created.update((name[:NAME_CHARS_MAX], self._purgatory.turn.seq) for _, name in names.exact)

    def creation_answered(self, exchange: Exchange) -> None:
        """Records a CreateTopics response. Call this after the `WriteBarrier` has decided whether to hold it."""
        created = exchange.request.names
        self._note_created(created)
        # Another client's deletion may be held for longer than this response.
        names = self._unacknowledged if created.prefixes else [None, *(name for _, name in created.exact)]
        for deletion in dict.fromkeys(each for name in names for each in self._unacknowledged.get(name, ())):
            self._acknowledge_with_response(exchange, deletion)

    def deletion_answered(self, exchange: Exchange, topics: DeletedTopics) -> None:
        """Records a DeleteTopics response. Call this after the `WriteBarrier` has decided whether to hold it."""
        if topics != DeletedTopics() and self._purgatory.settings.write_barrier is not Barrier.NONE:
            for name in topics.without_id:
                _remember(self._deleted_names, name, None)
                self._remember_ids(name)
            self._add(exchange, Deletion(topics, exchange.arrived, self._purgatory.turn.now_ms))

    def _add(self, exchange: Exchange, deletion: Deletion) -> None:
        cluster = self._cluster
        for name in deletion.index_keys:
            self._unacknowledged.setdefault(name, {})[deletion] = None
        deletion.bound.after_head(self._purgatory.turn.seq, WaitReason.OWN_WRITE)
        # A broker that is not listed keeps its clients, and may be listed again before it has caught up.
        for node_id in {*cluster.view.brokers, *cluster.members.fenced, *cluster.log.highest_offsets}:
            if not is_bootstrap(node_id):
                self._unapplied.setdefault(node_id, UnappliedDeletions()).add(deletion)
                # A paused broker may get no further request, because its producers have reached their in-flight limit.
                answers = cluster.answers[node_id]
                answers.expect(answers.last_ms + ANSWER_MS)
        self._acknowledge_with_response(exchange, deletion)

    def _acknowledge_with_response(self, exchange: Exchange, deletion: Deletion) -> None:
        if (held := self._held_writes.get(exchange)) is None:
            self._acknowledge(deletion)
        else:
            self._held.setdefault(exchange.connection, OrderedDict()).setdefault(deletion, held)

    def responses_released(self, connection: ClientConnection) -> None:
        """Starts to refuse records for the deletions of this connection whose responses are no longer held."""
        waiting = self._held.get(connection)
        while waiting and not next(iter(waiting.values())).is_waiting:
            deletion, held = waiting.popitem(last=False)
            if deletion.bound.head_promised and (offset := held.write.bound.offset) is not None:
                # The cluster refuses DescribeQuorum, and a `WriteSearch` has found the offset.
                deletion.bound.resolve_by_position(offset)
            self._acknowledge(deletion)
        if not waiting:
            self._held.pop(connection, None)

    def _acknowledge(self, deletion: Deletion) -> None:
        behind = {node_id: each for node_id, each in self._unapplied.items() if deletion in each.deletions}
        newly_watched = {node_id for node_id, unapplied in behind.items() if not unapplied.acknowledged}
        if not deletion.is_acknowledged:
            deletion.is_acknowledged = True
            for name in deletion.index_keys:
                del self._unacknowledged[name][deletion]
                if not self._unacknowledged[name]:
                    del self._unacknowledged[name]
            deletion.was_visible = all(map(deletion.bound.is_shown_by, self._cluster.view.brokers.values()))
            for unapplied in behind.values():
                unapplied.count_acknowledged(deletion)
        for node_id in behind:
            self._forget_applied(node_id, [deletion])
        if (watched := set(filter(self.watches, newly_watched))) and watched & self._table.brokers_with_records():
            self._purgatory.turn.add(WatchUses())

    def _may_be_recreated(self, deletion: Deletion) -> bool:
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
        if _can_be_probed(broker) != _can_be_probed(before):
            # For `gives_up`, only the answers since the probe has failed count.
            self._cluster.answers[broker.node_id].expect(-inf)
        self.review(broker.node_id)
        if broker.visible > before.visible and self.watches(broker.node_id):
            oldest = next(iter(self._unapplied[broker.node_id].deletions))
            if oldest.bound.is_shown_by(broker):
                self._probe(broker.node_id)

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
            # The latest deletions may still wait for the log head, and cannot be over before it has arrived.
            located = takewhile(lambda each: self._lacks_head or not each.bound.head_promised, shown)
            self._forget_applied(node_id, list(located))

    def awaited_at(self, node_id: NodeId) -> Awaited:
        """Returns what the sidecar has to learn next, to end the refusal at a broker that it `watches`."""
        if next(reversed(self._unapplied[node_id].deletions)).bound.head_promised and not self._lacks_head:
            return NEXT_HEAD
        node_ids = frozenset({node_id})
        return Awaited(Probes(brokers=node_ids, is_relaxed=True), next_probe=node_ids)

    def reset(self) -> None:
        """Forgets all deletions, because the metadata log was replaced, or the brokers hide their offsets."""
        self._unapplied.clear()
        self._held.clear()
        self._unacknowledged.clear()

    def _forget_applied(self, node_id: NodeId, deletions: list[Deletion]) -> None:
        unapplied = self._unapplied[node_id]
        broker = self._cluster.view.brokers.get(node_id) or Broker(node_id=node_id)
        for deletion in deletions:
            if self._is_over(deletion, broker):
                unapplied.remove(deletion)
        if not unapplied.deletions:
            del self._unapplied[node_id]
            self._probing.pop(node_id, None)

    def _is_over(self, deletion: Deletion, broker: Broker) -> bool:
        """Returns whether the broker no longer appends records to the deleted logs, or the sidecar cannot find that
        out.
        """
        bound = deletion.bound
        if self._hides_offset(broker):
            return True
        if bound.head_promised:
            return deletion.is_acknowledged and (self._cluster.head_is_denied or self._cluster.head_tracker.is_outage)
        if not bound.is_shown_by(broker):
            return False
        # Without the log head, the sidecar cannot tell whether a later record will ever confirm the deletion.
        if broker.presumed.effective >= bound.visible or self._lacks_head:
            return True
        # While a broker is stuck, a producer or a program without this sidecar has time to create the topic again.
        return self._is_prompt(deletion, self._purgatory.turn.now_ms) and not self._may_be_recreated(deletion)

    def _hides_offset(self, broker: Broker) -> bool:
        """Returns whether the broker's metadata offset is unknown, and no later login would show it."""
        cluster = self._cluster
        return cluster.offsets_are_hidden or not (broker.positions or cluster.offset_awaits_login(broker.node_id))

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


def _can_be_probed(broker: Broker) -> bool:
    return broker.up and broker.positions


def _remember(latest: OrderedDict[_Key, _Value], key: _Key, value: _Value) -> None:
    """Adds an entry, and drops the oldest entry if there are more than `TOPICS_MAX`."""
    latest[key] = value
    latest.move_to_end(key)
    if len(latest) > TOPICS_MAX:
        latest.popitem(last=False)
