"""Jobs that provision topics, each with a config and two ACLs, with clients' default settings; and what they made.

A job takes the cluster, the address for its client and the names of its topics. It goes on after an error, and returns
its seconds and its errors.
"""

import time
from concurrent.futures import ThreadPoolExecutor, wait
from functools import partial
from pathlib import Path

from confluent_kafka import KafkaException, Producer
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
PRODUCED = "produced"
SEND_INTERVAL_S = 0.02
OPERATIONS = (AclOperation.READ, AclOperation.WRITE)
_ACLS_OF_TOPICS = AclBindingFilter(
    ResourceType.TOPIC, None, ResourcePatternType.ANY, None, None, AclOperation.ANY, AclPermissionType.ANY
)


def one_at_a_time(_cluster, bootstrap, names, *, reads=False):
    """With librdkafka, four calls for each topic; with `reads`, it first looks whether the topic exists."""
    began_s, errors, admin = time.perf_counter(), [], admin_at(bootstrap)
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
                results(call())
            except KafkaException as error:
                errors.append(error.args[0].name())
    return time.perf_counter() - began_s, errors


def queued(cluster, bootstrap, names):
    """With Java, three calls for each topic, all at once. The start of the JVM is not counted."""
    return in_java(cluster, "QueuedJob.java", bootstrap, VALUE, *names)


def in_java(cluster, file, *arguments):
    """Runs a program that prints its seconds, and then a line for each error; returns both."""
    done = cluster.java(Path(__file__).parent / "java" / file, *arguments, timeout_s=TIMEOUT_S)
    if done.returncode:
        raise RuntimeError(done.stderr)
    seconds, *errors = done.stdout.splitlines()
    return float(seconds), errors


def beside_producer(cluster, bootstrap, names):
    """`one_at_a_time`, while a producer with the same client id sends to an old topic; its errors count too."""
    admin = admin_at(cluster.sasl_bootstrap)
    results(admin.create_topics([NewTopic(PRODUCED, 3, 3)]))
    cluster.wait_caught_up(effective=True)
    reports = []
    with Producer(_settings(bootstrap)) as producer, ThreadPoolExecutor(1) as pool:

        def send():
            producer.produce(PRODUCED, b"order", on_delivery=lambda error, _: reports.append(error))
            producer.flush(TIMEOUT_S)

        send()
        job = pool.submit(one_at_a_time, cluster, bootstrap, names)
        while wait([job], SEND_INTERVAL_S).not_done:
            send()
    seconds, errors = job.result()
    return seconds, errors + [f"produce: {error.name()}" for error in reports if error is not None]


def missing(cluster, names):
    """Returns how many of a job's topics, configs and ACLs the cluster lacks."""
    cluster.wait_caught_up(effective=True)
    admin = admin_at(cluster.sasl_bootstrap)
    topics = [ConfigResource("topic", name) for name in set(names) & set(admin.list_topics(timeout=TIMEOUT_S).topics)]
    configs = [each for each in results(admin.describe_configs(topics) if topics else {}) if each[KEY].value == VALUE]
    acls = {acl for name in names for acl in _acls(name)} & set(admin.describe_acls(_ACLS_OF_TOPICS).result())
    return len(names) * (2 + len(OPERATIONS)) - len(topics) - len(configs) - len(acls)


def remove_all(cluster):
    """Deletes all topics and their ACLs, so that each job meets the same cluster."""
    admin = admin_at(cluster.sasl_bootstrap)
    if topics := list(admin.list_topics(timeout=TIMEOUT_S).topics):
        results(admin.delete_topics(topics))
    results(admin.delete_acls([_ACLS_OF_TOPICS]))
    cluster.wait_caught_up(effective=True)


def refuse_describe_quorum(cluster):
    """From now on only super users may describe the cluster: alice, as whom the jobs log in, but not bob."""
    rule = (ResourcePatternType.LITERAL, "User:nobody", "*", AclOperation.DESCRIBE, AclPermissionType.ALLOW)
    admin = admin_at(cluster.sasl_bootstrap)
    results(admin.create_acls([AclBinding(ResourceType.BROKER, "kafka-cluster", *rule)]))


def admin_at(bootstrap):
    """Returns an admin client of alice."""
    return AdminClient(_settings(bootstrap))


def _settings(bootstrap):
    login = {"sasl.mechanism": "PLAIN", "sasl.username": "alice", "sasl.password": "alice-secret"}
    return {"bootstrap.servers": bootstrap, "security.protocol": "SASL_PLAINTEXT", "log_level": 0, **login}


def _acls(name):
    resource = (ResourceType.TOPIC, name, ResourcePatternType.LITERAL)
    return [AclBinding(*resource, "User:bob", "*", operation, AclPermissionType.ALLOW) for operation in OPERATIONS]


def results(futures):
    """Returns the results of an admin call, or raises its first error."""
    return [future.result(TIMEOUT_S) for future in futures.values()]
