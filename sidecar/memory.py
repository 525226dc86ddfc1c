"""Tunes the process's memory: retains what large responses free, and releases what only the start needed.

By default glibc returns freed memory at the end of the heap to the system at once. The next large response then costs a
page fault per 4 kB, which takes longer than the rest of its processing. Other C libraries are left unchanged.
"""

import gc
import sys
from typing import Final, clear_overloads

KEPT_BYTES: Final = 32 * 1024 * 1024
"""What is retained at the end of the heap: a few copies of a Metadata response with ten thousand topics."""


def retain_freed_memory() -> None:
    """Lets glibc retain `KEPT_BYTES`; up to twice as much after a response of more than half that size.

    Once a large block was freed, smaller ones come from the heap, and twice its size is retained there (mallopt(3),
    "dynamic mmap threshold"). This one is never touched, so it takes no memory; ctypes, to call mallopt, would.
    """
    bytes(KEPT_BYTES // 2)


def release_startup_memory() -> None:
    """Frees what imports have left behind, and exempts the remaining objects from garbage collection.

    To be called once, when the process is ready.
    """
    # The listing of each folder that was searched; a later import reads those that it needs again.
    sys.path_importer_cache.clear()
    clear_overloads()
    gc.collect()
    gc.freeze()
