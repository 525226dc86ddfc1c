"""Reading the reports of a child sidecar."""

import _thread
import os
import threading

from tidegate.child_sidecar.reports import Reports


def test_greenlets_run_during_the_wait(monkeypatch):
    """As after gevent's `patch_all(select=False)`, other code runs only within the waits of `threading`."""
    reading, writing = os.pipe()
    with open(reading, "rb") as stdout, monkeypatch.context() as patched:
        patched.setattr(_thread, "start_new_thread", lambda *_: None)
        patched.setattr(threading.Event, "wait", lambda *_: os.write(writing, b'{"is_ready": true}\n'))
        report = Reports(stdout).next(5)
    os.close(writing)
    assert report == {"is_ready": True}
