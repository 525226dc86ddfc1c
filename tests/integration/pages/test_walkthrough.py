"""Types the steps of docs/walkthrough.md into one shell, and expects the output that the page shows.

Only the ports differ from the page. The tests' own environment stands in for the installation.
"""

import os
import re
import subprocess
import sys
import time
from pathlib import Path

import pytest

from tests.support.kafka.java import end_group
from tests.support.kafka.ports import free_ports
from tests.support.programs import program
from tests.support.recipes import ROOT, blocks
from tests.support.waiting import PATIENCE_S

PAGE = ROOT / "docs/walkthrough.md"
FOLDER = ROOT / "docs/walkthrough"
PORTS = ("9464", "9592", "9593", "9594", "9595", "19092", "19101", "19102", "19103")
DONE = "the command has returned"
REPEATABLE = ("python client.py 127.0.0.1:9592", "curl")
"""A pause of the machine can hide the stale read, and the lag appears only once it is measured."""
WITH_BARRIER = "tidegate run --bootstrap"
REPLAY_DELAY_MS = 1500


def steps():
    """Returns each command of the page, with the lines that the page shows below it."""
    console = "".join(blocks("console", PAGE))
    return [step.splitlines() for step in re.split(r"^\$ ", console, flags=re.MULTILINE)[1:]]


def matches(shown, output):
    """Returns whether the output has the shown lines.

    A number stands for any number above zero, and `...` for any text.
    """

    def without_numbers(text):
        return re.sub(r"\b[0.]*[1-9a-f][0-9a-f.]*\b", "N", text)

    patterns = (".*".join(re.escape(without_numbers(part)) for part in line.split("...")) for line in shown)
    return all(re.search(pattern, without_numbers(output)) for pattern in patterns)


def read_until(shell, text):
    """Returns the shell's output, up to the first line with this text."""
    output = ""
    while text not in output:
        line = shell.stdout.readline()
        assert line, output
        output += line
    return output


def run(shell, command, shown):
    """Returns the output of a command. For a background job, waits for the line that the page shows."""
    if command.endswith("&"):
        shell.stdin.write(f"{command}\n")
        return "".join(read_until(shell, line.removesuffix("...")) for line in shown)
    shell.stdin.write(f"{command}\necho {DONE}\n")
    return read_until(shell, DONE)


@pytest.fixture
def shell(tmp_path):
    path = os.pathsep.join([str(Path(sys.executable).parent), os.environ["PATH"]])
    with subprocess.Popen(
        [program("bash", "bash")],
        cwd=tmp_path,
        env={**os.environ, "PATH": path, "no_proxy": "127.0.0.1"},
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        bufsize=1,
        start_new_session=True,
    ) as process:
        yield process
        end_group(process)


def test_page_shows_the_files():
    assert blocks("yaml", PAGE) == [(FOLDER / name).read_text() for name in ("backend.yaml", "sidecar.yaml")]


@pytest.mark.slow
def test_steps(shell, tmp_path):
    program("curl", "curl")
    ports = dict(zip(PORTS, free_ports(len(PORTS)), strict=True))

    def with_free_ports(text):
        return re.sub("|".join(PORTS), lambda port: str(ports[port[0]]), text)

    for file in (*FOLDER.glob("*.py"), *FOLDER.glob("*.yaml")):
        (tmp_path / file.name).write_text(with_free_ports(file.read_text()))
    for command, *shown in steps():
        deadline_s = time.monotonic() + PATIENCE_S
        while not matches(shown, output := run(shell, with_free_ports(command), shown)):
            assert command.startswith(REPEATABLE), output
            assert time.monotonic() < deadline_s, output
            time.sleep(0.5)
        if command.startswith(WITH_BARRIER):
            assert int(re.search(r"created in (\d+) ms", output)[1]) >= REPLAY_DELAY_MS

    # The output ends only if the last step has stopped all jobs.
    output, _ = shell.communicate(timeout=PATIENCE_S)
    assert "Traceback" not in output
