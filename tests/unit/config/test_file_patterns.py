"""`ca_file` as a pattern: which authorities are trusted, and the errors."""

import shutil
from pathlib import Path

import pytest

from tests.support.certificates import Authority
from tests.support.mounted_secret import mount
from tidegate.config.faults import ConfigError
from tidegate.config.sidecar import Ssl
from tidegate.config.tls import client_context


@pytest.fixture(autouse=True)
def secret(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    names = {"ca.crt": "new", "ca-2027.crt": "former", "user.crt": "user"}
    Path("password").write_text("secret")
    files = {file: Authority(tmp_path, name).ca_file for file, name in names.items()}
    mount(Path("tls"), files | {"ca.password": Path("password")})


def trusted(pattern):
    return {each["subject"][0][0][1] for each in client_context(Ssl(ca_file=pattern)).get_ca_certs()}


@pytest.mark.parametrize(
    ("pattern", "expected"),
    [
        ("tls/ca*.crt", {"new", "former"}),
        ("tls/ca-????.crt", {"former"}),
        ("tls/[bc]a.crt", {"new"}),
        ("*/ca.crt", {"new"}),
        ("n*.pem", {"new"}),
    ],
)
def test_matches_are_trusted(pattern, expected, tmp_path):
    assert trusted(pattern) == trusted(tmp_path / pattern) == expected


def test_existing_names_are_no_patterns():
    Path("tls").rename("[tls]")
    assert trusted("[tls]/ca*.crt") == {"new", "former"}
    shutil.copy("user.pem", "[tls]/ca*.crt")
    assert trusted("[tls]/ca*.crt") == {"user"}


@pytest.mark.parametrize("name", ["[tls]/gone.crt", "[tls]/gone/ca.crt"])
def test_missing_file_in_folder_with_brackets(name):
    Path("tls").rename("[tls]")
    with pytest.raises(ConfigError, match="cannot be read: No such file"):
        trusted(name)


def test_too_deep_pattern_is_refused():
    with pytest.raises(ConfigError, match=r"ca_file.*too many folders"):
        trusted("*/" * 1500 + "ca.crt")


def test_copies_folders_and_broken_links_do_no_harm():
    shutil.copy("new.pem", "tls/ca-copy.crt")
    Path("tls/ca-folder.crt").mkdir()
    Path("tls/ca-gone.crt").symlink_to("gone")
    assert trusted("tls/ca*.crt") == {"new", "former"}


@pytest.mark.parametrize(
    ("pattern", "error"),
    [
        ("tls/root*", "tls/root*: matches no file"),
        ("tls/my ca*", "tls/my ca*: matches no file"),
        ("gone/ca*.crt", "gone/ca*.crt: matches no file"),
        ("hunter*2", "ca_file: matches no file"),
        ("tls/ca*", "tls/ca.password: holds no certificate"),
    ],
)
def test_error_names_the_pattern_or_the_match(pattern, error):
    with pytest.raises(ConfigError) as raised:
        trusted(pattern)
    assert str(raised.value).startswith(error)


def test_matches_are_limited():
    for number in range(1001):
        Path(f"{number}.crt").touch()
    with pytest.raises(ConfigError, match="matches more than 1000 files"):
        trusted("*.crt")
