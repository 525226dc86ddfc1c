"""A reload between an installation and the upgrade still runs the version that was started."""

import asyncio
import os
import shutil
import signal
from pathlib import Path

import pytest

import tidegate
from tests.support.fake_broker import FakeCluster
from tests.support.sidecar import SidecarProcess
from tests.unit.sidecar.connections.process import change


@pytest.mark.ci
async def test_reload_after_an_installation(tmp_path, monkeypatch):
    installed = tmp_path / "tidegate"
    shutil.copytree(Path(tidegate.__file__).parent, installed, ignore=shutil.ignore_patterns("backend"))
    monkeypatch.setenv("PYTHONPATH", str(tmp_path))
    properties = tmp_path / "client.properties"
    properties.write_text("security.protocol=PLAINTEXT\n")
    async with FakeCluster() as cluster:
        with await asyncio.to_thread(SidecarProcess, str(cluster.brokers[1].address)) as sidecar:
            for file in installed.rglob("*.py"):
                file.write_text("raise ImportError('this is the next version')")
            shutil.rmtree(installed / "config/clients")
            change(sidecar, "cluster", command_config=str(properties))
            os.kill(sidecar.pid, signal.SIGHUP)
            assert "applied: cluster.command_config" in await asyncio.to_thread(sidecar.wait_for_line, "applied|ERROR")
            os.kill(sidecar.pid, signal.SIGUSR2)
            await asyncio.to_thread(sidecar.wait_for_line, "upgrade failed.*this is the next version")
