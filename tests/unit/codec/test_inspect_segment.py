"""Trees of log segments: batches, records, metadata and control records, and errors in them."""

import struct
from typing import Any

import cramjam
import pytest
from aiokafka.record.default_records import DefaultRecordBatchBuilder
from hypothesis import given, settings
from hypothesis import strategies as st

from tidegate.codec import encode_response
from tidegate.codec.errors import CodecError
from tidegate.codec.headers import ResponseHeader, encode_response_header
from tidegate.codec.inspect import Fault, compression, sections
from tidegate.codec.inspect.frame import Api, response_section
from tidegate.codec.inspect.model import Entry, Section
from tidegate.codec.inspect.render import line
from tidegate.codec.inspect.segment import segment_sections
from tidegate.codec.log.batches import read_batch
from tidegate.codec.log.checksum import crc32c
from tidegate.codec.log.control_records import ControlType, encode_control_record
from tidegate.codec.log.metadata_records import encode_metadata_record
from tidegate.codec.log.tables.access import USER_SCRAM_CREDENTIAL
from tidegate.codec.log.tables.settings import CONFIG

Record = tuple[bytes | None, bytes | None, list[tuple[str, bytes | None]]]


def batch(*records: Record, compression: int = 0) -> bytes:
    """A batch with these keys, values and headers, encoded by aiokafka."""
    builder = DefaultRecordBatchBuilder(
        magic=2,
        compression_type=compression,
        is_transactional=0,
        producer_id=-1,
        producer_epoch=-1,
        base_sequence=-1,
        batch_size=1 << 20,
    )
    for offset, (key, value, headers) in enumerate(records):
        builder.append(offset, timestamp=1000 + offset, key=key, value=value, headers=headers)
    return bytes(builder.build())


def sealed(whole: bytes, *, attributes: int | None = None) -> bytes:
    """The batch with other attributes and a valid checksum."""
    rest = whole[21:] if attributes is None else struct.pack(">h", attributes) + whole[23:]
    return whole[:17] + struct.pack(">I", crc32c(rest)) + rest


def shown(found: list[Section]) -> str:
    return "\n".join("\n".join([s.title, *(line(item, s) for item in s.items)]) for s in found)


def items_of(data: bytes, **options: bool) -> list[Entry | Fault]:
    return [item for section in segment_sections(data, **options) for item in section.items]


def fault_of(data: bytes, **options: bool) -> Fault:
    *entries, fault = items_of(data, **options)
    assert isinstance(fault, Fault)
    assert not any(isinstance(entry, Fault) for entry in entries)
    return fault


def test_segment_has_one_section_per_batch() -> None:
    first, second = batch((b"k", b"v", [("h", b"\xff"), ("n", None)])), batch((None, None, []))
    text = shown(list(sections(first + second)))
    assert text.splitlines()[0] == "batch at offset 0, byte 0"
    assert f"batch at offset 0, byte {len(first)}" in text
    assert text.count("(valid)") == 2
    for part in (
        "record 0: 15 bytes",
        "timestamp_delta: 0",
        'key: "k"',
        'value: "v"',
        "headers: 2",
        'key: "h"',
        "value: 0xff",
        "key: null",
        "value: null",
    ):
        assert part in text
    assert f"{len(first):8}  0000000000000000    base_offset: 0" in text


texts = st.binary(max_size=9) | st.none()
records = st.lists(
    st.tuples(texts, texts, st.lists(st.tuples(st.text(max_size=4), texts), max_size=2)), min_size=1, max_size=4
)


@settings(max_examples=100, deadline=None)
@given(records)
def test_batch_tree_covers_every_byte(drawn: list[Record]) -> None:
    data = batch(*drawn)
    at = 0
    for item in items_of(data):
        assert isinstance(item, Entry)
        assert item.start == at
        at = item.end
    assert at == len(data)
    keys = [item.value for item in items_of(data) if isinstance(item, Entry) and (item.name, item.depth) == ("key", 1)]
    assert keys == [key for key, _, _ in drawn]


@settings(max_examples=300, deadline=None)
@given(records, st.data(), st.booleans())
def test_damaged_segment_raises_nothing(drawn: list[Record], data: st.DataObject, metadata: bool) -> None:
    damaged = bytearray(batch(*drawn) * 2)
    damaged[data.draw(st.integers(0, len(damaged) - 1))] ^= data.draw(st.integers(1, 255))
    kept = bytes(damaged[: data.draw(st.integers(1, len(damaged)))])
    found = list(segment_sections(kept, is_metadata=metadata))
    assert len(shown(found).splitlines()) >= len(found) > 0


@settings(max_examples=300, deadline=None)
@given(records, st.data())
def test_damaged_batch_fails_like_in_the_reader(drawn: list[Record], data: st.DataObject) -> None:
    damaged = bytearray(batch(*drawn))
    damaged[data.draw(st.integers(21, len(damaged) - 1))] = data.draw(st.integers(0, 255))
    whole = sealed(bytes(damaged))
    if whole[22] & 0x27:
        return
    try:
        read_batch(whole)
    except CodecError:
        is_wrong = True
    else:
        is_wrong = False
    assert any(isinstance(item, Fault) for item in items_of(whole)) == is_wrong


def test_flipped_bits_are_reported() -> None:
    good = batch((b"key", b"value", []))
    for at in range(21, len(good)):
        bad = bytearray(good)
        bad[at] ^= 1
        assert any(isinstance(item, Fault) for item in items_of(bytes(bad)))


@pytest.mark.parametrize(
    ("data", "field", "reason"),
    [
        (batch((b"k", b"v", []))[:-1], "batch", "the last 69 bytes are not a complete batch"),
        (batch((b"k", b"v", []))[:12], "batch", "the last 12 bytes are not a complete batch"),
        (bytes(8) + b"\0\0\0\x05" + bytes(4) + b"\2" + bytes(60), "batch.batch_length", "5; the minimum with magic 2"),
        (bytes(8) + b"\0\0\0\x40" + bytes(4) + b"\7" + bytes(60), "batch.magic", "7; valid are 0, 1 and 2"),
    ],
)
def test_invalid_batch_is_reported(data: bytes, field: str, reason: str) -> None:
    fault = fault_of(data)
    assert fault.field == field
    assert reason in fault.reason


@pytest.mark.parametrize(
    ("at", "new", "field", "reason"),
    [
        (57, b"\xff\xff\xff\xff", "batch.records_count", "-1, which is negative"),
        (57, b"\0\0\0\0", "batch", "9 bytes left over in the batch"),
        (57, b"\0\0\0\x02", "record.length", "the bytes end within a varint"),
        (61, b"\x14", "record.length", "10 bytes announced, 8 left"),
        (61, b"\x01", "record.length", "-1, which is negative"),
        (61, b"\x0e", "record.headers", "the bytes end within a varint"),
        (65, b"\x7e", "record.key", "63 bytes announced, 4 left"),
        (67, b"\x7e", "record.value", "63 bytes announced, 2 left"),
        (22, b"\x05", "batch.attributes", "unknown compression type 5"),
        (23, b"\xff\xff\xff\xff", "batch.last_offset_delta", "-1, which is negative"),
        (62, b"\xff\xff\xff\xff\xff\xff\xff\xff", "record.timestamp_delta", "the bytes end within a varint"),
        (64, b"\xff\xff\xff\xff\xff", "record.offset_delta", "a varint of more than 32 bits"),
    ],
)
def test_invalid_record_is_reported(at: int, new: bytes, field: str, reason: str) -> None:
    good = batch((b"k", b"v", []))
    fault = fault_of(sealed(good[:at] + new + good[at + len(new) :]))
    assert (fault.field, fault.reason) == (field, reason)


def test_wrong_checksum_is_reported_after_the_batch() -> None:
    bad = bytearray(batch((b"k", b"v", [])))
    bad[17] ^= 1
    *entries, fault = items_of(bytes(bad))
    assert isinstance(fault, Fault)
    assert (fault.field, fault.offset) == ("batch.crc", 17)
    assert any(isinstance(entry, Entry) and entry.value == b"v" for entry in entries)


def with_records(whole, records, attributes):
    return sealed(whole[:8] + struct.pack(">i", 49 + len(records)) + whole[12:61] + records, attributes=attributes)


# More than one of Java's snappy blocks.
RECORDS = ((b"k", b"v" * 70_000, [("h", b"1")]), (None, b"last", []))
COMPRESSED = {name: batch(*RECORDS, compression=at) for at, name in enumerate(("gzip", "snappy", "lz4", "zstd"), 1)}
COMPRESSED["snappy of librdkafka"] = with_records(
    batch(*RECORDS), bytes(cramjam.snappy.compress_raw(batch(*RECORDS)[61:])), 2
)


@pytest.mark.parametrize("name", COMPRESSED)
def test_compressed_records_are_shown_like_plain_ones(name):
    plain = [(entry.start - 61, entry.name, entry.value) for entry in items_of(batch(*RECORDS)) if entry.start >= 61]
    assert [(entry.start, entry.name, entry.value) for entry in items_of(COMPRESSED[name]) if entry.expanded] == plain
    assert '      +6  026b                    key: "k"' in shown(list(sections(COMPRESSED[name])))


@pytest.mark.parametrize("name", COMPRESSED)
def test_expanded_size_is_limited(name, monkeypatch):
    size = len(batch(*RECORDS)) - 61
    monkeypatch.setattr(compression, "EXPANDED_BYTES_MAX", size)
    assert items_of(COMPRESSED[name])[-1].name == "headers"
    monkeypatch.setattr(compression, "EXPANDED_BYTES_MAX", size - 1)
    assert items_of(COMPRESSED[name])[-1].note.endswith("MiB expanded, not decoded")


@pytest.mark.parametrize("name", COMPRESSED)
def test_damaged_compressed_records_are_a_fault(name):
    whole = COMPRESSED[name]
    for records in (whole[61:-9], b"", b"\5junk"):
        fault = fault_of(with_records(whole, records, whole[22]))
        assert (fault.offset, fault.reason.split(":")[0]) == (61, f"not valid {name.split()[0]}")
    one_more = sealed(whole[:60] + b"\3" + whole[61:])
    assert fault_of(one_more).reason == f"the bytes end within a varint, at +{len(batch(*RECORDS)) - 61}"


def test_compressed_metadata_records_show_no_credentials():
    value = encode_metadata_record(CONFIG, 0, {"name": "ssl.key.password", "value": "hunter2" * 50})
    text = shown(list(segment_sections(batch((None, value, []), compression=1), is_metadata=True)))
    assert "value: 352 bytes, not shown" in text
    assert b"hunt".hex() not in text


def test_old_records_are_opaque() -> None:
    old = bytes(8) + struct.pack(">i", 14) + bytes(4) + b"\1" + bytes(9)
    assert "(magic 1, not decoded)" in shown(list(segment_sections(old)))
    assert not any(isinstance(item, Fault) for item in items_of(old))


def test_trailing_zeros_are_preallocated() -> None:
    *_, last = segment_sections(batch((b"k", b"v", [])) + bytes(5000))
    assert last.title == "5000 zero bytes, preallocated"
    assert list(last.items) == []


def test_metadata_records_are_decoded_without_credentials() -> None:
    config = {"resource_type": 2, "resource_name": "t", "name": "ssl.key.password", "value": "hunter2"}
    scram = {"name": "u", "salt": b"hunter2", "stored_key": b"hunter2", "server_key": b"hunter2"}
    values = [
        encode_metadata_record(CONFIG, 0, config),
        encode_metadata_record(CONFIG, 0, config | {"name": "retention.ms", "value": "5"}),
        encode_metadata_record(USER_SCRAM_CREDENTIAL, 0, scram),
    ]
    data = batch(*((None, value, []) for value in values))
    text = shown(list(segment_sections(data, is_metadata=True)))
    assert "type: 4 (ConfigRecord)" in text
    assert 'value: "5"' in text
    assert "hunter" not in text
    assert b"hunter".hex() not in text
    assert "WRONG" not in text


@pytest.mark.parametrize(
    ("value", "field", "reason"),
    [
        (b"\2\4\0", "frame_version", "2; only 1 is supported"),
        (b"\1\4\0\2", "ConfigRecord.resource_name", "the bytes end within a varint"),
        (b"\1", "type", "the bytes end within a varint"),
    ],
)
def test_invalid_metadata_record_is_reported(value: bytes, field: str, reason: str) -> None:
    fault = fault_of(batch((None, value, [])), is_metadata=True)
    assert (fault.field, fault.reason) == (field, reason)
    assert fault.offset >= 61


def test_unknown_metadata_record_is_opaque() -> None:
    text = shown(list(segment_sections(batch((None, b"\1\xff\1\0hunter2", [])), is_metadata=True)))
    assert "no table for record v0" in text
    assert "hunter" not in text
    assert "WRONG" not in text


@pytest.mark.parametrize("kind", ControlType)
def test_control_records_are_decoded(kind: ControlType) -> None:
    key, value = encode_control_record(kind, 0, {})
    text = shown(list(segment_sections(sealed(batch((key, value, [])), attributes=0x20))))
    assert "attributes: 32 (none, control)" in text
    assert "version: 0" in text
    assert "WRONG" not in text
    assert fault_of(sealed(batch((b"\0", value, [])), attributes=0x20)).field == "control_record.key"
    assert fault_of(sealed(batch((key, b"\0", [])), attributes=0x20)).reason == "2 bytes wanted, 1 there"


def fetched(records: bytes, topic: dict[str, Any]) -> list[Entry | Fault]:
    partition = {"records": records, "aborted_transactions": None}
    version = 12 if "topic" in topic else 13
    body = encode_response(1, version, {"responses": [topic | {"partitions": [partition]}]})
    payload = encode_response_header(ResponseHeader(correlation_id=1), 1, version) + body
    return list(response_section(struct.pack(">i", len(payload)) + payload, Api(1, version)).items)


def test_fetch_response_may_end_within_a_batch() -> None:
    whole = batch((b"k", b"v", []))
    items = fetched(whole + whole[:-3], {"topic": "t"})
    assert not any(isinstance(item, Fault) for item in items)
    assert [item.note for item in items if isinstance(item, Entry) and item.name == "batch"] == [
        "",
        "incomplete",
    ]


@pytest.mark.parametrize("topic", [{"topic": "__cluster_metadata"}, {"topic_id": bytes(15) + b"\1"}])
def test_metadata_log_in_a_fetch_response_hides_credentials(topic: dict[str, Any]) -> None:
    scram = encode_metadata_record(USER_SCRAM_CREDENTIAL, 0, {"name": "u", "salt": b"s", "stored_key": b"hunter2"})
    items = fetched(batch((None, scram, [])), topic)
    assert any(isinstance(item, Entry) and item.note == "UserScramCredentialRecord" for item in items)
    assert "hunter2" not in repr(items)
    assert not any(isinstance(item, Fault) for item in items)
