"""What the audit log says of each metadata write and each refused read, and that it never says more."""

import json
from typing import Any, Final

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from tests.support.message_values import values
from tidegate.codec import decode_request, decode_response, encode_request, encode_response
from tidegate.codec.api_keys import ApiKey
from tidegate.codec.error_codes import ErrorCode
from tidegate.codec.registry import known_versions, request_table, response_table
from tidegate.sidecar.core.audit import resources
from tidegate.sidecar.core.audit.refusals import refused
from tidegate.sidecar.core.audit.resources import written
from tidegate.sidecar.core.sessions.apis import GATED_READS, TRAITS, Kind

DENIED: Final = ErrorCode.TOPIC_AUTHORIZATION_FAILED
CLUSTER_DENIED: Final = ErrorCode.CLUSTER_AUTHORIZATION_FAILED
ID: Final = bytes(range(16))
WRITES: Final = {key for key, traits in TRAITS.items() if traits.kind is Kind.WRITE} - {
    ApiKey.SASL_HANDSHAKE,
    ApiKey.SASL_AUTHENTICATE,
}
ACL: Final = {
    "resource_type": 2,
    "resource_name": "orders",
    "resource_pattern_type": 4,
    "principal": "User:bob",
    "host": "*",
    "operation": 3,
    "permission_type": 3,
}
SHOWN_ACL: Final[dict[str, Any]] = {
    "resource_type": "TOPIC",
    "resource_name": "orders",
    "pattern_type": "PREFIXED",
    "acl": {"principal": "User:bob", "host": "*", "operation": "READ", "permission_type": "ALLOW"},
}
ANY_ACL: Final = {
    "resource_type_filter": 1,
    "resource_name_filter": None,
    "pattern_type_filter": 1,
    "principal_filter": None,
    "host_filter": None,
    "operation": 1,
    "permission_type": 1,
}


def topic(name: str, **more: Any) -> dict[str, Any]:
    return {"resource_type": "TOPIC", "resource_name": name, **more}


def config(name: str, operation: str = "SET") -> dict[str, Any]:
    return {"config": name, "config_operation": operation}


def shown(api_key: int, request: dict[str, Any], response: dict[str, Any] | None) -> list[dict[str, Any]]:
    """Returns the resources of a request in the newest version, as if both had been received."""
    version = (known_versions(api_key) or range(0))[-1]
    asked = decode_request(api_key, version, encode_request(api_key, version, request))
    answered = {}
    if response is not None:
        answered = decode_response(api_key, version, encode_response(api_key, version, response))
    return list(written(api_key, asked, answered))


def test_every_metadata_write_has_a_row() -> None:
    assert resources._WRITES.keys() == WRITES


@pytest.mark.parametrize(
    ("api_key", "request_body", "response_body", "expected"),
    [
        (
            ApiKey.CREATE_TOPICS,
            {"topics": [{"name": "a"}, {"name": "b"}], "validate_only": True},
            {"topics": [{"name": "b", "error_code": DENIED}, {"name": "a"}]},
            [
                topic("a", validate_only=True, error="NONE"),
                topic("b", validate_only=True, error="TOPIC_AUTHORIZATION_FAILED"),
            ],
        ),
        (
            ApiKey.DELETE_TOPICS,
            {"topics": [{"name": "a"}, {"topic_id": ID}, {"topic_id": ID[::-1]}]},
            {
                "responses": [
                    {"name": None, "topic_id": ID[::-1], "error_code": DENIED},
                    {"name": "b", "topic_id": ID},
                    {"name": "a", "topic_id": bytes(16), "error_code": 3},
                ]
            },
            [
                topic("a", error="UNKNOWN_TOPIC_OR_PARTITION"),
                topic("b", error="NONE"),
                topic("Dw4NDAsKCQgHBgUEAwIBAA", error="TOPIC_AUTHORIZATION_FAILED"),
            ],
        ),
        (
            ApiKey.CREATE_PARTITIONS,
            {"topics": [{"name": "a", "count": 3, "assignments": None}]},
            {"results": [{"name": "a", "error_code": 37}]},
            [topic("a", error="INVALID_PARTITIONS")],
        ),
        (
            ApiKey.ELECT_LEADERS,
            {"topic_partitions": [{"topic": "a", "partitions": [0, 1]}]},
            {"replica_election_results": [{"topic": "a", "partition_result": [{"partition_id": 1, "error_code": 84}]}]},
            [topic("a", partition=0, error="NONE"), topic("a", partition=1, error="ELECTION_NOT_NEEDED")],
        ),
        (
            ApiKey.ELECT_LEADERS,
            {"topic_partitions": None},
            {"error_code": CLUSTER_DENIED, "replica_election_results": []},
            [
                {
                    "resource_type": "CLUSTER",
                    "resource_name": "kafka-cluster",
                    "error": "CLUSTER_AUTHORIZATION_FAILED",
                }
            ],
        ),
        (
            ApiKey.ALTER_PARTITION_REASSIGNMENTS,
            {"topics": [{"name": "a", "partitions": [{"partition_index": 4, "replicas": [1]}]}]},
            {"responses": [{"name": "a", "partitions": [{"partition_index": 4, "error_code": 39}]}]},
            [topic("a", partition=4, error="INVALID_REPLICA_ASSIGNMENT")],
        ),
        (
            ApiKey.INCREMENTAL_ALTER_CONFIGS,
            {
                "resources": [
                    {
                        "resource_type": 2,
                        "resource_name": "a",
                        "configs": [
                            {"name": "retention.ms", "value": "1"},
                            {"name": "cleanup.policy", "config_operation": 1, "value": None},
                        ],
                    },
                    {"resource_type": 4, "resource_name": "7", "configs": []},
                ]
            },
            {"responses": [{"resource_type": 2, "resource_name": "a", "error_code": 40}]},
            [
                topic("a", **config("retention.ms"), error="INVALID_CONFIG"),
                topic("a", **config("cleanup.policy", "DELETE"), error="INVALID_CONFIG"),
                {"resource_type": "BROKER", "resource_name": "7"},
            ],
        ),
        (
            ApiKey.ALTER_CONFIGS,
            {
                "resources": [
                    {"resource_type": 32, "resource_name": "g", "configs": [{"name": "session.timeout", "value": "1"}]}
                ]
            },
            None,
            [{"resource_type": "GROUP", "resource_name": "g", **config("session.timeout")}],
        ),
        (
            ApiKey.ALTER_CLIENT_QUOTAS,
            {
                "entries": [
                    {
                        "entity": [
                            {"entity_type": "user", "entity_name": "CN=a,O=b"},
                            {"entity_type": "client-id", "entity_name": None},
                        ],
                        "ops": [{"key": "producer_byte_rate", "value": 1.0, "remove": True}],
                    }
                ]
            },
            {
                "entries": [
                    {
                        "entity": [
                            {"entity_type": "client-id", "entity_name": None},
                            {"entity_type": "user", "entity_name": "CN=a,O=b"},
                        ],
                        "error_code": 42,
                    }
                ]
            },
            [
                {
                    "resource_type": "CLIENT_QUOTA",
                    "entity": {"user": "CN=a,O=b", "client-id": "<default>"},
                    **config("producer_byte_rate", "DELETE"),
                    "error": "INVALID_REQUEST",
                }
            ],
        ),
        (
            ApiKey.ALTER_USER_SCRAM_CREDENTIALS,
            {"deletions": [{"name": "a", "mechanism": 1}], "upsertions": [{"name": "b", "mechanism": 2}]},
            {"results": [{"user": "a", "error_code": 91}, {"user": "b"}]},
            [
                {
                    "resource_type": "USER",
                    "resource_name": "a",
                    **config("SCRAM-SHA-256", "DELETE"),
                    "error": "RESOURCE_NOT_FOUND",
                },
                {"resource_type": "USER", "resource_name": "b", **config("SCRAM-SHA-512"), "error": "NONE"},
            ],
        ),
        (
            ApiKey.CREATE_ACLS,
            {"creations": [ACL, ACL | {"operation": 99}]},
            {"results": [{"error_code": 0}, {"error_code": 42}]},
            [
                SHOWN_ACL | {"error": "NONE"},
                SHOWN_ACL | {"acl": SHOWN_ACL["acl"] | {"operation": "UNKNOWN"}, "error": "INVALID_REQUEST"},
            ],
        ),
        (
            ApiKey.DELETE_ACLS,
            {"filters": [ANY_ACL, ANY_ACL | {"resource_name_filter": "x"}]},
            {
                "filter_results": [
                    {"matching_acls": [ACL | {"pattern_type": 4}]},
                    {"error_code": CLUSTER_DENIED, "matching_acls": []},
                ]
            },
            [
                SHOWN_ACL | {"error": "NONE"},
                {
                    "resource_type": "ANY",
                    "resource_name": "x",
                    "pattern_type": "ANY",
                    "acl": {"operation": "ANY", "permission_type": "ANY"},
                    "error": "CLUSTER_AUTHORIZATION_FAILED",
                },
            ],
        ),
        (
            ApiKey.CREATE_DELEGATION_TOKEN,
            {},
            {"principal_type": "User", "principal_name": "bob", "token_id": "t1", "hmac": b"x"},
            [{"resource_type": "DELEGATION_TOKEN", "resource_name": "t1", "owner": "User:bob", "error": "NONE"}],
        ),
        (
            ApiKey.EXPIRE_DELEGATION_TOKEN,
            {"hmac": b"x"},
            {"error_code": 62},
            [{"resource_type": "DELEGATION_TOKEN", "error": "DELEGATION_TOKEN_NOT_FOUND"}],
        ),
        (
            ApiKey.UPDATE_FEATURES,
            {"feature_updates": [{"feature": "metadata.version", "max_version_level": 3}]},
            {"error_code": 95},
            [{"resource_type": "FEATURE", "resource_name": "metadata.version", "error": "INVALID_UPDATE_VERSION"}],
        ),
        (
            ApiKey.UNREGISTER_BROKER,
            {"broker_id": 5},
            {"error_code": 0},
            [{"resource_type": "BROKER", "resource_name": "5", "error": "NONE"}],
        ),
        (
            ApiKey.REMOVE_RAFT_VOTER,
            {"voter_id": 3001},
            {"error_code": 10_000},
            [{"resource_type": "CONTROLLER", "resource_name": "3001", "error": "10000"}],
        ),
    ],
    ids=lambda value: value.name if isinstance(value, ApiKey) else "",
)
def test_writes_name_their_resources(
    api_key: int, request_body: dict[str, Any], response_body: dict[str, Any] | None, expected: list[dict[str, Any]]
) -> None:
    assert shown(api_key, request_body, response_body) == expected


def test_refused_reads_name_their_resources() -> None:
    item = {"error_code": DENIED, "topic_id": ID}
    assert list(refused({"error_code": CLUSTER_DENIED})) == [
        {"resource_type": "CLUSTER", "resource_name": "kafka-cluster", "error": "CLUSTER_AUTHORIZATION_FAILED"}
    ]
    assert list(refused({"topics": [item | {"name": None}, item | {"name": "a"}, {"error_code": 3, "name": "b"}]})) == [
        topic("AAECAwQFBgcICQoLDA0ODw", error="TOPIC_AUTHORIZATION_FAILED"),
        topic("a", error="TOPIC_AUTHORIZATION_FAILED"),
    ]
    group = {"error_code": ErrorCode.GROUP_AUTHORIZATION_FAILED, "resource_type": 32, "resource_name": "g"}
    assert list(refused({"results": [group]})) == [
        {"resource_type": "GROUP", "resource_name": "g", "error": "GROUP_AUTHORIZATION_FAILED"}
    ]


SECRET: Final = "hunter2-hunter2"
SECRETS: Final = (
    *((name, st.just(SECRET.encode())) for name in ("hmac", "salt", "salted_password")),
    ("error_message", st.just(SECRET)),
)
CONFIG_VALUE: Final = ("value", st.just(SECRET))
APIS: Final = [(key, version) for key in sorted(WRITES | GATED_READS) for version in known_versions(key) or ()]


@settings(max_examples=100, deadline=None)
@given(st.sampled_from(APIS), st.data())
def test_no_message_reveals_a_secret(api: tuple[int, int], data: st.DataObject) -> None:
    key, version = api
    scalars = (
        SECRETS if key in (ApiKey.ALTER_CLIENT_QUOTAS, ApiKey.DESCRIBE_CLIENT_QUOTAS) else (*SECRETS, CONFIG_VALUE)
    )
    request = data.draw(values(request_table(key), version, scalars))
    response = data.draw(values(response_table(key), version, scalars) | st.just({}))
    found = list(refused(response) if key in GATED_READS else written(key, request, response))
    assert SECRET not in json.dumps(found), "and everything in it is text"


def test_an_election_for_all_partitions_names_those_that_needed_one():
    results = [{"topic": "a", "partition_result": [{"partition_id": 1}, {"partition_id": 2, "error_code": 80}]}]
    assert shown(ApiKey.ELECT_LEADERS, {"topic_partitions": None}, {"replica_election_results": results})[1:] == [
        topic("a", partition=1, error="NONE"),
        topic("a", partition=2, error="PREFERRED_LEADER_NOT_AVAILABLE"),
    ]


@pytest.mark.parametrize(
    ("resource_type", "operation", "names"),
    [
        (8, 2, ("BROKER_LOGGER", "APPEND")),
        (16, 3, ("CLIENT_METRICS", "SUBTRACT")),
        (64, 4, ("UNKNOWN", "UNKNOWN")),
        (0, -1, ("UNKNOWN", "UNKNOWN")),
    ],
)
def test_the_numbers_in_a_config_get_kafkas_names(resource_type, operation, names):
    resource = {"resource_type": resource_type, "configs": [{"config_operation": operation}]}
    (found,) = shown(ApiKey.INCREMENTAL_ALTER_CONFIGS, {"resources": [resource]}, None)
    assert (found["resource_type"], found["config_operation"]) == names
