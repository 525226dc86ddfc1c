"""kcat reads the files of the unit tests as those tests say."""

import socket
import subprocess

import pytest

from tests.support.programs import program
from tests.support.waiting import PATIENCE_S
from tests.unit.config.clients.kcat_files import KEY_STORES, PASSWORDS, with_key_store

pytestmark = pytest.mark.ci


def kcat(file, *options):
    command = [program("kcat", "kcat"), "-F", file, *options]
    return subprocess.run(
        command, cwd=file.parent, capture_output=True, encoding="utf-8", timeout=PATIENCE_S, check=False
    )


@pytest.mark.parametrize(("text", "password"), PASSWORDS)
def test_login(tmp_path, text, password):
    file = tmp_path / "kcat.conf"
    file.write_bytes(text.encode())
    # With this option, kcat prints its settings and connects to nothing.
    settings = dict(line.partition(" = ")[::2] for line in kcat(file, "-X", "dump").stdout.splitlines())
    found = [settings[name] for name in ("metadata.broker.list", "sasl.mechanisms", "sasl.password")]
    assert found == ["127.0.0.1:9092", "PLAIN", password]


@pytest.mark.parametrize(
    ("settings", "password", "opens"),
    [
        *((*each, True) for each in KEY_STORES),
        ("ssl.key.password=secret\nssl.keystore.password=other", "secret", False),
    ],
)
def test_key_store(tmp_path, settings, password, opens):
    file = with_key_store(tmp_path, settings, password)
    with socket.create_server(("127.0.0.1", 0)) as silent:
        errors = kcat(file, "-L", "-m", "0.1", "-b", f"127.0.0.1:{silent.getsockname()[1]}").stderr
    assert ("Failed to acquire metadata" if opens else "PKCS#12 file") in errors
