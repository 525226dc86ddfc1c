"""The users file: parsing, and errors that do not show the line."""

from pathlib import Path

import pytest

from tidegate.config import users
from tidegate.config.faults import ConfigError
from tidegate.config.users import read_users


def written(folder: Path, text: str) -> Path:
    path = folder / "users"
    path.write_text(text)
    return path


def test_users_file(tmp_path: Path) -> None:
    path = written(tmp_path, "# who may come in\nann:one two\n\nbob:a:b\n")
    assert read_users(path) == {"ann": "one two", "bob": "a:b"}


def test_only_line_ends_divide_the_file(tmp_path: Path) -> None:
    path = written(tmp_path, "ann:a\fb:c\r\nbob:d\reve:e\n")
    assert read_users(path) == {"ann": "a\fb:c", "bob": "d", "eve": "e"}


@pytest.mark.parametrize(
    ("text", "fault"),
    [
        ("ann:one\nSECRET\n", "2: must be NAME:PASSWORD"),
        (":SECRET\n", "1: must be NAME:PASSWORD"),
        ("SECRET:\n", "1: must be NAME:PASSWORD"),
        ("SECRET:x\0y\n", "1: must be NAME:PASSWORD"),
        ("ann:one\nbob:two\nann:SECRET\n", "3: names a user for the second time"),
    ],
)
def test_errors_have_the_line_number_but_not_the_line(tmp_path: Path, text: str, fault: str) -> None:
    path = written(tmp_path, text)
    with pytest.raises(ConfigError) as caught:
        read_users(path)
    assert str(caught.value) == f"{path}:{fault}"


def test_no_users_and_too_many_users(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    with pytest.raises(ConfigError, match="names no user"):
        read_users(written(tmp_path, "# nobody yet\n"))
    monkeypatch.setattr(users, "USERS_MAX", 1)
    with pytest.raises(ConfigError, match=":2: exceeds the limit of 1 users"):
        read_users(written(tmp_path, "a:1\nb:2\n"))
