"""A second codec, with which tests compare `codec.compiled`. The two share the tables, but no code that handles bytes.

`parse` uses the decoder of `tidegate inspect`. `build` exists only here.
"""

import io

import construct as c

from tidegate.codec.compiled import check_version
from tidegate.codec.constructs import _FIXED, construct_of
from tidegate.codec.decoding import UNKNOWN_TAGS, default_factory
from tidegate.codec.errors import CodecError
from tidegate.codec.pausing import finish
from tidegate.codec.primitives import STRING_BYTES_MAX
from tidegate.codec.schema import Array, Scalar, Struct

TAG_SECTION = c.PrefixedArray(c.VarInt, c.Sequence(c.VarInt, c.Prefixed(c.VarInt, c.GreedyBytes)))


def parse(table, version, body):
    """Decodes a whole message body into a dict. Raises `CodecError` if the body is malformed."""
    check_version(table, version)
    stream = io.BytesIO(body)
    reader = construct_of(table.body, version, table.is_flexible(version), table.title)
    value = finish(reader.parts(stream, "", 0, keep=True))
    if stream.tell() != len(body):
        raise CodecError(stream.tell(), table.title, "bytes left over")
    return value


def build(table, version, value):
    """Encodes a mapping as a message body. Raises `CodecError` if it cannot be encoded."""
    check_version(table, version)
    try:
        return _encoded(table.body, value, version, table.is_flexible(version))
    except (c.ConstructError, ValueError, TypeError, AttributeError) as error:
        raise CodecError(0, table.title, str(error)) from error


def _encoded(of, value, version, flexible, nullable=False):
    def length(number):
        return (
            c.VarInt.build(number + 1) if flexible else (c.Int16sb if of is Scalar.STRING else c.Int32sb).build(number)
        )

    if isinstance(of, Struct):
        if value is None and nullable:
            return c.Int8sb.build(-1)
        return (c.Int8sb.build(1) if nullable else b"") + _struct(of, value, version, flexible)
    if of in _FIXED:
        return _FIXED[of].build(value)
    if value is None and nullable:
        return length(-1)
    if isinstance(of, Array):
        return length(len(value)) + b"".join(_encoded(of.element, each, version, flexible) for each in value)
    if of is Scalar.STRING and len(value := value.encode()) > STRING_BYTES_MAX:
        raise ValueError(f"a string of {len(value)} bytes")
    return length(len(value)) + value


def _struct(of, given, version, flexible):
    def encoded(field, values):
        value = values.get(field.name, default_factory(field, version)())
        return _encoded(field.type, value, version, flexible, field.nullable_in(version))

    tags = dict(given.get(UNKNOWN_TAGS, {}))
    tags |= {f.tag: content for f in of.tagged(version) if (content := encoded(f, given)) != encoded(f, {})}
    untagged = b"".join(encoded(field, given) for field in of.untagged(version))
    return untagged + (TAG_SECTION.build(sorted(tags.items())) if flexible else b"")
