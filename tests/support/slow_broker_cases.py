"""What clients do while broker 2 is slow, for the tests that judge where reads go and the benchmark that times them.

Each case takes the gateway, the addresses that clients use (the gateway's or a sidecar's), and a number of reads. It
returns the `Reader` whose reads count.
"""

import socket
import time
import uuid
from contextlib import closing

from confluent_kafka import Consumer, TopicPartition
from kio.schema.metadata.v12.request import MetadataRequest, MetadataRequestTopic
from kio.schema.metadata.v12.response import MetadataResponse

from tests.support import raw_topics
from tests.support.raw_client import TIMEOUT_S, decode_response, encode_request, frame_size

HEALTHY = 1
SLOW = 2
DELAY_MS = 200
FIRST_READS = 3
"""The reads that it may take to find a slow broker."""


class Reader:
    """A client that reads Metadata on one connection. Client libraries would choose the broker themselves.

    Attributes:
        client_id: unique, so that the gateway can tell this client's requests.
        latencies_ms: of each read.
        missed: how many reads did not show their topic.
    """

    def __init__(self, address, timeout_s=TIMEOUT_S):
        self._socket = socket.create_connection(address, timeout_s)
        self._responses = self._socket.makefile("rb")
        self.reset()

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self._responses.close()
        self._socket.close()

    def reset(self):
        """Counts only the reads from now on."""
        self.client_id = f"reader-{uuid.uuid4()}"
        self.latencies_ms = []
        self.missed = 0

    def read(self, topic, times=1):
        body = MetadataRequest(
            topics=(MetadataRequestTopic(topic_id=None, name=topic),),
            allow_auto_topic_creation=False,
            include_topic_authorized_operations=False,
        )
        request = encode_request(body, 1, self.client_id)
        for _ in range(times):
            sent_s = time.perf_counter()
            self._socket.sendall(request)
            response = self._responses.read(frame_size(self._responses.read(4)))
            self.latencies_ms.append(1000 * (time.perf_counter() - sent_s))
            self.missed += not decode_response(response, MetadataResponse, 1).topics[0].partitions


def new_topic(address, leader=HEALTHY):
    topic = f"slow-{uuid.uuid4()}"
    raw_topics.create(address, topic, [leader])
    return topic


def beside_consumer(gateway, nodes, reads):
    """A client writes and reads at a healthy broker, while a consumer has a Fetch parked at each healthy broker."""
    idle = {node_id: new_topic(nodes[HEALTHY], node_id) for node_id in nodes if node_id != SLOW}
    consumer = Consumer({"bootstrap.servers": str(nodes[HEALTHY]), "group.id": "idle", "enable.partition.eof": True})
    with closing(consumer), Reader(nodes[HEALTHY]) as reader:
        for node_id, topic in idle.items():
            _wait_for_topic(nodes, topic)
            consumer.incremental_assign([TopicPartition(topic, 0, 0)])
            assert consumer.poll(TIMEOUT_S) is not None, f"the consumer does not fetch from broker {node_id}"
        gateway.delay(SLOW, DELAY_MS)
        for _ in range(reads):
            reader.read(new_topic(nodes[HEALTHY]))
    return reader


def after_other_client(gateway, nodes, reads):
    """A client reads at a healthy broker, each time after another client has written and read at the slow broker."""
    topic = new_topic(nodes[HEALTHY])
    gateway.delay(SLOW, DELAY_MS)
    with Reader(nodes[SLOW]) as other, Reader(nodes[HEALTHY]) as reader:
        for _ in range(reads):
            new_topic(nodes[SLOW])
            # A change from elsewhere, so that the slow broker shows more than the write's probes have found.
            new_topic(gateway.nodes[SLOW])
            other.read(topic)
            reader.read(topic)
    return reader


def at_slow_broker(gateway, nodes, reads):
    """The only client reads at a broker that becomes slow. Its first reads after that do not count."""
    topic = new_topic(nodes[SLOW])
    with Reader(nodes[SLOW]) as reader:
        reader.read(topic)
        gateway.delay(SLOW, DELAY_MS)
        reader.read(topic, FIRST_READS)
        reader.reset()
        reader.read(topic, reads)
    return reader


def _wait_for_topic(nodes, topic):
    """Without a sidecar, the consumer could ask a broker that does not know the topic yet."""
    deadline_s = time.monotonic() + TIMEOUT_S
    while not all(raw_topics.partition(address, topic) for address in nodes.values()):
        assert time.monotonic() < deadline_s, f"not every broker knows {topic}"
