"""No command lets a name from a client, a broker or a file control the terminal, or begin a line."""

import asyncio
import shlex
import sys

import pytest
from click.testing import CliRunner

from tests.support.fake_broker import FakeCluster
from tests.unit.cli.fake_admin import BROKER, RESPONSES, http_server
from tidegate.cli.group import tidegate
from tidegate.codec.api_keys import ApiKey
from tidegate.codec.error_codes import ErrorCode
from tidegate.demo import runner
from tidegate.runtime.stderr_queue import queued_stderr

NAME = "a\x1b]0;title\x07\x1b[2J\x9b\u202e\nforged"
SHOWN = r"a\x1b]0;title\x07\x1b[2J\x9b\u202e\nforged"


def output_of(*arguments):
    result = CliRunner().invoke(tidegate, arguments, prog_name="tidegate")
    assert result.exception is None or isinstance(result.exception, SystemExit)
    output = result.stdout + result.stderr
    assert output.replace("\n", "").isprintable()
    return output


@pytest.mark.parametrize(
    "reports",
    [
        {"/held": [{"client_id": NAME}]},
        {"/held": [{"session": NAME}]},
        {"/brokers": [{**BROKER, "address": NAME}]},
        {"/readyz": {"ready": False, "reasons": [NAME], "guarantee": "none"}},
        {"/recent": [{"text": NAME}]},
    ],
)
def test_status(reports):
    with http_server(RESPONSES | reports) as admin:
        assert SHOWN in output_of("status", "--admin", admin)


def test_token():
    with http_server({"/token?session=service": {"error": NAME}}, status=409) as admin:
        assert output_of("token", "--admin", admin) == f"tidegate token: {SHOWN}\n"


@pytest.mark.parametrize("command", ["check", "inspect", "run --config", "backend --config", "lag --command-config"])
@pytest.mark.parametrize("content", ["cluster: {bootstrap_servers: 'k:9092', other: 1}", None])
def test_name_of_a_wrong_file(tmp_path, command, content):
    file = tmp_path / f"{NAME}.yaml"
    if content is not None:
        file.write_text(content)
    assert "\nforged" not in output_of(*command.split(), str(file))


def test_name_of_a_valid_file(tmp_path):
    file = tmp_path / NAME
    file.write_text("cluster: {bootstrap_servers: 'k:9092'}")
    assert output_of("check", str(file)) == f"{tmp_path}/{SHOWN}: valid sidecar configuration\n"


def test_usage_error():
    assert r"a\x1b]0;title\x07\x1b[2J" in output_of("check", "file", NAME)


@pytest.mark.usefixtures("patient")
@pytest.mark.parametrize("command", ["lag", "wait --timeout 1s"])
async def test_error_message_of_a_broker(command):
    async with FakeCluster(1) as cluster:
        broker = cluster.brokers[1]
        refusal = {"error_code": ErrorCode.UNKNOWN_SERVER_ERROR, "error_message": NAME}
        cluster.listed = {1: type(broker.address)(NAME, 9092)}
        broker.handlers[ApiKey.DESCRIBE_QUORUM] = lambda request: refusal
        output = await asyncio.to_thread(output_of, *command.split(), "--bootstrap", str(broker.address))
    assert SHOWN in output
    assert "\nforged" not in output


def test_standard_error_of_a_server(capfd):
    with queued_stderr():
        sys.stderr.write("a\x1b[2J\n")
    assert capfd.readouterr().err == "a\\x1b[2J\n"


@pytest.mark.parametrize("program", ["tidegate", "__main__.py"])
def test_command_of_the_demo_can_be_pasted(monkeypatch, program):
    folder = "/my files/$HOME's"
    monkeypatch.setenv("PATH", "")
    monkeypatch.setattr(sys, "argv", [f"{folder}/{program}"])
    monkeypatch.setattr(sys, "executable", f"{folder}/python")
    words = [f"{folder}/tidegate"] if program == "tidegate" else [f"{folder}/python", "-m", "tidegate"]
    assert shlex.split(runner._command()) == words
