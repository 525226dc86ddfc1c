"""Applying batches to an image: order, sharing, and errors for a corrupt log."""

import gc

import pytest

from tests.support.memory_backend import broker
from tidegate.backend.metadata.image.errors import ReplayError
from tidegate.backend.metadata.image.image import Image
from tidegate.backend.metadata.image.records import (
    Batch,
    BrokerRegistrationChangeRecord,
    ConfigRecord,
    NoOpRecord,
    PartitionChangeRecord,
    PartitionRecord,
    Record,
    RemoveAccessControlEntryRecord,
    RemoveTopicRecord,
    RemoveUserScramCredentialRecord,
    TopicRecord,
    UnregisterBrokerRecord,
    UserScramCredentialRecord,
)

ID = b"i" * 16
TOPIC = TopicRecord(name="t", topic_id=ID)
NO_OP = NoOpRecord()


def partition(index: int, topic_id: bytes = ID) -> PartitionRecord:
    return PartitionRecord(
        partition_id=index,
        topic_id=topic_id,
        replicas=(1, 2),
        isr=(1, 2),
        leader=1,
        leader_epoch=0,
        partition_epoch=0,
    )


def image_of(*records: Record) -> Image:
    return Image.empty("cluster").apply(Batch(base_offset=0, leader_epoch=1, records=records))


def test_empty_image_has_no_offset() -> None:
    image = Image.empty("cluster")
    assert (image.cluster_id, image.highest_offset, image.highest_epoch) == ("cluster", -1, -1)


def test_highest_offset_is_that_of_the_last_record() -> None:
    image = Image.empty("cluster").apply(Batch(base_offset=7, leader_epoch=3, records=(NO_OP, NO_OP)))
    assert (image.highest_offset, image.highest_epoch) == (8, 3)


def test_several_batches_are_applied_like_one_after_the_other() -> None:
    batches = [
        Batch(base_offset=0, leader_epoch=1, records=(TOPIC, partition(0))),
        Batch(base_offset=2, leader_epoch=1, records=(partition(1),)),
        Batch(base_offset=5, leader_epoch=2, records=(NO_OP,)),
    ]
    image = Image.empty("cluster").apply(*batches)
    assert image == Image.empty("cluster").apply(batches[0]).apply(batches[1]).apply(batches[2])
    assert (image.highest_offset, image.highest_epoch) == (5, 2)
    with pytest.raises(ReplayError, match="offset 2 of epoch 1 cannot follow offset 5 of epoch 2"):
        Image.empty("cluster").apply(batches[2], batches[1])


@pytest.mark.parametrize(("base_offset", "leader_epoch"), [(1, 1), (0, 1), (2, 0)])
def test_batch_must_follow_offset_and_epoch(base_offset: int, leader_epoch: int) -> None:
    image = image_of(NO_OP, NO_OP)
    with pytest.raises(ReplayError, match=f"offset {base_offset} of epoch {leader_epoch} cannot follow offset 1"):
        image.apply(Batch(base_offset=base_offset, leader_epoch=leader_epoch, records=(NO_OP,)))


def test_unchanged_parts_are_shared() -> None:
    before = image_of(TOPIC, partition(0), broker(1))
    config = ConfigRecord(resource_type=2, resource_name="t", name="k", value="v")
    after = before.apply(Batch(base_offset=3, leader_epoch=1, records=(config,)))
    assert after.topics is before.topics
    assert after.cluster is before.cluster
    assert after.configs is not before.configs


@pytest.mark.parametrize(
    ("record", "reason"),
    [
        (TOPIC, "topic t exists already"),
        (TopicRecord(name="t", topic_id=bytes(16)), "topic t exists already"),
        (TopicRecord(name="u", topic_id=ID), "topic u exists already"),
        (RemoveTopicRecord(topic_id=bytes(16)), "no topic has the id 0000"),
        (partition(0, bytes(16)), "no topic has the id 0000"),
        (partition(2), "topic t has 1 partitions, none is 2"),
        (partition(-1), "topic t has 1 partitions, none is -1"),
        (PartitionChangeRecord(partition_id=1, topic_id=ID), "topic t has 1 partitions, none is 1"),
        (UnregisterBrokerRecord(broker_id=9, broker_epoch=0), "broker 9 is not registered with epoch 0"),
        (UnregisterBrokerRecord(broker_id=1, broker_epoch=5), "broker 1 is not registered with epoch 5"),
        (BrokerRegistrationChangeRecord(broker_id=1, broker_epoch=5), "broker 1 is not registered with epoch 5"),
        (RemoveAccessControlEntryRecord(id=ID), "no ACL has the id 6969"),
        (RemoveUserScramCredentialRecord(name="ann", mechanism=1), "user ann has no credential of mechanism 1"),
    ],
)
def test_replay_error_names_record_and_offset(record: Record, reason: str) -> None:
    image = image_of(TOPIC, partition(0), broker(1))
    with pytest.raises(ReplayError, match=f"^{type(record).__name__} at offset 5: {reason}"):
        image.apply(Batch(base_offset=4, leader_epoch=1, records=(NO_OP, record)))


def test_leader_change_bumps_leader_epoch_and_partition_epoch() -> None:
    shrunk = PartitionChangeRecord(partition_id=0, topic_id=ID, isr=(1,))
    leaderless = PartitionChangeRecord(partition_id=0, topic_id=ID, leader=-1, leader_recovery_state=1)
    image = image_of(TOPIC, partition(0), shrunk, leaderless)
    (changed,) = image.topics.by_name["t"].partitions
    assert (changed.isr, changed.leader, changed.leader_epoch, changed.partition_epoch) == ((1,), -1, 1, 2)
    assert changed.leader_recovery_state == 1
    assert not changed.has_leader


def test_topic_is_recreated_without_old_configs() -> None:
    config = ConfigRecord(resource_type=2, resource_name="t", name="k", value="v")
    recreated = TopicRecord(name="t", topic_id=bytes(16))
    image = image_of(TOPIC, partition(0), config, RemoveTopicRecord(topic_id=ID), recreated)
    assert image.topics.by_name["t"].topic_id == bytes(16)
    assert image.topics.by_id(ID) is None
    assert not image.configs.of(2, "t")


def test_registration_change_keeps_other_fields() -> None:
    log_dir = b"d" * 16
    change = BrokerRegistrationChangeRecord(
        broker_id=1, broker_epoch=1, in_controlled_shutdown=1, log_dirs=(log_dir,), cordoned_log_dirs=()
    )
    changed = image_of(broker(1), change).cluster.brokers[1]
    assert (changed.fenced, changed.in_controlled_shutdown) == (False, True)
    assert (changed.log_dirs, changed.cordoned_log_dirs) == ((log_dir,), ())


def test_repr_omits_scram_secrets() -> None:
    record = UserScramCredentialRecord(
        name="ann", mechanism=1, salt=b"SALT", stored_key=b"STORED", server_key=b"SERVER", iterations=4096
    )
    image = image_of(record)
    text = f"{record!r} {image.scram.credential('ann', 1)!r}"
    assert "ann" in text
    assert not any(secret in text for secret in ("SALT", "STORED", "SERVER"))


def test_garbage_collector_visits_no_partition() -> None:
    gc.collect()
    before = len(gc.get_objects())
    image = image_of(TOPIC, *map(partition, range(5000)))
    gc.collect()
    assert len(gc.get_objects()) - before < 1000
    assert image.topics.by_name["t"].partitions[4999].replicas == (1, 2)
