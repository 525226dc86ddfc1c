"""The supported tables and header versions; the differential tests compare them with Kafka's."""

import pytest

from tidegate.codec.api_keys import ApiKey
from tidegate.codec.registry import (
    known_versions,
    request_header_version,
    request_table,
    response_header_version,
    response_table,
)


def test_known_versions() -> None:
    assert known_versions(ApiKey.METADATA) == range(14)
    assert known_versions(ApiKey.FETCH) == range(19)
    assert known_versions(ApiKey.JOIN_GROUP) is None
    assert known_versions(999) is None
    assert known_versions(-1) is None


def test_tables_match_api_key_and_direction() -> None:
    for key in ApiKey:
        if known_versions(key):
            assert (request_table(key).api_key, request_table(key).direction) == (key, "request")
            assert (response_table(key).api_key, response_table(key).direction) == (key, "response")
    with pytest.raises(KeyError):
        request_table(ApiKey.JOIN_GROUP)


@pytest.mark.parametrize(
    ("api_key", "api_version", "request_header", "response_header"),
    [
        (ApiKey.METADATA, 8, 1, 0),
        (ApiKey.METADATA, 9, 2, 1),
        (ApiKey.METADATA, 99, 3, 1),
        (ApiKey.API_VERSIONS, 0, 1, 0),
        (ApiKey.API_VERSIONS, 3, 2, 0),
        (ApiKey.API_VERSIONS, 99, 3, 0),
        (ApiKey.SASL_HANDSHAKE, 1, 1, 0),
        (ApiKey.SASL_HANDSHAKE, 2, 3, 1),
        (ApiKey.OFFSET_DELETE, 0, 1, 0),
        (ApiKey.OFFSET_DELETE, 1, 3, 1),
        (ApiKey.CONTROLLED_SHUTDOWN, 0, 0, 0),
        (ApiKey.CONTROLLED_SHUTDOWN, 1, 1, 0),
        (ApiKey.CONTROLLED_SHUTDOWN, 3, 2, 1),
        (ApiKey.VOTE, 0, 2, 1),
        (500, 0, 3, 1),
        (-1, -1, 1, 0),
    ],
)
def test_header_versions(api_key: int, api_version: int, request_header: int, response_header: int) -> None:
    assert request_header_version(api_key, api_version) == request_header
    assert response_header_version(api_key, api_version) == response_header
