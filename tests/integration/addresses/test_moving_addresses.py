"""Real Kafka with TLS and SCRAM behind names that move: the sidecar fails no more records than a direct client.

Each name leads to a forwarder on a loopback address of its own, which stands for a pod's address or a load balancer.
"""

import asyncio
import contextlib
import socket
import ssl

import pytest
from aiokafka import AIOKafkaProducer
from aiokafka.errors import KafkaError
from confluent_kafka.admin import (
    AdminClient,
    NewTopic,
    ScramCredentialInfo,
    ScramMechanism,
    UserScramCredentialUpsertion,
)

from tests.support.kafka import KafkaCluster
from tests.support.kafka.jars import FIXTURES
from tests.support.kafka.ports import free_ports
from tests.support.kafka.slot import SLOT
from tests.support.sidecar_app import serving
from tests.support.systems import needs_other_host
from tests.support.waiting import until

pytestmark = [pytest.mark.kafka, needs_other_host]

NAMES = {1: "kafka-1.test", 2: "kafka-2.test"}
FIRST, SECOND, THIRD = "127.0.0.11", "127.0.0.12", "127.0.0.13"
TOPIC, USER, PASSWORD, MECHANISM = "orders", "carol", "carol-secret", "SCRAM-SHA-256"
STALE_S = 8
LONG_STALE_S = 100
TIMEOUT_S = 15


class NamedCluster(KafkaCluster):
    """Two brokers whose SASL_SSL listeners offer SCRAM, and are advertised under `NAMES` at one `port`."""

    def __init__(self, version):
        (self.port,) = free_ports(1)
        super().__init__(version=version, controllers=1, brokers=len(NAMES))

    def _properties(self, node_id):
        properties = super()._properties(node_id)
        if node_id not in NAMES:
            return properties
        named = f"{NAMES[node_id]}:{self.port}"
        return properties | {
            "advertised.listeners": properties["listeners"].replace(str(self.sasl_tls_brokers[node_id]), named),
            # As with a wildcard certificate, TLS does not tell the brokers apart.
            "ssl.keystore.location": str(self.authority.sign("named", names=list(NAMES.values())).both_file),
            "listener.name.sasltls.sasl.enabled.mechanisms": MECHANISM,
            "listener.name.sasltls.scram-sha-256.sasl.jaas.config": (
                "org.apache.kafka.common.security.scram.ScramLoginModule required;"
            ),
        }


@pytest.fixture(scope="module", params=[FIXTURES["kafka"], FIXTURES["kafka_39"]])
def named_kafka(request):
    SLOT.close()
    with NamedCluster(request.param) as kafka:
        admin = AdminClient({"bootstrap.servers": kafka.bootstrap})
        credential = ScramCredentialInfo(ScramMechanism.SCRAM_SHA_256, 4096)
        user = UserScramCredentialUpsertion(USER, credential, PASSWORD.encode())
        admin.alter_user_scram_credentials([user])[USER].result(60)
        admin.create_topics([NewTopic(TOPIC, num_partitions=2, replica_assignment=[[1], [2]])])[TOPIC].result(60)
        del admin
        kafka.wait_caught_up(effective=True)
        yield kafka


class Forwarder:
    """Passes the connections to one address on to `target`."""

    def __init__(self, target):
        self.target = target
        self._writers = []
        self._tasks = []

    async def listen(self, host, port):
        self.server = await asyncio.start_server(self._forward, host, port)

    def cut(self):
        for writer in self._writers:
            writer.transport.abort()

    async def close(self):
        self.server.close()
        self.cut()
        await asyncio.gather(*self._tasks)

    async def _forward(self, reader, writer):
        self._tasks.append(asyncio.current_task())
        self._writers.append(writer)
        far_reader, far_writer = await asyncio.open_connection(*self.target)
        self._writers.append(far_writer)
        await asyncio.gather(_copy(reader, far_writer), _copy(far_reader, writer))


async def _copy(reader, writer):
    with contextlib.suppress(OSError), contextlib.closing(writer):
        while data := await reader.read(65536):
            writer.write(data)
            await writer.drain()


class Scene:
    """The forwarders, the names, and producers on both routes."""

    def __init__(self, kafka, stack):
        self.kafka = kafka
        self.names = {NAMES[1]: FIRST, NAMES[2]: SECOND}
        self.forwarders = {}
        self.sidecar = None
        self._stack = stack

    async def forward(self, host, node_id):
        forwarder = self.forwarders[host] = Forwarder(self.kafka.sasl_tls_brokers[node_id])
        await forwarder.listen(host, self.kafka.port)
        self._stack.push_async_callback(forwarder.close)

    @property
    def bootstrap(self):
        return ",".join(f"{name}:{self.kafka.port}" for name in NAMES.values())

    def producer(self, route):
        context = ssl.create_default_context(cafile=self.kafka.authority.ca_file)
        direct = {"bootstrap_servers": self.bootstrap, "security_protocol": "SASL_SSL", "ssl_context": context}
        through = {"bootstrap_servers": str(self.sidecar.bootstrap), "security_protocol": "SASL_PLAINTEXT"}
        return AIOKafkaProducer(
            **(direct if route == "direct" else through),
            sasl_mechanism=MECHANISM,
            sasl_plain_username=USER,
            sasl_plain_password=PASSWORD,
            request_timeout_ms=TIMEOUT_S * 1000,
        )

    async def failed_records(self, route, producers):
        """Returns how many records fail if so many producers start one after the other, and write to both brokers."""
        failed = 0
        for _ in range(producers):
            async with contextlib.AsyncExitStack() as stack:
                producer = self.producer(route)
                stack.push_async_callback(producer.stop)
                try:
                    await producer.start()
                except KafkaError:
                    failed += len(NAMES)
                else:
                    failed += await failures_of(producer)
        return failed

    async def failures_by_route(self, producers):
        routes = "direct", "through"
        return dict(
            zip(routes, await asyncio.gather(*(self.failed_records(r, producers) for r in routes)), strict=True)
        )

    @property
    def is_full(self):
        cluster = self.sidecar.app.driver.core.cluster
        return len(cluster.live) == len(NAMES) and self.sidecar.app.readiness().guarantee == "full"


async def failures_of(producer):
    sent = (producer.send_and_wait(TOPIC, b"record", partition=partition) for partition in range(len(NAMES)))
    results = await asyncio.gather(*sent, return_exceptions=True)
    return sum(isinstance(result, Exception) for result in results)


@pytest.fixture
async def scene(named_kafka, monkeypatch, tmp_path):
    (tmp_path / "password").write_text(PASSWORD)
    security = {
        "protocol": "SASL_SSL",
        "ssl": {"ca_file": str(named_kafka.authority.ca_file)},
        "sasl": {"mechanism": MECHANISM, "username": USER, "password_file": str(tmp_path / "password")},
    }
    async with contextlib.AsyncExitStack() as stack:
        scene = Scene(named_kafka, stack)
        look_up = socket.getaddrinfo
        monkeypatch.setattr(socket, "getaddrinfo", lambda host, *a, **k: look_up(scene.names.get(host, host), *a, **k))
        await scene.forward(FIRST, 1)
        await scene.forward(SECOND, 2)
        scene.sidecar = await stack.enter_async_context(
            serving(scene.bootstrap, cluster={"security": security, "probe": {}})
        )
        await until(lambda: scene.is_full)
        yield scene


def swap_pods(scene):
    first = scene.forwarders[FIRST]
    second = scene.forwarders[SECOND]
    first.target, second.target = second.target, first.target
    first.cut()
    second.cut()


async def test_pods_swap_addresses(scene):
    swap_pods(scene)
    # The duration of the fault, not a wait for a state.
    await asyncio.sleep(STALE_S)
    scene.names.update({NAMES[1]: SECOND, NAMES[2]: FIRST})
    assert await scene.failures_by_route(producers=3) == {"direct": 0, "through": 0}
    await until(lambda: scene.is_full)


@pytest.mark.nightly
@pytest.mark.parametrize("named_kafka", [FIXTURES["kafka_39"]], indirect=True)
async def test_swap_with_long_stale_dns(scene):
    """One name recovers before the other, so both have the same address for a while, as behind a balancer."""
    swap_pods(scene)
    # The duration of the fault, not a wait for a state.
    await asyncio.sleep(LONG_STALE_S - TIMEOUT_S)
    async with scene.producer("through") as misled:
        assert await failures_of(misled) == len(NAMES)
        pool = scene.sidecar.app.driver.broker_pool
        wrong = {1: f"{FIRST}:{scene.kafka.port}", 2: f"{SECOND}:{scene.kafka.port}"}
        assert all(address in pool.client_addresses(node_id) for node_id, address in wrong.items())
        scene.names[NAMES[1]] = SECOND
        await until(lambda: pool.broker(1).is_probed_at(wrong[2]))
        scene.names[NAMES[2]] = FIRST
        await until(lambda: not any(address in pool.client_addresses(node_id) for node_id, address in wrong.items()))
        assert await failures_of(misled) == 0
    assert await scene.failures_by_route(producers=3) == {"direct": 0, "through": 0}


async def test_old_balancer_refuses(scene):
    async with scene.producer("through") as running:
        assert await failures_of(running) == 0
        await scene.forward(THIRD, 2)
        scene.names[NAMES[2]] = THIRD
        scene.forwarders[SECOND].server.close()
        assert await scene.failures_by_route(producers=4) == {"direct": 0, "through": 0}
        assert await failures_of(running) == 0
        broker = scene.sidecar.app.driver.core.cluster.view.brokers[2]
        assert broker.resolved_address == f"{THIRD}:{scene.kafka.port}"
        assert broker.other_addresses == {f"{SECOND}:{scene.kafka.port}"}, "the running producer's reads are proven"
        assert not [cause for _, cause in scene.sidecar.app.driver.counters.closed if cause.startswith("broker_")]
