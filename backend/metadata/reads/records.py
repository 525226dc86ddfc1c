"""What producers and consumers get from a cluster that keeps no records: an error that they do not retry.

InitProducerId and ListOffsets succeed. Their responses have no room for a text, and clients retry most of their errors
in silence; so a client gets as far as Produce or Fetch, which fail.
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
    """An error of Fetch or Metadata that this client reports: aiokafka retries all but one.

    It does not name its software, and its default client id also shows on a connection of a sidecar.
    """
    is_aiokafka = software is Software.UNNAMED or (client_id or "").startswith("aiokafka")
    return ErrorCode.TOPIC_AUTHORIZATION_FAILED if is_aiokafka else wanted


def init_producer_id() -> Body:
    """InitProducerId (22): all producers get the same id, since none can use it."""
    return {"error_code": ErrorCode.NONE.value, "producer_id": 0, "producer_epoch": 0}


def list_offsets(request: Mapping[str, Any], reader: Reader) -> Body:
    """ListOffsets (2): each partition is empty. As in Kafka, followers answer only the debugging replica id."""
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
