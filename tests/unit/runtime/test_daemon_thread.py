"""The thread of the audit log runs calls in order, and never keeps the process."""

import threading

from tests.support.waiting import PATIENCE_S
from tidegate.runtime.daemon_thread import DaemonThread


def test_it_skips_cancelled_calls_and_ends_after_the_last_one():
    thread, free, ran = DaemonThread("test"), threading.Event(), []
    thread.submit(free.wait, PATIENCE_S)
    thread.submit(ran.append, "cancelled").cancel()
    last = thread.submit(threading.current_thread)
    thread.end()
    free.set()
    running = last.result(PATIENCE_S)
    running.join(PATIENCE_S)
    assert (ran, running.daemon, running.is_alive()) == ([], True, False)
