"""The first `tidegate status` at an idle sidecar shows the present state, not the one of its last probes."""

import asyncio

import pytest
from click.testing import CliRunner

from tests.support.fake_broker import FakeCluster
from tests.support.sidecar_admin import SidecarAdmin
from tests.support.sidecar_app import readiness, running, settings
from tidegate.cli.group import tidegate
from tidegate.codec.api_keys import ApiKey


async def status_after_silence(node_ids, api_keys):
    """Returns the output after these brokers have stopped responding to these APIs."""
    async with FakeCluster(2) as cluster:
        default_probes = {"bootstrap_servers": [str(cluster.brokers[1].address)]}
        async with running(settings(cluster=default_probes)) as sidecar:
            await sidecar.ready()
            assert (await readiness(sidecar, True))["guarantee"] == "full"
            admin = SidecarAdmin(sidecar.config.admin.bind)

            def is_idle():
                probe_age_s = admin.metric("tidegate_broker_probe_age_seconds", node_id="2")
                return min(probe_age_s, admin.metric("tidegate_head_age_seconds")) > 2

            await asyncio.to_thread(admin.wait_until, is_idle, "the sidecar is not idle")
            for node_id in node_ids:
                cluster.brokers[node_id].handlers |= dict.fromkeys(api_keys, lambda _: asyncio.Event().wait())
            result = await asyncio.to_thread(CliRunner().invoke, tidegate, ["status", "--admin", str(admin.address)])
    assert result.exit_code == 0
    return result.stdout


@pytest.mark.ci
async def test_dead_controller():
    shown = await status_after_silence((1, 2), [ApiKey.DESCRIBE_QUORUM])
    assert shown.startswith("The sidecar protects its clients only in part")
    assert "ready, guarantee degraded: the head of the metadata log is not confirmed" in shown


@pytest.mark.slow
async def test_hung_broker():
    shown = await status_after_silence((2,), [ApiKey.API_VERSIONS, ApiKey.DESCRIBE_CLUSTER, ApiKey.DESCRIBE_QUORUM])
    assert [line.split()[3] for line in shown.splitlines() if "127.0.0.1:" in line] == ["up", "down"]
