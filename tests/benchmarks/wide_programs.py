"""The jobs of `wide.py` by name, and how the process of each job is started."""

import subprocess
import sys
from functools import cache
from pathlib import Path

from tests.benchmarks.wide_clusters import BACKEND, KAFKA
from tests.benchmarks.wide_runs import Job
from tests.support.steady_work import BUILD_TIMEOUT_S, GO

HERE = Path(__file__).parent
BOTH = (KAFKA, BACKEND)


def _start(*command):
    pipe = subprocess.PIPE
    return subprocess.Popen(command, stdin=pipe, stdout=pipe, stderr=pipe, text=True, start_new_session=True)


def _python(module, *arguments):
    command = (sys.executable, "-m", f"tests.benchmarks.{module}", *arguments)
    return lambda _cluster, bootstrap, topics: _start(*command, bootstrap, *topics)


def _java(job):
    source = HERE / "java" / "WideJob.java"
    return lambda cluster, bootstrap, topics: cluster.kafka.start_java(source, job, bootstrap, *topics)


def _franz_go(_cluster, bootstrap, topics):
    return _start(built_go_program("wide"), bootstrap, *topics)


@cache
def built_go_program(name):
    """Builds a program of the folder `go`; returns its path."""
    binary = GO / "build" / name
    source = HERE / "go" / f"{name}.go"
    subprocess.run(["go", "build", "-o", binary, source], cwd=GO, check=True, timeout=BUILD_TIMEOUT_S)
    return binary


JOBS = {
    "list": Job(start=_python("wide_jobs", "list_topics"), clusters=BOTH, has_time_goal=True),
    "list-one": Job(start=_python("wide_jobs", "list_one_topic"), has_time_goal=True),
    "describe": Job(start=_python("wide_jobs", "describe_topics"), clusters=(BACKEND,), has_time_goal=True),
    "produce": Job(start=_python("wide_jobs", "produce"), has_time_goal=True),
    "forbidden": Job(start=_python("wide_jobs", "produce_forbidden"), logs_in=True, has_time_goal=True),
    "transaction": Job(start=_python("wide_jobs", "transaction")),
    "java": Job(start=_java("produce"), needs="javac"),
    "franz-go": Job(start=_franz_go, needs="go"),
    "partitions-for": Job(start=_java("partitions-for"), needs="javac", is_serial=True),
    "pairs": Job(start=_python("wide_pairs"), creates_topics=True, is_serial=True),
    "auto-create": Job(start=_python("wide_jobs", "produce"), creates_topics=True, has_time_goal=True),
}
"""Jobs that create topics come last, because the brokers go on deleting files after such a job."""
