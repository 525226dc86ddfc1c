"""Starts and stops clients that produce and consume continuously, as described in `tests.support.steady_client`."""

import fcntl
import json
import subprocess
import sys
import threading
from collections import deque
from collections.abc import Callable, Mapping
from pathlib import Path
from types import TracebackType
from typing import Any, Final, Self

from tests.support.kafka import KafkaCluster
from tests.support.kafka.java import end_group
from tests.support.programs import program
from tests.support.routes import Route

Start = Callable[[KafkaCluster, Route, str], "subprocess.Popen[str]"]
"""Starts a client on a route, with a topic that has one partition."""

INTEGRATION: Final = Path(__file__).parents[1] / "integration"
GO: Final = INTEGRATION / "go"
JS: Final = INTEGRATION / "js"
JAVA: Final = INTEGRATION / "java"
BUILD_TIMEOUT_S: Final = 600
PROGRESS_TIMEOUT_S: Final = 300.0
END_TIMEOUT_S: Final = 60.0
LOG_LINES: Final = 30


def start_program(*command: str) -> "subprocess.Popen[str]":
    """Starts a program with pipes for all three streams, in its own process group."""
    return subprocess.Popen(
        command,
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
        text=True,
        start_new_session=True,
    )


def build_others() -> None:
    """Builds the Go programs and downloads the packages of the Node programs; fast if that was done before."""
    subprocess.run(
        [program("go", "Go"), "build", "-o", "build/clients", "."], cwd=GO, check=True, timeout=BUILD_TIMEOUT_S
    )
    npm = [program("npm", "Node.js"), "install", "--no-package-lock", "--silent"]
    # Two test processes that install at once leave broken packages.
    with (JS / "package.json").open() as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        subprocess.run(npm, cwd=JS, check=True, timeout=BUILD_TIMEOUT_S)


def _program(*command: str, more: tuple[str, ...] = ()) -> Start:
    return lambda kafka, route, topic: start_program(*command, route.bootstrap, topic, *more)


def _java(name: str, *more: str) -> Start:
    return lambda kafka, route, topic: kafka.start_java(JAVA / f"{name}.java", route.bootstrap, topic, *more)


_LIBRDKAFKA: Final = (sys.executable, "-m", "tests.support.steady_client")
librdkafka: Final = _program(*_LIBRDKAFKA)
watched_java: Final = _java("WatchedSteadyClient")
"""As "java"; the only one beside librdkafka that reports `connects`; not with the jars of Kafka 3.9."""
OLD_GROUPS: Final[Mapping[str, Start]] = {"librdkafka": librdkafka, "java": _java("SteadyClient")}
NEW_GROUPS: Final[Mapping[str, Start]] = {
    "librdkafka, KIP-848": _program(*_LIBRDKAFKA, more=("consumer",)),
    "java, KIP-848": _java("SteadyClient", "consumer"),
    "java, share group": _java("SteadyShareClient"),
}
"""What Kafka 3.9 does not have by default."""
OTHERS: Final[Mapping[str, Start]] = {
    "aiokafka": _program(sys.executable, "-m", "tests.support.steady_aiokafka"),
    "kafka-python": _program(sys.executable, "-m", "tests.support.steady_kafka_python"),
    "franz-go": _program(str(GO / "build" / "clients"), "steady-franz-go"),
    "sarama": _program(str(GO / "build" / "clients"), "steady-sarama"),
    "kafkajs": _program("node", str(JS / "steady.mjs")),
}
"""The last three need `build_others`."""


class SteadyWork:
    """A running client; the end of its block stops it."""

    def __init__(self, process: "subprocess.Popen[str]") -> None:
        """Wraps a process from `Start`."""
        self.process = process
        self.consumed = 0
        """As of the latest report of progress."""
        self._report: str | None = None
        self._changed = threading.Condition()
        self._log: deque[str] = deque(maxlen=LOG_LINES)
        self._readers = [threading.Thread(target=read, daemon=True) for read in (self._read_output, self._read_log)]
        for reader in self._readers:
            reader.start()

    def reach(self, goal: int) -> None:
        """Returns when the client has consumed this many records. A client that ends or hangs before is named."""
        with self._changed:
            self._changed.wait_for(lambda: self.consumed >= goal or self._report is not None, PROGRESS_TIMEOUT_S)
            assert self.consumed >= goal, self._failure()

    def finish(self) -> dict[str, Any]:
        """Lets it stop producing and consume the rest; returns its report."""
        assert self.process.stdin is not None
        self.process.stdin.close()
        with self._changed:
            self._changed.wait_for(lambda: self._report is not None, PROGRESS_TIMEOUT_S)
            assert self._report, self._failure()
        self.process.wait(END_TIMEOUT_S)
        found: dict[str, Any] = json.loads(self._report)
        return found

    def __enter__(self) -> Self:
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        end_group(self.process)
        self.process.wait(END_TIMEOUT_S)
        for reader in self._readers:
            reader.join(END_TIMEOUT_S)
        for stream in (self.process.stdin, self.process.stdout, self.process.stderr):
            if stream is not None:
                stream.close()

    def _failure(self) -> str:
        return f"{self.process.args} ended or hung after {self.consumed} records\n{''.join(self._log)}"

    def _read_output(self) -> None:
        """Reads all the time: a report that waited in the pipe during a fault would pass for progress after it."""
        assert self.process.stdout is not None
        report = ""
        for line in self.process.stdout:
            word, _, number = line.partition(" ")
            if word != "progress":
                report = line
                continue
            with self._changed:
                self.consumed = int(number)
                self._changed.notify_all()
        with self._changed:
            self._report = report
            self._changed.notify_all()

    def _read_log(self) -> None:
        assert self.process.stderr is not None
        self._log.extend(self.process.stderr)


def go_on(*works: SteadyWork, records: int = 1) -> None:
    """Returns when each client has consumed this many more records; those before the call do not count."""
    goals = [work.consumed + records for work in works]
    for work, goal in zip(works, goals, strict=True):
        work.reach(goal)
