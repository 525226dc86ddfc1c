"""Builds the requests that test whether topics are ready for producers and consumers, and finds the problems in the
responses. No record is written.

Every broker must list all partitions with a leader, the leaders must answer ListOffsets, and as many replicas must be
in sync as `min.insync.replicas` requires. A broker accepts Produce under the same condition as ListOffsets, which is
that it leads the partition. Only writing a record could show whether a principal may write, and whether the disk has
room.

Followers are checked because of consumer groups. A broker first creates the logs of the partitions that it leads, then
the logs of those that it follows. Only then does it tell its coordinators of a new topic
(`BrokerMetadataPublisher.onMetadataUpdate`).
"""

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass
from typing import Any, Final

from tidegate.codec.error_codes import ErrorCode
from tidegate.sidecar.core.cluster.error_names import error_name
from tidegate.sidecar.core.cluster.ids import NodeId

Body = Mapping[str, Any]

_LATEST: Final = -1
_CONSUMER_REPLICA_ID: Final = -1
_DEBUGGING_REPLICA_ID: Final = -2
_TOPIC: Final = 2
_MIN_INSYNC_REPLICAS: Final = "min.insync.replicas"


@dataclass(frozen=True, slots=True, kw_only=True)
class Partition:
    """A partition as Metadata describes it.

    Attributes:
        followers: the replicas that are neither the leader nor offline.
    """

    topic: str
    index: int
    leader_id: NodeId
    leader_epoch: int
    followers: frozenset[NodeId] = frozenset()


def metadata_request(topics: Iterable[str]) -> dict[str, Any]:
    """Returns a Metadata request that creates no topic."""
    return {"topics": [{"name": topic} for topic in topics], "allow_auto_topic_creation": False}


def names(request: Body) -> list[str]:
    """Returns the topics in a CreateTopics or CreatePartitions request."""
    return [topic["name"] for topic in request["topics"]]


def partitions(response: Body) -> list[Partition]:
    """Returns the partitions in a Metadata response."""
    return [
        Partition(
            topic=topic["name"],
            index=partition["partition_index"],
            leader_id=NodeId(partition["leader_id"]),
            leader_epoch=partition.get("leader_epoch", -1),
            followers=_followers(partition),
        )
        for topic in response["topics"]
        for partition in topic["partitions"]
    ]


def _followers(partition: Body) -> frozenset[NodeId]:
    return frozenset(partition["replica_nodes"]) - {partition["leader_id"], *partition.get("offline_replicas", ())}


def without_leaders(node_id: NodeId, response: Body) -> Iterator[str]:
    """Yields a message for each topic that is missing or has an error in a broker's Metadata response, and for each
    partition without a leader.
    """
    for topic in response["topics"]:
        name, error_code = topic["name"], topic["error_code"]
        if error_code == ErrorCode.UNKNOWN_TOPIC_OR_PARTITION:
            yield f"broker {node_id} does not list topic {name}"
        elif error_code:
            yield f"broker {node_id} returns {error_name(error_code)} for topic {name}"
        for partition in topic["partitions"]:
            if partition["error_code"] or partition["leader_id"] < 0:
                yield f"broker {node_id} reports no leader for partition {partition['partition_index']} of topic {name}"


def offset_requests(found: Iterable[Partition]) -> dict[NodeId, dict[str, Any]]:
    """Returns a ListOffsets request for each broker that leads any of the given partitions."""
    return _list_offsets(((partition.leader_id, partition) for partition in found), _CONSUMER_REPLICA_ID)


def follower_requests(found: Iterable[Partition]) -> dict[NodeId, dict[str, Any]]:
    """Returns a ListOffsets request for each follower of the given partitions. The request succeeds once the follower
    has created its logs.

    The requests use the debugging replica id, for which Kafka does not test leadership. So they cannot replace the
    requests to the leaders. Redpanda ignores that id, and always returns NOT_LEADER_OR_FOLLOWER. So send these requests
    only to brokers that report a metadata offset, and also end the wait when the broker reports a later offset.
    """
    replicas = ((node_id, partition) for partition in found for node_id in partition.followers)
    return _list_offsets(replicas, _DEBUGGING_REPLICA_ID)


def _list_offsets(replicas: Iterable[tuple[NodeId, Partition]], replica_id: int) -> dict[NodeId, dict[str, Any]]:
    brokers: dict[NodeId, dict[str, list[dict[str, Any]]]] = {}
    for node_id, partition in replicas:
        brokers.setdefault(node_id, {}).setdefault(partition.topic, []).append(
            {
                "partition_index": partition.index,
                "current_leader_epoch": partition.leader_epoch,
                "timestamp": _LATEST,
            }
        )
    return {
        node_id: {
            "replica_id": replica_id,
            "topics": [{"name": name, "partitions": indexes} for name, indexes in topics.items()],
        }
        for node_id, topics in brokers.items()
    }


def without_offsets(node_id: NodeId, response: Body) -> Iterator[str]:
    """Yields a message for each partition that has an error in a broker's ListOffsets response."""
    for topic in response["topics"]:
        for partition in topic["partitions"]:
            if partition["error_code"]:
                where = f"partition {partition['partition_index']} of topic {topic['name']}"
                yield f"broker {node_id} does not serve {where}: {error_name(partition['error_code'])}"


def configs_request(topics: Iterable[str]) -> dict[str, Any]:
    """Returns a DescribeConfigs request for ``min.insync.replicas``."""
    keys = [_MIN_INSYNC_REPLICAS]
    return {
        "resources": [{"resource_type": _TOPIC, "resource_name": topic, "configuration_keys": keys} for topic in topics]
    }
