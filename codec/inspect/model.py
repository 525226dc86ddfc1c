"""The annotated tree: entries in the order of their bytes, each with its offsets, name, value and depth.

A tree is an iterator, not nested objects: entries are made on demand, so a frame of 100 MB is shown with the memory of
one entry, and everything before an error is shown whatever follows.
"""

from collections.abc import Iterator
from dataclasses import dataclass, field
from typing import Any, Final, final


@final
class Secret:
    """Replaces a value that is never shown; only its size is."""

    __slots__ = ()

    def __repr__(self) -> str:
        return "(secret)"


SECRET: Final = Secret()


@final
@dataclass(frozen=True, slots=True)
class Entry:
    """Some bytes and their meaning.

    Every byte of a section belongs to exactly one entry: the entry of an array has the bytes of the count, that of a
    struct has none, and their elements and fields follow, one level deeper.

    Attributes:
        start: Offset of the first byte in the section's buffer.
        end: Offset after the last one.
        depth: 0 for the parts of a frame.
        name: Kafka's name in snake_case, `[3]` for an element, or a name of ours such as `header`.
        value: The decoded value; None for null and for structs and arrays; SECRET for credentials.
        note: A remark, such as the name of an error code.
        is_parts: Whether this is a struct or an array, whose values follow below.
        expanded: For a compressed record, the expanded bytes: its offsets count in these.
    """

    start: int
    end: int
    depth: int
    name: str
    value: Any = None
    note: str = ""
    is_parts: bool = False
    expanded: bytes | None = field(default=None, repr=False)


@final
@dataclass(frozen=True, slots=True)
class Fault:
    """The error at which decoding stopped; the last item of its section.

    Attributes:
        offset: Offset in the section's buffer near which it is.
        field: Dotted path of the field in snake_case.
        reason: What is wrong, in one clause.
    """

    offset: int
    field: str
    reason: str


@final
@dataclass(frozen=True, slots=True, kw_only=True)
class Section:
    """One frame, batch or remark: a title, and the tree of its bytes.

    Attributes:
        title: For example `request Metadata v13`.
        buffer: The bytes to which the items' offsets refer.
        items: Entries, and at most one fault at the end; can be iterated once.
        base: Offset of the buffer in the input, if it has one.
    """

    title: str
    buffer: bytes = b""
    items: Iterator[Entry | Fault] = field(default_factory=lambda: iter(()))
    base: int = 0


@final
class UnreadableInput(Exception):
    """The input has none of the supported formats; the message says what to do."""
