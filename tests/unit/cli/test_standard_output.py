"""Commands whose standard output is closed, or on a full disk."""

import asyncio
import os
import subprocess
import sys
from pathlib import Path

import pytest

from tests.support.fake_broker import FakeCluster
from tests.support.fake_controllers import FakeControllers
from tidegate.cli.exit_codes import OUTPUT_CLOSED, USAGE

TIMEOUT_S = 60
FULL = Path("/dev/full")
FRAME = "request 000000130012000000000007000568656c6c6f\n"
NO_SPACE = "tidegate: cannot write to standard output: No space left on device\n"
LEVEL = ("FeatureLevelRecord", {"name": "group.version", "feature_level": 1})


async def tidegate(output: int, *arguments: str) -> tuple[int | None, str]:
    """Runs a command with this standard output; returns its exit code and standard error."""
    process = await asyncio.create_subprocess_exec(
        *(sys.executable, "-P", "-m", "tidegate", *arguments),
        stdin=asyncio.subprocess.PIPE,
        stdout=output,
        stderr=asyncio.subprocess.PIPE,
    )
    try:
        async with asyncio.timeout(TIMEOUT_S):
            _, errors = await process.communicate(FRAME.encode())
    finally:
        if process.returncode is None:
            process.kill()
    return process.returncode, errors.decode()


def closed_pipe() -> int:
    """Returns the writing end of a pipe that nobody reads."""
    reader, writer = os.pipe()
    os.close(reader)
    return writer


async def each_command(output: int) -> dict[str, tuple[int | None, str]]:
    async with FakeCluster() as cluster, FakeControllers() as controllers:
        controllers.append(LEVEL)
        brokers = str(cluster.brokers[1].address)
        commands = {
            "buffered until the end": ("inspect",),
            "table": ("lag", "--bootstrap", brokers),
            "lines": ("changes", "--controllers", str(controllers.nodes[1].address), "--since", "0"),
        }
        return {name: await tidegate(output, *arguments) for name, arguments in commands.items()}


@pytest.mark.ci
async def test_commands_end_quietly_when_nobody_reads() -> None:
    writer = closed_pipe()
    try:
        found = await each_command(writer)
    finally:
        os.close(writer)
    assert found == dict.fromkeys(found, (OUTPUT_CLOSED, ""))


@pytest.mark.skipif(not FULL.exists(), reason="only Linux has /dev/full")
@pytest.mark.slow
async def test_commands_name_the_reason_on_a_full_disk() -> None:
    full = os.open(FULL, os.O_WRONLY)
    try:
        found = await each_command(full)
    finally:
        os.close(full)
    assert found == dict.fromkeys(found, (USAGE, NO_SPACE))


@pytest.mark.ci
async def test_arrivals_that_nobody_reads_end_the_command() -> None:
    """They are printed by a task of their own."""
    async with FakeControllers() as controllers, FakeCluster() as cluster:
        broker = cluster.brokers[1]
        broker.position = 0
        controllers.append(LEVEL)
        reader, writer = os.pipe()
        addresses = ("--controllers", str(controllers.nodes[1].address), "--bootstrap", str(broker.address))
        running = asyncio.create_task(tidegate(writer, "changes", *addresses, "--since", "0"))
        with os.fdopen(reader) as lines:
            await asyncio.to_thread(lines.readline)
            os.close(writer)
            controllers.append(LEVEL)
            await asyncio.to_thread(lines.readline)
        broker.position = 1
        assert await running == (OUTPUT_CLOSED, "")


def test_a_terminal_without_unicode_shows_what_it_can() -> None:
    name = "caf\u00e9".encode()
    frame = bytes.fromhex("0012000000000007") + len(name).to_bytes(2, "big") + name
    line = f"request {len(frame):08x}{frame.hex()}\n"
    shown = subprocess.run(
        [sys.executable, "-P", "-m", "tidegate", "inspect"],
        input=line.encode(),
        capture_output=True,
        timeout=TIMEOUT_S,
        env={**os.environ, "PYTHONIOENCODING": "ascii"},
        check=False,
    )
    assert (shown.returncode, shown.stderr) == (0, b"")
    assert b'client_id: "caf?"' in shown.stdout
