"""The systemd unit is valid, and gives the sidecar time to drain."""

import asyncio
import os
import re
import socket
import subprocess
import sys
from contextlib import AsyncExitStack, closing, contextmanager
from http import HTTPStatus
from http.client import HTTPConnection
from pathlib import Path
from typing import Final

import pytest

from tests.support.address import Address
from tests.support.fake_broker import FakeCluster
from tests.support.fake_login import FakeSasl
from tests.support.kafka.ports import HOST, free_ports
from tests.support.programs import program
from tests.support.raw_client import PlainLogin, RawClientError, RawConnection
from tests.support.sidecar import SidecarProcess
from tests.support.waiting import PATIENCE_S
from tests.support.workload.spread import login_settings
from tidegate.config.load import from_arguments
from tidegate.config.sidecar import Limits
from tidegate.sidecar import process, systemd
from tidegate.testing.embedded_kafka import EmbeddedKafka

UNIT: Final = Path(__file__).parents[3] / "deploy/tidegate.service"


def test_systemd_accepts_the_unit(tmp_path: Path) -> None:
    unit = tmp_path / UNIT.name
    # systemd checks that the program exists. The path of this Python may need quotes, so a plain one stands in.
    unit.write_text(UNIT.read_text().replace("/opt/tidegate/bin/tidegate", "/bin/true").replace("#Load", "Load"))
    command = [program("systemd-analyze", "systemd"), "verify", str(unit)]
    result = subprocess.run(command, capture_output=True, text=True, timeout=60, check=False)
    assert (result.returncode, result.stdout + result.stderr) == (0, "")


def test_the_stop_timeout_covers_the_drain() -> None:
    found = re.search(r"^TimeoutStopSec=(\d+)$", UNIT.read_text(), re.MULTILINE)
    assert found is not None
    assert 1000 * int(found[1]) > Limits().drain_timeout_ms


@pytest.fixture
def notifications(tmp_path, monkeypatch):
    # The address of a socket has about a hundred bytes at most.
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("NOTIFY_SOCKET", "notify")
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as listening:
        listening.bind("notify")
        listening.settimeout(PATIENCE_S)
        yield listening


def until_ready(notifications, stored):
    """Keeps sockets by their names, as systemd does; returns the message that reports the start."""
    while True:
        message, descriptors, _, _ = socket.recv_fds(notifications, 4096, 1)
        name = message.decode().rpartition("FDNAME=")[2]
        if message.startswith(b"FDSTORE=1\nFDPOLL=0\n"):
            stored[name] = socket.socket(fileno=descriptors[0])
        elif message.startswith(b"FDSTOREREMOVE=1\n"):
            stored.pop(name).close()
        else:
            return message


@pytest.fixture
def stored():
    sockets = {}
    yield sockets
    for each in sockets.values():
        each.close()


@pytest.mark.ci
def test_systemd_hears_that_the_sidecar_is_ready(notifications, stored):
    with EmbeddedKafka() as cluster, SidecarProcess(cluster.bootstrap):
        assert until_ready(notifications, stored).startswith(b"READY=1\nSTATUS=tidegate ready: bootstrap ")


@pytest.mark.slow
@pytest.mark.parametrize("source", ["store", "socket unit"])
async def test_clients_wait_at_the_sockets_that_systemd_keeps(notifications, stored, source):
    listen, admin, node = free_ports(3)
    async with FakeCluster(1) as cluster, AsyncExitStack() as stack:
        options = ["--bootstrap", str(cluster.brokers[1].address), "--node-ports", f"{node}-{node}"]
        options += ["--listen", f"{HOST}:{listen}", "--admin", f"{HOST}:{admin}"]
        if source == "store":
            with activated({}, options):
                await asyncio.to_thread(until_ready, notifications, stored)
            assert set(stored) == {"own/bootstrap/default", "own/admin", "own/node/default/1"}
        else:
            stored |= {f"{port}.socket": socket.create_server((HOST, port)) for port in (listen, admin, node)}
        clients = [await stack.enter_async_context(await RawConnection.open(Address(HOST, p))) for p in (listen, node)]
        with activated(stored, options):
            for client in clients:
                assert await client.api_versions()
            await cluster.brokers[1].stop()
            with pytest.raises(RawClientError, match="closed"):
                await clients[1].receive_frame()
            listening = [each.getsockopt(socket.SOL_SOCKET, socket.SO_ACCEPTCONN) for each in stored.values()]
            assert all(listening) == (source == "socket unit" or sys.platform != "linux")


@contextmanager
def activated(sockets, options):
    """Runs a sidecar that inherits sockets as from systemd, and kills it."""
    descriptors = [each.fileno() for each in sockets.values()]
    environment = {**os.environ, "LISTEN_FDS": str(len(sockets)), "LISTEN_FDNAMES": ":".join(sockets)}
    program = (
        f"import fcntl, os, sys; copies = [fcntl.fcntl(n, fcntl.F_DUPFD_CLOEXEC, 100) for n in {descriptors}];"
        f"[os.close(n) for n in {descriptors}]; [os.dup2(n, 3 + i) for i, n in enumerate(copies)];"
        "os.environ['LISTEN_PID'] = str(os.getpid()); os.execv(sys.executable, sys.argv[1:])"
    )
    command = [sys.executable, "-c", program, sys.executable, "-P", "-m", "tidegate", "run", *options]
    with subprocess.Popen(command, env=environment, pass_fds=descriptors) as sidecar:
        try:
            yield
        finally:
            sidecar.kill()


def is_live(admin):
    with closing(HTTPConnection(admin, timeout=PATIENCE_S)) as connection:
        try:
            connection.request("GET", "/livez")
        except ConnectionRefusedError:
            return False
        with connection.getresponse() as response:
            return response.status == HTTPStatus.OK


async def test_later_units_start_while_kafka_is_down(notifications, stored, monkeypatch):
    monkeypatch.setattr(systemd, "START_TIMEOUT_S", 0.01)
    nobody, listen, admin = (f"{HOST}:{port}" for port in free_ports(3))
    serving = asyncio.create_task(
        process.serve(from_arguments(bootstrap=nobody, listen=listen, admin=admin), pytest.fail)
    )
    try:
        assert await asyncio.to_thread(until_ready, notifications, stored) == b"READY=1\nSTATUS=waiting for Kafka"
        # On a slow machine the admin port opens later, and asyncio leaks the socket if it is cancelled meanwhile.
        async with asyncio.timeout(PATIENCE_S):
            while not await asyncio.to_thread(is_live, admin):
                pass
    finally:
        serving.cancel()
        await asyncio.wait([serving])


def until_status(notifications, stored, pattern):
    while not re.fullmatch(pattern, until_ready(notifications, stored)):
        pass


@pytest.mark.slow
@pytest.mark.ci
async def test_the_status_follows_login_reloads_and_brokers(notifications, stored, tmp_path):
    async def shows(pattern):
        await asyncio.to_thread(until_status, notifications, stored, b"STATUS=" + pattern)

    async with FakeCluster(1, sasl=FakeSasl(passwords={"bob": "another"})) as cluster:
        login = PlainLogin.of("bob")
        bootstrap = str(cluster.brokers[1].address)
        with SidecarProcess(bootstrap, settings=login_settings(login, tmp_path), wait=False) as sidecar:
            await shows(b"ready, guarantee none: the sidecar cannot log in: .*")
            cluster.sasl.passwords["bob"] = login.password
            await shows(b"tidegate ready: bootstrap .*")
            valid = sidecar.file.read_text()
            sidecar.file.write_text(f"{valid}\nmistake: 1\n")
            await shows(b"ready, guarantee full; the last reload was refused, see the log")
            sidecar.file.write_text(valid)
            await shows(b"tidegate ready: bootstrap .*")
            await cluster.brokers[1].stop()
            await shows(b"not ready: no broker is reachable")
