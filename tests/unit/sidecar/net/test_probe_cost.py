"""How many probes a write costs, and that saving them delays nobody else."""

import asyncio

import pytest

from tests.support.simulated_time import elapsed_s, in_simulated_time
from tests.unit.sidecar.net.brokers.network import wait
from tests.unit.sidecar.net.config_writes import ALTER_CONFIG, serve_config_writes
from tests.unit.sidecar.net.simulated_sidecar import CREATE, METADATA, simulated
from tidegate.codec.api_keys import ApiKey

PROBES_MAX = 25


def probe_counts(sidecar):
    return [len(broker.asked_for(ApiKey.API_VERSIONS)) for broker in sidecar.brokers.values()]


@pytest.mark.parametrize("barrier", ["auto", "on_use"])
@pytest.mark.parametrize(("shown_s", "proven_s"), [(0, 0.5), (0.02, 0.5), (0.5, 1)], ids=["prompt", "4.4", "3.9"])
@in_simulated_time
async def test_config_write_costs_few_probes(network, barrier, shown_s, proven_s):
    async with simulated(network, broker_count=3, consistency={"write_barrier": barrier}) as sidecar:
        serve_config_writes(sidecar, shown_s=shown_s, next_record_s=proven_s)
        admin = await sidecar.connect(1)
        await wait(1)
        before = probe_counts(sidecar)
        since_s = elapsed_s()
        await admin.ask(ALTER_CONFIG)
        if barrier == "auto":
            assert proven_s <= elapsed_s() - since_s < proven_s + 0.061
        await wait(2)
        assert not sidecar.app.driver.core.gate.barrier.pending.writes
        assert max(now - then for now, then in zip(probe_counts(sidecar), before, strict=True)) <= PROBES_MAX


@in_simulated_time
async def test_busy_log_proves_config_soon(network):
    async with simulated(network) as sidecar:
        serve_config_writes(sidecar, shown_s=0.003, next_record_s=0.012)
        admin = await sidecar.connect(1)
        await wait(1)
        since_s = elapsed_s()
        await admin.ask(ALTER_CONFIG)
        assert elapsed_s() - since_s < 0.02


@pytest.mark.parametrize("after_s", [0.13, 0.15, 0.17])
@in_simulated_time
async def test_held_config_does_not_slow_first_read(network, after_s):
    async with simulated(network) as sidecar:
        serve_config_writes(sidecar)
        await (await sidecar.connect(1)).send(ALTER_CONFIG)
        await wait(after_s)
        since_s = elapsed_s()
        await (await sidecar.connect(2)).ask(METADATA)
        assert elapsed_s() - since_s < 0.01


@pytest.mark.parametrize("late_s", [0.01, 0.035, 0.07])
@in_simulated_time
async def test_new_topic_is_checked_once_shown(network, late_s):
    async with simulated(network) as sidecar:
        late = sidecar.brokers[2]
        asyncio.get_running_loop().call_later(late_s, setattr, late, "position", late.position + 1)
        await (await sidecar.connect(1)).send(CREATE)
        await wait(late_s + 0.004)
        assert late.asked_for(ApiKey.METADATA)
