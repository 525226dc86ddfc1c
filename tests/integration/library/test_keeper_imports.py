"""The thread that keeps a factory's sidecar imports nothing: a fork would inherit the module's lock, and hang."""

import subprocess
import sys

import pytest

from tests.support.service_cluster import kill_sidecar, until
from tests.support.waiting import PATIENCE_S

pytestmark = pytest.mark.ci

PROGRAM = """
import sys, threading

def note(event, arguments):
    if event == "import" and threading.current_thread() is not threading.main_thread():
        print(arguments[0], flush=True)

sys.addaudithook(note)
import tidegate, tidegate.child_sidecar
tidegate.child_sidecar.SHORT_WAIT_S = 0
store = tidegate.ConsistencyContextStore()
store.store_latest(tidegate.ConsistencyContext("elsewhere", 1))
tidegate.Factory(store, security=eval(sys.argv[1]), wait_for_brokers=False)
print("started", flush=True)
sys.stdin.read()
"""


def test_readiness_warnings_and_a_restart_import_nothing(service_cluster, tmp_path):
    service_cluster.stop_brokers()
    command = [sys.executable, "-c", PROGRAM, repr(service_cluster.config("bob"))]
    log_file = tmp_path / "log"
    with (
        log_file.open("w") as log,
        subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=log, text=True) as program,
    ):
        assert program.stdout.readline() == "started\n"
        service_cluster.start_brokers()
        until(lambda: "the sidecar's login gets only a part" in log_file.read_text())
        kill_sidecar(program.pid)
        until(lambda: log_file.read_text().count("the store does not belong to this cluster") == 2)
        imported, _ = program.communicate(timeout=PATIENCE_S)
    assert imported.split() == []
