"""Jobs that repeat a few admin calls about one old topic, with clients' default settings.

A job takes the cluster, the address for its client and the number of passes. It goes on after an error, and returns its
seconds and its errors.
"""

import time
from collections.abc import Callable
from dataclasses import dataclass
from functools import partial

from confluent_kafka import KafkaException
from confluent_kafka.admin import (
    AclBindingFilter,
    AclOperation,
    AclPermissionType,
    ConfigResource,
    NewTopic,
    ResourcePatternType,
    ResourceType,
    ScramCredentialInfo,
    ScramMechanism,
    UserScramCredentialUpsertion,
)

from tests.benchmarks.bulk_jobs import TIMEOUT_S, admin_at, in_java, results
from tests.support.write_series import change_retention

TOPIC = "old"
PAUSE_S = 0.55
"""Longer than a change of a config waits on an idle cluster, so the job never waits for most of its time."""


@dataclass(frozen=True, slots=True)
class Loop:
    """A job, how many passes it makes, and how late the last broker is meanwhile."""

    run: Callable
    passes: int
    lag_ms: int = 0


def prepare(cluster):
    """Makes the topic, and gives alice a credential for SCRAM."""
    admin, scram = admin_at(cluster.sasl_bootstrap), ScramCredentialInfo(ScramMechanism.SCRAM_SHA_256, 4096)
    results(admin.create_topics([NewTopic(TOPIC, 1, 3)]))
    results(admin.alter_user_scram_credentials([UserScramCredentialUpsertion("alice", scram, b"alice-secret")]))
    cluster.wait_caught_up(effective=True)


def _with_librdkafka(one_pass, cluster, bootstrap, passes):
    began_s, errors, admin = time.perf_counter(), [], admin_at(bootstrap)
    for number in range(passes):
        try:
            one_pass(cluster, admin, number)
        except KafkaException as error:
            errors.append(error.args[0].name())
    return time.perf_counter() - began_s, errors


def _with_java(job, mechanism, cluster, bootstrap, passes):
    return in_java(cluster, "ReadingJob.java", bootstrap, mechanism, job, TOPIC, str(passes))


def _configs_then_acls(_cluster, admin, _number):
    results(admin.describe_configs([ConfigResource("topic", TOPIC)]))
    anybody = (None, None, AclOperation.ANY, AclPermissionType.ANY)
    acls = AclBindingFilter(ResourceType.TOPIC, TOPIC, ResourcePatternType.LITERAL, *anybody)
    admin.describe_acls(acls).result(TIMEOUT_S)


def _broker_then_topic(_cluster, admin, _number):
    for resource in (ConfigResource("broker", "1"), ConfigResource("topic", TOPIC)):
        results(admin.describe_configs([resource]))


def _each_broker(cluster, admin, _number):
    for node_id in cluster.brokers:
        results(admin.describe_configs([ConfigResource("broker", str(node_id))]))


def _change_then_pause(_cluster, admin, number):
    change_retention(admin, TOPIC, number)
    time.sleep(PAUSE_S)


LOOPS = {
    "configs-acls": Loop(partial(_with_librdkafka, _configs_then_acls), 40),
    "broker-topic": Loop(partial(_with_librdkafka, _broker_then_topic), 30),
    "configs-acls-scram": Loop(partial(_with_java, "configs-acls", "SCRAM-SHA-256"), 40),
    "each-broker": Loop(partial(_with_librdkafka, _each_broker), 20, lag_ms=500),
    "reassignments": Loop(partial(_with_java, "reassignments", "PLAIN"), 20),
    "pausing": Loop(partial(_with_librdkafka, _change_then_pause), 60),
}
