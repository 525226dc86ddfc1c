"""A factory in the master of uWSGI, which forks without Python's GIL: a thread that runs meanwhile hangs the worker."""

import os
import socket
import subprocess
import sys
import sysconfig
from contextlib import ExitStack, closing, contextmanager, suppress
from http.client import HTTPConnection
from pathlib import Path

import psutil
import pytest

from tests.support.programs import program
from tests.support.recipes import ROOT
from tests.support.service_cluster import LAG_MS, kill_sidecar, until
from tests.support.waiting import PATIENCE_S

pytestmark = [pytest.mark.slow, pytest.mark.skipif(sys.platform != "linux", reason="reads /proc")]

WORKERS = 8
SERVICE = """
import logging, os, socket, uuid
from confluent_kafka.admin import NewTopic
import tidegate.child_sidecar
from tidegate import ConsistencyContext, ConsistencyContextStore, Factory

logging.basicConfig(format="%(name)s: %(message)s")
config = {config!r}
store = ConsistencyContextStore()
{before}
factory = Factory(store, wait_for_brokers={waits})
factory.producer(config).close()
{after}

def rotate(password):
    factory.producer(config | {{"sasl.password": password}}).close()

def sees_own_topic(password):
    admin, name = factory.admin(config | {{"sasl.username": "root", "sasl.password": password}}), uuid.uuid4().hex
    admin.create_topics([NewTopic(name, 1)])[name].result(20)
    return name in admin.list_topics(timeout=20).topics

def read(_):
    try:
        return "nothing" if store.read() is None else "context"
    except (ConnectionError, TimeoutError):
        return "error"

def app(environ, start_response):
    _, name, argument = environ["PATH_INFO"].split("/")
    start_response("200 OK", [])
    if name == "hold":
        yield b"%d\\n" % os.getpid()
        environ["wsgi.input"].read(1)
    else:
        yield str(globals()[name](argument)).encode()
"""
NO_WAIT = "tidegate.child_sidecar.SHORT_WAIT_S = 0"
"""As if the sidecar's start had taken the 3 s."""
UNTIL_READY = """
def is_ready():
    with socket.socket() as admin:
        admin.connect(("127.0.0.1", int(factory.bootstrap.rpartition(":")[2]) + 1))
        admin.sendall(b"GET /readyz HTTP/1.1\\r\\nHost: localhost\\r\\n\\r\\n")
        return b" 200 " in admin.recv(100)

while not is_ready():
    pass
"""
"""The import ends, and the forks begin, just before the sidecar notices that it is ready."""


class Server:
    def __init__(self, process, port, log_file):
        self.process = process
        self.port = port
        self.log_file = log_file

    @property
    def log(self):
        return self.log_file.read_text()

    def call(self, function, argument=""):
        with closing(HTTPConnection("127.0.0.1", self.port, timeout=PATIENCE_S)) as connection:
            connection.request("GET", f"/{function}/{argument}")
            return connection.getresponse().read().decode()

    def serving_workers(self):
        """Occupies one worker after the other, and returns how many have responded."""
        pids = set()
        with ExitStack() as held, suppress(TimeoutError):
            for _ in range(WORKERS):
                connection = held.enter_context(closing(HTTPConnection("127.0.0.1", self.port, timeout=PATIENCE_S)))
                connection.request("POST", "/hold/", headers={"Content-Length": "1"})
                pids.add(held.enter_context(connection.getresponse()).readline())
        return len(pids)

    def wakeups(self):
        """Returns how often each thread of the master, but the one that forks, has gone to sleep."""
        counts = {}
        for task in Path(f"/proc/{self.process.pid}/task").iterdir():
            if task.name != str(self.process.pid):
                status = dict(line.split(":", 1) for line in (task / "status").read_text().splitlines())
                counts[task.name] = int(status["voluntary_ctxt_switches"])
        return counts


@pytest.fixture
def cluster(service_cluster):
    return service_cluster


@pytest.fixture
def uwsgi(cluster, tmp_path):
    """Debian names the program after the version of the Python in it, which has to load this environment's packages."""
    program("uwsgi_python3", "uwsgi-plugin-python3")
    executable = program("uwsgi_python{}{}".format(*sys.version_info), "uWSGI for this version of Python")

    @contextmanager
    def start(before="", after="", *, waits=False, password=None):
        config = {name: str(value) for name, value in cluster.config(password=password).items()}
        (tmp_path / "service.py").write_text(SERVICE.format(config=config, before=before, after=after, waits=waits))
        log_file = tmp_path / "uwsgi.log"
        with socket.create_server(("127.0.0.1", 0)) as listening, log_file.open("w") as log:
            command = [executable, "--master", f"--processes={WORKERS}", "--enable-threads", "--need-app"]
            command += [f"--http-socket=fd://{listening.fileno()}", f"--socket-timeout={2 * PATIENCE_S:.0f}"]
            command += ["--wsgi-file=service.py", "--callable=app", "--buffer-size=16384", "--disable-logging"]
            environment = os.environ | {"PYTHONPATH": os.pathsep.join([str(ROOT), sysconfig.get_path("purelib")])}
            process = subprocess.Popen(
                command, cwd=tmp_path, env=environment, pass_fds=[listening.fileno()], stderr=log
            )
            server = Server(process, listening.getsockname()[1], log_file)
        try:
            until(lambda: f"spawned uWSGI worker {WORKERS}" in server.log or process.poll() is not None)
            yield server
        finally:
            sys.stderr.write(server.log)
            # A worker that hangs obeys no other signal.
            master = psutil.Process(process.pid)
            master.suspend()
            for each in (*master.children(), master):
                each.kill()
            process.wait()

    return start


def test_all_workers_serve_if_the_sidecar_gets_ready_during_the_forks(uwsgi):
    for _ in range(20):
        with uwsgi(NO_WAIT, UNTIL_READY) as server:
            assert server.serving_workers() == WORKERS


@pytest.mark.ci
def test_no_thread_wakes_for_readiness(cluster, uwsgi):
    cluster.stop_brokers()
    with uwsgi(NO_WAIT) as server:
        before = server.wakeups()
        assert server.call("read") == "nothing"
        cluster.start_brokers()
        until(lambda: server.call("read") == "context")
        cluster.lag(LAG_MS)
        assert server.call("sees_own_topic", "root-secret") == "True"
        assert server.wakeups() == before


@pytest.mark.parametrize("waits", [True, False])
def test_rotations_wake_no_thread_and_reach_the_replacement(cluster, uwsgi, waits):
    with uwsgi(waits=waits) as server:
        until(lambda: server.call("read") == "context")
        before = server.wakeups()
        # Their reports are more than a pipe holds.
        for number in range(30):
            server.call("rotate", f"{number}{'x' * 2000}")
        cluster.passwords["alice"] = "new-secret"
        server.call("rotate", "new-secret")
        until(lambda: server.call("read") == "context")
        assert server.wakeups() == before
        for _ in range(2):
            kill_sidecar(server.process.pid)
            until(lambda: server.call("read") == "context")
        assert "-secret" not in server.log


def test_store_does_not_fall_back_once_the_sidecar_has_been_ready(cluster, uwsgi):
    """Its own value may be older than what the clients have seen."""
    cluster.stop_brokers()
    with uwsgi(NO_WAIT) as server:
        cluster.start_brokers()
        cluster.lag(LAG_MS)
        assert server.call("sees_own_topic", "root-secret") == "True"
        cluster.stop_brokers()
        kill_sidecar(server.process.pid)
        assert server.call("read") == "error"


def test_a_worker_logs_what_the_brokers_reveal(cluster, uwsgi):
    cluster.stop_brokers()
    foreign = f"{NO_WAIT}; store.store_latest(ConsistencyContext('elsewhere', 1))"
    with uwsgi(foreign, password="wrong-secret") as server:
        before = server.wakeups()
        server.call("rotate", "wrong-secret")
        cluster.start_brokers()
        until(lambda: "tidegate.factory: the sidecar cannot log in" in server.log)
        server.call("rotate", "alice-secret")
        until(lambda: "tidegate.factory: the store does not belong to this cluster" in server.log)
        assert server.log.count("tidegate.factory: the sidecar cannot log in") == 1
        assert server.wakeups() == before
