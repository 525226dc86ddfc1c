"""The stub broker and the client of the proxy benchmark, in C, so that they take little time compared with a proxy.

Both are compiled with gcc on first use, into `build/bench`.
"""

import shutil
import subprocess
import tempfile
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from tests.benchmarks.processes import running

SOURCES: Final = Path(__file__).parent / "native"
BUILD: Final = Path(__file__).resolve().parents[2] / "build" / "bench"


class LoadError(Exception):
    """The client did not get its responses."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Found:
    """The results of a round of the client.

    Attributes:
        responses: their number.
        response_bytes: their average size.
        rate: responses a second, without the first fifth of the time; 0 if there was none in time.
        p50_us, p99_us: the latency.
        cpu_us: the CPU time of the proxy for each response; 0 without one.
    """

    responses: int
    response_bytes: float
    rate: float
    p50_us: float
    p99_us: float
    cpu_us: float


def missing() -> str | None:
    """Returns why they cannot be compiled; None if they can."""
    return None if shutil.which("gcc") else "gcc is needed to compile the stub broker and the client"


@contextmanager
def stub(port: int, responses: Mapping[tuple[int, int], bytes]) -> Iterator[int]:
    """Runs a broker that responds to each (API key, version) with these bytes after the correlation id."""
    with tempfile.NamedTemporaryFile() as file:
        for (key, version), response in responses.items():
            file.write(
                key.to_bytes(2, "big") + version.to_bytes(2, "big") + len(response).to_bytes(4, "big") + response
            )
        file.flush()
        with running([str(_built("stub")), str(port), file.name], port) as process:
            yield process.pid


@contextmanager
def client(
    port: int, request: bytes, *, connections: int, in_flight: int, pid: int = 0
) -> Iterator[Callable[[float], Found]]:
    """Opens connections; yields a function that repeats a request for some seconds, with so many in flight on each.

    That raises `LoadError` if a connection was closed, or a response was out of order or missing.
    """
    with tempfile.NamedTemporaryFile() as file:
        file.write(request)
        file.flush()
        command = [str(_built("load")), str(port), str(connections), str(in_flight), file.name, str(pid)]
        pipe = subprocess.PIPE
        with subprocess.Popen(command, stdin=pipe, stdout=pipe, stderr=pipe, bufsize=0) as process:

            def run_round(seconds: float) -> Found:
                with suppress(BrokenPipeError):
                    process.stdin.write(f"{seconds}\n".encode())
                if not (line := process.stdout.readline()):
                    raise LoadError(process.stderr.read().decode().strip())
                received, responses, counted, counted_s, p50_us, p99_us, cpu_s = map(float, line.split())
                return Found(
                    responses=int(responses),
                    response_bytes=received / responses,
                    rate=counted / counted_s,
                    p50_us=p50_us,
                    p99_us=p99_us,
                    cpu_us=cpu_s / counted * 1e6 if pid and counted else 0.0,
                )

            try:
                yield run_round
            finally:
                process.kill()


def load(port: int, request: bytes, *, connections: int, in_flight: int, seconds: float, pid: int = 0) -> Found | None:
    """Runs one round of a `client`; returns None if there was no response in time."""
    with client(port, request, connections=connections, in_flight=in_flight, pid=pid) as run_round:
        found = run_round(seconds)
    return found if found.rate else None


def _built(name: str) -> Path:
    source, program = SOURCES / f"{name}.c", BUILD / name
    if not program.exists() or program.stat().st_mtime < source.stat().st_mtime:
        BUILD.mkdir(parents=True, exist_ok=True)
        subprocess.run(["gcc", "-O2", "-Wall", "-Wextra", "-Werror", "-o", str(program), str(source)], check=True)
    return program
