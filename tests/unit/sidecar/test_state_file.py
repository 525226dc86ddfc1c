"""The state file of a running sidecar: remembered ports, and reported faults."""

import json
from pathlib import Path

import pytest

from tests.support.fake_broker import FakeCluster
from tests.support.sidecar_app import running, settings


@pytest.mark.row("2.2")
async def test_ports_are_remembered(tmp_path: Path) -> None:
    path = tmp_path / "state.json"
    async with FakeCluster(2) as cluster:
        config = settings(cluster.brokers[1].address, state_file=str(path))
        first = config.listeners[0].node_ports.first
        path.write_text(json.dumps({"version": 1, "listeners": {"default": {"1": first + 3}, "gone": {"7": 1}}}))
        async with running(config) as sidecar:
            assert f"1=127.0.0.1:{first + 3} 2=127.0.0.1:{first + 1}," in await sidecar.ready()
        expected = {"default": {"1": first + 3, "2": first + 1}, "gone": {"7": 1}}
        assert json.loads(path.read_text())["listeners"] == expected


@pytest.mark.logs("cannot be used: ")
async def test_a_malformed_state_file_is_reported_and_kept(tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    path = tmp_path / "state.json"
    path.write_text("precious")
    async with (
        FakeCluster(1) as cluster,
        running(settings(cluster.brokers[1].address, state_file=str(path))) as sidecar,
    ):
        await sidecar.ready()
    assert f"state_file {path} cannot be used: it is not JSON" in caplog.text
    assert (tmp_path / "state.json.unreadable").read_text() == "precious"
    assert json.loads(path.read_text())["listeners"] == {"default": {"1": sidecar.first_port}}


async def test_an_unwritable_state_file_is_reported(tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    path = tmp_path / "nowhere" / "state.json"
    async with (
        FakeCluster(1) as cluster,
        running(settings(cluster.brokers[1].address, state_file=str(path))) as sidecar,
    ):
        await sidecar.ready()
    assert f"state_file {path} cannot be written: No such file or directory" in caplog.text
