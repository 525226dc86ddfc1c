"""Single fields of a message: the skipper finds one, and only that is decoded or encoded.

    response_fields(ApiKey.METADATA, 12)["controller_id"].read(payload, body_offset)

Whatever reads or changes a part of a message starts here. Everything raises `CodecError`, for malformed bytes as far as
they are read, and for an unknown version.
"""

from collections.abc import Iterator, Mapping
from dataclasses import replace
from functools import cache, cached_property
from typing import Any, final

from tidegate.codec.compiled import check_version
from tidegate.codec.decoding import Decode, field_decoder, join, length_reader, struct_decoder
from tidegate.codec.encoding import Encode, field_encoder
from tidegate.codec.registry import response_table
from tidegate.codec.schema import Array, Field, Struct, Table
from tidegate.codec.skipper import Program, Skipper
from tidegate.codec.skipping import feed_rest, skip, skip_program


@cache
def response_fields(api_key: int, api_version: int) -> "Fields":
    """The fields of a response body."""
    return fields_of(response_table(api_key), api_version)


@cache
def fields_of(table: Table, version: int) -> "Fields":
    """The fields of a body."""
    check_version(table, version)
    return Fields(table.body, version, table.is_flexible(version), "")


@final
class Fields(dict[str, "FieldCodec"]):
    """The untagged fields of a struct in one version, by name and in wire order.

    Attributes:
        tagged: The tagged fields; their offset is that of the tagged section.
        decode_tags: Decodes its tagged section, which has no bytes unless the version is flexible.
    """

    def __init__(self, of: Struct, version: int, flexible: bool, path: str) -> None:
        self.version, self.flexible, self.path = version, flexible, path
        untagged = tuple(of.untagged(version))
        super().__init__({field.name: FieldCodec(self, field, untagged[:at]) for at, field in enumerate(untagged)})
        self.tagged: Mapping[str, FieldCodec] = {f.name: FieldCodec(self, f, untagged) for f in of.tagged(version)}
        self.decode_tags = struct_decoder(Struct(tuple(of.tagged(version))), version, flexible, path)
        self._of = of

    @cached_property
    def program(self) -> Program:
        """Skips the struct, and collects all its error codes."""
        return skip_program(self._of.fields, self.version, self.flexible, tags=True, watch=True)


@final
class FieldCodec:
    """One field. `start` is always the offset of its struct; `decode` and `read_count` take that of the field."""

    def __init__(self, struct: Fields, field: Field, preceding: tuple[Field, ...]) -> None:
        self.field, self.path = field, join(struct.path, field.name)
        self.read_count = length_reader(struct.flexible, self.path)
        self._version, self._within, self._preceding = (struct.version, struct.flexible), struct.path, preceding

    @cached_property
    def before(self) -> Program:
        """Skips from the start of the struct to the field."""
        return skip_program(self._preceding, *self._version, tags=False)

    @cached_property
    def decode(self) -> Decode:
        """Decodes the field."""
        return field_decoder(self.field, *self._version, self._within)

    @cached_property
    def decode_element(self) -> Decode:
        """Decodes one element of this array."""
        assert isinstance(self.field.type, Array)
        element = replace(self.field, type=self.field.type.element, nullable=None)
        return field_decoder(element, *self._version, self._within)

    @cached_property
    def element(self) -> Fields:
        """The fields of the elements of this array; none unless they are structs."""
        of = self.field.type.element if isinstance(self.field.type, Array) else None
        return Fields(of if isinstance(of, Struct) else Struct(()), *self._version, self.path)

    @cached_property
    def _encode(self) -> Encode:
        return field_encoder(self.field, *self._version, self._within)

    def encode(self, value: Any) -> bytes:
        """The bytes of the field with this value."""
        out = bytearray()
        self._encode(value, out)
        return bytes(out)

    def offset(self, buffer: bytes, start: int) -> int:
        """Where the field is."""
        return skip(buffer, start, self.before, set(), self.path) if self._preceding else start

    def read(self, buffer: bytes, start: int) -> Any:
        """The value of the field."""
        return self.decode(buffer, self.offset(buffer, start))[0]

    def spans(self, buffer: bytes, start: int) -> Iterator[tuple[int, int]]:
        """Where each struct in this array starts and ends."""
        count, end = self.read_count(buffer, self.offset(buffer, start))
        skipper, program = Skipper(self.path), self.element.program
        for _ in range(count):
            skipper.start(program)
            start, end = end, feed_rest(skipper, buffer, end, self.path)
            yield start, end
