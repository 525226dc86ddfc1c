"""Recycled workers with sidecars of their own, under a server that is process 1 and reaps only its workers."""

import subprocess
import sys

import psutil
import pytest

from tests.support.programs import program
from tests.support.service_cluster import until

pytestmark = pytest.mark.slow

SERVER = """
import multiprocessing, sys, tidegate

def work():
    factory = tidegate.Factory(tidegate.ConsistencyContextStore(), "127.0.0.1:9", wait_for_brokers=False)
    if sys.argv[1] == "close":
        factory.close()

worker = multiprocessing.get_context("fork").Process(target=work)
worker.start()
worker.join()
print(worker.exitcode, flush=True)
sys.stdin.read()
"""


@pytest.mark.parametrize(("ending", "zombie_count"), [("exit", 1), ("close", 0)])
def test_close_prevents_a_zombie(ending, zombie_count):
    container = [program("unshare", "util-linux"), "--map-root-user", "--pid", "--fork", "--kill-child"]
    if subprocess.run([*container, "true"], check=False).returncode:
        pytest.skip("this user may not create namespaces")
    command = [*container, sys.executable, "-c", SERVER, ending]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as outside:
        assert outside.stdout.readline() == "0\n"
        (server,) = psutil.Process(outside.pid).children()
        until(lambda: [each.status() for each in server.children()] == [psutil.STATUS_ZOMBIE] * zombie_count)
