"""The records of CreateTopics, CreatePartitions and DeleteTopics; their responses are compared with Kafka elsewhere."""

from typing import Any

import pytest

from tests.support.memory_backend import MemoryBackend, broker
from tidegate.backend.metadata.access.client import Client
from tidegate.backend.metadata.image.records import (
    ConfigRecord,
    PartitionRecord,
    Record,
    RegisterBrokerRecord,
    RemoveTopicRecord,
    TopicRecord,
)
from tidegate.backend.metadata.writes.dispatch import decide
from tidegate.backend.metadata.writes.write import ControllerResult, WriteContext, WriteRequest
from tidegate.codec.api_keys import ApiKey
from tidegate.codec.pausing import finish

NEW_ID = b"n" * 16


def decided(backend: MemoryBackend, api_key: ApiKey, version: int, body: dict[str, Any]) -> ControllerResult:
    request = WriteRequest(api_key=api_key, api_version=version, body=body, client=Client(), broker_id=1)
    context = WriteContext(now_ms=0, new_uuid=lambda: NEW_ID, num_partitions=2, replication_factor=3)
    return finish(decide(request, backend.image, context))


def topic(name: str, partitions: int = 1, factor: int = 1, **more: Any) -> dict[str, Any]:
    return {
        "name": name,
        "num_partitions": partitions,
        "replication_factor": factor,
        "assignments": [],
        "configs": [],
        **more,
    }


def create(backend: MemoryBackend, *topics: dict[str, Any], only: bool = False) -> ControllerResult:
    return decided(backend, ApiKey.CREATE_TOPICS, 7, {"topics": list(topics), "validate_only": only})


def kinds(records: tuple[Record, ...]) -> list[type[Record]]:
    return [type(record) for record in records]


def test_create_topics_writes_topic_config_and_partition_records() -> None:
    configs = [{"name": "retention.ms", "value": "5"}]
    records = create(MemoryBackend(), topic("t", 2, 2, configs=configs)).records
    assert kinds(records) == [TopicRecord, ConfigRecord, PartitionRecord, PartitionRecord]
    assert records[0] == TopicRecord(name="t", topic_id=NEW_ID)
    for index, record in enumerate(records[2:]):
        assert isinstance(record, PartitionRecord)
        assert (record.partition_id, record.topic_id) == (index, NEW_ID)
        assert (len(record.replicas), record.isr, record.leader) == (2, record.replicas, record.replicas[0])
        assert (record.leader_epoch, record.partition_epoch) == (0, 0)


def test_create_topics_uses_the_controllers_defaults() -> None:
    records = create(MemoryBackend(), topic("t", -1, -1)).records
    assert [len(r.replicas) for r in records if isinstance(r, PartitionRecord)] == [3, 3]


def test_failed_or_validated_topics_have_no_records() -> None:
    backend = MemoryBackend()
    assert create(backend, topic("t"), only=True).records == ()
    assert create(backend, topic("a b")).records == ()
    assert kinds(create(backend, topic("a b"), topic("t")).records) == [TopicRecord, PartitionRecord]


def test_excessive_partition_counts_are_rejected() -> None:
    result = create(MemoryBackend(), topic("t"), topic("huge", 2**31 - 1))
    assert result.records == ()
    assert [topic["error_code"] for topic in result.response["topics"]] == [44, 44]
    huge = {"name": "t", "count": 2**31 - 1, "assignments": None}
    backend = MemoryBackend()
    backend.ask(ApiKey.CREATE_TOPICS, 7, {"topics": [topic("t")]})
    body = {"topics": [huge], "validate_only": False}
    assert decided(backend, ApiKey.CREATE_PARTITIONS, 3, body).response["results"][0]["error_code"] == 44


@pytest.mark.parametrize(
    ("brokers", "isr"),
    [
        ((broker(1), broker(2), broker(3)), (1, 2, 3)),
        ((broker(1), broker(2, fenced=True), broker(3)), (1, 3)),
        ((broker(1, fenced=True), broker(2, fenced=True), broker(3)), (3,)),
    ],
)
def test_only_active_replicas_are_in_the_isr(brokers: tuple[RegisterBrokerRecord, ...], isr: tuple[int, ...]) -> None:
    assigned = topic("t", -1, -1, assignments=[{"partition_index": 0, "broker_ids": [1, 2, 3]}])
    record = create(MemoryBackend(brokers), assigned).records[1]
    assert isinstance(record, PartitionRecord)
    assert (record.replicas, record.isr, record.leader) == ((1, 2, 3), isr, isr[0])


def test_topic_without_active_replicas_is_rejected() -> None:
    backend = MemoryBackend((broker(1, fenced=True), broker(2)))
    assigned = topic("t", -1, -1, assignments=[{"partition_index": 0, "broker_ids": [1]}])
    (result,) = create(backend, assigned).response["topics"]
    assert result["error_code"] == 39
    assert result["error_message"] == (
        "All brokers specified in the manual partition assignment for partition 0 are fenced or in controlled shutdown."
    )
    fenced = MemoryBackend((broker(1, fenced=True),))
    (result,) = create(fenced, topic("t")).response["topics"]
    assert result["error_code"] == 38
    assert result["error_message"] == "Unable to replicate the partition 1 time(s): All brokers are currently fenced."


def test_create_partitions_continues_partition_ids() -> None:
    backend = MemoryBackend()
    backend.ask(ApiKey.CREATE_TOPICS, 7, {"topics": [topic("t", 2, 2)]})
    body = {"topics": [{"name": "t", "count": 4, "assignments": None}], "validate_only": False}
    records = decided(backend, ApiKey.CREATE_PARTITIONS, 3, body).records
    assert [r.partition_id for r in records if isinstance(r, PartitionRecord)] == [2, 3]
    assert decided(backend, ApiKey.CREATE_PARTITIONS, 3, {**body, "validate_only": True}).records == ()


def test_delete_topics_writes_one_record_per_topic() -> None:
    backend = MemoryBackend()
    backend.ask(ApiKey.CREATE_TOPICS, 7, {"topics": [topic("t"), topic("u")]})
    ids = {topic.name: topic.topic_id for topic in backend.image.topics.by_name.values()}
    topics = [{"name": "t", "topic_id": bytes(16)}, {"name": None, "topic_id": ids["u"]}]
    records = decided(backend, ApiKey.DELETE_TOPICS, 6, {"topics": topics}).records
    assert set(records) == {RemoveTopicRecord(topic_id=ids["t"]), RemoveTopicRecord(topic_id=ids["u"])}
