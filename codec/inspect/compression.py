"""Expands the records of a compressed batch, up to a limit: a few kilobytes can stand for gigabytes."""

import mmap
from collections.abc import Iterator
from typing import Final

import cramjam

from tidegate.codec.errors import CodecError
from tidegate.codec.log.batches import Compression

EXPANDED_BYTES_MAX: Final = 64 << 20
_XERIAL: Final = b"\x82SNAPPY\0"
_XERIAL_HEADER_BYTES: Final = 16


def expand(compression: Compression, data: bytes, offset: int) -> bytes | None:
    """The expanded bytes; None if they are more than `EXPANDED_BYTES_MAX`.

    Raises:
        CodecError: The data is damaged; the error has this `offset`.
    """
    # Pages of a mapping take memory only once they are written.
    with mmap.mmap(-1, EXPANDED_BYTES_MAX) as mapped, memoryview(mapped) as out:
        try:
            if compression != "snappy":
                return mapped[: getattr(cramjam, compression).decompress_into(data, out)]
            size = 0
            for block in _snappy_blocks(data):
                if size + cramjam.snappy.decompress_raw_len(block) > EXPANDED_BYTES_MAX:
                    return None
                size += cramjam.snappy.decompress_raw_into(block, out[size:])
            return mapped[:size]
        except cramjam.DecompressionError as error:
            if "failed to write whole buffer" in str(error):
                return None
            raise CodecError(offset, "batch.records", f"not valid {compression}: {error}") from None


def _snappy_blocks(data: bytes) -> Iterator[bytes]:
    """librdkafka writes one bare block; Java a header, then blocks with their sizes."""
    if not data.startswith(_XERIAL):
        yield data
        return
    end = _XERIAL_HEADER_BYTES
    while end < len(data):
        start = end + 4
        end = start + int.from_bytes(data[end:start])
        yield data[start:end]
