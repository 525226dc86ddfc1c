"""Metadata writes that build on each other, for brokers 1 and 2. Each one changes what brokers show."""

from tidegate.codec.api_keys import ApiKey

SET, DELETE, APPEND, SUBTRACT = range(4)
TOPIC, BROKER = 2, 4


def configs(kind, name, *changes):
    entries = [{"config_operation": operation, "name": key, "value": value} for operation, key, value in changes]
    return {"resources": [{"resource_type": kind, "resource_name": name, "configs": entries}]}


def writes(name):
    """Yields API key, version and request; the last ones remove all that the others made."""
    timeout = {"timeout_ms": 60_000}
    topic = {"name": name, "num_partitions": -1, "replication_factor": -1, "assignments": [{"broker_ids": [1, 2]}]}
    yield ApiKey.CREATE_TOPICS, 7, {"topics": [topic], **timeout}
    yield ApiKey.CREATE_PARTITIONS, 3, {"topics": [{"name": name, "count": 3, "assignments": None}], **timeout}
    yield ApiKey.ALTER_PARTITION_REASSIGNMENTS, 0, {"topics": [{"name": name, "partitions": [{"replicas": [2, 1]}]}]}
    yield ApiKey.ELECT_LEADERS, 2, {"topic_partitions": [{"topic": name, "partitions": [0]}]}
    for request in (
        configs(TOPIC, name, (SET, "min.cleanable.dirty.ratio", ".250"), (SET, "preallocate", "TRUE")),
        configs(TOPIC, name, (APPEND, "cleanup.policy", "compact")),
        configs(TOPIC, name, (SUBTRACT, "cleanup.policy", "delete")),
        configs(TOPIC, name, (SET, "cleanup.policy", "compact, delete")),
        configs(TOPIC, name, (DELETE, "preallocate", None)),
        configs(BROKER, "", (SET, "log.retention.bytes", "12345678900")),
        configs(BROKER, "", (DELETE, "log.retention.bytes", None)),
    ):
        yield ApiKey.INCREMENTAL_ALTER_CONFIGS, 1, request
    kept = [{"name": "cleanup.policy", "value": "compact,delete"}]
    yield ApiKey.ALTER_CONFIGS, 2, {"resources": [{"resource_type": TOPIC, "resource_name": name, "configs": kept}]}
    entity = [{"entity_type": "user", "entity_name": name}, {"entity_type": "client-id", "entity_name": None}]
    for change in ({"value": 1e6}, {"remove": True}):
        entry = {"entity": entity, "ops": [{"key": "producer_byte_rate", **change}]}
        yield ApiKey.ALTER_CLIENT_QUOTAS, 1, {"entries": [entry]}
    allows_all = {"operation": 2, "permission_type": 3}
    acl = {"resource_type": TOPIC, "resource_name": name, "principal": "User:carol", "host": "*", **allows_all}
    yield ApiKey.CREATE_ACLS, 3, {"creations": [acl]}
    acls = {"resource_type_filter": TOPIC, "resource_name_filter": name, "principal_filter": None, "host_filter": None}
    yield ApiKey.DELETE_ACLS, 3, {"filters": [acls | allows_all]}
    user = {"name": name, "mechanism": 1}
    password = {"iterations": 4096, "salt": b"salt of 16 bytes", "salted_password": bytes(32)}
    yield ApiKey.ALTER_USER_SCRAM_CREDENTIALS, 0, {"upsertions": [user | password]}
    yield ApiKey.ALTER_USER_SCRAM_CREDENTIALS, 0, {"deletions": [user]}
    yield ApiKey.DELETE_TOPICS, 6, {"topics": [{"name": name}], **timeout}
