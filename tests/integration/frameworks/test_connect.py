"""A distributed Connect worker creates its three topics at its first start, and its connector creates a fourth topic.

Connect retries until its new topics are visible, so the job also succeeds directly. Both routes give the same result.
"""

import json
from contextlib import contextmanager
from http.client import HTTPConnection

import pytest
from confluent_kafka.admin import AdminClient

from tests.integration.frameworks.records import committed_records
from tests.support.kafka.jars import exactly
from tests.support.kafka.java import TOOL_TIMEOUT_S, Java, end_group
from tests.support.kafka.ports import HOST, free_ports
from tests.support.kafka.properties import render
from tests.support.waiting import PATIENCE_S

pytestmark = pytest.mark.kafka

LAG_MS = 700
LINES = [f"line {number}".encode() for number in range(100)]
PARTITIONS = {"configs": 1, "offsets": 25, "status": 5, "lines": 3}
"""The first three numbers are the defaults of Connect."""


def call(port, method, path, body=None):
    """Returns the status code and the body of a response of the worker's REST API."""
    connection = HTTPConnection(HOST, port, timeout=TOOL_TIMEOUT_S)
    try:
        connection.request(method, path, body and json.dumps(body), {"Content-Type": "application/json"})
        response = connection.getresponse()
        return response.status, response.read()
    finally:
        connection.close()


@contextmanager
def worker(kafka, bootstrap, name, folder):
    """Starts a worker, and yields the port of its REST API when the worker is healthy."""
    (port,) = free_ports(1)
    settings = {
        "bootstrap.servers": bootstrap,
        "group.id": name,
        "config.storage.topic": f"{name}-configs",
        "offset.storage.topic": f"{name}-offsets",
        "status.storage.topic": f"{name}-status",
        "key.converter": "org.apache.kafka.connect.storage.StringConverter",
        "value.converter": "org.apache.kafka.connect.storage.StringConverter",
        "listeners": f"http://{HOST}:{port}",
        # By default, the worker first scans every class of every jar for plugins.
        "plugin.discovery": "service_load",
    }
    settings_file = folder / "worker.properties"
    settings_file.write_text(render(settings))
    java = Java(kafka.version, folder, more_jars=exactly([f"org.apache.kafka:connect-file:{kafka.version}"]))
    # The worker inherits the test's output, so pytest shows the worker's log if the test fails.
    process = java.start(
        "org.apache.kafka.connect.cli.ConnectDistributed", str(settings_file), stdout=None, stderr=None
    )

    def is_healthy():
        assert process.poll() is None, "the worker has exited"
        try:
            return call(port, "GET", "/health")[0] == 200
        except ConnectionRefusedError:
            return False

    try:
        kafka.wait_until(is_healthy, "the worker is not healthy")
        yield port
    finally:
        end_group(process)


@pytest.mark.parametrize("route", ["direct", "sidecar"])
def test_first_start_and_a_connector_that_creates_its_topic(kafka, sidecar, route, topic_name, tmp_path):
    bootstrap = kafka.bootstrap if route == "direct" else str(sidecar.bootstrap)
    (tmp_path / "lines.txt").write_bytes(b"".join(line + b"\n" for line in LINES))
    topic = f"{topic_name}-lines"
    connector = {
        "connector.class": "FileStreamSource",
        "file": str(tmp_path / "lines.txt"),
        "topic": topic,
        "topic.creation.default.partitions": PARTITIONS["lines"],
        "topic.creation.default.replication.factor": 3,
    }
    admin = AdminClient({"bootstrap.servers": kafka.bootstrap})
    kafka.lag(LAG_MS)

    with worker(kafka, bootstrap, topic_name, tmp_path) as port:
        code, body = call(port, "PUT", "/connectors/lines/config", connector)
        assert code == 201, body

        def task_states():
            status = json.loads(call(port, "GET", "/connectors/lines/status")[1])
            return [task["state"] for task in status.get("tasks", [])]

        def values():
            return sorted(value for _, value in committed_records(kafka, topic))

        kafka.wait_until(lambda: topic in admin.list_topics(timeout=PATIENCE_S).topics, "no topic", PATIENCE_S)
        kafka.wait_caught_up(effective=True)
        kafka.wait_until(lambda: len(values()) >= len(LINES), "the topic does not have all lines", PATIENCE_S)
        assert values() == sorted(LINES)
        kafka.wait_until(lambda: task_states() == ["RUNNING"], "the task does not run", PATIENCE_S)

    topics = admin.list_topics(timeout=PATIENCE_S).topics
    assert {suffix: len(topics[f"{topic_name}-{suffix}"].partitions) for suffix in PARTITIONS} == PARTITIONS
