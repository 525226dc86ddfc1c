"""How a factory ends its clients: as their own `with` would, once, and only in the process that created them."""

import gc
import os
import pickle
import threading
import weakref
from collections.abc import Iterator
from types import TracebackType
from typing import Any, Self

import pytest

from tidegate import ConsistencyContextStore, Factory


class Client:
    """Records with which exception it was closed."""

    _has_reported = False

    def __init__(self) -> None:
        self.ends: list[type[BaseException] | None] = []

    def __enter__(self) -> Self:
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self.ends.append(kind)


def create_client(_library, role, _options, clients, _on_credentials):
    client = Client()
    clients.add(client, keep=role == "consumer")
    return client


@pytest.fixture
def factory(monkeypatch: pytest.MonkeyPatch) -> Iterator[Any]:
    monkeypatch.setattr("tidegate.factory.create_client", create_client)
    with Factory(ConsistencyContextStore.empty(), "127.0.0.1:9") as made:
        yield made


def test_clients_learn_of_the_exception_that_ends_them(factory: Any) -> None:
    # A consumer of kafka-python then does not commit the record that its application has failed to process.
    client = factory.consumer()
    with pytest.raises(KeyError), factory:
        raise KeyError
    assert client.ends == [KeyError]


def test_unused_security_is_not_judged():
    security = {"security_protocol": "PLAINTEXT"}
    with Factory(ConsistencyContextStore.empty(), "127.0.0.1:9", security=security) as factory:
        assert factory.bootstrap == "127.0.0.1:9"


def test_subclass_may_have_a_lock():
    class Guarded(Factory):
        def __init__(self):
            self._lock = threading.Lock()
            super().__init__(ConsistencyContextStore.empty(), "127.0.0.1:9")

    with Guarded() as factory:
        assert not factory._lock.locked()


def test_closed_direct_factory_can_be_pickled():
    factory = Factory(ConsistencyContextStore.empty(), "127.0.0.1:9")
    factory.close()
    assert pickle.loads(pickle.dumps(factory)).bootstrap == "127.0.0.1:9"  # noqa: S301 - our own bytes


def test_a_closed_factory_creates_no_clients(factory: Any) -> None:
    client = factory.producer()
    assert factory.bootstrap == "127.0.0.1:9"
    factory.close()
    factory.close()
    assert client.ends == [None]
    with pytest.raises(ValueError, match="the factory is closed"):
        factory.producer()


def test_a_client_that_closes_meanwhile_does_not_matter(factory: Any) -> None:
    class Clients(dict[Any, Any]):
        def __iter__(self) -> Iterator[Any]:
            yield from list(super().__iter__())
            # Another thread ends its client now.
            factory._clients.forget(ended)

    ended, other = factory.producer(), factory.producer()
    entries = factory._clients._entries
    entries[os.getpid()] = Clients(entries[os.getpid()])
    factory.close()
    assert other.ends == [None]


@pytest.mark.parametrize("role", ["admin", "producer", "consumer"])
def test_a_closed_client_is_forgotten(role: str) -> None:
    with Factory(ConsistencyContextStore.empty(), "127.0.0.1:9") as factory:
        client = getattr(factory, role)({"group.id": "a"} if role == "consumer" else None)
        with client:
            kept = weakref.ref(client)
        del client
        gc.collect()
        assert kept() is None


@pytest.mark.filterwarnings("ignore:.*fork:DeprecationWarning")
def test_a_forked_process_closes_only_its_own_clients(factory: Any) -> None:
    of_parent = factory.consumer()
    child = os.fork()
    if child == 0:
        try:
            own = factory.consumer()
            factory.close()
            os._exit((of_parent.ends, own.ends) != ([], [None]))
        finally:
            os._exit(2)
    assert os.waitpid(child, 0)[1] == 0
    factory.close()
    assert of_parent.ends == [None]


@pytest.mark.ci
def test_close_delivers_pending_records():
    delivered = []
    with Factory(ConsistencyContextStore.empty(), "127.0.0.1:9") as factory:
        # librdkafka's mock cluster takes the place of the bootstrap server.
        producer = factory.producer({"test.mock.num.brokers": 1, "linger.ms": 60_000})
        producer.produce(
            "orders", b"record", on_delivery=lambda error, record: delivered.append(error or record.value())
        )
    assert delivered == [b"record"]


def test_options_of_an_empty_store_are_a_copy():
    config = {"bootstrap.servers": "127.0.0.1:9", "security.protocol": "SSL"}
    with Factory(ConsistencyContextStore.empty()) as factory:
        for _first_and_later in range(2):
            options = factory.options(config)
            assert options == config
            assert options is not config
        assert factory.options(library="aiokafka") == {"bootstrap_servers": "127.0.0.1:9"}


def test_options_need_an_open_factory_and_a_known_library(factory):
    with pytest.raises(ValueError, match="library must be one of"):
        factory.options(library="librdkafka")
    factory.close()
    with pytest.raises(ValueError, match="the factory is closed"):
        factory.options()
