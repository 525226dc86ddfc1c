"""`tidegate changes` against real Kafka: every change once, through a failover of the active controller."""

import json
import subprocess
import sys
from collections.abc import Callable, Iterator
from concurrent.futures import Future
from contextlib import contextmanager
from pathlib import Path
from typing import Any, Final

import pytest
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
from tests.support.matrix import every_kafka

pytestmark = [pytest.mark.kafka, every_kafka]

SCRIPT: Final = Path(sys.executable).with_name("tidegate")
TIMEOUT_S: Final = 60.0
PASSWORD: Final = "correct horse battery staple"


def done(futures: dict[Any, Future[Any]]) -> None:
    for future in futures.values():
        future.result(TIMEOUT_S)


@contextmanager
def changes(controller: str, since: int, *options: str) -> Iterator[Callable[[str, Any], list[dict[str, Any]]]]:
    """Runs the command; provides a function that reads its objects up to the one with the given value of a field."""
    command: list[str | Path] = [SCRIPT, "changes", "--json", *options]
    command += ["--controllers", controller, "--since", str(since)]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as process:
        output = process.stdout
        assert output is not None

        def read_until(field: str, value: Any) -> list[dict[str, Any]]:
            found: list[dict[str, Any]] = []
            while not found or found[-1].get(field) != value:
                found.append(json.loads(output.readline()))
            return found

        try:
            yield read_until
        finally:
            process.kill()


def test_every_change_once_through_a_failover(kafka: KafkaCluster, topic_name: str) -> None:
    admin = AdminClient({"bootstrap.servers": kafka.bootstrap})
    read = (ResourceType.TOPIC, topic_name, ResourcePatternType.LITERAL, "User:app", "*", AclOperation.READ)
    credential = ScramCredentialInfo(ScramMechanism.SCRAM_SHA_256, 8192)
    retention = ConfigEntry("retention.ms", "60000", incremental_operation=AlterConfigOpType.SET)
    steps: list[tuple[Callable[[], dict[Any, Future[Any]]], str]] = [
        (lambda: admin.create_topics([NewTopic(topic_name, 12, 1)]), f"topic {topic_name} created, 12 partitions"),
        (
            lambda: admin.incremental_alter_configs(
                [ConfigResource(ConfigResource.Type.TOPIC, topic_name, incremental_configs=[retention])]
            ),
            f"topic {topic_name}: retention.ms set to 60000",
        ),
        (
            lambda: admin.create_acls([AclBinding(*read, AclPermissionType.ALLOW)]),
            f"User:app may read topic {topic_name}",
        ),
        (
            lambda: admin.create_partitions([NewPartitions(topic_name, 14)]),
            f"topic {topic_name}: partitions 12 to 13 added",
        ),
        (
            lambda: admin.alter_user_scram_credentials(
                [UserScramCredentialUpsertion(topic_name, credential, PASSWORD.encode())]
            ),
            f"SCRAM-SHA-256 credential of user {topic_name} set",
        ),
        (
            lambda: admin.delete_acls([AclBindingFilter(*read, AclPermissionType.ALLOW)]),
            f"ACL deleted: User:app may read topic {topic_name}",
        ),
        (lambda: admin.delete_topics([topic_name]), f"topic {topic_name} deleted"),
    ]
    head = kafka.head()
    # It has to find the active controller, which is not in the list, and later its successor.
    listed = next(address for node_id, address in kafka.controllers.items() if node_id != head.leader_id)
    with changes(str(listed), head.offset + 1, "--bootstrap", kafka.bootstrap) as read_until:
        shown = []
        for change, text in steps[:3]:
            done(change())
            shown += read_until("change", text)
        kafka.kill(head.leader_id)
        for change, text in steps[3:]:
            done(change())
            shown += read_until("change", text)
        found = [change for change in shown if "change" in change]
        shown += read_until("offset", found[-1]["offset"])
    assert [change["change"] for change in found if topic_name in change["change"]] == [text for _, text in steps]
    successor = f"controller {kafka.active_controller()} is now the active controller"
    assert successor in [change["change"] for change in found]
    with changes(str(listed), head.offset + 1) as read_until:
        assert read_until("change", steps[-1][1]) == found
    # What was committed before the command had read the log has no such times: perhaps the first change.
    arrivals = {arrival["offset"]: arrival["brokers"] for arrival in shown if "brokers" in arrival}
    offsets = {change["change"]: change["offset"] for change in found}
    assert arrivals.keys() >= {offsets[text] for _, text in steps[1:]}
    for brokers in arrivals.values():
        assert [broker["node_id"] for broker in brokers] == list(kafka.brokers)
        assert all(broker["after_ms"] is not None for broker in brokers)
