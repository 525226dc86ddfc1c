"""What a client without the sidecar finds in the fixture `network`."""

import asyncio

from tests.unit.sidecar.net.simulated_sidecar import METADATA, KafkaClient


async def direct_metadata(network, host, port):
    """Returns the Metadata response that a new client gets from the first address of a server."""
    address, *_ = network.names.get(host, [host])
    _, client = await asyncio.get_running_loop().create_connection(KafkaClient, address, port)
    try:
        return await client.ask(METADATA)
    finally:
        client.close()
