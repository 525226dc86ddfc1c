"""The API versions that clients are offered: all that the sidecar can forward (tests/architecture/wire_rules.md 4).

All versions of Kafka 4.4 are offered. Newer ones are removed only for the APIs whose requests or responses the sidecar
has to read; everything else is forwarded in any version.

A broker's ApiVersions responses differ only in correlation id and position. So each list of API versions is read and
narrowed once, and cached by its bytes.
"""

from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass
from functools import lru_cache
from types import MappingProxyType
from typing import Any, Final, NamedTuple, final

from tidegate.codec import CodecError, Truncated, encode_response
from tidegate.codec.api_keys import ApiKey
from tidegate.codec.error_codes import ErrorCode
from tidegate.codec.fields import response_fields
from tidegate.codec.headers import ResponseHeader, encode_response_header
from tidegate.codec.registry import known_versions
from tidegate.codec.tags import read_tag_section
from tidegate.codec.walk import WALKED
from tidegate.sidecar.core.sessions.apis import GATED_READS

REWRITTEN: Final = frozenset({ApiKey.METADATA, ApiKey.FIND_COORDINATOR, ApiKey.DESCRIBE_CLUSTER, *WALKED})
"""APIs whose responses have broker addresses."""

READ_HERE: Final = frozenset({*REWRITTEN, ApiKey.API_VERSIONS})
"""APIs whose responses cannot be forwarded unchanged."""
_LOGINS: Final = frozenset({ApiKey.SASL_HANDSHAKE, ApiKey.SASL_AUTHENTICATE})
LIMITED: Final[dict[int, range]] = {
    int(key): versions for key in (READ_HERE | GATED_READS | _LOGINS) if (versions := known_versions(key)) is not None
}
"""The versions that the sidecar can read, of the APIs that it has to read; all others are offered in every version."""
REMEMBERED_MAX: Final = 32
"""The number of lists that are cached: one for each release among the brokers and version of ApiVersions."""
_ERROR_CODE_BYTES: Final = 2
_THROTTLE_BYTES: Final = 4
_POSITION_TAG: Final = 1
_POSITION_BYTES: Final = 8


@dataclass(frozen=True, slots=True, kw_only=True)
class ApiVersions:
    """An ApiVersions response.

    Attributes:
        error_code: 35, with a body of version 0, if the broker does not support the requested version.
        versions: API key to (lowest, highest).
        position: the broker's metadata position; None if the response has no such field.
        throttle_time_ms: how long the broker mutes the connection.
    """

    error_code: int
    versions: Mapping[int, tuple[int, int]]
    position: int | None
    throttle_time_ms: int = 0


def read_api_versions(payload: bytes, api_version: int, body_offset: int) -> ApiVersions:
    """Reads an ApiVersions response; ignores bytes after its body, as clients do.

    Raises:
        codec.CodecError: the response is malformed.
    """
    version, error_code = _body_version(payload, api_version, body_offset)
    offered, end = _offered(payload, version, body_offset + _ERROR_CODE_BYTES)
    has_throttle = version >= 1 and error_code != ErrorCode.UNSUPPORTED_VERSION
    throttle = payload[end : end + _THROTTLE_BYTES] if has_throttle else b""
    return ApiVersions(
        error_code=error_code,
        versions=offered.versions,
        position=_position(payload, version, end),
        throttle_time_ms=int.from_bytes(throttle, "big", signed=True),
    )


def narrow_api_versions(payload: bytes, api_version: int, body_offset: int) -> bytes:
    """Returns the ApiVersions response without the versions that the sidecar cannot read.

    Raises:
        codec.CodecError: the response is malformed.
    """
    version, _ = _body_version(payload, api_version, body_offset)
    start = body_offset + _ERROR_CODE_BYTES
    offered, end = _offered(payload, version, start)
    if offered.narrowed is None:
        return payload
    return b"".join((payload[:start], offered.narrowed, payload[end:]))


def is_unreadable(api_key: int, api_version: int) -> bool:
    """Returns whether the sidecar has to read this API and cannot read this version, which it never offers."""
    return api_version not in LIMITED.get(api_key, (api_version,))


def unsupported_api_versions(correlation_id: int) -> bytes:
    """Returns the response to an ApiVersions version newer than ours: v0, error 35, and our range (KIP-511)."""
    ours = known_versions(ApiKey.API_VERSIONS)
    assert ours is not None, "the codec describes ApiVersions"
    header = ResponseHeader(correlation_id=correlation_id)
    offer = {"api_key": ApiKey.API_VERSIONS, "min_version": ours[0], "max_version": ours[-1]}
    return encode_response_header(header, ApiKey.API_VERSIONS, 0) + encode_response(
        ApiKey.API_VERSIONS, 0, {"error_code": ErrorCode.UNSUPPORTED_VERSION, "api_keys": [offer]}
    )


def is_newer_api_versions(api_key: int, api_version: int) -> bool:
    """Returns whether this is an ApiVersions version newer than ours; `unsupported_api_versions` is the response."""
    ours = known_versions(ApiKey.API_VERSIONS)
    return api_key == ApiKey.API_VERSIONS and ours is not None and api_version not in ours


def _body_version(payload: bytes, api_version: int, body_offset: int) -> tuple[int, int]:
    """Returns the version of the body, and the error code, on which that depends."""
    if len(payload) < body_offset + _ERROR_CODE_BYTES:
        raise Truncated(body_offset, "error_code", "the response ends before it")
    error = int.from_bytes(payload[body_offset : body_offset + _ERROR_CODE_BYTES], "big", signed=True)
    if error == ErrorCode.UNSUPPORTED_VERSION:
        # Java tries both versions too: the refusal of librdkafka's mock cluster can be read only in the requested one.
        with suppress(CodecError):
            _offered(payload, 0, body_offset + _ERROR_CODE_BYTES)
            return 0, error
    return api_version, error


@final
class _Offered(NamedTuple):
    """The list of API versions in a response.

    Attributes:
        versions: see `ApiVersions`.
        narrowed: the bytes for clients; None: unchanged.
    """

    versions: Mapping[int, tuple[int, int]]
    narrowed: bytes | None


def _offered(payload: bytes, version: int, start: int) -> tuple[_Offered, int]:
    """Returns the list that begins at ``start``, and where it ends."""
    fields = response_fields(ApiKey.API_VERSIONS, version)
    # Where it ends if no entry has tagged fields, as in every release so far; if that is wrong, reading fails.
    if fields.flexible:
        end = start + 1 + (payload[start] - 1) * 7 if start < len(payload) else start
    else:
        end = start + 4 + int.from_bytes(payload[start : start + 4], "big") * 6
    with suppress(CodecError):
        return _read_list(payload[start:end], version), end
    _, end = fields["api_keys"].decode(payload, start)
    return _read_list(payload[start:end], version), end


@lru_cache(maxsize=REMEMBERED_MAX)
def _read_list(listed: bytes, version: int) -> _Offered:
    """Reads and narrows a list.

    Raises:
        codec.CodecError: the bytes are not exactly one list.
    """
    field = response_fields(ApiKey.API_VERSIONS, version)["api_keys"]
    api_keys, end = field.decode(listed, 0)
    if end != len(listed):
        raise CodecError(end, "api_keys", f"{len(listed) - end} bytes left over")
    versions = {api["api_key"]: (api["min_version"], api["max_version"]) for api in api_keys}
    narrowed = field.encode(_narrow(api_keys))
    return _Offered(MappingProxyType(versions), None if narrowed == listed else narrowed)


def _position(payload: bytes, version: int, offset: int) -> int | None:
    """Returns ``finalized_features_epoch`` from the fields after the list; None in versions without it."""
    offset += _THROTTLE_BYTES if version >= 1 else 0
    position = None
    if response_fields(ApiKey.API_VERSIONS, version).flexible:
        section = read_tag_section(payload, offset, "api_versions.tags")
        entry = section.find(_POSITION_TAG)
        offset, position = section.end, -1
        if entry is not None:
            if entry.end - entry.content_start != _POSITION_BYTES:
                raise CodecError(entry.content_start, "finalized_features_epoch", "no int64")
            position = int.from_bytes(payload[entry.content_start : entry.end], "big", signed=True)
    if offset > len(payload):
        raise CodecError(len(payload), "api_versions", "the response ends too early")
    return position


def _narrow(api_keys: list[dict[str, Any]]) -> list[dict[str, Any]]:
    kept = []
    for api in api_keys:
        ours = LIMITED.get(api["api_key"])
        if ours is not None:
            api["max_version"] = min(api["max_version"], ours[-1])
            if api["max_version"] < api["min_version"]:
                continue
        kept.append(api)
    return kept
