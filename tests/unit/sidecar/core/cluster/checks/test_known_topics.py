"""Which topics in a Metadata response are new, and what their leaders are asked."""

import pytest

from tests.unit.sidecar.core.conversation import response_of
from tidegate.codec.api_keys import ApiKey
from tidegate.codec.error_codes import ErrorCode
from tidegate.codec.pausing import PAUSE_BYTES, finish
from tidegate.sidecar.core.cluster.checks import known_topics
from tidegate.sidecar.core.cluster.checks.known_topics import KnownTopics, LedPartitions, NewTopics, serves
from tidegate.sidecar.core.cluster.checks.topic_matching import KnownTopic
from tidegate.sidecar.core.cluster.checks.write_checks import CheckResult


@pytest.mark.parametrize(("count", "is_asked"), [(374, True), (375, False)])
def test_the_name_of_a_topic_counts_once_towards_the_size_of_the_response(count, is_asked):
    led, name = LedPartitions(), "n" * 32
    for index in range(count):
        led.add(name, index)
    assert led.partitions == ({name: list(range(count))} if is_asked else {})


VERSION = 12
OLD, NEW = b"o" * 16, b"n" * 16


def topic(name, *, partitions=1, topic_id=OLD, leader_id=1):
    led = [{"partition_index": index, "leader_id": leader_id} for index in range(partitions)]
    return {"name": name, "topic_id": topic_id, "partitions": led}


def missing(name):
    return {"name": name, "error_code": ErrorCode.UNKNOWN_TOPIC_OR_PARTITION}


def listing(*topics):
    return response_of(ApiKey.METADATA, VERSION, {"topics": topics})


def find_new(known, *topics):
    return finish(known.find_new(listing(*topics), VERSION))


def learn(known, *topics):
    known.add(find_new(known, *topics))


def pauses(known, payload):
    return len(list(known.find_new(payload, VERSION)))


def test_a_leader_is_asked_for_the_latest_offsets_as_by_a_consumer():
    led = find_new(KnownTopics(), topic("t")).leaders[1]
    topics = [{"name": "t", "partitions": [{"partition_index": 0, "timestamp": -1}]}]
    assert (led.check().request, led.appeared) == ({"replica_id": -1, "topics": topics}, False)


def test_a_leader_is_asked_again_only_if_all_its_errors_will_pass():
    def result(*names):
        return serves({"topics": [{"partitions": [{"error_code": ErrorCode[name]} for name in names]}]})

    passing = ("UNKNOWN_TOPIC_OR_PARTITION", "LEADER_NOT_AVAILABLE", "NOT_LEADER_OR_FOLLOWER", "OFFSET_NOT_AVAILABLE")
    assert result("NONE", *passing) is CheckResult.NOT_YET
    assert result("TOPIC_AUTHORIZATION_FAILED", *passing) is CheckResult.UNKNOWN


def test_what_cannot_be_a_topic_of_kafka_is_not_new():
    new = find_new(KnownTopics(), topic("a" * 249), topic("b" * 250), topic("empty", partitions=0))
    assert list(new.topics) == ["a" * 249]


@pytest.mark.parametrize(
    "topics", [[topic("t", partitions=1000)], [missing(f"{n:0200}") for n in range(100)]], ids=["partitions", "topics"]
)
def test_a_long_response_is_read_in_pieces(topics):
    payload = listing(*topics)
    assert pauses(KnownTopics(), payload) == len(payload) // PAUSE_BYTES == 2


@pytest.mark.parametrize(("others", "is_read_again"), [(255, False), (256, True)])
def test_up_to_256_responses_without_news_are_recognised_without_being_read(others, is_read_again):
    known, long = KnownTopics(), listing(*(missing(f"{n:0200}") for n in range(50)))
    assert pauses(known, long)
    for number in range(others):
        find_new(known, missing(f"other-{number}"))
    assert bool(pauses(known, long)) is is_read_again


def test_full_table_forgets_what_was_not_listed_longest(monkeypatch):
    monkeypatch.setattr(known_topics, "TOPICS_MAX", 3)
    known = KnownTopics()
    assert list(find_new(known, *map(topic, "abcd")).topics) == ["a", "b", "c"]
    learn(known, topic("a"), topic("b"))
    learn(known, topic("c", topic_id=NEW))
    assert ([name for name in "abcd" if name in known], known.name_of(NEW)) == (["a", "b", "c"], "c")
    learn(known, topic("a"), topic("b"), topic("d"))
    assert ([name for name in "abcd" if name in known], known.name_of(NEW)) == (["a", "b", "d"], None)


def test_the_former_id_of_a_topic_that_was_created_again_has_no_name():
    known = KnownTopics()
    learn(known, topic("t", topic_id=OLD))
    learn(known, topic("t", topic_id=NEW))
    assert (known.name_of(OLD), known.name_of(NEW)) == (None, "t")


def test_the_revision_counts_the_topics_that_were_seen_to_come_or_go():
    known, revisions = KnownTopics(), []
    for listed in (topic("t"), missing("t"), topic("t"), topic("t", partitions=2)):
        if new := find_new(known, listed):
            known.add(new)
        revisions.append(known.revision)
    assert revisions == [0, 1, 2, 2]


def test_at_most_1024_missing_topics_are_remembered():
    known = KnownTopics()
    find_new(known, *(missing(f"t{n}") for n in range(1025)))
    new = find_new(known, *(topic(f"t{n}", leader_id=n) for n in range(1025)))
    assert sum(led.appeared for led in new.leaders.values()) == 1024


def test_a_deleted_topic_stays_known_for_255_further_deletions():
    known, names = KnownTopics(), [f"t{n}" for n in range(257)]
    known.add(NewTopics(0, dict.fromkeys(names, KnownTopic(b"", 1)), {}))
    known.note_deleted(names)
    assert [name for name in names if name not in known] == ["t0"]
