"""With ZooKeeper, `run -- COMMAND` succeeds once every broker shows what can be read back."""

import pytest
from confluent_kafka.admin import (
    AclBinding,
    AclOperation,
    AclPermissionType,
    AdminClient,
    NewTopic,
    ResourcePatternType,
    ResourceType,
)

from tests.integration.commands.topic_job import BOB, running
from tests.support import raw_topics
from tests.support.change_then_use import results
from tests.support.kafka.slot import SLOT
from tests.support.kafka.zookeeper import ZooKeeperCluster
from tests.support.waiting import PATIENCE_S

pytestmark = [pytest.mark.kafka, pytest.mark.timeout(400)]


@pytest.fixture(scope="module")
def cluster():
    SLOT.close()
    with ZooKeeperCluster() as zookeeper:
        yield zookeeper


def test_an_ordinary_job_succeeds_with_a_warning_for_its_config(cluster, tmp_path):
    cluster.lag(4000)
    with running(cluster, tmp_path, "orders", job="ordinary") as process:
        code, errors = process.wait(PATIENCE_S + 60), process.stderr.read()
    assert (code, "no login can confirm them" in errors) == (0, True), errors
    assert raw_topics.partition(cluster.brokers[2], "orders") is not None


def test_a_job_that_cleans_up_needs_only_the_permission_delete(cluster, tmp_path):
    cluster.lag(0)
    admin = AdminClient({"bootstrap.servers": cluster.bootstrap, "log_level": 0})
    literal, allow = ResourcePatternType.LITERAL, AclPermissionType.ALLOW
    # Everybody may use a resource that has no ACL.
    acls = [
        AclBinding(ResourceType.TOPIC, "old", literal, "User:bob", "*", AclOperation.DELETE, allow),
        AclBinding(ResourceType.BROKER, "kafka-cluster", literal, "User:carol", "*", AclOperation.CREATE, allow),
    ]
    results(admin.create_acls(acls))
    results(admin.create_topics([NewTopic("old", 1, 2)]))
    cluster.wait_until(lambda: raw_topics.partition(cluster.brokers[2], "old"), "the topic", PATIENCE_S)
    with running(cluster, tmp_path, "old", BOB, "clean up") as process:
        assert process.wait(PATIENCE_S + 60) == 0, process.stderr.read()
    assert raw_topics.partition(cluster.brokers[2], "old") is None
