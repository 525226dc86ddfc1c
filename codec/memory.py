"""Limits how much memory a decoder is allowed to use for one message. A decoder can then reject a message before it
allocates too much memory.

A decoder of untrusted bytes may use `MEMORY_FACTOR` bytes of memory per byte of input, plus `MEMORY_BYTES_FREE`.
Strings, bytes and numbers need much less. Dicts can need more: a struct of three bytes on the wire takes 250 bytes in
memory. So each decoder call has a `Budget`. If a struct in an array needs more memory than the factor allows, the
difference is subtracted from the budget. If it needs less, the difference is added.

The sizes are those of CPython, and are measured at run time where they vary. `codec.decoding` updates the budget.
"""

import sys
from functools import cache
from typing import Final, final

from tidegate.codec.errors import CodecError
from tidegate.codec.layout import minimum_size
from tidegate.codec.schema import Array, Field, Scalar, Struct

MEMORY_FACTOR: Final = 64
MEMORY_BYTES_FREE: Final = 1_000_000

_SLOT_BYTES: Final = 18
"""The memory per element of a growing list: an 8-byte pointer, one eighth as spare room, and a copy during a resize."""

_LIST_BYTES: Final = sys.getsizeof([])
_INT_BYTES: Final = sys.getsizeof(2**62)
_UUID_BYTES: Final = sys.getsizeof(bytes(16))
_RESERVE: Final = 100_000
"""The bytes that are reserved for allocations made once per call: stack frames, the body's dict, and an exception."""

TAG_SECTION_CHARGE: Final = sys.getsizeof({1: b""}) + sys.getsizeof({1}) + 100 - 2 * MEMORY_FACTOR
"""The bytes that are subtracted from the `Budget` for a tagged section that is not empty.

They cover a dict of unknown tags, the set of tags that have been read, and one more key in the struct's dict.
"""


@final
class Budget:
    """The number of bytes of extra memory that a decoder is still allowed to use for one message. Extra memory is any
    memory above the basic allowance, which is `MEMORY_FACTOR` times the message's size.
    """

    __slots__ = ("left",)

    def __init__(self) -> None:
        self.left = MEMORY_BYTES_FREE - _RESERVE

    def spend(self, charge: int, offset: int, field: str) -> None:
        """Subtracts `charge` bytes from the budget. A negative charge increases the budget.

        Raises:
            CodecError: The budget is exhausted.
        """
        self.left -= charge
        if self.left < 0:
            raise CodecError(offset, field, "too many small elements: they would need too much memory")


def element_charge(of: Struct, version: int, flexible: bool) -> int:
    """Returns how many bytes one decoded array element costs. The decoder subtracts this cost from its memory budget
    (`Budget`). `of` is the struct type of the element.

    This is the memory of the decoded element, minus `MEMORY_FACTOR` times its minimum size on the wire. The result can
    be negative.
    """
    return _SLOT_BYTES + _struct_bytes(of, version) - MEMORY_FACTOR * minimum_size(of, version, flexible)


def _struct_bytes(of: Struct, version: int) -> int:
    fields = [field for field in of.fields if version in field.versions]
    return _dict_bytes(len(fields)) + sum(_field_bytes(field, version) for field in fields)


def _field_bytes(field: Field, version: int) -> int:
    """Returns the minimum memory that a decoded field needs, in bytes.

    For a tagged field, this is the memory of its default value.

    Longer content is not counted, because it also has more bytes on the wire, and each of them allows more memory.
    """
    match field.type:
        case Array():
            return _LIST_BYTES
        case Struct():
            return _struct_bytes(field.type, version)
        case Scalar.UUID:
            return _UUID_BYTES
        case Scalar.STRING | Scalar.BYTES | Scalar.RECORDS | Scalar.BOOL:
            return 0
        case _:
            return _INT_BYTES if field.tag is None else 0


@cache
def _dict_bytes(keys: int) -> int:
    return sys.getsizeof({f"field_{key}": None for key in range(keys)})
