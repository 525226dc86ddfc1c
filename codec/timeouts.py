"""Decides what a client receives after a timeout: an error response or a closed connection. The timeout occurs when a
request that reads metadata, such as Metadata or DescribeConfigs, has waited too long for up-to-date metadata.

The sidecar uses this module with `on_timeout: error`, and the backend uses it for linearizable reads. The caller
decides when a read has timed out. This module does not deal with time, connections or routing.

An API gets an error response only if every tested client raises an exception or retries on that error. Otherwise there
is no response, and the caller closes the connection. A client then retries or raises a connection error. `ON_ERROR` is
the result of tests with real clients (docs/reference/client-libraries.md):

- An error in Metadata makes running consumers give up their partitions.
- An error in DescribeUserScramCredentials crashes librdkafka.
- In the other APIs with `OnError.CLOSE`, some client mistakes the error response for a result.

Two clients are exceptions. franz-go retries only if its connection is reset, whatever the API. kafkajs retries only if
Metadata returns LEADER_NOT_AVAILABLE.
"""

from collections.abc import Mapping
from dataclasses import dataclass
from enum import Enum
from typing import Any, Final

from tidegate.codec.api_keys import ApiKey
from tidegate.codec.error_codes import ErrorCode
from tidegate.codec.software import Software


class OnError(Enum):
    """What the client receives when its request has timed out: an error response, or a closed connection.

    The values are the words in the table in docs/reference/client-libraries.md.
    """

    ERROR = "error"
    """The response has `ERROR_CODE` at the top level, an `error_message` if the API has that field, and no results.

    Only DescribeCluster also describes the cluster.
    """
    CLOSE = "close"
    """No response is sent, and the connection is closed."""


ERROR_CODE: Final = ErrorCode.REQUEST_TIMED_OUT
"""This error is retriable. Java raises TimeoutException for it, and kafka-python raises RequestTimedOutError."""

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
"""How a timeout ends, for each API whose requests can wait for a broker to catch up. It applies to all versions."""

_KAFKAJS_METADATA: Final = 6
"""The only Metadata version that kafkajs 2 uses with current brokers."""

_BROKERS: Final = 1
"""The endpoint type of DescribeCluster for brokers (KIP-919)."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ClusterFacts:
    """The cluster id, controller id and brokers to put into an error response. They are the same values that this
    client would receive in a successful response.

    Attributes:
        cluster_id: None while unknown.
        controller_id: -1 while unknown.
        brokers: The node id, host, port and rack of each broker. The addresses are those that this client should use.
    """

    cluster_id: str | None
    controller_id: int
    brokers: tuple[tuple[int, str, int, str | None], ...]


def ends_by_reset(software: Software) -> bool:
    """Returns whether a client's connection must be reset (TCP RST) after a timeout, instead of being closed normally.
    The answer depends on `software`, the client's Kafka library.

    If a connection is closed before the first response, franz-go assumes that authentication failed, and does not
    retry.
    """
    return software is Software.FRANZ_GO


def needs_request_body(api_key: int, api_version: int, software: Software) -> bool:
    """Returns whether the caller must decode the body of a timed-out request, and pass the body to
    `timeout_response`.
    """
    if api_key == ApiKey.METADATA:
        return not software.has_name and api_version == _KAFKAJS_METADATA
    return api_key == ApiKey.DESCRIBE_CLUSTER


def timeout_response(
    api_key: int,
    api_version: int,
    request: Mapping[str, Any],
    cluster: ClusterFacts,
    reason: str,
    software: Software = Software.OTHER,
) -> dict[str, Any] | None:
    """Builds and returns the body of the error response for a request that has timed out. Returns None if the caller
    must close the connection without sending a response.

    Args:
        api_key: The request's API key. If it is not in `ON_ERROR`, the result is None.
        api_version: The request's version.
        request: The decoded request body. It may be empty unless `needs_request_body` returns True.
        cluster: Is included in Metadata and DescribeCluster responses, so that the client keeps its list of brokers.
        reason: A clause without a full stop, such as "no broker had caught up with the session within 3000 ms".
        software: The client's library.

    Returns:
        The body for `codec.encode_response`. After None, `ends_by_reset` says whether to close or reset the connection.
    """
    if ends_by_reset(software):
        return None
    if api_key == ApiKey.METADATA and _is_kafkajs_admin(api_version, request, software):
        return _without_leaders(request, cluster)
    if ON_ERROR.get(api_key) is not OnError.ERROR:
        return None
    body: dict[str, Any] = {"error_code": int(ERROR_CODE), "error_message": f"Tidegate: {reason}; retry"}
    return body | _other_fields(api_key, request, cluster)


def _is_kafkajs_admin(api_version: int, request: Mapping[str, Any], software: Software) -> bool:
    """Returns whether a Metadata request appears to come from the admin client of the library kafkajs. The result is
    always False if the request lists no topics.

    Consumers of Kafka 2.0 would give up their partitions on an error. Their requests differ in that they allow
    automatic topic creation. A request for all topics may come from sarama, which would then list no topics.
    """
    return (
        not software.has_name
        and api_version == _KAFKAJS_METADATA
        and bool(request["topics"])
        and not request["allow_auto_topic_creation"]
    )


def _without_leaders(request: Mapping[str, Any], cluster: ClusterFacts) -> dict[str, Any]:
    """Returns a Metadata response in which each requested topic has the error LEADER_NOT_AVAILABLE.

    To the client, the topics look as if they had just been created.
    """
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
    """Returns the fields that an error response needs in addition to its error code and error message. Only
    DescribeCluster needs such fields, which describe the cluster and its brokers. For any other API, returns an empty
    dict.
    """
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
