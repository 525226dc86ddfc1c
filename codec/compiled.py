"""Builds and caches a decoder and an encoder for one version of a message. A `Table` lists the message's fields.

Property tests compare these functions with a second implementation, on valid values and on arbitrary bytes.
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
    """Returns a function that decodes a message body. That function takes a buffer and a start offset. It returns two
    values: a dict of the fields, and the offset at which the body ends.

    The dict has exactly the fields of this version, with names in snake_case. A uuid is 16 bytes. Tagged fields that
    are absent have their defaults. If there are unknown tagged fields, they are under the key `unknown_tags`, as `{tag:
    bytes}`. The returned function raises only `CodecError`.

    Raises:
        CodecError: The table does not describe this version.
    """
    check_version(table, version)
    return struct_decoder(table.body, version, table.is_flexible(version), "")


def decode_whole(table: Table, version: int, body: bytes, offset: int) -> dict[str, Any]:
    """Decodes the message body that starts at `offset` in `body`, and returns a dict of its fields. Raises `CodecError`
    if the message is malformed, or if extra bytes follow the message.
    """
    value, end = decoder(table, version)(body, offset)
    if end != len(body):
        raise CodecError(end, table.title, f"{len(body) - end} bytes left over")
    return value


@cache
def encoder(table: Table, version: int) -> Callable[[Mapping[str, Any]], bytes]:
    """Returns a function that encodes a message body from a mapping of field names to values.

    A missing key gets the field's default. Keys that this version does not have are ignored, and tagged fields that
    equal their default are left out. The returned function raises `CodecError` for a value that does not fit its field.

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
    """Returns a generator function that encodes a message body. The generator yields regularly while it works, so that
    a long message does not block the event loop.

    It works like `encoder`, but yields after each element of an array of structs. Such an array may be given as an
    iterator, so that the elements of a long message are never all in memory at once.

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
    """Raises an error if the table does not describe this version.

    Raises:
        CodecError: Its text lists the versions that the table describes.
    """
    if version not in table.versions:
        covered = f"{table.versions.first} to {table.versions.last}"
        raise CodecError(0, table.title, f"no version {version}; the table has {covered}")
