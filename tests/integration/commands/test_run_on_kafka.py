"""`run -- COMMAND` and `sidecar_for` with two brokers of real Kafka that are starting, stuck or dead."""

import json
import os
import shlex
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from confluent_kafka.admin import AdminClient, ScramCredentialInfo, ScramMechanism, UserScramCredentialUpsertion

from tests.support import raw_topics
from tests.support.kafka import KafkaCluster
from tests.support.kafka.slot import SLOT
from tests.support.recipes import blocks
from tests.support.waiting import PATIENCE_S

pytestmark = pytest.mark.kafka

SECOND_BROKER_AFTER_S = 20
LOGIN = {
    "security.protocol": "SASL_PLAINTEXT",
    "sasl.mechanism": "SCRAM-SHA-512",
    "sasl.username": "ci",
    "sasl.password": "secret",
}
SUITE = """
import json, os, uuid
import pytest
from confluent_kafka import TopicCollection, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic, OffsetSpec

pytest_plugins = ["tidegate.testing"]
LOGIN = json.loads(os.environ.get("LOGIN", "{}"))

@pytest.fixture
def options(sidecar_for):
    bootstrap = os.environ["KAFKA_BOOTSTRAP_SERVERS"]
    if LOGIN:
        bootstrap = sidecar_for(bootstrap, brokers=2, timeout_s=120, security=LOGIN)
    return {"bootstrap.servers": bootstrap, **LOGIN}

@pytest.mark.parametrize("number", range(4))
def test_new_topic(options, number):
    admin, name = AdminClient(options), str(uuid.uuid4())
    admin.create_topics([NewTopic(name, 2, 2)])[name].result()
    for _ in range(6):
        reader = AdminClient(options)
        assert len(reader.describe_topics(TopicCollection([name]))[name].result().partitions) == 2
    for offset in admin.list_offsets({TopicPartition(name, n): OffsetSpec.latest() for n in (0, 1)}).values():
        assert offset.result().offset == 0
"""
CREATES = """
import os, sys
from confluent_kafka.admin import AdminClient, NewTopic
print("started", flush=True)
input()
admin = AdminClient({"bootstrap.servers": os.environ["KAFKA_BOOTSTRAP_SERVERS"]})
# librdkafka sends the call to the broker that Kafka has drawn as controller, and waits for it even if it is dead.
while admin.list_topics(timeout=60).controller_id != 1:
    pass
admin.create_topics([NewTopic(sys.argv[1], 1, replica_assignment=[[1]])])[sys.argv[1]].result()
"""


@pytest.fixture(scope="module")
def own_kafka():
    SLOT.close()
    with KafkaCluster(controllers=1, brokers=2) as running:
        yield running


@pytest.fixture
def cluster(own_kafka):
    own_kafka.heal()
    return own_kafka


def add_user_and_stop_brokers(cluster):
    admin = AdminClient({"bootstrap.servers": str(cluster.brokers[1]), "log_level": 0})
    info = ScramCredentialInfo(ScramMechanism.SCRAM_SHA_512, 4096)
    admin.alter_user_scram_credentials([UserScramCredentialUpsertion("ci", info, b"secret")])["ci"].result(PATIENCE_S)
    cluster.shut_down(2)
    # Kafka would place replicas on a broker that is still registered.
    server = str(cluster.brokers[1])
    cluster.tool("org.apache.kafka.tools.ClusterTool", "unregister", "--bootstrap-server", server, "--id", "2")
    cluster.shut_down(1)


@pytest.mark.timeout(600)
def test_a_suite_starts_together_with_its_brokers(cluster, tmp_path):
    (tmp_path / "test_suite.py").write_text(SUITE)
    (recipe,) = blocks("sh", heading="How does a CI job wait for a starting cluster?")
    run = recipe.splitlines()[-1].replace("kafka:9092", cluster.bootstrap)
    path = os.pathsep.join([str(Path(sys.executable).parent), os.environ["PATH"]])

    def suite(line, **variables):
        environment = {**os.environ, "PATH": path, "PYTEST_ADDOPTS": "-p no:cacheprovider --tb=line", **variables}
        return subprocess.run(
            shlex.split(line), cwd=tmp_path, env=environment, capture_output=True, text=True, timeout=300, check=False
        )

    add_user_and_stop_brokers(cluster)
    cluster.lag(500)
    with ThreadPoolExecutor() as threads:
        cluster.start(1)
        through_run = threads.submit(suite, run)
        on_scram = threads.submit(
            suite, "pytest", KAFKA_BOOTSTRAP_SERVERS=cluster.sasl_bootstrap, LOGIN=json.dumps(LOGIN)
        )
        time.sleep(SECOND_BROKER_AFTER_S)
        cluster.start(2)
    for done in (through_run.result(), on_scram.result()):
        assert (done.returncode, "4 passed" in done.stdout) == (0, True), done.stdout + done.stderr
    direct = suite("pytest", KAFKA_BOOTSTRAP_SERVERS=cluster.bootstrap)
    assert (direct.returncode, "UNKNOWN_TOPIC_OR_PART" in direct.stdout) == (1, True), direct.stdout


def creates_after(fault, cluster, topic):
    """Returns the exit code and the standard error of `run`, whose command creates a topic after the fault."""
    command = [sys.executable, "-m", "tidegate", "run", "--bootstrap", str(cluster.brokers[1]), "--brokers", "2", "--"]
    pipes = dict.fromkeys(("stdin", "stdout", "stderr"), subprocess.PIPE)
    with subprocess.Popen([*command, sys.executable, "-c", CREATES, topic], text=True, **pipes) as process:
        assert process.stdout.readline() == "started\n"
        fault()
        _, errors = process.communicate("\n")
    return process.returncode, errors


def test_a_stuck_broker_gives_the_exit_code_4(cluster, topic_name):
    code, errors = creates_after(cluster.pause_feed, cluster, topic_name)
    assert (code, raw_topics.partition(cluster.brokers[2], topic_name)) == (4, None), errors
    assert "not known to be applied on broker 2. Run `tidegate wait`" in errors


def test_a_broker_that_has_just_died_gives_the_exit_code_0(cluster, topic_name):
    code, errors = creates_after(lambda: cluster.kill(2), cluster, topic_name)
    assert (code, "ending although" in errors) == (0, False), errors
