"""Reads with fenced brokers, leaderless partitions and several listeners, which the admin script does not cover."""

from dataclasses import replace
from typing import Any

import pytest

from tests.support.memory_backend import LISTENER, MemoryBackend, broker, read
from tidegate.backend.metadata.image.image import Image
from tidegate.backend.metadata.image.records import (
    BrokerEndpoint,
    BrokerRegistrationChangeRecord,
    PartitionChangeRecord,
)
from tidegate.backend.metadata.reads.dispatch import READS
from tidegate.backend.metadata.reads.reader import Reader
from tidegate.backend.metadata.writes.dispatch import WRITES
from tidegate.codec.api_keys import ApiKey

ALL_TOPICS = {"topics": None, "allow_auto_topic_creation": False}
GATED = {3, 29, 32, 35, 41, 48, 50, 60, 74, 75}


@pytest.fixture
def backend() -> MemoryBackend:
    """Three brokers, and topic t with one partition on all of them, led by broker 2."""
    cluster = MemoryBackend()
    assignments = [{"partition_index": 0, "broker_ids": [2, 1, 3]}]
    topic = {"name": "t", "num_partitions": -1, "replication_factor": -1, "assignments": assignments}
    cluster.ask(ApiKey.CREATE_TOPICS, 7, {"topics": [topic]})
    return cluster


def reader(image: Image, **more: Any) -> Reader:
    return replace(Reader(image=image, effective_image=image, node_id=1, listener_name=LISTENER), **more)


def fence(backend: MemoryBackend, broker_id: int) -> None:
    backend.commit([BrokerRegistrationChangeRecord(broker_id=broker_id, broker_epoch=broker_id, fenced=1)])


def partition(version: int, by: Reader) -> dict[str, Any]:
    body = {"topics": [{"name": "t", "topic_id": bytes(16)}], "allow_auto_topic_creation": False}
    described: dict[str, Any] = read(ApiKey.METADATA, version, body, by)["topics"][0]["partitions"][0]
    return described


def test_reads_include_all_gated_apis_and_no_writes() -> None:
    assert GATED <= READS
    assert not READS & WRITES


@pytest.mark.parametrize(("version", "code"), [(1, 5), (5, 5), (6, 72), (13, 72)])
def test_fenced_leader_is_not_available(backend: MemoryBackend, version: int, code: int) -> None:
    fence(backend, 2)
    described = partition(version, reader(backend.image))
    assert (described["error_code"], described["leader_id"]) == (code, -1)
    assert described.get("offline_replicas") == ([2] if version >= 5 else None)
    assert described["replica_nodes"] == [2, 1, 3]


def test_leaderless_partition_has_leader_not_available(backend: MemoryBackend) -> None:
    topic_id = backend.image.topics.by_name["t"].topic_id
    backend.commit([PartitionChangeRecord(partition_id=0, topic_id=topic_id, leader=-1)])
    described = partition(12, reader(backend.image))
    assert (described["error_code"], described["leader_id"], described["leader_epoch"]) == (5, -1, 1)


def test_metadata_v0_omits_unreachable_replicas(backend: MemoryBackend) -> None:
    fence(backend, 3)
    described = partition(0, reader(backend.image))
    assert (described["error_code"], described["leader_id"]) == (9, 2)
    assert described["replica_nodes"] == described["isr_nodes"] == [2, 1]
    later = partition(1, reader(backend.image))
    assert (later["error_code"], later["replica_nodes"]) == (0, [2, 1, 3])


def test_endpoints_are_those_of_the_clients_listener(backend: MemoryBackend) -> None:
    point = BrokerEndpoint(name="SASL", host="inside", port=9093, security_protocol=2)
    backend.commit([replace(broker(1), end_points=(point, *broker(1).end_points))])
    sasl = read(ApiKey.METADATA, 12, ALL_TOPICS, reader(backend.image, listener_name="SASL"))
    assert [(node["node_id"], node["host"]) for node in sasl["brokers"]] == [(1, "inside")]
    assert sasl["topics"][0]["partitions"][0]["error_code"] == 72
    plain = read(ApiKey.METADATA, 12, ALL_TOPICS, reader(backend.image))
    assert [node["host"] for node in plain["brokers"]] == ["host-1", "host-2", "host-3"]


def test_controller_id_is_the_responding_broker_unless_fenced(backend: MemoryBackend) -> None:
    assert read(ApiKey.METADATA, 12, ALL_TOPICS, reader(backend.image, node_id=3))["controller_id"] == 3
    fence(backend, 3)
    assert read(ApiKey.METADATA, 12, ALL_TOPICS, reader(backend.image, node_id=3))["controller_id"] == 1
    empty = reader(Image.empty("cluster"))
    assert read(ApiKey.METADATA, 12, ALL_TOPICS, empty)["controller_id"] == -1


def test_describe_cluster_includes_fenced_brokers_on_request(backend: MemoryBackend) -> None:
    fence(backend, 2)
    for fenced, expected in ((False, [(1, False), (3, False)]), (True, [(1, False), (2, True), (3, False)])):
        body = {"include_cluster_authorized_operations": False, "endpoint_type": 1, "include_fenced_brokers": fenced}
        described = read(ApiKey.DESCRIBE_CLUSTER, 2, body, reader(backend.image))
        assert [(row["broker_id"], row["is_fenced"]) for row in described["brokers"]] == expected


def test_describe_topic_partitions_pages_are_complete(backend: MemoryBackend) -> None:
    topics = [{"name": name, "num_partitions": count, "replication_factor": 1} for name, count in (("a", 5), ("b", 3))]
    backend.ask(ApiKey.CREATE_TOPICS, 7, {"topics": topics})
    for limit in range(1, 11):
        cursor: dict[str, Any] | None = None
        seen: list[tuple[str, int]] = []
        for _ in range(20):
            body = {"topics": [], "response_partition_limit": limit, "cursor": cursor}
            page = backend.ask(ApiKey.DESCRIBE_TOPIC_PARTITIONS, 0, body)
            partitions = [
                (topic["name"], p["partition_index"]) for topic in page["topics"] for p in topic["partitions"]
            ]
            assert len(partitions) <= limit
            seen += partitions
            cursor = page["next_cursor"]
            if cursor is None:
                break
        assert seen == [*(("a", i) for i in range(5)), *(("b", i) for i in range(3)), ("t", 0)]


def test_page_has_at_most_2000_partitions(backend: MemoryBackend) -> None:
    backend.ask(ApiKey.CREATE_TOPICS, 7, {"topics": [{"name": "big", "num_partitions": 2001, "replication_factor": 1}]})
    body = {"topics": [{"name": "big"}], "response_partition_limit": 5000, "cursor": None}
    page = backend.ask(ApiKey.DESCRIBE_TOPIC_PARTITIONS, 0, body)
    assert len(page["topics"][0]["partitions"]) == 2000
    assert page["next_cursor"] == {"topic_name": "big", "partition_index": 2000}


def test_describe_log_dirs_lists_the_brokers_replicas(backend: MemoryBackend) -> None:
    backend.ask(
        ApiKey.CREATE_TOPICS,
        7,
        {
            "topics": [
                {
                    "name": "u",
                    "num_partitions": -1,
                    "replication_factor": -1,
                    "assignments": [
                        {"partition_index": 0, "broker_ids": [2]},
                        {"partition_index": 1, "broker_ids": [1]},
                    ],
                }
            ]
        },
    )
    described = backend.ask(ApiKey.DESCRIBE_LOG_DIRS, 4, {"topics": None})["results"][0]
    partitions = {topic["name"]: [p["partition_index"] for p in topic["partitions"]] for topic in described["topics"]}
    assert partitions == {"t": [0], "u": [1]}


def test_sensitive_broker_config_is_not_described(backend: MemoryBackend) -> None:
    configs = [{"name": "custom.password", "config_operation": 0, "value": "SECRET"}]
    resources = [{"resource_type": 4, "resource_name": "", "configs": configs}]
    backend.ask(ApiKey.INCREMENTAL_ALTER_CONFIGS, 1, {"resources": resources, "validate_only": False})
    for name in ("", "1"):
        resource = {"resource_type": 4, "resource_name": name, "configuration_keys": None}
        body = {"resources": [resource], "include_synonyms": True, "include_documentation": False}
        described = backend.ask(ApiKey.DESCRIBE_CONFIGS, 4, body)
        assert "custom.password" in str(described)
        assert "SECRET" not in str(described)
