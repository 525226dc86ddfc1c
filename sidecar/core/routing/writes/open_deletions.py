"""Keeps Metadata requests from creating a topic automatically while a client deletes that topic and creates it again.

The write barrier holds the DeleteTopics response, so a running producer or consumer notices the deletion before the
deleting client does. Its next Metadata request would create the topic, and the deleting client's own CreateTopics would
fail with TOPIC_ALREADY_EXISTS. These rules prevent that:

1. A deletion is *open* from the arrival of its request until `HEAD_START_MS` after its response has left, or its client
   has disconnected. A CreateTopics for the same name keeps the deletion open until that response has left too.
   After a request that has deleted nothing, the next one for that topic opens a deletion only once Kafka has executed
   it. Otherwise a client that keeps retrying would never let a producer create the topic.
2. Meanwhile, a Metadata request that names the topic is sent with automatic creation turned off. Its response reports a
   missing topic with LEADER_NOT_AVAILABLE, because librdkafka fails the records of an unknown topic. If unrelated
   topics are missing too, the request is sent once for those alone, which creates them, and is then repeated.
3. If the request names no unrelated topic, its response is held once, until the deletion has closed, because some
   clients count their attempts. The request is then sent as its client wrote it. The client gets the held response
   instead if the request cannot wait, or if a write or an unrelated read is behind it on the connection.
4. An idempotent producer has to learn at once that its topic is missing. Otherwise it keeps sending, and a later batch
   can become the first in the new log. Kafka then refuses the earlier batches with OUT_OF_ORDER_SEQUENCE_NUMBER until
   they expire. So the first such response on a connection that carries records is not held, and neither is any response
   for the libraries in `OUTLASTS_MISSING_TOPIC`.

A topic is *unrelated* if it has no open deletion, and was not deleted in the last `RELATED_MS`.
"""

from collections import OrderedDict
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from math import inf
from typing import Final

from tidegate.codec.api_keys import ApiKey
from tidegate.sidecar.core.cluster.checks.known_topics import NAME_CHARS_MAX, NOT_THERE_YET
from tidegate.sidecar.core.cluster.view import Channel, View
from tidegate.sidecar.core.exchanges.actions import Outcome
from tidegate.sidecar.core.exchanges.connection import ClientConnection
from tidegate.sidecar.core.exchanges.exchange import DELIVERED, READY, Exchange, Request
from tidegate.sidecar.core.exchanges.libraries import OUTLASTS_MISSING_TOPIC
from tidegate.sidecar.core.exchanges.names import Name, Resource
from tidegate.sidecar.core.messages.write_outcomes import WriteOutcome
from tidegate.sidecar.core.routing.held_responses import HeldResponse, ResponseOwner
from tidegate.sidecar.core.routing.purgatory import NOTHING, Awaited, DelayedOperation
from tidegate.sidecar.core.sessions.apis import Kind
from tidegate.sidecar.core.sessions.bounds import WaitReason

HEAD_START_MS: Final = 100
"""How long the deleting client has to send its CreateTopics."""
RELATED_MS: Final = 30_000
"""How long a deleted topic also waits for the deletions of other topics in the same request. A client may delete its
topics one by one, and then create them all.
"""
DELETED_MAX: Final = 10_000
"""Limits the memory for the names of deleted topics. The oldest names are discarded first."""
UNDELETED_MAX: Final = 10_000
"""Limits the memory for the names of topics whose latest DeleteTopics has deleted nothing.

At this number of names, all are discarded. The next retry for each of these topics then counts as a first request.
"""


@dataclass(slots=True)
class _OpenTopic:
    """A topic whose deletion is open.

    Attributes:
        writes: how many DeleteTopics and CreateTopics requests keep the deletion open.
        told: the ids of the connections that have learned since the latest DeleteTopics that the topic is missing.
    """

    writes: int = 0
    told: set[int] = field(default_factory=set)


class OpenDeletions:
    """Tracks the open deletions by topic name, and holds the Metadata responses that have to wait for them."""

    def __init__(self, owner: ResponseOwner) -> None:
        self.owner = owner
        self._purgatory = owner.purgatory
        self._open: dict[Name, _OpenTopic] = {}
        # The topics whose latest DeleteTopics has deleted nothing, and that no client has asked to create since.
        self._undeleted: set[Name] = set()
        # The time at which each topic was last deleted, the oldest first.
        self._deleted_ms: OrderedDict[Name, float] = OrderedDict()
        # The topics that each write keeps open. A connection's writes are in the order of their responses.
        self._writes: dict[ClientConnection, OrderedDict[Exchange, set[Name]]] = {}

    # Writes

    def write_arrived(self, write: Exchange) -> None:
        """Opens a deletion for a DeleteTopics, or keeps it open for a CreateTopics.

        Any write also ends the holds of its own connection, because a read must not be repeated behind a later write.
        """
        self._end_holds_before(write)
        request = write.request
        if request.api_key == ApiKey.DELETE_TOPICS:
            names = request.names.exact - self._undeleted
            self._keep_open(write, names)
            for name in names:
                self._open[name].told.clear()
        elif request.api_key == ApiKey.CREATE_TOPICS:
            self._undeleted -= request.names.exact
            if recreated := set(request.names.among(self._open)):
                self._keep_open(write, recreated)

    def deletion_answered(self, write: Exchange, outcome: WriteOutcome, gone: Iterable[str]) -> None:
        """Records a DeleteTopics response, which names the topics ``gone``. The request may have had only their ids."""
        if write not in self._writes.get(write.connection, ()):
            return
        names = write.request.names.exact.union((Resource.TOPIC, name) for name in gone)
        storable = {name for name in names if len(name[1]) <= NAME_CHARS_MAX}
        if outcome in (WriteOutcome.CHANGED, WriteOutcome.FAILED):
            self._undeleted -= names
            self._record_deleted(storable)
        self._keep_open(write, names - self._undeleted)
        if outcome in (WriteOutcome.ALREADY_SO, WriteOutcome.NOTHING):
            if len(self._undeleted) >= UNDELETED_MAX:
                self._undeleted.clear()
            self._undeleted |= storable

    def _record_deleted(self, names: Iterable[Name]) -> None:
        for name in names:
            self._deleted_ms[name] = self._purgatory.turn.now_ms
            self._deleted_ms.move_to_end(name)
        while len(self._deleted_ms) > DELETED_MAX:
            self._deleted_ms.popitem(last=False)

    def _keep_open(self, write: Exchange, names: Iterable[Name]) -> None:
        own = self._writes.setdefault(write.connection, OrderedDict()).setdefault(write, set())
        for name in set(names) - own:
            own.add(name)
            self._open.setdefault(name, _OpenTopic()).writes += 1

    def has_writes_of(self, connection: ClientConnection) -> bool:
        """Returns whether a deletion stays open until this connection has got a response."""
        return connection in self._writes

    def end_writes(self, connection: ClientConnection, *, has_left: bool = False) -> None:
        """Handles the writes of a connection whose responses are no longer held, or all of its writes if the client
        has left.
        """
        writes = self._writes.get(connection)
        while writes and (has_left or next(iter(writes)).state in (READY, DELIVERED)):
            write, names = writes.popitem(last=False)
            if write.request.api_key == ApiKey.DELETE_TOPICS:
                self._purgatory.add(_HeadStart(self, names), NOTHING)
            else:
                self.let_close(names)
            if not writes:
                del self._writes[connection]

    def let_close(self, names: Iterable[Name]) -> None:
        """Records that one write no longer keeps the deletions of these topics open."""
        for name in names:
            self._open[name].writes -= 1
            if not self._open[name].writes:
                del self._open[name]
                self._purgatory.wake_group(Awaited(key=self))

    # Metadata requests

    def forbid_creation(self, request: Request) -> bool:
        """Returns whether this is a Metadata request that has to be sent with automatic creation turned off."""
        return bool(self._open and request.topics_end) and any(request.names.among(self._open))

    def _is_unrelated(self, name: Name) -> bool:
        return name not in self._open and self._deleted_ms.get(name, -inf) + RELATED_MS <= self._purgatory.turn.now_ms

    def _unrelated_topics(self, topics: Iterable[str]) -> tuple[str, ...]:
        return tuple(topic for topic in topics if self._is_unrelated((Resource.TOPIC, topic)))

    def _may_name_unrelated_topics(self, request: Request) -> bool:
        """Returns whether a read names an unrelated topic. That is assumed if the read's names are not known."""
        return bool(request.names.prefixes) or any(map(self._is_unrelated, request.names.exact))

    def choose_creation(self, exchange: Exchange, channel: Channel) -> None:
        """Decides which topics a request may create when it is sent on the broker connection ``channel`` now."""
        if self.forbid_creation(exchange.request):
            # A deletion of one of these topics may have opened while the request was queued.
            exchange.withhold_creation(only_topics=self._unrelated_topics(exchange.only_topics))
        else:
            exchange.choose_creation(channel)

    def repeat_for_unrelated_topics(self, exchange: Exchange, errors: Mapping[str, int]) -> bool:
        """Prepares a Metadata request to be sent again, if it must first create its missing unrelated topics or has
        just done so. Returns whether the caller has to drop the response and send the request again.

        Args:
            errors: the error code of each topic that has an error in the response, by topic name.
        """
        if exchange.only_topics:
            exchange.send_next_for(())
            return True
        if not exchange.is_creation_withheld or exchange.was_split or exchange.is_repeated:
            return False
        topics = self._unrelated_topics(name for name, code in errors.items() if code in NOT_THERE_YET)
        if not topics or any(each.kind is Kind.WRITE and each.channel is not None for each in _behind(exchange)):
            return False
        exchange.send_next_for(topics)
        return True

    def hold(self, exchange: Exchange, payload: bytes, errors: Mapping[str, int]) -> bool:
        """Holds a Metadata response that has to wait for open deletions. Returns whether the response is held.

        Args:
            errors: the error code of each topic that has an error in the response, by topic name.
        """
        connection = exchange.connection
        if not exchange.is_creation_withheld or exchange.overtaken or connection.software in OUTLASTS_MISSING_TOPIC:
            return False
        missing = [(Resource.TOPIC, name) for name, code in errors.items() if code in NOT_THERE_YET]
        is_news = connection.carries_data and self._tell(connection.connection_id, missing)
        if not missing or is_news or exchange.stalled or exchange.has_awaited_deletions:
            return False
        requests = {each.request for each in (exchange, *_behind(exchange))}
        if any(each.kind is Kind.WRITE or self._may_name_unrelated_topics(each) for each in requests):
            return False
        return self._purgatory.add(HeldRecreation(self, exchange, payload))

    def read_answered(self, read: Exchange) -> None:
        """Ends the holds of a connection if they would delay the response to this read of unrelated topics."""
        if not read.connection.is_next(read) and self._may_name_unrelated_topics(read.request):
            self._end_holds_before(read)

    def _end_holds_before(self, later: Exchange) -> None:
        # The connection may have thousands of held writes, so `held_responses` would be too slow here.
        for held in list(self._purgatory.of_kind(HeldRecreation).values()):
            if held.exchange.connection is later.connection and held.exchange.arrived < later.arrived:
                self._purgatory.call(held, held.on_stall)

    def _tell(self, connection_id: int, missing: Iterable[Name]) -> bool:
        """Records that a connection learns that these topics are missing. Returns whether that is new to it."""
        untold = [topic for topic in map(self._open.get, missing) if topic and connection_id not in topic.told]
        for topic in untold:
            topic.told.add(connection_id)
        return bool(untold)


def _behind(read: Exchange) -> list[Exchange]:
    """Returns the reads and writes that follow a read on its connection, whether they are queued or already sent."""
    return [each for each in read.connection.exchanges if each.arrived > read.arrived and each.kind is not Kind.PLAIN]


class _HeadStart(DelayedOperation):
    """Keeps the deletions of some topics open for `HEAD_START_MS`."""

    def __init__(self, deletions: OpenDeletions, names: set[Name]) -> None:
        now_ms = deletions.owner.purgatory.turn.now_ms
        super().__init__(now_ms, now_ms + HEAD_START_MS)
        self._deletions = deletions
        self._names = names

    def try_complete(self, woken_by: View) -> None:
        """Does nothing, because only the deadline ends this wait."""

    def on_expiration(self) -> None:
        self._deletions.owner.purgatory.remove(self)
        self._deletions.let_close(self._names)


class HeldRecreation(HeldResponse):
    """A held Metadata response that lacks a topic, while a deletion keeps its request from creating the topic."""

    def __init__(self, deletions: OpenDeletions, exchange: Exchange, payload: bytes) -> None:
        super().__init__(deletions.owner.purgatory, WaitReason.NEW_TOPIC, exchange, payload)
        self._deletions = deletions

    def try_complete(self, woken_by: View) -> None:
        """Ends the wait when no topic of the request has an open deletion."""
        if self._deletions.forbid_creation(self.exchange.request):
            self._purgatory.watch(self, Awaited(key=self._deletions))
        else:
            self._purgatory.complete(self, Outcome.PROVEN)

    def go_on(self, outcome: Outcome) -> None:
        """Sends the request again as its client wrote it, or passes the response on if the wait was cut short.

        A request that could not wait is not repeated. It might find the new topic, and would have no time left to wait
        for the topic's leaders.
        """
        if outcome is Outcome.PROVEN:
            self.exchange.creates = self.exchange.has_awaited_deletions = True
            self._deletions.owner.send_again(self.exchange)
        else:
            self._deletions.owner.accept_held(self)
