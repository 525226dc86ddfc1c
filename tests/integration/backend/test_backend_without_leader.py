"""With `read_consistency: linearizable` and no leader, a client's read fails: it never returns an empty result."""

import asyncio
import subprocess
from contextlib import closing
from dataclasses import replace

import aiokafka.admin
import aiokafka.errors
import kafka.admin
import kafka.errors
import pytest
from confluent_kafka import KafkaException
from confluent_kafka import admin as confluent

from tests.support.backend import BackendThread
from tests.support.kafka.jars import VERSIONS
from tests.support.kafka.java import Java
from tests.support.leftovers import KAFKA_PYTHON
from tests.support.line_program import line_program
from tests.support.state_client import StateClient
from tests.support.steady_work import JAVA
from tests.support.waiting import PATIENCE_S
from tidegate.backend.cluster_settings import embedded
from tidegate.codec.api_keys import ApiKey

pytestmark = [pytest.mark.slow, *KAFKA_PYTHON]


@pytest.fixture
def cluster():
    with BackendThread(replace(embedded(controllers=1, brokers=1), linearizable=True, state_wait_ms=1000)) as running:
        yield running


def lose_leader(cluster):
    (controller,) = cluster.run(lambda backend: backend.controllers.values())
    cluster.wait(lambda: controller.stop(resign=True))


def test_confluent_kafka_does_not_report_no_acls(cluster):
    admin = confluent.AdminClient({"bootstrap.servers": cluster.bootstrap, "log_level": 0})
    admin.list_topics(timeout=PATIENCE_S)
    lose_leader(cluster)
    rules = (confluent.ResourcePatternType.ANY, None, None, confluent.AclOperation.ANY, confluent.AclPermissionType.ANY)
    with pytest.raises(KafkaException, match=r"_TRANSPORT|_TIMED_OUT"):
        admin.describe_acls(confluent.AclBindingFilter(confluent.ResourceType.ANY, None, *rules)).result(PATIENCE_S)


def test_kafka_python_does_not_list_no_topics(cluster):
    with closing(kafka.admin.KafkaAdminClient(bootstrap_servers=cluster.bootstrap)) as admin:
        lose_leader(cluster)
        with pytest.raises(kafka.errors.KafkaConnectionError):
            admin.list_topics()


async def test_aiokafka_does_not_list_no_topics(cluster):
    admin = aiokafka.admin.AIOKafkaAdminClient(bootstrap_servers=cluster.bootstrap)
    try:
        await admin.start()
        await asyncio.to_thread(lose_leader, cluster)
        with pytest.raises(aiokafka.errors.KafkaConnectionError):
            await admin.list_topics()
    finally:
        await admin.close()


@pytest.mark.kafka
def test_java_does_not_list_no_topics(cluster, tmp_path):
    java = Java(VERSIONS[0], tmp_path)
    main_class, classes = java.compile(JAVA / "ListsTopics.java")
    with line_program(java.start(main_class, cluster.bootstrap, stdin=subprocess.PIPE, classes=classes)) as send:
        assert send("before", int(PATIENCE_S * 1000)).result(2 * PATIENCE_S) == "[]"
        lose_leader(cluster)
        assert send("after", 2500).result(PATIENCE_S) == "TimeoutException"


async def test_connection_of_franz_go_is_reset(cluster):
    await asyncio.to_thread(lose_leader, cluster)
    async with await StateClient.open(cluster.nodes[1]) as client:
        await client.ask(ApiKey.API_VERSIONS, 3, {"client_software_name": "kgo", "client_software_version": "1"})
        with pytest.raises(ConnectionResetError):
            await client.ask(ApiKey.DESCRIBE_CLUSTER, 0, {})
