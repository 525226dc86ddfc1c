"""Splitting a stream into frames, and recognising other protocols."""

import struct
from itertools import pairwise

import pytest

from tidegate.codec.errors import CodecError
from tidegate.codec.frames import FrameReader, add_piece, explain_prefix, frame

PAYLOADS = [b"first", b"", b"x" * 300, b"last"]
STREAM = b"".join(map(frame, PAYLOADS))


def read_all(reader: FrameReader, chunks: list[bytes]) -> list[bytes]:
    return [payload for chunk in chunks for payload in reader.feed(chunk)]


def test_frame_starts_with_the_size() -> None:
    assert frame(b"abc").hex() == "00000003616263"
    assert frame(b"").hex() == "00000000"


def test_any_split_into_two_chunks() -> None:
    for at in range(len(STREAM) + 1):
        assert read_all(FrameReader(300), [STREAM[:at], STREAM[at:]]) == PAYLOADS, at


@pytest.mark.parametrize("step", [1, 2, 3, 5, 7, 64])
def test_small_chunks(step: int) -> None:
    chunks = [STREAM[at : at + step] for at in range(0, len(STREAM), step)]
    reader = FrameReader(300)
    assert read_all(reader, chunks) == PAYLOADS
    assert reader.buffered_bytes == 0


def test_buffered_bytes_are_counted() -> None:
    reader = FrameReader(300)
    assert read_all(reader, [STREAM[:7]]) == []
    assert (reader.buffered_bytes, reader.first_bytes) == (7, STREAM[:7])


def test_bytes_are_kept_without_iteration() -> None:
    reader = FrameReader(300)
    reader.feed(STREAM[:20])
    assert list(reader.feed(STREAM[20:])) == PAYLOADS


def test_iteration_can_be_resumed() -> None:
    reader = FrameReader(300)
    assert next(reader.feed(STREAM)) == PAYLOADS[0]
    assert list(reader.feed(b"")) == PAYLOADS[1:]


@pytest.mark.parametrize("size", [-1, -(2**31), 301, 2**31 - 1])
def test_invalid_frame_size_is_refused(size: int) -> None:
    reader = FrameReader(300)
    with pytest.raises(CodecError, match=f"{size} bytes; the limit is 300") as caught:
        list(reader.feed(struct.pack(">i", size)))
    assert caught.value.field == "frame.size"


def test_invalid_size_is_reported_after_the_frames_before_it() -> None:
    reader = FrameReader(300)
    payloads: list[bytes] = []
    with pytest.raises(CodecError, match="limit"):
        payloads.extend(reader.feed(STREAM + b"GET / HTTP/1.1\r\n"))
    assert (payloads, explain_prefix(reader.first_bytes)) == (PAYLOADS, "http")
    with pytest.raises(CodecError, match="limit"):
        list(reader.feed(STREAM))
    assert reader.first_bytes == b"GET / HTTP/1.1\r\n"
    assert reader.buffered_bytes == len(b"GET / HTTP/1.1\r\n")


def test_frame_size_limit_is_inclusive() -> None:
    assert read_all(FrameReader(5), [frame(b"12345")]) == [b"12345"]


@pytest.mark.parametrize(
    ("first_bytes", "cause"),
    [
        ("16030100", "tls_hello"),
        ("160301", "tls_hello"),
        ("16030302", "tls_hello"),
        ("15030300", "tls_alert"),
        ("15030100020228", "tls_alert"),
        ("16020100", None),
        ("16030900", None),
        ("1603", None),
        ("00000020", None),
        ("", None),
    ],
)
def test_tls_is_recognised(first_bytes: str, cause: str | None) -> None:
    assert explain_prefix(bytes.fromhex(first_bytes)) == cause


@pytest.mark.parametrize(
    "first_bytes",
    [
        b"GET / HTTP/1.1",
        b"GET ",
        b"POST",
        b"PUT /x",
        b"HEAD",
        b"DELETE /",
        b"OPTI",
        b"HTTP/1.0 400",
        b"HTTP",
        b"PRI * HTTP/2.0",
    ],
)
def test_http_is_recognised(first_bytes: bytes) -> None:
    assert explain_prefix(first_bytes) == "http"


@pytest.mark.parametrize("first_bytes", [b"GET", b"GETX", b"get ", b"HTTP/2", b"POSTER"])
def test_similar_bytes_are_not_taken_for_http(first_bytes: bytes) -> None:
    assert explain_prefix(first_bytes) is None


def test_limit_can_change_between_frames() -> None:
    reader = FrameReader(5)
    payloads = reader.feed(frame(b"small") + frame(b"larger"))
    assert next(payloads) == b"small"
    reader.accept_up_to(6)
    assert list(payloads) == [b"larger"]
    with pytest.raises(CodecError, match="7 bytes; the limit is 6"):
        list(reader.feed(frame(b"largest")))


@pytest.mark.parametrize("after", [b"", b"\0", frame(b"next")])
def test_long_and_short_chunks_make_one_frame(after):
    payload = bytes(range(256)) * 400
    reader, stream, payloads = FrameReader(len(payload)), frame(payload) + after, []
    for start, end in pairwise((0, 2, 10, 30_000, 30_001, 30_005, 80_000, len(stream))):
        payloads += reader.feed(stream[start:end])
    assert payloads == ([payload, b"next"] if len(after) > 1 else [payload])
    assert reader.buffered_bytes == len(after) % len(frame(b"next"))


def test_long_frame_is_buffered_in_pieces() -> None:
    """Growing a single buffer to megabytes blocks the event loop for milliseconds."""
    pieces = []
    for _ in range(400):
        add_piece(pieces, bytes(10_000))
    assert max(map(len, pieces)) < 400_000
    for _ in range(1000):
        add_piece(pieces, b"x")
    assert len(pieces) <= 15
    assert b"".join(pieces) == bytes(4_000_000) + b"x" * 1000
