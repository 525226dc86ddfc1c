"""`tidegate run`: invalid usage, and the life cycle of a real process."""

import asyncio
import json
import os
import signal
import socket
import sys
from pathlib import Path

import pytest
from click.testing import CliRunner, Result

from tests.support.fake_broker import FakeCluster
from tests.support.kafka.ports import free_ports
from tests.support.waiting import PATIENCE_S
from tidegate.cli.group import tidegate
from tidegate.sidecar.core_settings import gate_settings

ROOT = Path(__file__).parents[3]


def run(*arguments: str) -> Result:
    return CliRunner().invoke(tidegate, ("run", *arguments), prog_name="tidegate")


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        ((), "specify the cluster: --config FILE, --command-config FILE or --bootstrap HOST:PORT"),
        (
            ("--listen", "127.0.0.1:1"),
            "specify the cluster: --config FILE, --command-config FILE or --bootstrap HOST:PORT",
        ),
        (("--config", "x", "--bootstrap", "b:1"), "--bootstrap cannot be combined with --config: set it in the file"),
        (("--config", "x", "--admin", "b:1"), "--admin cannot be combined with --config: set it in the file"),
    ],
)
def test_config_file_excludes_options(arguments: tuple[str, ...], message: str) -> None:
    result = run(*arguments)
    assert (result.exit_code, result.stdout) == (2, "")
    assert f"Error: {message}" in result.stderr


def test_errors_of_options_name_the_option() -> None:
    result = run("--bootstrap", "9092", "--node-ports", "9", "--level", "all", "--write-barrier", "all")
    assert (result.exit_code, result.stdout) == (2, "")
    assert result.stderr.splitlines() == [
        "--bootstrap: must be HOST:PORT",
        "--node-ports: must be FIRST-LAST, for example 19101-19199",
        "--level: must be eventual, session or linearizable",
        "--write-barrier: must be none, visible, effective, on_use or auto",
    ]


def test_errors_of_a_file_have_line_numbers(tmp_path: Path) -> None:
    path = tmp_path / "sidecar.yaml"
    path.write_text("cluster:\n  bootstrap_servers: [9092]\n")
    result = run("--config", str(path))
    assert (result.exit_code, result.stderr) == (2, f"{path}:2: cluster.bootstrap_servers[0]: must be HOST:PORT\n")


@pytest.mark.parametrize(
    ("line", "code"),
    [
        ("run -- terraform plan", 125),
        ("run --bootstrap 127.0.0.1:9 terraform plan -detailed-exitcode", 125),
        ("run --bootstrap=127.0.0.1:9 terraform -chdir=a plan", 125),
        ("run --bootstrap 127.0.0.1:9 psql -h database", 125),
        ("run --bootstrp 127.0.0.1:9 -- terraform", 125),
        ("run --bootstrap 127.0.0.1:9 --timeout -- terraform", 125),
        ("run --bootstrap 127.0.0.1:9 --brokers 0 -- terraform", 125),
        ("run --bootstrap 127.0.0.1:9 --brokers 3 --", 125),
        ("run --config a --level session -- terraform", 125),
        ("--bootstrap 127.0.0.1:9 run -- terraform", 125),
        ("--bootstrap 127.0.0.1:9 run terraform plan", 125),
        ("run --bootstrap 127.0.0.1:9 --verbose", 2),
        ("run --bootstrap-server 127.0.0.1:9 --brokers 3", 2),
        ("run --bootstrap=127.0.0.1:9 --timeout=never", 2),
        ("run --bootstrap", 2),
        ("--bootstrap 127.0.0.1:9 run", 2),
        ("wait --bootstrap 127.0.0.1:9 -- terraform", 2),
    ],
)
def test_usage_error_exits_with_125_unless_there_is_clearly_no_command(line: str, code: int) -> None:
    result = CliRunner().invoke(tidegate, line.split())
    assert (result.exit_code, "Error: " in result.stderr) == (code, True)


@pytest.mark.parametrize("command", [(), ("",), ("", "plan")], ids=repr)
def test_an_empty_command_is_a_usage_error(command: tuple[str, ...]) -> None:
    result = run("--bootstrap", "127.0.0.1:9", "--", *command)
    assert (result.exit_code, "the COMMAND after -- is empty" in result.stderr) == (125, True)


@pytest.mark.parametrize(
    ("options", "expected"),
    [
        ((), (3000, 20_000)),
        (("--wait-timeout", "3s"), (3000, None)),
        (("--wait-timeout", "1.001"), (1001, None)),
        (("--wait-timeout", "100ms"), (100, None)),
        (("--wait-timeout", "5m"), (300_000, None)),
    ],
)
def test_wait_timeout_acts_like_its_key(options, expected, monkeypatch):
    configs = []
    monkeypatch.setattr("tidegate.sidecar.process.run", lambda config, _file: configs.append(config) or 0)
    assert run("--bootstrap", "127.0.0.1:9", *options).exit_code == 0
    settings = gate_settings(configs[0])
    assert (settings.wait_timeout_ms, settings.busy_timeout_ms) == expected


@pytest.mark.parametrize(
    ("options", "message"),
    [
        (("--bootstrap", "127.0.0.1:9", "--wait-timeout", "5000"), "must be from 100ms to 300s"),
        (("--bootstrap", "127.0.0.1:9", "--wait-timeout", "99ms"), "must be from 100ms to 300s"),
        (("--config", "x", "--wait-timeout", "5s"), "--wait-timeout cannot be combined with --config"),
    ],
)
def test_invalid_wait_timeout(options, message):
    result = run(*options)
    assert (result.exit_code, message in result.stderr) == (2, True)


class Process:
    """A process `tidegate run ...`; not in development mode, where asyncio warns about slow callbacks."""

    def __init__(self, process: asyncio.subprocess.Process) -> None:
        self.process = process

    @classmethod
    async def start(cls, *arguments: str) -> "Process":
        command = (sys.executable, "-W", "always", "-m", "tidegate", "run", *arguments)
        clean = {name: value for name, value in os.environ.items() if not name.startswith("PYTHON")}
        return cls(
            await asyncio.create_subprocess_exec(
                *command,
                cwd=ROOT,
                env=clean,
                stdin=asyncio.subprocess.DEVNULL,
                stdout=asyncio.subprocess.PIPE,
                stderr=asyncio.subprocess.PIPE,
            )
        )

    async def wait_for(self, word: str) -> str:
        """Returns the first line of standard error that contains the word."""
        assert self.process.stderr is not None
        try:
            async with asyncio.timeout(PATIENCE_S):
                while line := (await self.process.stderr.readline()).decode():
                    if word in line:
                        return line
        except TimeoutError:
            self.process.kill()
            await self.process.wait()
            raise
        raise AssertionError(f"the process ended before it printed {word!r}")

    async def end(self, signum: int | None = None) -> tuple[int, str, str]:
        """Returns the exit code, standard output, and the rest of standard error."""
        if signum is not None:
            self.process.send_signal(signum)
        try:
            async with asyncio.timeout(PATIENCE_S):
                out, err = await self.process.communicate()
        except TimeoutError:
            self.process.kill()
            await self.process.wait()
            raise
        assert self.process.returncode is not None
        return self.process.returncode, out.decode(), err.decode()


@pytest.mark.parametrize("signum", [signal.SIGTERM, signal.SIGINT])
async def test_prints_ready_line_and_exits_0(signum: int) -> None:
    port, admin, *nodes = free_ports(4)
    async with FakeCluster(1) as cluster:
        process = await Process.start(
            *("--bootstrap", str(cluster.brokers[1].address), "--listen", f"127.0.0.1:{port}"),
            *("--node-ports", f"{nodes[0]}-{nodes[-1]}", "--admin", f"127.0.0.1:{admin}"),
        )
        line = await process.wait_for("tidegate cluster")
        assert line == f"tidegate cluster: id fake, brokers 1={cluster.brokers[1].address}\n"
        line = await process.wait_for("ready")
        assert line == (
            f"tidegate ready: bootstrap 127.0.0.1:{port}, nodes 1=127.0.0.1:{nodes[0]}, admin 127.0.0.1:{admin}\n"
        )
        assert await process.end(signum) == (0, "", "")


@pytest.mark.ci
async def test_a_cluster_id_stays_on_its_line() -> None:
    port, admin, node = free_ports(3)
    async with FakeCluster(1, cluster_id="a\nb") as cluster:
        process = await Process.start(
            *("--bootstrap", str(cluster.brokers[1].address), "--listen", f"127.0.0.1:{port}"),
            *("--node-ports", f"{node}-{node}", "--admin", f"127.0.0.1:{admin}"),
        )
        assert r"id a\nb, brokers" in await process.wait_for("tidegate cluster")
        assert (await process.end(signal.SIGTERM))[0] == 0


@pytest.mark.ci
async def test_every_line_is_json_if_configured(tmp_path: Path) -> None:
    port, admin, first, last = sorted(free_ports(4))
    async with FakeCluster(1) as cluster:
        config = {
            "cluster": {"bootstrap_servers": [str(cluster.brokers[1].address)]},
            "listeners": [{"bind": f"127.0.0.1:{port}", "node_ports": f"{first}-{last}"}],
            "admin": {"bind": f"127.0.0.1:{admin}"},
            "logging": {"format": "json", "level": "error"},
        }
        file = tmp_path / "sidecar.yaml"
        file.write_text(json.dumps(config))
        process = await Process.start("--config", str(file))
        assert json.loads(await process.wait_for("cluster"))["message"].startswith("tidegate cluster: id fake")
        assert json.loads(await process.wait_for("ready"))["message"].startswith("tidegate ready: bootstrap")
        assert await process.end(signal.SIGTERM) == (0, "", "")


@pytest.mark.ci
async def test_signal_while_waiting_for_a_cluster() -> None:
    port, admin, node, unused = free_ports(4)
    process = await Process.start(
        *("--bootstrap", f"127.0.0.1:{unused}", "--listen", f"127.0.0.1:{port}"),
        *("--node-ports", f"{node}-{node}", "--admin", f"127.0.0.1:{admin}"),
    )
    assert f"127.0.0.1:{unused}" in await process.wait_for("cannot describe the cluster")
    assert await process.end(signal.SIGTERM) == (0, "", "")


@pytest.mark.ci
async def test_port_in_use_exits_2() -> None:
    admin, node = free_ports(2)
    with socket.create_server(("127.0.0.1", 0)) as held:
        port = held.getsockname()[1]
        process = await Process.start(
            *("--bootstrap", "127.0.0.1:9", "--listen", f"127.0.0.1:{port}"),
            *("--node-ports", f"{node}-{node}", "--admin", f"127.0.0.1:{admin}"),
        )
        code, out, err = await process.end()
    assert (code, out) == (2, "")
    assert err == (
        f"tidegate: cannot listen on 127.0.0.1:{port}: Address already in use; change listeners[0].bind (--listen)\n"
    )


@pytest.mark.ci
async def test_missing_password_file_exits_2(tmp_path: Path) -> None:
    gone, path = tmp_path / "password", tmp_path / "sidecar.yaml"
    sasl = f"{{mechanism: PLAIN, username: u, password_file: {gone}}}"
    path.write_text(
        f"cluster:\n  bootstrap_servers: [127.0.0.1:9]\n  security: {{protocol: SASL_PLAINTEXT, sasl: {sasl}}}\n"
    )
    process = await Process.start("--config", str(path))
    assert await process.end() == (2, "", f"tidegate: {gone}: cannot be read: No such file or directory\n")
