"""Keeps a table of known topics, and finds the topics in a Metadata response that are new. A topic becomes known once
the sidecar has waited for its partition leaders to be ready.

Whether a leader serves a topic does not depend on the client, so all sessions share one table. Forgetting a topic is
safe, because its leaders are then asked again. `sidecar.core.routing.writes.leader_waits` holds the responses that have
new topics.

On a large cluster, no two listings of all topics are equal, but nearly all their topics are known. `topic_matching`
skips known topics about as fast as a checksum could be computed. So the remaining work depends only on what has
changed.
"""

from collections import deque
from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass, field, replace
from typing import Any, Final
from zlib import crc32

from tidegate.codec.api_keys import ApiKey
from tidegate.codec.error_codes import ErrorCode
from tidegate.codec.headers import response_body_offset
from tidegate.codec.pausing import PAUSE_BYTES, Pace, Pausing
from tidegate.codec.skipper import COMPILED
from tidegate.codec.topic_cursor import TopicCursor
from tidegate.codec.topics import checksum_of_topics, leaders_of, topic_cursor
from tidegate.sidecar.core.cluster.checks.topic_matching import KnownTopic, advance_to_unknown
from tidegate.sidecar.core.cluster.checks.write_checks import CheckResult, Describe
from tidegate.sidecar.core.cluster.ids import NodeId

TOPICS_MAX: Final = 100_000
_EVICTED_SHARE: Final = 16
"""When the table is full, 1/16 of its topics are evicted at once.

Finding the least recently listed topics takes a pass over the whole table, which is too slow to do for each new topic.
"""
_KNOWN_PAUSE_BYTES: Final = PAUSE_BYTES * (32 if COMPILED else 4)
"""How many bytes of known topics the search of a response skips before it yields to the event loop, so that other
clients are served.
"""
_SUMMED_BYTES_MAX: Final = 262_144
"""The size of the largest Metadata response for which the Cython build computes a checksum. The checksum avoids
searching an identical response again.

A larger response seldom repeats, and searching it is as fast as computing its checksum.
"""
DELETED_MAX: Final = 256
"""How many deleted topics stay in the table of known topics.

Late brokers still list these topics, and clients may create them again.
"""
_MISSING_MAX: Final = 1024
_LISTS_MAX: Final = 256
NAME_CHARS_MAX: Final = 249
"""Kafka's limit for the length of a topic name.

Longer names can still occur in a response, because brokers repeat any name that a client asks for.
"""
NOT_THERE_YET: Final = (ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, ErrorCode.LEADER_NOT_AVAILABLE)
"""The error codes that Metadata returns for a topic that does not exist, or is still being created."""
_NOT_YET: Final = frozenset({*NOT_THERE_YET, ErrorCode.NOT_LEADER_OR_FOLLOWER, ErrorCode.OFFSET_NOT_AVAILABLE})
_LATEST: Final = -1
_ASKED_BYTES_MAX: Final = 12_000
"""The sidecar sends ListOffsets to a leader only if the estimated size of the response is at most this.

All clients have to wait while the response is decoded.
"""
_PARTITION_BYTES: Final = 32


@dataclass(slots=True)
class LedPartitions:
    """The partitions of new topics that one broker leads.

    Attributes:
        partitions: the partition indexes by topic; empty if there are too many for one ListOffsets request.
        appeared: at least one of the partitions is known to have been missing earlier. Otherwise the sidecar merely
            sees them for the first time, and they may be old.
    """

    partitions: dict[str, list[int]] = field(default_factory=dict)
    appeared: bool = False
    _bytes: int = 0

    def add(self, topic: str, index: int) -> None:
        """Adds a partition. If there are now too many partitions for one ListOffsets request, it empties
        ``partitions``, and the leader is not sent a ListOffsets request.
        """
        self._bytes += _PARTITION_BYTES + (0 if topic in self.partitions else len(topic))
        if self._bytes <= _ASKED_BYTES_MAX:
            self.partitions.setdefault(topic, []).append(index)
        else:
            self.partitions.clear()

    def has_room_for(self, other: "LedPartitions") -> bool:
        """Returns whether these partitions and the partitions of ``other`` together fit into one ListOffsets
        request.
        """
        return self._bytes + other._bytes <= _ASKED_BYTES_MAX

    def __or__(self, other: "LedPartitions") -> "LedPartitions":
        appeared = self.appeared or other.appeared
        return LedPartitions(self.partitions | other.partitions, appeared, self._bytes + other._bytes)

    def check(self) -> Describe:
        """Returns a ListOffsets request that tests whether the leader is ready to serve these partitions.

        A broker tests its leadership for ListOffsets in the same way as for Produce and Fetch.
        """
        topics = [
            {"name": name, "partitions": [{"partition_index": index, "timestamp": _LATEST} for index in indexes]}
            for name, indexes in self.partitions.items()
        ]
        return Describe(ApiKey.LIST_OFFSETS, {"replica_id": -1, "topics": topics}, serves)


def serves(response: Mapping[str, Any]) -> CheckResult:
    """Evaluates a leader's ListOffsets response. Returns `CheckResult.SHOWN` if no partition has an error.

    Returns `NOT_YET` if all errors mean that the leader is not ready yet, and `UNKNOWN` for any other error.
    """
    errors = {partition["error_code"] for topic in response["topics"] for partition in topic["partitions"]}
    errors.discard(ErrorCode.NONE)
    if not errors:
        return CheckResult.SHOWN
    # Brokers log each request that they refuse, so do not repeat a request for which the sidecar lacks the permission.
    return CheckResult.NOT_YET if errors <= _NOT_YET else CheckResult.UNKNOWN


@dataclass(frozen=True, slots=True)
class NewTopics:
    """The topics in a Metadata response that are not in the table of known topics.

    Attributes:
        checksum: equal for responses with the same new topics and leaders, unless `KnownTopics.revision` has changed in
            between.
        topics, leaders: the new topics by name, and their partitions by leader. Both omit the ``awaited`` topics.
        untracked: the topics that were missing earlier, and that no client of this sidecar has created with
            CreateTopics.
        awaited: the topics whose leaders an earlier response is already waiting for, each with that response's
            checksum.
        names: maps the ids of ``topics`` to their names. The search builds this, because the search can yield to the
            event loop.
        of_strangers: in a listing of all topics, the new topics that no client of this sidecar has created or asked for
            by name. The other attributes omit these topics, so that they get a wait of their own.
        is_of_strangers: this object is the ``of_strangers`` of another.
    """

    checksum: int
    topics: dict[str, KnownTopic]
    leaders: dict[NodeId, LedPartitions]
    untracked: list[str] = field(default_factory=list)
    awaited: dict[str, int] = field(default_factory=dict)
    names: dict[bytes, str] = field(default_factory=dict)
    of_strangers: "NewTopics | None" = None
    is_of_strangers: bool = False

    @property
    def parts(self) -> "list[NewTopics]":
        """This object, followed by ``of_strangers`` if there are any such topics."""
        return [self] if self.of_strangers is None else [self, self.of_strangers]


class KnownTopics:
    """The table of known topics. It also remembers the topics that a Metadata response has reported as missing.

    Attributes:
        revision: changes when a missing topic appears, or when a known topic is reported missing or evicted. A response
            that had no new topics must then be searched again.
    """

    def __init__(self) -> None:
        self.revision = 0
        self._topics: dict[str, KnownTopic] = {}
        self._names: dict[bytes, str] = {}
        self._awaited: dict[str, NewTopics] = {}
        self._missing: set[str] = set()
        self._tracked: set[str] = set()
        # The hashes of the names from `note_named`.
        self._named: set[int] = set()
        self._deleted_ms: dict[str, float] = {}
        self._known_lists: set[int] = set()
        self._searches = 0
        self._deleted: deque[tuple[str, KnownTopic]] = deque()

    def __contains__(self, name: str) -> bool:
        return name in self._topics

    def name_of(self, topic_id: bytes) -> str | None:
        """Returns the name of the known topic with this id, or None if there is no such topic."""
        return self._names.get(topic_id)

    def ids_of(self, name: str) -> list[bytes]:
        """Returns the ids of the known topic with this name, and of the topic with this name whose leaders are being
        waited for.
        """
        topics = self._topics.get(name), self._awaited[name].topics[name] if name in self._awaited else None
        return [topic.topic_id for topic in topics if topic is not None and topic.topic_id]

    def find_new(self, payload: bytes, api_version: int, *, is_listing: bool = False) -> Pausing[NewTopics | None]:
        """Returns the new topics in a Metadata response, or None if there are none. Also records the topics that the
        response reports as missing.

        Args:
            is_listing: the client has asked for all topics. Only then is `NewTopics.of_strangers` set.

        Raises:
            codec.CodecError: the response is malformed.
        """
        start = response_body_offset(payload, ApiKey.METADATA, api_version)
        if COMPILED and len(payload) > _SUMMED_BYTES_MAX:
            return (yield from self._search(payload, api_version, start, is_listing=is_listing))
        checksum = yield from checksum_of_topics(payload, api_version, start)
        if checksum in self._known_lists:
            return None
        revision = self.revision
        new = yield from self._search(payload, api_version, start, is_listing=is_listing)
        if new is None and self.revision == revision:
            if len(self._known_lists) >= _LISTS_MAX:
                self._known_lists.clear()
            self._known_lists.add(checksum)
        return new

    def _search(self, payload: bytes, api_version: int, start: int, *, is_listing: bool) -> Pausing[NewTopics | None]:
        self._searches += 1
        search = self._searches
        named, strangers = _Found(payload, api_version), _Found(payload, api_version)
        topic = topic_cursor(payload, api_version, start)
        pause_at = topic.end + _KNOWN_PAUSE_BYTES
        while topic.left:
            if not advance_to_unknown(topic, self._topics, search, pause_at):
                if topic.left:
                    yield
                pause_at = topic.end + _KNOWN_PAUSE_BYTES
                continue
            name = topic.name()
            found = strangers if is_listing and not self._is_named(name) else named
            if self._classify(name, topic, found) and len(named.topics) + len(strangers.topics) < TOPICS_MAX:
                new = found.topics[name] = KnownTopic(topic.topic_id(), topic.partition_count, search)
                if new.topic_id:
                    found.names[new.topic_id] = name
                if name in self._missing and name not in self._tracked:
                    found.untracked.append(name)
                yield from found.add_leaders(name, topic, appeared=self._has_appeared(name, new))
            if found.is_pause_due(topic):
                yield
                pause_at = topic.end + _KNOWN_PAUSE_BYTES
        of_strangers = replace(strangers.result(self.revision), is_of_strangers=True) if strangers else None
        return named.result(self.revision, of_strangers) if named or strangers else None

    def _is_named(self, name: str) -> bool:
        return hash(name) in self._named or name in self._missing

    def _classify(self, name: str, topic: TopicCursor, found: "_Found") -> bool:
        """Returns whether a topic in a Metadata response is new, so that a wait for its leaders has to start.

        A topic that does not exist is recorded as missing. A topic that already has a wait is added to
        ``found.awaited``. The result is also False if the name is longer than `NAME_CHARS_MAX`.
        """
        if len(name) > NAME_CHARS_MAX:
            return False
        if topic.error_code in NOT_THERE_YET:
            self._note_missing(name)
            return False
        if topic.partition_count <= 0 or (name in self._topics and self._topics[name].includes(topic)):
            return False
        if (earlier := self._awaited.get(name)) and earlier.topics[name].includes(topic):
            found.awaited[name] = earlier.checksum
            return False
        return name not in found.topics

    def wait_begun(self, new: NewTopics) -> None:
        """Records that the sidecar has started to wait for the leaders of the topics in ``new``.

        Later responses with these topics share that wait, so their partitions are not decoded again.
        """
        self._awaited.update(dict.fromkeys(new.topics, new))

    def wait_ended(self, new: NewTopics) -> None:
        """Records that the sidecar no longer waits for the leaders of the topics in ``new``."""
        if 2 * len(new.topics) > len(self._awaited):
            # For a large first listing, rebuilding the dict is much faster than looking up each name.
            self._awaited = {name: other for name, other in self._awaited.items() if other is not new}
            return
        for name in new.topics:
            if self._awaited.get(name) is new:
                del self._awaited[name]

    def add(self, new: NewTopics) -> None:
        """Records these topics as known, so that later Metadata responses do not wait for their leaders."""
        for name in self._topics.keys() & new.topics.keys():
            self._forget(name)
        self._topics.update(new.topics)
        self._names.update(new.names)
        if appeared := new.topics.keys() & self._missing:
            self._missing -= appeared
            self._tracked -= appeared
            self._increase_revision()
        if len(self._topics) > TOPICS_MAX:
            self._evict()

    def _evict(self) -> None:
        """Shrinks the full table by removing the topics that were least recently seen in a Metadata response.

        An example is a topic that was deleted without this sidecar.
        """
        count = len(self._topics) - TOPICS_MAX + TOPICS_MAX // _EVICTED_SHARE
        for name in sorted(self._topics, key=lambda name: self._topics[name].last_search)[:count]:
            self._forget(name)
        self._increase_revision()

    def note_named(self, names: Iterable[str]) -> None:
        """Records that a client creates these topics, adds partitions to them, or asks for them by name. They are then
        never in `NewTopics.of_strangers`.

        All names are forgotten once there are more than `TOPICS_MAX`. That is safe, because the first request for a
        stranger's topic waits for the topic's leaders.
        """
        self._named.update(map(hash, names))
        if len(self._named) > TOPICS_MAX:
            self._named.clear()

    def note_created(self, names: Iterable[str]) -> None:
        """Records that a client has created these topics with CreateTopics, so that they are not mistaken for
        auto-created topics.

        The write barrier already tracks which brokers have these topics.
        """
        self._tracked |= self._missing.intersection(names)

    def deleted_ms(self, name: str) -> float:
        """Returns the time at which a client last deleted this topic, or minus infinity if no deletion is
        remembered.
        """
        return self._deleted_ms.get(name, float("-inf"))

    def note_deleted(self, names: Collection[str], now_ms: float = 0.0) -> None:
        """Records that a client has deleted these topics.

        The topics stay in the table until `DELETED_MAX` more topics have been deleted. A topic that is created again in
        the meantime is not removed.
        """
        for name in names:
            self._tracked.discard(name)
            self._deleted_ms.pop(name, None)
            self._deleted_ms[name] = now_ms
            if len(self._deleted_ms) > _MISSING_MAX:
                del self._deleted_ms[next(iter(self._deleted_ms))]
        self._deleted.extend((name, self._topics[name]) for name in names if name in self._topics)
        while len(self._deleted) > DELETED_MAX:
            name, deleted = self._deleted.popleft()
            if self._topics.get(name) is deleted:
                self._forget(name)

    def _forget(self, name: str) -> bool:
        if (topic := self._topics.pop(name, None)) is not None:
            self._names.pop(topic.topic_id, None)
            topic.forget()
        return topic is not None

    def _has_appeared(self, name: str, topic: KnownTopic) -> bool:
        known = self._topics.get(name)
        if known is None:
            return name in self._missing
        # If neither is true, only the topic's id is new, because earlier clients used Metadata versions without topic
        # ids.
        return bool(known.topic_id) or topic.partition_count != known.partition_count

    def _note_missing(self, name: str) -> None:
        if len(self._missing) >= _MISSING_MAX:
            self._tracked.discard(self._missing.pop())
        self._missing.add(name)
        # A topic that appears later may be a new topic with the same name, for which the earlier wait confirms nothing.
        was_awaited = self._awaited.pop(name, None) is not None
        if self._forget(name) or was_awaited:
            self._increase_revision()

    def _increase_revision(self) -> None:
        self.revision += 1
        self._known_lists.clear()


class _Found:
    """Collects the attributes of a `NewTopics` while one Metadata response is being searched."""

    def __init__(self, payload: bytes, api_version: int) -> None:
        self.checksum = api_version
        self.topics: dict[str, KnownTopic] = {}
        self.leaders: dict[NodeId, LedPartitions] = {}
        self.untracked: list[str] = []
        self.awaited: dict[str, int] = {}
        self.names: dict[bytes, str] = {}
        self._payload = payload
        self._api_version = api_version
        # The leaders that have too many new partitions for one ListOffsets request.
        self._full_leaders: set[int] = set()
        # The total size in bytes of the unknown topics so far, without the current topic.
        self._read_bytes = 0
        self._pace = Pace(0)

    def __bool__(self) -> bool:
        return bool(self.topics or self.awaited)

    def result(self, revision: int, of_strangers: NewTopics | None = None) -> NewTopics:
        """Returns the collected topics. ``revision`` is `KnownTopics.revision`."""
        # After a topic was missing, the same bytes may describe a recreated topic, which needs its own wait.
        checksum = crc32(revision.to_bytes(8), self.checksum)
        return NewTopics(checksum, self.topics, self.leaders, self.untracked, self.awaited, self.names, of_strangers)

    def add_leaders(self, name: str, topic: TopicCursor, *, appeared: bool) -> Pausing[None]:
        """Adds each partition of a new topic to the `LedPartitions` of the partition's leader."""
        self.checksum = crc32(memoryview(self._payload)[topic.offset : topic.end], self.checksum)
        if not appeared and topic.is_led_by(self._full_leaders):
            return
        for index, leader_id, end in leaders_of(self._payload, self._api_version, topic.offset):
            if (led := self.leaders.get(NodeId(leader_id))) is None:
                led = self.leaders[NodeId(leader_id)] = LedPartitions()
            led.add(name, index)
            led.appeared |= appeared
            if not led.partitions:
                self._full_leaders.add(leader_id)
            if self._pace.is_due(self._read_bytes + end - topic.offset):
                yield

    def is_pause_due(self, topic: TopicCursor) -> bool:
        """Returns whether the search of a Metadata response has run long enough to yield to the event loop. It first
        adds the size of ``topic`` to the count of bytes read.
        """
        self._read_bytes += topic.end - topic.offset
        return self._pace.is_due(self._read_bytes)
