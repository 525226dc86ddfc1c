"""The memory and work of the codec are limited by the size of its input, whatever the input contains."""

import sys
import tracemalloc
from collections.abc import Callable, Iterator, Mapping
from contextlib import suppress
from functools import cache, partial
from typing import Any, Final

import pytest

from tests.support.message_values import every_record, every_table
from tests.support.steps import steps_of
from tidegate.codec.api_keys import ApiKey
from tidegate.codec.compiled import decoder, encoder
from tidegate.codec.errors import CodecError
from tidegate.codec.headers import read_request_header
from tidegate.codec.log.batches import encode_batch, read_batch
from tidegate.codec.log.records import LogRecord
from tidegate.codec.primitives import write_unsigned_varint
from tidegate.codec.schema import Array, Struct, Table
from tidegate.codec.walk import node_endpoints

pytestmark = [pytest.mark.slow, pytest.mark.no_cover]
"""Measuring coverage would take several times longer than the tests, which repeat the same lines."""

FACTOR: Final = 64
FREE_BYTES: Final = 1 << 20
HOSTILE_BYTES: Final = 100_000
"""Size of a body: without the limit, values would take many times more than `FREE_BYTES` and the factor allow."""

EXTRAS: Final[tuple[Mapping[str, Any], ...]] = (
    {},
    {"unknown_tags": {100: b""}},
    {"unknown_tags": {100: b"", 101: b""}},
)


Shape = tuple[Table, int, str, Callable[[int], bytes]]
"""A name, a table, a version, and a function that returns a body with so many tiny elements."""


def array_paths(of: Struct, version: int) -> Iterator[tuple[str, ...]]:
    """Yields the paths of all arrays of structs, at every depth."""
    for field in of.fields:
        if version in field.versions and isinstance(field.type, Array) and isinstance(field.type.element, Struct):
            yield (field.name,)
            yield from ((field.name, *path) for path in array_paths(field.type.element, version))


def nested(path: tuple[str, ...], outer: int, inner: int, extra: Mapping[str, Any]) -> dict[str, Any]:
    """Returns a value with the smallest elements: `inner` in each innermost array, `outer` in the first one."""
    elements = [dict(extra)] * inner
    for name in reversed(path[1:]):
        elements = [{name: elements}]
    return {path[0]: elements * outer if len(path) > 1 else [dict(extra)] * inner * outer}


def shapes() -> Iterator[Shape]:
    """Yields all shapes."""
    for table, version in (*every_table(), *every_record()):
        if version not in (table.versions.first, table.versions.last):
            continue
        for path in array_paths(table.body, version):
            for extra in EXTRAS if table.is_flexible(version) else EXTRAS[:1]:
                for inner in (1, 40) if len(path) > 1 else (1,):
                    encode, build = encoder(table, version), partial(nested, path, inner=inner, extra=extra)
                    name = f"{table.title} v{version}: {'.'.join(path)} x {inner}, tags {len(extra)}"
                    yield table, version, name, partial(_encoded, encode, build)


def _encoded(encode: Callable[[Mapping[str, Any]], bytes], build: Callable[..., dict[str, Any]], outer: int) -> bytes:
    return encode(build(outer=outer))


def size_of(value: Any) -> int:
    """Returns the memory of a value with all its parts; shared objects count once."""
    own = sys.getsizeof(value)
    if isinstance(value, dict):
        return own + sum(size_of(part) for part in value.values())
    return own + sum(8 + size_of(part) for part in value) if isinstance(value, list) else 0 if not value else own


@cache
def costly() -> list[Shape]:
    """The twenty shapes whose values take the most memory for each byte; a fixture, because this takes seconds."""
    found = []
    for table, version, name, build in shapes():
        few, many = build(1), build(11)
        grown = size_of(decoder(table, version)(many, 0)[0]) - size_of(decoder(table, version)(few, 0)[0])
        found.append((grown / (len(many) - len(few)), (table, version, name, build)))
    found.sort(key=lambda each: -each[0])
    return [shape for _, shape in found[:20]]


def peak_of(read: Callable[[], object]) -> int:
    """Returns the peak memory while `read` runs, which may raise a `CodecError`."""
    with suppress(CodecError):
        read()  # compiles and caches
    tracemalloc.start()
    try:
        with suppress(CodecError):
            read()
        return tracemalloc.get_traced_memory()[1]
    finally:
        tracemalloc.stop()


def test_arrays_of_tiny_structs_stay_within_the_limit() -> None:
    for table, version, name, build in costly():
        one = len(build(2)) - len(build(1))
        body = build(HOSTILE_BYTES // one)
        assert peak_of(partial(decoder(table, version), body, 0)) <= FACTOR * len(body) + FREE_BYTES, name


def test_a_few_hundred_tiny_structs_are_accepted() -> None:
    """The limit must not reject legitimate requests."""
    for table, version, name, build in costly()[:3]:
        body = build(10)
        assert decoder(table, version)(body, 0)[1] == len(body), name


HEADER: Final = bytes.fromhex("0003000c00000001ffff")


def many_tags(count: int) -> bytes:
    return b"".join(write_unsigned_varint(tag) + b"\0" for tag in range(count))


def other(name: str, size: int, read: Callable[[], object]) -> Any:
    return pytest.param(size, read, id=name)


def _others() -> Iterator[Any]:
    tags = HEADER + write_unsigned_varint(30_000) + many_tags(30_000)
    yield other("a header with many tags", len(tags), lambda: read_request_header(tags))
    tags_few = HEADER + write_unsigned_varint(1024) + many_tags(1024)
    yield other("a header with the maximum number of tags", len(tags_few), lambda: read_request_header(tags_few))
    batch = encode_batch([LogRecord()] * 12_000, base_offset=0, partition_leader_epoch=0, timestamp_ms=0)
    yield other("empty records", len(batch), lambda: read_batch(batch))
    headers = encode_batch(
        [LogRecord(headers=(("", b""),) * 40_000)], base_offset=0, partition_leader_epoch=0, timestamp_ms=0
    )
    yield other("a record with many headers", len(headers), lambda: read_batch(headers))
    partition = bytes(4) + b"\x00\x06" + bytes(8) + b"\xff\xff\xff\xff"
    fetch = (1).to_bytes(4, "big") + b"\0\0" + (5000).to_bytes(4, "big") + partition * 5000
    yield other("a walk", len(fetch), lambda: node_endpoints(fetch, ApiKey.FETCH, 0, 0))
    for count in ("7fffffff", "00ffffff", "0000ffff"):
        body = bytes.fromhex(count) + bytes(1000)
        read = partial(decoder(_metadata(), 1), body, 0)
        yield other(f"a count of {count} without elements", len(body), read)


def _metadata() -> Table:
    return next(table for table, _ in every_table() if table.title == "METADATA response")


@pytest.mark.parametrize(("size", "read"), list(_others()))
def test_all_other_input_stays_within_the_limit(size: int, read: Callable[[], object]) -> None:
    assert peak_of(read) <= FACTOR * size + FREE_BYTES


def test_twice_the_input_is_twice_the_work() -> None:
    for table, version, name, build in costly()[:6]:
        once, twice = build(100), build(200)
        read = decoder(table, version)
        few, many = steps_of(partial(read, once, 0)), steps_of(partial(read, twice, 0))
        assert few < 40 * len(once) + 1000, name
        assert many <= 2.1 * few, name


@pytest.mark.parametrize("filler", [b"\0", b"\1", b"\x7f", b"\xff", b"\x80", b"\2", b"\0\0\0\1", b"\0\0\0\xff"])
def test_work_is_linear_for_random_bytes(filler: bytes) -> None:
    body = filler * (2000 // len(filler))
    for table, version in every_table():
        if version == table.versions.last:
            steps = steps_of(partial(decoder(table, version), body, 0))
            assert steps < 40 * len(body) + 1000, table
