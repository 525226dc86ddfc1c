"""The service of docs/reference/python.md, under gunicorn and with forkserver, beside the plain library."""

import os
import re
import shutil
import signal
import socket
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager
from http.client import HTTPConnection

import psutil
import pytest
from confluent_kafka.admin import AdminClient, NewTopic

from tests.support.factory_clients import sidecars
from tests.support.recipes import ROOT, blocks
from tests.support.service_cluster import LAG_MS, ServiceCluster, kill_sidecar, until
from tests.support.waiting import PATIENCE_S

pytestmark = pytest.mark.slow

DOWN = "_MSG_TIMED_OUT"
REACHED = "POLICY_VIOLATION"
"""The backend keeps no records, and says so to a producer."""
PLAIN = (
    "import types, confluent_kafka.admin as a; factory = types.SimpleNamespace(producer=Producer, admin=a.AdminClient)"
)
WITH_A_READ = """
import uuid
from confluent_kafka.admin import NewTopic

def sees_own_topic():
    admin, name = factory.admin(config()), uuid.uuid4().hex
    admin.create_topics([NewTopic(name, 1)])[name].result(20)
    return name in admin.list_topics(timeout=20).topics

def app(environ, start_response, recipe=app):
    if environ["PATH_INFO"] != "/read":
        return recipe(environ, start_response)
    start_response("200 OK", [])
    return [str(sees_own_topic()).encode()]
"""
POOL = """
import multiprocessing, sys

def work(barrier):
    import service
    barrier.wait(120)
    error = service.send(b"record")
    sys.stdout.write(f"{service.factory.bootstrap} {error.name()}\\n")

if __name__ == "__main__":
    multiprocessing.set_start_method("forkserver")
    multiprocessing.set_forkserver_preload(sys.argv[1:])
    barrier = multiprocessing.Barrier(2)
    for _ in sys.stdin:
        workers = [multiprocessing.Process(target=work, args=[barrier]) for _ in range(2)]
        for worker in workers:
            worker.start()
        for worker in workers:
            worker.join()
            assert worker.exitcode == 0
"""


@pytest.fixture
def cluster(tmp_path):
    with ServiceCluster(tmp_path) as running:
        admin = AdminClient(running.config())
        admin.create_topics([NewTopic("orders", 1, 3)])["orders"].result(PATIENCE_S)
        del admin
        yield running


@pytest.fixture
def folder(cluster, tmp_path):
    """Has the page's module as `service`, and the same without Tidegate as `plain`."""
    (code,) = blocks("python", ROOT / "docs/reference/python.md", "In a service")
    code = code.replace("kafka:9093", cluster.bootstrap).replace("billing", "alice") + WITH_A_READ
    folder = tmp_path / "service"
    folder.mkdir()
    (folder / "service.py").write_text(code)
    (folder / "plain.py").write_text(
        re.sub("(?m)^factory = .*", f"from confluent_kafka import Producer; {PLAIN}", code)
    )
    (folder / "password.txt").write_text("alice-secret\n")
    shutil.copy(cluster.authority.ca_file, folder / "ca.pem")
    return folder


class Server:
    def __init__(self, process, port):
        self.process = process
        self.port = port

    def get(self, path="/"):
        with closing(HTTPConnection("127.0.0.1", self.port, timeout=PATIENCE_S)) as connection:
            connection.request("GET", path)
            return connection.getresponse().read().decode()


@contextmanager
def gunicorn(folder, module, options):
    """Its worker is recycled after every other request."""
    with socket.create_server(("127.0.0.1", 0)) as listening:
        command = [sys.executable, "-m", "gunicorn", f"--bind=fd://{listening.fileno()}", "--max-requests=2", *options]
        environment = os.environ | {"HOME": str(folder / module), "XDG_RUNTIME_DIR": str(folder / module)}
        (folder / module).mkdir()
        process = subprocess.Popen(
            [*command, f"{module}:app"], cwd=folder, env=environment, pass_fds=[listening.fileno()]
        )
        port = listening.getsockname()[1]
    try:
        yield Server(process, port)
        assert process.poll() is None
        family = psutil.Process(process.pid).children(recursive=True)
    finally:
        process.send_signal(signal.SIGTERM)
        process.wait(PATIENCE_S)
    until(lambda: not any(map(is_alive, family)))


def is_alive(process):
    try:
        return process.status() != psutil.STATUS_ZOMBIE
    except psutil.NoSuchProcess:
        return False


@pytest.mark.parametrize("options", [["--preload"], []], ids=["preload", "import in the worker"])
def test_gunicorn(cluster, folder, options):
    cluster.stop_brokers()
    with (
        gunicorn(folder, "service", options) as service,
        gunicorn(folder, "plain", options) as plain,
        ThreadPoolExecutor(2) as threads,
    ):
        for _ in range(3):
            assert all(DOWN in body for body in threads.map(Server.get, [service, plain]))
        cluster.start_brokers()
        until(lambda: REACHED in plain.get())
        until(lambda: REACHED in service.get())

        cluster.passwords["alice"] = "new-secret"
        (folder / "password.txt").write_text("new-secret\n")
        cluster.restart_brokers()
        until(lambda: REACHED in service.get())
        if options:
            kill_sidecar(service.process.pid)
            until(lambda: REACHED in service.get())
            assert len(sidecars(service.process.pid)) == 1
        cluster.lag(LAG_MS)
        assert [service.get("/read") for _ in range(3)] == ["True"] * 3
        until(lambda: plain.get("/read") == "False")


@pytest.mark.parametrize(("preload", "sidecar_count"), [([], 2), (["service"], 1)])
def test_forkserver(cluster, folder, preload, sidecar_count):
    (folder / "main.py").write_text(POOL)
    cluster.stop_brokers()
    command = [sys.executable, "-u", "main.py", *preload]
    with subprocess.Popen(command, cwd=folder, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as program:

        def run_workers():
            print(file=program.stdin, flush=True)
            addresses, errors = zip(*(program.stdout.readline().split() for _ in range(2)), strict=True)
            assert len(set(addresses)) == sidecar_count
            return set(errors)

        assert run_workers() == {DOWN}
        cluster.start_brokers()
        until(lambda: run_workers() == {REACHED})
        family = psutil.Process(program.pid).children(recursive=True)
    assert program.returncode == 0
    until(lambda: not any(map(is_alive, family)))
