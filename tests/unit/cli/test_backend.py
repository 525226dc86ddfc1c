"""`tidegate backend` in a process of its own: ready line, requests and exit code."""

from __future__ import annotations

import signal
import subprocess
import sys
from pathlib import Path

import pytest
from click.testing import CliRunner
from kio.schema.api_versions.v3 import ApiVersionsResponse

from tests.support.address import Address
from tests.support.kafka.ports import free_ports
from tests.support.raw_client import API_VERSIONS, ask_once
from tests.unit.cli.commands import file_in
from tidegate.cli.group import tidegate
from tidegate.config.schema import backend_schema

EXAMPLE = Path(__file__).parents[3] / "config" / "examples" / "backend.yaml"
TIMEOUT_S = 60


@pytest.mark.parametrize("signum", [signal.SIGTERM, signal.SIGINT])
@pytest.mark.ci
def test_prints_ready_line_and_exits_0(tmp_path: Path, signum: signal.Signals) -> None:
    port, controller = free_ports(2)
    config = file_in(tmp_path, port, controller=controller)
    command = [sys.executable, "-P", "-m", "tidegate", "backend", "--config", str(config)]
    with subprocess.Popen(command, stderr=subprocess.PIPE, text=True) as process:
        assert process.stderr is not None
        try:
            lines = iter(process.stderr.readline, "")
            ready = next((line for line in lines if line.startswith("tidegate backend ready: ")), None)
            assert ready == (
                f"tidegate backend ready: bootstrap 127.0.0.1:{port}, brokers 1=127.0.0.1:{port}, "
                f"controllers 1=127.0.0.1:{controller}\n"
            )
            response = ask_once(Address("127.0.0.1", port), API_VERSIONS, ApiVersionsResponse)
            assert response.finalized_features_epoch > 0
            process.send_signal(signum)
            assert process.wait(TIMEOUT_S) == 0
            assert [line for line in lines if "ERROR" in line or "Traceback" in line] == []
        finally:
            process.kill()


def test_errors_of_an_invalid_file(tmp_path: Path) -> None:
    path = file_in(tmp_path, 1, "state_wait_ms: -1\n")
    result = CliRunner().invoke(tidegate, ["backend", "--config", str(path)])
    assert (result.exit_code, result.stdout) == (2, "")
    assert result.stderr == f"{path}:3: state_wait_ms: must be a whole number from 0 to 300000, in ms\n"


def test_config_option_is_required() -> None:
    result = CliRunner().invoke(tidegate, ["backend"])
    assert result.exit_code == 2
    assert "Missing option '--config'" in result.stderr


def test_check_recognises_a_backend_configuration() -> None:
    result = CliRunner().invoke(tidegate, ["check", str(EXAMPLE)])
    assert (result.exit_code, result.stdout) == (0, f"{EXAMPLE}: valid backend configuration\n")


def test_schema_of_the_backend() -> None:
    result = CliRunner().invoke(tidegate, ["schema", "backend"])
    assert result.exit_code == 0
    assert backend_schema()["title"] in result.stdout


@pytest.mark.parametrize("arguments", [["backend", "--config", str(EXAMPLE)], ["demo"]])
def test_missing_packages_are_named_with_the_remedy(monkeypatch: pytest.MonkeyPatch, arguments: list[str]) -> None:
    monkeypatch.setitem(sys.modules, "rpds", None)
    result = CliRunner().invoke(tidegate, arguments)
    reason = "this command needs rpds-py; install with: pip install rpds-py"
    assert (result.exit_code, result.output) == (2, f"tidegate {arguments[0]}: {reason}\n")
