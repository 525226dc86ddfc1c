"""Memory freed by large responses is used again, with glibc."""

import gc
import os
import platform
import subprocess
import sys

import pytest

from tests.support.waiting import PATIENCE_S
from tidegate.sidecar import memory

PROGRAM = """
import resource
from tidegate.sidecar.memory import retain_freed_memory

def faults():
    return resource.getrusage(resource.RUSAGE_SELF).ru_minflt

def churn():
    for _ in range(20):
        chunks = [bytes(262_144) for _ in range(4)]
        del chunks

retain_freed_memory()
churn()
before = faults()
churn()
print(faults() - before)
"""


@pytest.mark.skipif(platform.libc_ver()[0] != "glibc", reason="only glibc is tuned")
def test_freed_chunks_are_reused() -> None:
    ended = subprocess.run(
        [sys.executable, "-c", PROGRAM], capture_output=True, text=True, timeout=PATIENCE_S, check=True
    )
    assert int(ended.stdout) < 64, "one of the eighty chunks alone has 64 pages"


def test_objects_of_the_start_are_frozen_for_the_collector() -> None:
    imports = "import gc; from tidegate.sidecar.memory import release_startup_memory as release"
    program = f"{imports}; release(); print(gc.get_freeze_count())"
    ended = subprocess.run(
        [sys.executable, "-c", program], capture_output=True, text=True, timeout=PATIENCE_S, check=True
    )
    assert int(ended.stdout) > 1000


def test_ctypes_is_imported_only_after_compiling(tmp_path) -> None:
    program = "import sys, tidegate.sidecar.memory as m; m.release_startup_memory(); print('ctypes' in sys.modules)"
    command = [sys.executable, "-E", f"-Xpycache_prefix={tmp_path}", "-c", program]
    assert subprocess.check_output(command, timeout=PATIENCE_S) == b"True\n"
    for file in tmp_path.rglob("*.pyc"):
        os.utime(file, (0, 0))
    assert subprocess.check_output(command, timeout=PATIENCE_S) == b"False\n"


def test_full_collections_get_rarer_with_many_connections_and_usual_again_without():
    usual = gc.get_threshold()
    try:
        memory.space_out_full_collections(10_000)
        assert gc.get_threshold() == (*usual[:2], 250)
        memory.space_out_full_collections(100)
        assert gc.get_threshold() == (*usual[:2], 10)
    finally:
        gc.set_threshold(*usual)
