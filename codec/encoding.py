"""Builds the functions that encode Kafka messages, from the field definitions of `codec.schema`.

Use it through `codec.compiled`. Its structure mirrors `codec.decoding`. A missing key gets the field's default, and a
key that the version does not have is ignored. A tagged field that equals its default is not written. Kafka omits such
fields too, and old versions of librdkafka close the connection if a broker writes them.
"""

import struct
from collections.abc import Callable, Iterator, Mapping
from typing import Any, Final

from tidegate.codec.decoding import UNKNOWN_TAGS, check_null, join
from tidegate.codec.errors import CodecError
from tidegate.codec.layout import FORMAT, fixed_format, runs
from tidegate.codec.pausing import Pausing
from tidegate.codec.primitives import encode_utf8, write_unsigned_varint
from tidegate.codec.schema import Array, Default, Field, Scalar, Struct
from tidegate.codec.tags import write_tag_section

Encode = Callable[[Any, bytearray], None]
"""A function that encodes a value and appends the bytes to the bytearray."""
EncodePiecewise = Callable[[Any, bytearray], Pausing[None] | None]
"""Like `Encode`, but the function may return a generator. The caller must then run the generator to get the bytes."""

_INT16: Final = struct.Struct(">h")
_INT32: Final = struct.Struct(">i")
_SHORT_ARRAY_LIMIT: Final = 8
_EMPTY_STRUCT: Final[Mapping[str, Any]] = {}


def struct_encoder(of: Struct, version: int, flexible: bool, path: str) -> Encode:
    """Returns a function that encodes a struct from a mapping of field names to values."""
    todo = tuple(step for _, step in _steps(of, version, flexible, path))

    def encode(value: Mapping[str, Any], out: bytearray) -> None:
        for step in todo:
            step(value, out)

    return encode


def piecewise_struct_encoder(of: Struct, version: int, flexible: bool, path: str) -> EncodePiecewise:
    """Returns a function that encodes a struct. That function works in small steps and yields between them, so that a
    long message does not block the event loop.

    The function returns a generator that yields after each element of an array of structs. Such an array may be any
    iterable. If the struct has no such array, the function encodes it at once and returns None.
    """
    arrays = {
        field.name: _piecewise_array_step(field, field.type.element, version, flexible, join(path, field.name))
        for field in of.untagged(version)
        if isinstance(field.type, Array) and isinstance(field.type.element, Struct)
    }
    if not arrays:
        return struct_encoder(of, version, flexible, path)
    todo = tuple(arrays.get(name, step) for name, step in _steps(of, version, flexible, path))

    def encode(value: Mapping[str, Any], out: bytearray) -> Pausing[None]:
        for step in todo:
            if work := step(value, out):
                yield from work

    return encode


def _steps(of: Struct, version: int, flexible: bool, path: str) -> Iterator[tuple[str, Encode]]:
    """Yields the functions that encode a struct's fields, in the order in which the fields are written.

    One function may encode several fields of fixed size. Each function comes with the name of its first field.
    """
    for run in runs(of.untagged(version)):
        if fixed_format(run[0]) is not None:
            yield run[0].name, _run_step(run, path)
        else:
            yield run[0].name, _field_step(run[0], field_encoder(run[0], version, flexible, path))
    if flexible:
        yield UNKNOWN_TAGS, _tags_step(of, version, path)


def _piecewise_array_step(field: Field, of: Struct, version: int, flexible: bool, path: str) -> EncodePiecewise:
    write_count = _length_writer(flexible, _INT32, path)
    encode_element = piecewise_struct_encoder(of, version, flexible, path)

    def step(value: Mapping[str, Any], out: bytearray) -> Pausing[None]:
        elements = value.get(field.name, field.default)
        if elements is None:
            check_null(field.nullable_in(version), path)
            out += write_count(-1)
            return
        start = len(out)
        count = 0
        for element in elements:
            count += 1
            if work := encode_element(element, out):
                yield from work
            yield
        out[start:start] = write_count(count)

    return step


def field_encoder(field: Field, version: int, flexible: bool, path: str) -> Encode:
    """Returns a function that encodes one field."""
    path = join(path, field.name)
    nullable = field.nullable_in(version)
    match field.type:
        case Array():
            return _array_encoder(field.type, version, flexible, nullable, path)
        case Struct():
            encode = struct_encoder(field.type, version, flexible, path)
            return _nullable_struct(encode) if nullable else encode
        case Scalar.STRING | Scalar.BYTES | Scalar.RECORDS:
            return _blob_encoder(field.type, flexible, nullable, path)
        case _:
            return _fixed_encoder(field.type, path)


def _field_step(field: Field, encode: Encode) -> Encode:
    name, default = field.name, _default(field)

    def step(value: Mapping[str, Any], out: bytearray) -> None:
        encode(value.get(name, default), out)

    return step


def _default(field: Field) -> Default | Mapping[str, Any]:
    return _EMPTY_STRUCT if isinstance(field.type, Struct) and field.default == () else field.default


def _run_step(run: tuple[Field, ...], path: str) -> Encode:
    items = tuple((f.name, f.default) for f in run)
    uuids = tuple((f.name, f.default) for f in run if f.type is Scalar.UUID)
    pack = struct.Struct(">" + "".join(fixed_format(f) or "" for f in run)).pack
    where = path + "." if path else ""

    def step(value: Mapping[str, Any], out: bytearray) -> None:
        get = value.get
        for name, default in uuids:
            _check_uuid(get(name, default), where + name)
        try:
            out += pack(*[get(name, default) for name, default in items])
        except (struct.error, OverflowError) as error:
            raise CodecError(0, where + "/".join(name for name, _ in items), str(error)) from None

    return step


def _fixed_encoder(of: Scalar, path: str) -> Encode:
    pack = struct.Struct(">" + FORMAT[of]).pack

    def encode(value: Any, out: bytearray) -> None:
        if of is Scalar.UUID:
            _check_uuid(value, path)
        try:
            out += pack(value)
        except (struct.error, OverflowError) as error:
            raise CodecError(0, path, str(error)) from None

    return encode


def _check_uuid(value: Any, path: str) -> None:
    """Raises `CodecError` if `value` is not a `bytes` object of length 16.

    Without this check, `struct.pack` would silently pad or truncate a uuid of the wrong length.
    """
    if not isinstance(value, bytes) or len(value) != 16:
        raise CodecError(0, path, "a uuid is 16 bytes")


def _length_writer(flexible: bool, width: struct.Struct, path: str) -> Callable[[int], bytes]:
    """Returns a function that encodes the length of a string, byte field or array. The length -1 means null.

    Flexible versions encode the length plus one as a varint.
    """
    if flexible:
        return lambda length: write_unsigned_varint(length + 1)

    def plain(length: int) -> bytes:
        try:
            return width.pack(length)
        except struct.error:
            raise CodecError(0, path, f"{length} is too long for this version") from None

    return plain


def _blob_encoder(of: Scalar, flexible: bool, nullable: bool, path: str) -> Encode:
    text = of is Scalar.STRING
    write_length = _length_writer(flexible, _INT16 if text else _INT32, path)

    def encode(value: Any, out: bytearray) -> None:
        if value is None:
            check_null(nullable, path)
            out += write_length(-1)
            return
        if text:
            value = encode_utf8(value, path)
        elif not isinstance(value, bytes | bytearray | memoryview):
            raise CodecError(0, path, "not bytes")
        out += write_length(len(value))
        out += value

    return encode


def _array_encoder(of: Array, version: int, flexible: bool, nullable: bool, path: str) -> Encode:
    write_count = _length_writer(flexible, _INT32, path)
    match of.element:
        case Struct():
            encode_element = struct_encoder(of.element, version, flexible, path)
        case Scalar.STRING | Scalar.BYTES | Scalar.RECORDS:
            encode_element = _blob_encoder(of.element, flexible, False, path)
        case _:
            encode_element = _fixed_encoder(of.element, path)

    def encode(value: Any, out: bytearray) -> None:
        if value is None:
            check_null(nullable, path)
            out += write_count(-1)
            return
        out += write_count(len(value))
        for element in value:
            encode_element(element, out)

    if of.element is not Scalar.INT32:
        return encode
    short = [(write_count(count), struct.Struct(f">{count}i").pack) for count in range(_SHORT_ARRAY_LIMIT)]

    def encode_ids(value: Any, out: bytearray) -> None:
        """Encodes an array of int32 values, and appends the bytes to `out`. For speed, a short array is encoded with a
        single call of `struct.pack`.

        This case is optimised because each partition has several short lists of broker ids.
        """
        try:
            count, pack = short[len(value)]
            out += count + pack(*value)
        except (IndexError, TypeError, struct.error):
            # The array is long, null or invalid. The general encoder handles these cases.
            encode(value, out)

    return encode_ids


def _nullable_struct(encode: Encode) -> Encode:
    def nullable(value: Any, out: bytearray) -> None:
        if value is None:
            out += b"\xff"
            return
        out += b"\x01"
        encode(value, out)

    return nullable


def _tags_step(of: Struct, version: int, path: str) -> Encode:
    known: list[tuple[int, str, Encode, bytes]] = []
    for field in of.tagged(version):
        assert field.tag is not None
        encode = field_encoder(field, version, True, path)
        default = bytearray()
        encode(_default(field), default)
        known.append((field.tag, field.name, encode, bytes(default)))
    known_tags = frozenset(tag for tag, *_ in known)
    path = join(path, UNKNOWN_TAGS)

    def step(value: Mapping[str, Any], out: bytearray) -> None:
        if not known and UNKNOWN_TAGS not in value:
            out.append(0)
            return
        entries: dict[int, bytes] = {}
        for tag, name, encode, default in known:
            if name in value:
                content = bytearray()
                encode(value[name], content)
                if content != default:
                    entries[tag] = bytes(content)
        unknown = value.get(UNKNOWN_TAGS)
        if unknown:
            if not known_tags.isdisjoint(unknown):
                raise CodecError(0, path, f"tags {sorted(known_tags & set(unknown))} have names in this version")
            entries.update(unknown)
        out += write_tag_section(entries)

    return step
