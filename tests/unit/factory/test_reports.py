"""Reading the reports of a child sidecar."""

import _thread
import os
import sys
import threading
from concurrent.futures import ThreadPoolExecutor
from types import SimpleNamespace

import pytest

from tidegate.child_sidecar.reports import Reports
from tidegate.runtime.uwsgi import is_uwsgi_master


def test_greenlets_run_during_the_wait(monkeypatch):
    """As after gevent's `patch_all(select=False)`, other code runs only within the waits of `threading`."""
    reading, writing = os.pipe()
    with open(reading, "rb") as stdout, monkeypatch.context() as patched:
        patched.setattr(_thread, "start_new_thread", lambda *_: None)
        patched.setattr(threading.Event, "wait", lambda *_: os.write(writing, b'{"is_ready": true}\n'))
        report = Reports(stdout).next(5)
    os.close(writing)
    assert report == {"is_ready": True}


def test_any_number_of_foreign_lines_is_skipped():
    reading, writing = os.pipe()
    os.write(writing, b"noise\n7\n" * 1500 + b'{"is_ready": true}\n')
    os.close(writing)
    with open(reading, "rb") as stdout:
        reports = Reports(stdout)
        assert (reports.next(), reports.next()) == ({"is_ready": True}, None)


@pytest.mark.parametrize("is_closed", [False, True])
def test_sleeper_notices_a_closed_pipe(is_closed):
    reading, writing = os.pipe()
    asleep = threading.Lock()
    asleep.acquire()
    with open(reading, "rb", closefd=False) as stdout, open(os.devnull, "rb") as other, ThreadPoolExecutor() as pool:
        is_open = pool.submit(Reports(stdout).sleep_until_input, asleep.release)
        asleep.acquire()
        if is_closed:
            # The number stays taken, so that no other test's file gets it.
            os.dup2(other.fileno(), reading)
        os.close(writing)
        assert is_open.result() is not is_closed
    os.close(reading)


@pytest.mark.parametrize(("mule_id", "is_spooler", "is_master"), [(0, None, True), (1, None, False), (0, True, False)])
def test_only_the_forking_process_is_the_master(monkeypatch, mule_id, is_spooler, is_master):
    uwsgi = SimpleNamespace(worker_id=lambda: 0, mule_id=lambda: mule_id, i_am_the_spooler=lambda: is_spooler)
    monkeypatch.setitem(sys.modules, "uwsgi", uwsgi)
    assert is_uwsgi_master() is is_master
