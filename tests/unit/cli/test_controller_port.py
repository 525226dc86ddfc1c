"""A broker that advertises the port of its controller listener."""

import asyncio

import pytest
from click.testing import CliRunner

from tests.support.fake_broker import FakeCluster
from tests.support.waiting import end_at_first_pause
from tidegate.child_sidecar import NotReady
from tidegate.child_sidecar.starting import start, with_addresses
from tidegate.cli.group import tidegate
from tidegate.codec.api_keys import ApiKey
from tidegate.config.sidecar import SidecarConfig

pytestmark = pytest.mark.usefixtures("patient")

CAUSE = "this is the port of a controller"


@pytest.fixture
async def listeners():
    """The broker listener of a node, and the controller listener that the node advertises."""
    async with FakeCluster(2) as cluster:
        broker, controller = cluster.brokers.values()
        del controller.versions[ApiKey.METADATA]
        cluster.listed = {1: controller.address}
        yield broker.address, controller.address


@pytest.mark.parametrize(("command", "exit_code"), [("wait", 1), ("lag", 3)])
async def test_commands_name_the_port(listeners, monkeypatch, command, exit_code):
    broker, controller = listeners
    end_at_first_pause(monkeypatch)
    words = [command, "--bootstrap", str(broker)]
    result = await asyncio.to_thread(CliRunner(env={"COLUMNS": "200"}).invoke, tidegate, words)
    assert result.exit_code == exit_code
    assert any(str(controller) in line and CAUSE in line for line in result.output.splitlines())


@pytest.mark.ci
async def test_the_sidecar_of_run_is_not_ready(listeners):
    broker, controller = listeners
    config = SidecarConfig.model_validate({"cluster": {"bootstrap_servers": [str(broker)]}})
    with pytest.raises(NotReady, match=f"broker 1 at {controller}: {CAUSE}"):
        await start(lambda free: with_addresses(config, free), 2)
