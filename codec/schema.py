"""The language of the message tables: fields with their type, versions, nullable versions, tag and default.

The tables in `codec.messages` are written with the constructors below, so that they read like Kafka's own definitions.
Nothing here decodes or encodes: `codec.compiled` turns a table into closures. The terms are those of the README beside
Kafka's message definitions.
"""

import enum
from collections.abc import Iterator
from dataclasses import dataclass
from functools import cache
from typing import Any, Final, Literal, final

from tidegate.codec.api_keys import ApiKey

VERSION_MAX: Final = 0x7FFF
"""The end of an open range such as `3+`: `api_version` is an int16."""


@final
@dataclass(frozen=True, slots=True)
class Versions:
    """An inclusive range of API versions, in Kafka's notation: `3+`, `0-3` or `4`."""

    first: int
    last: int

    @classmethod
    @cache
    def parse(cls, text: str) -> "Versions":
        """Parse Kafka's notation; a thousand fields share a few dozen ranges.

        Raises:
            ValueError: The text is not a range of versions, or the range is empty.
        """
        first, dash, last = text.partition("-")
        if text.endswith("+"):
            versions = cls(int(text[:-1]), VERSION_MAX)
        else:
            versions = cls(int(first), int(last if dash else first))
        if not 0 <= versions.first <= versions.last <= VERSION_MAX:
            raise ValueError(f"not a range of versions: {text}")
        return versions

    def __contains__(self, version: int) -> bool:
        return self.first <= version <= self.last


@final
class Scalar(enum.Enum):
    """A type without fields. `UUID` is 16 raw bytes; `RECORDS` is bytes that are passed on as they are."""

    BOOL = "bool"
    INT8 = "int8"
    INT16 = "int16"
    UINT16 = "uint16"
    INT32 = "int32"
    UINT32 = "uint32"
    INT64 = "int64"
    FLOAT64 = "float64"
    UUID = "uuid"
    STRING = "string"
    BYTES = "bytes"
    RECORDS = "records"


BOOL: Final = Scalar.BOOL
INT8: Final = Scalar.INT8
INT16: Final = Scalar.INT16
UINT16: Final = Scalar.UINT16
INT32: Final = Scalar.INT32
UINT32: Final = Scalar.UINT32
INT64: Final = Scalar.INT64
FLOAT64: Final = Scalar.FLOAT64
UUID: Final = Scalar.UUID
STRING: Final = Scalar.STRING
BYTES: Final = Scalar.BYTES
RECORDS: Final = Scalar.RECORDS


@final
@dataclass(frozen=True, slots=True, eq=False)
class Struct:
    """Fields in wire order. In flexible versions a tagged section follows them. Compared by identity, as a key."""

    fields: tuple["Field", ...]

    def untagged(self, version: int) -> Iterator["Field"]:
        """The fields of this version outside the tagged section, in wire order."""
        return (f for f in self.fields if version in f.versions and f.tag is None)

    def tagged(self, version: int) -> Iterator["Field"]:
        """The fields of this version inside the tagged section, in ascending order of their tags."""
        by_tag = {f.tag: f for f in self.fields if version in f.versions and f.tag is not None}
        return (by_tag[tag] for tag in sorted(by_tag))


@final
@dataclass(frozen=True, slots=True)
class Array:
    """An array of elements of one type."""

    element: Scalar | Struct


Type = Scalar | Struct | Array
Default = bool | int | float | str | bytes | tuple[()] | None
"""`()` is an empty array, or a struct whose fields have their own defaults; None is null."""


@final
@dataclass(frozen=True, slots=True, kw_only=True)
class Field:
    """One field of a message.

    Attributes:
        name: Kafka's name in snake_case.
        type: Its type.
        versions: The versions that have it; inside a struct, among the struct's own versions.
        nullable: The versions in which it may be null, or None if it never may.
        tag: Its tag, or None for an untagged field. Tags exist in flexible versions only.
        default: The value that a decoder returns for an absent tagged field and an encoder writes for a missing key.
    """

    name: str
    type: Type
    versions: Versions
    nullable: Versions | None
    tag: int | None
    default: Default

    def nullable_in(self, version: int) -> bool:
        """Whether the field may be null in this version."""
        return self.nullable is not None and version in self.nullable


@final
@dataclass(frozen=True, slots=True, kw_only=True, eq=False, repr=False)
class Message:
    """A request or a response in all the versions that Kafka 3.9 to 4.4 accept; compared by identity.

    Attributes:
        api_key: The API.
        direction: Request or response.
        versions: The versions that the table describes.
        flexible: Which of them have compact lengths and tagged fields, or None.
        body: The fields after the header.
    """

    api_key: ApiKey
    direction: Literal["request", "response"]
    versions: Versions
    flexible: Versions | None
    body: Struct

    def __repr__(self) -> str:
        return f"<table of the {self.api_key.name} {self.direction}>"

    @property
    def title(self) -> str:
        """The message's name in errors."""
        return f"{self.api_key.name} {self.direction}"

    def is_flexible(self, version: int) -> bool:
        """Whether this version has compact lengths and tagged fields (KIP-482)."""
        return self.flexible is not None and version in self.flexible


@final
@dataclass(frozen=True, slots=True, kw_only=True, eq=False, repr=False)
class Record:
    """The value of a record in a log, in all the versions that Kafka 3.9 to 4.4 write; compared by identity.

    Attributes:
        type_id: Its type, among the metadata records or among the control records.
        title: Kafka's name of the record, also used in errors.
        versions: The versions that the table describes.
        flexible: Which of them have compact lengths and tagged fields, or None.
        body: The fields.
    """

    type_id: int
    title: str
    versions: Versions
    flexible: Versions | None
    body: Struct

    def __repr__(self) -> str:
        return f"<table of {self.title}>"

    def is_flexible(self, version: int) -> bool:
        """Whether this version has compact lengths and tagged fields (KIP-482)."""
        return self.flexible is not None and version in self.flexible


Table = Message | Record
"""The table of a message or a record."""

_ZERO: Final[dict[Scalar, Default]] = {
    Scalar.BOOL: False,
    Scalar.FLOAT64: 0.0,
    Scalar.UUID: bytes(16),
    Scalar.STRING: "",
    Scalar.BYTES: b"",
    Scalar.RECORDS: b"",
}
_UNSET: Final[Any] = object()


def field(
    name: str,
    of: Scalar,
    versions: str = "0+",
    *,
    nullable: str | Literal[True] | None = None,
    tag: int | None = None,
    default: Default = _UNSET,
) -> Field:
    """A scalar field; `nullable=True` means in all its versions."""
    return _field(name, of, versions, nullable, tag, _ZERO.get(of, 0) if default is _UNSET else default)


def array(
    name: str,
    *of: Scalar | Field,
    versions: str = "0+",
    nullable: str | Literal[True] | None = None,
    tag: int | None = None,
    default: tuple[()] | None = (),
) -> Field:
    """An array of one scalar type, or of structs with the given fields."""
    fields = tuple(part for part in of if isinstance(part, Field))
    scalars = tuple(part for part in of if isinstance(part, Scalar))
    match fields, scalars:
        case (), (element,):
            return _field(name, Array(element), versions, nullable, tag, default)
        case (_, *_), ():
            return _field(name, Array(Struct(fields)), versions, nullable, tag, default)
        case _:
            raise ValueError(f"{name}: an array has elements of one type")


def struct(
    name: str,
    *fields: Field,
    versions: str = "0+",
    nullable: str | Literal[True] | None = None,
    tag: int | None = None,
    default: tuple[()] | None = (),
) -> Field:
    """One struct with the given fields."""
    return _field(name, Struct(fields), versions, nullable, tag, default)


def request(api_key: ApiKey, versions: str, *fields: Field, flexible: str | None) -> Message:
    """The table of a request body; `flexible` is the range with compact lengths and tagged fields."""
    return _message(api_key, "request", versions, fields, flexible)


def response(api_key: ApiKey, versions: str, *fields: Field, flexible: str | None) -> Message:
    """The table of a response body; `flexible` is the range with compact lengths and tagged fields."""
    return _message(api_key, "response", versions, fields, flexible)


def record(type_id: int, title: str, versions: str, *fields: Field, flexible: str | None) -> Record:
    """The table of a record; `flexible` is the range with compact lengths and tagged fields."""
    return Record(
        type_id=type_id,
        title=title,
        versions=Versions.parse(versions),
        flexible=None if flexible is None else Versions.parse(flexible),
        body=Struct(fields),
    )


def _field(
    name: str,
    of: Type,
    versions: str,
    nullable: str | Literal[True] | None,
    tag: int | None,
    default: Default,
) -> Field:
    exists = Versions.parse(versions)
    if nullable is True:
        nulls: Versions | None = exists
    else:
        nulls = None if nullable is None else Versions.parse(nullable)
    return Field(name=name, type=of, versions=exists, nullable=nulls, tag=tag, default=default)


def _message(
    api_key: ApiKey,
    direction: Literal["request", "response"],
    versions: str,
    fields: tuple[Field, ...],
    flexible: str | None,
) -> Message:
    return Message(
        api_key=api_key,
        direction=direction,
        versions=Versions.parse(versions),
        flexible=None if flexible is None else Versions.parse(flexible),
        body=Struct(fields),
    )
