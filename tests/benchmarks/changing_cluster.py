"""A large cluster that never stands still: 30 fake brokers in a process of their own, which keep up with any client.

Topics have ten partitions with three replicas. Before each listing of all topics, one topic in the middle is deleted
and another is created. Any topic that a request names exists; `WIDE_TOPIC` has 200 partitions. As in Kafka, the log
gets a record every 500 ms.
"""

import asyncio
import gc
import multiprocessing
import socket
import zlib
from collections import deque
from contextlib import contextmanager
from functools import cache, partial

import uvloop

from tests.benchmarks.stub_cluster import PARTITIONS_PER_TOPIC, RECORD_S, encoded
from tests.support.address import Address
from tests.support.fake_broker import FakeCluster
from tests.support.kafka.ports import HOST
from tidegate.codec import decode_request
from tidegate.codec.api_keys import ApiKey
from tidegate.codec.fields import response_fields
from tidegate.codec.frames import FrameReader
from tidegate.codec.headers import peek_request, read_request_header, response_body_offset
from tidegate.codec.primitives import write_unsigned_varint

BROKERS = 30
REPLICAS = 3
WIDE_TOPIC = "wide"
WIDE_PARTITIONS = 200
PREPARED_VERSIONS = (8, 11, 12)
"""The versions of Metadata that kafka-go, Sarama and the benchmarks' own clients use."""
CORRELATION_ID = bytes(4)


def topic_name(number):
    """Returns the name of a topic that always exists."""
    return f"topic-{number:06}"


def _id_of(name):
    return name.encode()[-16:].rjust(16, b"-")


class Responses:
    """Makes the responses of prepared pieces."""

    def __init__(self, cluster, topic_count):
        self._cluster = cluster
        self._topic_count = topic_count
        self._listings = 0
        self._of_api = cache(self._of_api)
        self._around_topics = cache(self._around_topics)
        self._after_id = cache(self._after_id)
        self.lasting_topics = cache(self.lasting_topics)

    def to(self, payload):
        """Returns the pieces that follow the correlation id in the response to a request; None if it has none."""
        api_key, version, _ = peek_request(payload)
        if api_key not in (ApiKey.METADATA, ApiKey.LIST_OFFSETS, ApiKey.PRODUCE):
            return [self._of_api(api_key, version, self._cluster.offset)]
        body = decode_request(api_key, version, payload, read_request_header(payload)[1])
        if api_key == ApiKey.METADATA:
            return self._listing(version) if body["topics"] is None else self._named(version, body["topics"])
        if api_key == ApiKey.LIST_OFFSETS:
            topics = [_served(topic, "partitions", "partitions", "partition_index") for topic in body["topics"]]
            return [encoded(api_key, version, {"topics": topics})]
        topics = [_served(topic, "partition_data", "partition_responses", "index") for topic in body["topic_data"]]
        return [encoded(api_key, version, {"responses": topics})] if body["acks"] else None

    def lasting_topics(self, version):
        """Returns the topics before and after the changing one."""
        topics = [self._topic(version, topic_name(number)) for number in range(self._topic_count - 1)]
        middle = len(topics) // 2
        return b"".join(topics[:middle]), b"".join(topics[middle:])

    def _listing(self, version):
        self._listings += 1
        self._cluster.commit()
        before, after = self.lasting_topics(version)
        return self._metadata(
            version, self._topic_count, [before, self._topic(version, f"job-{self._listings}"), after]
        )

    def _named(self, version, topics):
        return self._metadata(version, len(topics), [b"".join(self._topic(version, each["name"]) for each in topics)])

    def _metadata(self, version, count, topics):
        head, tail = self._around_topics(version)
        is_flexible = response_fields(ApiKey.METADATA, version).flexible
        return [head + (write_unsigned_varint(count + 1) if is_flexible else count.to_bytes(4)), *topics, tail]

    def _around_topics(self, version):
        empty = CORRELATION_ID + encoded(ApiKey.METADATA, version, self._cluster.metadata())
        topics = response_fields(ApiKey.METADATA, version)["topics"]
        start = topics.offset(empty, response_body_offset(empty, ApiKey.METADATA, version))
        return empty[len(CORRELATION_ID) : start], empty[topics.read_count(empty, start)[1] :]

    def _topic(self, version, name):
        fields = response_fields(ApiKey.METADATA, version)["topics"].element
        partition_count = WIDE_PARTITIONS if name == WIDE_TOPIC else PARTITIONS_PER_TOPIC
        rest = self._after_id(version, zlib.crc32(name.encode()) % BROKERS, partition_count)
        return bytes(2) + fields["name"].encode(name) + (_id_of(name) if "topic_id" in fields else b"") + rest

    def _after_id(self, version, first_leader, partition_count):
        partitions = []
        for index in range(partition_count):
            replicas = [1 + (first_leader + index + replica) % BROKERS for replica in range(REPLICAS)]
            leader = {"partition_index": index, "leader_id": replicas[0], "leader_epoch": 0}
            partitions.append(leader | {"replica_nodes": replicas, "isr_nodes": replicas})
        topics = response_fields(ApiKey.METADATA, version)["topics"]
        one = topics.encode([{"name": "", "partitions": partitions}])
        return one[topics.element["is_internal"].offset(one, topics.read_count(one, 0)[1]) :]

    def _of_api(self, api_key, version, _offset):
        handler = self._cluster.brokers[1].handlers.get(api_key)
        return encoded(api_key, version, handler(None) if handler else {})


def _served(topic, asked_field, answered_field, index_field):
    """Returns a topic of a response in which no partition has an error."""
    identity = {key: topic[key] for key in ("name", "topic_id") if key in topic}
    return identity | {answered_field: [{index_field: each[index_field]} for each in topic[asked_field]]}


class Connection(asyncio.Protocol):
    """Handles one request in each turn, as Kafka does, so that a client's backlog does not delay other clients."""

    def __init__(self, responses):
        self._responses = responses
        self._frames = FrameReader(1 << 20)
        self._requests = deque()

    def connection_made(self, transport):
        self._transport = transport

    def data_received(self, data):
        was_idle = not self._requests
        self._requests.extend(self._frames.feed(data))
        if was_idle and self._requests:
            self._respond()

    def _respond(self):
        payload = self._requests.popleft()
        pieces = self._responses.to(payload)
        if pieces is not None and not self._transport.is_closing():
            self._transport.writelines([(4 + sum(map(len, pieces))).to_bytes(4) + payload[4:8], *pieces])
        if self._requests:
            asyncio.get_running_loop().call_soon(self._respond)


def _serve(pipe, topic_count):
    async def serve():
        cluster = FakeCluster(BROKERS)
        responses = Responses(cluster, topic_count)
        for broker in cluster.brokers.values():
            server = await asyncio.get_running_loop().create_server(
                partial(Connection, responses), HOST, 0, backlog=socket.SOMAXCONN
            )
            broker.address = Address(*server.sockets[0].getsockname())
        for version in PREPARED_VERSIONS:
            responses.lasting_topics(version)
        pipe.send(cluster.brokers[1].address)
        while multiprocessing.parent_process().is_alive():
            await asyncio.sleep(RECORD_S)
            cluster.commit()

    gc.disable()
    uvloop.run(serve())


@contextmanager
def changing_cluster(topic_count):
    """Runs the brokers during the block; yields the address of broker 1."""
    ours, theirs = multiprocessing.Pipe()
    serving = multiprocessing.Process(target=_serve, args=(theirs, topic_count), daemon=True)
    serving.start()
    try:
        yield ours.recv()
    finally:
        serving.kill()
        serving.join()
