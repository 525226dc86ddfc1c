"""Decodes Kafka messages with the `construct` library. This is a slower alternative to `codec.compiled`.
`tidegate inspect` uses this module, because it reports the byte range of each field.

The method `parts` parses lazily. So `inspect` needs memory for only one field at a time, and can show everything that
precedes an error.

Property tests check that this module and `codec.compiled` give the same results. The two use the same message tables,
but share no code that reads bytes. This module is many times slower, so it is not used on hot paths.
"""

from collections.abc import Generator
from functools import cache
from typing import Any, BinaryIO, Final, Literal, NamedTuple

import construct as c

from tidegate.codec.decoding import UNKNOWN_TAGS, default_factory, join
from tidegate.codec.errors import CodecError, Truncated
from tidegate.codec.layout import minimum_size
from tidegate.codec.primitives import STRING_BYTES_MAX
from tidegate.codec.schema import Array, Scalar, Struct, Type


@cache
def construct_of(of: Type, version: int, flexible: bool, path: str, nullable: bool = False) -> "Value":
    """Returns an object that decodes values of the type `of`. `path` is the field name to use in error messages."""
    length = _COMPACT_LENGTH if flexible else c.Int16sb if of is Scalar.STRING else c.Int32sb
    match of:
        case Struct():
            return _Struct(of, version, flexible, path, nullable, c.Int8sb if nullable else c.Computed(0))
        case Array():
            return _Array(of, version, flexible, path, nullable, length)
        case _ if of in _FIXED:
            return Value(of, version, flexible, path, nullable, _FIXED[of])
        case _:
            return _Bytes(of, version, flexible, path, nullable, length)


class Part(NamedTuple):
    """One decoded field of a message: its byte range, name, kind (such as "array") and value.

    For the kinds "array" and "tags", `value` is the number of elements. For the kind "tag", it is the size in bytes.
    """

    start: int
    end: int
    depth: int
    name: str
    kind: Scalar | Literal["null", "struct", "array", "tags", "tag", "unknown tag"]
    value: Any = None


Parts = Generator[Part, None, Any]

_FIXED: Final = {
    Scalar.BOOL: c.Flag,
    Scalar.INT8: c.Int8sb,
    Scalar.INT16: c.Int16sb,
    Scalar.UINT16: c.Int16ub,
    Scalar.INT32: c.Int32sb,
    Scalar.INT64: c.Int64sb,
    Scalar.FLOAT64: c.Float64b,
    Scalar.UUID: c.Bytes(16),
}
# `construct.VarInt` is not used for parsing, because it accepts a varint of any length.
_VARINT: Final = c.ExprAdapter(
    c.ExprValidator(
        c.RepeatUntil(lambda group, groups, _: group < 0x80 or len(groups) == 5, c.Byte),
        lambda groups, _: len(groups) < 5 or groups[4] <= 0x0F,
    ),
    lambda groups, _: sum((group & 0x7F) << 7 * at for at, group in enumerate(groups)),
    None,
)
_COMPACT_LENGTH: Final = c.ExprAdapter(_VARINT, c.obj_ - 1, None)
_CONTEXT: Final = c.Container()


class Value:
    """Decodes one field of fixed size. Its subclasses handle the fields of variable size.

    In the subclasses, `subcon` reads the length that precedes the content. A negative length means null.
    """

    def __init__(self, of: Any, version: int, flexible: bool, path: str, nullable: bool, subcon: Any) -> None:
        self.subcon = subcon
        self.of, self.version, self.flexible, self.path, self.nullable = of, version, flexible, path, nullable

    def parts(self, stream: BinaryIO, name: str, depth: int, keep: bool) -> Parts:
        """Reads this field from `stream`. Yields a `Part` (byte range, name and value) for this field, and then for
        each field nested in it, in the order of their bytes.

        The generator returns the decoded value. Arrays in that value are empty unless `keep` is true.

        Raises:
            CodecError: The bytes are malformed.
        """
        start, value = stream.tell(), _read(self.subcon, stream, self.path)
        yield Part(start, stream.tell(), depth, name, self.of, value)
        return value


class _Prefixed(Value):
    def parts(self, stream: BinaryIO, name: str, depth: int, keep: bool) -> Parts:
        start, length = stream.tell(), _read(self.subcon, stream, self.path)
        prefix = Part(start, stream.tell(), depth, name, "null")
        if length >= 0:
            return (yield from self._content(stream, prefix, length, keep))
        if not self.nullable:
            raise CodecError(start, self.path, "null, which this version does not allow")
        yield prefix
        return None

    def _content(self, stream: BinaryIO, prefix: Part, length: int, keep: bool, /) -> Parts:
        raise NotImplementedError


class _Bytes(_Prefixed):
    def _content(self, stream: BinaryIO, prefix: Part, length: int, keep: bool) -> Parts:
        _require_bytes(stream, length, prefix.end, self.path, f"{length} bytes announced")
        value: Any = stream.read(length)
        if self.of is Scalar.STRING:
            if length > STRING_BYTES_MAX:
                raise CodecError(prefix.end, self.path, f"a string of {length} bytes; Kafka allows {STRING_BYTES_MAX}")
            try:
                value = value.decode()
            except UnicodeDecodeError as error:
                raise CodecError(prefix.end + error.start, self.path, "not UTF-8") from None
        yield prefix._replace(end=stream.tell(), kind=self.of, value=value)
        return value


class _Array(_Prefixed):
    def __init__(self, *arguments: Any) -> None:
        super().__init__(*arguments)
        self.element = construct_of(self.of.element, self.version, self.flexible, self.path)
        self.element_bytes_min = minimum_size(self.of.element, self.version, self.flexible)

    def _content(self, stream: BinaryIO, prefix: Part, count: int, keep: bool) -> Parts:
        _require_bytes(stream, count * self.element_bytes_min, prefix.start, self.path, f"{count} elements announced")
        yield prefix._replace(kind="array", value=count)
        values = []
        for index in range(count):
            value = yield from self.element.parts(stream, f"[{index}]", prefix.depth + 1, keep)
            if keep:
                values.append(value)
        return values


class _Struct(_Prefixed):
    def __init__(self, of: Struct, version: int, flexible: bool, path: str, *others: Any) -> None:
        super().__init__(of, version, flexible, path, *others)
        own = (*of.untagged(version), *of.tagged(version))
        self.fields = {
            f.name: construct_of(f.type, version, flexible, join(path, f.name), f.nullable_in(version)) for f in own
        }
        self.defaults = {f.name: default_factory(f, version) for f in own}
        self.untagged = [f.name for f in own if f.tag is None]
        self.tagged = {f.tag: f.name for f in own if f.tag is not None}

    def _content(self, stream: BinaryIO, prefix: Part, _: int, keep: bool) -> Parts:
        yield prefix._replace(kind="struct")
        value = {}
        for name in self.untagged:
            value[name] = yield from self.fields[name].parts(stream, name, prefix.depth + 1, keep)
        return value | (yield from self._tags(stream, prefix.depth + 1, keep)) if self.flexible else value

    def _tags(self, stream: BinaryIO, depth: int, keep: bool) -> Parts:
        value = {name: self.defaults[name]() for name in self.tagged.values()}
        path, seen = join(self.path, UNKNOWN_TAGS), set()
        start, count = stream.tell(), _read(_VARINT, stream, path)
        yield Part(start, stream.tell(), depth, "tags", "tags", count)
        for _ in range(count):
            start, tag = stream.tell(), _read(_VARINT, stream, path)
            if tag in seen:
                raise CodecError(start, path, f"tag {tag} twice")
            seen.add(tag)
            size, at = _read(_VARINT, stream, path), stream.tell()
            _require_bytes(stream, size, at, path, f"{size} bytes announced")
            if (name := self.tagged.get(tag)) is None:
                content = value.setdefault(UNKNOWN_TAGS, {})[tag] = stream.read(size)
                yield Part(start, at + size, depth + 1, f"tag {tag}", "unknown tag", content)
                continue
            yield Part(start, at, depth + 1, f"tag {tag}", "tag", size)
            value[name] = yield from self.fields[name].parts(stream, name, depth + 2, keep)
            if (has := stream.tell() - at) != size:
                raise CodecError(at, self.fields[name].path, f"tag {tag} announced {size} bytes and has {has}")
        return value


def _read(number: Any, stream: BinaryIO, path: str) -> Any:
    start = stream.tell()
    try:
        return number._parsereport(stream, _CONTEXT, path)
    except c.ValidationError:
        raise CodecError(start, path, "a varint of more than 32 bits") from None
    except c.StreamError:
        if number in (_VARINT, _COMPACT_LENGTH):
            raise Truncated(stream.tell(), path, "the bytes end within a varint") from None
        raise Truncated(start, path, f"{number.sizeof()} bytes wanted, {stream.tell() - start} left") from None


def _require_bytes(stream: BinaryIO, size: int, offset: int, path: str, announced: str) -> None:
    if size > (left := c.stream_size(stream) - stream.tell()):
        raise Truncated(offset, path, f"{announced}, {left} bytes left")
