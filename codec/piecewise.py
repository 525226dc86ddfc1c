"""Reads a body element by element, with pauses: the decoder of `codec.compiled`, called for one at a time.

For messages with up to ten thousand elements, of which the sidecar often needs very little. A single element may be as
long as the message, such as a resource with all its configs, so arrays inside of elements are read in the same way.
"""

from collections.abc import Callable, Iterator
from functools import cache
from itertools import count
from typing import Any, Final

from tidegate.codec.errors import CodecError
from tidegate.codec.fields import FieldCodec, Fields, fields_of
from tidegate.codec.layout import SIZE
from tidegate.codec.pausing import Pace, Pausing
from tidegate.codec.schema import Array, Table

ELEMENTS_MAX: Final = 65_536
"""More of them in one array would take seconds, however short they are."""
ELEMENT_BYTES: Final = 16
"""The overhead of an element, in bytes that take as long to decode."""


def read_piecewise(
    buffer: bytes,
    offset: int,
    table: Table,
    version: int,
    on_element: Callable[[Any], None] | None = None,
    *,
    elements_max: int = ELEMENTS_MAX,
) -> Pausing[tuple[dict[str, Any], int]]:
    """Read the body that starts at `offset`.

    Args:
        buffer: Holds the body.
        offset: Start of the body.
        table: Table of the message.
        version: API version.
        on_element: Called with each element of the body's arrays, decoded; None to keep the arrays.
        elements_max: The limit for one array.

    Returns:
        The fields, and the offset after the body. The value of an array that is not kept is the offset after it.

    Raises:
        CodecError: The body is malformed, or the table does not describe this version.
    """
    return _read(buffer, offset, fields_of(table, version), Pace(offset), count(), on_element, elements_max)


def _read(
    buffer: bytes,
    offset: int,
    fields: Fields,
    pace: Pace,
    numbers: Iterator[int],
    on_element: Callable[[Any], None] | None,
    elements_max: int,
) -> Pausing[tuple[dict[str, Any], int]]:
    """Read a struct; `numbers` counts the elements of all arrays of the message."""
    value: dict[str, Any] = {}
    for name, part in fields.items():
        is_array = isinstance(part.field.type, Array)
        length, start = part.read_count(buffer, offset) if is_array else (0, offset)
        if length > elements_max:
            raise CodecError(offset, name, f"{length} elements; the limit is {elements_max}")
        if length <= 0:
            value[name], offset = part.decode(buffer, offset)
        else:
            value[name], offset = [], start
            take, is_long = on_element or value[name].append, _has_long_arrays(part)
            for _ in range(length):
                if is_long:
                    element, offset = yield from _read(buffer, offset, part.element, pace, numbers, None, elements_max)
                else:
                    element, offset = part.decode_element(buffer, offset)
                take(element)
                if pace.is_due(offset + next(numbers) * ELEMENT_BYTES):
                    yield
        if is_array and on_element:
            value[name] = offset
    tagged, offset = fields.decode_tags(buffer, offset)
    return value | tagged, offset


@cache
def _has_long_arrays(array: FieldCodec) -> bool:
    """Whether the elements have arrays that take long; those of numbers are read at once."""
    return any(isinstance(of := part.field.type, Array) and of.element not in SIZE for part in array.element.values())
