"""A real sidecar process, whose C library has a name server that the test controls.

Simulated time has neither uvloop's threads nor TLS to brokers.
"""

import asyncio
import contextlib
import itertools
import socket
import ssl
import subprocess
import sys
from pathlib import Path

import pytest

from tests.support.address import Address
from tests.support.certificates import Authority
from tests.support.fake_broker import FakeCluster
from tests.support.kafka.ports import free_ports
from tests.support.programs import program
from tests.support.sidecar import SidecarProcess
from tests.support.waiting import PATIENCE_S, until
from tests.unit.sidecar.net.simulated_sidecar import ACKS_ONE, KafkaClient
from tidegate.codec.api_keys import ApiKey

pytestmark = [pytest.mark.slow, pytest.mark.skipif(sys.platform != "linux", reason="needs LD_PRELOAD")]

NAMES = {node_id: f"kafka-{node_id}.test" for node_id in (1, 2, 3)}
OLD, NEW = "127.0.0.1", "127.0.0.12"
HANGS_S = 3600


class Scene:
    """Three brokers that are advertised under `NAMES` and confirm no node id, as before Kafka 4.4."""

    def __init__(self, cluster, folder, stack):
        self.cluster = cluster
        self.stack = stack
        self._folder = folder
        self._tls = None
        self._security = {}
        cluster.listed = {n: Address(NAMES[n], broker.address.port) for n, broker in cluster.brokers.items()}
        for broker in cluster.brokers.values():
            broker.versions[ApiKey.API_VERSIONS] = (0, 4)
            broker.handlers[ApiKey.PRODUCE] = lambda request: {}
        self.point(NAMES, OLD)

    def point(self, node_ids, host, delay_s=0):
        for node_id in node_ids:
            (self._folder / "next").write_text(f"{delay_s} {host}")
            (self._folder / "next").replace(self._folder / NAMES[node_id])

    def lookups(self, node_id):
        return (self._folder / "asked").read_text().count(NAMES[node_id])

    async def start_balancer(self):
        """Puts all brokers behind one port at both addresses, where the name in the TLS handshake chooses a broker."""
        authority = Authority(self._folder)
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(authority.sign("brokers", names=list(NAMES.values())).both_file)
        context.sni_callback = lambda connection, name, _: setattr(connection, "name", name)
        brokers = {NAMES[node_id]: broker for node_id, broker in self.cluster.brokers.items()}

        def accept(reader, writer):
            return brokers[writer.get_extra_info("ssl_object").name]._accept(reader, writer)

        (port,) = free_ports(1)
        self.stack.callback((await asyncio.start_server(accept, [OLD, NEW], port, ssl=context)).close)
        self.cluster.listed = {node_id: Address(name, port) for node_id, name in NAMES.items()}
        self._tls = ssl.create_default_context(cafile=authority.ca_file)
        self._security = {"protocol": "SSL", "ssl": {"ca_file": str(authority.ca_file)}}

    async def start_sidecar(self):
        bootstrap = ",".join(map(str, self.cluster.listed.values()))
        sidecar = await asyncio.to_thread(SidecarProcess, bootstrap, settings={"cluster": {"security": self._security}})
        return self.stack.enter_context(sidecar)

    async def client(self, address, **tls):
        """Returns a client that has had a response; retries as a real client does."""
        async with asyncio.timeout(PATIENCE_S):
            while True:
                with contextlib.suppress(ConnectionError):
                    _, client = await asyncio.get_running_loop().create_connection(KafkaClient, *address, **tls)
                    self.stack.callback(client.close)
                    if await is_served(client):
                        return client
                await asyncio.sleep(0.1)

    async def direct_client(self, node_id):
        name, port = self.cluster.listed[node_id]
        delay_s, host = (self._folder / name).read_text().split()
        await asyncio.sleep(int(delay_s))
        return await self.client((host, port), ssl=self._tls, server_hostname=self._tls and name)


async def is_served(client):
    """Sends a Produce, because another broker could answer a read."""
    before = len(client.responses)
    client.transport.write(ACKS_ONE)
    await until(lambda: len(client.responses) > before or client.closed_s is not None)
    return len(client.responses) > before


def lines(sidecar, text):
    return [line for line in sidecar.log if text in line]


@pytest.fixture
async def scene(tmp_path, monkeypatch):
    library = tmp_path / "name_server.so"
    source = Path(__file__).with_name("name_server.c")
    command = [program("cc", "gcc"), "-shared", "-fPIC", "-o", library, source, "-ldl"]
    await asyncio.to_thread(subprocess.run, command, check=True)
    monkeypatch.setenv("LD_PRELOAD", str(library))
    monkeypatch.setenv("TEST_NAMES", str(tmp_path))

    async def commit():
        while True:
            cluster.commit()
            await asyncio.sleep(0.5)

    async with FakeCluster(len(NAMES)) as cluster, contextlib.AsyncExitStack() as stack:
        stack.callback(asyncio.create_task(commit()).cancel)
        yield Scene(cluster, tmp_path, stack)


async def test_restart_while_lookups_are_slow(scene):
    async def short_clients():
        for address in itertools.cycle((sidecar.bootstrap, sidecar.nodes[1], sidecar.nodes[3])):
            (await scene.client(address)).close()
            await asyncio.sleep(0.2)

    sidecar = await scene.start_sidecar()
    (await scene.client(sidecar.nodes[2])).close()
    scene.point(NAMES, OLD, delay_s=5)
    scene.stack.callback(asyncio.create_task(short_clients()).cancel)
    # The durations of the faults, not waits for a state.
    await asyncio.sleep(10)
    await scene.cluster.brokers[2].stop()
    await asyncio.sleep(20)
    await scene.cluster.brokers[2].start()
    await asyncio.gather(scene.client(sidecar.nodes[2]), scene.direct_client(2))
    await until(lambda: len(lines(sidecar, "broker 2 is up")) > 1)
    assert lines(sidecar, "DNS is slow")


async def test_hanging_names_delay_neither_a_move_nor_the_end(scene):
    sidecar = await scene.start_sidecar()
    for node_id in NAMES:
        (await scene.client(sidecar.nodes[node_id])).close()
    scene.point((1, 2), OLD, delay_s=HANGS_S)
    before = {node_id: scene.lookups(node_id) for node_id in (1, 2)}
    await until(lambda: all(scene.lookups(node_id) > count for node_id, count in before.items()))
    broker = scene.cluster.brokers[3]
    await broker.stop()
    broker.address = Address(NEW, broker.address.port)
    await broker.start()
    scene.point([3], NEW)
    await scene.direct_client(3)
    (await scene.client(sidecar.nodes[3])).close()
    sidecar.terminate()
    assert await asyncio.to_thread(sidecar.wait) == 0


async def test_shared_balancer_moves(scene):
    await scene.start_balancer()
    sidecar = await scene.start_sidecar()
    through = [await scene.client(sidecar.nodes[node_id]) for node_id in NAMES]
    direct = [await scene.direct_client(node_id) for node_id in NAMES]
    for node_id in NAMES:
        scene.point([node_id], NEW)
        await scene.client(sidecar.nodes[node_id])
        await until(lambda moves=node_id: len(lines(sidecar, "has moved")) == moves)
        # The sidecar reviews the clients at the former address before each lookup.
        count = scene.lookups(node_id)
        await until(lambda node_id=node_id, count=count: scene.lookups(node_id) > count + 1)
    assert [await is_served(client) for client in direct + through] == [True] * 6


async def test_silent_bootstrap_address_is_logged(scene):
    sidecar = await scene.start_sidecar()
    await until(lambda: scene.lookups(3) > 0)
    (await scene.client(sidecar.nodes[3])).close()
    silent = Address(NEW, scene.cluster.listed[3].port)
    # Linux drops the packets for a listener whose queue is full.
    scene.stack.enter_context(socket.create_server(silent, backlog=0))
    scene.stack.enter_context(socket.create_connection(silent))
    scene.point([3], NEW)
    await scene.direct_client(1)
    await scene.client(sidecar.bootstrap)
    await until(lambda: lines(sidecar, f"no response at {silent}"))
