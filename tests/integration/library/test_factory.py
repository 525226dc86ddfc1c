"""The factory on the embedded cluster, whose brokers are late: clients of all libraries, and what it leaves behind."""

import gc
import json
import os
import signal
import subprocess
import sys
import threading
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Final

import psutil
import pytest
from confluent_kafka.admin import AdminClient, NewTopic

from tests.support.backend import BackendThread
from tests.support.factory_clients import LIBRARIES, Reader, create_topic, sidecars, topics
from tests.support.leftovers import KAFKA_PYTHON
from tests.support.sidecar import SidecarProcess
from tests.support.waiting import PATIENCE_S
from tidegate import ConsistencyContext, ConsistencyContextStore, Factory, client_libraries
from tidegate.backend.cluster_settings import embedded
from tidegate.backend.net.listener.security import Security
from tidegate.child_sidecar import ChildSidecar
from tidegate.client_libraries import Library
from tidegate.client_libraries.open_clients import OpenClients

pytestmark = [pytest.mark.slow, *KAFKA_PYTHON]

LAG_MS: Final = 300
FOR_EVER_MS: Final = 3_600_000
PARENT: Final = """
import sys, tidegate
factory = tidegate.Factory(tidegate.ConsistencyContextStore(), sys.argv[1])
print("ready", flush=True)
sys.stdin.read()
"""


@pytest.fixture(scope="module")
def running() -> Iterator[BackendThread]:
    with BackendThread(embedded(controllers=1)) as cluster:
        yield cluster


@pytest.fixture
def cluster(running: BackendThread) -> BackendThread:
    """A cluster whose brokers are a little late."""
    running.lag(LAG_MS)
    return running


@pytest.mark.parametrize("library", LIBRARIES)
@pytest.mark.ci
def test_what_one_client_creates_the_next_one_sees(cluster: BackendThread, library: Library) -> None:
    store = ConsistencyContextStore()
    with Factory(store, cluster.bootstrap, write_barrier="none") as factory:
        before = store.read()
        assert before is not None
        create_topic(factory, library, f"of-{library}")
        after = store.read()
        assert after is not None
        assert after > before
        assert f"of-{library}" in topics(factory, library)
    assert store.read() >= after  # type: ignore[operator]  # it is not taken back


@pytest.mark.ci
def test_by_default_a_change_has_reached_the_brokers_when_the_call_returns(cluster):
    with Factory(ConsistencyContextStore(), cluster.bootstrap) as factory:
        create_topic(factory, "confluent-kafka", "everywhere")
        cluster.lag(FOR_EVER_MS)
    with Factory(ConsistencyContextStore.empty(), cluster.bootstrap) as direct:
        assert "everywhere" in topics(direct, "confluent-kafka")


def test_level_linearizable_sees_what_others_have_written(cluster):
    with (
        Factory(ConsistencyContextStore(), cluster.bootstrap, level="linearizable") as factory,
        Factory(ConsistencyContextStore.empty(), cluster.bootstrap) as direct,
    ):
        topics(factory, "confluent-kafka")
        create_topic(direct, "confluent-kafka", "outside")
        assert "outside" in topics(factory, "confluent-kafka")


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        (
            {"bootstrap": "127.0.0.1:9", "write_barrier": "all"},
            "write_barrier: must be none, visible, effective, on_use or auto",
        ),
        ({"bootstrap": "127.0.0.1:9", "level": "eventual"}, "clients ignore their store"),
        ({"sidecar": "127.0.0.1:9", "level": "session"}, "level is for a sidecar that the factory starts"),
    ],
)
def test_level_and_barrier_that_cannot_apply_are_refused(arguments, message):
    with pytest.raises(ValueError, match=message):
        Factory(ConsistencyContextStore(), **arguments)


def test_factories_with_two_sidecars_are_level_once_their_store_is_read(cluster: BackendThread) -> None:
    store = ConsistencyContextStore()
    with Factory(store, cluster.bootstrap, write_barrier="none") as one, Factory(store, [cluster.bootstrap]) as other:
        create_topic(one, "confluent-kafka", "level")
        store.read()
        assert "level" in topics(other, "confluent-kafka")


@pytest.mark.ci
def test_store_tells_the_earlier_sidecar(cluster):
    store = ConsistencyContextStore()
    with Factory(store, cluster.bootstrap) as reader, Factory(store, cluster.bootstrap, write_barrier="none") as writer:
        cluster.lag(1500)
        create_topic(writer, "confluent-kafka", "backwards")
        store.read()
        assert "backwards" in topics(reader, "confluent-kafka")


def test_a_running_sidecar_serves_a_factory(cluster: BackendThread) -> None:
    store = ConsistencyContextStore()
    with SidecarProcess(cluster.bootstrap) as sidecar:
        with Factory(store, sidecar=f"http://{sidecar.admin}") as factory:
            create_topic(factory, "confluent-kafka", "running")
            assert "running" in topics(factory, "confluent-kafka")
        with pytest.raises(ValueError, match="need no sidecar"):
            Factory(ConsistencyContextStore.empty(), sidecar=f"http://{sidecar.admin}")
    with (
        SidecarProcess(cluster.bootstrap, settings={"consistency": {"scope": "connection"}}) as sidecar,
        pytest.raises(ValueError, match=r"must have consistency\.scope: service"),
    ):
        Factory(store, sidecar=str(sidecar.admin))


def test_with_an_empty_store_reads_wait_for_nothing(cluster: BackendThread) -> None:
    store = ConsistencyContextStore.empty()
    store.store_latest(ConsistencyContext("elsewhere", 1))
    assert store.read() is None
    cluster.lag(FOR_EVER_MS)
    with Factory(store, cluster.bootstrap) as factory:
        create_topic(factory, "confluent-kafka", "unseen")
        assert "unseen" not in topics(factory, "confluent-kafka")


def test_a_store_of_another_cluster_is_refused(cluster: BackendThread) -> None:
    store = ConsistencyContextStore()
    store.store_latest(ConsistencyContext("elsewhere", 1))
    with pytest.raises(ValueError, match="the consistency token belongs to cluster 'elsewhere'"):
        Factory(store, cluster.bootstrap)


def test_another_process_sees_what_it_is_told(cluster: BackendThread) -> None:
    store = ConsistencyContextStore()
    with (
        Reader(cluster.bootstrap, "confluent-kafka") as reader,
        Factory(store, cluster.bootstrap, write_barrier="none") as factory,
    ):
        # The first read of a session waits for all that was committed before.
        topics(factory, "confluent-kafka")
        cluster.lag(FOR_EVER_MS)
        create_topic(factory, "confluent-kafka", "told")
        assert "told" not in reader.topics()
        cluster.lag(LAG_MS)
        assert "told" in reader.topics(str(store.read()))


def test_credentials_stay_in_memory(as_macos) -> None:
    passwords = {"root": "root-secret"}
    with BackendThread(
        embedded(controllers=1, security=Security(protocol="SASL_PLAINTEXT", passwords=passwords))
    ) as cluster:
        sasl = {"mechanism": "PLAIN", "username": "root", "password": "root-secret"}
        security = {"protocol": "SASL_PLAINTEXT", "sasl": sasl}
        with Factory(ConsistencyContextStore(), cluster.bootstrap, security=security) as factory:
            (pid,) = sidecars()
            assert "root-secret" not in f"{psutil.Process(pid).cmdline()} {psutil.Process(pid).environ()}"
            login = {"security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "PLAIN", "sasl.username": "root"}
            admin = factory.admin({**login, "sasl.password": "root-secret"})
            assert admin.list_topics(timeout=PATIENCE_S).brokers


def test_a_killed_parent_leaves_no_sidecar(cluster: BackendThread) -> None:
    parent = subprocess.Popen(
        [sys.executable, "-c", PARENT, cluster.bootstrap], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True
    )
    with parent:
        assert parent.stdout is not None
        assert parent.stdout.readline() == "ready\n"
        (sidecar,) = sidecars(parent.pid)
        assert is_running(sidecar)
        parent.send_signal(signal.SIGKILL)
    until(lambda: not is_running(sidecar))


def test_close_lets_the_sidecar_shut_down(cluster, caplog):
    factory = Factory(ConsistencyContextStore(), cluster.bootstrap)
    sidecar = psutil.Process(*sidecars())
    factory.close()
    assert not sidecar.is_running()
    assert "died" not in caplog.text


def test_close_kills_a_sidecar_that_hangs(cluster, caplog, monkeypatch):
    monkeypatch.setattr("tidegate.child_sidecar.END_TIMEOUT_S", 0.1)
    child = ChildSidecar(cluster.bootstrap)
    psutil.Process(*sidecars()).suspend()
    child.close()
    assert sidecars() == []
    assert "the sidecar has died" in caplog.text


def test_a_sidecar_that_was_killed_is_replaced(cluster: BackendThread) -> None:
    store = ConsistencyContextStore()
    with Factory(store, cluster.bootstrap) as factory:
        admin = factory.admin()
        admin.create_topics([NewTopic("replaced", 1)])["replaced"].result(PATIENCE_S)
        before = store.read()
        (killed,) = sidecars()
        os.kill(killed, signal.SIGKILL)
        until(lambda: sidecars() not in ([], [killed]))
        assert "replaced" in admin.list_topics(timeout=PATIENCE_S).topics
        assert store.read() >= before  # type: ignore[operator]  # the type of a new store, which is empty
    assert sidecars() == []


@pytest.mark.parametrize("number", [2, pytest.param(100, marks=pytest.mark.nightly)])
def test_factories_leak_nothing(cluster: BackendThread, number: int) -> None:
    def use() -> None:
        with Factory(ConsistencyContextStore(), cluster.bootstrap) as factory:
            factory.producer().list_topics(timeout=PATIENCE_S)

    use()
    gc.collect()
    before = psutil.Process().num_fds(), threading.active_count()
    for _ in range(number):
        use()
    gc.collect()
    assert threading.active_count() <= before[1]
    assert sidecars() == []
    # The cluster, which runs here too, has yet to notice that the last sidecar is gone.
    until(lambda: psutil.Process().num_fds() <= before[0])


def test_unreachable_brokers_are_named(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("tidegate.child_sidecar.START_TIMEOUT_S", 0.1)
    with pytest.raises(ConnectionError, match="the cluster has not been described yet"):
        Factory(ConsistencyContextStore(), "127.0.0.1:9")
    with pytest.raises(ValueError, match="bootstrap_servers"):
        Factory(ConsistencyContextStore(), "9092")
    assert sidecars() == []


def test_a_sidecar_starts_while_a_forked_process_has_its_pipe() -> None:
    child = subprocess.Popen(
        [sys.executable, "-m", "tidegate.child_sidecar"], stdin=subprocess.PIPE, stdout=subprocess.PIPE
    )
    last_resort = threading.Timer(PATIENCE_S, child.kill)
    last_resort.start()
    with child:
        assert child.stdin is not None
        assert child.stdout is not None
        order = {
            "parent": os.getpid(),
            "cluster": {"bootstrap": "9092"},
            "sections": {},
            "timeout_s": 1,
            "first_port": None,
        }
        child.stdin.write(json.dumps(order).encode() + b"\n")
        child.stdin.flush()
        assert b"must be HOST:PORT" in next(line for line in child.stdout if line.strip())
    last_resort.cancel()


@pytest.mark.parametrize(
    "noise",
    ["for _ in range(1500): print('noise')", "print('half a line', end='')", """print('{"error": "no agent"}')"""],
    ids=["many lines", "half a line", "JSON"],
)
def test_something_may_print_while_python_starts(noise: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    # Not `sitecustomize`, because the child would find Debian's module of that name first.
    (tmp_path / "uvloop.py").write_text(noise)
    monkeypatch.setenv("PYTHONUNBUFFERED", "1")
    monkeypatch.syspath_prepend(tmp_path)
    with pytest.raises(ValueError, match="must be HOST:PORT"):
        Factory(ConsistencyContextStore(), "9092")


def test_the_program_may_have_a_module_of_its_own_numbers(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (tmp_path / "numbers.py").write_text("")
    monkeypatch.syspath_prepend(tmp_path)
    with pytest.raises(ValueError, match="must be HOST:PORT"):
        Factory(ConsistencyContextStore(), "9092")


def test_only_text_is_a_password() -> None:
    def start(password: object) -> None:
        sasl = {"mechanism": "PLAIN", "username": "root", "password": password}
        Factory(ConsistencyContextStore(), "127.0.0.1:9", security={"protocol": "SASL_PLAINTEXT", "sasl": sasl})

    with pytest.raises(ValueError, match="password_file: required"):
        start(os.environ.get("NO_SUCH_VARIABLE"))
    with pytest.raises(TypeError, match="not object"):
        start(object())


def test_where_the_cluster_is_the_factory_decides(cluster: BackendThread) -> None:
    with Factory(ConsistencyContextStore.empty(), cluster.bootstrap) as factory:
        assert isinstance(factory.admin({"client.id": "a"}), AdminClient)
        with pytest.raises(ValueError, match=r"bootstrap\.servers names none of this factory's brokers"):
            factory.producer({"bootstrap.servers": "kafka:9092"})
        with pytest.raises(ValueError, match="must be one of confluent-kafka, kafka-python, aiokafka"):
            factory.producer(library="pykafka")  # type: ignore[call-overload]  # what is tested


def test_a_missing_library_is_named(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setitem(sys.modules, "aiokafka", None)
    with pytest.raises(ModuleNotFoundError, match="pip install aiokafka"):
        client_libraries.create_client("aiokafka", "producer", {}, OpenClients())


def until(holds: Callable[[], bool]) -> None:
    """Waits until the condition is true."""
    deadline_s = time.monotonic() + PATIENCE_S
    while not holds():
        assert time.monotonic() < deadline_s
        time.sleep(0.05)


def is_running(pid: int) -> bool:
    """Whether a process has not ended."""
    try:
        return psutil.Process(pid).status() != psutil.STATUS_ZOMBIE
    except psutil.NoSuchProcess:
        return False
