"""Nothing of the former log counts in a cluster that was formatted again: neither topics nor positions."""

import pytest

from tests.support.simulated_time import elapsed_s, in_simulated_time
from tests.unit.sidecar.net.brokers.network import SILENCE, ignore, wait
from tests.unit.sidecar.net.late_leader import LIST_TOPICS, LateLeader
from tests.unit.sidecar.net.simulated_sidecar import METADATA, simulated
from tidegate.codec.api_keys import ApiKey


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


@pytest.mark.parametrize("refuses_quorum", [False, True], ids=["head", "no head"])
@in_simulated_time
async def test_reads_work_beside_vanished_broker(network, refuses_quorum):
    async with simulated(network) as sidecar:
        cluster = sidecar.cluster
        cluster.refuses_quorum = refuses_quorum
        sidecar.catch_up()
        await wait(120)
        await (await sidecar.connect(1)).ask(METADATA)
        formatted, vanished = sidecar.brokers.values()
        for api_key in (ApiKey.API_VERSIONS, ApiKey.DESCRIBE_CLUSTER, ApiKey.DESCRIBE_QUORUM):
            ignore(vanished, api_key)
        network.faults[vanished.address] = SILENCE
        await formatted.stop()
        cluster.listed = {1: formatted.address}
        cluster.offset = 5
        cluster.commit()
        await formatted.start()

        for pause_s in (2, 30):
            await wait(pause_s)
            client = await sidecar.connect(1)
            asked_s = elapsed_s()
            assert await client.ask(METADATA)
            assert elapsed_s() - asked_s < 3
        assert len(sidecar.reads(1)) == 3
