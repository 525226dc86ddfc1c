"""A factory releases the clients that a program drops, and loses none of their calls and records."""

import gc
import os
import subprocess
import sys
import threading
import time
from types import SimpleNamespace

import psutil
import pytest
from confluent_kafka import Producer, TopicPartition
from confluent_kafka.admin import NewTopic

from tests.support.leftovers import KAFKA_PYTHON
from tests.support.waiting import PATIENCE_S
from tidegate import ConsistencyContextStore, Factory
from tidegate.testing.embedded_kafka import EmbeddedKafka

pytestmark = [pytest.mark.ci, *KAFKA_PYTHON]

NO_IDEMPOTENCE = {"enable_idempotence": False}
DROPPED_IN_ITS_CALLBACK = """
import sys, threading, tidegate
from confluent_kafka.admin import NewTopic

with tidegate.Factory(tidegate.ConsistencyContextStore.empty(), "127.0.0.1:9") as factory:
    held = [factory.admin()]
    future = held[0].create_topics([NewTopic("orders", 1)], request_timeout=0.3)["orders"]
    dropped = threading.Event()
    future.add_done_callback(lambda _: (held.clear(), dropped.set()))
    dropped.wait()
"""


@pytest.fixture(scope="module")
def cluster():
    with EmbeddedKafka() as running:
        yield running


@pytest.fixture
def factory(cluster):
    with Factory(ConsistencyContextStore.empty(), cluster.bootstrap) as made:
        yield made


@pytest.fixture
def with_records():
    """A factory for librdkafka's mock cluster, which keeps records, unlike the embedded one."""
    mock = Producer({"test.mock.num.brokers": 1})
    broker = mock.list_topics("orders", timeout=PATIENCE_S).brokers[1]
    with Factory(ConsistencyContextStore.empty(), f"{broker.host}:{broker.port}") as made:
        yield made


def thread_ids():
    """Lists until two listings agree, because Linux can skip a running thread if another thread ends meanwhile."""
    previous = None
    while (listed := {thread.id for thread in psutil.Process().threads()}) != previous:
        previous = listed
    return listed


def until(holds):
    deadline_s = time.monotonic() + PATIENCE_S
    while not holds():
        assert time.monotonic() < deadline_s
        time.sleep(0.01)


def record_count(factory):
    with factory.consumer({"group.id": "count"}) as consumer:
        return consumer.get_watermark_offsets(TopicPartition("orders", 0), PATIENCE_S)[1]


def test_idle_clients_end_at_once(factory):
    before = thread_ids()
    for _ in range(40):
        assert factory.admin().list_topics(timeout=PATIENCE_S).brokers
        assert len(thread_ids() - before) < 12  # A client has six, which the kernel may list a moment longer.


@pytest.mark.parametrize(
    "use",
    [
        pytest.param(lambda f: f.admin().describe_cluster().result(PATIENCE_S), id="future"),
        pytest.param(lambda f: f.admin().create_topics([NewTopic("a", 1)])["a"].result(PATIENCE_S), id="futures"),
        pytest.param(lambda f: f.producer().list_topics(timeout=PATIENCE_S), id="producer"),
        pytest.param(lambda f: f.admin(library="kafka-python").list_topics(), id="kafka-python admin"),
        pytest.param(lambda f: f.producer(NO_IDEMPOTENCE, library="kafka-python"), id="kafka-python producer"),
    ],
)
def test_dropped_client_is_released(factory, use):
    before = thread_ids()
    use(factory)
    until(lambda: thread_ids() <= before)


def test_client_in_a_cycle_is_released(with_records):
    before = thread_ids()
    owner = SimpleNamespace(producer=with_records.producer())
    owner.cycle = owner
    owner.producer.produce("orders", b"record", partition=0)
    del owner
    gc.collect()
    until(lambda: thread_ids() <= before)
    assert record_count(with_records) == 1


def test_dropped_producers_deliver_first(with_records):
    before = thread_ids()
    with_records.producer().produce("orders", b"one", partition=0)
    options = {"linger_ms": 200, "api_version": (2, 1), **NO_IDEMPOTENCE}
    with_records.producer(options, library="kafka-python").send("orders", b"two", partition=0)
    until(lambda: thread_ids() <= before)
    assert record_count(with_records) == 2


def test_close_delivers_for_dropped_producers(with_records):
    with Factory(ConsistencyContextStore.empty(), with_records.bootstrap) as factory:
        for _ in range(5):
            factory.producer({"linger.ms": 60_000}).produce("orders", b"record", partition=0)
    assert record_count(with_records) == 5


@pytest.mark.parametrize("given", ["in the settings", "by name", "by position", "late"])
def test_callbacks_run_in_the_closing_thread(with_records, given):
    threads = []

    def note(_error, _record):
        threads.append(threading.current_thread())

    producer = with_records.producer({"on_delivery": note} if given == "in the settings" else {})
    for _ in range(2000 if given == "late" else 0):
        producer.produce("orders", b"record")
    arguments = (None, -1, note) if given == "by position" else ()
    producer.produce("orders", b"record", *arguments, **{"callback": note} if given in ("by name", "late") else {})
    del producer
    # A later producer without callbacks is released, so the first has had the time too.
    with_records.producer().produce("orders", b"record")
    until(lambda: not [thread for thread in threading.enumerate() if thread.name == "tidegate release"])
    assert threads == []
    with_records.close()
    assert threads == [threading.current_thread()]


def test_flushed_producer_with_callbacks_is_released(with_records):
    before = thread_ids()
    producer = with_records.producer()
    producer.produce("orders", b"record", callback=lambda *_: None)
    assert producer.flush(PATIENCE_S) == 0
    del producer
    until(lambda: thread_ids() <= before)


@pytest.mark.parametrize("kind", [KeyError, SystemExit])
def test_close_raises_what_a_callback_raised(with_records, kind):
    def fail(_error, _record):
        raise kind("callback")

    with_records.producer().produce("orders", b"record", on_delivery=fail)
    with pytest.raises(kind, match="callback"):
        with_records.close()


def test_failed_callback_keeps_consumers_from_committing(with_records, monkeypatch):
    commits = []

    def fail(_error, _record):
        raise KeyError("callback")

    consumer = with_records.consumer({"api_version": (2, 1)}, library="kafka-python")
    close = consumer.close
    monkeypatch.setattr(consumer, "close", lambda autocommit: (commits.append(autocommit), close()))
    with_records.producer().produce("orders", b"record", on_delivery=fail)
    with pytest.raises(KeyError, match="callback"):
        with_records.close()
    assert commits == [False]


def test_program_may_instantiate_a_clients_class(factory):
    admin = type(factory.admin())({"bootstrap.servers": factory.bootstrap})
    assert admin.describe_cluster().result(PATIENCE_S).nodes


def test_dropped_consumer_stays(factory):
    before = thread_ids()
    factory.consumer({"group.id": "billing"})
    gc.collect()
    assert thread_ids() - before
    factory.close()
    until(lambda: thread_ids() <= before)


def test_client_dropped_in_its_own_thread():
    done = subprocess.run([sys.executable, "-c", DROPPED_IN_ITS_CALLBACK], timeout=PATIENCE_S, check=False)
    assert done.returncode == 0


@pytest.mark.filterwarnings("ignore:.*fork:DeprecationWarning")
def test_forked_process_keeps_inherited_clients(factory):
    freed = []

    class Callback:
        def __call__(self, _error):
            pass

        def __del__(self):
            freed.append(True)

    inherited = factory.admin({"error_cb": Callback()})
    child = os.fork()
    if child == 0:
        del inherited
        os._exit(len(freed))
    assert os.waitpid(child, 0)[1] == 0


@pytest.mark.filterwarnings("ignore:.*fork:DeprecationWarning")
def test_copied_greenlet_leaves_the_parents_client(factory, monkeypatch):
    """Under gevent, the releasing thread goes on in a forked process; here the child calls its `run`."""
    started = []
    with monkeypatch.context() as patch:
        patch.setattr(threading.Thread, "start", lambda thread: started.extend([thread]))
        calls = []
        client = factory.admin()
        client._pending_calls.add("a call")
        pending = client._pending_calls
        patch.setattr(type(client), "__exit__", lambda *_: calls.append("closed"))
        del client
        pending.clear()
        child = os.fork()
        if child == 0:
            try:
                threading.Event.wait = lambda _event, timeout=None: timeout is None
                started[0].run()
                os._exit(len(calls))
            finally:
                os._exit(2)
    assert os.waitpid(child, 0)[1] == 0


def test_uwsgi_master_gets_no_thread(monkeypatch):
    monkeypatch.setitem(sys.modules, "uwsgi", SimpleNamespace(worker_id=lambda: 0))
    before = set(threading.enumerate())
    with Factory(ConsistencyContextStore.empty(), "127.0.0.1:9") as factory:
        future = factory.admin().describe_cluster()
        assert set(threading.enumerate()) <= before
        assert not future.done()
