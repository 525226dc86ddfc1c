"""Finds the elements of an array of structs, such as the topics of a Metadata response, without decoding the message.

Built on the programs of `codec.skipping`, so it accepts what they accept.
"""

from collections.abc import Iterator
from typing import NamedTuple, final

from tidegate.codec.errors import Truncated
from tidegate.codec.pausing import PAUSE_BYTES, Pausing
from tidegate.codec.primitives import read_unsigned_varint
from tidegate.codec.schema import Array, Field, Struct
from tidegate.codec.skipper import Program, Skipper
from tidegate.codec.skipping import feed_rest, skip_program


@final
class Elements(NamedTuple):
    """How to iterate over one array.

    Attributes:
        before: The program that skips everything before it.
        element: The program that skips one element.
        flexible: Whether the version is.
        name: The array's name in errors.
    """

    before: Program
    element: Program
    flexible: bool
    name: str


def elements_of(of: Struct, name: str, version: int, flexible: bool) -> Elements:
    """How to iterate over the array of structs with this name in a struct; to be cached by the caller."""
    before, _ = split_at(of, name)
    return Elements(
        before=skip_program(before, version, flexible, tags=False),
        element=skip_program(element_of(of, name).fields, version, flexible, tags=True, watch=True),
        flexible=flexible,
        name=name,
    )


def split_at(of: Struct, name: str) -> tuple[tuple[Field, ...], Field]:
    """The fields before the one with this name, and that field itself."""
    at = next(index for index, field in enumerate(of.fields) if field.name == name)
    return of.fields[:at], of.fields[at]


def element_of(of: Struct, name: str) -> Struct:
    """The struct that the array with this name consists of."""
    _, field = split_at(of, name)
    assert isinstance(field.type, Array)
    assert isinstance(field.type.element, Struct)
    return field.type.element


def offsets(buffer: bytes, offset: int, elements: Elements) -> Iterator[int]:
    """The offset of each element, and at last the end of the array.

    Args:
        buffer: Holds the struct with the array.
        offset: Start of that struct.
        elements: How to iterate over the array.

    Raises:
        CodecError: While iterating: the struct is malformed.
    """
    before, element, flexible, name = elements
    skipper = Skipper(name)
    skipper.start(before)
    offset = feed_rest(skipper, buffer, offset, name)
    count, offset = read_count(buffer, offset, flexible, name)
    yield offset
    for _ in range(count):
        skipper.start(element)
        offset = feed_rest(skipper, buffer, offset, name)
        yield offset


def skip_with_pauses(buffer: bytes, offset: int, program: Program, error_codes: set[int], field: str) -> Pausing[int]:
    """Like `codec.skipping.skip`, with pauses.

    Raises:
        CodecError: The struct is malformed.
    """
    skipper = Skipper(field)
    skipper.start(program)
    while len(buffer) - offset > PAUSE_BYTES:
        if (end := skipper.feed(buffer, offset, offset + PAUSE_BYTES)) >= 0:
            break
        offset += PAUSE_BYTES
        yield
    else:
        end = feed_rest(skipper, buffer, offset, field)
    error_codes |= skipper.error_codes
    return end


def read_count(buffer: bytes, offset: int, flexible: bool, name: str) -> tuple[int, int]:
    """The number of elements of an array, negative for null, and the offset of the first.

    Raises:
        CodecError: The buffer ends within the count.
    """
    if flexible:
        count, offset = read_unsigned_varint(buffer, offset, name)
        return count - 1, offset
    if len(buffer) < offset + 4:
        raise Truncated(offset, name, f"4 bytes wanted, {len(buffer) - offset} left")
    return int.from_bytes(buffer[offset : offset + 4], "big", signed=True), offset + 4
