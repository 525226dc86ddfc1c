"""Starts and stops the processes of a benchmark, places them on cores, and reads their CPU time and memory."""

import os
import socket
import subprocess
import time
from collections.abc import Iterable, Iterator, Sequence
from contextlib import contextmanager, suppress
from pathlib import Path

from tests.support.kafka.java import end_group
from tests.support.kafka.ports import HOST

START_TIMEOUT_S = 20.0


@contextmanager
def running(command: Sequence[str], port: int) -> Iterator[subprocess.Popen[str]]:
    """Runs a server during the block, which starts when the server listens on the port."""
    process = subprocess.Popen(command, stdin=subprocess.DEVNULL, start_new_session=True, text=True)
    try:
        deadline = time.monotonic() + START_TIMEOUT_S
        while True:
            try:
                socket.create_connection((HOST, port), timeout=1).close()
                break
            except OSError:
                if process.poll() is not None or time.monotonic() > deadline:
                    raise
                time.sleep(0.02)
        yield process
    finally:
        end_group(process)


@contextmanager
def pinned(pids: Iterable[int], core: int) -> Iterator[None]:
    """Keeps all threads of these processes on one core during the block, and the processes that they start."""
    allowed = {pid: os.sched_getaffinity(pid) for pid in pids}
    try:
        for pid in allowed:
            _allow(pid, {core})
        yield
    finally:
        for pid, cores in allowed.items():
            _allow(pid, cores)


def _allow(pid: int, cores: set[int]) -> None:
    for thread in Path(f"/proc/{pid}/task").glob("*"):
        with suppress(ProcessLookupError):
            os.sched_setaffinity(int(thread.name), cores)


def cpu_s(pid: int) -> float:
    """Returns the CPU time of all threads of a process so far."""
    nanoseconds = 0
    for thread in os.listdir(f"/proc/{pid}/task"):
        nanoseconds += int(Path(f"/proc/{pid}/task/{thread}/schedstat").read_text().split()[0])
    return nanoseconds / 1e9


def resident_mb(pid: int) -> float:
    """Returns the resident memory of a process in MB."""
    pages = int(Path(f"/proc/{pid}/statm").read_text().split()[1])
    return pages * os.sysconf("SC_PAGE_SIZE") / 1e6


def peak_mb(pid: int) -> float:
    """Returns the largest resident memory of a process so far, in MB."""
    return int(Path(f"/proc/{pid}/status").read_text().partition("VmHWM:")[2].split()[0]) * 1024 / 1e6
