"""An upgrade holds a job of long changes only for half of a client's usual timeout."""

import asyncio

import pytest

from tests.support.simulated_time import elapsed_s, in_simulated_time, sleep_until
from tests.unit.sidecar.net.messages import request
from tests.unit.sidecar.net.simulated_sidecar import CREATE, NO_BARRIER, simulated
from tidegate.codec.api_keys import ApiKey
from tidegate.sidecar.net.clients.hand_over import UpgradeRefused

DELETE = request(ApiKey.DELETE_TOPICS, 5, 21, {"topic_names": ["old"], "timeout_ms": 600_000})


@pytest.mark.ci
@in_simulated_time
async def test_hold_ends_after_15_seconds(network):
    arrivals_s = []

    async def delete(_):
        arrivals_s.append(elapsed_s())
        await asyncio.sleep(7)
        return {}

    async def job(client):
        for _ in range(3):
            await client.ask(DELETE)

    async with simulated(network, consistency=NO_BARRIER) as sidecar:
        sidecar.brokers[1].handlers[ApiKey.DELETE_TOPICS] = delete
        sidecar.brokers[1].handlers[ApiKey.CREATE_TOPICS] = lambda _: asyncio.sleep(999)
        working = asyncio.create_task(job(await sidecar.connect()))
        await sleep_until(0.95)
        upgrading = sidecar.app.hand_over()
        # The hold begins at 10 s, when the second deletion is stuck. Another client's stall then blocks the upgrade.
        await sleep_until(10.5)
        await (await sidecar.connect()).send(CREATE)
        with pytest.raises(UpgradeRefused, match="CreateTopics"):
            await upgrading
        await working
    assert arrivals_s == pytest.approx([0, 7, 25], abs=0.2)
