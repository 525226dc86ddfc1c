"""confluent-kafka (librdkafka) directly and through the sidecar: the same script, the same results."""

import time
from collections.abc import Iterable
from concurrent.futures import Future
from typing import Any, TypeVar

import pytest
from confluent_kafka import Consumer as KafkaConsumer
from confluent_kafka import ConsumerGroupTopicPartitions, KafkaException, TopicCollection, TopicPartition
from confluent_kafka import Producer as KafkaProducer
from confluent_kafka.admin import (
    AclBinding,
    AclBindingFilter,
    AclOperation,
    AclPermissionType,
    AdminClient,
    AlterConfigOpType,
    ConfigEntry,
    ConfigResource,
    NewPartitions,
    NewTopic,
    ResourcePatternType,
    ResourceType,
    ScramCredentialInfo,
    ScramMechanism,
    UserScramCredentialUpsertion,
)

from tests.support.kafka import KafkaCluster
from tests.support.matrix import Feature, every_kafka, has
from tests.support.routes import PARTITIONS, RECORDS, Route, assignment, partition_of, value_of

pytestmark = [pytest.mark.kafka, pytest.mark.ci, every_kafka]

TIMEOUT_S = 60.0

T = TypeVar("T")


def only(futures: dict[Any, "Future[T]"]) -> T:
    """Returns the result of the only future of an admin call."""
    (future,) = futures.values()
    return future.result(TIMEOUT_S)


def described(admin: AdminClient, route: Route, topic: str) -> list[Any]:
    """Returns partition, leader and replicas from `describe_topics`."""
    response = only(admin.describe_topics(TopicCollection([topic])))
    return [
        [
            partition.id,
            route.place(partition.leader.id, partition.leader.host, partition.leader.port),
            [route.place(node.id, node.host, node.port) for node in partition.replicas],
        ]
        for partition in response.partitions
    ]


def listed(admin: AdminClient, route: Route, topic: str) -> dict[str, Any]:
    """Returns the same and the brokers from `list_topics`, the request with which librdkafka starts."""
    metadata = admin.list_topics(topic, timeout=TIMEOUT_S)
    return {
        "brokers": sorted(route.place(broker.id, broker.host, broker.port) for broker in metadata.brokers.values()),
        "leaders": {number: partition.leader for number, partition in metadata.topics[topic].partitions.items()},
    }


def config(admin: AdminClient, topic: str) -> dict[str, str]:
    """Returns the configs of the topic that are not defaults."""
    entries = only(admin.describe_configs([ConfigResource(ConfigResource.Type.TOPIC, topic)]))
    return {name: entry.value for name, entry in entries.items() if not entry.is_default and "retention" in name}


def produce(route: Route, topic: str, **settings: object) -> dict[int, int]:
    """Produces all records; returns the number delivered for each partition."""
    delivered: dict[int, int] = dict.fromkeys(range(PARTITIONS), 0)
    failed: list[str] = []

    def on_delivery(error: Any, message: Any) -> None:
        if error is None:
            delivered[message.partition()] += 1
        else:
            failed.append(str(error))

    with KafkaProducer({"bootstrap.servers": route.bootstrap, **settings}) as producer:
        for index in range(RECORDS):
            producer.produce(topic, value_of(index), partition=partition_of(index), on_delivery=on_delivery)
            producer.poll(0)
        assert producer.flush(TIMEOUT_S) == 0
    assert failed == []
    return delivered


def consume(route: Route, topic: str, group: str, count: int, **settings: object) -> list[list[bytes]]:
    """Consumes `count` records in a group and commits; returns the values of each partition in order."""
    seen: list[list[bytes]] = [[] for _ in range(PARTITIONS)]
    consumer = KafkaConsumer(
        {
            "bootstrap.servers": route.bootstrap,
            "group.id": group,
            "auto.offset.reset": "earliest",
            "enable.auto.commit": False,
            **settings,
        }
    )
    try:
        consumer.subscribe([topic])
        deadline_s = time.monotonic() + TIMEOUT_S
        while sum(map(len, seen)) < count and time.monotonic() < deadline_s:
            for message in consumer.consume(1000, 1.0):
                assert message.error() is None, message.error()
                seen[message.partition()].append(message.value())
        consumer.commit(asynchronous=False)
    finally:
        consumer.close()
    return seen


def committed(admin: AdminClient, group: str) -> dict[int, int]:
    """Returns the committed offsets of a group."""
    found = only(admin.list_consumer_group_offsets([ConsumerGroupTopicPartitions(group)], require_stable=True))
    return {each.partition: each.offset for each in found.topic_partitions}


def administer_and_exchange(route: Route, topic: str, *, by_consumer_protocol: bool) -> dict[str, Any]:
    """Creates a topic, administers it, produces, consumes, and deletes it."""
    admin = AdminClient({"bootstrap.servers": route.bootstrap})
    resource = ConfigResource(ConfigResource.Type.TOPIC, topic)
    seen: dict[str, Any] = {}

    replicas = list(assignment().values())
    only(
        admin.create_topics(
            [NewTopic(topic, PARTITIONS, replica_assignment=replicas, config={"retention.ms": "3600000"})]
        )
    )
    route.settle()
    seen["listed"] = listed(admin, route, topic)
    seen["described"] = described(admin, route, topic)
    seen["config"] = config(admin, topic)
    cluster = admin.describe_cluster().result(TIMEOUT_S)
    seen["cluster"] = [cluster.cluster_id, sorted(route.place(n.id, n.host, n.port) for n in cluster.nodes)]

    seen["delivered"] = produce(route, topic)
    group = f"{topic}-group"
    seen["consumed"] = consume(route, topic, group, RECORDS)
    seen["committed"] = committed(admin, group)
    state = only(admin.describe_consumer_groups([group]))
    seen["group"] = [
        state.state.name,
        route.nodes[state.coordinator.id] == (state.coordinator.host, state.coordinator.port),
    ]
    only(admin.delete_consumer_groups([group]))
    if by_consumer_protocol:
        # The group protocol of KIP-848: the broker assigns the partitions.
        seen["consumed 848"] = consume(route, topic, f"{topic}-848", RECORDS, **{"group.protocol": "consumer"})
        seen["committed 848"] = committed(admin, f"{topic}-848")

    change = ConfigEntry("retention.ms", "7200000", incremental_operation=AlterConfigOpType.SET)
    resource.add_incremental_config(change)
    only(admin.incremental_alter_configs([resource]))
    route.settle()
    seen["altered"] = config(admin, topic)

    only(admin.create_partitions([NewPartitions(topic, 5, [[1, 2], [2, 3]])]))
    route.settle()
    seen["widened"] = described(admin, route, topic)

    seen["acls"] = acls(admin, route, topic)
    seen["scram"] = scram(admin, route, topic)

    only(admin.delete_topics([topic]))
    route.settle()
    seen["still there"] = topic in admin.list_topics(timeout=TIMEOUT_S).topics
    return seen


def acls(admin: AdminClient, route: Route, topic: str) -> list[list[str]]:
    """Creates an ACL, reads it, deletes it, and reads again."""
    common = (ResourcePatternType.LITERAL, "User:carol", "*", AclOperation.READ, AclPermissionType.ALLOW)
    wanted = AclBindingFilter(ResourceType.TOPIC, topic, *common)

    def read() -> list[str]:
        route.settle_access()
        found = admin.describe_acls(wanted).result(TIMEOUT_S)
        return [f"{acl.principal} {acl.operation.name} {acl.name == topic}" for acl in found]

    only(admin.create_acls([AclBinding(ResourceType.TOPIC, topic, *common)]))
    granted = read()
    only(admin.delete_acls([wanted]))
    return [granted, read()]


def scram(admin: AdminClient, route: Route, user: str) -> list[Any]:
    """Creates a credential and reads it back."""
    info = ScramCredentialInfo(ScramMechanism.SCRAM_SHA_256, 4096)
    only(admin.alter_user_scram_credentials([UserScramCredentialUpsertion(user, info, b"secret")]))
    route.settle()
    found = only(admin.describe_user_scram_credentials([user]))
    return [(each.mechanism.name, each.iterations) for each in found.scram_credential_infos]


def transactions(route: Route, topic: str) -> dict[str, Any]:
    """Commits a transaction, aborts one, commits another; returns what a read_committed consumer sees."""
    admin = AdminClient({"bootstrap.servers": route.bootstrap})
    only(admin.create_topics([NewTopic(topic, PARTITIONS, replica_assignment=list(assignment().values()))]))
    route.settle()
    with KafkaProducer({"bootstrap.servers": route.bootstrap, "transactional.id": topic}) as producer:
        producer.init_transactions(TIMEOUT_S)
        for word, ends in (
            ("first", producer.commit_transaction),
            ("second", producer.abort_transaction),
            ("third", producer.commit_transaction),
        ):
            producer.begin_transaction()
            for index in range(100):
                producer.produce(topic, f"{word}-{index}", partition=partition_of(index))
            assert producer.flush(TIMEOUT_S) == 0
            ends(TIMEOUT_S)
        seen = {"committed": consume(route, topic, f"{topic}-c", 200, **{"isolation.level": "read_committed"})}
        seen["everything"] = consume(route, topic, f"{topic}-u", 300, **{"isolation.level": "read_uncommitted"})

        # Consume, transform, produce: the transaction includes the group's offsets.
        producer.begin_transaction()
        producer.produce(topic, "fourth", partition=0)
        consumer = KafkaConsumer({"bootstrap.servers": route.bootstrap, "group.id": f"{topic}-t"})
        offsets = [TopicPartition(topic, 0, 7)]
        producer.send_offsets_to_transaction(offsets, consumer.consumer_group_metadata(), TIMEOUT_S)
        producer.commit_transaction(TIMEOUT_S)
        consumer.close()
    # The transaction is complete when its markers are written, shortly after the response to the producer.
    deadline_s = time.monotonic() + TIMEOUT_S
    while not (offsets_seen := committed(admin, f"{topic}-t")) and time.monotonic() < deadline_s:
        time.sleep(0.05)
    return seen | {"offsets": [offsets_seen]}


def fenced(route: Route, topic: str) -> str:
    """Returns the error of a producer after another one has used its transactional id."""
    admin = AdminClient({"bootstrap.servers": route.bootstrap})
    only(admin.create_topics([NewTopic(topic, 1)]))
    route.settle()
    settings = {"bootstrap.servers": route.bootstrap, "transactional.id": topic}
    # A fenced producer cannot be closed; it is freed with its last reference.
    first = KafkaProducer(settings)
    first.init_transactions(TIMEOUT_S)
    with KafkaProducer(settings) as second:
        second.init_transactions(TIMEOUT_S)
        first.begin_transaction()
        first.produce(topic, "late")
        try:
            first.commit_transaction(TIMEOUT_S)
        except KafkaException as error:
            return str(error.args[0].name())
    return "committed"


def test_topic_from_creation_to_deletion(kafka: KafkaCluster, routes: Iterable[Route], topic_name: str) -> None:
    # Kafka 3.9 rejects it, which librdkafka does not report; the test of the Java clients compares the errors.
    by_consumer_protocol = has(kafka, Feature.CONSUMER_PROTOCOL)
    direct, through = (
        administer_and_exchange(route, f"{topic_name}-{route.name}", by_consumer_protocol=by_consumer_protocol)
        for route in routes
    )
    assert through == direct
    expected = [[value_of(i) for i in range(p, RECORDS, PARTITIONS)] for p in range(PARTITIONS)]
    assert through["consumed"] == expected
    assert through.get("consumed 848") == (expected if by_consumer_protocol else None)
    assert set(through["committed"].items()) == {(p, len(values)) for p, values in enumerate(expected)}
    assert through["listed"]["brokers"] == ["node 1", "node 2", "node 3"]
    assert (through["config"], through["altered"]) == ({"retention.ms": "3600000"}, {"retention.ms": "7200000"})
    assert through["acls"] == [["User:carol READ True"], []]
    assert not through["still there"]


def test_transactions(routes: Iterable[Route], topic_name: str) -> None:
    direct, through = (transactions(route, f"{topic_name}-{route.name}") for route in routes)
    assert through == direct
    words = [[value.partition(b"-")[0] for value in values] for values in through["committed"]]
    assert {word for values in words for word in values} == {b"first", b"third"}
    assert sum(map(len, words)) == 200
    assert through["offsets"] == [{0: 7}]


def test_producer_is_fenced(routes: Iterable[Route], topic_name: str) -> None:
    direct, through = (fenced(route, f"{topic_name}-{route.name}") for route in routes)
    assert through == direct == "_FENCED"
