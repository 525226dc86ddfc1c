"""Servers go on while nobody reads their standard error."""

import asyncio
import os
import signal
import sys
from contextlib import asynccontextmanager, closing, suppress

import pytest
import yaml

from tests.support.address import Address
from tests.support.fake_broker import FakeCluster
from tests.support.kafka.ports import HOST, free_ports
from tests.support.raw_client import RawConnection
from tests.support.waiting import PATIENCE_S, until
from tests.unit.cli.commands import file_in
from tests.unit.sidecar.connections.process import get, refuses
from tests.unit.sidecar.net.admin.scraping import known_sidecar, text_of, value
from tidegate.runtime.stderr_queue import QUEUE_BYTES_MAX, QueuedStream, drain_stderr, queued_stderr
from tidegate.sidecar.net.admin.counters import Counters


@pytest.fixture
def full_pipe():
    """The two ends of a pipe that is full of empty lines."""
    read_end, write_end = os.pipe()
    os.set_blocking(write_end, False)
    with suppress(BlockingIOError):
        while True:
            os.write(write_end, b"\n" * 512)
    os.set_blocking(write_end, True)
    with open(read_end) as reader, open(write_end, "w") as writer:
        yield reader, writer


@pytest.mark.logs("log lines were dropped")
@pytest.mark.parametrize("is_blocking", [True, False])
def test_overflow_is_dropped_and_counted(full_pipe, caplog, is_blocking):
    reader, writer = full_pipe
    os.set_blocking(writer.fileno(), is_blocking)
    lines = [f"{number:1023}\n" for number in range(QUEUE_BYTES_MAX // 1024 + 7)]
    with closing(QueuedStream(writer.fileno(), "utf-8")) as stream:
        stream.writelines(lines)
        assert stream.dropped_lines == 7
        written = filter(str.strip, reader)
        assert [next(written) for _ in lines[:-7]] == lines[:-7]
        stream.drain(PATIENCE_S)
    assert [message.partition(";")[0] for message in caplog.messages] == ["7 log lines were dropped"]


def test_lost_reader_shows_in_metrics(full_pipe, monkeypatch):
    reader, writer = full_pipe
    reader.close()
    monkeypatch.setattr(sys, "stderr", writer)
    with queued_stderr():
        sys.stderr.write("one\ntwo\n")
        drain_stderr(PATIENCE_S)
        assert value(text_of(known_sidecar(), Counters()), "log_lines_dropped_total") == 2


def test_queue_is_drained_at_the_end(capfd):
    with queued_stderr():
        sys.stderr.writelines(["a line\n"] * 1000)
    assert capfd.readouterr().err == "a line\n" * 1000


@asynccontextmanager
async def command(stderr, *words):
    process = await asyncio.create_subprocess_exec(sys.executable, "-P", "-m", "tidegate", *words, stderr=stderr)
    try:
        async with asyncio.timeout(PATIENCE_S):
            yield process
    finally:
        with suppress(ProcessLookupError):
            process.kill()
        await process.wait()


async def assert_serves(address):
    await until(lambda: not refuses(address))
    async with await RawConnection.open(address) as client:
        assert await client.api_versions()


@pytest.mark.ci
async def test_sidecar_serves_upgrades_and_ends(full_pipe, tmp_path):
    port, admin_port, node_port = free_ports(3)
    admin = Address(HOST, admin_port)
    file = tmp_path / "sidecar.yaml"
    async with FakeCluster() as cluster:
        tree = {
            "cluster": {"bootstrap_servers": [str(cluster.brokers[1].address)]},
            "listeners": [{"bind": f"{HOST}:{port}", "node_ports": f"{node_port}-{node_port}"}],
            "admin": {"bind": str(admin)},
        }
        file.write_text(yaml.safe_dump(tree))
        async with command(full_pipe[1], "run", "--config", file) as sidecar:
            await assert_serves(Address(HOST, node_port))
            file.write_text(yaml.safe_dump(tree | {"consistency": {"scope": "connection"}}))
            sidecar.send_signal(signal.SIGUSR2)
            scope = None
            while scope != "connection":
                await asyncio.sleep(0.1)
                with suppress(OSError):
                    scope = (await asyncio.to_thread(get, admin, "/config"))["consistency"]["scope"]
            await assert_serves(Address(HOST, node_port))
            sidecar.send_signal(signal.SIGINT)
            assert await sidecar.wait() == 0


@pytest.mark.slow
async def test_command_runs_behind_its_sidecar(full_pipe):
    wait = (sys.executable, "-P", "-m", "tidegate", "wait", "--no-effective", "--bootstrap", "{bootstrap}")
    async with (
        FakeCluster() as cluster,
        command(full_pipe[1], "run", "--bootstrap", str(cluster.brokers[1].address), "--", *wait) as run,
    ):
        assert await run.wait() == 0


@pytest.mark.ci
async def test_backend_serves(full_pipe, tmp_path):
    port, controller = free_ports(2)
    async with command(full_pipe[1], "backend", "--config", file_in(tmp_path, port, controller=controller)):
        await assert_serves(Address(HOST, port))
