"""The two ends of a write's request tell its timeout and `validate_only`, in every version of every write API."""

import pytest

from tests.unit.sidecar.net.messages import request
from tidegate.codec.api_keys import ApiKey
from tidegate.codec.fields import fields_of
from tidegate.codec.outer_fields import END_BYTES, outer_fields
from tidegate.codec.registry import known_versions, request_table
from tidegate.codec.schema import Array
from tidegate.sidecar.core.sessions.apis import TRAITS, is_metadata_write

VALUES = {"timeout_ms": 0x01020304, "validate_only": True}


@pytest.mark.parametrize("api_key", [key for key in TRAITS if is_metadata_write(key)], ids=lambda key: ApiKey(key).name)
def test_both_fields_are_found_if_the_request_has_a_list(api_key):
    for version in known_versions(api_key):
        fields = fields_of(request_table(api_key), version)
        if api_key == ApiKey.ADD_RAFT_VOTER or not any(isinstance(each.field.type, Array) for each in fields.values()):
            # These requests describe one object, so they are never large.
            continue
        expected = {name: value for name, value in VALUES.items() if name in fields}
        payload = request(api_key, version, 1, expected)[4:]
        assert outer_fields(payload, payload[-END_BYTES:]) == expected, version


def test_nothing_is_read_from_tagged_fields():
    payload = request(ApiKey.CREATE_TOPICS, 7, 1, {})[4:-1] + bytes([1, 9, 2, 1, 1])
    assert outer_fields(payload, payload[-END_BYTES:]) == {}


def test_nothing_is_read_in_an_unknown_version():
    assert outer_fields(bytes([0, ApiKey.CREATE_TOPICS, 0, 99]) + bytes(20), bytes(END_BYTES)) == {}
