"""Jobs that provision topics, each with a config and two ACLs, with clients' default settings; and what they made.

A job takes the cluster, the address for its client and the names of its topics. It goes on after an error, and returns
its seconds and its errors.
"""

import time
from functools import partial
from pathlib import Path

from confluent_kafka import KafkaException
from confluent_kafka.admin import (
    AclBinding,
    AclBindingFilter,
    AclOperation,
    AclPermissionType,
    AdminClient,
    AlterConfigOpType,
    ConfigEntry,
    ConfigResource,
    NewTopic,
    ResourcePatternType,
    ResourceType,
)

KEY, VALUE = "retention.ms", "3600000"
TIMEOUT_S = 300
OPERATIONS = (AclOperation.READ, AclOperation.WRITE)
_ACLS_OF_TOPICS = AclBindingFilter(
    ResourceType.TOPIC, None, ResourcePatternType.ANY, None, None, AclOperation.ANY, AclPermissionType.ANY
)


def one_at_a_time(_cluster, bootstrap, names, *, reads=False):
    """With librdkafka, four calls for each topic; with `reads`, it first looks whether the topic exists."""
    began_s, errors, admin = time.perf_counter(), [], _admin(bootstrap)
    for name in names:
        change = ConfigEntry(KEY, VALUE, incremental_operation=AlterConfigOpType.SET)
        calls = [
            partial(admin.create_topics, [NewTopic(name, 1, 3)]),
            partial(admin.incremental_alter_configs, [ConfigResource("topic", name, incremental_configs=[change])]),
            *(partial(admin.create_acls, [acl]) for acl in _acls(name)),
        ]
        try:
            if reads and name in admin.list_topics(timeout=TIMEOUT_S).topics:
                errors.append("the topic exists already")
        except KafkaException as error:
            errors.append(error.args[0].name())
        for call in calls:
            try:
                _results(call())
            except KafkaException as error:
                errors.append(error.args[0].name())
    return time.perf_counter() - began_s, errors


def queued(cluster, bootstrap, names):
    """With Java, three calls for each topic, all at once. The start of the JVM is not counted."""
    source = Path(__file__).parent / "java" / "QueuedJob.java"
    done = cluster.java(source, bootstrap, VALUE, *names, timeout_s=TIMEOUT_S)
    if done.returncode:
        raise RuntimeError(done.stderr)
    seconds, *errors = done.stdout.splitlines()
    return float(seconds), errors


JOBS = {"python": one_at_a_time, "java": queued, "reading": partial(one_at_a_time, reads=True)}


def missing(cluster, names):
    """Returns how many of a job's topics, configs and ACLs the cluster lacks."""
    cluster.wait_caught_up(effective=True)
    admin = _admin(cluster.sasl_bootstrap)
    topics = [ConfigResource("topic", name) for name in set(names) & set(admin.list_topics(timeout=TIMEOUT_S).topics)]
    configs = [each for each in _results(admin.describe_configs(topics) if topics else {}) if each[KEY].value == VALUE]
    acls = {acl for name in names for acl in _acls(name)} & set(admin.describe_acls(_ACLS_OF_TOPICS).result())
    return len(names) * (2 + len(OPERATIONS)) - len(topics) - len(configs) - len(acls)


def remove_all(cluster):
    """Deletes all topics and their ACLs, so that each job meets the same cluster."""
    admin = _admin(cluster.sasl_bootstrap)
    if topics := list(admin.list_topics(timeout=TIMEOUT_S).topics):
        _results(admin.delete_topics(topics))
    _results(admin.delete_acls([_ACLS_OF_TOPICS]))
    cluster.wait_caught_up(effective=True)


def refuse_describe_quorum(cluster):
    """From now on only super users may describe the cluster: alice, as whom the jobs log in, but not bob."""
    rule = (ResourcePatternType.LITERAL, "User:nobody", "*", AclOperation.DESCRIBE, AclPermissionType.ALLOW)
    admin = _admin(cluster.sasl_bootstrap)
    _results(admin.create_acls([AclBinding(ResourceType.BROKER, "kafka-cluster", *rule)]))


def _admin(bootstrap):
    login = {"sasl.mechanism": "PLAIN", "sasl.username": "alice", "sasl.password": "alice-secret"}
    return AdminClient({"bootstrap.servers": bootstrap, "security.protocol": "SASL_PLAINTEXT", "log_level": 0, **login})


def _acls(name):
    resource = (ResourceType.TOPIC, name, ResourcePatternType.LITERAL)
    return [AclBinding(*resource, "User:bob", "*", operation, AclPermissionType.ALLOW) for operation in OPERATIONS]


def _results(futures):
    return [future.result(TIMEOUT_S) for future in futures.values()]
