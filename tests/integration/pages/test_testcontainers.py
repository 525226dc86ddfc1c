"""The recipes for Testcontainers run as they are printed. Only the container is replaced, by a cluster of late brokers.

Each suite creates and describes a topic through the recipe's address, and shows that this fails directly.
"""

import os
import socket
import subprocess
import sys
from pathlib import Path

import pytest

from tests.integration.frameworks.spring_suite import ALL_PASSED, WITHOUT_RECIPE, build_suite
from tests.support.kafka.jars import exactly, jars
from tests.support.kafka.java import JVM_FLAGS, TOOL_TIMEOUT_S
from tests.support.programs import program
from tests.support.recipes import blocks
from tests.support.waiting import PATIENCE_S
from tidegate.testing.embedded_kafka import EmbeddedKafka

pytestmark = pytest.mark.slow

LAG_MS = 500
JUNIT = "org.junit.platform:junit-platform-console-standalone:1.14.2"
PYTHON_CONTAINER = """
import os

class KafkaContainer:
    def with_kraft(self):
        return self

    def __enter__(self):
        return self

    def __exit__(self, *_):
        pass

    def get_bootstrap_server(self):
        return os.environ["BROKERS"]
"""
PYTHON_TESTS = """
import os

import pytest
from confluent_kafka.admin import AdminClient, NewTopic

ADDRESSES = set()

def is_found(bootstrap, topic):
    admin = AdminClient({"bootstrap.servers": bootstrap})
    admin.create_topics([NewTopic(topic, 1)])[topic].result()
    return topic in admin.list_topics(timeout=30).topics

@pytest.mark.parametrize("topic", ["bills", "refunds"])
def test_through_one_sidecar(bootstrap, topic):
    assert is_found(bootstrap, topic)
    ADDRESSES.add(bootstrap)
    assert len(ADDRESSES) == 1

def test_directly():
    assert not all(is_found(os.environ["BROKERS"], f"direct-{number}") for number in range(10))
"""
JAVA_CONTAINER = """
package org.testcontainers.kafka;

public class KafkaContainer {
    public KafkaContainer(String image) {}
    public void start() {}
    public String getBootstrapServers() { return System.getenv("BROKERS"); }
}
"""
JAVA_TESTS = """
import java.util.*;
import java.util.concurrent.ExecutionException;
import org.apache.kafka.clients.admin.*;
import org.apache.kafka.common.errors.UnknownTopicOrPartitionException;
import org.junit.jupiter.api.*;

class OrdersTest extends KafkaTest {
    static void createAndDescribe(String address, int times) throws Exception {
        try (Admin admin = Admin.create(Map.<String, Object>of("bootstrap.servers", address))) {
            for (int number = 0; number < times; number++) {
                String topic = "orders-" + UUID.randomUUID();
                admin.createTopics(List.of(new NewTopic(topic, 1, (short) 1))).all().get();
                admin.describeTopics(List.of(topic)).allTopicNames().get();
            }
        }
    }

    @Test
    void throughTheSidecar() throws Exception {
        createAndDescribe(bootstrap, 3);
    }

    @Test
    void directly() {
        var error = Assertions.assertThrows(
            ExecutionException.class, () -> createAndDescribe(kafka.getBootstrapServers(), 10));
        Assertions.assertInstanceOf(UnknownTopicOrPartitionException.class, error.getCause());
    }

    /** Exits at once, as a JVM that has crashed. */
    public static void main(String[] arguments) throws Exception {
        createAndDescribe(bootstrap, 1);
        System.out.println(bootstrap);
        Runtime.getRuntime().halt(0);
    }
}
"""


def run(command, folder, brokers, exit_code=0):
    """Returns the output of a command. A sidecar shares its standard error, so this also waits for the sidecar."""
    path = os.pathsep.join([str(Path(sys.executable).parent), os.environ["PATH"]])
    environment = {**os.environ, "PATH": path, "BROKERS": brokers}
    done = subprocess.run(
        command, cwd=folder, env=environment, capture_output=True, text=True, timeout=TOOL_TIMEOUT_S, check=False
    )
    assert done.returncode == exit_code, done.stdout + done.stderr
    return done.stdout


def test_python_recipe(tmp_path):
    (recipe,) = blocks("python", heading="Testcontainers")
    (tmp_path / "conftest.py").write_text(recipe)
    (tmp_path / "test_orders.py").write_text(PYTHON_TESTS)
    (tmp_path / "testcontainers").mkdir()
    (tmp_path / "testcontainers/__init__.py").touch()
    (tmp_path / "testcontainers/kafka.py").write_text(PYTHON_CONTAINER)
    with EmbeddedKafka() as cluster:
        cluster.lag(LAG_MS)
        assert "3 passed" in run([sys.executable, "-m", "pytest", "-q"], tmp_path, cluster.bootstrap)


@pytest.mark.kafka
def test_java_recipe(kafka, tmp_path):
    recipe, _ = blocks("java", heading="Testcontainers")
    sources = {"KafkaTest.java": recipe, "OrdersTest.java": JAVA_TESTS, "KafkaContainer.java": JAVA_CONTAINER}
    for name, source in sources.items():
        (tmp_path / name).write_text(source)
    program("mvn", "Maven")
    class_path = ["-cp", os.pathsep.join([".", f"{exactly([JUNIT])}/*", f"{jars(kafka.version)}/*"])]
    run([program("javac", "a JDK"), "-proc:none", "-d", ".", *class_path, *sources], tmp_path, kafka.bootstrap)
    java = ["java", *JVM_FLAGS, *class_path]
    kafka.lag_everywhere(LAG_MS)

    junit = ["org.junit.platform.console.ConsoleLauncher", "execute", "--select-class=OrdersTest"]
    assert " 2 tests successful" in run([*java, *junit], tmp_path, kafka.bootstrap)

    host, _, port = run([*java, "OrdersTest"], tmp_path, kafka.bootstrap).split()[-1].rpartition(":")
    with pytest.raises(ConnectionRefusedError):
        socket.create_connection((host, int(port)), PATIENCE_S).close()


@pytest.mark.kafka
def test_spring_boot_recipe(kafka, topic_name, tmp_path):
    recipe, for_spring = blocks("java", heading="Testcontainers")
    sources = {
        "KafkaTest.java": recipe,
        "SpringKafkaTest.java": for_spring,
        "Base.java": "abstract class Base extends SpringKafkaTest {}",
        "KafkaContainer.java": JAVA_CONTAINER,
    }
    suite = build_suite(tmp_path, topic_name, kafka.bootstrap, sources)
    kafka.lag_everywhere(LAG_MS)
    assert ALL_PASSED in run(suite, tmp_path, kafka.bootstrap)


@pytest.mark.kafka
def test_spring_boot_without_the_recipe(kafka, topic_name, tmp_path):
    """`KafkaTemplate` and the listeners retry until their topics are visible, but `KafkaAdmin` does not."""
    suite = build_suite(tmp_path, topic_name, kafka.bootstrap, WITHOUT_RECIPE)
    kafka.lag_everywhere(LAG_MS)
    output = run(suite, tmp_path, kafka.bootstrap, exit_code=1)
    failures = output.partition("\nFailures (1):\n")[2]
    assert "TopicsTest:newTopicsAreFound" in failures, output
    assert "UnknownTopicOrPartitionException" in failures, output
