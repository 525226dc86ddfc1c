"""The commands take the options of Kafka's tools, and paths that begin with `~/`."""

from pathlib import Path

import click
import pytest
from click.testing import CliRunner

from tidegate.cli.group import tidegate


@pytest.fixture
def home(tmp_path, monkeypatch):
    monkeypatch.setenv("HOME", str(tmp_path / "home"))
    monkeypatch.chdir(tmp_path)
    return tmp_path / "home"


def parsed(line):
    """Returns the values that the command would run with."""
    name, *arguments = line.split()
    return tidegate.get_command(click.Context(tidegate), name).make_context(name, arguments).params


@pytest.mark.parametrize("command", ["run", "wait", "lag", "changes --controllers c"])
def test_bootstrap_server(command):
    assert parsed(f"{command} --bootstrap-server a:1,b:2") == parsed(f"{command} --bootstrap a:1,b:2")


def test_bootstrap_controller():
    assert parsed("changes --bootstrap-controller c") == parsed("changes --controllers c")


@pytest.mark.parametrize(
    "line",
    [
        "run --config=~/a",
        "run --command-config=~/a",
        "wait --command-config=~/a",
        "lag --command-config=~/a",
        "changes --controllers c --command-config=~/a",
        "backend --config=~/a --restore=~/b",
        "check ~/a",
        "check --config=~/a",
        "inspect ~/a",
        "status --token-file=~/a",
        "token --token-file=~/a",
    ],
)
def test_path_at_home(line, home):
    assert parsed(line) == parsed(line.replace("~", str(home)))


def test_command_keeps_its_tilde(home):
    assert parsed("run --bootstrap a -- ssh host ~/a")["command"] == ("ssh", "host", "~/a")


def test_file_in_a_folder_named_tilde_is_refused(home):
    Path("~").mkdir()
    Path("~/a.yaml").write_text("cluster: {bootstrap_servers: kafka}")
    result = CliRunner().invoke(tidegate, ["check", "~/a.yaml"])
    assert result.exit_code == 2
    assert "~/a.yaml may mean the home folder, or the folder named `~`" in result.stderr
    assert CliRunner().invoke(tidegate, ["check", "./~/a.yaml"]).exit_code == 0
