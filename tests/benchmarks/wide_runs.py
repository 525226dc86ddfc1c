"""One run of a job of `wide.py`: a new gateway, sidecar and client. Knows neither the goals nor the tables."""

import json
import os
import select
import subprocess
import threading
import uuid
from collections.abc import Callable, Mapping
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, field
from pathlib import Path
from tempfile import TemporaryDirectory
from unittest.mock import patch

from tests.benchmarks.processes import cpu_s
from tests.benchmarks.wide_clusters import KAFKA, NEW_PREFIX, old_topics
from tests.support.gateway import Gateway
from tests.support.kafka.java import end_group
from tests.support.raw_client import PlainLogin
from tests.support.sidecar import SidecarProcess
from tests.support.workload.spread import login_settings
from tidegate.codec.frames import frame

CONNECT_TIMEOUT_S = 60.0


@dataclass(frozen=True, slots=True, kw_only=True)
class Job:
    """A client program, which behaves as `wide_jobs.py` describes.

    Attributes:
        start: takes the cluster, the bootstrap servers and the topics, and returns the process.
        clusters: the names of the clusters on which the job runs.
        needs: a program without which the job is left out.
        logs_in: the client and the sidecar use the listener with SASL.
        creates_topics: the job gets names that no topic has.
        has_time_goal: the job should take hardly longer than directly.
        is_serial: the job takes round trips for each topic, so it has only one case by default, and twice the time.
    """

    start: Callable[..., subprocess.Popen[str]]
    clusters: tuple[str, ...] = (KAFKA,)
    needs: str | None = None
    logs_in: bool = False
    creates_topics: bool = False
    has_time_goal: bool = False
    is_serial: bool = False


@dataclass(frozen=True, slots=True, kw_only=True)
class Run:
    """What happened between the start of the work and its end, or the time limit.

    Attributes:
        seconds: by name: `job`, and whatever else the job measures. Empty unless the job succeeded in time.
        error: why the job failed.
        requests: that reached the brokers, including the sidecar's own.
        exchanged_bytes: to and from the brokers.
        sidecar_cpu_s: 0 for a direct client.
    """

    seconds: Mapping[str, float] = field(default_factory=dict)
    error: str | None = None
    requests: int = 0
    exchanged_bytes: int = 0
    sidecar_cpu_s: float = 0.0


def run(cluster, job, *, topic_count, round_trip_ms, environment, limit_s):
    """Runs a job once.

    Args:
        environment: more variables for the sidecar's process; None for a direct client.
    """
    topics = old_topics(topic_count)
    with ExitStack() as stack:
        if job.creates_topics:
            prefix = f"{NEW_PREFIX}{uuid.uuid4().hex[:4]}-"
            topics = [f"{prefix}{number:04}" for number in range(topic_count)]
            stack.callback(cluster.delete_new_topics)
        gateway = stack.enter_context(Gateway(cluster.sasl_brokers if job.logs_in else cluster.brokers))
        for node_id in gateway.nodes:
            gateway.delay(node_id, round_trip_ms)
        sidecar = None if environment is None else stack.enter_context(_sidecar(gateway, job, environment))
        bootstrap = gateway.bootstrap if sidecar is None else str(sidecar.bootstrap)
        client = stack.enter_context(job.start(cluster, bootstrap, topics))
        stack.callback(end_group, client)
        return _measure(client, gateway, sidecar, limit_s)


@contextmanager
def _sidecar(gateway, job, environment):
    with TemporaryDirectory() as folder:
        settings = login_settings(PlainLogin.of("alice"), Path(folder)) if job.logs_in else {}
        with patch.dict(os.environ, environment):
            sidecar = SidecarProcess(gateway.bootstrap, settings=settings)
        with sidecar:
            yield sidecar


def _measure(client, gateway, sidecar, limit_s):
    def totals():
        requests = list(gateway.requests)
        request_bytes = sum(len(frame(request.payload)) for request in requests)
        return len(requests), request_bytes + gateway.response_bytes, cpu_s(sidecar.pid) if sidecar else 0.0

    # A client whose warnings fill the pipe would block.
    errors = []
    error_reader = threading.Thread(target=lambda: errors.extend(client.stderr), daemon=True)
    error_reader.start()

    def last_error():
        end_group(client)
        error_reader.join()
        return errors[-1].strip() if errors else "the client gave no reason"

    if not _read_line(client, CONNECT_TIMEOUT_S):
        return Run(error=f"not connected: {last_error()}")
    before = totals()
    client.stdin.write("start\n")
    client.stdin.flush()
    result = _read_line(client, limit_s)
    requests, exchanged_bytes, sidecar_cpu_s = (now - then for now, then in zip(totals(), before, strict=True))
    error = last_error()
    return Run(
        seconds=json.loads(result) if result else {},
        error=error if result == "" else None,
        requests=requests,
        exchanged_bytes=exchanged_bytes,
        sidecar_cpu_s=sidecar_cpu_s,
    )


def _read_line(client, timeout_s):
    """Returns the client's next line, an empty string if the client has exited, and None after the timeout."""
    readable, _, _ = select.select([client.stdout], [], [], timeout_s)
    return client.stdout.readline() if readable else None
