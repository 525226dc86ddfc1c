"""Creates, describes and reassigns topics with raw requests to one address. Blocking.

An oracle: uses the messages of kio, not Tidegate's own packages.
"""

import datetime as dt
import importlib
import uuid
from dataclasses import dataclass, replace
from typing import Any

from kio.schema.alter_partition_reassignments.v0.request import (
    AlterPartitionReassignmentsRequest,
    ReassignablePartition,
    ReassignableTopic,
)
from kio.schema.alter_partition_reassignments.v0.response import AlterPartitionReassignmentsResponse
from kio.schema.create_topics.v7.request import (
    CreatableReplicaAssignment,
    CreatableTopic,
    CreatableTopicConfig,
    CreateTopicsRequest,
)
from kio.schema.create_topics.v7.response import CreateTopicsResponse
from kio.schema.errors import ErrorCode
from kio.schema.metadata.v12.request import MetadataRequest, MetadataRequestTopic
from kio.schema.metadata.v12.response import MetadataResponse
from kio.schema.types import BrokerId, TopicName
from kio.static.primitive import i16, i32, i32Timedelta

from tests.support.address import Address
from tests.support.raw_client import TIMEOUT_S, ask_once
from tests.support.raw_records import fetch_request, response_type

TIMEOUT = i32Timedelta.parse(dt.timedelta(seconds=30))
NO_WAIT = i32Timedelta.parse(dt.timedelta())
FETCH = 17
NO_LEADER = (
    ErrorCode.not_leader_or_follower,
    ErrorCode.unknown_topic_id,
    ErrorCode.unknown_topic_or_partition,
    ErrorCode.kafka_storage_error,
)


class RawTopicError(Exception):
    """The broker returned an error."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Partition:
    """The only partition of a topic, according to one broker."""

    topic_id: uuid.UUID
    leader_id: int
    replicas: tuple[int, ...]


def create(address: Address, topic: str, replicas: list[int], **config: str) -> None:
    """Creates a topic with one partition on these brokers; the first one leads it.

    Raises:
        RawTopicError: if the broker returns an error.
    """
    wanted = CreatableTopic(
        name=TopicName(topic),
        num_partitions=i32(-1),
        replication_factor=i16(-1),
        assignments=(
            CreatableReplicaAssignment(partition_index=i32(0), broker_ids=tuple(BrokerId(each) for each in replicas)),
        ),
        configs=tuple(CreatableTopicConfig(name=name.replace("_", "."), value=v) for name, v in config.items()),
    )
    response = ask_once(address, CreateTopicsRequest(topics=(wanted,), timeout=TIMEOUT), CreateTopicsResponse)
    for found in response.topics:
        if found.error_code is not ErrorCode.none:
            raise RawTopicError(f"{topic} was not created: {found.error_code.name}: {found.error_message}")


def partition(address: Address, topic: str, *, timeout_s: float = TIMEOUT_S) -> Partition | None:
    """Returns the partition of a topic according to the broker at `address`; None if it is unknown there."""
    request = MetadataRequest(
        topics=(MetadataRequestTopic(topic_id=None, name=TopicName(topic)),),
        allow_auto_topic_creation=False,
        include_topic_authorized_operations=False,
    )
    (found,) = ask_once(address, request, MetadataResponse, timeout_s=timeout_s).topics
    if found.error_code is not ErrorCode.none or found.topic_id is None:
        return None
    (only,) = found.partitions
    return Partition(topic_id=found.topic_id, leader_id=only.leader_id, replicas=tuple(only.replica_nodes))


def old_metadata(version: int, topic: str) -> tuple[Any, Any]:
    """Returns a Metadata request of an old version, which may create its topic, and the type of the response."""
    api = importlib.import_module(f"kio.schema.metadata.v{version}")
    asked = importlib.import_module(f"kio.schema.metadata.v{version}.request").MetadataRequestTopic
    return api.MetadataRequest(topics=(asked(name=TopicName(topic)),)), api.MetadataResponse


def serves(address: Address, topic: str, topic_id: uuid.UUID) -> bool:
    """Returns whether the broker at `address` serves the partition; it may report itself as leader earlier.

    Raises:
        RawTopicError: for any error except that it is not the leader.
    """
    request = replace(fetch_request(FETCH, topic, topic_id), max_wait=NO_WAIT)
    response = ask_once(address, request, response_type("fetch", FETCH))
    code = response.responses[0].partitions[0].error_code
    if code not in (ErrorCode.none, *NO_LEADER):
        raise RawTopicError(f"{topic} cannot be read: {code.name}")
    return code is ErrorCode.none


def reassign(address: Address, topic: str, replicas: list[int]) -> None:
    """Starts to reassign the partition to these brokers.

    Raises:
        RawTopicError: if the broker returns an error.
    """
    wanted = ReassignablePartition(partition_index=i32(0), replicas=tuple(BrokerId(each) for each in replicas))
    request = AlterPartitionReassignmentsRequest(
        timeout=TIMEOUT, topics=(ReassignableTopic(name=TopicName(topic), partitions=(wanted,)),)
    )
    response = ask_once(address, request, AlterPartitionReassignmentsResponse)
    codes = [response.error_code, *(each.error_code for found in response.responses for each in found.partitions)]
    if any(code is not ErrorCode.none for code in codes):
        raise RawTopicError(f"{topic} is not moved: {[code.name for code in codes]}")
