"""ListOffsets shows the sidecar's write barrier and `tidegate wait` whether a leader serves its partition."""

import pytest

from tests.support.memory_backend import MemoryBackend
from tidegate.codec.api_keys import ApiKey
from tidegate.codec.error_codes import ErrorCode


@pytest.mark.parametrize(
    ("name", "asked", "error", "offset"),
    [
        ("orders", {}, ErrorCode.NONE, 0),
        ("orders", {"timestamp": -2, "current_leader_epoch": 0}, ErrorCode.NONE, 0),
        ("orders", {"timestamp": 1000}, ErrorCode.NONE, -1),
        ("orders", {"current_leader_epoch": 1}, ErrorCode.UNKNOWN_LEADER_EPOCH, -1),
        ("orders", {"partition_index": 1}, ErrorCode.NOT_LEADER_OR_FOLLOWER, -1),
        ("orders", {"partition_index": 2}, ErrorCode.NOT_LEADER_OR_FOLLOWER, -1),
        ("orders", {"partition_index": 3}, ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, -1),
        ("orders", {"partition_index": -1}, ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, -1),
        ("bills", {}, ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, -1),
    ],
)
def test_only_the_leader_lists_offsets(name, asked, error, offset):
    assert listed(name, asked, replica_id=-1) == (error, offset)


@pytest.mark.parametrize(
    ("asked", "error", "offset"),
    [
        ({"partition_index": 0}, ErrorCode.NONE, 0),
        ({"partition_index": 1}, ErrorCode.NONE, 0),
        ({"partition_index": 1, "current_leader_epoch": 1}, ErrorCode.UNKNOWN_LEADER_EPOCH, -1),
        ({"partition_index": 2}, ErrorCode.NOT_LEADER_OR_FOLLOWER, -1),
    ],
)
def test_followers_answer_the_debugging_id(asked, error, offset):
    assert listed("orders", asked, replica_id=-2) == (error, offset)


def listed(name, asked, replica_id):
    """Broker 1 leads partition 0 of "orders", follows partition 1, and has no replica of partition 2."""
    backend = MemoryBackend()
    placed = [{"partition_index": index, "broker_ids": ids} for index, ids in enumerate(([1, 2], [2, 1], [2, 3]))]
    topic = {"name": "orders", "num_partitions": -1, "replication_factor": -1, "assignments": placed}
    backend.ask(ApiKey.CREATE_TOPICS, 7, {"topics": [topic]})
    request = {"topics": [{"name": name, "partitions": [{"partition_index": 0, "timestamp": -1} | asked]}]}
    (found,) = backend.ask(ApiKey.LIST_OFFSETS, 7, request | {"replica_id": replica_id})["topics"][0]["partitions"]
    return found["error_code"], found["offset"]
