"""Fails if a metadata write lacks a row without which the sidecar would still run, or if the write's checks raise.

See CONTRIBUTING.md, "A write API".
"""

import pytest

from tests.unit.sidecar.core.messages.filled import fields_in, filled
from tests.unit.sidecar.core.messages.sample_requests import request
from tests.unit.sidecar.core.messages.sample_responses import response
from tidegate.codec import decode_request, decode_response, encode_request, encode_response
from tidegate.codec.api_keys import ApiKey
from tidegate.codec.error_codes import ErrorCode
from tidegate.codec.registry import known_versions, request_table, response_table
from tidegate.sidecar.core.cluster.checks.write_checks import CheckResult, Describe
from tidegate.sidecar.core.cluster.checks.write_table import WRITES
from tidegate.sidecar.core.exchanges.names import EVERYTHING
from tidegate.sidecar.core.messages.write_outcomes import WriteOutcome, write_outcome
from tidegate.sidecar.core.sessions.apis import LOGINS, TRAITS, Kind

NAMING_FIELDS = {"name", "topic", "group_id", "resource_name", "resource_name_filter", "entity_name"}
TOPIC = 2
VALUES = {"resource_type": TOPIC, "resource_type_filter": TOPIC, "entity_type": "user"}
SAME_ITEM = VALUES | {"user": "name", "topic_names": "name"}
"""Makes a response name the item that its request has named."""
REPEATABLE = {
    ApiKey.ALTER_CLIENT_QUOTAS,
    ApiKey.ALTER_CONFIGS,
    ApiKey.CREATE_ACLS,
    ApiKey.CREATE_DELEGATION_TOKEN,
    ApiKey.DELETE_ACLS,
    ApiKey.INCREMENTAL_ALTER_CONFIGS,
    ApiKey.RENEW_DELEGATION_TOKEN,
    ApiKey.UPDATE_FEATURES,
}
"""The writes that succeed when they are repeated, so that no error means "this change was made before"."""

each_write = pytest.mark.parametrize(
    "key", [key for key in ApiKey if TRAITS[key].kind is Kind.WRITE and key not in LOGINS], ids=lambda key: key.name
)


@each_write
def test_write_concerns_only_what_it_names(key):
    table = request_table(key).body
    version = known_versions(key)[-1]
    fields = {field.name for field, _ in fields_in(table, version)}
    # The name of a controller's listener is no topic, group or user.
    has_names = bool(fields & NAMING_FIELDS) and "listeners" not in fields
    names = request(key, **filled(table, version, lambda name, depth: VALUES.get(name))).names
    # A write of a delegation token concerns all users, but no topic or group.
    assert (names != EVERYTHING) == (has_names or "TOKEN" in key.name), "see `WrittenNames`"


@each_write
def test_repeated_write_is_recognised(key):
    sent = request(key)

    def outcome(error):
        values = {"error_code": error}
        body = filled(response_table(key).body, sent.api_version, lambda name, depth: values.get(name))
        return write_outcome(sent, response(key, sent.api_version, body))

    has_row = any(outcome(error) is WriteOutcome.ALREADY_SO for error in ErrorCode)
    assert has_row != (key in REPEATABLE), "add the API to `_ALREADY_SO`, or to `REPEATABLE` in this file"


def decoded_request(key, version):
    body = filled(request_table(key).body, version, lambda name, depth: SAME_ITEM.get(name))
    return decode_request(key, version, encode_request(key, version, body))


def decoded_response(key, version, error=ErrorCode.NONE):
    values = SAME_ITEM | {"error_code": error}
    body = filled(response_table(key).body, version, lambda name, depth: values.get(name))
    return decode_response(key, version, encode_response(key, version, body))


@each_write
@pytest.mark.parametrize("error", [ErrorCode.NONE, ErrorCode.POLICY_VIOLATION])
def test_checks_can_be_built_and_judged(key, error):
    """Some rows are used only on a cluster that refuses DescribeQuorum, so no other test may ever run them."""
    for version in known_versions(key):
        checks = list(WRITES[key].checks(decoded_request(key, version), decoded_response(key, version, error)))
        assert bool(checks) == (error is ErrorCode.NONE), "only a refused write needs no check"
        for check in (each for each in checks if isinstance(each, Describe)):
            for its_version in known_versions(check.api_key):
                assert check.judge(decoded_response(check.api_key, its_version)) in CheckResult
            assert encode_request(check.api_key, its_version, check.request)


@each_write
def test_the_objects_of_a_write_can_be_left_out(key):
    row = WRITES[key]
    for version in known_versions(key):
        bodies = decoded_request(key, version), decoded_response(key, version)
        objects = list(row.objects(*bodies))
        if list(row.checks(*bodies)) == [None]:
            continue
        assert any(each.is_changed and len(each.path) > 1 and hash(each.path) for each in objects)
        before = repr(bodies)
        for each in objects:
            each.leave_out()
        assert repr(bodies) != before
        assert not any(each.is_changed for each in row.objects(*bodies))


@each_write
def test_the_row_for_a_write_without_a_read_suits_every_api(key):
    row = WRITES[ApiKey.UNREGISTER_BROKER]
    for version in known_versions(key):
        assert list(row.checks(decoded_request(key, version), decoded_response(key, version))) == [None]
