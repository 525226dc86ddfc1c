"""The jobs of `wide.py` by name, and how the process of each job is started."""

import subprocess
import sys

from tests.benchmarks.wide_clusters import BACKEND, KAFKA
from tests.benchmarks.wide_runs import Job

BOTH = (KAFKA, BACKEND)


def _start(*command):
    pipe = subprocess.PIPE
    return subprocess.Popen(command, stdin=pipe, stdout=pipe, stderr=pipe, text=True, start_new_session=True)


def _python(module, *arguments):
    command = (sys.executable, "-m", f"tests.benchmarks.{module}", *arguments)
    return lambda _cluster, bootstrap, topics: _start(*command, bootstrap, *topics)


JOBS = {
    "list": Job(start=_python("wide_jobs", "list_topics"), clusters=BOTH, has_time_goal=True),
    "list-one": Job(start=_python("wide_jobs", "list_one_topic"), has_time_goal=True),
    "describe": Job(start=_python("wide_jobs", "describe_topics"), clusters=(BACKEND,), has_time_goal=True),
    "produce": Job(start=_python("wide_jobs", "produce"), has_time_goal=True),
    "forbidden": Job(start=_python("wide_jobs", "produce_forbidden"), logs_in=True, has_time_goal=True),
    "transaction": Job(start=_python("wide_jobs", "transaction")),
    "auto-create": Job(start=_python("wide_jobs", "produce"), creates_topics=True, has_time_goal=True),
}
"""Jobs that create topics come last, because the brokers go on deleting files after such a job."""
