"""The skipper has the same result in both builds, with and without bulk skips, for any bytes cut at any place."""

from functools import cache
from itertools import pairwise
from typing import Final

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from tests.support.message_values import messages
from tests.unit.codec.interpreted import interpreted
from tidegate.codec import encode_response, skipping
from tidegate.codec.api_keys import ApiKey
from tidegate.codec.compiled import encoder
from tidegate.codec.errors import CodecError
from tidegate.codec.primitives import write_unsigned_varint
from tidegate.codec.registry import response_table

PLAIN, ADJACENT, COMPACT = 11, 4, 17
"""Versions of Fetch: int32 lengths, with a field between the count and the length and without; varints."""

FIXED: Final = {PLAIN: (b"\1" * 24, b"\xff" * 4), ADJACENT: (b"\1" * 16, b""), COMPACT: (b"\1" * 24, b"\xff" * 4)}
"""The bytes between the error code and the count, and between the count and the length."""

FETCH: Final = response_table(ApiKey.FETCH)
HUGE: Final = (b"\x7f\xff\xff\xff", b"\x80\0\0\0", b"\xff\xff\xff\xff\x0f", b"\xff" * 5)
COMMON: Final = st.just((0, 0, 3))
ERRORS: Final = st.sampled_from((0, 0, 0, 1, 6, -1, 256))
COUNTS: Final = st.sampled_from((0, 0, -1, -1, 1, 2, -2, 200))
LENGTHS: Final = st.sampled_from((0, 1, 126, 127, 128, 200, 16382, 16383, 16384, 40000, -1, -2, -3))
PARTITIONS: Final = st.lists(COMMON | COMMON | st.tuples(ERRORS, COUNTS, LENGTHS), max_size=8)


@cache
def builds(table, version):
    """Skippers and programs: as installed, which is compiled where there is a compiler, and from the source."""
    return [
        (build.Skipper(), build.skip_program(table.body.fields, version, table.is_flexible(version), tags=False))
        for build in (skipping, interpreted(bulk=True), interpreted(bulk=False))
    ]


def run(skipper, program, data, cuts):
    skipper.start(program)
    for start, end in pairwise([0, *sorted(cuts), len(data)]):
        # Bytes around the chunk must not be read.
        chunk = b"\xff" + data[start:end] + bytes(64)
        try:
            found = skipper.feed(chunk, 1, 1 + end - start)
        except CodecError as error:
            return start - 1 + error.offset, error.reason
        assert len(skipper.held) <= 4
        if found >= 0:
            return start - 1 + found, set(skipper.error_codes)
    return None


def outcome(data, version, cuts=(), table=FETCH):
    """What all builds say, whole and cut: the end and the error codes, or offset and fault, or None if it is short."""
    first, *others = (run(*build, data, at) for build in builds(table, version) for at in {(), tuple(cuts)})
    assert others == [first] * len(others)
    return first


def damaged(whole, data):
    whole = bytearray(whole)
    for _ in range(data.draw(st.integers(0, 2))):
        at = data.draw(st.integers(0, len(whole)))
        whole[at : at + data.draw(st.integers(0, 2))] = data.draw(st.binary(max_size=2) | st.sampled_from(HUGE))
    return bytes(whole), data.draw(st.lists(st.integers(0, len(whole)), max_size=6))


def number(version: int, value: int) -> bytes:
    """A count or a length; as a varint, -2 is null in two bytes and -3 in three."""
    if version != COMPACT:
        return value.to_bytes(4, "big", signed=True)
    if value < 0:
        return b"\x80" * (-1 - value) + b"\0"
    return write_unsigned_varint(value + 1)


def partition(version: int, error_code: int, count: int, length: int) -> bytes:
    before, between = FIXED[version]
    aborted = bytes(16 + (version == COMPACT)) * max(0, count)
    start = b"\0\0\0\7" + error_code.to_bytes(2, "big", signed=True) + before
    end = bytes(max(0, length)) + b"\0" * (version == COMPACT)
    return start + number(version, count) + aborted + between + number(version, length) + end


def body(version: int, topics: list[list[bytes]]) -> bytes:
    name = {PLAIN: b"\0\1t", ADJACENT: b"\0\1t", COMPACT: bytes(16)}[version]
    fixed = 4 if version == ADJACENT else 10
    end = b"\0" * (version == COMPACT)

    def counted(elements: list[bytes]) -> bytes:
        return number(version, len(elements)) + b"".join(elements)

    return bytes(fixed) + counted([name + counted(partitions) + end for partitions in topics])


@pytest.mark.parametrize("version", [PLAIN, ADJACENT, COMPACT])
@settings(max_examples=100, deadline=None)
@given(data=st.data())
def test_builds_agree_on_any_partitions(version: int, data: st.DataObject) -> None:
    shapes = data.draw(st.lists(PARTITIONS, max_size=3))
    whole, cuts = damaged(body(version, [[partition(version, *shape) for shape in topic] for topic in shapes]), data)
    outcome(whole, version, cuts)


@pytest.mark.parametrize("version", [PLAIN, ADJACENT, COMPACT])
@pytest.mark.parametrize("many", [1, 2, 127])
@pytest.mark.parametrize(
    "shape", [(0, 0, 3), (0, -1, 300), (0, 0, -1), (0, 1, 3), (6, 0, 3), (0, 0, -2), (0, -1, 20000)]
)
def test_unusual_partition_among_many(version: int, many: int, shape: tuple[int, int, int]) -> None:
    usual = partition(version, 0, 0, 3)
    for at in {0, many // 2, many - 1}:
        partitions = [usual] * many
        partitions[at] = partition(version, *shape)
        whole = body(version, [partitions, [usual]])
        assert outcome(whole, version) == (len(whole), {6} & {shape[0]})
        assert outcome(whole[:-1], version) is None


def test_huge_count_is_not_taken_for_a_length() -> None:
    usual, odd = partition(ADJACENT, 0, 0, 3), partition(ADJACENT, 0, 0, 3)
    for count in (1, 0x7FFFFFFF):
        broken = odd[:22] + count.to_bytes(4, "big") + odd[26:]
        assert outcome(body(ADJACENT, [[usual, broken, usual]]), ADJACENT) is None


@settings(max_examples=150, deadline=None)
@given(messages(), st.data())
def test_builds_agree_on_any_message(case, data):
    table, version, value = case
    whole, cuts = damaged(encoder(table, version)(value), data)
    outcome(whole, version, cuts, table)


@pytest.mark.parametrize(("key", "version"), [(0, 8), (0, 12), (1, 11), (1, 17), (3, 5), (3, 12), (78, 1)])
def test_builds_agree_whichever_byte_of_a_usual_response_changes(key, version):
    partitions = [{"records": b"\1\2", "replica_nodes": [1, 2, 3], "isr_nodes": [1]}] * 3
    topics = [{"partitions": partitions, "partition_responses": partitions}]
    whole, table = encode_response(key, version, {"responses": topics, "topics": topics}), response_table(key)
    assert outcome(whole, version, range(len(whole)), table) == (len(whole) - table.is_flexible(version), set())
    for at in range(len(whole)):
        for byte in (0, 1, 2, 0x80, 0xFF):
            outcome(whole[:at] + bytes((byte,)) + whole[at + 1 :], version, [at], table)


@pytest.mark.parametrize(("version", "count"), [(PLAIN, 2**31 - 1), (COMPACT, 2**32 - 2)])
def test_largest_length_does_not_overflow(version, count):
    start = body(version, [[partition(version, 0, 0, 0)]])[: -3 if version == COMPACT else -4] + number(version, count)
    for skipper, program in builds(FETCH, version):
        assert run(skipper, program, start, ()) is None
        assert skipper.unread == count


def test_end_beyond_the_data_is_an_error_and_no_wild_read():
    for skipper, program in builds(FETCH, COMPACT):
        skipper.start(program)
        with pytest.raises(IndexError):
            skipper.feed(b"", 0, 100)


@pytest.mark.parametrize(
    ("key", "version", "topic"),
    [
        (ApiKey.PRODUCE, 12, {"partition_responses": [{}] * 4}),
        (ApiKey.FETCH, COMPACT, {"partitions": [{"records": b"abc"}, {"records": None}] * 2}),
    ],
)
def test_builds_agree_whichever_byte_of_usual_partitions_differs(key, version, topic):
    whole, table = encode_response(key, version, {"responses": [topic, topic]}), response_table(key)
    for at in range(len(whole)):
        assert outcome(whole, version, (at,), table) == (len(whole) - 1, set())
        for byte in (0, 1, 2, 0x80):
            outcome(whole[:at] + bytes((byte,)) + whole[at + 1 :] + bytes(300), version, table=table)


def test_an_end_beyond_the_data_reads_nothing_there():
    whole = body(COMPACT, [[partition(COMPACT, 0, 0, 3)] * 100])
    for skipper, program in builds(FETCH, COMPACT):
        skipper.start(program)
        with pytest.raises(IndexError):
            skipper.feed(whole[: len(whole) // 2], 0, len(whole))
