"""Configuration files and secrets: limits, and errors without content."""

from __future__ import annotations

import traceback
from pathlib import Path

import pytest

from tidegate.config.faults import ConfigError
from tidegate.config.files import DOCUMENT_BYTES_MAX, SECRET_BYTES_MAX, read_secret, read_text


@pytest.mark.parametrize(
    ("content", "secret"),
    [
        (b"hunter2", "hunter2"),
        (b"hunter2\n", "hunter2"),
        (b"hunter2\r\n", "hunter2"),
        (b"hunter2\n\n", "hunter2"),
        (b" hunter2 ", " hunter2 "),
        (b"hunter2\r", "hunter2"),
        (b"\xef\xbb\xbfhunter2\r\n", "hunter2"),
        ("gehëim".encode(), "gehëim"),
        (b"x" * SECRET_BYTES_MAX, "x" * SECRET_BYTES_MAX),
    ],
)
def test_trailing_newline_of_a_secret_is_removed(tmp_path: Path, content: bytes, secret: str) -> None:
    path = tmp_path / "secret"
    path.write_bytes(content)
    assert read_secret(path) == secret


@pytest.mark.parametrize(
    ("content", "reason"),
    [
        (b"", "is empty; it must hold a secret"),
        (b"\n", "is empty; it must hold a secret"),
        (b"hunter2\xff", "must be UTF-8 text, but the byte at offset 7 is not; save the file as UTF-8"),
        *(
            ("hunter2".encode(encoding), "is UTF-16, or is not text; save the file as UTF-8")
            for encoding in ("utf-16", "utf-16-le", "utf-16-be")
        ),
        (b"x" * (SECRET_BYTES_MAX + 1), "must be at most 65536 bytes"),
    ],
)
def test_invalid_secret_is_not_printed(tmp_path: Path, content: bytes, reason: str) -> None:
    path = tmp_path / "secret"
    path.write_bytes(content)
    with pytest.raises(ConfigError) as caught:
        read_secret(path)
    assert str(caught.value) == f"{path}: {reason}"
    assert caught.value.__context__ is None
    assert "hunter2" not in "".join(traceback.format_exception(caught.value))


@pytest.mark.parametrize(
    ("name", "reason"),
    [
        ("gone", "cannot be read: No such file or directory"),
        (".", "cannot be read: Is a directory"),
        ("a\0b", "cannot be read: not a file name"),
    ],
)
def test_unreadable_file(tmp_path: Path, name: str, reason: str) -> None:
    path = tmp_path / name
    for read in (read_secret, read_text):
        with pytest.raises(ConfigError) as caught:
            read(path)
        assert str(caught.value) == f"{path}: {reason}".replace("\0", "\\x00")


def test_endless_file_is_read_up_to_the_limit() -> None:
    with pytest.raises(ConfigError, match=f"/dev/zero: must be at most {DOCUMENT_BYTES_MAX} bytes"):
        read_text("/dev/zero")
