"""The cluster of the demo keeps no records, and tells producers and consumers so at once."""

from dataclasses import replace
from pathlib import Path

import pytest
from confluent_kafka.admin import AdminClient, NewTopic

from tests.support.first_try import kcat, with_aiokafka, with_confluent_kafka, with_kafka_python
from tests.support.kafka.jars import VERSIONS
from tests.support.kafka.java import Java
from tests.support.sidecar import SidecarProcess
from tidegate.backend.cluster_settings import embedded
from tidegate.backend.metadata.reads.records import NO_RECORDS
from tidegate.testing.embedded_kafka import EmbeddedKafka

pytestmark = pytest.mark.slow


@pytest.fixture(scope="module")
def routes():
    with (
        EmbeddedKafka(replace(embedded(controllers=1), refuses_missing_topics=True)) as cluster,
        SidecarProcess(cluster.bootstrap) as sidecar,
    ):
        admin = AdminClient({"bootstrap.servers": str(sidecar.bootstrap)})
        admin.create_topics([NewTopic("orders", 1)])["orders"].result()
        del admin
        yield {"direct": cluster.bootstrap, "sidecar": str(sidecar.bootstrap)}


@pytest.mark.parametrize("route", ["direct", "sidecar"])
@pytest.mark.parametrize(
    ("client", "role", "error"),
    [
        (kcat, "producer", "Policy violation"),
        (kcat, "consumer", "Invalid request"),
        (kcat, "group", NO_RECORDS),
        (with_confluent_kafka, "producer", "POLICY_VIOLATION"),
        (with_confluent_kafka, "group", NO_RECORDS),
        (with_confluent_kafka, "transaction", NO_RECORDS),
        (with_kafka_python, "producer", NO_RECORDS),
        (with_kafka_python, "consumer", "InvalidRequestError"),
        (with_kafka_python, "group", "InvalidRequestError"),
        (with_aiokafka, "producer", "PolicyViolationError"),
        (with_aiokafka, "consumer", "TopicAuthorizationFailedError"),
        (with_aiokafka, "group", "InvalidRequestError"),
    ],
    ids=lambda value: "why" if value is NO_RECORDS else None,
)
def test_a_first_try_ends_with_an_error(routes, route, client, role, error):
    assert error in client(routes[route], "orders", role)


@pytest.mark.parametrize(
    ("client", "error"),
    [
        (kcat, "Invalid topic"),
        (with_confluent_kafka, "Invalid topic"),
        (with_kafka_python, "InvalidTopicError"),
        (with_aiokafka, "TopicAuthorizationFailedError"),
    ],
)
def test_a_producer_does_not_wait_for_a_topic_that_nobody_creates(routes, client, error):
    assert error in client(routes["sidecar"], f"missing-{client.__name__}", "producer")


@pytest.mark.parametrize("route", ["direct", "sidecar"])
@pytest.mark.parametrize(("role", "topic"), [("consumer", "orders"), ("producer", "missing")])
def test_aiokafka_with_its_own_client_id_gets_an_error(routes, route, role, topic):
    assert "TopicAuthorizationFailedError" in with_aiokafka(routes[route], topic, role, client_id="shop")


@pytest.mark.kafka
def test_a_first_try_with_java_ends_with_an_error(routes, tmp_path):
    java = Java(VERSIONS[0], tmp_path)
    name, classes = java.compile(Path(__file__).parents[1] / "java/FirstTry.java")
    lines = java.run(name, routes["sidecar"], "orders", classes=classes).stdout.splitlines()
    errors = {attempt: error for attempt, _, error in (line.split("\t") for line in lines)}
    assert NO_RECORDS in errors["producer"]
    assert "InvalidTopicException" in errors["missing topic"]
    assert "error code 42" in errors["consumer"]
    assert "InvalidRequestException" in errors["group"]
