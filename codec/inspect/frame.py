"""Decodes one Kafka frame (a request or response with its size prefix) for `tidegate inspect`. The result is a
`Section`, a block of output with one `Entry` for each field. Decoding stops at the first error.

Headers are described by the same kind of table as bodies. If there is no table for a body, the body is shown as raw
bytes, and that is not an error. This module builds on `body`, and does not read file formats.
"""

import struct
from collections.abc import Iterator
from typing import Final, Literal, NamedTuple

from tidegate.codec.api_keys import ApiKey
from tidegate.codec.error_codes import ErrorCode
from tidegate.codec.errors import CodecError, Truncated
from tidegate.codec.frames import SIZE_BYTES, explain_prefix
from tidegate.codec.inspect.batches import show_records
from tidegate.codec.inspect.body import BodyReader, Entries
from tidegate.codec.inspect.model import SECRET, Entry, Fault, Section
from tidegate.codec.inspect.secrets import SECRET_FIELDS
from tidegate.codec.registry import (
    known_versions,
    request_header_version,
    request_table,
    response_header_version,
    response_table,
)
from tidegate.codec.schema import INT16, INT32, INT64, STRING, Struct, field
from tidegate.codec.schema import struct as struct_field

_SIZE: Final = struct.Struct(">i")
_START: Final = Struct((field("api_key", INT16), field("api_version", INT16), field("correlation_id", INT32)))
_CLIENT_ID: Final = Struct((field("client_id", STRING, nullable=True),))
_RESPONSE_START: Final = Struct((field("correlation_id", INT32),))
_STATE: Final = struct_field(
    "consistency_state",
    field("cluster_id", STRING, nullable=True, default=None),
    field("consistency_token", INT64, default=-1),
    tag=0,
)
_WITH_STATE: Final = Struct((_STATE,))
_NO_FIELDS: Final = Struct(())
_NOT_FLEXIBLE: Final = BodyReader(0, flexible=False)
_FLEXIBLE: Final = BodyReader(0, flexible=True)
PREFIXES: Final = {"tls_hello": "a TLS handshake", "tls_alert": "a TLS alert", "http": "HTTP"}


class Api(NamedTuple):
    """The API key and API version of a request. A response does not contain these two values, so they are kept for
    decoding the response.
    """

    api_key: int
    api_version: int

    def __str__(self) -> str:
        return f"{api_name(self.api_key)} v{self.api_version}"


def request_section(frame: bytes, *, where: str = "") -> Section:
    """Returns the `Section` that shows the fields of a request frame.

    Args:
        frame: The frame, including its four-byte size.
        where: A prefix for the section's title.
    """
    api = f"{Api(*struct.unpack_from('>hh', frame, SIZE_BYTES))}" if len(frame) >= SIZE_BYTES + 4 else "?"
    items = _with_fault(frame, _request(frame))
    return Section(title=f"{where}request {api}", buffer=frame, items=items)


def response_section(frame: bytes, api: Api, *, where: str = "") -> Section:
    """Returns a `Section` that shows the fields of a response frame. `api` holds the API key and API version of the
    request that this response answers.

    The other arguments are the same as in `request_section`.
    """
    return Section(title=f"{where}response {api}", buffer=frame, items=_with_fault(frame, _response(frame, api)))


def opaque_section(title: str, frame: bytes, *, secret: bool) -> Section:
    """Returns a `Section` that shows the frame's payload as raw bytes. If `secret` is true, the bytes are hidden."""

    def entries() -> Entries:
        offset = yield from _size(frame)
        yield _opaque(frame, offset, 0, "payload", "", secret)
        return len(frame)

    return Section(title=title, buffer=frame, items=_with_fault(frame, entries()))


def api_name(api_key: int) -> str:
    """Returns Kafka's name for an API key, such as `DescribeConfigs`. For an unknown key, returns "API" followed by the
    key's number.
    """
    try:
        return "".join(word.capitalize() for word in ApiKey(api_key).name.split("_"))
    except ValueError:
        return f"API {api_key}"


def _with_fault(frame: bytes, entries: Entries) -> Iterator[Entry | Fault]:
    """Yields each decoded field that the generator `entries` produces. Then yields a `Fault` (an error report) if
    `entries` has raised `CodecError` or has not read the whole frame.
    """
    try:
        end = yield from entries
        if end != len(frame):
            raise CodecError(end, "frame", f"{len(frame) - end} bytes left over")
    except CodecError as error:
        yield Fault(error.offset, error.field, error.reason)


def _size(frame: bytes) -> Entries:
    """Yields the `Entry` for the size prefix of the frame. If the prefix does not match the number of bytes that
    follow, the `Entry` includes a remark about the mismatch.

    Raises:
        CodecError: The size is incomplete or negative, or the bytes look like TLS or HTTP.
    """
    if len(frame) < SIZE_BYTES:
        raise Truncated(0, "size", f"{SIZE_BYTES} bytes wanted, {len(frame)} there")
    (size,) = _SIZE.unpack_from(frame)
    there = len(frame) - SIZE_BYTES
    guess = explain_prefix(frame[:16])
    if size != there and guess:
        raise CodecError(0, "size", f"this looks like {PREFIXES[guess]}, not like a Kafka frame")
    if size < 0:
        raise CodecError(0, "size", f"{size}, which is negative")
    yield Entry(0, SIZE_BYTES, 0, "size", size, "" if size == there else f"but {there} bytes follow")
    return SIZE_BYTES


def _check_size(frame: bytes) -> None:
    (size,) = _SIZE.unpack_from(frame)
    there = len(frame) - SIZE_BYTES
    if size != there:
        raise CodecError(0, "size", f"{size} bytes announced, {there} there")


def _request(frame: bytes) -> Entries:
    offset = yield from _size(frame)
    yield Entry(offset, offset, 0, "header", is_parts=True)
    start = offset
    for entry in _NOT_FLEXIBLE.struct(_START, frame, offset, path="header", depth=1):
        note = api_name(entry.value) if entry.name == "api_key" else ""
        yield Entry(entry.start, entry.end, entry.depth, entry.name, entry.value, note)
        offset = entry.end
    api = Api(*struct.unpack_from(">hh", frame, start))
    header_version = request_header_version(*api)
    if header_version >= 1:
        offset = yield from _NOT_FLEXIBLE.struct(_CLIENT_ID, frame, offset, path="header", depth=1)
    if header_version >= 2:
        tagged = _WITH_STATE if header_version == 2 else _NO_FIELDS
        offset = yield from _FLEXIBLE.struct(tagged, frame, offset, path="header", depth=1)
    return (yield from _body(frame, offset, api, "request"))


def _response(frame: bytes, api: Api) -> Entries:
    offset = yield from _size(frame)
    yield Entry(offset, offset, 0, "header", is_parts=True)
    offset = yield from _NOT_FLEXIBLE.struct(_RESPONSE_START, frame, offset, path="header", depth=1)
    if response_header_version(*api) == 1:
        offset = yield from _FLEXIBLE.struct(_WITH_STATE, frame, offset, path="header", depth=1)
    if api.api_key == ApiKey.API_VERSIONS and frame[offset : offset + 2] == _UNSUPPORTED:
        # This error is always encoded as v0, whatever version was requested (KIP-511).
        api = Api(api.api_key, 0)
    return (yield from _body(frame, offset, api, "response"))


_UNSUPPORTED: Final = struct.pack(">h", ErrorCode.UNSUPPORTED_VERSION)


def _body(frame: bytes, offset: int, api: Api, direction: Literal["request", "response"]) -> Entries:
    secrets = SECRET_FIELDS.get(api.api_key, frozenset())
    versions = known_versions(api.api_key)
    if versions is None or api.api_version not in versions:
        yield _opaque(frame, offset, 0, "body", f"no table for {api}", bool(secrets))
        _check_size(frame)
        return len(frame)
    table = request_table(api.api_key) if direction == "request" else response_table(api.api_key)
    reader = BodyReader(
        api.api_version,
        flexible=table.is_flexible(api.api_version),
        secrets=secrets,
        show_records=show_records,
    )
    yield Entry(offset, offset, 0, "body", is_parts=True)
    offset = yield from reader.struct(table.body, frame, offset, depth=1)
    if direction == "request" and offset < len(frame) == SIZE_BYTES + _SIZE.unpack_from(frame)[0]:
        # librdkafka sends extra bytes after some bodies. They are hidden, because after a wrong length they could be
        # the rest of any field, including a secret.
        yield _opaque(frame, offset, 0, "trailing", "Kafka ignores bytes after a request's body", secret=True)
        return len(frame)
    if offset == len(frame):
        _check_size(frame)
    return offset


def _opaque(frame: bytes, offset: int, depth: int, name: str, note: str, secret: bool) -> Entry:
    return Entry(offset, len(frame), depth, name, SECRET if secret else bytes(frame[offset:]), note)
