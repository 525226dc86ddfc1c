"""Reads and writes Kafka's record batches (magic 2). A batch has a header of 61 bytes, which includes a CRC32C
checksum, followed by the records.

    base_offset int64, batch_length int32, partition_leader_epoch int32, magic int8 (2), crc uint32,
    attributes int16, last_offset_delta int32, base_timestamp int64, max_timestamp int64,
    producer_id int64, producer_epoch int16, base_sequence int32, records int32 count
    attributes: 0-2 compression, 3 log append time, 4 transactional, 5 control, 6 delete horizon

The checksum covers everything from the attributes on. So a leader can set the base offset and its epoch
(`with_offset_and_epoch`) without computing the checksum again.

The records of a compressed batch are rejected, although its header can be read. By default, the metadata log has no
compressed batches, and untrusted data could expand to any size.

The log, the snapshots and the quorum's Fetch requests use this module. It reads no files. Source: Kafka's
DefaultRecordBatch.
"""

import struct
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from typing import Final, Literal, NamedTuple, final

from tidegate.codec.errors import CodecError, Truncated
from tidegate.codec.log.checksum import crc32c
from tidegate.codec.log.control_records import ControlRecord, encode_control_record
from tidegate.codec.log.records import RECORD_BYTES_MIN, LogRecord, encode_record, read_record

HEADER_BYTES: Final = 61
PREFIX_BYTES: Final = 12
"""The size of a batch's first two fields, the base offset and the length. They are enough to find the batch's end."""

Compression = Literal["none", "gzip", "snappy", "lz4", "zstd"]
COMPRESSIONS: Final[tuple[Compression, ...]] = ("none", "gzip", "snappy", "lz4", "zstd")

_HEADER: Final = struct.Struct(">q4xi5xhiqq14xi")
"""Skips the length, the magic, the checksum and the three fields of the producer."""
_PREFIX: Final = struct.Struct(">qi")
_PLACE: Final = struct.Struct(">qii")
_SPAN: Final = struct.Struct(">qiibIhi")
_CHECKED: Final = struct.Struct(">hiqqqhii")
_CRC: Final = struct.Struct(">I")
_MAGIC: Final = 2
_CHECKED_AT: Final = 21

_COMPRESSION_BITS: Final = 0x07
_CONTROL: Final = 0x20


@final
@dataclass(frozen=True, slots=True, kw_only=True)
class BatchHeader:
    """The decoded header of a record batch.

    Attributes:
        base_offset: The offset of the first record, even if compaction has removed that record.
        size: The size of the whole batch in bytes, including this header.
        partition_leader_epoch: The epoch of the leader that appended the batch, or -1 if it has not been appended.
        compression: How the records are compressed.
        last_offset_delta: The offset of the last record minus `base_offset`. Compaction does not change it.
        base_timestamp: The time in milliseconds to which the records' timestamps are relative.
        max_timestamp: The latest timestamp in milliseconds, or -1 if there is none.
        is_control: Whether the batch contains control records.
        records_count: The number of records.
    """

    base_offset: int
    size: int
    partition_leader_epoch: int = -1
    compression: Compression = "none"
    last_offset_delta: int
    base_timestamp: int = -1
    max_timestamp: int = -1
    is_control: bool = False
    records_count: int

    @property
    def last_offset(self) -> int:
        """The log offset of the last record in the batch."""
        return self.base_offset + self.last_offset_delta


@final
class BatchSpan(NamedTuple):
    """The first and last log offset of a record batch, with its leader epoch and its size in bytes.

    It is a tuple because that is cheap, and a log has many batches.
    """

    base_offset: int
    last_offset: int
    leader_epoch: int
    size: int


@final
@dataclass(frozen=True, slots=True, kw_only=True)
class RecordBatch:
    """A decoded batch: its header, and its records in order."""

    header: BatchHeader
    records: tuple[LogRecord, ...]


def batch_size(buffer: bytes, offset: int) -> int:
    """Returns the size in bytes of the batch that starts at `offset` in the buffer. Only the start of the batch
    (`PREFIX_BYTES` bytes) has to be in the buffer.

    Raises:
        Truncated: The buffer has fewer than `PREFIX_BYTES` bytes after `offset`.
        CodecError: The batch's length is too small for a header.
    """
    try:
        _, length = _PREFIX.unpack_from(buffer, offset)
    except struct.error:
        raise Truncated(offset, "batch", f"{PREFIX_BYTES} bytes wanted, {len(buffer) - offset} left") from None
    if length < HEADER_BYTES - PREFIX_BYTES:
        raise CodecError(
            offset + 8, "batch.batch_length", f"{length} bytes; a header has {HEADER_BYTES - PREFIX_BYTES}"
        )
    return int(length) + PREFIX_BYTES


def read_batch_header(buffer: bytes, offset: int = 0) -> BatchHeader:
    """Decodes the header of the batch that starts at `offset`.

    The checksum is not verified, and the records need not be in the buffer.

    Raises:
        Truncated: The buffer has fewer than `HEADER_BYTES` bytes after `offset`.
        CodecError: The magic is not 2, the compression is unknown, or a length or count is impossible.
    """
    size = batch_size(buffer, offset)
    magic = buffer[offset + 16 : offset + 17]
    if magic and magic[0] != _MAGIC:
        raise CodecError(offset + 16, "batch.magic", f"magic {magic[0]}; only {_MAGIC} is supported")
    try:
        base_offset, leader_epoch, attributes, last_offset_delta, base_timestamp, max_timestamp, count = (
            _HEADER.unpack_from(buffer, offset)
        )
    except struct.error:
        raise Truncated(offset, "batch", f"{HEADER_BYTES} bytes wanted, {len(buffer) - offset} left") from None
    compression = attributes & _COMPRESSION_BITS
    if compression >= len(COMPRESSIONS):
        raise CodecError(offset + 21, "batch.attributes", f"unknown compression type {compression}")
    if count < 0 or (compression == 0 and count * RECORD_BYTES_MIN > size - HEADER_BYTES):
        raise CodecError(offset + 57, "batch.records", f"{count} records in {size - HEADER_BYTES} bytes")
    if last_offset_delta < 0:
        raise CodecError(offset + 23, "batch.last_offset_delta", f"{last_offset_delta}")
    return BatchHeader(
        base_offset=base_offset,
        size=size,
        partition_leader_epoch=leader_epoch,
        compression=COMPRESSIONS[compression],
        last_offset_delta=last_offset_delta,
        base_timestamp=base_timestamp,
        max_timestamp=max_timestamp,
        is_control=bool(attributes & _CONTROL),
        records_count=count,
    )


def read_batch_span(buffer: bytes, offset: int = 0) -> BatchSpan:
    """Verifies the checksum of the batch that starts at `offset` in the buffer. Returns a `BatchSpan` with the batch's
    first and last log offset, its leader epoch and its size.

    The records are not decoded. The checksum covers neither the base offset nor the leader epoch, so the caller has to
    check these two values.

    Raises:
        Truncated: The buffer ends within the batch.
        CodecError: The magic is not 2, a length or offset is impossible, or the checksum does not match.
    """
    size = batch_size(buffer, offset)
    if size > len(buffer) - offset:
        raise Truncated(offset, "batch", f"{size} bytes announced, {len(buffer) - offset} left")
    base_offset, _, leader_epoch, magic, stored, _, last_offset_delta = _SPAN.unpack_from(buffer, offset)
    if magic != _MAGIC:
        raise CodecError(offset + 16, "batch.magic", f"magic {magic}; only {_MAGIC} is supported")
    found = crc32c(buffer[offset + _CHECKED_AT : offset + size])
    if stored != found:
        raise CodecError(offset + 17, "batch.crc", f"{stored:08x} stored, {found:08x} computed")
    if last_offset_delta < 0:
        raise CodecError(offset + 23, "batch.last_offset_delta", f"{last_offset_delta}")
    return BatchSpan(base_offset, base_offset + last_offset_delta, leader_epoch, size)


def read_batch(buffer: bytes, offset: int = 0) -> tuple[RecordBatch, int]:
    """Decodes the batch that starts at byte `offset` of the buffer, and verifies its checksum. Returns the batch and
    the byte offset at which the batch ends.

    Raises:
        Truncated: The buffer ends within the batch, which can happen in a Fetch response.
        CodecError: The batch is malformed, its checksum does not match, or its records are compressed.
    """
    header = read_batch_header(buffer, offset)
    end = offset + read_batch_span(buffer, offset).size  # which also verifies the checksum
    if header.compression != "none":
        raise CodecError(offset + 21, "batch.attributes", f"the records are compressed with {header.compression}")
    body = bytes(buffer[offset + HEADER_BYTES : end])
    records, at = [], 0
    try:
        for _ in range(header.records_count):
            record, at = read_record(body, at)
            records.append(record)
    except CodecError as error:
        raise CodecError(offset + HEADER_BYTES + error.offset, f"batch.{error.field}", error.reason) from None
    if at != len(body):
        raise CodecError(offset + HEADER_BYTES + at, "batch", f"{len(body) - at} bytes after the last record")
    return RecordBatch(header=header, records=tuple(records)), end


def read_batches(buffer: bytes, *, partial: bool = False) -> Iterator[RecordBatch]:
    """Decodes and yields all record batches in the buffer.

    Args:
        buffer: For example the records of a Fetch response.
        partial: Whether the last batch may be incomplete, as in a Fetch response. Such a batch is ignored.

    Raises:
        CodecError: While iterating; see `read_batch`.
    """
    at = 0
    while at < len(buffer):
        if partial and (len(buffer) - at < PREFIX_BYTES or batch_size(buffer, at) > len(buffer) - at):
            return
        batch, at = read_batch(buffer, at)
        yield batch


def encode_batch(
    records: Iterable[LogRecord],
    *,
    base_offset: int,
    partition_leader_epoch: int,
    timestamp_ms: int,
    is_control: bool = False,
) -> bytes:
    """Encodes `records` as one record batch, and returns the bytes. The batch is not compressed, and has no producer
    id.

    Args:
        records: At least one record. `offset_delta` is replaced by the record's index, and `timestamp_delta` is kept.
        base_offset: The offset of the first record.
        partition_leader_epoch: The epoch of the leader that appends the batch.
        timestamp_ms: The time at which the batch was created. The records' timestamps are relative to it.
        is_control: Whether the batch holds control records.

    Raises:
        CodecError: There is no record, or a number is out of range.
    """
    numbered = [record._replace(offset_delta=delta) for delta, record in enumerate(records)]
    if not numbered:
        raise CodecError(0, "batch.records", "none; a batch has at least one record")
    body = b"".join(map(encode_record, numbered))
    latest = timestamp_ms + max(record.timestamp_delta for record in numbered)
    attributes = _CONTROL if is_control else 0
    try:
        checked = _CHECKED.pack(attributes, len(numbered) - 1, timestamp_ms, latest, -1, -1, -1, len(numbered)) + body
        length = HEADER_BYTES - PREFIX_BYTES + len(body)
        start = _PLACE.pack(base_offset, length, partition_leader_epoch)
    except struct.error as error:
        raise CodecError(0, "batch", str(error)) from None
    return b"".join((start, bytes((_MAGIC,)), _CRC.pack(crc32c(checked)), checked))


def encode_control_batch(
    records: Iterable[ControlRecord], *, base_offset: int, partition_leader_epoch: int, timestamp_ms: int
) -> bytes:
    """Encodes the control records `records` as one control batch, and returns the bytes. The remaining arguments give
    the values for the batch's header.

    These arguments have the same meaning as in `encode_batch`.

    Raises:
        CodecError: There is no record, or a value does not fit its field.
    """
    pairs = [encode_control_record(record.type, record.version, record.value) for record in records]
    return encode_batch(
        (LogRecord(key=key, value=value) for key, value in pairs),
        base_offset=base_offset,
        partition_leader_epoch=partition_leader_epoch,
        timestamp_ms=timestamp_ms,
        is_control=True,
    )


def with_offset_and_epoch(batch: bytes, base_offset: int, partition_leader_epoch: int) -> bytes:
    """Returns a copy of the batch with this base offset and partition leader epoch.

    The checksum stays valid, because it does not cover these two fields.

    Raises:
        CodecError: The batch is shorter than a header, or a number is out of range.
    """
    size = batch_size(batch, 0)
    try:
        return _PLACE.pack(base_offset, size - PREFIX_BYTES, partition_leader_epoch) + batch[_PLACE.size :]
    except struct.error as error:
        raise CodecError(0, "batch", str(error)) from None
