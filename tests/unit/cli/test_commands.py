"""The commands `check`, `schema` and `--version`, and the help of all commands."""

from __future__ import annotations

import json
import textwrap
from pathlib import Path

import click
import pytest
from click.testing import CliRunner, Result

from tidegate.cli.group import COMMANDS, tidegate
from tidegate.config.schema import sidecar_schema

EXAMPLE = Path(__file__).parents[3] / "config" / "examples" / "sidecar.yaml"


def run(*arguments: str) -> Result:
    return CliRunner().invoke(tidegate, arguments, prog_name="tidegate")


def every_command(group: click.Group, path: tuple[str, ...] = ()) -> list[tuple[str, ...]]:
    found = []
    with click.Context(group) as context:
        for name in group.list_commands(context):
            command = group.get_command(context, name)
            found.append((*path, name))
            if isinstance(command, click.Group):
                found += every_command(command, (*path, name))
    return found


def test_valid_file() -> None:
    result = run("check", str(EXAMPLE))
    assert (result.exit_code, result.stdout, result.stderr) == (0, f"{EXAMPLE}: valid sidecar configuration\n", "")


def test_check_takes_config_option():
    result = run("check", "--config", str(EXAMPLE))
    assert (result.exit_code, result.stdout) == (0, f"{EXAMPLE}: valid sidecar configuration\n")


def test_check_refuses_two_files():
    result = run("check", "--config", "other.yaml", str(EXAMPLE))
    assert (result.exit_code, result.stdout) == (2, "")
    assert "not both" in result.stderr


def test_backend_help_has_valid_file(tmp_path):
    shown = run("backend", "--help").stdout.partition("for one node:\n")[2].partition("\n\n")[0]
    path = tmp_path / "backend.yaml"
    path.write_text(textwrap.dedent(shown))
    assert run("check", str(path)).stdout == f"{path}: valid backend configuration\n"


def test_errors_are_printed_one_per_line(tmp_path: Path) -> None:
    path = tmp_path / "bad.yaml"
    path.write_text("cluster:\n  bootstrap_servers: [9092]\nadmim: {}\n")
    result = run("check", str(path))
    assert (result.exit_code, result.stdout) == (2, "")
    assert result.stderr.splitlines() == [
        f"{path}:2: cluster.bootstrap_servers[0]: must be HOST:PORT",
        f"{path}:3: admim: unknown key; did you mean `admin`?",
    ]


def test_named_files_are_opened_on_request(tmp_path: Path) -> None:
    path = tmp_path / "sidecar.yaml"
    path.write_text("cluster: {bootstrap_servers: 'kafka:9092'}\nadmin: {token_file: /nowhere/token}\n")
    assert run("check", str(path)).exit_code == 0
    result = run("check", "--files", str(path))
    assert (result.exit_code, result.stdout) == (2, "")
    assert result.stderr == "/nowhere/token: cannot be read: No such file or directory\n"


def test_missing_file() -> None:
    result = run("check", "/nowhere/sidecar.yaml")
    assert (result.exit_code, result.stdout) == (2, "")
    assert result.stderr == "/nowhere/sidecar.yaml: cannot be read: No such file or directory\n"


def test_schema_of_the_sidecar() -> None:
    result = run("schema", "sidecar")
    assert result.exit_code == 0
    assert json.loads(result.stdout) == sidecar_schema()


@pytest.mark.parametrize("arguments", [("check",), ("nothing",), ("check", "--nothing"), ("schema", "nothing")])
def test_usage_errors_are_printed_to_standard_error(arguments: tuple[str, ...]) -> None:
    result = run(*arguments)
    assert (result.exit_code, result.stdout) == (2, "")
    assert "Error: " in result.stderr


@pytest.mark.parametrize("path", [(), *every_command(tidegate)], ids=" ".join)
@pytest.mark.parametrize("option", ["--help", "-h"])
def test_help_of_every_command_has_an_example(path: tuple[str, ...], option: str) -> None:
    result = run(*path, option)
    assert result.exit_code == 0
    assert "Example:\n" in result.stdout
    assert " ".join(("tidegate", *path)) in result.stdout.partition("Example:\n")[2]


def test_summary_is_the_first_line_of_help() -> None:
    with click.Context(tidegate) as context:
        for name, summary in COMMANDS.items():
            command = tidegate.get_command(context, name)
            assert command is not None
            assert command.name == name
            assert (command.help or "").partition("\n")[0] == summary
