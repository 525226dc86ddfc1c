"""The final checks of a write cover each of its objects that no later write has replaced."""

import pytest

from tests.unit.sidecar.core.conversation import response_of
from tidegate.codec import decode_response, encode_request, encode_response
from tidegate.codec.api_keys import ApiKey
from tidegate.codec.error_codes import ErrorCode
from tidegate.codec.headers import RequestHeader, encode_request_header
from tidegate.codec.pausing import finish
from tidegate.codec.registry import known_versions
from tidegate.sidecar.core.cluster.checks.write_checks import BeginLogin, CheckResult
from tidegate.sidecar.core.messages.requests import read_request
from tidegate.sidecar.core.routing.writes.final_checks import FinalChecks, LatestWrites

ACL = {"resource_type": 2, "principal": "User:ann", "host": "*", "operation": 3, "permission_type": 3}
ORDERS = {"resource_type": 2, "resource_name": "orders"}
ANN = {"entity": [{"entity_type": "user", "entity_name": "ann"}]}


def checks_of(*writes):
    """Returns the final checks of each write, after all have been recorded."""
    latest, built = LatestWrites(), []
    for received, (api_key, body, response) in enumerate(writes, 1):
        version = known_versions(api_key)[-1]
        header = RequestHeader(api_key=api_key, api_version=version, correlation_id=0, client_id="")
        request = finish(read_request(encode_request_header(header) + encode_request(api_key, version, body)))
        built.append(FinalChecks(request, response_of(api_key, version, response), latest, received, is_repeat=False))
        while built[-1].record_next_part() is None:
            pass
    for each in built:
        while not each.build_next_part():
            pass
    return [each.checks for each in built]


def passes(check, answer):
    version = known_versions(check.api_key)[-1]
    response = decode_response(check.api_key, version, encode_response(check.api_key, version, answer))
    return check.judge(response) is CheckResult.SHOWN


def creates_acls(*names):
    acls = [ACL | {"resource_name": name, "resource_pattern_type": 4} for name in names]
    return ApiKey.CREATE_ACLS, {"creations": acls}, {"results": [{}] * len(names)}


def deletes_acls(*names, error_code=0):
    matching = [ACL | {"resource_name": name, "pattern_type": 4, "error_code": error_code} for name in names]
    by_principal = {"resource_type_filter": 1, "resource_name_filter": None, "principal_filter": "User:ann"}
    return ApiKey.DELETE_ACLS, {"filters": [by_principal]}, {"filter_results": [{"matching_acls": matching}]}


def acls_in(checks):
    checks = [each for check in checks for each in (check.narrower() if check.narrower else [check])]
    assert all(check.request["pattern_type_filter"] == 4 for check in checks)
    return [check.request["resource_name_filter"] for check in checks]


def test_each_acl_is_checked_against_its_latest_write():
    found = checks_of(creates_acls("a", "b", "c"), deletes_acls("a", "b"), creates_acls("a"))
    assert list(map(acls_in, found)) == [["c"], ["b"], ["a"]]


def test_one_check_covers_all_acls_that_a_filter_has_deleted():
    def lists(*names):
        return {"resources": [ACL | {"resource_name": name, "pattern_type": 4, "acls": [ACL]} for name in names]}

    (check,), _ = checks_of(deletes_acls(*map(str, range(3000))), creates_acls("7", "new"))
    assert (check.request["principal_filter"], check.request["resource_name_filter"]) == ("User:ann", None)
    assert passes(check, lists())
    assert passes(check, lists("7", "new", "somebody else's"))
    assert not passes(check, lists("7", "2999"))


def test_a_refused_write_replaces_nothing():
    found = checks_of(creates_acls("a"), deletes_acls("a", error_code=ErrorCode.CLUSTER_AUTHORIZATION_FAILED))
    assert list(map(acls_in, found)) == [["a"], []]


def test_a_large_write_keeps_all_its_other_acls():
    names = [str(number) for number in range(450)]
    created, _ = checks_of(creates_acls(*names), deletes_acls(*names[1:-1]))
    assert acls_in(created) == ["0", "449"]


def sets(*keys, api_key=ApiKey.INCREMENTAL_ALTER_CONFIGS):
    configs = [{"name": key, "value": "1"} for key in keys]
    return api_key, {"resources": [ORDERS | {"configs": configs}]}, {"responses": [ORDERS]}


def has_configs(**values):
    return {"results": [{"configs": [{"name": k, "value": v, "config_source": 1} for k, v in values.items()]}]}


@pytest.mark.parametrize("api_key", [ApiKey.INCREMENTAL_ALTER_CONFIGS, ApiKey.ALTER_CONFIGS])
def test_only_the_config_keys_that_were_written_again_are_left_out(api_key):
    (check,), _ = checks_of(sets("a", "b", api_key=api_key), sets("b", "c"))
    assert passes(check, has_configs(a="1", b="2", c="2"))
    assert not passes(check, has_configs(b="1", c="1"))
    assert passes(check, has_configs(a="1", d="1")) == (api_key != ApiKey.ALTER_CONFIGS)


DELETES_TOPIC = ApiKey.DELETE_TOPICS, {"topics": [{"name": "orders"}]}, {"responses": [{"name": "orders"}]}


@pytest.mark.parametrize("later", [DELETES_TOPIC, sets("b", api_key=ApiKey.ALTER_CONFIGS)], ids=["deletion", "all"])
def test_some_writes_replace_all_config_keys(later):
    assert checks_of(sets("a"), later)[0] == []


def test_only_the_quota_keys_that_were_written_again_are_left_out():
    def limits(*keys):
        changes = [{"key": key, "value": 1.0} for key in keys]
        return ApiKey.ALTER_CLIENT_QUOTAS, {"entries": [ANN | {"ops": changes}]}, {"entries": [ANN]}

    (check,), _ = checks_of(limits("a", "b"), limits("b"))
    assert passes(check, {"entries": [{"values": [{"key": "a", "value": 1.0}]}]})
    assert not passes(check, {"entries": [{"values": [{"key": "b", "value": 1.0}]}]})


def test_another_mechanism_of_a_user_is_still_checked():
    def changes(field, mechanism):
        body = {field: [{"name": "ann", "mechanism": mechanism}]}
        return ApiKey.ALTER_USER_SCRAM_CREDENTIALS, body, {"results": [{"user": "ann"}]}

    first, second, _ = checks_of(changes("upsertions", 1), changes("upsertions", 2), changes("deletions", 2))
    assert ([check.mechanism for check in first if isinstance(check, BeginLogin)], second) == (["SCRAM-SHA-256"], [])


@pytest.mark.parametrize(("later", "is_checked"), [(0, False), (1, True)])
def test_an_election_is_replaced_only_by_one_for_the_same_partition(later, is_checked):
    def elects(index):
        results = [{"topic": "orders", "partition_result": [{"partition_id": index}]}]
        body = {"topic_partitions": [{"topic": "orders", "partitions": [index]}]}
        return ApiKey.ELECT_LEADERS, body, {"replica_election_results": results}

    assert bool(checks_of(elects(0), elects(later))[0]) == is_checked
