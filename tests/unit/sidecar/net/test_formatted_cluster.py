"""A topic of a cluster that was formatted again is new, although the former cluster had its name."""

import pytest

from tests.support.simulated_time import in_simulated_time
from tests.unit.sidecar.net.brokers.network import wait
from tests.unit.sidecar.net.late_leader import LIST_TOPICS, LateLeader
from tests.unit.sidecar.net.simulated_sidecar import simulated


async def restart(sidecar, *, cluster_id="fake", offset=100):
    for broker in sidecar.brokers.values():
        await broker.stop()
    sidecar.cluster.cluster_id = cluster_id
    sidecar.cluster.offset = offset
    sidecar.cluster.commit()
    for broker in sidecar.brokers.values():
        await broker.start()
    await wait(10)


@pytest.mark.parametrize("was_served", [pytest.param(True, id="known"), pytest.param(False, id="awaited")])
@pytest.mark.parametrize("cluster_id", ["fake", "another"])
@in_simulated_time
async def test_reused_name_waits_for_leader(network, cluster_id, was_served):
    async with simulated(network) as sidecar:
        leader = LateLeader(sidecar)
        # The sidecar learns on new connections that the leader offers ListOffsets.
        await restart(sidecar)
        leader.serves = was_served
        await (await sidecar.connect(1)).send(LIST_TOPICS)
        await wait(0.1)
        leader.serves = False
        await restart(sidecar, cluster_id=cluster_id, offset=5)

        client = await sidecar.connect(1)
        await client.send(LIST_TOPICS)
        await wait(1)
        assert len(client.responses) == 1
        leader.serves = True
        await wait(1)
        assert len(client.responses) == 2
