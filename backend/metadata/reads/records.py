"""This backend stores no topic data, so producers and consumers cannot work. This module helps them to fail with an
error, instead of retrying again and again.

InitProducerId and ListOffsets succeed. Their responses have no field for an error message, and clients silently retry
most of their errors. So a client continues to Produce or Fetch, and that request fails.
"""

from collections.abc import Mapping
from typing import Any, Final

from tidegate.backend.metadata.access.authorizer import AclOperation, ResourceType
from tidegate.backend.metadata.error_responses import Body
from tidegate.backend.metadata.reads.reader import Reader
from tidegate.codec.error_codes import ErrorCode
from tidegate.codec.software import Software

NO_RECORDS: Final = "Tidegate's backend keeps no records: produce and consume with a real Kafka cluster."
_EARLIEST_AND_LATEST: Final = (-2, -1)
_DEBUGGING_REPLICA_ID: Final = -2


def final_error(wanted: ErrorCode, client_id: str | None, software: Software) -> ErrorCode:
    """Return the error code to put into a Fetch or Metadata response. The code is chosen so that the client reports the
    error to its application, and does not retry.

    The code is `wanted`, unless the client may be aiokafka, which retries every error except
    TOPIC_AUTHORIZATION_FAILED. A client counts as aiokafka if it has sent no software name, or if its client id begins
    like aiokafka's default. The client id also identifies aiokafka on a connection that a sidecar has opened.
    """
    is_aiokafka = not software.has_name or (client_id or "").startswith("aiokafka")
    return ErrorCode.TOPIC_AUTHORIZATION_FAILED if is_aiokafka else wanted


def init_producer_id() -> Body:
    """Respond to InitProducerId (22). All producers get the same id, because the backend rejects every Produce
    anyway.
    """
    return {"error_code": ErrorCode.NONE.value, "producer_id": 0, "producer_epoch": 0}


def list_offsets(request: Mapping[str, Any], reader: Reader) -> Body:
    """Respond to ListOffsets (2) as if every partition were empty.

    As in Kafka, a follower returns offsets only if the request has the debugging replica id (-2).
    """
    leader_only = request["replica_id"] != _DEBUGGING_REPLICA_ID
    return {"topics": (_offsets(topic, reader, leader_only=leader_only) for topic in request["topics"])}


def _offsets(topic: Mapping[str, Any], reader: Reader, *, leader_only: bool) -> Body:
    name = topic["name"]
    partitions = (_offset(name, asked, reader, leader_only=leader_only) for asked in topic["partitions"])
    return {"name": name, "partitions": partitions}


def _offset(name: str, asked: Mapping[str, Any], reader: Reader, *, leader_only: bool) -> Body:
    index, epoch = asked["partition_index"], asked.get("current_leader_epoch", -1)
    topic = reader.image.topics.by_name.get(name)
    code = ErrorCode.NONE
    if not reader.access.allows(AclOperation.DESCRIBE, ResourceType.TOPIC, name):
        code = ErrorCode.TOPIC_AUTHORIZATION_FAILED
    elif topic is None or not 0 <= index < len(topic.partitions):
        code = ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
    elif reader.node_id not in (partition := topic.partitions[index]).replicas:
        code = ErrorCode.NOT_LEADER_OR_FOLLOWER
    elif epoch not in (-1, partition.leader_epoch):
        code = ErrorCode.FENCED_LEADER_EPOCH if epoch < partition.leader_epoch else ErrorCode.UNKNOWN_LEADER_EPOCH
    elif leader_only and partition.leader != reader.node_id:
        code = ErrorCode.NOT_LEADER_OR_FOLLOWER
    offset = 0 if code is ErrorCode.NONE and asked["timestamp"] in _EARLIEST_AND_LATEST else -1
    return {"partition_index": index, "error_code": code.value, "offset": offset}
