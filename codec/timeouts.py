"""The response to a read that timed out: in the sidecar with `on_timeout: error`, and in a linearizable backend.

It is an error response if every tested client raises or retries that; else there is none, and the caller closes the
connection. The table is the result of tests with real clients (docs/reference/client-libraries.md): an error in
Metadata makes running consumers give up their partitions, in DescribeUserScramCredentials it crashes librdkafka, and in
the other APIs that close, some client takes it for a result. After a close, a client retries or raises a connection
error.

Two clients are exceptions: franz-go retries only if its connection is reset, whatever the API, and kafkajs only if
Metadata returns LEADER_NOT_AVAILABLE.

Knows nothing of time, connections and routing: the caller decides when a read has timed out.
"""

from collections.abc import Mapping
from dataclasses import dataclass
from enum import Enum
from typing import Any, Final, assert_never

from tidegate.codec.api_keys import ApiKey
from tidegate.codec.error_codes import ErrorCode
from tidegate.codec.software import Software


class OnError(Enum):
    """How a read that timed out ends; the names are those of the table in docs/reference/client-libraries.md."""

    ERROR = "error"
    """`ERROR_CODE` at the top level, with `error_message` if the API has one, and nothing else."""
    CLOSE = "close"
    """No response; the connection is closed."""


ERROR_CODE: Final = ErrorCode.REQUEST_TIMED_OUT
"""Retriable: Java raises TimeoutException, kafka-python RequestTimedOutError."""

ON_ERROR: Final[Mapping[int, OnError]] = {
    ApiKey.METADATA: OnError.CLOSE,
    ApiKey.DESCRIBE_ACLS: OnError.CLOSE,
    ApiKey.DESCRIBE_CONFIGS: OnError.CLOSE,
    ApiKey.DESCRIBE_LOG_DIRS: OnError.CLOSE,
    ApiKey.DESCRIBE_DELEGATION_TOKEN: OnError.ERROR,
    ApiKey.DESCRIBE_CLIENT_QUOTAS: OnError.ERROR,
    ApiKey.DESCRIBE_USER_SCRAM_CREDENTIALS: OnError.CLOSE,
    ApiKey.DESCRIBE_CLUSTER: OnError.ERROR,
    ApiKey.LIST_CONFIG_RESOURCES: OnError.ERROR,
    ApiKey.DESCRIBE_TOPIC_PARTITIONS: OnError.CLOSE,
}
"""All gated APIs; the same for every version."""

_KAFKAJS_METADATA: Final = 6
"""The only version that kafkajs 2 uses with current brokers."""

_BROKERS: Final = 1
"""The endpoint type of DescribeCluster for brokers (KIP-919)."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ClusterFacts:
    """The cluster as other responses describe it to this client.

    Attributes:
        cluster_id: None while unknown.
        controller_id: -1 while unknown.
        brokers: node id, host, port and rack of each broker, with the addresses for this client.
    """

    cluster_id: str | None
    controller_id: int
    brokers: tuple[tuple[int, str, int, str | None], ...]


def ends_by_reset(software: Software) -> bool:
    """Returns whether to reset the connection instead of closing it.

    franz-go takes a close before the first response for a failed authentication, and gives up.
    """
    return software is Software.FRANZ_GO


def needs_request_body(api_key: int, api_version: int, software: Software) -> bool:
    """Returns whether `timeout_response` needs the request body."""
    if api_key == ApiKey.METADATA:
        return software is Software.UNNAMED and api_version == _KAFKAJS_METADATA
    return api_key == ApiKey.DESCRIBE_CLUSTER


def timeout_response(
    api_key: int,
    api_version: int,
    request: Mapping[str, Any],
    cluster: ClusterFacts,
    reason: str,
    software: Software = Software.OTHER,
) -> dict[str, Any] | None:
    """Returns the body of the response to a read that timed out.

    Args:
        api_key: of the request; if it is not in `ON_ERROR`, the connection is closed.
        api_version: of the request.
        request: its decoded body; empty will do unless it `needs_request_body`.
        cluster: for DescribeCluster, so that a client that ignores the error keeps its brokers.
        reason: a clause without a full stop, such as "no broker had caught up with the session within 3000 ms".
        software: of the client.

    Returns:
        The body for `codec.encode_response`; None: close or reset the connection, see `ends_by_reset`.
    """
    if ends_by_reset(software):
        return None
    if api_key == ApiKey.METADATA and _is_kafkajs_admin(api_version, request, software):
        return _without_leaders(request, cluster)
    ending = ON_ERROR.get(api_key, OnError.CLOSE)
    match ending:
        case OnError.CLOSE:
            return None
        case OnError.ERROR:
            body: dict[str, Any] = {"error_code": int(ERROR_CODE), "error_message": f"Tidegate: {reason}; retry"}
            return body | _other_fields(api_key, request, cluster)
        case _:
            assert_never(ending)


def _is_kafkajs_admin(api_version: int, request: Mapping[str, Any], software: Software) -> bool:
    """Returns whether a request for named topics is like those of the admin client of kafkajs.

    Consumers of Kafka 2.0, which would give up their partitions, differ by the flag. A request for all topics may be
    from sarama, which would list none.
    """
    return (
        software is Software.UNNAMED
        and api_version == _KAFKAJS_METADATA
        and bool(request["topics"])
        and not request["allow_auto_topic_creation"]
    )


def _without_leaders(request: Mapping[str, Any], cluster: ClusterFacts) -> dict[str, Any]:
    """Returns a Metadata response as of topics that have just been created."""
    return {
        "brokers": [
            {"node_id": node_id, "host": host, "port": port, "rack": rack}
            for node_id, host, port, rack in cluster.brokers
        ],
        "cluster_id": cluster.cluster_id,
        "controller_id": cluster.controller_id,
        "topics": [
            {"name": topic["name"], "error_code": int(ErrorCode.LEADER_NOT_AVAILABLE), "partitions": []}
            for topic in request["topics"]
        ],
    }


def _other_fields(api_key: int, request: Mapping[str, Any], cluster: ClusterFacts) -> dict[str, Any]:
    """Returns the fields besides the error: only DescribeCluster has any."""
    if api_key != ApiKey.DESCRIBE_CLUSTER:
        return {}
    endpoint_type = request.get("endpoint_type", _BROKERS)
    return {
        "endpoint_type": endpoint_type,
        "cluster_id": cluster.cluster_id or "",
        "controller_id": cluster.controller_id,
        "brokers": [
            {"broker_id": node_id, "host": host, "port": port, "rack": rack}
            for node_id, host, port, rack in cluster.brokers
        ]
        if endpoint_type == _BROKERS
        else [],
    }
