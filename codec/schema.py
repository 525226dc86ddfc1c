"""The classes and functions for defining Kafka messages. A definition is called a table, and lists each field with its
type, versions, tag and default.

The tables in `codec.messages` are written with the functions below, so that they look like Kafka's own definitions.
This module does not decode or encode. `codec.compiled` builds decoders and encoders from a table. The terms are those
of the README beside Kafka's message definitions.
"""

import enum
from collections.abc import Iterator
from dataclasses import dataclass
from functools import cache
from typing import Any, Final, Literal, final

from tidegate.codec.api_keys import ApiKey

VERSION_MAX: Final = 0x7FFF
"""The last version of an open range such as `3+`. It is the highest int16, which is the type of `api_version`."""


@final
@dataclass(frozen=True, slots=True)
class Versions:
    """An inclusive range of API versions, in Kafka's notation: `3+`, `0-3` or `4`."""

    first: int
    last: int

    @classmethod
    @cache
    def parse(cls, text: str) -> "Versions":
        """Parses a version range such as `3+`, `0-3` or `4`.

        The result is cached, because a thousand fields share a few dozen ranges.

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
    """The field types that are neither structs nor arrays.

    A `UUID` value is 16 raw bytes. A `RECORDS` value is the raw bytes of record batches, which are not decoded.
    """

    BOOL = "bool"
    INT8 = "int8"
    INT16 = "int16"
    UINT16 = "uint16"
    INT32 = "int32"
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
INT64: Final = Scalar.INT64
FLOAT64: Final = Scalar.FLOAT64
UUID: Final = Scalar.UUID
STRING: Final = Scalar.STRING
BYTES: Final = Scalar.BYTES
RECORDS: Final = Scalar.RECORDS


@final
@dataclass(frozen=True, slots=True, eq=False)
class Struct:
    """A type that consists of named fields. The fields are listed in the order in which they are encoded, except that
    tagged fields are always encoded last.

    Instances are compared by identity, because they are used as cache keys.
    """

    fields: tuple["Field", ...]

    def untagged(self, version: int) -> Iterator["Field"]:
        """Returns the struct's untagged fields that exist in this version, in the order in which they are encoded."""
        return (f for f in self.fields if version in f.versions and f.tag is None)

    def tagged(self, version: int) -> Iterator["Field"]:
        """Returns the tagged fields that exist in this version, sorted by tag."""
        by_tag = {f.tag: f for f in self.fields if version in f.versions and f.tag is not None}
        return (by_tag[tag] for tag in sorted(by_tag))


@final
@dataclass(frozen=True, slots=True)
class Array:
    """An array of elements of one type."""

    element: Scalar | Struct


Type = Scalar | Struct | Array
Default = bool | int | float | str | bytes | tuple[()] | None
"""The default value of a field. None means null. `()` means an empty array, or a struct with default values."""


@final
@dataclass(frozen=True, slots=True, kw_only=True)
class Field:
    """The definition of one field of a message.

    Attributes:
        name: Kafka's name for the field, in snake_case.
        type: The field's type.
        versions: The versions that have the field. A nested field exists only in versions that also have its struct.
        nullable: The versions in which the field may be null, or None if it is never nullable.
        tag: The field's tag, or None for an untagged field. Tags exist in flexible versions only.
        default: The value that a decoder returns for an absent tagged field, and an encoder writes for a missing key.
    """

    name: str
    type: Type
    versions: Versions
    nullable: Versions | None
    tag: int | None
    default: Default

    def nullable_in(self, version: int) -> bool:
        """Whether the field is allowed to be null in this version."""
        return self.nullable is not None and version in self.nullable


@final
@dataclass(frozen=True, slots=True, kw_only=True, eq=False, repr=False)
class Message:
    """The definition of the request or the response of one API. It covers all versions of the API that Kafka 3.9 to 4.4
    accept.

    Instances are compared by identity.

    Attributes:
        api_key: The API.
        direction: Whether this is the request or the response.
        versions: The versions that the table describes.
        flexible: The versions that have compact lengths and tagged fields, or None if no version has them.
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
        """The name of the message for use in error texts, such as `METADATA response`."""
        return f"{self.api_key.name} {self.direction}"

    def is_flexible(self, version: int) -> bool:
        """Whether this version of the message is flexible (KIP-482). A flexible version uses compact lengths and can
        have tagged fields.
        """
        return self.flexible is not None and version in self.flexible


@final
@dataclass(frozen=True, slots=True, kw_only=True, eq=False, repr=False)
class Record:
    """The definition of one type of metadata record or control record. It covers all versions of the record that Kafka
    3.9 to 4.4 write.

    It describes the record's value. Instances are compared by identity.

    Attributes:
        type_id: The number of the record type. Metadata records and control records are numbered separately.
        title: Kafka's name for the record, which error texts also use.
        versions: The versions that the table describes.
        flexible: The versions that have compact lengths and tagged fields, or None if no version has them.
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
        """Whether this version of the record is flexible (KIP-482). A flexible version uses compact lengths and can
        have tagged fields.
        """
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
    """Returns the definition of a field that is neither a struct nor an array. With `nullable=True`, the field is
    allowed to be null in every version that has the field.
    """
    return _field(name, of, versions, nullable, tag, _ZERO.get(of, 0) if default is _UNSET else default)


def array(
    name: str,
    *of: Scalar | Field,
    versions: str = "0+",
    nullable: str | Literal[True] | None = None,
    tag: int | None = None,
    default: tuple[()] | None = (),
) -> Field:
    """Defines a field that is an array. For an array of scalars, pass the scalar type after `name`. For an array of
    structs, pass the struct's fields.
    """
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
    """Defines a field that is a single struct with the given nested fields."""
    return _field(name, Struct(fields), versions, nullable, tag, default)


def request(api_key: ApiKey, versions: str, *fields: Field, flexible: str | None) -> Message:
    """Defines a request body. `flexible` is the range of versions that have compact lengths and tagged fields."""
    return _message(api_key, "request", versions, fields, flexible)


def response(api_key: ApiKey, versions: str, *fields: Field, flexible: str | None) -> Message:
    """Defines a response body. `flexible` is the range of versions that have compact lengths and tagged fields."""
    return _message(api_key, "response", versions, fields, flexible)


def record(type_id: int, title: str, versions: str, *fields: Field, flexible: str | None) -> Record:
    """Returns the definition of one type of metadata record or control record. The definition lists the fields in the
    record's value.

    `flexible` is the range of versions that have compact lengths and tagged fields.
    """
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
