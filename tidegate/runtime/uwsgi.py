"""Recognises the process of uWSGI that forks the workers, where no thread of ours may run.

uWSGI forks without telling Python, at its start and whenever it replaces a worker. If another thread holds the GIL at
that moment, or waits for the GIL, the worker hangs for good. A thread that sleeps in a system call does no harm.
"""

import sys


def is_uwsgi_master() -> bool:
    """Returns whether this is that process. Without `--master`, the process becomes a worker after the forks."""
    worker_id = getattr(sys.modules.get("uwsgi"), "worker_id", None)
    return worker_id is not None and worker_id() == 0
