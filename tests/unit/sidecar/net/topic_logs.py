"""Gives the fake brokers of a `SimulatedSidecar` topics with logs, which a broker drops when it applies a deletion.

As in Kafka, a broker first publishes a metadata image, and then applies it. It accepts records for a name if its image
lists the name, and appends them to the log that it has under that name. Broker 2 leads every partition.
"""

import asyncio
from functools import partial

from tests.unit.sidecar.net.messages import request
from tidegate.codec.api_keys import ApiKey
from tidegate.codec.error_codes import ErrorCode

LEADER = 2


class TopicLogs:
    """The topics of the controller, and the images and logs of the brokers.

    Attributes:
        ids: the id of each topic that exists at the controller.
        records: the records that the leader has appended, by topic id.
        stuck: the brokers that get no metadata.
        applying: the brokers that publish their next image, but hang before they apply it.
        has_no_ops: the controller appends a record every 500 ms.
        creates_automatically: a Metadata request can create a missing topic.
        deletion_error: if not 0, DeleteTopics fails with this code and deletes nothing.
    """

    def __init__(self, sidecar, *names):
        self.ids, self.records = {}, {}
        self.stuck, self.applying = set(), set()
        self.has_no_ops = True
        self.creates_automatically = False
        self.deletion_error = 0
        self._cluster = sidecar.cluster
        self._images = {node_id: {} for node_id in sidecar.brokers}
        self._logs = {node_id: {} for node_id in sidecar.brokers}
        for node_id, broker in sidecar.brokers.items():
            broker.versions[ApiKey.LIST_OFFSETS] = (1, 7)
            broker.handlers |= {
                ApiKey.CREATE_TOPICS: self._create,
                ApiKey.DELETE_TOPICS: self._delete,
                ApiKey.METADATA: partial(self._metadata, node_id),
                ApiKey.LIST_OFFSETS: partial(self._list_offsets, node_id),
                ApiKey.PRODUCE: partial(self._produce, node_id),
            }
        self.add(*names)
        self._append_no_op()

    def stored(self, name):
        """Returns the records of the topic that has this name now."""
        return self.records[self.ids[name]]

    def add(self, *names):
        """Creates topics, as a program without the sidecar does."""
        for name in names:
            self.ids[name] = (len(self.records) + 1).to_bytes(16)
            self.records[self.ids[name]] = []
        self._commit()

    def recover(self):
        """Lets all brokers publish and apply everything."""
        self.stuck.clear()
        self.applying.clear()
        self.replay()

    def replay(self):
        """Gives the latest image to each broker that is not stuck."""
        for node_id in self._images.keys() - self.stuck:
            self._images[node_id] = dict(self.ids)
            self._cluster.brokers[node_id].position = self._cluster.offset
            if node_id in self.applying:
                self.stuck.add(node_id)
            else:
                self._logs[node_id] = dict(self.ids)

    def _commit(self):
        self._cluster.commit(seen_by=())
        self.replay()

    def _append_no_op(self):
        if self.has_no_ops:
            self._commit()
        asyncio.get_running_loop().call_later(0.5, self._append_no_op)

    def _create(self, request):
        names = [topic["name"] for topic in request.body["topics"]]
        self.add(*names)
        return {"topics": [{"name": name, "topic_id": self.ids[name], "num_partitions": 1} for name in names]}

    def _delete(self, request):
        by_id = {topic_id: name for name, topic_id in self.ids.items()}
        topics = request.body.get("topics", ())
        unknown = [topic for topic in topics if not topic["name"] and topic["topic_id"] not in by_id]
        names = request.body.get("topic_names") or list(
            filter(None, (t["name"] or by_id.get(t["topic_id"]) for t in topics))
        )
        if self.deletion_error:
            return {"responses": [{"name": name, "error_code": self.deletion_error} for name in names]}
        missing = {"error_code": ErrorCode.UNKNOWN_TOPIC_OR_PARTITION}
        results = [{"name": n} | ({"topic_id": self.ids.pop(n)} if n in self.ids else missing) for n in names]
        self._commit()
        return {"responses": results + [topic | {"error_code": ErrorCode.UNKNOWN_TOPIC_ID} for topic in unknown]}

    def _metadata(self, node_id, request):
        image = self._images[node_id]
        asked = request.body["topics"]
        partitions = [{"leader_id": LEADER, "replica_nodes": [LEADER], "isr_nodes": [LEADER]}]
        missing = {"error_code": ErrorCode.UNKNOWN_TOPIC_OR_PARTITION}
        topics = [
            {"name": name} | ({"topic_id": image[name], "partitions": partitions} if name in image else missing)
            for name in (image if asked is None else [topic["name"] for topic in asked])
        ]
        if self.creates_automatically and request.body.get("allow_auto_topic_creation", True):
            for name in {topic["name"] for topic in topics} - image.keys() - self.ids.keys():
                self.add(name)
        return self._cluster.metadata() | {"topics": topics}

    def _list_offsets(self, node_id, request):
        def error(name):
            return 0 if name in self._logs[node_id] else ErrorCode.NOT_LEADER_OR_FOLLOWER

        names = [topic["name"] for topic in request.body["topics"]]
        return {"topics": [{"name": name, "partitions": [{"error_code": error(name)}]} for name in names]}

    def _produce(self, node_id, request):
        responses = []
        for topic in request.body["topic_data"]:
            if "name" in topic:
                log = self._logs[node_id].get(topic["name"]) if topic["name"] in self._images[node_id] else None
                error = 0 if log else ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
            else:
                log = topic["topic_id"]
                error = 0 if log in self._logs[node_id].values() else ErrorCode.UNKNOWN_TOPIC_ID
            partitions = topic["partition_data"]
            if not error:
                self.records[log] += [bytes(partition["records"]) for partition in partitions]
            results = [{"index": partition["index"], "error_code": error} for partition in partitions]
            responses.append({**topic, "partition_responses": results})
        return {"responses": responses, "throttle_time_ms": 7} if request.body["acks"] else None


def api_versions(software):
    """Returns the ApiVersions request of a library, which is given by its name or by the request's version."""
    if isinstance(software, int):
        return request(ApiKey.API_VERSIONS, software, 1, {})
    return request(ApiKey.API_VERSIONS, 3, 1, {"client_software_name": software, "client_software_version": "1"})


def delete(*names, version=6):
    """Returns a DeleteTopics request for topics with these names or ids."""
    topics = [{"name": each} if isinstance(each, str) else {"name": None, "topic_id": each} for each in names]
    body = {"topics": topics, "topic_names": list(names), "timeout_ms": 30_000}
    return request(ApiKey.DELETE_TOPICS, version, 20, body, about="deleter")


def create(*names, timeout_ms=30_000):
    """Returns a CreateTopics request."""
    body = {"topics": [{"name": name} for name in names], "timeout_ms": timeout_ms}
    return request(ApiKey.CREATE_TOPICS, 7, 21, body, about="creator")


def produce(*topics, records=b"record", version=None, acks=1, partitions=1, correlation_id=22, client_id="producer"):
    """Returns a Produce request for topics with these names or ids."""
    by_id = isinstance(topics[0], bytes)
    data = [{"index": index, "records": records} for index in range(partitions)]
    body = {"acks": acks, "topic_data": [{"topic_id" if by_id else "name": t, "partition_data": data} for t in topics]}
    return request(ApiKey.PRODUCE, version or (13 if by_id else 9), correlation_id, body, about=client_id)


def errors(response):
    """Returns the error codes of the partitions in a Produce response, by topic name or id."""
    return {
        topic.get("name") or topic["topic_id"]: [partition["error_code"] for partition in topic["partition_responses"]]
        for topic in response["responses"]
    }
