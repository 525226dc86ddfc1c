"""The first clients after an outage of all brokers wait for the check of the cluster id, but only briefly."""

import contextlib

from tests.support.simulated_time import elapsed_s, in_simulated_time
from tests.unit.sidecar.net.brokers.network import ignore, wait
from tests.unit.sidecar.net.simulated_sidecar import ACKS_ZERO, about, simulated
from tidegate.codec.api_keys import ApiKey
from tidegate.sidecar.net.brokers.probes.reachability import PortState


@contextlib.asynccontextmanager
async def restarting(sidecar):
    """Stops broker 1, and ends when its port at the sidecar accepts again, ahead of the probe connection."""
    driver = sidecar.app.driver
    await sidecar.brokers[1].stop()
    await wait(5)
    yield
    await sidecar.brokers[1].start()
    while driver.reachability.state(1) is not PortState.ACCEPTS:
        await wait(0.01)
    assert 1 not in driver.core.cluster.live


async def connecting_s(sidecar):
    began_s = elapsed_s()
    assert (await sidecar.connect(1)).responses
    return elapsed_s() - began_s


@in_simulated_time
async def test_no_request_passes_before_the_check(network):
    async with simulated(network, broker_count=1) as sidecar:
        async with restarting(sidecar):
            sidecar.cluster.cluster_id = "another"
        assert not (await sidecar.connect(1)).responses
        await wait(2)
        await (await sidecar.connect(1)).send(ACKS_ZERO)
        assert sidecar.produced() == 1


@in_simulated_time
async def test_check_skips_the_backoff(network):
    async with simulated(network, broker_count=1) as sidecar:
        async with restarting(sidecar):
            pass
        assert await connecting_s(sidecar) == about(0, 0.01)
        assert sidecar.app.readiness().ready


@in_simulated_time
async def test_client_waits_half_a_second_at_most(network):
    async with simulated(network, broker_count=1) as sidecar:
        async with restarting(sidecar):
            ignore(sidecar.brokers[1], ApiKey.METADATA)
        assert await connecting_s(sidecar) == about(0.5, 0.01)


@in_simulated_time
async def test_no_wait_while_another_broker_is_up(network):
    async with simulated(network, broker_count=2) as sidecar:
        async with restarting(sidecar):
            ignore(sidecar.brokers[1], ApiKey.METADATA)
        assert await connecting_s(sidecar) == about(0, 0.01)
