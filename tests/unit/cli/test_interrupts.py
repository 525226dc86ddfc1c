"""Ctrl-C, which `test_lag.py` and `test_changes.py` test for commands that run until then."""

import asyncio
import signal
import sys

import pytest

from tests.support.fake_broker import FakeCluster
from tests.support.waiting import until

TIMEOUT_S = 60


@pytest.mark.ci
async def test_ctrl_c_ends_a_command_like_other_tools() -> None:
    async with FakeCluster() as cluster:
        broker = cluster.brokers[1]
        process = await asyncio.create_subprocess_exec(
            *(sys.executable, "-P", "-m", "tidegate", "wait", "--bootstrap", str(broker.address), "--topic", "none"),
            stdout=asyncio.subprocess.PIPE,
            stderr=asyncio.subprocess.PIPE,
            # Whoever runs the tests in the background may ignore the signal, and children inherit that.
            preexec_fn=lambda: signal.signal(signal.SIGINT, signal.SIG_DFL),
        )
        async with asyncio.timeout(TIMEOUT_S):
            await until(lambda: bool(broker.asked))
            process.send_signal(signal.SIGINT)
            output = await process.communicate()
    # A shell ends its script only if the signal ended the command.
    assert (process.returncode, output) == (-signal.SIGINT, (b"", b""))
