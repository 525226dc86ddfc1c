"""A factory's clients can be inspected and patched like the library's own clients."""

import gc
import inspect
import socket
import weakref
from concurrent.futures import Future
from types import MethodType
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


def public_methods(client):
    return {name: each for name, each in inspect.getmembers(client, inspect.ismethod) if not name.startswith("_")}


def test_admin_has_librarys_methods(factory):
    admin = factory.admin()
    ours = public_methods(admin)
    theirs = public_methods(AdminClient({"bootstrap.servers": factory.bootstrap}))
    assert "create_topics" in theirs
    for name, method in theirs.items():
        assert ours[name].__self__ is admin
        assert (ours[name].__name__, ours[name].__doc__) == (name, method.__doc__)
        assert inspect.signature(ours[name]) == inspect.signature(method)


def test_admin_methods_are_equal(factory):
    admin = factory.admin()
    method = admin.create_topics
    assert {method} == {admin.create_topics}
    assert method not in (admin.delete_topics, factory.admin().create_topics)


def test_weak_method_outlives_patch(factory):
    admin = factory.admin()
    reference = weakref.WeakMethod(admin.delete_topics)
    with mock.patch.object(AdminClient, "delete_topics", autospec=True):
        admin.delete_topics(["orders"])
    gc.collect()
    assert reference() == admin.delete_topics


def test_restored_method_is_equal(factory):
    admin = factory.admin()
    original = admin.delete_topics
    admin.delete_topics = mock.Mock()
    admin.delete_topics = original
    assert admin.delete_topics == original


def test_proxy_of_method_is_called(factory, monkeypatch):
    """The wrappers of wrapt, which tracers use, pass for methods, but their `__func__` is the untraced function."""
    original = AdminClient.delete_topics
    calls = []

    class Proxy:
        __class__ = MethodType

        def __init__(self, method):
            self._method = method

        def __getattr__(self, name):
            return getattr(self._method, name)

        def __call__(self, *args, **options):
            calls.append(args)
            return self._method(*args, **options)

    class Traced:
        def __get__(self, instance, owner):
            return Proxy(original.__get__(instance, owner))

    monkeypatch.setattr(AdminClient, "delete_topics", Traced())
    admin = factory.admin()
    assert isinstance(admin.delete_topics(["orders"], request_timeout=0.01)["orders"], Future)
    assert calls == [(["orders"],)]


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
