"""Standard error for servers: a write never waits for the reader.

A pipe that nobody reads, or a paused terminal, would otherwise block the event loop and all its clients. Lines go to a
bounded queue, which a thread writes out; lines that do not fit are dropped and counted. The queue replaces `sys.stderr`
rather than a logging handler, so that it also takes the ready line and the warnings of Python, all in order.
"""

import io
import logging
import os
import select
import sys
import threading
import time
from collections import deque
from collections.abc import Iterator
from contextlib import closing, contextmanager, redirect_stderr
from typing import Final, final

from tidegate.runtime.printable import printable_lines

log = logging.getLogger("tidegate.app")

QUEUE_BYTES_MAX: Final = 1 << 20
DRAIN_TIMEOUT_S: Final = 2.0
_RETRY_S: Final = 0.01


@final
class QueuedStream(io.TextIOBase):
    """Writes to a descriptor in a thread. Unlike `drain`, `flush` does not wait: logging calls it after each line.

    Attributes:
        dropped_lines: how many lines did not fit into the queue, or could not be written.
    """

    def __init__(self, descriptor: int, encoding: str) -> None:
        self.dropped_lines = 0
        self._descriptor = descriptor
        self._encoding = encoding
        self._queue: deque[bytes] = deque()
        self._unwritten_bytes = 0
        self._reported_lines = 0
        self._changed = threading.Condition()
        threading.Thread(target=self._run, name="tidegate log", daemon=True).start()

    def write(self, text: str) -> int:
        """Queues the text with its control characters escaped, or drops all of it."""
        data = bytes(printable_lines(text), self._encoding, "backslashreplace")
        with self._changed:
            if self._unwritten_bytes + len(data) > QUEUE_BYTES_MAX:
                self.dropped_lines += data.count(b"\n")
            elif data:
                self._queue.append(data)
                self._unwritten_bytes += len(data)
                self._changed.notify_all()
        return len(text)

    def fileno(self) -> int:
        """Returns the descriptor."""
        return self._descriptor

    def drain(self, timeout_s: float) -> None:
        """Blocks until everything is written, or the time has passed."""
        with self._changed:
            self._changed.wait_for(lambda: not self._unwritten_bytes, timeout_s)

    def close(self) -> None:
        """Lets the thread end once the queue is empty; the descriptor stays open."""
        with self._changed:
            super().close()
            self._changed.notify_all()

    def _run(self) -> None:
        while batch := self._next_batch():
            lost = self._write_out(batch)
            if not (lost or self._queue):
                self._report_dropped()
            with self._changed:
                self.dropped_lines += lost.count(b"\n")
                self._unwritten_bytes -= len(batch)
                self._changed.notify_all()

    def _next_batch(self) -> bytes:
        """Waits for lines. A pipe takes `PIPE_BUF` bytes whole, so that no other process can write into a line."""
        with self._changed:
            self._changed.wait_for(lambda: self._queue or self.closed)
            batch = self._queue.popleft() if self._queue else b""
            while self._queue and len(batch) + len(self._queue[0]) <= select.PIPE_BUF:
                batch += self._queue.popleft()
            return batch

    def _write_out(self, data: bytes) -> bytes:
        """Returns the part that could not be written."""
        while data:
            try:
                data = data[os.write(self._descriptor, data) :]
            except BlockingIOError:
                # A process that shares the descriptor, such as Node.js, has made it non-blocking.
                time.sleep(_RETRY_S)
            except OSError:
                break
        return data

    def _report_dropped(self) -> None:
        if count := self.dropped_lines - self._reported_lines:
            self._reported_lines += count
            log.error("%d log lines were dropped; check the program or the disk that takes standard error", count)


@contextmanager
def queued_stderr() -> Iterator[None]:
    """Queues what is written to `sys.stderr`, and drains the queue at the end. The process must not fork meanwhile."""
    try:
        stream = QueuedStream(sys.stderr.fileno(), sys.stderr.encoding)
    except (AttributeError, ValueError):
        # Standard error is closed, or in memory, and so cannot block.
        stream = None
    if stream is None:
        yield
        return
    with closing(stream), redirect_stderr(stream):
        try:
            yield
        finally:
            drain_stderr()


def drain_stderr(timeout_s: float = DRAIN_TIMEOUT_S) -> None:
    """Blocks until the queued lines are written, or the time has passed."""
    if isinstance(sys.stderr, QueuedStream):
        sys.stderr.drain(timeout_s)


def dropped_lines() -> int:
    """Returns how many lines this process has dropped."""
    return sys.stderr.dropped_lines if isinstance(sys.stderr, QueuedStream) else 0
