"""Decodes the input of `tidegate inspect`, to show each field with its name and value. The input has one of three
formats: Kafka requests and responses (frames) as hexadecimal text, a capture of TCP traffic, or a Kafka log segment.

This package is pure like the rest of the codec, and is never used on the hot path. The tree of a message is built from
the same table as its decoder, and `render.line` formats it. Credentials are not shown (`secrets`).

    text        text_input ------------------.
    capture     pcap > streams > conversation > frame > body > model > render
    segment     segment > batches > records ---------'

Read `model` first. `capture_files` reads the packets for `pcap`, and `compression` decompresses batches.
"""

from collections.abc import Iterator

from tidegate.codec.inspect.capture_files import is_capture
from tidegate.codec.inspect.conversation import pcap_sections
from tidegate.codec.inspect.model import Fault, Section, UnreadableInput
from tidegate.codec.inspect.segment import looks_like_segment, segment_sections
from tidegate.codec.inspect.text_input import is_text, lines_of, text_sections

__all__ = ["START_BYTES", "Fault", "UnreadableInput", "sections"]

START_BYTES = 4096
"""The number of bytes at the start of a file that `sections` needs to detect the format, or to reject the file."""
_PACKED = {b"\x1f\x8b": "gzip", b"PK\3\4": "zip", b"\x28\xb5\x2f\xfd": "zstd", b"\xfd7zXZ": "xz", b"BZh": "bzip2"}


def sections(buffer: bytes, *, ports: frozenset[int] = frozenset(), is_metadata: bool = False) -> Iterator[Section]:
    """Decodes the input, and returns one `Section` (a block of output) for each frame or record batch. The format of
    the input is detected automatically: a packet capture, a log segment or text.

    Args:
        buffer: The whole input. It can be any object that can be sliced like bytes, such as a memory-mapped file.
        ports: For a capture, the ports of the brokers. If it is empty, all TCP connections are read.
        is_metadata: For a log segment, whether the record values are metadata records.

    Raises:
        UnreadableInput: The input has none of these formats. It is also raised during the iteration, if the rest of the
            input cannot be read.
    """
    start = bytes(buffer[:START_BYTES])
    if not start:
        raise UnreadableInput("empty; text with frames, a pcap file or a log segment is expected")
    if is_capture(start):
        return pcap_sections(buffer, ports)
    if looks_like_segment(start):
        return segment_sections(buffer, is_metadata=is_metadata)
    for magic, name in _PACKED.items():
        if start.startswith(magic):
            raise UnreadableInput(f"compressed with {name}; unpack it first")
    if not is_text(start):
        raise UnreadableInput("neither text with frames, nor a pcap or pcapng file, nor a log segment")
    return text_sections(lines_of(buffer))
