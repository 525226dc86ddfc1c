"""Runs `tidegate verify` as a process, and looks at what it has left."""

import asyncio
import contextlib
import json
import signal
import subprocess
import sys
from typing import NamedTuple

from confluent_kafka.admin import AdminClient

from tests.support.waiting import PATIENCE_S

VERIFY = (sys.executable, "-P", "-m", "tidegate", "verify")
CLIENT_ID = "tidegate-verify"


class Ended(NamedTuple):
    code: int
    out: str
    errors: str

    @property
    def document(self):
        return json.loads(self.out)


def _accept_signals():
    """Tests that run in the background or under `nohup` ignore these, and the command would inherit that."""
    for signum in (signal.SIGINT, signal.SIGHUP):
        signal.signal(signum, signal.SIG_DFL)


@contextlib.asynccontextmanager
async def started(bootstrap, *options, seconds=1, yes=True, **streams):
    arguments = ["--bootstrap", bootstrap, "--seconds", seconds, *options, *(["--yes"] if yes else [])]
    streams = {"stdin": subprocess.DEVNULL, "stdout": subprocess.PIPE, "stderr": subprocess.PIPE, **streams}
    process = await asyncio.create_subprocess_exec(*VERIFY, *map(str, arguments), preexec_fn=_accept_signals, **streams)
    try:
        yield process
    finally:
        if process.returncode is None:
            process.kill()
            await process.communicate()


async def ended(process):
    out, errors = await asyncio.wait_for(process.communicate(), 4 * PATIENCE_S)
    assert b"Traceback" not in errors, errors.decode()
    return Ended(process.returncode, (out or b"").decode(), errors.decode())


async def verify(bootstrap, *options, **keywords):
    async with started(bootstrap, *options, **keywords) as process:
        return await ended(process)


async def line_with(text, stream):
    """Reads until a line has this text."""
    async with asyncio.timeout(4 * PATIENCE_S):
        while text not in (line := (await stream.readline()).decode()):
            assert line, f"the output has ended without {text!r}"
    return line


def topics_left(kafka):
    """Asks Kafka with another client, once every broker has every change."""
    kafka.wait_caught_up()
    return topics_listed(kafka)


def topics_listed(kafka):
    topics = AdminClient({"bootstrap.servers": kafka.bootstrap, "log_level": 0}).list_topics(timeout=PATIENCE_S).topics
    return [name for name in topics if name.startswith("tidegate-verify-")]


def faults(done, route):
    return done.document[route]["stale"] + done.document[route]["refused"]
