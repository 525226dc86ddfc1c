"""`run -- COMMAND` exits with 0 only once each broker of real Kafka has the command's new topic, whatever delays it."""

import subprocess
import sys
import time
from pathlib import Path

import pytest
from confluent_kafka.admin import (
    AclBinding,
    AclOperation,
    AclPermissionType,
    AdminClient,
    ResourcePatternType,
    ResourceType,
    ScramCredentialInfo,
    ScramMechanism,
    UserScramCredentialUpsertion,
)

from tests.integration.commands.topic_job import BOB, running
from tests.support import raw_topics
from tests.support.kafka import KafkaCluster
from tests.support.kafka.slot import SLOT
from tests.support.waiting import PATIENCE_S

pytestmark = [pytest.mark.kafka, pytest.mark.timeout(400)]

PLUGIN = Path(__file__).parents[1] / "java" / "SlowLogs.java"
PAUSE_S = 10
NEW_USER = {"sasl.mechanism": "SCRAM-SHA-512", "sasl.username": "job", "sasl.password": "secret"}


@pytest.fixture(scope="module")
def own_kafka():
    """Bob may not describe this cluster, and it does not fence a broker that pauses."""
    SLOT.close()
    slow = {"metric.reporters": "SlowLogs"}
    overrides = {"broker.session.timeout.ms": 60_000}
    with KafkaCluster(
        controllers=1, brokers=2, overrides=overrides, node_overrides={1: slow, 2: slow}, plugin=PLUGIN
    ) as running:
        cluster = ResourceType.BROKER, "kafka-cluster", ResourcePatternType.LITERAL
        acl = AclBinding(*cluster, "User:job", "*", AclOperation.DESCRIBE, AclPermissionType.ALLOW)
        admin = admin_of(running)
        admin.create_acls([acl])[acl].result(PATIENCE_S)
        yield running


@pytest.fixture
def cluster(own_kafka):
    own_kafka.heal()
    own_kafka.wait_ready()
    return own_kafka


def admin_of(cluster):
    return AdminClient({"bootstrap.servers": str(cluster.brokers[1]), "log_level": 0})


def assert_runs_for(process, seconds):
    with pytest.raises(subprocess.TimeoutExpired):
        process.wait(seconds)


def assert_succeeds(process, cluster, topic):
    """Asserts that `run` exits with 0, and that the topic's leader has its log by then."""
    code = process.wait(PATIENCE_S + 30)
    found = raw_topics.partition(cluster.brokers[2], topic)
    has_log = found is not None and raw_topics.serves(cluster.brokers[2], topic, found.topic_id)
    errors = process.stderr.read()
    assert (code, has_log, "ending although" in errors) == (0, True, False), errors


def test_a_broker_pauses_while_it_creates_the_logs(cluster, tmp_path):
    with running(cluster, tmp_path, "slow-pause", job="one replica") as process:
        cluster.wait_until(lambda: raw_topics.partition(cluster.brokers[2], "slow-pause"), "the topic", PATIENCE_S)
        # The fault is that the broker pauses only after the sidecar has seen the topic's offset there.
        time.sleep(1)
        cluster.stop(2)
        try:
            assert_runs_for(process, PAUSE_S)
        finally:
            cluster.resume(2)
        assert_succeeds(process, cluster, "slow-pause")


def test_all_brokers_create_the_logs_and_the_login_may_not_describe_the_cluster(cluster, tmp_path):
    with running(cluster, tmp_path, "slow-all", BOB) as process:
        assert_succeeds(process, cluster, "slow-all")
    wait = [sys.executable, "-m", "tidegate", "wait", "--bootstrap", str(cluster.sasl_brokers[1])]
    wait += ["--command-config", str(tmp_path / "login.properties")]
    assert "needs Describe on the cluster" in subprocess.run(wait, capture_output=True, text=True, check=False).stderr


def test_a_late_broker_does_not_know_the_new_user(cluster, tmp_path):
    cluster.pause_feed()
    admin = admin_of(cluster)
    user = UserScramCredentialUpsertion("job", ScramCredentialInfo(ScramMechanism.SCRAM_SHA_512, 4096), b"secret")
    admin.alter_user_scram_credentials([user])["job"].result(PATIENCE_S)
    offset = cluster.head().offset
    cluster.wait_until(lambda: cluster.image_offset(1) > offset, "the user at broker 1", PATIENCE_S)
    with running(cluster, tmp_path, "orders", NEW_USER) as process:
        assert_runs_for(process, PAUSE_S)
        cluster.lag(0)
        assert_succeeds(process, cluster, "orders")


def test_an_ordinary_job_succeeds_with_a_restricted_login(cluster, tmp_path):
    cluster.pause_feed()
    with running(cluster, tmp_path, "payments", BOB, "ordinary") as process:
        assert_runs_for(process, PAUSE_S)
        cluster.lag(0)
        assert_succeeds(process, cluster, "payments")
