"""The recipes work on real Kafka: after the last line, every broker has the change, although all are late."""

import shlex
from collections.abc import Callable
from pathlib import Path
from types import SimpleNamespace
from typing import Any, Final

import pytest
import yaml
from confluent_kafka.admin import AdminClient, NewTopic
from kio.schema.errors import ErrorCode
from kio.schema.metadata.v12 import MetadataResponse

import tidegate
from tests.support.complaints import scripts
from tests.support.kafka import KafkaCluster
from tests.support.raw_client import ask_once
from tests.support.recipes import blocks, run_in_shell
from tests.support.workload.topics import metadata_of

pytestmark = pytest.mark.kafka

LAG_MS: Final = 1000
"""Longer than a tool needs to end after its change."""

Shell = Callable[[str], str]


@pytest.fixture
def shell(kafka: KafkaCluster, tmp_path: Path, topic_name: str) -> Shell:
    """Runs lines of the page with this cluster and this topic."""
    return lambda lines: run_in_shell(here(lines, kafka, topic_name), kafka, tmp_path)


def here(text: str, kafka: KafkaCluster, topic: str) -> str:
    """Returns an example of the page with this cluster, this topic and a user who can log in."""
    return text.replace("kafka:9092", kafka.bootstrap).replace("orders", topic).replace("User:billing", "User:bob")


def assert_everywhere(kafka: KafkaCluster, topic: str) -> None:
    """Every broker shows the topic."""
    for address in kafka.brokers.values():
        (found,) = ask_once(address, metadata_of([topic]), MetadataResponse).topics
        assert found.error_code is ErrorCode.none, address


def test_any_command(kafka, shell, topic_name):
    (line,) = (line for line in blocks("sh", heading="Any command")[0].splitlines() if "kafka-topics.sh" in line)
    kafka.lag(LAG_MS // 2)
    shell(line)
    assert_everywhere(kafka, topic_name)


def test_ci_steps(kafka: KafkaCluster, shell: Shell, topic_name: str) -> None:
    (steps,) = (block["steps"] for block in documents() if "steps" in block)
    kafka.lag_everywhere(LAG_MS)
    *ours, _ = (step["run"] for step in steps)
    shell("\n".join(ours))
    assert_everywhere(kafka, topic_name)


def test_acl_pipeline(kafka: KafkaCluster, shell: Shell, topic_name: str) -> None:
    scripts.create_for_carol(kafka.bootstrap, topic_name)
    kafka.wait_caught_up(effective=True)
    kafka.lag_everywhere(LAG_MS)
    (lines,) = (block for block in blocks("sh") if "kafka-acls.sh" in block)
    shell(lines)
    assert scripts.produce_as_bob(kafka.sasl_bootstrap, topic_name) is None


def test_pytest_fixture(kafka: KafkaCluster, topic_name: str) -> None:
    (source,) = blocks("python", heading="pytest")
    topic = topic_name.replace("-", "_")  # also the name of the function
    names: dict[str, Any] = {
        "pytest": SimpleNamespace(fixture=lambda function: function),
        "AdminClient": AdminClient,
        "NewTopic": NewTopic,
        "tidegate": tidegate,
    }
    exec(here(source, kafka, topic), names)  # noqa: S102 -- it is our own page
    kafka.lag_everywhere(LAG_MS)
    assert names[topic]() == topic
    assert_everywhere(kafka, topic)


def test_containers(kafka: KafkaCluster, shell: Shell, topic_name: str) -> None:
    """Compose and Helm run the same command."""
    (services,) = (block["services"] for block in documents() if "services" in block)
    (job,) = (block for block in documents() if block.get("kind") == "Job")
    (container,) = job["spec"]["template"]["spec"]["containers"]
    arguments = services["topics-ready"]["command"]
    assert container["args"] == arguments
    kafka.lag_everywhere(LAG_MS)
    scripts.create(kafka.bootstrap, topic_name)
    shell(shlex.join(["tidegate", *arguments]))
    assert_everywhere(kafka, topic_name)


def documents() -> list[Any]:
    """The YAML of the page."""
    return [yaml.safe_load(block) for block in blocks("yaml")]
