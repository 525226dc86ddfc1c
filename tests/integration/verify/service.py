"""A managed service without positions: fake brokers that share one set of topics, with the rules that a test sets."""

from functools import partial

from tests.support.fake_broker import FakeBroker, FakeCluster
from tidegate.codec.api_keys import ApiKey
from tidegate.codec.error_codes import ErrorCode

WRITES = (ApiKey.CREATE_TOPICS, ApiKey.DELETE_TOPICS, ApiKey.INCREMENTAL_ALTER_CONFIGS, ApiKey.ALTER_CONFIGS)
UNKNOWN = ErrorCode.UNKNOWN_TOPIC_OR_PARTITION


class Service(FakeCluster):
    """As with ZooKeeper, only the controller takes writes.

    Attributes:
        topics: those that exist; `orders` is somebody else's.
        created: the requested topics of all creations so far.
        most_topics: the most that have existed at a time, without `orders`.
        policy: returns the error for a requested topic.
        operations: the authorized operations of every topic; None: not filled in.
        deletion_error: for a topic that exists; `config_error` is for a change of its config.
        leader_epoch_shown: of every partition.
    """

    def __init__(self, node_ids=(0, 1, 2), **keywords):
        super().__init__(0, **keywords)
        self.brokers = {node_id: FakeBroker(self, node_id) for node_id in node_ids}
        self.controller_id = node_ids[-1]
        self.topics = {"orders": {"partitions": 1, "replicas": 1, "retention": "1"}}
        self.created = []
        self.most_topics = 0
        self.policy = lambda topic: 0
        self.operations = None
        self.deletion_error = 0
        self.config_error = 0
        self.ignores_configs = False
        self.ignores_validate_only = False
        self.leader_epoch_shown = 0
        for node_id, broker in self.brokers.items():
            broker.position = None
            del broker.versions[ApiKey.DESCRIBE_QUORUM]
            del broker.versions[ApiKey.DESCRIBE_CLUSTER]
            broker.handlers |= {
                ApiKey.METADATA: self._metadata,
                ApiKey.LIST_OFFSETS: partial(self._list_offsets, node_id),
                ApiKey.DESCRIBE_CONFIGS: self._describe_configs,
                ApiKey.CREATE_TOPICS: partial(self.create, node_id),
                ApiKey.DELETE_TOPICS: partial(self.delete, node_id),
                ApiKey.INCREMENTAL_ALTER_CONFIGS: self._alter_configs,
                ApiKey.ALTER_CONFIGS: self._alter_configs,
            }

    @property
    def bootstrap(self):
        return str(next(iter(self.brokers.values())).address)

    @property
    def writes(self):
        return [each for broker in self.brokers.values() for each in broker.asked if each.api_key in WRITES]

    def cap(self, versions):
        """Offers these APIs up to a version, or with None not at all."""
        for broker in self.brokers.values():
            for api_key, highest in versions.items():
                broker.versions.pop(api_key, None)
                if highest is not None:
                    broker.versions[api_key] = (0, highest)

    def create(self, node_id, request):
        (topic,) = request.body["topics"]
        error = ErrorCode.NOT_CONTROLLER if node_id != self.controller_id else self.policy(topic)
        if not error and (self.ignores_validate_only or not request.body.get("validate_only")):
            self.created.append(topic)
            replicas = max(1, topic["replication_factor"])
            self.topics[topic["name"]] = {"partitions": topic["num_partitions"], "replicas": replicas, "retention": "1"}
            self.most_topics = max(self.most_topics, len(self.topics) - 1)
        return {"topics": [{"name": topic["name"], "error_code": error, "error_message": "says the policy"}]}

    def delete(self, node_id, request):
        (name,) = request.body.get("topic_names") or [each["name"] for each in request.body["topics"]]
        error = self.deletion_error if name in self.topics else UNKNOWN
        if node_id != self.controller_id:
            error = ErrorCode.NOT_CONTROLLER
        if not error:
            del self.topics[name]
        return {"responses": [{"name": name, "error_code": error}]}

    def _replicas(self, name, index):
        node_ids = list(self.addresses())
        return [node_ids[(index + step) % len(node_ids)] for step in range(self.topics[name]["replicas"])]

    def _metadata(self, request):
        asked = request.body["topics"]
        names = list(self.topics) if asked is None else [each["name"] for each in asked]
        assert not asked or request.body.get("allow_auto_topic_creation") is False, "this read could create a topic"
        return {**self.metadata(), "controller_id": self.controller_id, "topics": list(map(self._topic, names))}

    def _topic(self, name):
        operations = {} if self.operations is None else {"topic_authorized_operations": self.operations}
        if name not in self.topics:
            return {"name": name, "error_code": UNKNOWN, **operations}
        replicas = [self._replicas(name, index) for index in range(self.topics[name]["partitions"])]
        partitions = [
            {
                "partition_index": index,
                "leader_id": node_ids[0],
                "leader_epoch": self.leader_epoch_shown,
                "replica_nodes": node_ids,
                "isr_nodes": node_ids,
            }
            for index, node_ids in enumerate(replicas)
        ]
        return {"name": name, "partitions": partitions, **operations}

    def _list_offsets(self, node_id, request):
        def error(name, index):
            if name not in self.topics:
                return UNKNOWN
            replicas = self._replicas(name, index)
            serving = replicas[:1] if request.body["replica_id"] == -1 else replicas
            return 0 if node_id in serving else ErrorCode.NOT_LEADER_OR_FOLLOWER

        def answer(topic):
            indexes = [each["partition_index"] for each in topic["partitions"]]
            partitions = [{"partition_index": index, "error_code": error(topic["name"], index)} for index in indexes]
            return {"name": topic["name"], "partitions": partitions}

        return {"topics": list(map(answer, request.body["topics"]))}

    def _alter_configs(self, request):
        (resource,) = request.body["resources"]
        if not (self.config_error or self.ignores_configs):
            self.topics[resource["resource_name"]]["retention"] = resource["configs"][0]["value"]
        return {"responses": [{**resource, "error_code": self.config_error}]}

    def _describe_configs(self, request):
        (resource,) = request.body["resources"]
        topic = self.topics.get(resource["resource_name"])
        if topic is None:
            return {"results": [{**resource, "error_code": UNKNOWN}]}
        return {"results": [{**resource, "configs": [{"name": "retention.ms", "value": topic["retention"]}]}]}
