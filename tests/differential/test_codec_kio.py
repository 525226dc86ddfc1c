"""Compares the codec with kio's generated classes: both decode the same fields and encode the same bytes.

kio is generated from Kafka's definitions, independently of this project. It restricts some fields (known error codes,
milliseconds as timedelta, times as datetime), so only values that it supports are drawn.
"""

import dataclasses
import enum
import io
import sys
import uuid
from collections.abc import Callable, Collection
from datetime import datetime, timedelta
from functools import cache
from typing import Any, Final, get_args, get_type_hints

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from kio.index import load_request_schema, load_response_schema
from kio.schema.errors import ErrorCode as KioErrorCode
from kio.schema.index import api_key_map, schema_name_map
from kio.serial import entity_reader, entity_writer
from kio.static.constants import EntityType

from tests.support.message_values import every_table, values
from tidegate.codec.api_keys import ApiKey
from tidegate.codec.compiled import encoder
from tidegate.codec.schema import Array, Message, Struct

pytestmark = pytest.mark.slow

UUID_ZERO: Final = bytes(16)

NARROW: Final = {
    "error_code": st.sampled_from([int(code) for code in KioErrorCode]),
    "timedelta_i32": st.integers(0, 2**31 - 1),
    "timedelta_i64": st.integers(0, 2**40),
    "datetime_i64": st.integers(0, 2**40),
}
"""The values that kio supports, by the kind of field."""


def kio_has(message: Message, version: int) -> bool:
    versions = schema_name_map[api_key_map[message.api_key]] if message.api_key in api_key_map else {}
    kind = EntityType.request if message.direction == "request" else EntityType.response
    return version in versions and kind in versions[version]


TABLES: Final = [(message, version) for message, version in every_table() if kio_has(message, version)]


def test_kio_covers_most_tables() -> None:
    """Otherwise the comparison below would cover too little."""
    unknown = {message.api_key for message, _ in every_table()} - {message.api_key for message, _ in TABLES}
    assert unknown == {ApiKey.UNREGISTER_CONTROLLER}
    assert len(TABLES) > 0.8 * len(every_table())


def test_all_field_names_match_kio() -> None:
    """The values below are random, so that a different name might not be noticed in every run."""
    for message, version in TABLES:
        assert_same_names(message.body, version, kio_class(message, version))


@settings(max_examples=150)
@given(st.sampled_from(TABLES), st.data())
def test_kio_decodes_and_encodes_equally(table: tuple[Message, int], data: st.DataObject) -> None:
    message, version = table
    schema = kio_class(message, version)
    value = data.draw(values(message, version, narrowed(schema), unknown=False))
    body = encoder(message, version)(value)
    entity, size = entity_reader(schema)(body, 0)
    assert size == len(body)
    assert_same(value, entity)
    written = io.BytesIO()
    entity_writer(schema)(written, entity)
    assert written.getvalue() == body


def kio_class(message: Message, version: int) -> Any:
    load: Callable[[int, int], Any] = load_request_schema if message.direction == "request" else load_response_schema
    return load(message.api_key, version)


@cache
def narrowed(schema: Any) -> tuple[tuple[str, st.SearchStrategy[Any]], ...]:
    """Values for the fields that kio restricts more than Kafka."""
    found: dict[str, st.SearchStrategy[Any]] = {}
    for part in vars(sys.modules[schema.__module__]).values():
        if not isinstance(part, type) or not dataclasses.is_dataclass(part):
            continue
        for field in dataclasses.fields(part):
            kind = field.metadata.get("kafka_type")
            if kind in NARROW:
                found |= dict.fromkeys(our_names(field.name), NARROW[kind])
    return tuple(found.items())


def our_names(kios: str) -> tuple[str, ...]:
    """Our possible names of a kio field: kio omits the unit of durations and timestamps, and renames `id` to `id_`."""
    # Kafka 4.4 has renamed a field of StreamsGroupHeartbeat v0, and given its name to one of v1.
    return kios, f"{kios}_ms", f"{kios}_legacy", kios.removesuffix("_")


def paired(ours: Collection[str], kios: Any) -> dict[str, str]:
    """Map our field names to those of a kio class."""
    pairs = {name: f.name for f in dataclasses.fields(kios) for name in our_names(f.name) if name in ours}
    assert set(pairs) == set(ours)
    assert len(pairs) == len(dataclasses.fields(kios))
    return pairs


def assert_same_names(ours: Struct, version: int, kios: Any) -> None:
    """Compare the names of the fields, and of those within them."""
    fields = {field.name: field.type for field in ours.fields if version in field.versions}
    parts = get_type_hints(kios)
    for name, kios_name in paired(fields, kios).items():
        of = fields[name]
        part = of.element if isinstance(of, Array) else of
        if isinstance(part, Struct):
            assert_same_names(part, version, entity_of(parts[kios_name]))


def entity_of(hint: Any) -> Any:
    """The class in `X`, `X | None`, `tuple[X, ...]` or `tuple[X, ...] | None`."""
    while not dataclasses.is_dataclass(hint):
        hint = get_args(hint)[0]
    return hint


def assert_same(ours: Any, kios: Any) -> None:
    """Compare field by field."""
    match ours:
        case dict():
            for name, kios_name in paired(ours, kios).items():
                assert_same(ours[name], getattr(kios, kios_name))
        case list():
            assert len(ours) == len(kios)
            for one, other in zip(ours, kios, strict=True):
                assert_same(one, other)
        case _:
            assert ours == plain(kios) or (ours == UUID_ZERO and kios is None)


def plain(value: Any) -> Any:
    match value:
        case enum.Enum():
            return int(value.value)
        case timedelta():
            return round(value.total_seconds() * 1000)
        case datetime():
            return round(value.timestamp() * 1000)
        case uuid.UUID():
            return value.bytes
        case _:
            return value
