"""`tidegate run -- COMMAND` on the embedded cluster: the command behaves as without it, and has a sidecar."""

import os
import pty
import re
import signal
import socket
import subprocess
import sys

import psutil
import pytest
from confluent_kafka.admin import NewTopic

from tests.support import raw_topics
from tests.support.backend import BackendThread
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
# Signals are forwarded in order, so a second SIGINT would be there before SIGUSR1.
INTERRUPTED = f"""
from signal import *
pthread_sigmask(SIG_BLOCK, [SIGINT, SIGUSR1])
print("waiting", flush=True)
sigwait([SIGINT])
print("interrupted", flush=True)
sigwait([SIGUSR1])
assert not sigpending()
{PROVISION}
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


@pytest.mark.ci
def test_two_commands_at_once_use_what_they_create(cluster, tmp_path):
    file = tmp_path / "sidecar.yaml"
    file.write_text(f"cluster: {{bootstrap_servers: '{cluster.bootstrap}'}}")
    both = [started("--config", file, "--", sys.executable, "-c", PROVISION) for _ in range(2)]
    assert [ended(process)[:2] for process in both] == [(0, "True\n")] * 2


@pytest.mark.ci
def test_arguments_input_and_exit_code_are_the_commands(cluster):
    script = 'printf "%s\\n" "$KAFKA_BOOTSTRAP_SERVERS" "$@"; cat; yes | head -1; exit 7'
    command = ("sh", "-c", script, "sh", "--to={bootstrap}", "$HOME {other} *")
    code, out, errors = ended(started("--bootstrap", cluster.bootstrap, "--", *command), "typed\n")
    address, *rest = out.splitlines()
    assert (code, rest) == (7, [f"--to={address}", "$HOME {other} *", "typed", "y"])
    assert f"tidegate ready: bootstrap {address}, security.protocol=PLAINTEXT" in errors
    brokers = " ".join(f"{n}={address}" for n, address in enumerate(cluster.bootstrap.split(","), 1))
    assert re.search(rf"^tidegate cluster: id \S+, brokers {brokers}\ntidegate ready: ", errors, re.MULTILINE)
    assert "Broken pipe" not in errors
    with pytest.raises(ConnectionRefusedError):
        socket.create_connection(tuple(address.split(":")))


def test_what_was_acknowledged_at_once_is_in_effect_when_run_and_factory_end():
    creates = PROVISION.rsplit("print", 1)[0] + "print(name)"
    with BackendThread() as cluster:
        cluster.lag(1000, broker=3)
        options = ("--bootstrap", cluster.bootstrap, "--write-barrier", "on_use")
        code, out, errors = ended(started(*options, "--", sys.executable, "-c", creates))
        assert code == 0, errors
        assert raw_topics.partition(cluster.nodes[3], out.strip()) is not None, errors
        with Factory(ConsistencyContextStore(), cluster.bootstrap, write_barrier="on_use") as factory:
            factory.admin().create_topics([NewTopic("orders", 1)])["orders"].result(PATIENCE_S)
        assert raw_topics.partition(cluster.nodes[3], "orders") is not None


@pytest.mark.parametrize("send", [os.kill, os.killpg], ids=["to our process", "to the group"])
def test_a_signal_arrives_once_and_the_command_still_has_kafka(cluster, send):
    process = started("--bootstrap", cluster.bootstrap, "--", sys.executable, "-c", INTERRUPTED)
    process.stdout.readline()
    send(process.pid, signal.SIGINT)
    process.stdout.readline()
    process.send_signal(signal.SIGUSR1)
    code, out, errors = ended(process)
    assert (code, out) == (0, "True\n"), errors
    assert "no client" not in errors


def test_the_command_has_the_terminal_and_gets_ctrl_c_once(cluster):
    ours, theirs = pty.openpty()
    login = "import os, sys; os.login_tty(0); os.execv(sys.executable, [sys.executable, *sys.argv[1:]])"
    command = (sys.executable, "-c", f"assert open('/dev/tty').readline() == 'yes\\n'\n{INTERRUPTED}")
    run = ("-m", "tidegate", "run", "--bootstrap", cluster.bootstrap, "--", *command)
    with subprocess.Popen([sys.executable, "-c", login, *run], stdin=theirs) as process, open(ours, "r+b", 0) as screen:
        os.close(theirs)
        for typed, shown in ((b"yes\n", b"waiting"), (b"\x03", b"interrupted")):
            screen.write(typed)
            assert any(shown in line for line in screen)
        process.send_signal(signal.SIGUSR1)
        assert any(b"True" in line for line in screen)
        assert process.wait(PATIENCE_S) == 0


@pytest.mark.parametrize("signum", [signal.SIGTERM, signal.SIGKILL], ids=lambda signum: signum.name)
def test_a_fatal_signal_ends_command_and_sidecar(cluster, signum):
    process = started("--bootstrap", cluster.bootstrap, "--", "sh", "-c", "echo; exec sleep 3600")
    process.stdout.readline()
    process.send_signal(signum)
    # The command and the sidecar have standard error, which is read to its end.
    assert ended(process)[0] == -signum


def test_no_command_starts_if_run_is_killed_before_it_could_end_one():
    program = (
        "import os, signal, socket; from tidegate.cli.run_signals import run_child\n"
        "socket.socketpair = lambda: os.kill(os.getpid(), signal.SIGKILL)\n"
        "run_child(lambda: os.write(1, b'started'), print)"
    )
    result = subprocess.run([sys.executable, "-c", program], capture_output=True, timeout=PATIENCE_S, check=False)
    assert (result.returncode, result.stdout) == (-signal.SIGKILL, b"")


def sidecar_of(process):
    (sidecar,) = (child for child in psutil.Process(process.pid).children() if os.getsid(child.pid) == child.pid)
    return sidecar


def test_the_signal_for_an_upgrade_leaves_the_sidecar_of_a_command_running(cluster):
    process = started("--bootstrap", cluster.bootstrap, "--", "sh", "-c", "echo; exec sleep 3600")
    process.stdout.readline()
    sidecar_of(process).send_signal(signal.SIGUSR2)
    process.terminate()
    assert "has died" not in ended(process)[-1]


def test_run_ends_only_after_its_sidecar(cluster):
    process = started("--bootstrap", cluster.bootstrap, "--", "sh", "-c", "echo; read line; exit 7")
    process.stdout.readline()
    sidecar = sidecar_of(process)
    sidecar.suspend()
    print(file=process.stdin, flush=True)
    assert process.stdout.read() == ""
    with pytest.raises(subprocess.TimeoutExpired):
        process.wait(0.3)
    sidecar.resume()
    assert process.wait(PATIENCE_S) == 7
    assert not sidecar.is_running()
    ended(process)


def test_the_death_of_the_sidecar_is_reported_at_once(cluster):
    process = started("--bootstrap", cluster.bootstrap, "--", "sh", "-c", "echo; read line; exit 7")
    process.stdout.readline()
    sidecar_of(process).kill()
    assert any("the sidecar has died (signal 9)" in line for line in process.stderr)
    assert ended(process, "\n")[0] == 7


def test_a_command_that_goes_past_the_sidecar_is_warned(cluster):
    code, _, errors = ended(started("--bootstrap", cluster.bootstrap, "--", "true"))
    assert code == 0
    assert "no client sent a request to the sidecar" in errors


@pytest.mark.parametrize("closed", [(0,), (1,), (0, 1, 2)], ids=str)
def test_standard_streams_may_be_closed(cluster, closed):
    are_closed = f"import sys; assert not any((sys.stdin, sys.stdout, sys.stderr)[n] for n in {closed})"
    command = (sys.executable, "-c", are_closed + PROVISION)
    run = (sys.executable, "-m", "tidegate", "run", "--bootstrap", cluster.bootstrap, "--", *command)
    shell = ["sh", "-c", f'exec "$@" {" ".join(f"{number}>&-" for number in closed)}', "sh", *run]
    done = subprocess.run(shell, capture_output=True, text=True, timeout=PATIENCE_S, check=False)
    assert done.returncode == 0, done.stderr
    assert "died" not in done.stderr


def test_a_command_that_cannot_start_has_the_exit_code_of_a_shell(cluster, tmp_path):
    script = tmp_path / "provision.sh"
    arguments = ("--bootstrap", cluster.bootstrap, "--", script)
    assert ended(started(*arguments)) == (127, "", f"tidegate: {script}: command not found\n")
    script.write_text("#!/bin/sh\n")
    code, _, errors = ended(started(*arguments))
    assert code == 126
    assert f"cannot run {script}: Permission denied" in errors
    assert "no client" not in errors


def test_the_command_does_not_run_without_its_sidecar(cluster):
    code, out, errors = ended(started("--bootstrap", cluster.bootstrap, "--level", "high", "--", "echo", "ran"))
    assert (code, out, errors.count("--level")) == (125, "", 1)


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
    assert code == 125
    assert "Address already in use" in errors
