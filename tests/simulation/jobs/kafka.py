"""A cluster whose brokers answer from their own, late, copy of the metadata. Knows nothing of the sidecar."""

from collections import defaultdict
from functools import partial
from zlib import crc32

from tests.simulation.brokers import Process
from tests.unit.sidecar.core.conversation import quorum
from tidegate.codec.api_keys import ApiKey
from tidegate.codec.error_codes import ErrorCode

NODE_IDS = (1, 2, 3)
NOOP_MS = 500
COMMIT_MS = 15
OFFSETS_TOPIC = "__consumer_offsets"
_ACL_RESOURCES = {2: "topic", 3: "group"}


def leader_of(name):
    """Also the coordinator of a group."""
    return NODE_IDS[crc32(name.encode()) % len(NODE_IDS)]


def id_of(topic):
    return topic.encode().ljust(16, b".")[-16:]


class Kafka:
    """
    Attributes:
        changes: the offsets of all changes, by what they name: ("topic", "orders").
        created: the offset of each topic's creation; ``granted``: that of the latest ACL of each name.
    """

    def __init__(self, clock, random, lags_ms, *, has_groups):
        self.offset = 100
        self.lags_ms = dict(zip(NODE_IDS, lags_ms, strict=True))
        self.brokers = {node_id: Process(node_id, clock, self.offset) for node_id in NODE_IDS}
        self.changes = defaultdict(list)
        self.created = {"old": 1, "other": 1} | ({OFFSETS_TOPIC: 1} if has_groups else {})
        self.granted = {}
        self._clock, self._random = clock, random
        self._makes_offsets_topic = has_groups
        clock.after(random.uniform(0, NOOP_MS), self._noop)

    def _noop(self):
        self._append()
        self._clock.after(NOOP_MS, self._noop)

    def _append(self):
        self.offset += 1
        for node_id, broker in self.brokers.items():
            arrives_ms = self._clock.now_ms + self.lags_ms[node_id] * self._random.uniform(0.9, 1)
            broker.feed(self.offset, arrives_ms, self._random.choice((2, 2, 2, 60)))
        return self.offset

    def write(self, api_key, body, then):
        """Commits a write; ``then`` gets the response, what it names, and its offset."""
        self._clock.after(COMMIT_MS, self._commit, api_key, body, then)

    def _commit(self, api_key, body, then):
        offset = self._append()
        match api_key:
            case ApiKey.CREATE_TOPICS:
                name = "topic", body["topics"][0]["name"]
                self.created[name[1]] = offset
                response = {"topics": [{"name": name[1], "topic_id": id_of(name[1])}]}
            case ApiKey.CREATE_ACLS:
                acl = body["creations"][0]
                name, response = (_ACL_RESOURCES[acl["resource_type"]], acl["resource_name"]), {"results": [{}]}
                self.granted[name[1]] = offset
            case ApiKey.INCREMENTAL_ALTER_CONFIGS:
                name, response = ("topic", body["resources"][0]["resource_name"]), {"responses": [{}]}
            case ApiKey.ALTER_USER_SCRAM_CREDENTIALS:
                name = "user", body["upsertions"][0]["name"]
                response = {"results": [{"user": name[1]}]}
        self.changes[name].append(offset)
        then(response, name, offset)

    def describe_quorum(self):
        return quorum(self.offset)

    def answer(self, node_id, api_key, body):
        """Returns a broker's response to a read; None if the simulation has none."""
        broker = self.brokers[node_id]
        is_shown = partial(self._has, broker.visible, self.created)
        is_served = partial(self._has, broker.effective, self.created)
        match api_key:
            case ApiKey.METADATA:
                names = (
                    filter(is_shown, self.created) if body["topics"] is None else (t["name"] for t in body["topics"])
                )
                topics = [_topic(name, is_shown(name)) for name in names]
                for topic in topics if body.get("allow_auto_topic_creation") else ():
                    if topic["name"] not in self.created:
                        self._commit(ApiKey.CREATE_TOPICS, {"topics": [topic]}, lambda *_: None)
                return {"topics": topics}
            case ApiKey.LIST_OFFSETS:
                error = {False: ErrorCode.NOT_LEADER_OR_FOLLOWER, True: 0}
                return {
                    "topics": [
                        {"name": each["name"], "partitions": [{"error_code": error[is_served(each["name"])]}]}
                        for each in body["topics"]
                    ]
                }
            case ApiKey.DESCRIBE_ACLS:
                return {"resources": [{}] * self._has(broker.effective, self.granted, body.get("resource_name_filter"))}
            case ApiKey.DESCRIBE_GROUPS:
                return {"groups": [{"error_code": 0 if is_served(OFFSETS_TOPIC) else ErrorCode.NOT_COORDINATOR}]}
            case ApiKey.FIND_COORDINATOR:
                return {"coordinators": [self._coordinator(key, is_shown) for key in body["coordinator_keys"]]}
            case ApiKey.DESCRIBE_CONFIGS | ApiKey.DESCRIBE_LOG_DIRS:
                return {}
        return None

    @staticmethod
    def _has(position, offsets, name):
        return offsets.get(name, position + 1) <= position

    def _coordinator(self, group, is_shown):
        if is_shown(OFFSETS_TOPIC):
            return {"key": group, "node_id": leader_of(group)}
        if not self._makes_offsets_topic:
            self._makes_offsets_topic = True
            self.write(ApiKey.CREATE_TOPICS, {"topics": [{"name": OFFSETS_TOPIC}]}, lambda *_: None)
        return {"key": group, "node_id": -1, "error_code": ErrorCode.COORDINATOR_NOT_AVAILABLE}


def _topic(name, is_shown):
    if not is_shown:
        return {"name": name, "error_code": ErrorCode.UNKNOWN_TOPIC_OR_PARTITION}
    return {"name": name, "topic_id": id_of(name), "partitions": [{"leader_id": leader_of(name)}]}
