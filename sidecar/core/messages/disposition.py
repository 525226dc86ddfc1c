"""Decides from the first bytes of a request how it is handled.

The API key and version are enough, except for Produce: with ``acks=0`` it has no response.
"""

import struct
from contextlib import suppress
from enum import Enum
from functools import lru_cache
from typing import Final

from tidegate.codec import CodecError, Truncated
from tidegate.codec.api_keys import ApiKey
from tidegate.codec.frames import SIZE_BYTES
from tidegate.codec.headers import request_body_offset
from tidegate.codec.produce_acks import acks_of, acks_offset
from tidegate.sidecar.core.exchanges.exchange import Request
from tidegate.sidecar.core.messages.versions import READ_HERE, is_newer_api_versions, is_unreadable
from tidegate.sidecar.core.sessions.apis import DATA, PLAIN, TRAITS, Kind, SessionEffect


class Disposition(Enum):
    """How a request is handled."""

    PLAIN = "plain"
    """Forwarded unchanged."""
    SILENT = "silent"
    """The same, and it has no response (Produce with acks=0)."""
    GATED = "gated"
    """Handled by the core, once all of it has arrived."""
    LOCAL = "local"
    """The sidecar responds: an ApiVersions version newer than it supports."""
    INCOMPLETE = "incomplete"
    """More bytes are needed to decide."""


class UnsupportedVersion(Exception):
    """A request that the sidecar must read, in a version that it does not support and never offers."""


_SIZE_AND_API_KEY: Final = struct.Struct(">Ih")
_LOOK_AHEAD_FRAMES_MAX: Final = 1000
"""Far more requests than clients have in flight; reading so many delays other clients by a few milliseconds."""
_ACKS_BYTES: Final = 2
_AFTER_CORRELATION_ID: Final = 8
_ACKS_WITHIN_BYTES: Final = 512
"""``acks`` lies within so many bytes, unless the client id or the transactional id is very long."""


@lru_cache(256)
def plain_request(api_key: int, api_version: int) -> Request:
    """Returns the facts about all plain requests of this API and version."""
    effect = TRAITS.get(api_key, PLAIN).session_effect
    return Request(
        api_key=api_key,
        api_version=api_version,
        kind=Kind.PLAIN,
        session_effect=effect,
        response_is_opaque=api_key not in READ_HERE and effect is SessionEffect.NONE,
        is_data=api_key in DATA,
    )


def key_and_version(api: int) -> tuple[int, int]:
    """Splits the first four bytes of a request into API key and version."""
    return api >> 16, (api & 0xFFFF ^ 0x8000) - 0x8000


def classify(data: bytes, start: int, end: int, api_key: int, api_version: int) -> Disposition:
    """Decides how a request is handled.

    Args:
        data: what has arrived, perhaps less than the whole request.
        start, end: where its payload begins, and will end, in ``data``.

    Raises:
        codec.CodecError: the request is malformed.
        UnsupportedVersion: the sidecar cannot read this version.
    """
    if is_newer_api_versions(api_key, api_version):
        return Disposition.LOCAL
    if is_unreadable(api_key, api_version):
        raise UnsupportedVersion
    if TRAITS.get(api_key, PLAIN).kind is not Kind.PLAIN:
        return Disposition.GATED
    if api_key != ApiKey.PRODUCE:
        return Disposition.PLAIN
    try:
        return Disposition.SILENT if _acks(data, start, end) == 0 else Disposition.PLAIN
    except Truncated:
        if end <= len(data):
            raise
        return Disposition.INCOMPLETE


def contains_acks_zero(frames: bytes) -> bool:
    """Returns whether unprocessed requests include a Produce with ``acks=0``. The last frame may be incomplete."""
    end = 0
    with suppress(CodecError, struct.error):
        for _ in range(_LOOK_AHEAD_FRAMES_MAX):
            size, api_key = _SIZE_AND_API_KEY.unpack_from(frames, end)
            start = end + SIZE_BYTES
            end = start + size
            if api_key == ApiKey.PRODUCE and _acks(frames, start, end) == 0:
                return True
    return False


def decisive_bytes(data: bytes, start: int, api_key: int) -> bytes | None:
    """Returns the bytes after the correlation id that `classify` has read; None: too many to keep."""
    if api_key != ApiKey.PRODUCE:
        return b""
    payload = data[start : start + _ACKS_WITHIN_BYTES]
    with suppress(Truncated):
        return payload[_AFTER_CORRELATION_ID : acks_offset(payload, request_body_offset(payload)) + _ACKS_BYTES]
    return None


def _acks(data: bytes, start: int, end: int) -> int:
    """Reads ``acks`` from the beginning of a request if possible, since the whole may be large."""
    try:
        payload = data[start : min(end, start + _ACKS_WITHIN_BYTES)]
        return acks_of(payload, request_body_offset(payload))
    except Truncated:
        payload = data[start:end]
        return acks_of(payload, request_body_offset(payload))
