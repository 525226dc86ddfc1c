"""The Python clients get the same results from the embedded cluster directly and through the sidecar.

One broker lags by 150 ms. Directly, the scripts wait for all brokers between a write and its read; through the sidecar
they do not wait.
"""

import asyncio
import secrets
from collections.abc import Callable, Iterator
from concurrent.futures import Future
from typing import Any, Final, TypeVar

import aiokafka.admin
import confluent_kafka
import kafka.admin
import pytest
from aiokafka.admin.config_resource import ConfigResource as AioConfigResource
from aiokafka.admin.config_resource import ConfigResourceType as AioConfigResourceType
from confluent_kafka import admin as confluent
from kafka.errors import KafkaError

from tests.support.backend import BackendThread
from tests.support.leftovers import KAFKA_PYTHON
from tests.support.routes import PARTITIONS, Route, assignment
from tests.support.sidecar import SidecarProcess
from tidegate.backend.cluster_settings import embedded

pytestmark = [*KAFKA_PYTHON]

TIMEOUT_S: Final = 30.0
LAG_MS: Final = 150
REPLICAS: Final = {partition: sorted(replicas) for partition, replicas in assignment().items()}

T = TypeVar("T")


@pytest.fixture(scope="module")
def routes() -> Iterator[tuple[Route, Route]]:
    """A cluster, directly and through a sidecar."""
    with BackendThread(embedded()) as cluster:
        cluster.lag(LAG_MS, broker=3)
        with SidecarProcess(cluster.bootstrap, settings={"limits": {"drain_timeout_ms": 1000}}) as sidecar:
            through = Route(
                name="sidecar",
                bootstrap=str(sidecar.bootstrap),
                nodes=sidecar.nodes,
                settle=lambda: None,
                settle_access=lambda: None,
            )
            yield cluster.route(), through


@pytest.fixture
def topic() -> str:
    """A unique topic name."""
    return f"orders-{secrets.token_hex(4)}"


def both(routes: tuple[Route, Route], script: Callable[[Route, str], dict[str, Any]], topic: str) -> dict[str, Any]:
    """Returns the results of the script, which must be the same directly and through the sidecar."""
    direct, through = (script(route, f"{topic}-{route.name}") for route in routes)
    assert through == direct
    return direct


def masked(text: object, topic: str) -> str:
    """Returns the text without the name of the topic."""
    return str(text).replace(topic, "TOPIC")


# confluent-kafka


def only(futures: dict[Any, "Future[T]"]) -> T:
    (future,) = futures.values()
    return future.result(TIMEOUT_S)


def refusal(call: Callable[[], object], topic: str) -> tuple[str, str]:
    """Returns the error that a call of confluent-kafka raises."""
    with pytest.raises(confluent_kafka.KafkaException) as caught:
        call()
    error = caught.value.args[0]
    return error.name(), masked(error.str(), topic)


def with_confluent_kafka(route: Route, topic: str) -> dict[str, Any]:
    admin = confluent.AdminClient({"bootstrap.servers": route.bootstrap})
    resource = confluent.ConfigResource(confluent.ConfigResource.Type.TOPIC, topic)
    seen: dict[str, Any] = {}

    replicas = list(assignment().values())
    new = confluent.NewTopic(topic, PARTITIONS, replica_assignment=replicas, config={"retention.ms": "3600000"})
    only(admin.create_topics([new]))
    route.settle()
    listed = admin.list_topics(topic, timeout=TIMEOUT_S)
    seen["brokers"] = sorted(route.place(broker.id, broker.host, broker.port) for broker in listed.brokers.values())
    seen["leaders"] = {number: partition.leader for number, partition in listed.topics[topic].partitions.items()}
    described = only(admin.describe_topics(confluent_kafka.TopicCollection([topic])))
    seen["described"] = {p.id: sorted(node.id for node in p.replicas) for p in described.partitions}
    cluster = admin.describe_cluster().result(TIMEOUT_S)
    seen["cluster"] = [cluster.cluster_id, sorted(route.place(n.id, n.host, n.port) for n in cluster.nodes)]
    seen["config"] = only(admin.describe_configs([resource]))["retention.ms"].value
    change = confluent.AlterConfigOpType.SET
    resource.add_incremental_config(confluent.ConfigEntry("retention.ms", "7200000", incremental_operation=change))
    only(admin.incremental_alter_configs([resource]))
    route.settle()
    seen["altered"] = only(admin.describe_configs([resource]))["retention.ms"].value
    only(admin.create_partitions([confluent.NewPartitions(topic, 5)]))
    route.settle()
    seen["partitions"] = len(only(admin.describe_topics(confluent_kafka.TopicCollection([topic]))).partitions)
    seen["acls"] = confluent_acls(admin, route, topic)
    info = confluent.ScramCredentialInfo(confluent.ScramMechanism.SCRAM_SHA_256, 4096)
    only(admin.alter_user_scram_credentials([confluent.UserScramCredentialUpsertion(topic, info, b"secret")]))
    route.settle()
    scram = only(admin.describe_user_scram_credentials([topic])).scram_credential_infos
    seen["scram"] = [(each.mechanism.name, each.iterations) for each in scram]
    seen["groups"] = admin.list_consumer_groups().result(TIMEOUT_S).valid

    seen["exists"] = refusal(lambda: only(admin.create_topics([new])), topic)
    wide = confluent.NewTopic(f"{topic}-wide", 1, 9)
    seen["too wide"] = refusal(lambda: only(admin.create_topics([wide])), topic)
    odd = confluent.NewTopic(f"{topic}-odd", 1, config={"retention.mss": "5"})
    seen["unknown config"] = refusal(lambda: only(admin.create_topics([odd])), topic)
    seen["bad name"] = refusal(lambda: only(admin.create_topics([confluent.NewTopic("a/b", 1)])), topic)
    seen["fewer"] = refusal(lambda: only(admin.create_partitions([confluent.NewPartitions(topic, 2)])), topic)
    absent = confluent.ConfigResource(confluent.ConfigResource.Type.TOPIC, f"{topic}-absent")
    seen["absent config"] = refusal(lambda: only(admin.describe_configs([absent])), topic)
    seen["absent"] = refusal(lambda: only(admin.delete_topics([f"{topic}-absent"])), topic)

    only(admin.delete_topics([topic]))
    route.settle()
    seen["still there"] = topic in admin.list_topics(timeout=TIMEOUT_S).topics
    return seen


def confluent_acls(admin: confluent.AdminClient, route: Route, topic: str) -> list[list[str]]:
    """Creates an ACL, reads it, deletes it, and reads again."""
    allow = (confluent.AclOperation.READ, confluent.AclPermissionType.ALLOW)
    common = (confluent.ResourceType.TOPIC, topic, confluent.ResourcePatternType.LITERAL, "User:carol", "*", *allow)

    def read() -> list[str]:
        route.settle_access()
        found = admin.describe_acls(confluent.AclBindingFilter(*common)).result(TIMEOUT_S)
        return [f"{acl.principal} {acl.operation.name} {acl.name == topic}" for acl in found]

    only(admin.create_acls([confluent.AclBinding(*common)]))
    granted = read()
    only(admin.delete_acls([confluent.AclBindingFilter(*common)]))
    return [granted, read()]


def test_confluent_kafka(routes: tuple[Route, Route], topic: str) -> None:
    seen = both(routes, with_confluent_kafka, topic)
    assert seen["brokers"] == ["node 1", "node 2", "node 3"]
    assert seen["cluster"] == ["tidegate-embedded", ["node 1", "node 2", "node 3"]]
    assert (seen["leaders"], seen["described"]) == ({0: 1, 1: 2, 2: 3}, REPLICAS)
    assert (seen["config"], seen["altered"], seen["partitions"]) == ("3600000", "7200000", 5)
    assert seen["acls"] == [["User:carol READ True"], []]
    assert (seen["scram"], seen["groups"], seen["still there"]) == ([("SCRAM_SHA_256", 4096)], [], False)
    assert {name: seen[name][0] for name in ("exists", "too wide", "unknown config", "bad name", "fewer")} == {
        "exists": "TOPIC_ALREADY_EXISTS",
        "too wide": "INVALID_REPLICATION_FACTOR",
        "unknown config": "INVALID_CONFIG",
        "bad name": "TOPIC_EXCEPTION",
        "fewer": "INVALID_PARTITIONS",
    }
    assert seen["exists"][1] == "Topic 'TOPIC' already exists."
    assert seen["absent"][0] == seen["absent config"][0] == "UNKNOWN_TOPIC_OR_PART"


# kafka-python


def kafka_python_refusal(call: Callable[[], object], topic: str) -> tuple[str, str]:
    """Returns the error that a call of kafka-python raises."""
    with pytest.raises(KafkaError) as caught:
        call()
    return type(caught.value).__name__, masked(caught.value, topic)


def with_kafka_python(route: Route, topic: str) -> dict[str, Any]:
    admin = kafka.KafkaAdminClient(bootstrap_servers=route.bootstrap)
    try:
        seen: dict[str, Any] = {}
        new = {topic: {"assignments": assignment(), "configs": {"retention.ms": "3600000"}}}
        admin.create_topics(new)
        route.settle()
        (described,) = admin.describe_topics([topic])
        seen["described"] = {p["partition_index"]: sorted(p["replica_nodes"]) for p in described["partitions"]}
        cluster = admin.describe_cluster()
        places = sorted(route.place(b["broker_id"], b["host"], b["port"]) for b in cluster["brokers"])
        seen["cluster"] = [cluster["cluster_id"], places]
        seen["config"] = kafka_python_config(admin, topic)
        resource = kafka.admin.ConfigResource(kafka.admin.ConfigResourceType.TOPIC, topic, {"retention.ms": "7200000"})
        admin.alter_configs([resource])
        route.settle()
        seen["altered"] = kafka_python_config(admin, topic)
        admin.create_partitions({topic: {"count": 5, "assignments": [[1, 2], [2, 3]]}})
        route.settle()
        seen["partitions"] = len(admin.describe_topics([topic])[0]["partitions"])
        seen["acls"] = kafka_python_acls(admin, route, topic)
        sha = kafka.admin.ScramMechanism.SCRAM_SHA_256
        upsertion = kafka.admin.UserScramCredentialUpsertion(topic, sha, "secret", iterations=4096)
        admin.alter_user_scram_credentials([upsertion])
        route.settle()
        seen["scram"] = admin.describe_user_scram_credentials([topic])[topic]
        seen["groups"] = admin.list_groups()

        seen["exists"] = kafka_python_refusal(lambda: admin.create_topics(new), topic)
        seen["too wide"] = kafka_python_refusal(
            lambda: admin.create_topics({f"{topic}-wide": {"num_partitions": 1, "replication_factor": 9}}), topic
        )
        seen["absent"] = kafka_python_refusal(lambda: admin.delete_topics([f"{topic}-absent"]), topic)

        admin.delete_topics([topic])
        route.settle()
        seen["still there"] = topic in admin.list_topics()
        return seen
    finally:
        admin.close()


def kafka_python_config(admin: Any, topic: str) -> str:
    resource = kafka.admin.ConfigResource(kafka.admin.ConfigResourceType.TOPIC, topic)
    value: str = admin.describe_configs([resource])["topic"][topic]["retention.ms"]["value"]
    return value


def kafka_python_acls(admin: Any, route: Route, topic: str) -> list[list[str]]:
    """Creates an ACL, reads it, deletes it, and reads again."""
    pattern = kafka.admin.ResourcePattern(kafka.admin.ResourceType.TOPIC, topic)
    allow = (kafka.admin.ACLOperation.READ, kafka.admin.ACLPermissionType.ALLOW)
    common = ("User:carol", "*", *allow, pattern)

    def read() -> list[str]:
        route.settle_access()
        found, _ = admin.describe_acls(kafka.admin.ACLFilter(*common))
        return [f"{acl.principal} {acl.operation.name} {acl.resource_pattern.resource_name == topic}" for acl in found]

    assert admin.create_acls([kafka.admin.ACL(*common)])["failed"] == []
    granted = read()
    admin.delete_acls([kafka.admin.ACLFilter(*common)])
    return [granted, read()]


@pytest.mark.ci
def test_kafka_python(routes: tuple[Route, Route], topic: str) -> None:
    seen = both(routes, with_kafka_python, topic)
    assert seen["described"] == REPLICAS
    assert seen["cluster"] == ["tidegate-embedded", ["node 1", "node 2", "node 3"]]
    assert (seen["config"], seen["altered"], seen["partitions"]) == ("3600000", "7200000", 5)
    assert seen["acls"] == [["User:carol READ True"], []]
    assert (seen["groups"], seen["still there"]) == ([], False)
    assert "4096" in str(seen["scram"])
    assert [seen[name][0] for name in ("exists", "too wide", "absent")] == [
        "TopicAlreadyExistsError",
        "InvalidReplicationFactorError",
        "UnknownTopicOrPartitionError",
    ]


# aiokafka


async def with_aiokafka(route: Route, topic: str) -> dict[str, Any]:
    admin = aiokafka.admin.AIOKafkaAdminClient(bootstrap_servers=route.bootstrap)
    await admin.start()
    try:
        seen: dict[str, Any] = {}
        new = aiokafka.admin.NewTopic(topic, -1, -1, assignment(), {"retention.ms": "3600000"})
        seen["created"] = aiokafka_errors(await admin.create_topics([new]))
        await asyncio.to_thread(route.settle)
        (described,) = await admin.describe_topics([topic])
        seen["described"] = {p["partition"]: sorted(p["replicas"]) for p in described["partitions"]}
        cluster = await admin.describe_cluster()
        places = sorted(route.place(b["node_id"], b["host"], b["port"]) for b in cluster["brokers"])
        seen["cluster"] = [cluster["cluster_id"], places]
        seen["config"] = await aiokafka_config(admin, topic)
        change = AioConfigResource(AioConfigResourceType.TOPIC, topic, {"retention.ms": "7200000"})
        await admin.alter_configs([change])
        await asyncio.to_thread(route.settle)
        seen["altered"] = await aiokafka_config(admin, topic)
        await admin.create_partitions({topic: aiokafka.admin.NewPartitions(5, [[1, 2], [2, 3]])})
        await asyncio.to_thread(route.settle)
        seen["partitions"] = len((await admin.describe_topics([topic]))[0]["partitions"])
        seen["groups"] = await admin.list_consumer_groups()
        seen["exists"] = aiokafka_errors(await admin.create_topics([new]))
        wide = aiokafka.admin.NewTopic(f"{topic}-wide", 1, 9)
        seen["too wide"] = aiokafka_errors(await admin.create_topics([wide]))
        seen["deleted"] = aiokafka_errors(await admin.delete_topics([topic]))
        await asyncio.to_thread(route.settle)
        seen["still there"] = topic in await admin.list_topics()
        seen["absent"] = aiokafka_errors(await admin.delete_topics([topic]))
        return seen
    finally:
        await admin.close()


def aiokafka_errors(response: Any) -> list[int]:
    """Returns the error codes in a response about topics; aiokafka does not check them."""
    (rows,) = [rows for name, rows in response.to_object().items() if name.startswith("topic")]
    return [row["error_code"] for row in rows]


async def aiokafka_config(admin: Any, topic: str) -> str:
    (response,) = await admin.describe_configs([AioConfigResource(AioConfigResourceType.TOPIC, topic)])
    (resource,) = response.to_object()["resources"]
    (value,) = [e["config_value"] for e in resource["config_entries"] if e["config_names"] == "retention.ms"]
    return str(value)


def test_aiokafka(routes: tuple[Route, Route], topic: str) -> None:
    seen = both(routes, lambda route, name: asyncio.run(with_aiokafka(route, name)), topic)
    assert seen["described"] == REPLICAS
    assert seen["cluster"] == ["tidegate-embedded", ["node 1", "node 2", "node 3"]]
    assert (seen["config"], seen["altered"], seen["partitions"]) == ("3600000", "7200000", 5)
    assert (seen["created"], seen["deleted"], seen["groups"], seen["still there"]) == ([0], [0], [], False)
    assert (seen["exists"], seen["too wide"], seen["absent"]) == ([36], [38], [3])
