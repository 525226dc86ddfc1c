"""`tidegate run -- COMMAND` on the embedded cluster: the command behaves as without it, and has a sidecar."""

import os
import signal
import socket
import subprocess
import sys

import pytest

from tests.support.waiting import PATIENCE_S
from tidegate import ConsistencyContextStore, Factory
from tidegate.backend.cluster_settings import embedded
from tidegate.backend.net.listener.security import Security
from tidegate.testing.embedded_kafka import EmbeddedKafka

pytestmark = pytest.mark.slow

PROVISION = """
import os, sys
from confluent_kafka.admin import AdminClient, NewTopic
admin = AdminClient({"bootstrap.servers": os.environ["KAFKA_BOOTSTRAP_SERVERS"]})
name = f"of-{os.getpid()}"
admin.create_topics([NewTopic(name, 1)])[name].result()
print(name in admin.list_topics(timeout=60).topics)
"""


@pytest.fixture(scope="module")
def cluster():
    with EmbeddedKafka() as running:
        running.lag(300)
        yield running


def started(*arguments):
    pipes = dict.fromkeys(("stdin", "stdout", "stderr"), subprocess.PIPE)
    command = [sys.executable, "-m", "tidegate", "run", *map(str, arguments)]
    return subprocess.Popen(command, text=True, start_new_session=True, **pipes)


def ended(process, text=""):
    out, errors = process.communicate(text, PATIENCE_S)
    return process.returncode, out, errors


def test_two_commands_at_once_use_what_they_create(cluster, tmp_path):
    file = tmp_path / "sidecar.yaml"
    file.write_text(f"cluster: {{bootstrap_servers: '{cluster.bootstrap}'}}")
    both = [started("--config", file, "--", sys.executable, "-c", PROVISION) for _ in range(2)]
    assert [ended(process)[:2] for process in both] == [(0, "True\n")] * 2


def test_arguments_input_and_exit_code_are_the_commands(cluster):
    script = 'printf "%s\\n" "$KAFKA_BOOTSTRAP_SERVERS" "$@"; cat; yes | head -1; exit 7'
    command = ("sh", "-c", script, "sh", "--to={bootstrap}", "$HOME {other} *")
    code, out, errors = ended(started("--bootstrap", cluster.bootstrap, "--", *command), "typed\n")
    address, *rest = out.splitlines()
    assert (code, rest) == (7, [f"--to={address}", "$HOME {other} *", "typed", "y"])
    assert f"tidegate ready: bootstrap {address}, security.protocol=PLAINTEXT" in errors
    assert "Broken pipe" not in errors
    with pytest.raises(ConnectionRefusedError):
        socket.create_connection(tuple(address.split(":")))


def test_an_interrupted_command_still_has_kafka(cluster):
    waits = "import signal; signal.pthread_sigmask(signal.SIG_BLOCK, [2]); print(flush=True); signal.sigwait([2])"
    once = "assert not signal.sigpending()"
    process = started("--bootstrap", cluster.bootstrap, "--", sys.executable, "-c", waits + PROVISION + once)
    process.stdout.readline()
    os.killpg(process.pid, signal.SIGINT)
    assert ended(process)[:2] == (0, "True\n")


def test_a_command_that_cannot_start_has_the_exit_code_of_a_shell(cluster, tmp_path):
    script = tmp_path / "provision.sh"
    arguments = ("--bootstrap", cluster.bootstrap, "--", script)
    assert ended(started(*arguments)) == (127, "", f"tidegate: {script}: command not found\n")
    script.write_text("#!/bin/sh\n")
    code, _, errors = ended(started(*arguments))
    assert code == 126
    assert f"cannot run {script}: Permission denied" in errors


def test_the_command_does_not_run_without_its_sidecar(cluster):
    code, out, errors = ended(started("--bootstrap", cluster.bootstrap, "--level", "high", "--", "echo", "ran"))
    assert (code, out, errors.count("--level")) == (2, "", 1)


@pytest.mark.parametrize("identity", ["client", "sidecar"])
def test_a_wrong_password_is_reported_without_waiting(identity, tmp_path, monkeypatch):
    monkeypatch.setattr("tidegate.child_sidecar.START_TIMEOUT_S", 3600)
    file = tmp_path / "client.properties"
    file.write_text("security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\nsasl.username=a\nsasl.password=wrong\n")
    security = Security(protocol="SASL_PLAINTEXT", passwords={"a": "right"})
    with EmbeddedKafka(embedded(controllers=1, security=security)) as cluster:
        with pytest.raises(ConnectionError, match="password"):
            Factory(ConsistencyContextStore(), cluster.bootstrap, command_config=file, identity=identity)
        options = ("--bootstrap", cluster.bootstrap, "--command-config", file, "--identity", identity)
        code, out, errors = ended(started(*options, "--", "echo", "ran"))
    assert (code, out) == (3, "")
    assert "password" in errors.splitlines()[-1]


def test_properties_from_a_pipe_are_read_once(cluster):
    with socket.create_server(("127.0.0.1", 0)) as taken:
        options = ("--command-config", "/dev/stdin", "--listen", f"127.0.0.1:{taken.getsockname()[1]}")
        code, _, errors = ended(started(*options, "--", "true"), f"bootstrap.servers={cluster.bootstrap}")
    assert code == 2
    assert "Address already in use" in errors
