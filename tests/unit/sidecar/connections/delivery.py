"""A producer, a sidecar, and a fake broker that counts records."""

import asyncio
import contextlib
import socket
import ssl

from tests.support.certificates import Authority
from tests.support.fake_broker import FakeCluster
from tests.support.raw_client import API_VERSIONS, encode_request
from tests.support.sidecar_app import serving
from tests.support.waiting import PATIENCE_S, until
from tests.unit.sidecar.net.traffic import request
from tests.unit.sidecar.security.secured import secured, to_cluster, trusting
from tidegate.codec.api_keys import ApiKey


def produce(number, size):
    body = {"acks": 0, "topic_data": [{"partition_data": [{"index": number, "records": bytes(size)}]}]}
    return request(ApiKey.PRODUCE, 9, body)


class Scene:
    """A broker that takes `pause_s` for each Produce, and reads nothing while `reads` is not set."""

    def __init__(self, broker):
        self.received, self.pause_s, self.reads = [], 0.0, asyncio.Event()
        self.reads.set()
        self.sidecar = self.context = self.number = None
        self.broker = broker
        broker.handlers[ApiKey.PRODUCE] = self._take

    async def _take(self, ask):
        transport = self.broker._writers[ask.connection].transport
        if transport.get_extra_info("ssl_object") is not None:
            # Else this broker would itself discard what it has not read when the connection ends.
            transport.set_read_buffer_limits(1, 0)
        self.received.append(ask.body["topic_data"][0]["partition_data"][0]["index"])
        self.number = ask.connection
        self.broker.asked.clear()
        await self.reads.wait()
        await asyncio.sleep(self.pause_s)

    def connect(self):
        """Returns the socket of a client that has had its first response; blocks."""
        client = socket.create_connection(self.sidecar.nodes[1], PATIENCE_S)
        if self.context is not None:
            client = self.context.wrap_socket(client, server_hostname="127.0.0.1")
        client.sendall(encode_request(API_VERSIONS, 1))
        with client.makefile("rb") as responses:
            responses.read(int.from_bytes(responses.read(4)))
        return client

    async def hand_over(self, data, *, notifies=False):
        """A client sends, and closes."""

        def run():
            with self.connect() as client:
                client.sendall(data)
                if notifies:
                    client.setblocking(False)
                    with contextlib.suppress(ssl.SSLWantReadError, ssl.SSLWantWriteError):
                        client.unwrap()

        await asyncio.to_thread(run)

    async def expect(self, count):
        """Waits for the end of the client's upstream connection, and checks that all has arrived in order."""
        await until(lambda: self.received and self.number not in self.broker._writers)
        assert self.received == list(range(count))


@contextlib.asynccontextmanager
async def scene(folder, tls="", **sections):
    server = None
    if tls:
        authority = Authority(folder)
        own = authority.sign("own")
    if tls == "broker":
        server = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        server.load_cert_chain(own.cert_file, own.key_file)
        sections["cluster"] = to_cluster(authority)
    async with FakeCluster(1, tls=server) as cluster:
        at = Scene(cluster.brokers[1])
        at.context = trusting(authority) if tls == "listener" else None
        async with serving(str(at.broker.address), listener=at.context and secured(own), **sections) as at.sidecar:
            try:
                yield at
            finally:
                at.reads.set()
