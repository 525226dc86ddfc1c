"""A firewall that forgets all of the sidecar's connections at once delays a new client by one probe timeout."""

import asyncio

import pytest

from tests.simulation.whole.clients import DIRECT, THROUGH
from tests.simulation.whole.cluster import BROKERS
from tests.simulation.whole.excuses import PROBE_TIMEOUT_S
from tests.simulation.whole.scene import READ, scripted
from tests.support.simulated_time import elapsed_s

pytestmark = pytest.mark.slow


async def read_at_each_broker(scene, route, user):
    started_s = elapsed_s()
    topics = []
    for node_id in BROKERS:
        client = await scene.connect(user, route=route, node_id=node_id)
        topics += (await client.ask(READ))["topics"]
    return topics, elapsed_s() - started_s


@pytest.mark.parametrize("user", ["alice", "bob"], ids=["routed", "pinned"])
@scripted
async def test_one_loss_costs_one_timeout(scene, user):
    await scene.start_cluster()
    await scene.start_sidecar(late_s=0)
    await read_at_each_broker(scene, THROUGH, user)
    for node_id in BROKERS:
        scene.cluster.silence_connections(node_id)
    (direct, direct_s), (through, through_s) = await asyncio.gather(
        read_at_each_broker(scene, DIRECT, user), read_at_each_broker(scene, THROUGH, user)
    )
    assert scene.cluster.silences_noticed(0, elapsed_s())
    assert through == direct
    assert through_s - direct_s < 1.5 * PROBE_TIMEOUT_S
