"""A listing costs what has changed in it, and its new topics are still found. Cost is counted in pieces of work."""

import random
import tracemalloc
import zlib
from functools import cache

import pytest

from tests.unit.sidecar.core.conversation import response_of
from tests.unit.sidecar.core.routing.starts import METADATA
from tests.unit.sidecar.core.routing.writes.reader import Reader
from tidegate.codec import topics as codec_topics
from tidegate.codec.error_codes import ErrorCode
from tidegate.codec.fields import response_fields
from tidegate.codec.headers import response_body_offset
from tidegate.codec.pausing import PAUSE_BYTES
from tidegate.codec.primitives import write_unsigned_varint
from tidegate.codec.returned import Returned
from tidegate.sidecar.core.cluster.checks import known_topics
from tidegate.sidecar.core.cluster.checks.known_topics import KnownTopics
from tidegate.sidecar.core.exchanges.events import ResponseReceived

WITH_IDS, WITHOUT_IDS = 12, 8
COUNT = 700
PLACES = {"first": 0, "middle": COUNT // 2, "last": COUNT}

each_version = pytest.mark.parametrize("version", [WITH_IDS, WITHOUT_IDS], ids=["ids", "no-ids"])
each_place = pytest.mark.parametrize("place", PLACES.values(), ids=PLACES)


def topic(name, *, life=0, partitions=10, leader_id=1):
    """Another ``life`` has another id. Without partitions, the topic is reported missing."""
    return name, life, partitions, leader_id


def missing(name):
    return topic(name, partitions=0)


OLD = [topic(f"old-{number}") for number in range(COUNT)]


def old_with(place, *topics):
    return [*OLD[:place], *topics, *OLD[place:]]


@cache
def encoded(version, name, life, partitions, leader_id):
    replicas = {"leader_id": leader_id, "replica_nodes": [1, 2, 3], "isr_nodes": [1, 2, 3]}
    value = {
        "error_code": ErrorCode.NONE if partitions else ErrorCode.UNKNOWN_TOPIC_OR_PARTITION,
        "name": name,
        "topic_id": life.to_bytes(8) + zlib.crc32(name.encode()).to_bytes(8),
        "partitions": [replicas | {"partition_index": index} for index in range(partitions)],
    }
    field = response_fields(METADATA, version)["topics"]
    array = field.encode([value])
    return array[field.read_count(array, 0)[1] :]


def listing(topics, version):
    empty, fields = response_of(METADATA, version, {"topics": []}), response_fields(METADATA, version)
    start = fields["topics"].offset(empty, response_body_offset(empty, METADATA, version))
    end = fields["topics"].read_count(empty, start)[1]
    count = write_unsigned_varint(len(topics) + 1) if fields.flexible else len(topics).to_bytes(4)
    return b"".join([empty[:start], count, *(encoded(version, *each) for each in topics), empty[end:]])


def search(known, topics, version):
    """Returns what is new, and the pieces of work as a share of those for reading every topic."""
    payload = listing(topics, version)
    work = Returned(known.find_new(payload, version))
    pieces = sum(1 for _ in work)
    return work.value, pieces / (len(payload) / PAUSE_BYTES)


def learn(known, topics, version):
    if new := search(known, topics, version)[0]:
        known.add(new)


def learn_cheaply(known, topics, version):
    """Returns the names of the new topics. The limit also holds in the interpreted build, whose pieces are shorter."""
    new, share = search(known, topics, version)
    assert share < 0.35
    if new is None:
        return []
    known.add(new)
    return list(new.topics)


def knowing(topics, version):
    """The second listing lets each topic refer to the next."""
    known = KnownTopics()
    for _ in range(2):
        learn(known, topics, version)
    return known


def assert_held(reader, topics, version):
    """The listing must wait for broker 2, the leader of "orders"."""
    talk = reader.talk
    new, share = search(talk.core.cluster.log.topics, topics, version)
    assert (list(new.topics), list(new.leaders), share < 0.35) == (["orders"], [2], True)
    talk.request(reader.client, METADATA)
    assert "deliver" not in talk(ResponseReceived(reader.client.upstream_responded(), b"listing", new_topics=new))
    assert "deliver" not in talk.shows(1, 11) + talk.shows(2, 11)
    assert "deliver" in reader.leader_says(True)


def reader_knowing(topics, version):
    reader = Reader()
    for _ in range(2):
        learn(reader.talk.core.cluster.log.topics, topics, version)
    return reader


@each_version
@each_place
def test_new_topic_is_held(version, place):
    assert_held(reader_knowing(OLD, version), old_with(place, topic("orders", leader_id=2)), version)


@each_version
@each_place
def test_extended_topic_is_held(version, place):
    reader = reader_knowing(old_with(place, topic("orders", leader_id=2)), version)
    assert_held(reader, old_with(place, topic("orders", partitions=11, leader_id=2)), version)


@each_place
def test_topic_with_another_id_is_held(place):
    reader = reader_knowing(old_with(place, topic("orders", leader_id=2)), WITH_IDS)
    assert_held(reader, old_with(place, topic("orders", life=1, leader_id=2)), WITH_IDS)


@each_version
@each_place
def test_topic_that_was_missing_is_held_again(version, place):
    """The two listings have the same bytes."""
    topics = old_with(place, topic("orders", leader_id=2))
    reader = reader_knowing(topics, version)
    learn(reader.talk.core.cluster.log.topics, [missing("orders")], version)
    assert_held(reader, topics, version)


def test_two_versions_in_turn():
    known = knowing(OLD, WITH_IDS)
    for number, version in enumerate((WITHOUT_IDS, WITH_IDS, 9, 11, 1, WITH_IDS)):
        assert learn_cheaply(known, old_with(5, topic(f"job-{number}")), version) == [f"job-{number}"]


@each_version
def test_missing_topic_appears(version):
    known = knowing(OLD, version)
    learn(known, [missing("orders")], version)
    assert learn_cheaply(known, old_with(5, topic("orders")), version) == ["orders"]
    assert learn_cheaply(known, old_with(5, topic("orders")), version) == []


@each_version
def test_deletions_between_listings(version):
    known, topics = knowing(OLD, version), list(OLD)
    for place in (0, COUNT // 2, -1):
        del topics[place]
        assert learn_cheaply(known, topics, version) == []


@each_version
def test_own_deletions_forget_only_their_topics(version, monkeypatch):
    monkeypatch.setattr(known_topics, "DELETED_MAX", 1)
    known = knowing(OLD, version)
    known.note_deleted(["old-7", "old-8"])
    assert learn_cheaply(known, [*OLD[:8], *OLD[9:]], version) == ["old-7"]


@each_version
def test_other_leaders_and_order_are_no_change(version):
    topics = [topic(name, leader_id=2) for name, *_ in OLD]
    random.Random(1).shuffle(topics)
    assert learn_cheaply(knowing(OLD, version), topics, version) == []


@each_version
def test_full_table_keeps_the_listed_topics(version, monkeypatch):
    monkeypatch.setattr(known_topics, "TOPICS_MAX", COUNT + 100)
    known = knowing(OLD, version)
    jobs = [[f"job-{number}-{part}" for part in range(20)] for number in range(12)]
    for names in jobs:
        assert learn_cheaply(known, old_with(5, *map(topic, names)), version) == names
    assert sum(name in known for names in jobs for name in names) <= 100


def test_memory_is_bounded_while_topics_come_and_go(monkeypatch):
    monkeypatch.setattr(known_topics, "TOPICS_MAX", 200)
    monkeypatch.setattr(known_topics, "_LISTS_MAX", 4)
    jobs = [[OLD[0], *(topic(f"job-{job}-{part}", partitions=1) for part in range(50))] for job in range(40)]
    for topics in jobs:
        listing(topics, WITH_IDS)
    known, used = KnownTopics(), []
    tracemalloc.start()
    try:
        for topics in jobs:
            for _ in range(2):
                learn(known, topics, WITH_IDS)
            used.append(tracemalloc.get_traced_memory()[0])
    finally:
        tracemalloc.stop()
    assert max(used[20:]) < 1.3 * max(used[:20])
    assert OLD[0][0] in known


@each_version
@each_place
def test_first_listing_walks_few_partitions(version, place, monkeypatch):
    """Broker 1 soon has too many partitions to be asked for them. Broker 2 must be found all the same."""
    walked = []

    def leaders_of(*arguments):
        partitions = list(codec_topics.leaders_of(*arguments))
        walked.extend(partitions)
        return partitions

    monkeypatch.setattr(known_topics, "leaders_of", leaders_of)
    new, _ = search(KnownTopics(), old_with(place, topic("orders", partitions=2, leader_id=2)), version)
    assert {node_id: led.partitions for node_id, led in new.leaders.items()} == {1: {}, 2: {"orders": [0, 1]}}
    assert len(new.topics) == COUNT + 1
    assert len(walked) < 400


def test_full_leader_learns_of_a_topic_that_was_missing():
    known = KnownTopics()
    learn(known, [missing("orders")], WITH_IDS)
    assert search(known, [*OLD, topic("orders")], WITH_IDS)[0].leaders[1].appeared


@pytest.mark.parametrize("ended", [0, 1], ids=["large", "small"])
def test_end_of_a_wait_leaves_the_other_awaited(ended):
    known, groups, waits = KnownTopics(), (OLD[:5], [topic("orders")]), []
    for topics in groups:
        waits.append(search(known, topics, WITH_IDS)[0])
        known.wait_begun(waits[-1])
    known.wait_ended(waits[ended])
    new, _ = search(known, [*groups[0], *groups[1]], WITH_IDS)
    other = waits[1 - ended]
    assert (list(new.topics), new.awaited) == (list(waits[ended].topics), dict.fromkeys(other.topics, other.checksum))


def test_topic_that_was_missing_meanwhile_gets_its_own_wait():
    known = KnownTopics()
    first, _ = search(known, [topic("orders")], WITHOUT_IDS)
    known.wait_begun(first)
    learn(known, [missing("orders")], WITHOUT_IDS)
    second, _ = search(known, [topic("orders")], WITHOUT_IDS)
    assert list(second.topics) == ["orders"]
    assert second.checksum != first.checksum
