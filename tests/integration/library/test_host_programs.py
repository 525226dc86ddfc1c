"""The library inside other programs: with their event loops, signals, threads and interpreters."""

import asyncio
import signal
import socket
import subprocess
import sys
import threading
from dataclasses import replace

import pytest

import tidegate
from tests.support.waiting import PATIENCE_S
from tidegate import ConsistencyContextStore, Factory
from tidegate.backend.cluster import StartError
from tidegate.backend.cluster_settings import BrokerNode, embedded
from tidegate.sidecar_admin import SidecarAdmin
from tidegate.testing.embedded_kafka import EmbeddedKafka

pytestmark = pytest.mark.ci

AT_EXIT = """
import atexit, sys, threading, tidegate  # Python refuses executors at exit only once threading is imported.
atexit.register(lambda: print(tidegate.wait(sys.argv[1]).brokers))
"""


@pytest.fixture(scope="module")
def cluster():
    with EmbeddedKafka() as running:
        yield running


@pytest.fixture
def on_signal():
    before = signal.getsignal(signal.SIGUSR1)
    yield lambda handle: signal.signal(signal.SIGUSR1, lambda *_: handle())
    signal.signal(signal.SIGUSR1, before)


async def test_wait_in_a_running_loop(cluster):
    assert tidegate.wait(cluster.bootstrap).brokers == (1, 2, 3)


def test_wait_keeps_the_threads_loop(cluster):
    loop = asyncio.new_event_loop()
    asyncio.set_event_loop(loop)
    try:
        tidegate.wait(cluster.bootstrap)
        assert asyncio.get_event_loop() is loop
    finally:
        asyncio.set_event_loop(None)
        loop.close()


def test_wait_at_exit(cluster):
    command = [sys.executable, "-c", AT_EXIT, cluster.bootstrap.replace("127.0.0.1", "localhost")]
    done = subprocess.run(command, capture_output=True, text=True, timeout=PATIENCE_S, check=False)
    assert (done.stdout, done.stderr) == ("(1, 2, 3)\n", "")


def test_wait_without_threads(cluster, monkeypatch):
    def refuse(_thread):
        raise RuntimeError("can't start new thread")

    monkeypatch.setattr(threading.Thread, "start", refuse)
    assert tidegate.wait(cluster.bootstrap).brokers == (1, 2, 3)


def test_wait_does_not_outlast_a_hanging_name_server(monkeypatch):
    released = threading.Event()
    answered = []

    def hang(*_arguments, **_options):
        released.wait(PATIENCE_S)
        answered.append(True)
        return []

    monkeypatch.setattr(socket, "getaddrinfo", hang)
    try:
        with pytest.raises(ConnectionError):
            tidegate.wait("kafka.test:9092", timeout_s=0.2)
        assert not answered
    finally:
        released.set()


@pytest.mark.parametrize("exception", [KeyboardInterrupt, LookupError])
def test_signal_handler_ends_wait(cluster, on_signal, exception):
    def handle():
        assert tidegate.wait(cluster.bootstrap).brokers == (1, 2, 3)
        raise exception

    def serve():
        with silent.accept()[0] as connection:
            connection.recv(4096)
            signal.pthread_kill(threading.main_thread().ident, signal.SIGUSR1)
            while connection.recv(4096):
                pass

    on_signal(handle)
    with socket.create_server(("127.0.0.1", 0)) as silent:
        server = threading.Thread(target=serve, daemon=True)
        server.start()
        with pytest.raises(exception):
            tidegate.wait(f"127.0.0.1:{silent.getsockname()[1]}", timeout_s=PATIENCE_S)
        server.join(PATIENCE_S)
    assert not server.is_alive()


@pytest.mark.timeout(PATIENCE_S)
def test_signal_handler_closes_a_factory_during_read(cluster, on_signal, monkeypatch):
    store = ConsistencyContextStore()
    factory = Factory(store, cluster.bootstrap)
    request = SidecarAdmin.request

    def request_then_signal(*arguments, **options):
        monkeypatch.undo()
        response = request(*arguments, **options)
        signal.raise_signal(signal.SIGUSR1)
        return response

    on_signal(factory.close)
    monkeypatch.setattr(SidecarAdmin, "request", request_then_signal)
    assert store.read() is not None
    with pytest.raises(ValueError, match="the factory is closed"):
        factory.admin()


@pytest.mark.parametrize("executable", ["/bin/false", ""])
def test_factory_in_an_embedded_interpreter(cluster, monkeypatch, executable):
    monkeypatch.setattr(sys, "executable", executable)
    monkeypatch.setattr(sys, "orig_argv", [])
    with Factory(ConsistencyContextStore(), cluster.bootstrap) as factory:
        assert factory.admin().list_topics(timeout=PATIENCE_S).brokers


def test_packed_program_is_not_started_as_python(monkeypatch, tmp_path):
    for name, value in {"executable": "/bin/false", "exec_prefix": tmp_path, "base_exec_prefix": tmp_path}.items():
        monkeypatch.setattr(sys, name, str(value))
    monkeypatch.setattr(sys, "frozen", True, raising=False)
    with pytest.raises(ConnectionError, match="Start one with `tidegate run`"):
        Factory(ConsistencyContextStore(), "127.0.0.1:9")


def test_failed_cluster_leaves_no_thread():
    before = set(threading.enumerate())
    with socket.create_server(("127.0.0.1", 0)) as taken:
        broker = BrokerNode(node_id=1, port=taken.getsockname()[1])
        with pytest.raises(StartError):
            EmbeddedKafka(replace(embedded(controllers=1), brokers=(broker,)))
    assert set(threading.enumerate()) <= before


def test_cluster_may_be_closed_in_its_block():
    with EmbeddedKafka() as cluster:
        cluster.close()
    with pytest.raises(ConnectionError):
        tidegate.wait(cluster.bootstrap, timeout_s=0.1)
