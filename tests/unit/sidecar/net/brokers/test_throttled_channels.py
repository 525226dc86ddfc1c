"""The fast path does not overlook that a broker throttles a channel."""

import pytest

from tests.support.simulated_time import in_simulated_time
from tests.unit.sidecar.net.brokers.network import amend, wait
from tests.unit.sidecar.net.brokers.routed_reads import routing
from tests.unit.sidecar.net.simulated_sidecar import METADATA
from tidegate.codec.api_keys import ApiKey


@pytest.mark.parametrize(("throttle_ms", "channels"), [(0, 1), (1, 3)])
@in_simulated_time
async def test_cached_response_replaces_the_channel(network, throttle_ms, channels):
    async with routing(network) as (sidecar, client):
        broker = sidecar.brokers[1]
        # The second throttled response is in the cache, and follows reads that have taken the fast path.
        for each_ms in (throttle_ms, 0, 0, 0, throttle_ms, 0):
            amend(broker, ApiKey.METADATA, throttle_time_ms=each_ms)
            await client.ask(METADATA)
            await wait(0.02)
        assert len({read.connection for read in sidecar.reads(1)}) == channels
