"""The clusters of `wide.py`: three brokers, and topics with one partition and three replicas. Knows no job."""

from collections.abc import Callable, Mapping
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from tempfile import TemporaryDirectory

from confluent_kafka import Producer
from confluent_kafka.admin import (
    AclBinding,
    AclOperation,
    AclPermissionType,
    AdminClient,
    NewTopic,
    ResourcePatternType,
    ResourceType,
)

from tests.benchmarks.bulk_jobs import TIMEOUT_S, results
from tests.benchmarks.wide_jobs import STEADY, STEADY_PARTITIONS
from tests.support.address import Address
from tests.support.backend_processes import BackendProcesses
from tests.support.kafka import KafkaCluster

KAFKA = "kafka"
BACKEND = "backend"
REPLICAS = 3
OLD_PREFIX = "old-"
NEW_PREFIX = "new-"
TOPICS_IN_A_CALL = 100
OVERRIDES = {
    "auto.create.topics.enable": "true",
    "default.replication.factor": REPLICAS,
    # Otherwise the files of a job's deleted topics are removed a minute later, during another job.
    "log.segment.delete.delay.ms": 0,
}


@dataclass(frozen=True, slots=True, kw_only=True)
class Cluster:
    """A running cluster with the steady topic and the old topics.

    Attributes:
        name: `KAFKA` or `BACKEND`.
        brokers: the address of each broker.
        sasl_brokers: the same with a login; bob may not use the old topics.
        delete_new_topics: restores the cluster after a job that creates topics.
        kafka: runs Java programs.
    """

    name: str
    brokers: Mapping[int, Address]
    sasl_brokers: Mapping[int, Address] | None = None
    delete_new_topics: Callable[[], None] | None = None
    kafka: KafkaCluster | None = None


def old_topics(count):
    """Returns names of the topics that a cluster starts with."""
    return [f"{OLD_PREFIX}{number:04}" for number in range(count)]


@contextmanager
def kafka(topic_count):
    """Yields real Kafka with one controller."""
    with KafkaCluster(controllers=1, overrides=OVERRIDES) as cluster:
        admin = AdminClient({"bootstrap.servers": cluster.bootstrap, "log_level": 0})
        deny = (ResourcePatternType.PREFIXED, "User:bob", "*", AclOperation.ALL, AclPermissionType.DENY)
        results(admin.create_acls([AclBinding(ResourceType.TOPIC, OLD_PREFIX, *deny)]))
        _create_topics(admin, topic_count)
        cluster.wait_caught_up(effective=True)
        _write_to_all(cluster, topic_count)

        def delete_new_topics():
            cluster.wait_caught_up(effective=True, timeout_s=TIMEOUT_S)
            if topics := [name for name in admin.list_topics(timeout=TIMEOUT_S).topics if name.startswith(NEW_PREFIX)]:
                results(admin.delete_topics(topics, request_timeout=TIMEOUT_S))
            cluster.wait_caught_up(effective=True, timeout_s=TIMEOUT_S)

        yield Cluster(
            name=KAFKA,
            brokers=cluster.brokers,
            sasl_brokers=cluster.sasl_brokers,
            delete_new_topics=delete_new_topics,
            kafka=cluster,
        )


@contextmanager
def backend(topic_count):
    """Yields the backend, with a process for each node."""
    with TemporaryDirectory() as folder, BackendProcesses(Path(folder), controllers=1, brokers=REPLICAS) as nodes:
        nodes.start(*nodes.controllers, *nodes.brokers)
        nodes.wait_ready(*nodes.controllers, *nodes.brokers)
        _create_topics(AdminClient({"bootstrap.servers": nodes.bootstrap, "log_level": 0}), topic_count)
        yield Cluster(name=BACKEND, brokers=nodes.brokers)


CLUSTERS = {KAFKA: kafka, BACKEND: backend}


def _create_topics(admin, count):
    topics = [NewTopic(STEADY, STEADY_PARTITIONS, REPLICAS)]
    topics += [NewTopic(name, 1, REPLICAS) for name in old_topics(count)]
    for first in range(0, len(topics), TOPICS_IN_A_CALL):
        results(admin.create_topics(topics[first : first + TOPICS_IN_A_CALL], request_timeout=TIMEOUT_S))


def _write_to_all(cluster, count):
    """Returns when all replicas take records, and the topic of the transaction coordinators exists."""
    producer = Producer({"bootstrap.servers": cluster.bootstrap, "transactional.id": "set-up", "log_level": 0})
    producer.init_transactions(TIMEOUT_S)
    producer.begin_transaction()
    for topic in (STEADY, *old_topics(count)):
        producer.produce(topic, b"set-up")
    producer.commit_transaction(TIMEOUT_S)
