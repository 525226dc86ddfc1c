"""What `tidegate changes` says about each record."""

from collections.abc import Mapping
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from tests.support.message_values import values
from tidegate.changes.broker_configs import is_shown
from tidegate.changes.change import Change, describe
from tidegate.changes.entries import Entry, read_entries
from tidegate.changes.names import Names
from tidegate.changes.words import WORDS
from tidegate.codec.log.batches import encode_batch, read_batch
from tidegate.codec.log.control_records import CONTROL_TABLES
from tidegate.codec.log.metadata_records import METADATA_TABLES, encode_metadata_record
from tidegate.codec.log.records import LogRecord

TABLES = {table.title: table for table in (*METADATA_TABLES.values(), *CONTROL_TABLES.values())}
VERSIONED = [
    (table, version) for table in TABLES.values() for version in range(table.versions.first, table.versions.last + 1)
]
ID, OTHER_ID = bytes(range(16)), bytes(range(1, 17))
ORDERS = ("TopicRecord", {"name": "orders", "topic_id": ID})
ACL: dict[str, Any] = {
    "id": ID,
    "resource_type": 2,
    "resource_name": "orders",
    "pattern_type": 3,
    "principal": "User:app",
    "host": "*",
    "operation": 3,
    "permission_type": 3,
}

Record = tuple[str, Mapping[str, Any]]


def entries(*records: Record | bytes) -> list[Entry]:
    """The records as they are read from a batch at offset 7."""
    encoded = [
        record
        if isinstance(record, bytes)
        else encode_metadata_record(TABLES[record[0]], TABLES[record[0]].versions.last, record[1])
        for record in records
    ]
    batch = encode_batch(
        [LogRecord(value=value) for value in encoded], base_offset=7, partition_leader_epoch=1, timestamp_ms=1000
    )
    return list(read_entries(read_batch(batch)[0]))


def said(*records: Record | bytes) -> list[Change]:
    return list(describe(entries(*records), Names()))


def texts(*records: Record | bytes) -> list[str]:
    return [change.text for change in said(*records)]


def partition(number: int, topic_id: bytes = ID) -> Record:
    return "PartitionRecord", {"partition_id": number, "topic_id": topic_id, "replicas": [1], "isr": [1], "leader": 1}


def test_every_record_has_words() -> None:
    assert WORDS.keys() == TABLES.keys()


@given(st.sampled_from(VERSIONED), st.data())
def test_every_value_fits_in_one_line(kind: tuple[Any, int], data: st.DataObject) -> None:
    table, version = kind
    entry = Entry(7, 0, 1, table.title, data.draw(values(table, version)))
    changes = list(describe([entry], Names()))
    assert len(changes) == (WORDS[table.title] is not None)
    assert all(change.text.isprintable() for change in changes)


def test_created_topic_is_one_change() -> None:
    (change,) = said(ORDERS, *(partition(number) for number in range(12)))
    assert change == Change(
        offset=7,
        timestamp_ms=1000,
        text="topic orders created, 12 partitions",
        record="TopicRecord",
        fields={"topic": "orders", "topic_id": "AAECAwQFBgcICQoLDA0ODw", "partitions": 12},
    )


def test_partitions_added_later_are_one_change() -> None:
    names = Names()
    assert len(list(describe(entries(ORDERS, partition(0)), names))) == 1
    changes = list(describe(entries(partition(1), partition(2), partition(0, OTHER_ID)), names))
    assert [change.text for change in changes] == [
        "topic orders: partitions 1 to 2 added",
        "topic with id AQIDBAUGBwgJCgsMDQ4PEA: partition 0 added",
    ]


@pytest.mark.parametrize(
    ("record", "text"),
    [
        (("RemoveTopicRecord", {"topic_id": ID}), "topic orders deleted"),
        (
            ("PartitionChangeRecord", {"partition_id": 3, "topic_id": ID, "leader": 2, "isr": [2, 3]}),
            "topic orders, partition 3: leader 2; in-sync replicas 2, 3",
        ),
        (
            ("PartitionChangeRecord", {"partition_id": 3, "topic_id": ID, "leader": -1}),
            "topic orders, partition 3: no leader",
        ),
        (("BrokerRegistrationChangeRecord", {"broker_id": 1, "fenced": 1}), "broker 1: fenced"),
        (("BrokerRegistrationChangeRecord", {"broker_id": 1, "fenced": -1}), "broker 1: unfenced"),
        (("FeatureLevelRecord", {"name": "group.version", "feature_level": 1}), "feature group.version set to level 1"),
        (
            (
                "ClientQuotaRecord",
                {
                    "entity": [
                        {"entity_type": "user", "entity_name": "app"},
                        {"entity_type": "client-id", "entity_name": None},
                    ],
                    "key": "producer_byte_rate",
                    "value": 1048576.0,
                    "remove": False,
                },
            ),
            "quota of user app, every client-id: producer_byte_rate set to 1048576",
        ),
    ],
)
def test_words(record: Record, text: str) -> None:
    assert texts(ORDERS, record)[1:] == [text]


@pytest.mark.parametrize(
    ("fields", "text"),
    [
        ({}, "User:app may read topic orders"),
        ({"permission_type": 2, "operation": 4}, "User:app may not write to topic orders"),
        ({"pattern_type": 4, "operation": 2}, "User:app may do everything with each topic that starts with orders"),
        ({"resource_name": "*", "host": "10.0.0.1"}, "User:app may read every topic from host 10.0.0.1"),
        ({"resource_type": 4, "resource_name": "kafka-cluster", "operation": 7}, "User:app may alter the cluster"),
        ({"resource_type": 4, "resource_name": "kafka-cluster", "operation": 5}, "User:app may create any topic"),
        (
            {"resource_type": 7, "resource_name": "User:bob", "operation": 13},
            "User:app may create tokens for User:bob",
        ),
        ({"operation": 99}, "User:app may use operation 99 on topic orders"),
    ],
)
def test_acls(fields: dict[str, Any], text: str) -> None:
    added, deleted = ("AccessControlEntryRecord", {**ACL, **fields}), ("RemoveAccessControlEntryRecord", {"id": ID})
    assert texts(added, deleted) == [text, f"ACL deleted: {text}"]


def test_acl_from_before_the_log() -> None:
    assert texts(("RemoveAccessControlEntryRecord", {"id": ID})) == ["ACL with id AAECAwQFBgcICQoLDA0ODw deleted"]


@pytest.mark.parametrize(
    ("resource_type", "resource_name", "key", "text"),
    [
        (2, "orders", "retention.ms", "topic orders: retention.ms set to hunter2"),
        (4, "1", "log.retention.ms", "broker 1: log.retention.ms set to hunter2"),
        (4, "", "listener.name.sasl.ssl.keystore.type", "every broker: listener.name.sasl.ssl.keystore.type set to"),
        (4, "1", "listener.name.sasl.ssl.keystore.password", "value hidden"),
        (4, "1", "listener.name.sasl.plain.sasl.jaas.config", "value hidden"),
        (4, "", "key.of.a.plugin", "value hidden"),
        (99, "1", "retention.ms", "value hidden"),
    ],
)
def test_configs_that_may_be_secret_are_hidden(resource_type: int, resource_name: str, key: str, text: str) -> None:
    value = {"resource_type": resource_type, "resource_name": resource_name, "name": key, "value": "hunter2"}
    (change,) = said(("ConfigRecord", value))
    assert text in change.text
    assert ("hunter2" in repr(change)) == ("hidden" not in text)


@pytest.mark.parametrize(
    "key",
    [
        "delegation.token.secret.key",
        "sasl.jaas.config",
        "sasl.oauthbearer.assertion.private.key.passphrase",
        "sasl.oauthbearer.client.credentials.client.secret",
        "ssl.key.password",
        "ssl.keystore.certificate.chain",
        "ssl.keystore.key",
        "ssl.keystore.password",
        "ssl.truststore.certificates",
        "ssl.truststore.password",
    ],
)
def test_passwords_of_brokers_are_hidden(key: str) -> None:
    """These are the keys of type PASSWORD in Kafka 4.4."""
    assert not is_shown(key)
    assert not is_shown(f"listener.name.internal.{key}")


def test_scram_credential_is_hidden() -> None:
    secrets = {"salt": b"hunter2", "stored_key": b"hunter2", "server_key": b"hunter2", "iterations": 4096}
    (change,) = said(("UserScramCredentialRecord", {"name": "app", "mechanism": 2, **secrets}))
    assert change.text == "SCRAM-SHA-512 credential of user app set"
    assert "hunter2" not in repr(change)


def test_records_of_a_later_kafka_are_named() -> None:
    unknown_type, unknown_version = bytes.fromhex("01 63 00 00"), bytes.fromhex("01 02 07 00")
    assert texts(unknown_type, unknown_version) == [
        "metadata record type 99, which this version of Tidegate does not know",
        "TopicRecord v7, which this version of Tidegate does not know",
    ]


def test_unknown_tagged_fields_are_ignored() -> None:
    name, value = ORDERS
    assert texts((name, {**value, "unknown_tags": {99: b"hunter2"}})) == ["topic orders created, 0 partitions"]


def test_control_characters_are_escaped() -> None:
    (change,) = said(("FeatureLevelRecord", {"name": "a\n\x1b[2J", "feature_level": 1}))
    assert change.text == "feature a\\n\\x1b[2J set to level 1"
