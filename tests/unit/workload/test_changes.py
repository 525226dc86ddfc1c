"""The workload's changes: valid requests, and reads classified as fresh, stale or failed."""

from typing import Any

import pytest

from tidegate.codec import decode_request, encode_request
from tidegate.codec.error_codes import ErrorCode
from tidegate.codec.registry import known_versions
from tidegate.workload import changes
from tidegate.workload.changes import Change, ReadResult

ALL = {
    "topic created": changes.topic_created("t", 3, 3),
    "topic assigned": changes.topic_assigned("t", [1, 2, 3]),
    "topic deleted": changes.topic_deleted("t"),
    "config changed": changes.config_changed("t", "7"),
    "ACL granted": changes.acl_granted("t"),
    "ACL revoked": changes.acl_revoked("t"),
}
UNKNOWN, DENIED = int(ErrorCode.UNKNOWN_TOPIC_OR_PARTITION), int(ErrorCode.CLUSTER_AUTHORIZATION_FAILED)


def topics(error_code: int) -> dict[str, Any]:
    return {"topics": [{"error_code": error_code}]}


def configs(error_code: int, value: str = "7", name: str = "retention.ms") -> dict[str, Any]:
    return {"results": [{"error_code": error_code, "configs": [{"name": name, "value": value}]}]}


def acls(error_code: int, *resources: str) -> dict[str, Any]:
    return {"error_code": error_code, "resources": resources}


@pytest.mark.parametrize(
    ("name", "response", "result"),
    [
        ("topic created", topics(0), ReadResult.FRESH),
        ("topic created", topics(UNKNOWN), ReadResult.STALE),
        ("topic created", topics(DENIED), ReadResult.FAILED),
        ("topic deleted", topics(0), ReadResult.STALE),
        ("topic deleted", topics(UNKNOWN), ReadResult.FRESH),
        ("topic deleted", topics(DENIED), ReadResult.FAILED),
        ("config changed", configs(0), ReadResult.FRESH),
        ("config changed", configs(0, "6"), ReadResult.STALE),
        ("config changed", configs(0, name="segment.ms"), ReadResult.STALE),
        ("config changed", {"results": [{"error_code": 0, "configs": []}]}, ReadResult.FAILED),
        ("topic deleted", {"topics": []}, ReadResult.FAILED),
        ("config changed", configs(UNKNOWN), ReadResult.STALE),
        ("config changed", configs(DENIED), ReadResult.FAILED),
        ("ACL granted", acls(0, "t"), ReadResult.FRESH),
        ("ACL granted", acls(0), ReadResult.STALE),
        ("ACL granted", acls(DENIED), ReadResult.FAILED),
        ("ACL revoked", acls(0, "t"), ReadResult.STALE),
        ("ACL revoked", acls(0), ReadResult.FRESH),
        ("ACL revoked", acls(DENIED), ReadResult.FAILED),
    ],
)
def test_read_result_from_a_response(name: str, response: dict[str, Any], result: ReadResult) -> None:
    assert ALL[name].evaluate(response) is result


@pytest.mark.parametrize(
    ("code", "result"),
    [
        (0, ReadResult.FRESH),
        (UNKNOWN, ReadResult.STALE),
        (int(ErrorCode.NOT_LEADER_OR_FOLLOWER), ReadResult.STALE),
        (DENIED, ReadResult.FAILED),
    ],
)
def test_use_result_from_a_response(code, result):
    partitions = [{"partition_index": 0, "error_code": 0}, {"partition_index": 1, "error_code": code}]
    assert changes.use_result({"topics": [{"partitions": partitions}]}, 1) is result


def test_use_asks_for_each_assigned_partition():
    change = ALL["topic assigned"]
    assignments = change.write.body["topics"][0]["assignments"]
    replicas = {each["partition_index"]: each["broker_ids"] for each in assignments}
    asked = [each["partition_index"] for each in change.use.body["topics"][0]["partitions"]]
    assert [replicas[index] for index in asked] == [[1], [2], [3]]


def versions_of(request):
    """Yields the request as a broker decodes it, in each version that the client may choose."""
    for api_key in filter(None, (request.api_key, request.older_api_key)):
        for version in known_versions(api_key):
            if version >= request.version_min:
                yield version, decode_request(api_key, version, encode_request(api_key, version, request.body))


@pytest.mark.parametrize("change", ALL.values(), ids=ALL)
def test_every_version_names_the_topic(change: Change) -> None:
    for request in filter(None, (change.write, change.read, change.use)):
        known = set()
        for version, decoded in versions_of(request):
            assert "'t'" in str(decoded), version
            known |= decoded.keys()
        assert request.body.keys() <= known


def test_no_version_creates_by_accident():
    assert not any(each["allow_auto_topic_creation"] for _, each in versions_of(changes.metadata("t")))
    validation = changes.topic_created("t", 3, 3, validate_only=True)
    assert all(each["validate_only"] for _, each in versions_of(validation.write))


def test_error_of_each_write() -> None:
    fields = {
        "topic created": "topics",
        "topic deleted": "responses",
        "config changed": "responses",
        "ACL granted": "results",
        "ACL revoked": "filter_results",
    }
    for name, field in fields.items():
        error = ALL[name].write_error({field: [{"error_code": 0}, {"error_code": 5, "error_message": "later"}]})
        assert str(error) == "LEADER_NOT_AVAILABLE (later)"
        assert ALL[name].write_error({field: [{"error_code": 0}]}) is None
        assert ALL[name].write_error({field: []}) is not None
