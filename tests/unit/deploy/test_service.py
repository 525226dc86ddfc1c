"""The systemd unit is valid, and gives the sidecar time to drain."""

import asyncio
import re
import socket
import subprocess
import sys
from pathlib import Path
from typing import Final

import pytest

from tests.support.kafka.ports import HOST, free_ports
from tests.support.programs import program
from tests.support.sidecar import SidecarProcess
from tests.support.waiting import PATIENCE_S
from tidegate.config.load import from_arguments
from tidegate.config.sidecar import Limits
from tidegate.sidecar import process, systemd
from tidegate.testing.embedded_kafka import EmbeddedKafka

UNIT: Final = Path(__file__).parents[3] / "deploy/tidegate.service"


def test_systemd_accepts_the_unit(tmp_path: Path) -> None:
    unit = tmp_path / UNIT.name
    unit.write_text(UNIT.read_text().replace("/opt/tidegate/bin/tidegate", sys.executable).replace("#Load", "Load"))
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


def test_systemd_hears_that_the_sidecar_is_ready(notifications):
    with EmbeddedKafka() as cluster, SidecarProcess(cluster.bootstrap):
        assert notifications.recv(4096).startswith(b"READY=1\nSTATUS=tidegate ready: bootstrap ")


async def test_later_units_start_while_kafka_is_down(notifications, monkeypatch):
    monkeypatch.setattr(systemd, "START_TIMEOUT_S", 0.01)
    nobody, listen, admin = (f"{HOST}:{port}" for port in free_ports(3))
    serving = asyncio.create_task(
        process.serve(from_arguments(bootstrap=nobody, listen=listen, admin=admin), pytest.fail)
    )
    try:
        assert await asyncio.to_thread(notifications.recv, 4096) == b"READY=1\nSTATUS=waiting for Kafka"
    finally:
        serving.cancel()
        await asyncio.wait([serving])
