"""A sidecar whose bootstrap server is a load balancer, and a second cluster to which that server can be pointed."""

import asyncio
import contextlib

from tests.unit.sidecar.net.brokers.direct_client import direct_metadata
from tests.unit.sidecar.net.brokers.network import wait
from tests.unit.sidecar.net.simulated_sidecar import METADATA, simulated

NAME, SECOND_NAME = "kafka.test", "second.test"
PORT = 9092
FORMER, NEW, SPARE = "127.0.1.1", "127.0.2.1", "127.0.3.1"
SWITCHED = "bootstrap server kafka.test:9092 now leads to cluster 'new', but clients stay with cluster 'fake' until "
WAITS = SWITCHED + "SIGHUP, or until no client is connected"
SPLIT = SWITCHED + "all bootstrap servers that respond lead to the new cluster"
NOTICE_S = 31


def forward(network, host, broker_port, port=PORT):
    """Lets a load balancer at this IP address lead new connections to a broker, which may start later."""

    def accept():
        return network.listeners["127.0.0.1", broker_port]()

    network.listeners[host, port] = accept


@contextlib.asynccontextmanager
async def two_clusters(network, *names, new_sasl=None, **arguments):
    """Yields a sidecar whose names lead to `FORMER`; its attribute ``new`` is the cluster behind `NEW`."""
    names = names or (NAME,)
    forward(network, FORMER, 9001)
    network.names |= {name: [FORMER] for name in names}
    section = {"bootstrap_servers": [f"{name}:{PORT}" for name in names], **arguments.pop("cluster", {})}
    async with simulated(network, cluster=section, **arguments) as sidecar:
        sidecar.new = await network.cluster(2, cluster_id="new", offset=7, sasl=new_sasl)
        forward(network, NEW, sidecar.new.brokers[1].address.port)
        await wait(2)
        yield sidecar


async def sighup(sidecar):
    reloading = sidecar.app.reload()
    # The clock would not wait for the thread that loads the files.
    while not reloading.done():  # noqa: ASYNC110 - it must not sleep
        await asyncio.sleep(0)
    # The sidecar opens three connections a second to one address.
    await wait(1.1)


async def cluster_of(client):
    return (await client.ask(METADATA))["cluster_id"]


async def new_client_finds(sidecar):
    while sidecar.app.driver.bootstrap_must_wait():
        await wait(0.005)
    return await cluster_of(await sidecar.connect(None))


async def direct_client_finds(network):
    return (await direct_metadata(network, NAME, PORT))["cluster_id"]


def served(sidecar):
    return sidecar.app.driver.core.cluster.members.cluster_id


def warnings(sidecar):
    return [reason for reason in sidecar.app.readiness().reasons if "bootstrap server" in reason]


def questions(network):
    """Returns when a load balancer was dialled."""
    return [round(at_s) for at_s, (_, port) in network.dialled if port == PORT]
