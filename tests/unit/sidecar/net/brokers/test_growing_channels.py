"""Many small reads do not wait while further channels are opened."""

from tests.support.simulated_time import in_simulated_time
from tests.unit.sidecar.net.brokers.network import delay, wait
from tests.unit.sidecar.net.brokers.routed_reads import open_channels, with_large_reads
from tests.unit.sidecar.net.simulated_sidecar import METADATA
from tidegate.codec.api_keys import ApiKey


@in_simulated_time
async def test_small_reads_are_not_held(network):
    async with with_large_reads(network) as (sidecar, connect):
        clients = [await connect() for _ in range(8)]
        delay(sidecar.brokers[1], ApiKey.METADATA, 0.002)
        await clients[0].ask(METADATA)
        holds = sidecar.counters.requests[ApiKey.METADATA, "hold"]
        for _ in range(10):
            for client in clients:
                client.transport.write(METADATA)
            expected = sum(len(client.responses) for client in clients) + len(clients)
            while sum(len(client.responses) for client in clients) < expected:
                await wait(0.002)
        assert sidecar.counters.requests[ApiKey.METADATA, "hold"] == holds
        assert len(open_channels(network)) > 1
