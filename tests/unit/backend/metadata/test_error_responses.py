"""Error responses of every supported API in every supported version."""

from collections.abc import Iterator, Mapping
from typing import Any, Final

import pytest

from tidegate.backend.metadata.error_responses import ERROR_RESPONSES, error_response
from tidegate.backend.net.broker.state_check import GATED_APIS, STALE_METADATA
from tidegate.backend.net.listener.supported_apis import SUPPORTED_APIS
from tidegate.codec import decode_request, decode_response, encode_request, encode_response
from tidegate.codec.api_keys import ApiKey
from tidegate.codec.registry import request_header_version

MESSAGE: Final = "The metadata of this broker is stale."
TOPIC_ID: Final = bytes(range(16))

CONFIG_RESOURCES: Final = {
    "resources": [
        {"resource_type": 2, "resource_name": "orders", "configs": []},
        {"resource_type": 4, "resource_name": "1", "configs": []},
    ]
}
ACL: Final = {"principal": "User:a", "host": "*"}
ENTITY: Final = [{"entity_type": "user", "entity_name": "alice"}]
REQUESTS: Final[Mapping[int, Mapping[str, Any]]] = {
    ApiKey.PRODUCE: {"topic_data": [{"name": "orders", "partition_data": [{"index": 3}]}]},
    ApiKey.FETCH: {"topics": [{"topic": "orders", "partitions": [{"partition": 3}]}]},
    ApiKey.LIST_OFFSETS: {"topics": [{"name": "orders", "partitions": [{"partition_index": 3}]}]},
    ApiKey.METADATA: {"topics": [{"name": "orders"}, {"name": "bills"}]},
    ApiKey.DESCRIBE_CONFIGS: CONFIG_RESOURCES,
    ApiKey.DESCRIBE_TOPIC_PARTITIONS: {"topics": [{"name": "orders"}, {"name": "bills"}]},
    ApiKey.CREATE_TOPICS: {"topics": [{"name": "orders", "num_partitions": 1, "replication_factor": 1}]},
    ApiKey.DELETE_TOPICS: {"topic_names": ["orders"], "topics": [{"name": "orders"}, {"topic_id": TOPIC_ID}]},
    ApiKey.CREATE_PARTITIONS: {"topics": [{"name": "orders", "count": 2}]},
    ApiKey.ALTER_CONFIGS: CONFIG_RESOURCES,
    ApiKey.INCREMENTAL_ALTER_CONFIGS: CONFIG_RESOURCES,
    ApiKey.CREATE_ACLS: {"creations": [ACL, ACL]},
    ApiKey.DELETE_ACLS: {"filters": [{}]},
    ApiKey.ALTER_CLIENT_QUOTAS: {"entries": [{"entity": ENTITY}]},
    ApiKey.ALTER_USER_SCRAM_CREDENTIALS: {
        "deletions": [{"name": "alice", "mechanism": 1}],
        "upsertions": [{"name": "bob", "mechanism": 1}, {"name": "alice", "mechanism": 2}],
    },
    ApiKey.FIND_COORDINATOR: {"key": "g", "coordinator_keys": ["g", "h"]},
    ApiKey.ELECT_LEADERS: {"topic_partitions": [{"topic": "orders", "partitions": [0, 3]}]},
    ApiKey.ALTER_PARTITION_REASSIGNMENTS: {
        "topics": [{"name": "orders", "partitions": [{"partition_index": 3, "replicas": [1]}]}]
    },
}
"""A request of each API that has required fields."""

CONFIG_ERRORS: Final = [
    {"resource_type": 2, "resource_name": "orders"},
    {"resource_type": 4, "resource_name": "1"},
]
PER_ITEM: Final[Mapping[int, list[dict[str, Any]]]] = {
    ApiKey.PRODUCE: [{"index": 3}],
    ApiKey.FETCH: [{"partition_index": 3}],
    ApiKey.LIST_OFFSETS: [{"partition_index": 3}],
    ApiKey.METADATA: [{"name": "orders"}, {"name": "bills"}],
    ApiKey.DESCRIBE_CONFIGS: CONFIG_ERRORS,
    ApiKey.DESCRIBE_TOPIC_PARTITIONS: [{"name": "orders"}, {"name": "bills"}],
    ApiKey.CREATE_TOPICS: [{"name": "orders"}],
    ApiKey.CREATE_PARTITIONS: [{"name": "orders"}],
    ApiKey.ALTER_CONFIGS: CONFIG_ERRORS,
    ApiKey.INCREMENTAL_ALTER_CONFIGS: CONFIG_ERRORS,
    ApiKey.CREATE_ACLS: [{}, {}],
    ApiKey.DELETE_ACLS: [{}],
    ApiKey.ALTER_CLIENT_QUOTAS: [{"entity": ENTITY}],
    ApiKey.ALTER_USER_SCRAM_CREDENTIALS: [{"user": "alice"}, {"user": "bob"}],
}
"""The response elements with the error, in versions without a top-level error code."""


def expected(api_key: int, api_version: int) -> list[dict[str, Any]]:
    if api_key == ApiKey.METADATA and api_version >= 13:
        return [{}]
    if api_key == ApiKey.DELETE_TOPICS:
        names: list[dict[str, Any]] = [{"name": "orders"}, {"name": None, "topic_id": TOPIC_ID}]
        return names if api_version >= 6 else names[:1]
    if api_key == ApiKey.ELECT_LEADERS and api_version == 0:
        return [{"partition_id": 0}, {"partition_id": 3}]
    if api_key == ApiKey.FIND_COORDINATOR:
        return [{"key": "g", "node_id": -1}, {"key": "h", "node_id": -1}] if api_version >= 4 else [{"node_id": -1}]
    return PER_ITEM.get(api_key, [{}])


def parts_with_error(body: Mapping[str, Any]) -> Iterator[Mapping[str, Any]]:
    """The parts of a response that have an error code: the top level, else the elements of its arrays, recursively."""
    if "error_code" in body:
        yield body
        return
    for value in body.values():
        if isinstance(value, list):
            for element in value:
                yield from parts_with_error(element)


CASES: Final = [
    (key, version)
    for key, offer in SUPPORTED_APIS.items()
    for version in range(offer.min_version, offer.max_version + 1)
]


@pytest.mark.parametrize(("api_key", "api_version"), CASES, ids=[f"{ApiKey(k).name}-v{v}" for k, v in CASES])
def test_error_response_of_every_api_version(api_key: int, api_version: int) -> None:
    sent = encode_request(api_key, api_version, REQUESTS.get(api_key, {}))
    request = decode_request(api_key, api_version, sent)
    response = encode_response(
        api_key, api_version, error_response(api_key, api_version, request, STALE_METADATA, MESSAGE)
    )
    body = decode_response(api_key, api_version, response)
    if api_key == ApiKey.FETCH:
        assert not body.pop("error_code", 0), "that is the error of the fetch session"
    parts = list(parts_with_error(body))
    elements = expected(api_key, api_version)
    assert [part["error_code"] for part in parts] == [STALE_METADATA] * len(elements)
    for part, fields in zip(parts, elements, strict=True):
        assert {name: part[name] for name in fields} == fields
        assert part.get("error_message", MESSAGE) == MESSAGE


def test_reassignment_error_is_repeated_per_partition() -> None:
    request = REQUESTS[ApiKey.ALTER_PARTITION_REASSIGNMENTS]
    body = error_response(ApiKey.ALTER_PARTITION_REASSIGNMENTS, 1, request, STALE_METADATA, MESSAGE)
    error = {"error_code": STALE_METADATA, "error_message": MESSAGE}
    assert body["responses"] == [{"name": "orders", "partitions": [{"partition_index": 3, **error}]}]


def test_every_supported_api_has_an_error_response() -> None:
    assert ERROR_RESPONSES.keys() == SUPPORTED_APIS.keys()
    assert ERROR_RESPONSES.keys() >= GATED_APIS


@pytest.mark.parametrize("api_version", range(14))
def test_metadata_error_for_all_topics_is_never_an_empty_list(api_version: int) -> None:
    request: dict[str, Any] = {"topics": [] if api_version == 0 else None}
    body = error_response(ApiKey.METADATA, api_version, request, STALE_METADATA, MESSAGE)
    response = decode_response(ApiKey.METADATA, api_version, encode_response(ApiKey.METADATA, api_version, body))
    assert response.get("error_code") == STALE_METADATA or [
        (topic["name"], topic["error_code"]) for topic in response["topics"]
    ] == [("", STALE_METADATA)]


def test_metadata_error_for_no_topics_is_empty_below_v13() -> None:
    assert error_response(ApiKey.METADATA, 12, {"topics": []}, STALE_METADATA, MESSAGE) == {"topics": []}


@pytest.mark.parametrize(("api_version", "name"), [(10, ""), (11, ""), (12, None)])
def test_metadata_error_by_topic_id_has_the_id(api_version: int, name: str | None) -> None:
    request = {"topics": [{"topic_id": TOPIC_ID, "name": None}]}
    body = error_response(ApiKey.METADATA, api_version, request, STALE_METADATA, MESSAGE)
    (topic,) = decode_response(ApiKey.METADATA, api_version, encode_response(ApiKey.METADATA, api_version, body))[
        "topics"
    ]
    assert (topic["topic_id"], topic["name"], topic["error_code"]) == (TOPIC_ID, name, STALE_METADATA)


def test_describe_topic_partitions_error_is_never_an_empty_list() -> None:
    body = error_response(ApiKey.DESCRIBE_TOPIC_PARTITIONS, 0, {"topics": []}, STALE_METADATA, MESSAGE)
    assert [(topic["name"], topic["error_code"]) for topic in body["topics"]] == [("", STALE_METADATA)]


def test_describe_log_dirs_error_below_v3_is_a_result() -> None:
    body = error_response(ApiKey.DESCRIBE_LOG_DIRS, 2, {"topics": None}, STALE_METADATA, MESSAGE)
    assert body == {"results": [{"error_code": STALE_METADATA, "log_dir": ""}]}


def test_describe_client_quotas_error_has_null_entries() -> None:
    body = error_response(ApiKey.DESCRIBE_CLIENT_QUOTAS, 1, {"components": []}, STALE_METADATA, MESSAGE)
    assert body["entries"] is None


def test_only_sasl_handshake_has_no_flexible_version() -> None:
    inflexible = {
        api_key for api_key, offer in SUPPORTED_APIS.items() if request_header_version(api_key, offer.max_version) < 2
    }
    assert inflexible == {ApiKey.SASL_HANDSHAKE}
