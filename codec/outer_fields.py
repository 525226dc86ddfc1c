"""Reads the timeout and `validate_only` of a metadata write from the two ends of its request.

In every write API, these fields stand before or after the items. So the middle of a large request is not needed.
"""

from contextlib import suppress
from typing import Any, Final

from tidegate.codec import CodecError
from tidegate.codec.fields import fields_of
from tidegate.codec.headers import peek_request, request_body_offset
from tidegate.codec.registry import request_table

_SIZES: Final = {"timeout_ms": 4, "validate_only": 1}
END_BYTES: Final = sum(_SIZES.values()) + 1
"""How many of a request's last bytes `outer_fields` needs. The last one is the number of tagged fields."""


def outer_fields(beginning: bytes, end: bytes) -> dict[str, Any]:
    """Returns the fields `timeout_ms` and `validate_only` of a request. A field that cannot be read is left out.

    Args:
        beginning: the request's header, and the first bytes of its body.
        end: the request's last `END_BYTES`.
    """
    found: dict[str, Any] = {}
    with suppress(CodecError):
        api_key, api_version, _ = peek_request(beginning)
        fields = fields_of(request_table(api_key), api_version)
        if next(iter(fields)) == "timeout_ms":
            found["timeout_ms"] = fields["timeout_ms"].read(beginning, request_body_offset(beginning))
        # Tagged fields cannot be skipped from behind. No write API defines any.
        if fields.flexible and end[-1]:
            return found
        offset = len(end) - fields.flexible
        for name in reversed(fields):
            if name not in _SIZES:
                break
            offset -= _SIZES[name]
            found[name], _ = fields[name].decode(end, offset)
    return found
