"""What the sidecar reads in a token."""

import json

import pytest

from tests.support.issuer import encoded
from tidegate.sidecar.net.credentials.jwt import claims_of, have_same_principal


def jwt(claims):
    return f"header.{encoded(json.dumps(claims).encode())}.signature"


@pytest.mark.parametrize("token", ["opaque", "a.b.c", jwt([1]), f"a.{encoded(b'no JSON')}.c"])
def test_what_is_no_jwt_has_no_claims(token):
    assert claims_of(token) == {}


@pytest.mark.parametrize(
    ("one", "other", "is_same"),
    [
        (jwt({"sub": "alice", "exp": 1, "jti": "a"}), jwt({"sub": "alice", "exp": 2, "jti": "b"}), True),
        (jwt({"sub": "alice"}), jwt({"sub": "bob"}), False),
        (jwt({"sub": "alice", "azp": "a"}), jwt({"sub": "alice", "azp": "b"}), False),
        (jwt({"exp": 1}), jwt({"exp": 2}), False),
        ("opaque", "opaque", True),
        ("opaque", "another", False),
    ],
)
def test_tokens_name_one_principal_if_they_differ_only_in_times_and_ids(one, other, is_same):
    assert have_same_principal(one, other) is is_same
