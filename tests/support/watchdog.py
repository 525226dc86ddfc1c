"""Kills all processes that a test run has started, also if the run itself is killed.

All descendants of a process inherit its environment, so a variable marks them. The watchdog is a separate process. When
its standard input ends, however the parent has ended, it kills all marked processes and deletes the folders that it
has read, one a line.
"""

import atexit
import contextlib
import os
import shutil
import subprocess
import sys
import uuid
from functools import cache

MARK = "TIDEGATE_STARTED_BY"


def end_with_me() -> None:
    """Makes all processes that this one starts from now on end with it at the latest."""
    _watchdog()


def remove_with_me(folder: str) -> None:
    """Deletes this folder at the end, if it still exists."""
    orders = _watchdog().stdin
    assert orders is not None
    orders.write(folder + "\n")
    orders.flush()


@cache
def _watchdog() -> subprocess.Popen[str]:
    mark = uuid.uuid4().hex
    # Without the mark, so that the watchdog of a parent process, as with xdist, does not kill this one.
    unmarked = {name: value for name, value in os.environ.items() if name != MARK}
    process = subprocess.Popen(
        [sys.executable, "-I", __file__, mark],
        stdin=subprocess.PIPE,
        text=True,
        start_new_session=True,
        env=unmarked,
    )
    os.environ[MARK] = mark
    atexit.register(process.communicate)
    return process


def main(mark: str) -> None:
    """Reads the names of folders until the parent is gone, then cleans up."""
    import psutil

    folders = sys.stdin.read().splitlines()
    for process in psutil.process_iter():
        with contextlib.suppress(psutil.Error, OSError):
            if process.environ().get(MARK) == mark:
                process.kill()
    for folder in folders:
        shutil.rmtree(folder, ignore_errors=True)


if __name__ == "__main__":
    main(sys.argv[1])
