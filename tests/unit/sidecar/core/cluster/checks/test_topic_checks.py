"""What proves that topics can be written and read."""

from typing import Any

import pytest

from tidegate.codec.error_codes import ErrorCode
from tidegate.sidecar.core.cluster.checks import topic_checks
from tidegate.sidecar.core.cluster.checks.topic_checks import Partition
from tidegate.sidecar.core.cluster.ids import NodeId

ONE = NodeId(1)


def topic(*leaders: int, error_code: int = 0, in_sync: int = 1) -> dict[str, Any]:
    """A topic in a Metadata response, with one partition for each leader; -1: that partition has none."""
    partitions = [
        {
            "error_code": ErrorCode.LEADER_NOT_AVAILABLE if leader < 0 else 0,
            "partition_index": index,
            "leader_id": leader,
            "leader_epoch": 5,
            "replica_nodes": [leader],
            "isr_nodes": list(range(in_sync)),
        }
        for index, leader in enumerate(leaders)
    ]
    return {"name": "orders", "error_code": error_code, "partitions": partitions}


def partition(index: int, leader: int) -> Partition:
    return Partition(topic="orders", index=index, leader_id=NodeId(leader), leader_epoch=5)


def test_topic_with_all_leaders_lacks_nothing() -> None:
    assert list(topic_checks.without_leaders(ONE, {"topics": [topic(1, 2)]})) == []


def test_unknown_topics_and_missing_leaders_are_named() -> None:
    def missing(found: dict[str, Any]) -> list[str]:
        return list(topic_checks.without_leaders(ONE, {"topics": [found]}))

    unknown = topic(error_code=ErrorCode.UNKNOWN_TOPIC_OR_PARTITION)
    assert missing(unknown) == ["broker 1 does not list topic orders"]
    denied = topic(error_code=ErrorCode.TOPIC_AUTHORIZATION_FAILED)
    assert missing(denied) == ["broker 1 returns TOPIC_AUTHORIZATION_FAILED for topic orders"]
    assert missing(topic(1, -1)) == ["broker 1 reports no leader for partition 1 of topic orders"]


def test_each_leader_is_asked_for_its_partitions() -> None:
    found = topic_checks.partitions({"topics": [topic(1, 2, 1)]})
    assert found == [partition(0, 1), partition(1, 2), partition(2, 1)]
    requests = topic_checks.offset_requests(found)
    indexes = {
        leader: [asked["partition_index"] for asked in request["topics"][0]["partitions"]]
        for leader, request in requests.items()
    }
    assert indexes == {1: [0, 2], 2: [1]}
    # With the epoch, a leader that is behind responds with an error.
    assert requests[ONE]["topics"][0]["partitions"][0]["current_leader_epoch"] == 5


def test_unserved_partitions_are_named() -> None:
    codes = (0, ErrorCode.NOT_LEADER_OR_FOLLOWER)
    partitions = [{"partition_index": index, "error_code": code} for index, code in enumerate(codes)]
    missing = topic_checks.without_offsets(ONE, {"topics": [{"name": "orders", "partitions": partitions}]})
    assert list(missing) == ["broker 1 does not serve partition 1 of topic orders: NOT_LEADER_OR_FOLLOWER"]


def test_the_requests_create_nothing_and_ask_as_a_consumer_would() -> None:
    assert topic_checks.metadata_request(["t"]) == {"topics": [{"name": "t"}], "allow_auto_topic_creation": False}
    resource = {"resource_type": 2, "resource_name": "t", "configuration_keys": ["min.insync.replicas"]}
    assert topic_checks.configs_request(["t"]) == {"resources": [resource]}
    described = {"partition_index": 0, "leader_id": 1, "replica_nodes": [1], "isr_nodes": [1]}
    without_epoch = {"name": "t", "partitions": [described]}
    asked = {"partition_index": 0, "current_leader_epoch": -1, "timestamp": -1}
    assert topic_checks.offset_requests(topic_checks.partitions({"topics": [without_epoch]})) == {
        1: {"replica_id": -1, "topics": [{"name": "t", "partitions": [asked]}]}
    }


@pytest.mark.parametrize(
    ("leader_id", "error_code", "is_missing"), [(0, 0, False), (-1, 0, True), (1, ErrorCode.LISTENER_NOT_FOUND, True)]
)
def test_a_partition_needs_a_leader_which_may_be_broker_0_and_no_error(leader_id, error_code, is_missing) -> None:
    found = topic(leader_id)
    found["partitions"][0]["error_code"] = error_code
    assert any(topic_checks.without_leaders(ONE, {"topics": [found]})) is is_missing
