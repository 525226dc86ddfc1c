"""Finds the error codes of a response without decoding it: that would take seconds for a long one.

Both functions raise `CodecError` if the response is malformed as far as they read it, or the version is unknown.
"""

from tidegate.codec.fields import response_fields
from tidegate.codec.pausing import Pausing
from tidegate.codec.skipping import skip_with_pauses


def error_codes(payload: bytes, api_key: int, api_version: int, body_offset: int) -> Pausing[set[int]]:
    """The error codes of the response other than 0, at any depth."""
    found: set[int] = set()
    yield from skip_with_pauses(
        payload, body_offset, response_fields(api_key, api_version).program, found, "error_code"
    )
    return found


def first_error(payload: bytes, api_key: int, api_version: int, body_offset: int, items: str | None) -> int:
    """The error of a response that refuses a whole request, else 0.

    Some APIs have it at the top level. The others repeat it in every element of the array `items`: the first is read.
    """
    for name, field in response_fields(api_key, api_version).items():
        if name == "error_code" and (code := field.read(payload, body_offset)):
            return int(code)
        if name == items:
            count, first = field.read_count(payload, field.offset(payload, body_offset))
            if count > 0:
                return int(field.element["error_code"].read(payload, first))
    return 0
