"""The encoded sizes of Kafka's types. For each type of fixed size, this module also has the format character of
Python's `struct` module.

With a type's minimum size, a decoder can reject an impossible array length before it allocates memory. All decoders,
encoders and skippers that are built from the message tables use this module.
"""

import struct
from collections.abc import Iterable, Iterator
from itertools import groupby
from typing import Final

from tidegate.codec.schema import Array, Field, Scalar, Struct, Type

FORMAT: Final[dict[Scalar, str]] = {
    Scalar.BOOL: "?",
    Scalar.INT8: "b",
    Scalar.INT16: "h",
    Scalar.UINT16: "H",
    Scalar.INT32: "i",
    Scalar.INT64: "q",
    Scalar.FLOAT64: "d",
    Scalar.UUID: "16s",
}
"""`struct` format characters of the scalars of fixed size."""

SIZE: Final = {scalar: struct.calcsize(">" + character) for scalar, character in FORMAT.items()}
"""Sizes in bytes of the scalars of fixed size."""


def minimum_size(of: Type, version: int, flexible: bool, *, nullable: bool = False) -> int:
    """Returns the smallest number of bytes that a value of the type `of` can have on the wire.

    The result is at least 1 for every type in Kafka's protocol.
    """
    match of:
        case Scalar():
            if of in SIZE:
                return SIZE[of]
            if flexible:
                return 1
            return 2 if of is Scalar.STRING else 4
        case Array():
            return 1 if flexible else 4
        case Struct():
            if nullable:
                return 1
            size = sum(
                minimum_size(f.type, version, flexible, nullable=f.nullable_in(version)) for f in of.untagged(version)
            )
            return size + 1 if flexible else size


def fixed_format(field: Field) -> str | None:
    """Returns the format character with which Python's `struct` module reads this field, such as `i` for an int32.
    Returns None if the field is not a scalar of fixed size.
    """
    return FORMAT.get(field.type) if isinstance(field.type, Scalar) else None


def runs(fields: Iterable[Field]) -> Iterator[tuple[Field, ...]]:
    """Splits `fields` into groups, and yields the groups in order. Consecutive fields of fixed size share one group.
    Any other field is alone in its group.
    """
    for is_fixed, group in groupby(fields, lambda field: fixed_format(field) is not None):
        run = tuple(group)
        if is_fixed:
            yield run
        else:
            yield from ((field,) for field in run)
