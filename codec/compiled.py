"""Turns a message table and a version into one decoder and one encoder, which are cached.

Property tests compare it with a second implementation, `codec.constructs`, on values and on arbitrary bytes.
"""

from collections.abc import Callable, Mapping
from functools import cache
from typing import Any

from tidegate.codec.decoding import struct_decoder
from tidegate.codec.encoding import piecewise_struct_encoder, struct_encoder
from tidegate.codec.errors import CodecError
from tidegate.codec.pausing import Pausing
from tidegate.codec.schema import Table


@cache
def decoder(table: Table, version: int) -> Callable[[bytes, int], tuple[dict[str, Any], int]]:
    """A function that takes a buffer and an offset, and returns the body's fields and the offset after them.

    The dict has snake_case names and exactly the fields of this version. A uuid is 16 bytes. Tagged fields that are
    absent have their defaults; unknown tagged fields are under `unknown_tags`, as `{tag: bytes}`, if there are any. The
    function raises only `CodecError`.

    Raises:
        CodecError: The table does not describe this version.
    """
    check_version(table, version)
    return struct_decoder(table.body, version, table.is_flexible(version), "")


def decode_whole(table: Table, version: int, body: bytes, offset: int) -> dict[str, Any]:
    """Decode a body that ends with the buffer; bytes that are left over raise `CodecError` too."""
    value, end = decoder(table, version)(body, offset)
    if end != len(body):
        raise CodecError(end, table.title, f"{len(body) - end} bytes left over")
    return value


@cache
def encoder(table: Table, version: int) -> Callable[[Mapping[str, Any]], bytes]:
    """A function that takes a mapping of fields and returns the bytes of the body.

    A missing key takes the field's default, keys that this version does not have are ignored, and tagged fields equal
    to their default are left out. The function raises `CodecError` for a value that does not fit its field.

    Raises:
        CodecError: The table does not describe this version.
    """
    check_version(table, version)
    encode_body = struct_encoder(table.body, version, table.is_flexible(version), "")

    def encode(value: Mapping[str, Any]) -> bytes:
        out = bytearray()
        try:
            encode_body(value, out)
        except (TypeError, AttributeError) as error:
            raise CodecError(0, table.title, f"a value of the wrong type: {error}") from error
        return bytes(out)

    return encode


@cache
def piecewise_encoder(table: Table, version: int) -> Callable[[Mapping[str, Any]], Pausing[bytes]]:
    """Like `encoder`, with a pause after each element of an array of structs.

    Such an array may be an iterator, so that the elements of a long message are never in memory all at once.

    Raises:
        CodecError: The table does not describe this version.
    """
    check_version(table, version)
    encode_body = piecewise_struct_encoder(table.body, version, table.is_flexible(version), "")

    def encode(value: Mapping[str, Any]) -> Pausing[bytes]:
        out = bytearray()
        yield from encode_body(value, out) or ()
        return bytes(out)

    return encode


def check_version(table: Table, version: int) -> None:
    """Raise an error if the table does not describe this version.

    Raises:
        CodecError: Names the versions that the table describes.
    """
    if version not in table.versions:
        covered = f"{table.versions.first} to {table.versions.last}"
        raise CodecError(0, table.title, f"no version {version}; the table has {covered}")
