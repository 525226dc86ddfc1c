"""Which topics of `tidegate wait --topic` are ready, and which are requested again."""

import pytest

from tidegate.codec.error_codes import ErrorCode
from tidegate.sidecar.core.cluster.topic_readiness import TopicReadiness


def metadata(*in_sync, topic_id=None):
    """Describes `orders`, with a partition of three replicas for each number of replicas in sync."""
    partitions = [
        {"error_code": 0, "partition_index": index, "leader_id": 1, "replica_nodes": [1, 2, 3], "isr_nodes": [1] * n}
        for index, n in enumerate(in_sync)
    ]
    return {"topics": [{"name": "orders", "topic_id": topic_id, "error_code": 0, "partitions": partitions}]}


def configs(value, error_code=0):
    found = [] if value is None else [{"name": "min.insync.replicas", "value": value}]
    return {"results": [{"resource_name": "orders", "error_code": error_code, "configs": found}]}


def served(*in_sync):
    readiness = TopicReadiness(["orders"])
    readiness.metadata_received(1, metadata(*in_sync))
    readiness.leaders_asked(silent=())
    return readiness


@pytest.mark.parametrize(
    ("other", "lines"),
    [
        (metadata(1, 1, topic_id=b"a"), []),
        (metadata(1, 1), []),
        (metadata(1, topic_id=b"b"), ["brokers 1 and 2 report different ids for topic orders"]),
        (metadata(1, topic_id=b"a"), ["broker 1 reports 2 partitions of topic orders, but broker 2 reports 1"]),
    ],
)
def test_brokers_must_agree_on_the_id_of_a_topic_if_they_have_one_and_on_its_partitions(other, lines):
    readiness = TopicReadiness(["orders"])
    readiness.metadata_received(1, metadata(1, 1, topic_id=b"a"))
    readiness.metadata_received(2, other)
    assert (readiness.drop_disputed(), readiness.unlisted(1)) == (lines, ["orders"] * len(lines))


def test_enough_replicas_must_be_in_sync():
    assert served(2, 1).configs_received(configs("1"), {}) == []
    readiness = served(2, 1)
    assert readiness.configs_received(configs("2"), {}) == [
        "partition 1 of topic orders has 1 replicas in sync, and min.insync.replicas is 2"
    ]
    assert (readiness.unlisted(1), readiness.unproven) == (["orders"], {})


def test_refused_configs_leave_replicas_unproven():
    readiness = served(1)
    assert readiness.configs_received(configs(None, ErrorCode.TOPIC_AUTHORIZATION_FAILED), {}) == []
    assert readiness.unproven == {"orders": "that topic orders has enough replicas in sync: TOPIC_AUTHORIZATION_FAILED"}


def test_without_a_known_minimum_no_number_of_replicas_is_too_low():
    assert served(0).configs_received(configs(None), {}) == []


def test_a_topic_whose_leader_does_not_respond_is_listed_again():
    readiness = TopicReadiness(["orders"])
    readiness.metadata_received(1, metadata(1))
    readiness.leaders_asked(silent={1})
    assert (readiness.unlisted(1), readiness.unsynced()) == (["orders"], [])
