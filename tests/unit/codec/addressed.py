"""Responses that may name the address of a new leader."""

from collections.abc import Mapping
from typing import Any, Final

from tidegate.codec import encode_response
from tidegate.codec.api_keys import ApiKey
from tidegate.codec.headers import ResponseHeader, encode_response_header

ADDRESSED: Final = (
    [(ApiKey.PRODUCE, v) for v in (10, 13)]
    + [(ApiKey.FETCH, v) for v in (16, 18)]
    + [(key, v) for key in (ApiKey.SHARE_FETCH, ApiKey.SHARE_ACKNOWLEDGE) for v in (0, 1, 2)]
)


def answer(key: int, version: int, value: Mapping[str, Any]) -> tuple[bytes, int]:
    header = encode_response_header(ResponseHeader(correlation_id=7), key, version)
    return header + encode_response(key, version, value), len(header)
