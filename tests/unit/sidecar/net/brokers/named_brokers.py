"""A simulated sidecar whose brokers are advertised under names, which a test moves between addresses."""

import asyncio
import contextlib
from unittest.mock import patch

from tests.support.address import Address
from tests.support.fake_broker import FakeCluster
from tests.unit.sidecar.net.brokers.network import checks_ids, wait
from tests.unit.sidecar.net.simulated_sidecar import ACKS_ONE, METADATA, KafkaClient, simulated, with_logins
from tidegate.codec.api_keys import ApiKey
from tidegate.codec.error_codes import ErrorCode

PORT = 9092
TEST_S_MAX = 300
STRICT = {"consistency": {"level": "linearizable"}, **with_logins(scram_users=("carol",))}
"""Arguments with which a read of a `scram_client` fails unless it is proven on the client's own connection."""


class NamedBrokers:
    """Broker N is advertised as `kafka-N`, and begins at 10.0.0.N."""

    def __init__(self, network, sidecar):
        self.network = network
        self.sidecar = sidecar
        self.cluster = sidecar.cluster
        self.brokers = sidecar.brokers
        self.connect = sidecar.connect

    def serve(self, host, node_id):
        """Lets an address lead new connections to a broker."""
        self.network.listeners[host, PORT] = self.network.listeners[tuple(self.brokers[node_id].address)]

    def point(self, node_id, *hosts):
        """Sets the answer to lookups of a broker's name."""
        self.network.names[f"kafka-{node_id}"] = list(hosts)

    def move(self, node_id, host):
        """Moves a broker's name to a further address of that broker."""
        self.serve(host, node_id)
        self.point(node_id, host)

    def refuse(self, host):
        """Lets an address keep its connections, and refuse new ones."""
        del self.network.listeners[host, PORT]

    def wires_to(self, host):
        return [wire for wire in self.network.open_wires if wire.socket.peer == (host, PORT)]

    def restart(self, **owners):
        """Closes all connections of some brokers, which come back at other addresses: ``at_1=2`` is 2 at 10.0.0.1."""
        for key, node_id in owners.items():
            host = f"10.0.0.{key.removeprefix('at_')}"
            self.serve(host, node_id)
            for wire in self.wires_to(host):
                wire.peer.close()

    async def direct(self, node_id):
        """Returns a client that looks the broker's name up itself."""
        ((*_, address), *_) = await self.network.getaddrinfo(f"kafka-{node_id}", PORT)
        return (await self.network.create_connection(KafkaClient, *address))[1]

    async def reached_by(self, client):
        """Returns the broker that gets a record of this client; None if the client is closed."""
        before = {node_id: self.sidecar.produced(node_id) for node_id in self.brokers}
        if client.closed_s is None:
            await client.send(ACKS_ONE)
        return next((node_id for node_id, count in before.items() if self.sidecar.produced(node_id) > count), None)

    async def scram_client(self, node_id):
        """Returns a client whose login the sidecar cannot repeat."""
        client = await self.connect(node_id)
        await client.log_in_with_scram()
        return client

    async def reads(self, client):
        """Returns whether a broker answers the client's Metadata request, rather than the sidecar with a refusal."""
        before = sum(len(self.sidecar.reads(node_id)) for node_id in self.brokers)
        response = client.closed_s is None and await client.ask(METADATA)
        return bool(response) and sum(len(self.sidecar.reads(node_id)) for node_id in self.brokers) > before

    @property
    def guarantee(self):
        return self.sidecar.app.readiness().guarantee

    def metrics(self):
        return self.sidecar.app._metrics().decode()

    def probed_host(self, node_id):
        return self.sidecar.app.driver.core.cluster.view.brokers[node_id].resolved_address.partition(":")[0]


def host_of(client):
    """Returns the address at which the sidecar has connected a client."""
    return client.accepted().connection.upstream.resolved_address.partition(":")[0]


def _list_fenced_as(cluster, version):
    """Kafka 4 lists fenced brokers only in DescribeCluster, and Kafka 3.9 nowhere."""

    def unfenced(response):
        ids = cluster.fenced
        brokers = [each for each in response["brokers"] if each.get("node_id", each.get("broker_id")) not in ids]
        return response | {"error_code": ErrorCode.NONE, "brokers": brokers}

    for broker in cluster.brokers.values():
        broker.handlers[ApiKey.METADATA] = lambda request: unfenced(cluster.metadata())
        if version == "3.9":
            broker.handlers[ApiKey.DESCRIBE_CLUSTER] = lambda request: unfenced(cluster.description())
            broker.versions[ApiKey.DESCRIBE_CLUSTER] = (0, 1)
            broker.versions[ApiKey.API_VERSIONS] = (0, 4)
        else:
            checks_ids(cluster, broker, lambda broker=broker: broker.node_id)


@contextlib.asynccontextmanager
async def named_brokers(network, version="3.9", *, broker_count=2, listed=None, **settings):
    """Yields `NamedBrokers` that behave as this version of Kafka, once the sidecar has probed those ``listed``."""
    start = network.cluster

    async def start_named(*args, **kwargs) -> FakeCluster:
        cluster = await start(*args, **kwargs)
        cluster.listed = {node_id: Address(f"kafka-{node_id}", PORT) for node_id in listed or cluster.brokers}
        for node_id, broker in cluster.brokers.items():
            network.names[f"kafka-{node_id}"] = [f"10.0.0.{node_id}"]
            network.listeners[f"10.0.0.{node_id}", PORT] = network.listeners[tuple(broker.address)]
        _list_fenced_as(cluster, version)
        return cluster

    with patch.object(network, "cluster", start_named):
        async with simulated(network, broker_count=broker_count, **settings) as sidecar:
            asyncio.get_running_loop().call_soon(sidecar.catch_up)
            await wait(6)
            # The commits never end, so a client without a response would wait forever.
            async with asyncio.timeout(TEST_S_MAX):
                yield NamedBrokers(network, sidecar)
