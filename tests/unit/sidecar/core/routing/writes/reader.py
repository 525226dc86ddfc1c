"""A client that reads the Metadata of new topics."""

from tests.unit.sidecar.core.conversation import quorum
from tests.unit.sidecar.core.routing.reads.steps import answered, sends
from tests.unit.sidecar.core.routing.starts import METADATA
from tests.unit.sidecar.core.routing.writes.steps import conversation
from tidegate.codec import encode_response
from tidegate.codec.api_keys import ApiKey
from tidegate.codec.headers import ResponseHeader, encode_response_header
from tidegate.codec.pausing import finish
from tidegate.sidecar.core.exchanges.events import ResponseReceived
from tidegate.sidecar.core.routing.settings import Barrier

MISSING = {"name": "orders", "error_code": 3}


def topic(name="orders", *, leaders=(2,), topic_id=b"a"):
    partitions = [{"partition_index": index, "leader_id": leader} for index, leader in enumerate(leaders)]
    return {"name": name, "topic_id": topic_id * 16, "partitions": partitions}


def find_new(known, *topics, version=12):
    header = encode_response_header(ResponseHeader(correlation_id=1), METADATA, version)
    return finish(known.find_new(header + encode_response(METADATA, version, {"topics": list(topics)}), version))


class Reader:
    """A client of broker 1; both brokers are at offset 10."""

    def __init__(self, **settings):
        self.talk = conversation(Barrier.EFFECTIVE, **settings)
        self.client = self.talk.client(1)
        self.talk.request(self.client, METADATA)
        self.talk.head(quorum(10))
        self.talk.probe_soon(*self.talk.core.cluster.live[1:])
        self.talk.shows(1, 10)
        self.talk.respond(self.talk.last[-1])

    def reads(self, *topics):
        assert "send Metadata upstream" in self.talk.request(self.client, METADATA)
        return self.gets(*topics)

    def reads_stalled(self, *topics):
        """The search of the response takes until the stall limit, while a Produce response waits behind it."""
        self.talk.request(self.client, METADATA)
        exchange = self.client.upstream_responded()
        answered(self.talk, sends(self.talk, self.client, ApiKey.PRODUCE))
        self.talk.wait(100)
        new = find_new(self.talk.core.cluster.log.topics, *topics)
        said = self.talk(ResponseReceived(exchange, b"response", new_topics=new))
        assert self.talk.delivered(self.client) == ["Metadata", "Produce"]
        return said

    def gets(self, *topics):
        new = find_new(self.talk.core.cluster.log.topics, *topics)
        return self.talk(ResponseReceived(self.client.upstream_responded(), b"response", new_topics=new))

    def leader_says(self, verdict, node_id=2):
        error_code = {True: 0, False: 6, None: 29}[verdict]
        return self.talk.answers(node_id, {"topics": [{"partitions": [{"error_code": error_code}]}]})
