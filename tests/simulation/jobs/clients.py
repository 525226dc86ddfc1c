"""Clients as the libraries behave. Each method is a generator, which yields calls and pauses, and gets responses."""

from tests.simulation.jobs.kafka import NODE_IDS, id_of, leader_of
from tests.simulation.jobs.sidecar import Call
from tests.simulation.trace import Violation
from tidegate.codec.api_keys import ApiKey

RETRIES_MS = (100, 200)
"""librdkafka's admin client looks for a coordinator only three times."""


class Client:
    """
    Args:
        habits: how its library works; see `tests.simulation.jobs.world.Habits`.
    """

    def __init__(self, sidecar, random, habits, client_id):
        self._sidecar, self._random, self._habits, self._client_id = sidecar, random, habits, client_id
        self._links = {}
        self._topics = set()
        self._coordinators = {}
        self._home = random.choice(NODE_IDS)

    def _call(self, node_id, api_key, body, *, purpose="", owed=0, **others):
        if (node_id, purpose) not in self._links:
            link = self._sidecar.connect(node_id, self._client_id, is_pinned=self._habits.is_pinned)
            self._links[node_id, purpose] = link
        return Call(link=self._links[node_id, purpose], api_key=api_key, body=body, owed=owed, **others)

    def _use(self, *names):
        """Returns the arguments of a call that uses these, as of now."""
        return {"names": names, "owed": max(self._sidecar.acknowledged[name] for name in names)}

    def close(self, node_id):
        """The next request to this broker opens a new connection."""
        self._links.pop((node_id, ""), None)

    # Writes

    def create(self, topic, timeout_ms=30_000):
        yield self._call(self._home, ApiKey.CREATE_TOPICS, {"topics": [{"name": topic}], "timeout_ms": timeout_ms})

    def grant(self, name, resource_type=2):
        acl = {"resource_type": resource_type, "resource_name": name}
        yield self._call(self._home, ApiKey.CREATE_ACLS, {"creations": [acl]})

    def configure(self, topic):
        resource = {"resource_type": 2, "resource_name": topic}
        yield self._call(self._home, ApiKey.INCREMENTAL_ALTER_CONFIGS, {"resources": [resource]})

    def add_user(self, user):
        yield self._call(self._home, ApiKey.ALTER_USER_SCRAM_CREDENTIALS, {"upsertions": [{"name": user}]})

    # Reads

    def describe(self, topic):
        habits, used = self._habits, [node_id for node_id, purpose in self._links if not purpose]
        node_id = self._random.choice(used or NODE_IDS) if habits.asks_anywhere else self._home
        topics = None if habits.lists_all_topics else [{"name": topic}]
        body = {"topics": topics, "allow_auto_topic_creation": False}
        response = yield self._call(node_id, ApiKey.METADATA, body, purpose="" if habits.asks_anywhere else "bootstrap")
        if not any(each["name"] == topic and "partitions" in each for each in response["topics"]):
            raise Violation("no_use_misses_a_write", f"{self._client_id} is not shown {topic}")
        self._topics.add(topic)

    def auto_create(self, topic):
        """Asks for a topic until it exists, as a producer does before its first record."""
        body = {"topics": [{"name": topic}], "allow_auto_topic_creation": True}
        while "partitions" not in (yield self._call(self._home, ApiKey.METADATA, body))["topics"][0]:
            yield RETRIES_MS[0]
        self._topics.add(topic)
        self._sidecar.acknowledged["topic", topic] = self._sidecar.kafka.created[topic]

    def read_back(self, topic):
        """An admin client asks by name, whatever the producers of its library do."""
        body = {"topics": [{"name": topic}], "allow_auto_topic_creation": False}
        yield self._call(self._home, ApiKey.METADATA, body, purpose="bootstrap")

    def describe_configs(self, topic):
        resource = {"resource_type": 2, "resource_name": topic}
        yield self._call(self._random.choice(NODE_IDS), ApiKey.DESCRIBE_CONFIGS, {"resources": [resource]})

    def describe_broker(self, node_id):
        resource = {"resource_type": 4, "resource_name": str(node_id)}
        yield self._call(node_id, ApiKey.DESCRIBE_CONFIGS, {"resources": [resource]})
        yield self._call(node_id, ApiKey.DESCRIBE_LOG_DIRS, {"topics": None})

    def describe_acls(self):
        yield self._call(self._random.choice(NODE_IDS), ApiKey.DESCRIBE_ACLS, {})

    # Uses

    def _know(self, topic):
        if topic not in self._topics:
            yield from self.describe(topic)

    def produce(self, topic, *, is_owed=True):
        use = self._use(("topic", topic)) if is_owed else {}
        yield from self._know(topic)
        body = {"acks": 1, "topic_data": [{"name": topic, "topic_id": id_of(topic), "partition_data": [{}]}]}
        yield self._call(leader_of(topic), ApiKey.PRODUCE, body, version=13 if self._habits.uses_ids else 9, **use)

    def list_offsets(self, topic):
        use = self._use(("topic", topic))
        yield from self._know(topic)
        yield self._call(leader_of(topic), ApiKey.LIST_OFFSETS, {"topics": [{"name": topic}]}, **use)

    def _find_coordinator(self, group, use):
        for pause_ms in (*RETRIES_MS, None):
            if group in self._coordinators:
                return self._coordinators[group]
            body = {"coordinator_keys": [group]}
            response = yield self._call(self._home, ApiKey.FIND_COORDINATOR, body, purpose="bootstrap", **use)
            if (node_id := response["coordinators"][0]["node_id"]) >= 0:
                self._coordinators[group] = node_id
                return node_id
            if pause_ms:
                yield pause_ms
        raise Violation("no_call_fails", f"{self._client_id} finds no coordinator")

    def join(self, group):
        use = self._use(("group", group))
        node_id = yield from self._find_coordinator(group, use)
        yield self._call(node_id, ApiKey.JOIN_GROUP, {"group_id": group}, purpose="group", **use)

    def commit(self, group, topic, *, is_owed=True):
        """Libraries commit without asking for the topic first."""
        of_group = self._use(("group", group))
        use = self._use(("group", group), ("topic", topic)) if is_owed else {}
        node_id = yield from self._find_coordinator(group, of_group)
        body = {"group_id": group, "topics": [{"name": topic, "partitions": [{}]}]}
        yield self._call(node_id, ApiKey.OFFSET_COMMIT, body, version=9, purpose="group", **use)

    def subscribe(self, group, pattern, matching):
        """With KIP-848 the coordinator matches the pattern, and does so again only after ten seconds."""
        node_id = yield from self._find_coordinator(group, {})
        body = {"group_id": group, "subscribed_topic_regex": pattern}
        yield self._call(
            node_id, ApiKey.CONSUMER_GROUP_HEARTBEAT, body, purpose="group", **self._use(("topic", matching))
        )

    def add_to_transaction(self, transactional_id, topic, *, is_owed=True):
        use = self._use(("topic", topic)) if is_owed else {}
        yield from self._know(topic)
        body = {"v3_and_below_transactional_id": transactional_id, "v3_and_below_topics": [{"name": topic}]}
        yield self._call(leader_of(transactional_id), ApiKey.ADD_PARTITIONS_TO_TXN, body, purpose="transaction", **use)

    def log_in(self, user):
        use, node_id = self._use(("user", user)), self._random.choice(NODE_IDS)
        handshake = self._call(node_id, ApiKey.SASL_HANDSHAKE, {"mechanism": "SCRAM-SHA-256"}, purpose=user)
        handshake.link.connection.awaits_login = True
        yield handshake
        first = {"auth_bytes": f"n,,n={user},r=nonce".encode()}
        yield self._call(node_id, ApiKey.SASL_AUTHENTICATE, first, purpose=user, **use)
