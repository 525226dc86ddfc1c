"""Handles CreateTopics (19) and DeleteTopics (20) on the active controller.

Each topic of a request succeeds or fails by itself. Errors and messages are those of Kafka 4.4.
"""

from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from typing import Any, Final, final

from tidegate.backend.metadata.access.authorizer import Access, AclOperation, ResourceType
from tidegate.backend.metadata.configs.topic import effective_configs
from tidegate.backend.metadata.error_responses import Body, error_response
from tidegate.backend.metadata.image.configs import ConfigResourceType
from tidegate.backend.metadata.image.errors import ApiError
from tidegate.backend.metadata.image.image import Image
from tidegate.backend.metadata.image.records import (
    UUID_ZERO,
    PartitionRecord,
    Record,
    RemoveTopicRecord,
    TopicRecord,
    Uuid,
)
from tidegate.backend.metadata.image.topic_names import validate_topic_name
from tidegate.backend.metadata.writes.config_changes import alter_configs, changes_of_new_topic
from tidegate.backend.metadata.writes.partition_records import new_partition, place, validate_assignment
from tidegate.backend.metadata.writes.write import (
    RECORDS_PER_WRITE_MAX,
    ControllerResult,
    WriteContext,
    WriteRequest,
    error_fields,
)
from tidegate.codec.error_codes import ErrorCode
from tidegate.codec.pausing import Pausing

CLUSTER_METADATA_TOPIC: Final = "__cluster_metadata"
NO_COUNT: Final = -1


def create_topics(request: WriteRequest, image: Image, context: WriteContext) -> Pausing[ControllerResult]:
    """Handle CreateTopics (19). Yield after each topic, so that the event loop can run other work."""
    topics: list[Mapping[str, Any]] = request.body["topics"]
    if _requested_partitions(topics, context) > RECORDS_PER_WRITE_MAX:
        message = "Excessively large number of partitions per request."
        response = error_response(
            request.api_key, request.api_version, request.body, ErrorCode.POLICY_VIOLATION, message
        )
        return ControllerResult(records=(), response=response)
    creation = _Creation(image, context, context.access(request.client, image))
    counts = Counter(topic["name"] for topic in topics)
    results: list[Body] = []
    for topic in topics:
        name = topic["name"]
        if counts[name] > 1:
            continue
        try:
            if name == CLUSTER_METADATA_TOPIC:
                raise ApiError(
                    ErrorCode.INVALID_REQUEST, f"Creation of internal topic {CLUSTER_METADATA_TOPIC} is prohibited."
                )
            creation.check_access(name)
            results.append(creation.create(topic))
        except ApiError as error:
            results.append(_failed(name, error))
        yield
    duplicate = ApiError(ErrorCode.INVALID_REQUEST, "Duplicate topic name.")
    results += [_failed(name, duplicate) for name, count in counts.items() if count > 1]
    return ControllerResult(records=tuple(creation.records), response={"throttle_time_ms": 0, "topics": results})


def delete_topics(request: WriteRequest, image: Image, context: WriteContext) -> ControllerResult:
    """Handle DeleteTopics (20), and return the records and the response. Up to v5, the request gives topic names, and
    from v6 on, it gives names or ids.
    """
    if request.api_version >= 6:
        requested = [(topic["name"], topic["topic_id"]) for topic in request.body["topics"]]
    else:
        requested = [(name, UUID_ZERO) for name in request.body["topic_names"]]
    deletion = _Deletion(image, context.access(request.client, image))
    deletion.delete(requested)
    return ControllerResult(
        records=tuple(RemoveTopicRecord(topic_id=topic_id) for topic_id in deletion.topic_ids),
        response={"throttle_time_ms": 0, "responses": deletion.results},
    )


@final
class _Creation:
    """Creates the topics of one request one by one, and collects their records."""

    def __init__(self, image: Image, context: WriteContext, access: Access) -> None:
        self.records: list[Record] = []
        self._access = access
        self._image = image
        self._context = context
        self._reported: dict[tuple[tuple[str, str], ...], list[Body]] = {}

    def check_access(self, name: str) -> None:
        """Check that the client has the CREATE permission, either on the cluster or on the topic.

        Raises:
            ApiError: TOPIC_AUTHORIZATION_FAILED.
        """
        allowed = self._access.allows_on_cluster(AclOperation.CREATE)
        if not (allowed or self._access.allows(AclOperation.CREATE, ResourceType.TOPIC, name)):
            raise ApiError(ErrorCode.TOPIC_AUTHORIZATION_FAILED, "Authorization failed.")

    def create(self, topic: Mapping[str, Any]) -> Body:
        """Add the records that create one topic to `self.records`. Return the topic's entry for the CreateTopics
        response.

        Raises:
            ApiError: The topic cannot be created.
        """
        name: str = topic["name"]
        self._check_name(name)
        own, config_records = self._configs(name, topic["configs"])
        topic_id = self._context.new_uuid()
        partitions = self._partitions(topic, topic_id)
        self.records += [TopicRecord(name=name, topic_id=topic_id), *config_records, *partitions]
        created = {"name": name, "topic_id": topic_id, **error_fields(None)}
        if not self._access.allows(AclOperation.DESCRIBE_CONFIGS, ResourceType.TOPIC, name):
            return {**created, "topic_config_error_code": ErrorCode.TOPIC_AUTHORIZATION_FAILED.value, "configs": None}
        return {
            **created,
            "topic_config_error_code": ErrorCode.NONE.value,
            "num_partitions": len(partitions),
            "replication_factor": len(partitions[0].replicas),
            "configs": self._report(own),
        }

    def _check_name(self, name: str) -> None:
        topics = self._image.topics
        if name in topics.by_name:
            raise ApiError(ErrorCode.TOPIC_ALREADY_EXISTS, f"Topic '{name}' already exists.")
        validate_topic_name(name)
        colliding = topics.colliding(name)
        if colliding is not None:
            raise ApiError(
                ErrorCode.INVALID_TOPIC_EXCEPTION,
                f"Topic '{name}' collides with existing topic: {colliding}",
            )

    def _configs(self, name: str, configs: Sequence[Mapping[str, Any]]) -> tuple[dict[str, str], list[Record]]:
        own, changes = changes_of_new_topic(configs)
        records = alter_configs(self._image, ConfigResourceType.TOPIC, name, changes, newly_created=True)
        return own, list(records)

    def _partitions(self, topic: Mapping[str, Any], topic_id: Uuid) -> list[PartitionRecord]:
        if topic["assignments"]:
            return self._assigned(topic, topic_id)
        count, factor = topic["num_partitions"], topic["replication_factor"]
        if factor < NO_COUNT or factor == 0:
            raise ApiError(
                ErrorCode.INVALID_REPLICATION_FACTOR,
                "Replication factor must be larger than 0, or -1 to use the default value.",
            )
        if count < NO_COUNT or count == 0:
            raise ApiError(
                ErrorCode.INVALID_PARTITIONS, "Number of partitions was set to an invalid non-positive value."
            )
        count = self._context.num_partitions if count == NO_COUNT else count
        factor = self._context.replication_factor if factor == NO_COUNT else factor
        return place(self._image.cluster, topic_id, first=0, count=count, replication_factor=factor)

    def _assigned(self, topic: Mapping[str, Any], topic_id: Uuid) -> list[PartitionRecord]:
        for field, description in (("replication_factor", "replication factor"), ("num_partitions", "numPartitions")):
            if topic[field] != NO_COUNT:
                raise ApiError(
                    ErrorCode.INVALID_REQUEST,
                    f"A manual partition assignment was specified, but {description} was not set to -1.",
                )
        cluster = self._image.cluster
        partitions: dict[int, PartitionRecord] = {}
        factor = None
        for assignment in topic["assignments"]:
            index, replicas = assignment["partition_index"], tuple(assignment["broker_ids"])
            if index in partitions:
                raise ApiError(
                    ErrorCode.INVALID_REPLICA_ASSIGNMENT,
                    f"Found multiple manual partition assignments for partition {index}",
                )
            validate_assignment(cluster, replicas, factor)
            factor = len(replicas)
            partitions[index] = new_partition(cluster, topic_id, index, replicas, manual=True)
        if sorted(partitions) != list(range(len(partitions))):
            raise ApiError(
                ErrorCode.INVALID_REPLICA_ASSIGNMENT, "partitions should be a consecutive 0-based integer sequence"
            )
        return [partitions[index] for index in range(len(partitions))]

    def _report(self, own: Mapping[str, str]) -> list[Body]:
        """Return the list of a new topic's effective configuration values, for the CreateTopics response. `own` holds
        the values that the request sets for the topic.

        Topics with equal configurations share one cached list.
        """
        key = tuple(own.items())
        if key not in self._reported:
            configs = effective_configs(own, self._image.configs, NO_COUNT, self._context.static_configs)
            self._reported[key] = [
                {
                    "name": config.name,
                    # Kafka returns the value as requested, such as " TRUE ". Only DescribeConfigs normalizes it.
                    "value": own.get(config.name, config.value),
                    "read_only": False,
                    "config_source": config.source.value,
                    "is_sensitive": False,
                }
                for config in configs
            ]
        return self._reported[key]


@final
class _Deletion:
    """Deletes the topics of one request.

    Attributes:
        topic_ids: The ids of the topics to delete.
        results: The results for the response.
    """

    def __init__(self, image: Image, access: Access) -> None:
        self.topic_ids: list[Uuid] = []
        self.results: list[Body] = []
        self._image = image
        self._access = access
        self._may_delete_any = access.allows_on_cluster(AclOperation.DELETE)

    def delete(self, requested: list[tuple[str | None, Uuid]]) -> None:
        """Look up the topics to delete, each of which is given by name or by id. Add their ids to `self.topic_ids`, and
        add the response entries to `self.results`.
        """
        counts = Counter(requested)
        found: dict[Uuid, str] = {}
        names: list[str] = []
        for (name, topic_id), count in counts.items():
            if name is None and topic_id == UUID_ZERO:
                for _ in range(count):
                    self._fail(None, UUID_ZERO, ErrorCode.INVALID_REQUEST, "Neither topic name nor id were specified.")
            elif name is not None and topic_id != UUID_ZERO:
                for _ in range(count):
                    self._fail(
                        name, topic_id, ErrorCode.INVALID_REQUEST, "You may not specify both topic name and topic id."
                    )
            elif count > 1:
                what = "name" if name is not None else "id"
                self._fail(name, topic_id, ErrorCode.INVALID_REQUEST, f"Duplicate topic {what}.")
            elif name is None:
                self._find_name(topic_id, found)
            else:
                names.append(name)
        for name in names:
            self._find_id(name, found, counts)
        for topic_id, name in found.items():
            self.topic_ids.append(topic_id)
            self.results.append({"name": name, "topic_id": topic_id, **error_fields(None)})

    def _find_name(self, topic_id: Uuid, found: dict[Uuid, str]) -> None:
        topic = self._image.topics.by_id(topic_id)
        if topic is None:
            self._fail(None, topic_id, ErrorCode.UNKNOWN_TOPIC_ID, UNKNOWN_TOPIC_ID)
        elif not self._allows(AclOperation.DELETE, topic.name):
            name = topic.name if self._allows(AclOperation.DESCRIBE, topic.name) else None
            self._fail(name, topic_id, ErrorCode.TOPIC_AUTHORIZATION_FAILED, TOPIC_AUTHORIZATION_FAILED)
        else:
            found[topic_id] = topic.name

    def _find_id(self, name: str, found: dict[Uuid, str], counts: Mapping[tuple[str | None, Uuid], int]) -> None:
        topic = self._image.topics.by_name.get(name)
        if not self._allows(AclOperation.DESCRIBE, name):
            self._fail(name, UUID_ZERO, ErrorCode.TOPIC_AUTHORIZATION_FAILED, TOPIC_AUTHORIZATION_FAILED)
        elif topic is None:
            self._fail(name, UUID_ZERO, ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, UNKNOWN_TOPIC)
        elif not self._allows(AclOperation.DELETE, name):
            self._fail(name, UUID_ZERO, ErrorCode.TOPIC_AUTHORIZATION_FAILED, TOPIC_AUTHORIZATION_FAILED)
        elif topic.topic_id in found or (None, topic.topic_id) in counts:
            found.pop(topic.topic_id, None)
            self._fail(
                name,
                topic.topic_id,
                ErrorCode.INVALID_REQUEST,
                "The provided topic name maps to an ID that was already supplied.",
            )
        else:
            found[topic.topic_id] = name

    def _allows(self, operation: AclOperation, name: str) -> bool:
        return self._may_delete_any or self._access.allows(operation, ResourceType.TOPIC, name)

    def _fail(self, name: str | None, topic_id: Uuid, code: ErrorCode, message: str) -> None:
        self.results.append({"name": name, "topic_id": topic_id, **error_fields(ApiError(code, message))})


TOPIC_AUTHORIZATION_FAILED: Final = "Topic authorization failed."
UNKNOWN_TOPIC: Final = "This server does not host this topic-partition."
UNKNOWN_TOPIC_ID: Final = "This server does not host this topic ID."


def _failed(name: str, error: ApiError) -> Body:
    return {"name": name, "topic_id": UUID_ZERO, **error_fields(error), "configs": []}


def _requested_partitions(topics: Iterable[Mapping[str, Any]], context: WriteContext) -> int:
    total = 0
    for topic in topics:
        count = len(topic["assignments"]) or topic["num_partitions"]
        total += context.num_partitions if count == NO_COUNT else max(count, 0)
    return total
