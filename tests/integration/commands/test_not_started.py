"""If `run` never starts its COMMAND, it must not exit with a code that a pipeline takes for the COMMAND's answer."""

import socket
import subprocess
import sys

import pytest

from tests.support.waiting import PATIENCE_S
from tidegate.testing.embedded_kafka import EmbeddedKafka

pytestmark = pytest.mark.ci


@pytest.fixture(scope="module")
def bootstrap():
    with EmbeddedKafka() as cluster:
        yield cluster.bootstrap


def run(*arguments):
    command = [sys.executable, "-m", "tidegate", "run", *arguments]
    return subprocess.run(command, text=True, capture_output=True, timeout=PATIENCE_S, check=False)


def test_taken_port(bootstrap):
    with socket.create_server(("127.0.0.1", 0)) as taken:
        done = run("--bootstrap", bootstrap, "--listen", f"127.0.0.1:{taken.getsockname()[1]}", "--", "echo", "ran")
    assert (done.returncode, done.stdout) == (125, "")
    assert "Address already in use" in done.stderr


@pytest.mark.parametrize("option", ["--config", "--command-config"])
def test_missing_file(option, tmp_path):
    done = run(option, str(tmp_path / "missing"), "--", "echo", "ran")
    assert (done.returncode, done.stdout, done.stderr.count("No such file")) == (125, "", 1)


@pytest.mark.parametrize("code", [1, 2])
def test_own_code_of_the_command_is_unchanged(bootstrap, code):
    assert run("--bootstrap", bootstrap, "--", "sh", "-c", f"exit {code}").returncode == code
