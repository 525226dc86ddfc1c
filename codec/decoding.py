"""Builds the functions that decode Kafka messages, from the field definitions of `codec.schema`.

Use it through `codec.compiled`. Each struct gets one decoder, which executes a list of steps. A step reads either one
field of variable size, or several consecutive fields of fixed size (a "run").

Every step checks how many bytes are left before it reads or allocates. For an array, it also checks how much memory the
elements would need (`codec.memory`). A decoder raises only `CodecError`. Like Kafka's own reader, it accepts any
negative length as null, because the proxy must read a request in the same way as the broker behind it.
"""

import struct
from collections.abc import Callable
from typing import Any, Final, NoReturn

from tidegate.codec.errors import CodecError, Truncated
from tidegate.codec.layout import FORMAT, SIZE, fixed_format, minimum_size, runs
from tidegate.codec.memory import TAG_SECTION_CHARGE, Budget, element_charge
from tidegate.codec.primitives import decode_utf8, read_unsigned_varint, slice_end
from tidegate.codec.schema import Array, Field, Scalar, Struct

Decode = Callable[[bytes, int], tuple[Any, int]]
"""A function that takes a buffer and an offset, and returns the decoded value and the offset after it."""

_Read = Callable[[bytes, int, Budget], tuple[Any, int]]
"""Like `Decode`, but the function also takes the memory budget of the current decoder call."""

_Step = Callable[[bytes, int, dict[str, Any], Budget], int]
"""A function that decodes one or more consecutive fields into the dict, and returns the offset after them."""

UNKNOWN_TAGS: Final = "unknown_tags"
"""The dict key for tagged fields that the message table does not define. Its value has the form `{tag: bytes}`."""

_SHORT_ARRAY_LIMIT: Final = 16
"""Shorter arrays of numbers are read with a precompiled format. Nearly all, such as replica lists, are that short."""

_INT16: Final = struct.Struct(">h")
_INT32: Final = struct.Struct(">i")


def struct_decoder(of: Struct, version: int, flexible: bool, path: str) -> Decode:
    """Returns a function that decodes the struct `of` into a dict. The dict contains the fields that the struct has in
    this version.
    """
    return _within_budget(_struct(of, version, flexible, path))


def field_decoder(field: Field, version: int, flexible: bool, path: str) -> Decode:
    """Returns a function that decodes one field."""
    return _within_budget(_field(field, version, flexible, path))


def join(path: str, name: str) -> str:
    """Appends a field name to a dotted path. For example, `topics` and `name` give `topics.name`."""
    return f"{path}.{name}" if path else name


def default_factory(field: Field, version: int) -> Callable[[], Any]:
    """Returns a function that creates the default value of a field.

    Lists and dicts are mutable, so each call creates a new object.
    """
    if field.default != ():
        return lambda: field.default
    if isinstance(field.type, Array):
        return list
    assert isinstance(field.type, Struct)
    parts = tuple((f.name, default_factory(f, version)) for f in field.type.fields if version in f.versions)
    return lambda: {name: make() for name, make in parts}


def _within_budget(read: _Read) -> Decode:
    return lambda buffer, offset: read(buffer, offset, Budget())


def _struct(of: Struct, version: int, flexible: bool, path: str) -> _Read:
    steps: list[_Step] = []
    for run in runs(of.untagged(version)):
        if fixed_format(run[0]) is not None:
            steps.append(_run_step(run, path))
        else:
            steps.append(_field_step(run[0].name, _field(run[0], version, flexible, path)))
    if flexible:
        steps.append(_tags_step(of, version, path))
    todo = tuple(steps)

    def decode(buffer: bytes, offset: int, budget: Budget) -> tuple[dict[str, Any], int]:
        value: dict[str, Any] = {}
        for step in todo:
            offset = step(buffer, offset, value, budget)
        return value, offset

    return decode


def _field(field: Field, version: int, flexible: bool, path: str) -> _Read:
    path = join(path, field.name)
    nullable = field.nullable_in(version)
    match field.type:
        case Array():
            return _array_decoder(field.type, version, flexible, nullable, path)
        case Struct():
            decode = _struct(field.type, version, flexible, path)
            return _nullable_struct(decode, path) if nullable else decode
        case Scalar.STRING | Scalar.BYTES | Scalar.RECORDS:
            return _blob_decoder(field.type, flexible, nullable, path)
        case _:
            return _fixed_decoder(field.type, path)


def _field_step(name: str, decode: _Read) -> _Step:
    def step(buffer: bytes, offset: int, value: dict[str, Any], budget: Budget) -> int:
        value[name], offset = decode(buffer, offset, budget)
        return offset

    return step


def _run_step(run: tuple[Field, ...], path: str) -> _Step:
    names = tuple(f.name for f in run)
    fused = struct.Struct(">" + "".join(fixed_format(f) or "" for f in run))
    unpack, size = fused.unpack_from, fused.size

    def step(buffer: bytes, offset: int, value: dict[str, Any], budget: Budget) -> int:
        try:
            value.update(zip(names, unpack(buffer, offset), strict=True))
        except struct.error:
            _raise_truncated(buffer, offset, run, path)
        return offset + size

    return step


def _raise_truncated(buffer: bytes, offset: int, run: tuple[Field, ...], path: str) -> NoReturn:
    """Raises `Truncated` with the name of the first field that extends beyond the end of the buffer. `run` lists the
    fields to check. They have fixed sizes, and follow each other in the buffer from `offset` on.
    """
    for field in run:
        assert isinstance(field.type, Scalar)
        if offset + SIZE[field.type] > len(buffer):
            raise Truncated(
                offset, join(path, field.name), f"{SIZE[field.type]} bytes wanted, {len(buffer) - offset} left"
            )
        offset += SIZE[field.type]
    raise AssertionError("the run was not short")


def _fixed_decoder(of: Scalar, path: str) -> _Read:
    fused = struct.Struct(">" + FORMAT[of])
    unpack, size = fused.unpack_from, fused.size

    def decode(buffer: bytes, offset: int, budget: Budget) -> tuple[Any, int]:
        end = slice_end(buffer, offset, size, path)
        return unpack(buffer, offset)[0], end

    return decode


def length_reader(flexible: bool, path: str, width: struct.Struct = _INT32) -> Callable[[bytes, int], tuple[int, int]]:
    """Returns a function that reads the length of a string, byte field or array. A negative length means null.

    The function also returns the offset after the length. Flexible versions encode the length plus one as a varint.
    """
    if flexible:

        def compact(buffer: bytes, offset: int) -> tuple[int, int]:
            if offset < len(buffer) and (length := buffer[offset]) < 0x80:
                return length - 1, offset + 1
            length, offset = read_unsigned_varint(buffer, offset, path)
            return length - 1, offset

        return compact

    unpack, size = width.unpack_from, width.size

    def plain(buffer: bytes, offset: int) -> tuple[int, int]:
        end = slice_end(buffer, offset, size, path)
        return unpack(buffer, offset)[0], end

    return plain


def _blob_decoder(of: Scalar, flexible: bool, nullable: bool, path: str) -> _Read:
    text = of is Scalar.STRING
    read_length = length_reader(flexible, path, _INT16 if text else _INT32)

    def decode(buffer: bytes, offset: int, budget: Budget) -> tuple[str | bytes | None, int]:
        length, start = read_length(buffer, offset)
        if length < 0:
            check_null(nullable, path, offset)
            return None, start
        end = slice_end(buffer, start, length, path)
        return decode_utf8(buffer, start, end, path) if text else bytes(buffer[start:end]), end

    return decode


def _array_decoder(of: Array, version: int, flexible: bool, nullable: bool, path: str) -> _Read:
    read_count = length_reader(flexible, path)
    read_elements = _elements_decoder(of.element, version, flexible, path)
    element_size_min = minimum_size(of.element, version, flexible)
    assert element_size_min > 0, f"{path}: an element without bytes has no bound"
    charge = element_charge(of.element, version, flexible) if isinstance(of.element, Struct) else 0

    def decode(buffer: bytes, offset: int, budget: Budget) -> tuple[list[Any] | None, int]:
        count, start = read_count(buffer, offset)
        if count < 0:
            check_null(nullable, path, offset)
            return None, start
        if count * element_size_min > len(buffer) - start:
            raise Truncated(offset, path, f"{count} elements announced, {len(buffer) - start} bytes left")
        if charge > 0:
            budget.spend(count * charge, offset, path)
        return read_elements(buffer, start, count, budget)

    return decode


def _elements_decoder(
    of: Scalar | Struct, version: int, flexible: bool, path: str
) -> Callable[[bytes, int, int, Budget], tuple[list[Any], int]]:
    """Returns a function that decodes the elements of an array. That function takes the number of elements as an
    argument.

    Its caller must first check that the buffer is long enough for that many elements of the minimum size.
    """
    if isinstance(of, Scalar) and of in FORMAT:
        return _fixed_elements_decoder(of)

    if isinstance(of, Struct):
        decode, credit = _struct(of, version, flexible, path), max(0, -element_charge(of, version, flexible))
    else:
        decode, credit = _blob_decoder(of, flexible, False, path), 0

    def each(buffer: bytes, offset: int, count: int, budget: Budget) -> tuple[list[Any], int]:
        values = []
        for _ in range(count):
            value, offset = decode(buffer, offset, budget)
            values.append(value)
            budget.left += credit
        return values, offset

    return each


def _fixed_elements_decoder(of: Scalar) -> Callable[[bytes, int, int, Budget], tuple[list[Any], int]]:
    character, size = FORMAT[of], SIZE[of]
    few = tuple(struct.Struct(f">{count}{character}").unpack_from for count in range(_SHORT_ARRAY_LIMIT))

    def fixed(buffer: bytes, offset: int, count: int, budget: Budget) -> tuple[list[Any], int]:
        if count < _SHORT_ARRAY_LIMIT:
            return list(few[count](buffer, offset)), offset + count * size
        return list(struct.unpack_from(f">{count}{character}", buffer, offset)), offset + count * size

    def uuids(buffer: bytes, offset: int, count: int, budget: Budget) -> tuple[list[Any], int]:
        end = offset + count * size
        return [bytes(buffer[at : at + size]) for at in range(offset, end, size)], end

    return uuids if of is Scalar.UUID else fixed


def _nullable_struct(decode: _Read, path: str) -> _Read:
    """Returns a function that decodes a nullable struct. That function first reads one byte, which says whether the
    struct is null. If the struct is not null, the function calls `decode`.

    As in Kafka, any negative value means null.
    """

    def nullable(buffer: bytes, offset: int, budget: Budget) -> tuple[Any, int]:
        start = slice_end(buffer, offset, 1, path)
        if buffer[offset] > 0x7F:
            return None, start
        return decode(buffer, start, budget)

    return nullable


def check_null(nullable: bool, path: str, offset: int = 0) -> None:
    """Raises `CodecError` unless the field at `path`, whose value is null, is `nullable`."""
    if not nullable:
        raise CodecError(offset, path, "null, which this version does not allow")


def _tags_step(of: Struct, version: int, path: str) -> _Step:
    """Returns a function that decodes the tagged fields of a struct. Fields that are absent get their defaults."""
    known = {f.tag: (f.name, _field(f, version, True, path)) for f in of.tagged(version)}
    defaults = tuple((f.name, default_factory(f, version)) for f in of.tagged(version))
    path = join(path, UNKNOWN_TAGS)

    def step(buffer: bytes, offset: int, value: dict[str, Any], budget: Budget) -> int:
        for name, make in defaults:
            value[name] = make()
        count, offset = read_unsigned_varint(buffer, offset, path)
        if count:
            budget.spend(TAG_SECTION_CHARGE, offset, path)
            return tagged(buffer, offset, value, count, budget)
        return offset

    def tagged(buffer: bytes, offset: int, value: dict[str, Any], count: int, budget: Budget) -> int:
        seen: set[int] = set()
        unknown: dict[int, bytes] = {}
        for _ in range(count):
            tag, start = read_unsigned_varint(buffer, offset, path)
            if tag in unknown or tag in seen:
                raise CodecError(offset, path, f"tag {tag} twice")
            size, start = read_unsigned_varint(buffer, start, path)
            offset = slice_end(buffer, start, size, path)
            if tag not in known:
                unknown[tag] = bytes(buffer[start:offset])
                continue
            seen.add(tag)
            name, decode = known[tag]
            value[name], end = decode(buffer, start, budget)
            if end != offset:
                raise CodecError(start, join(path, name), f"tag {tag} announced {size} bytes and has {end - start}")
        if unknown:
            value[UNKNOWN_TAGS] = unknown
        return offset

    return step
