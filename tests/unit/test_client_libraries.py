"""A factory's clients obey the patches of their library's classes, as the library's own clients do."""

import socket
from concurrent.futures import Future
from unittest import mock

import confluent_kafka
import kafka
import pytest
from aiokafka.admin import AIOKafkaAdminClient
from confluent_kafka.admin import AdminClient

from tidegate import ConsistencyContextStore, Factory, client_libraries


@pytest.fixture
def factory():
    with socket.create_server(("127.0.0.1", 0)) as silent:
        host, port = silent.getsockname()
        with Factory(ConsistencyContextStore.empty(), f"{host}:{port}") as made:
            yield made


def test_admin_obeys_later_patch(factory):
    admin = factory.admin()
    with mock.patch.object(AdminClient, "delete_topics") as delete:
        assert admin.delete_topics(["orders"], request_timeout=0.01) is delete.return_value
        admin.delete_topics.assert_called_once_with(["orders"], request_timeout=0.01)


def test_admin_forgets_earlier_patch(factory):
    # As in a process that has not created an admin client yet.
    client_libraries._reporting.cache_clear()
    with mock.patch.object(AdminClient, "delete_topics", autospec=True) as delete:
        admin = factory.admin()
        admin.delete_topics(["orders"])
    assert isinstance(admin.delete_topics(["payments"], request_timeout=0.01)["payments"], Future)
    delete.assert_called_once_with(admin, ["orders"])


def test_spy_reaches_real_method(factory):
    admin = factory.admin()
    with mock.patch.object(AdminClient, "poll", wraps=admin.poll) as poll:
        assert isinstance(admin.poll(0), int)
    poll.assert_called_once_with(0)


@pytest.mark.parametrize("name", ["produce", "produce_batch", "close"])
def test_producer_obeys_patch(factory, monkeypatch, name):
    # The library's class is immutable, so tracers put a subclass in its place.
    traced = type("Producer", (confluent_kafka.Producer,), {})
    monkeypatch.setattr(confluent_kafka, "Producer", traced)
    producer = factory.producer()
    with mock.patch.object(traced, name) as patched:
        getattr(producer, name)("orders")
    patched.assert_called_once_with("orders")


@pytest.mark.parametrize(
    ("role", "name"), [("admin", "KafkaAdminClient"), ("producer", "KafkaProducer"), ("consumer", "KafkaConsumer")]
)
def test_kafka_python_uses_current_close(factory, monkeypatch, role, name):
    unconnected = type(
        name, (getattr(kafka, name),), {"__init__": lambda self, **_: None, "__del__": lambda self: None}
    )
    monkeypatch.setattr(kafka, name, unconnected)
    with mock.patch.object(unconnected, "close") as earlier:
        client = getattr(factory, role)(library="kafka-python")
    with mock.patch.object(unconnected, "close") as current:
        client.close()
    earlier.assert_not_called()
    current.assert_called_once_with()


async def test_aiokafka_obeys_patch(factory):
    admin = factory.admin(library="aiokafka")
    with mock.patch.object(AIOKafkaAdminClient, "delete_topics") as delete:
        await admin.delete_topics(["orders"])
    delete.assert_awaited_once_with(["orders"])


@pytest.mark.parametrize(
    ("library", "target"), [("confluent-kafka", "confluent_kafka.Producer"), ("kafka-python", "kafka.KafkaProducer")]
)
def test_class_may_be_a_mock(factory, library, target):
    with mock.patch(target) as patched:
        assert factory.producer(library=library) is patched.return_value
