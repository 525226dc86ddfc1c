"""Many fake brokers in a process of their own, which create topics with the requested partitions and replicas.

As in Kafka, the log gets a record every 500 ms. The brokers show a new topic 20 ms after the response to CreateTopics.
"""

import asyncio
import gc
import multiprocessing
from contextlib import contextmanager
from functools import cache, partial

import uvloop

from tests.support.fake_broker import FakeCluster
from tidegate.codec import encode_response
from tidegate.codec.api_keys import ApiKey
from tidegate.codec.error_codes import ErrorCode
from tidegate.codec.frames import frame
from tidegate.codec.headers import ResponseHeader, encode_response_header, read_request_header

RECORD_S = 0.5
LATE_S = 0.02
DEBUGGING_REPLICA_ID = -2
LEADER_EPOCH = 0


class TopicCluster(FakeCluster):
    """The brokers. They encode each long response once, so that one process can answer for all in time."""

    def __init__(self, broker_count):
        super().__init__(broker_count)
        # For each topic that the brokers show, the replicas of each partition. The first replica is the leader.
        self._topics = {}
        self._position = self.offset
        self._api_versions = cache(self._api_versions)
        self._metadata = cache(self._metadata)
        for broker in self.brokers.values():
            broker.handlers |= {
                ApiKey.API_VERSIONS: lambda asked: respond(
                    asked, self._api_versions(asked.api_version, self._position)
                ),
                ApiKey.METADATA: lambda asked: respond(asked, self._metadata(asked.api_version, self._shown(asked))),
                ApiKey.CREATE_TOPICS: self._create,
                ApiKey.LIST_OFFSETS: partial(self._list_offsets, broker.node_id),
                ApiKey.PRODUCE: lambda asked: {},
            }

    def append(self, topics):
        """Commits a record, which the brokers show a little later."""
        self.offset += 1
        asyncio.get_running_loop().call_later(LATE_S, self._show, self.offset, topics)

    def _show(self, offset, topics):
        self._position = max(self._position, offset)
        self._topics.update(topics)

    def _api_versions(self, version, position):
        versions = self.brokers[1].versions
        listed = [{"api_key": key, "min_version": low, "max_version": high} for key, (low, high) in versions.items()]
        return encode_response(ApiKey.API_VERSIONS, version, {"api_keys": listed, "finalized_features_epoch": position})

    def _shown(self, asked):
        return tuple((each["name"], self._topics.get(each["name"], ())) for each in asked.body["topics"] or ())

    def _metadata(self, version, shown):
        topics = [described(name, assignment) for name, assignment in shown]
        return encode_response(ApiKey.METADATA, version, self.metadata() | {"topics": topics})

    def _create(self, asked):
        topics = {topic["name"]: self._place(topic) for topic in asked.body["topics"]}
        self.append(topics)
        return {"topics": [{"name": name} for name in topics]}

    def _place(self, topic):
        return tuple(
            tuple(1 + (index + replica) % len(self.brokers) for replica in range(topic["replication_factor"]))
            for index in range(topic["num_partitions"])
        )

    def _list_offsets(self, node_id, asked):
        topics = []
        for topic in asked.body["topics"]:
            error_of = partial(self._offset_error, node_id, asked.body["replica_id"], topic["name"])
            results = [
                {"partition_index": each["partition_index"], "error_code": error_of(each)}
                for each in topic["partitions"]
            ]
            topics.append({"name": topic["name"], "partitions": results})
        return {"topics": topics}

    def _offset_error(self, node_id, replica_id, name, partition):
        """Makes Kafka's checks in Kafka's order: a follower answers only the debugging replica."""
        assignment = self._topics.get(name, ())
        if partition["partition_index"] >= len(assignment):
            return ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
        replicas = assignment[partition["partition_index"]]
        if node_id not in replicas:
            return ErrorCode.NOT_LEADER_OR_FOLLOWER
        if partition.get("current_leader_epoch", -1) > LEADER_EPOCH:
            return ErrorCode.UNKNOWN_LEADER_EPOCH
        if node_id != replicas[0] and replica_id != DEBUGGING_REPLICA_ID:
            return ErrorCode.NOT_LEADER_OR_FOLLOWER
        return ErrorCode.NONE


def described(name, assignment):
    """Returns a topic's entry in a Metadata response."""
    if not assignment:
        return {"name": name, "error_code": ErrorCode.UNKNOWN_TOPIC_OR_PARTITION}
    partitions = [
        {
            "partition_index": index,
            "leader_id": replicas[0],
            "leader_epoch": LEADER_EPOCH,
            "replica_nodes": list(replicas),
            "isr_nodes": list(replicas),
        }
        for index, replicas in enumerate(assignment)
    ]
    return {"name": name, "partitions": partitions}


async def respond(asked, body):
    header = ResponseHeader(correlation_id=read_request_header(asked.payload)[0].correlation_id)
    await asked.send(frame(encode_response_header(header, asked.api_key, asked.api_version) + body))


def _serve(pipe, broker_count, refuses_quorum):
    async def serve():
        async with TopicCluster(broker_count) as cluster:
            cluster.refuses_quorum = refuses_quorum
            pipe.send(cluster.brokers[1].address)
            while multiprocessing.parent_process().is_alive():
                await asyncio.sleep(RECORD_S)
                cluster.append({})
                for broker in cluster.brokers.values():
                    broker.asked.clear()

    # The brokers must not add pauses of their own.
    gc.disable()
    uvloop.run(serve())


@contextmanager
def topic_cluster(broker_count, *, refuses_quorum=False):
    """Runs the brokers during the block; yields the address of broker 1."""
    ours, theirs = multiprocessing.Pipe()
    serving = multiprocessing.Process(target=_serve, args=(theirs, broker_count, refuses_quorum), daemon=True)
    serving.start()
    try:
        yield ours.recv()
    finally:
        serving.kill()
        serving.join()
