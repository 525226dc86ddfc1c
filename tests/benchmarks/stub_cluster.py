"""Three brokers in a process of their own that repeat prepared responses, so that they keep up with the sidecar.

As in Kafka, the log gets a record every 500 ms. A Metadata request for all topics gets `partitions`, in topics of ten
with three replicas; any other gets one topic.
"""

import asyncio
import gc
import multiprocessing
import socket
from contextlib import contextmanager
from functools import cache, partial

import uvloop

from tests.support.address import Address
from tests.support.fake_broker import FakeCluster
from tests.support.kafka.ports import HOST
from tidegate.codec import decode_request, encode_response
from tidegate.codec.api_keys import ApiKey
from tidegate.codec.frames import FrameReader
from tidegate.codec.headers import ResponseHeader, encode_response_header, peek_request, read_request_header

RECORD_S = 0.5
PARTITIONS_PER_TOPIC = 10


class Responses:
    """The bodies of the responses, each encoded once."""

    def __init__(self, cluster, partitions):
        self._cluster = cluster
        self._partitions = partitions
        self._of_api, self._metadata, self._of_request = map(cache, (self._of_api, self._metadata, self._of_request))

    def to(self, payload):
        """Returns what follows the correlation id in the response to a request."""
        api_key, version, _ = peek_request(payload)
        if api_key == ApiKey.METADATA:
            return self._of_request(payload[:4] + bytes(4) + payload[8:])
        return self._of_api(api_key, version, self._cluster.offset)

    def _of_request(self, payload):
        header, start = read_request_header(payload)
        topics = decode_request(ApiKey.METADATA, header.api_version, payload, start)["topics"]
        count = self._partitions // PARTITIONS_PER_TOPIC if topics is None else len(topics)
        return self._metadata(header.api_version, count)

    def _metadata(self, version, topic_count):
        replicas = list(self._cluster.brokers)
        partitions = [
            {"partition_index": n, "leader_id": 1 + n % 3, "replica_nodes": replicas, "isr_nodes": replicas}
            for n in range(PARTITIONS_PER_TOPIC)
        ]
        topics = [
            {"name": f"topic-{n}", "topic_id": (n + 1).to_bytes(16), "partitions": partitions}
            for n in range(topic_count)
        ]
        return encoded(ApiKey.METADATA, version, self._cluster.metadata() | {"topics": topics})

    def _of_api(self, api_key, version, _offset):
        handler = self._cluster.brokers[1].handlers.get(api_key)
        return encoded(api_key, version, handler(None) if handler else {})


def encoded(api_key, version, body):
    """Returns what follows the correlation id in a response."""
    header = encode_response_header(ResponseHeader(correlation_id=0), api_key, version)
    return header[4:] + encode_response(api_key, version, body)


class Connection(asyncio.Protocol):
    def __init__(self, responses):
        self._responses = responses
        self._frames = FrameReader(1 << 20)

    def connection_made(self, transport):
        self._transport = transport

    def data_received(self, data):
        for payload in self._frames.feed(data):
            rest = self._responses.to(payload)
            self._transport.writelines([(4 + len(rest)).to_bytes(4) + payload[4:8], rest])


def _serve(pipe, partitions):
    async def serve():
        cluster = FakeCluster(3)
        responses = Responses(cluster, partitions)
        for broker in cluster.brokers.values():
            server = await asyncio.get_running_loop().create_server(
                partial(Connection, responses), HOST, 0, backlog=socket.SOMAXCONN
            )
            broker.address = Address(*server.sockets[0].getsockname())
        responses._metadata(12, partitions // PARTITIONS_PER_TOPIC)
        pipe.send(str(cluster.brokers[1].address))
        while multiprocessing.parent_process().is_alive():
            await asyncio.sleep(RECORD_S)
            cluster.commit()

    gc.disable()
    uvloop.run(serve())


@contextmanager
def stub_cluster(partitions):
    """Runs the brokers during the block; yields the address of one."""
    ours, theirs = multiprocessing.Pipe()
    serving = multiprocessing.Process(target=_serve, args=(theirs, partitions), daemon=True)
    serving.start()
    try:
        yield ours.recv()
    finally:
        serving.kill()
        serving.join()
