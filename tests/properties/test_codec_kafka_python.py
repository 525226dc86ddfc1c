"""Compares the codec with kafka-python's classes: both encode the same bytes and decode the same values.

kafka-python generates its classes from copies of Kafka's definitions, with its own encoder and decoder. Its limits, and
how the comparison handles them:

    messages that only brokers, controllers and share consumers send, heartbeats of the newer groups, and
        delegation tokens        not supported: listed in `UNKNOWN`
    ApiVersions v5               supported up to v4
    unknown tagged fields        decoded, but not encoded: none are drawn
    authorized operations        in Metadata, DescribeCluster and DescribeGroups a set of bit numbers under one name,
                                 None for -2**31: compared as such
    a UUID of zeros              decoded as None: compared as such
    ApiVersions with an error    decoded as v0 in every version, as clients must: only error 0 is drawn
"""

import importlib
import pkgutil
import uuid
from collections.abc import Iterator, Mapping
from typing import Any, Final

import kafka.protocol
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from kafka.protocol.api_message import ApiMessage

from tests.support.message_values import every_table, values
from tidegate.codec.api_keys import ApiKey
from tidegate.codec.compiled import decoder, encoder
from tidegate.codec.schema import Array, Field, Message, Scalar, Struct

pytestmark = pytest.mark.slow

UNKNOWN: Final = {
    ApiKey.ADD_RAFT_VOTER,
    ApiKey.ALLOCATE_PRODUCER_IDS,
    ApiKey.ALTER_PARTITION,
    ApiKey.ASSIGN_REPLICAS_TO_DIRS,
    ApiKey.BEGIN_QUORUM_EPOCH,
    ApiKey.BROKER_HEARTBEAT,
    ApiKey.BROKER_REGISTRATION,
    ApiKey.CONSUMER_GROUP_HEARTBEAT,
    ApiKey.CONTROLLER_REGISTRATION,
    ApiKey.CREATE_DELEGATION_TOKEN,
    ApiKey.DESCRIBE_DELEGATION_TOKEN,
    ApiKey.END_QUORUM_EPOCH,
    ApiKey.ENVELOPE,
    ApiKey.EXPIRE_DELEGATION_TOKEN,
    ApiKey.FETCH_SNAPSHOT,
    ApiKey.REMOVE_RAFT_VOTER,
    ApiKey.RENEW_DELEGATION_TOKEN,
    ApiKey.SHARE_ACKNOWLEDGE,
    ApiKey.SHARE_FETCH,
    ApiKey.SHARE_GROUP_HEARTBEAT,
    ApiKey.STREAMS_GROUP_HEARTBEAT,
    ApiKey.UNREGISTER_BROKER,
    ApiKey.UNREGISTER_CONTROLLER,
    ApiKey.UPDATE_RAFT_VOTER,
    ApiKey.VOTE,
}
"""The APIs for which kafka-python has no class."""
NEWER: Final = {("API_VERSIONS", "request", 5), ("API_VERSIONS", "response", 5)}
"""Versions that kafka-python lacks, of APIs that it has."""
BIT_SETS: Final = {"cluster_authorized_operations", "topic_authorized_operations"}
BIT_SET: Final = "authorized_operations"
NO_BIT_SET: Final = {31}
UUID_ZERO: Final = bytes(16)


def kafka_python_classes() -> dict[tuple[int, str], Any]:
    """Returns every message class of kafka-python, by API key and direction; `old` has those of its 2.x."""
    for module in pkgutil.walk_packages(kafka.protocol.__path__, "kafka.protocol."):
        if module.name.split(".")[2] in {"admin", "consumer", "metadata", "producer", "sasl"}:
            importlib.import_module(module.name)
    return {(found.API_KEY, found.type): found for found in primary_classes(ApiMessage)}


def primary_classes(of: Any) -> Iterator[Any]:
    """Returns the classes that cover all versions of a message."""
    for found in of.__subclasses__():
        if found._class_version is None:
            yield found
            yield from primary_classes(found)


def class_of(message: Message) -> Any:
    """Returns the class that covers all versions of the message."""
    return CLASSES[message.api_key, message.direction]


CLASSES: Final = kafka_python_classes()
SHARED: Final = [
    (message, version) for message, version in every_table() if (message.api_key, message.direction) in CLASSES
]
TABLES: Final = [(message, version) for message, version in SHARED if version <= class_of(message).max_version]


def test_kafka_python_covers_most_messages() -> None:
    """Otherwise the comparison below would cover too little."""
    assert {message.api_key for message, _ in every_table()} - {message.api_key for message, _ in SHARED} == UNKNOWN
    lacking = [table for table in SHARED if table not in TABLES]
    assert {(message.api_key.name, message.direction, version) for message, version in lacking} == NEWER


@pytest.mark.parametrize(
    ("message", "version"), TABLES, ids=[f"{message.title} v{version}" for message, version in TABLES]
)
@settings(max_examples=6, deadline=None)
@given(data=st.data())
def test_kafka_python_encodes_and_decodes_equally(message: Message, version: int, data: st.DataObject) -> None:
    value = data.draw(values(message, version, narrowed(message), unknown=False))
    body = encoder(message, version)(value)
    theirs = instance(class_of(message), message.body, value, version)
    assert theirs.encode() == body
    assert class_of(message).decode(body, version=version) == theirs
    assert decoder(message, version)(body, 0) == (value, len(body))


def instance(of: Any, struct: Struct, value: Mapping[str, Any], version: int) -> Any:
    """Converts our value to an object of kafka-python, which rejects unknown fields."""
    fields: dict[str, Any] = {}
    for field in struct.fields:
        if field.name not in value:
            continue
        if field.name == BIT_SET:
            fields[BIT_SET] = bits(value[BIT_SET])
        elif field.name in of.fields:
            fields[field.name] = converted(of, field, value[field.name], version)
        elif field.name in BIT_SETS:
            fields[BIT_SET] = bits(value[field.name])
    assert len(fields) == len(value)
    return of(version=version, **fields)


def bits(value: int) -> set[int] | None:
    found = {bit for bit in range(32) if value >> bit & 1}
    return None if found == NO_BIT_SET else found


def converted(of: Any, field: Field, value: Any, version: int) -> Any:
    """Converts the value of one field to that of kafka-python."""
    if value is None:
        return None
    match field.type:
        case Struct():
            return instance(of.fields[field.name].data_class, field.type, value, version)
        case Array(Struct() as element):
            return [instance(of.fields[field.name].data_class, element, one, version) for one in value]
        case Array(Scalar() as element):
            return [scalar(element, one) for one in value]
        case Scalar():
            return scalar(field.type, value)


def scalar(of: Scalar, value: Any) -> Any:
    if of is Scalar.UUID:
        return None if value == UUID_ZERO else uuid.UUID(bytes=value)
    return value


def narrowed(message: Message) -> tuple[tuple[str, st.SearchStrategy[Any]], ...]:
    """Returns the strategies of fields for which kafka-python does not support every value."""
    if (message.api_key, message.direction) == (ApiKey.API_VERSIONS, "response"):
        return (("error_code", st.just(0)),)
    return ()
