"""ConsistencyState in headers, and the error codes with which brokers reject it."""

from collections.abc import Mapping
from typing import Any

import pytest

from tidegate.backend.net.broker import state_check
from tidegate.codec import encode_response
from tidegate.codec.api_keys import ApiKey
from tidegate.codec.consistency_state import ConsistencyState, encode_state
from tidegate.codec.error_codes import ErrorCode
from tidegate.codec.headers import ResponseHeader, encode_response_header
from tidegate.sidecar.core.cluster.ids import NodeId
from tidegate.sidecar.core.cluster.view import Broker
from tidegate.sidecar.core.exchanges.consistency_state import (
    STALE_METADATA,
    Rejection,
    can_carry,
    rejection_in,
    stamp_of,
    state_in,
)
from tidegate.sidecar.core.sessions.bounds import Bound

STATE = ConsistencyState(cluster_id="the-cluster", consistency_token=42)
NODE = NodeId(1)
INCONSISTENT = int(ErrorCode.INCONSISTENT_CLUSTER_ID)


def payload(api_key: int, api_version: int, body: Mapping[str, Any], state: ConsistencyState | None = None) -> bytes:
    header = ResponseHeader(correlation_id=7, consistency_state=state)
    return encode_response_header(header, api_key, api_version) + encode_response(api_key, api_version, body)


REFUSALS: list[tuple[ApiKey, int, dict[str, Any]]] = [
    (ApiKey.METADATA, 13, {"error_code": 0}),
    (ApiKey.METADATA, 12, {"topics": [{"name": "a", "error_code": 0}]}),
    (ApiKey.DESCRIBE_ACLS, 3, {"error_code": 0}),
    (ApiKey.DESCRIBE_CONFIGS, 4, {"results": [{"resource_type": 2, "resource_name": "a", "error_code": 0}]}),
    (ApiKey.DESCRIBE_LOG_DIRS, 4, {"error_code": 0}),
    (ApiKey.DESCRIBE_LOG_DIRS, 2, {"results": [{"error_code": 0, "log_dir": ""}]}),
    (ApiKey.DESCRIBE_DELEGATION_TOKEN, 3, {"error_code": 0}),
    (ApiKey.DESCRIBE_CLIENT_QUOTAS, 1, {"error_code": 0, "entries": None}),
    (ApiKey.DESCRIBE_USER_SCRAM_CREDENTIALS, 0, {"error_code": 0}),
    (ApiKey.DESCRIBE_CLUSTER, 2, {"error_code": 0}),
    (ApiKey.LIST_CONFIG_RESOURCES, 1, {"error_code": 0}),
    (ApiKey.DESCRIBE_TOPIC_PARTITIONS, 0, {"topics": [{"name": "a", "error_code": 0}]}),
]


def with_error(body: dict[str, Any], code: int) -> dict[str, Any]:
    """The body with its one error code replaced."""
    if "error_code" in body:
        return {**body, "error_code": code}
    ((name, (item,)),) = body.items()
    return {name: [{**item, "error_code": code}]}


@pytest.mark.parametrize(("api_key", "api_version", "body"), REFUSALS, ids=[f"{k.name}-v{v}" for k, v, _ in REFUSALS])
def test_a_rejection_is_found_in_the_error_codes(api_key: ApiKey, api_version: int, body: dict[str, Any]) -> None:
    for code, expected in (
        (STALE_METADATA, Rejection.STALE),
        (INCONSISTENT, Rejection.FOREIGN),
        (int(ErrorCode.UNKNOWN_TOPIC_OR_PARTITION), None),
        (int(ErrorCode.OFFSET_OUT_OF_RANGE), None),
        (0, None),
    ):
        response = payload(api_key, api_version, with_error(body, code), STATE)
        assert rejection_in(response, api_key, api_version) is expected


def test_other_bytes_that_look_like_the_code_are_ignored() -> None:
    broker = {"node_id": STALE_METADATA, "host": "h" * INCONSISTENT, "port": INCONSISTENT}
    response = payload(ApiKey.METADATA, 12, {"brokers": [broker], "topics": []})
    assert STALE_METADATA.to_bytes(2, "big") in response
    assert rejection_in(response, ApiKey.METADATA, 12) is None


def test_a_state_is_read_from_flexible_headers_only() -> None:
    topics: dict[str, Any] = {"topics": []}
    assert state_in(payload(ApiKey.METADATA, 12, topics, STATE), ApiKey.METADATA, 12) == STATE
    assert state_in(payload(ApiKey.METADATA, 12, topics), ApiKey.METADATA, 12) is None
    assert state_in(payload(ApiKey.METADATA, 5, topics), ApiKey.METADATA, 5) is None
    assert state_in(b"\0\0\0\7", ApiKey.METADATA, 12) is None


def test_another_tagged_field_is_not_a_state() -> None:
    content = encode_state(STATE)[:-1]
    response = b"\0\0\0\7" + bytes((1, 0, len(content))) + content
    assert state_in(response, ApiKey.METADATA, 12) is None


def test_only_reads_to_brokers_with_the_proposal_are_stamped() -> None:
    bound = Bound()
    carrying = Broker(node_id=NODE, carries_state=True)
    assert stamp_of(ApiKey.METADATA, 12, bound, carrying, "the-cluster") is None
    bound.at_least(41)
    bound.at_least(42, effective=True)
    assert stamp_of(ApiKey.METADATA, 12, bound, carrying, "the-cluster") == STATE
    assert stamp_of(ApiKey.METADATA, 8, bound, carrying, "the-cluster") is None
    assert stamp_of(ApiKey.METADATA, 12, bound, Broker(node_id=NODE), "the-cluster") is None
    assert stamp_of(ApiKey.METADATA, 12, bound, None, "the-cluster") is None


def test_only_the_header_of_a_flexible_response_can_have_a_state() -> None:
    # That of ApiVersions never has tagged fields, so that any client can read it.
    versions = [(ApiKey.METADATA, 8), (ApiKey.METADATA, 9), (ApiKey.API_VERSIONS, 3)]
    assert [can_carry(*each) for each in versions] == [False, True, False]


def test_the_sidecar_knows_the_code_with_which_the_backend_refuses_a_stale_read() -> None:
    response = payload(ApiKey.METADATA, 13, {"error_code": state_check.STALE_METADATA})
    assert rejection_in(response, ApiKey.METADATA, 13) is Rejection.STALE
