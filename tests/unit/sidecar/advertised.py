"""Finds out which clusters the ports of a sidecar lead to."""

from kio.schema.metadata.v12 import MetadataResponse

from tests.support.address import Address
from tests.support.raw_client import RawConnection
from tests.support.sidecar_app import ALL_TOPICS


async def metadata(address):
    async with await RawConnection.open(address) as client:
        return await client.ask(ALL_TOPICS, MetadataResponse)


async def advertised(bootstrap):
    return {broker.node_id: Address(broker.host, broker.port) for broker in (await metadata(bootstrap)).brokers}


async def clusters_reached(bootstrap):
    """Returns the id of the cluster that a client finds at the address of each broker."""
    return {node_id: (await metadata(at)).cluster_id for node_id, at in (await advertised(bootstrap)).items()}
