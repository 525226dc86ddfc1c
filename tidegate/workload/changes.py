"""The changes of the workload: for each, the write, the read that must reflect it, and the check of the response.

Each body has the fields of all versions of its API, because the client negotiates the version.

    topic created     CreateTopics             Metadata knows the topic
    config changed    IncrementalAlterConfigs  DescribeConfigs has the new value
    ACL granted       CreateAcls               DescribeAcls lists it
    topic deleted     DeleteTopics             Metadata no longer knows it
    ACL revoked       DeleteAcls               DescribeAcls no longer lists it

A new topic is also used: like a consumer that starts, the workload sends ListOffsets to each partition's leader. No
other broker can answer that request, so routing does not help, and only the write barrier makes it succeed.
"""

from __future__ import annotations

import enum
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any, Final, NamedTuple, TypeAlias, final

from tidegate.codec.api_keys import ApiKey
from tidegate.codec.error_codes import ErrorCode
from tidegate.sidecar.connections import error_name

Body: TypeAlias = Mapping[str, Any]

WRITE_TIMEOUT_MS: Final = 10_000
DEFAULT_REPLICAS: Final = -1
"""The replication factor that asks for the cluster's default."""

_TOPIC, _LITERAL, _ALLOW, _READ, _SET = 2, 3, 3, 3, 0
_PRINCIPAL, _ANY_HOST = "User:demo", "*"
_CONFIG: Final = "retention.ms"
_CONSUMER: Final = -1
_LATEST: Final = -1
_METADATA_WITHOUT_CREATION: Final = 4
_CREATE_TOPICS_WITH_VALIDATION: Final = 1
_CREATE_TOPICS_WITH_DEFAULTS: Final = 4


@final
class ReadResult(enum.Enum):
    """Whether a read reflects the change that was acknowledged before."""

    FRESH = "fresh"
    STALE = "stale"
    FAILED = "failed"


@final
@dataclass(frozen=True, slots=True, kw_only=True)
class Request:
    """A request without its header.

    Attributes:
        version_min: older versions lack a field of the body, and so would do something else.
        older_api_key: the API that takes the same body at a broker which lacks `api_key`.
    """

    api_key: ApiKey
    body: Body
    version_min: int = 0
    older_api_key: ApiKey | None = None


@final
class WriteError(NamedTuple):
    """The error in the response to a write, with the broker's own words if it has any."""

    code: int
    message: str | None = None

    def __str__(self) -> str:
        return f"{error_name(self.code)} ({self.message})" if self.message else error_name(self.code)


@final
@dataclass(frozen=True, slots=True, kw_only=True)
class Change:
    """A write and the read that must reflect it.

    Attributes:
        results_field: the field of the write's response that has the result of each item.
        evaluate: returns the result of the read, given its response.
        use: a request for all partitions of a new topic; see `use_result`.
    """

    write: Request
    results_field: str
    read: Request
    evaluate: Callable[[Body], ReadResult]
    use: Request | None = None

    def write_error(self, response: Body) -> WriteError | None:
        """Returns the first error in the response to the write; None if the change is acknowledged."""
        results = response[self.results_field]
        if not results:
            return WriteError(ErrorCode.UNKNOWN_SERVER_ERROR, "the response has no result")
        errors = (WriteError(each["error_code"], each.get("error_message")) for each in results if each["error_code"])
        return next(errors, None)


def topic_created(name: str, partitions: int, replicas: int, *, validate_only: bool = False) -> Change:
    """Creates a topic whose replicas the cluster assigns."""
    topic = {"name": name, "num_partitions": partitions, "replication_factor": replicas}
    version_min = _CREATE_TOPICS_WITH_VALIDATION if validate_only else 0
    if replicas == DEFAULT_REPLICAS:
        version_min = _CREATE_TOPICS_WITH_DEFAULTS
    return _creation(topic, partitions, version_min, validate_only=validate_only)


def topic_assigned(name: str, leaders: Sequence[int]) -> Change:
    """Creates a topic with one partition on each of these brokers."""
    assignments = [{"partition_index": index, "broker_ids": [leader]} for index, leader in enumerate(leaders)]
    topic = {"name": name, "num_partitions": -1, "replication_factor": -1, "assignments": assignments}
    return _creation(topic, len(leaders), 0, validate_only=False)


def _creation(topic: Body, partitions: int, version_min: int, *, validate_only: bool) -> Change:
    return Change(
        write=Request(
            api_key=ApiKey.CREATE_TOPICS,
            body={"topics": [topic], "timeout_ms": WRITE_TIMEOUT_MS, "validate_only": validate_only},
            version_min=version_min,
        ),
        results_field="topics",
        read=metadata(topic["name"]),
        evaluate=lambda response: _topic_result(response, wanted=True),
        use=_list_offsets(topic["name"], partitions),
    )


def use_result(response: Body, partition_index: int) -> ReadResult:
    """Returns whether a leader serves its new partition; STALE if it does not know yet that it leads."""
    codes = {
        each["partition_index"]: each["error_code"] for topic in response["topics"] for each in topic["partitions"]
    }
    match codes.get(partition_index):
        case ErrorCode.NONE:
            return ReadResult.FRESH
        case ErrorCode.UNKNOWN_TOPIC_OR_PARTITION | ErrorCode.NOT_LEADER_OR_FOLLOWER:
            return ReadResult.STALE
        case _:
            return ReadResult.FAILED


def topic_deleted(name: str) -> Change:
    """Deletes a topic."""
    return Change(
        write=Request(
            api_key=ApiKey.DELETE_TOPICS,
            body={"topics": [{"name": name}], "topic_names": [name], "timeout_ms": WRITE_TIMEOUT_MS},
        ),
        results_field="responses",
        read=metadata(name),
        evaluate=lambda response: _topic_result(response, wanted=False),
    )


def config_changed(topic: str, value: str) -> Change:
    """Changes the retention time of an existing topic."""

    def evaluate(response: Body) -> ReadResult:
        match response["results"]:
            case [{"error_code": ErrorCode.UNKNOWN_TOPIC_OR_PARTITION}]:
                return ReadResult.STALE
            case [{"error_code": ErrorCode.NONE, "configs": configs}] if configs:
                # Some services return all configs, whichever were asked for.
                is_shown = any((each["name"], each["value"]) == (_CONFIG, value) for each in configs)
                return ReadResult.FRESH if is_shown else ReadResult.STALE
            case _:
                return ReadResult.FAILED

    resource = {"resource_type": _TOPIC, "resource_name": topic}
    return Change(
        write=Request(
            api_key=ApiKey.INCREMENTAL_ALTER_CONFIGS,
            # AlterConfigs replaces all configs of the topic, but the workload's topics have no others.
            older_api_key=ApiKey.ALTER_CONFIGS,
            body={
                "resources": [{**resource, "configs": [{"name": _CONFIG, "config_operation": _SET, "value": value}]}]
            },
        ),
        results_field="responses",
        read=Request(
            api_key=ApiKey.DESCRIBE_CONFIGS, body={"resources": [{**resource, "configuration_keys": [_CONFIG]}]}
        ),
        evaluate=evaluate,
    )


def acl_granted(topic: str) -> Change:
    """Creates an ACL that allows reading a topic."""
    creation = {
        "resource_type": _TOPIC,
        "resource_name": topic,
        "resource_pattern_type": _LITERAL,
        "principal": _PRINCIPAL,
        "host": _ANY_HOST,
        "operation": _READ,
        "permission_type": _ALLOW,
    }
    return Change(
        write=Request(api_key=ApiKey.CREATE_ACLS, body={"creations": [creation]}),
        results_field="results",
        read=_describe_acls(topic),
        evaluate=lambda response: _acl_result(response, wanted=True),
    )


def acl_revoked(topic: str) -> Change:
    """Deletes that ACL."""
    return Change(
        write=Request(api_key=ApiKey.DELETE_ACLS, body={"filters": [_acl_filter(topic)]}),
        results_field="filter_results",
        read=_describe_acls(topic),
        evaluate=lambda response: _acl_result(response, wanted=False),
    )


def metadata(*topics: str, with_operations: bool = False) -> Request:
    """Asks for the brokers and these topics, and creates no topic.

    Args:
        with_operations: also asks what the login may do with each topic.
    """
    return Request(
        api_key=ApiKey.METADATA,
        body={
            "topics": [{"name": topic} for topic in topics],
            "allow_auto_topic_creation": False,
            "include_topic_authorized_operations": with_operations,
        },
        version_min=_METADATA_WITHOUT_CREATION,
    )


def _list_offsets(topic: str, partitions: int) -> Request:
    asked = [{"partition_index": index, "timestamp": _LATEST} for index in range(partitions)]
    return Request(
        api_key=ApiKey.LIST_OFFSETS, body={"replica_id": _CONSUMER, "topics": [{"name": topic, "partitions": asked}]}
    )


def _topic_result(response: Body, *, wanted: bool) -> ReadResult:
    match response["topics"]:
        case [{"error_code": ErrorCode.NONE}]:
            there = True
        case [{"error_code": ErrorCode.UNKNOWN_TOPIC_OR_PARTITION}]:
            there = False
        case _:
            return ReadResult.FAILED
    return ReadResult.FRESH if there == wanted else ReadResult.STALE


def _describe_acls(topic: str) -> Request:
    return Request(api_key=ApiKey.DESCRIBE_ACLS, body=_acl_filter(topic))


def _acl_filter(topic: str) -> Body:
    return {
        "resource_type_filter": _TOPIC,
        "resource_name_filter": topic,
        "pattern_type_filter": _LITERAL,
        "principal_filter": _PRINCIPAL,
        "host_filter": _ANY_HOST,
        "operation": _READ,
        "permission_type": _ALLOW,
    }


def _acl_result(response: Body, *, wanted: bool) -> ReadResult:
    if response["error_code"]:
        return ReadResult.FAILED
    there = bool(response["resources"])
    return ReadResult.FRESH if there == wanted else ReadResult.STALE
