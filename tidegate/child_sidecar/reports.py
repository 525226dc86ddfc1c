"""Reads the status reports that a sidecar process writes to its standard output.

The module `process` lists the kinds of reports.
"""

import json
import math
import operator
import os
import selectors
import threading
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from typing import IO, Any, Final, final

from tidegate.runtime.unpatched import threads_are_greenlets, time

_READ_BYTES: Final = 65_536
_POLL_S: Final = 0.05


@final
class Reports:
    """Reads the standard output of one sidecar process. Each line is a status report in the form of a JSON object.

    Reads bypass the file object's buffer, because a process that is forked during a read would inherit the buffer's
    lock.
    """

    def __init__(self, stdout: IO[bytes]) -> None:
        self._stdout = stdout
        self._pid = os.getpid()
        self._unread = b""

    def next(self, timeout_s: float | None = None) -> dict[str, Any] | None:
        """Waits for the next report, and returns it. Returns None if the process exits, or if it writes nothing for
        `timeout_s` seconds.
        """
        while (line := self._next_line(timeout_s)) is not None:
            # Skip lines that are not reports, because a library in the sidecar process may print too.
            with suppress(ValueError):
                if isinstance(report := json.loads(line), dict):
                    return report
        return None

    def _next_line(self, timeout_s: float | None) -> bytes | None:
        while b"\n" not in self._unread:
            if not self._wait_for_input(timeout_s):
                return None
            if os.getpid() != self._pid:
                # Under gevent, a fork copies this greenlet. The copy must leave the reports to the parent.
                threading.Event().wait()
            piece = os.read(self._stdout.fileno(), _READ_BYTES)
            if not piece:
                return None
            self._unread += piece
        line, _, self._unread = self._unread.partition(b"\n")
        return line

    def sleep_until_input(self, release_lock: Callable[[], None]) -> bool:
        """Releases a lock of the caller, by calling `release_lock`. Then blocks until the sidecar process writes to its
        standard output, or exits.

        No bytecode runs between the release and the read, so this thread gives up the GIL only within the read. A
        thread that acquires the lock therefore knows that this thread is asleep.

        Returns:
            False if the program has closed the pipe meanwhile, as uWSGI does just before it reloads itself.
        """
        descriptor = self._stdout.fileno()
        identity = os.fstat(descriptor)
        read = partial(os.read, descriptor, _READ_BYTES)
        call: Callable[[Any], Any] = operator.call
        try:
            _, piece = map(call, (release_lock, read))
            self._unread += piece
            return os.path.samestat(identity, os.fstat(descriptor))
        except OSError:
            return False

    def _wait_for_input(self, timeout_s: float | None) -> bool:
        with selectors.DefaultSelector() as selector:
            selector.register(self._stdout.fileno(), selectors.EVENT_READ)
            if not threads_are_greenlets():
                return bool(selector.select(timeout_s))
            # gevent or eventlet may have patched threads but not `selectors`. A blocking `select` would then stop all
            # greenlets, so poll instead.
            deadline_s = math.inf if timeout_s is None else time.monotonic() + timeout_s
            while not selector.select(0):
                if time.monotonic() >= deadline_s:
                    return False
                threading.Event().wait(_POLL_S)
            return True

    def close(self) -> None:
        """Closes the pipe."""
        self._stdout.close()
