"""The processes of the client libraries: one for each, with any number of clients that only obey and report.

So pace, events and counting are written once, in Python. Each line in either direction starts with the name of a
client, which is also its client id, its group, its transactional id, and the topic that it consumes.

| Order | Meaning |
|---|---|
| `open BOOTSTRAP CA_FILE MODE TOPICS OPTION...` | a new client; `-` as the file for plaintext |
| `consume` | it joins its group, and reads its topic from the start |
| `send FIRST COUNT SIZE` | records whose values are their numbers, padded with spaces; in that mode one transaction |
| `abort FIRST COUNT SIZE` | the same in a transaction that is aborted once the broker has all its records |
| `poll` | it asks for the metadata of its topic by name, until the library says that the topic is unknown |
| `close` | it flushes and closes its producer |
| `call NUMBER METHOD [TOPIC]` | it calls one of the methods below at once, even if other calls have not returned |

The first `send` makes the client's producer. Outside of transactions, the records go to the comma-separated `TOPICS` in
turn. A library ignores an option for which it has no setting.

| Option | Meaning |
|---|---|
| `creates-topics` | turns on automatic topic creation, in the libraries in which it is off by default |
| `one-in-flight` | the producer has only one request in flight on each connection |
| `lingers` | sarama waits for more records before it sends a request, so that its requests mix topics |
| `old-protocol` | sarama sends no ApiVersions, and has its default client id |
| `no-retries` | the producer never sends a record twice |

All calls of a client share one admin client and one producer, as the tests of a parallel test suite do. That producer
is not the one that `send` uses. A call ends with the report `returned NUMBER`, followed by its error if it has failed.

| Method | Meaning |
|---|---|
| `connect` | makes the admin client and the producer; in Go they also share their connections |
| `create TOPIC` | creates a topic with one partition and one replica |
| `write TOPIC` | produces one record, and waits for the acknowledgement |
| `delete TOPIC` | deletes a topic |
| `disconnect` | closes the admin client and the producer |

The other reports are `acknowledged NUMBER`, `failed NUMBER ERROR`, `consumed NUMBER`, `joined` and `gone`. After a
failed transaction, the next one has a new producer. A transaction's records are acknowledged when it has ended as
ordered. Its first record has a Produce request of its own, because a single batch could not be torn.
"""

import contextlib
import itertools
import os
import subprocess
import sys
import threading
import time
from collections import deque
from collections.abc import Sequence
from concurrent.futures import Future
from pathlib import Path
from types import TracebackType
from typing import Final, Self, final

from tests.comparison.records.cells import TRANSACTIONAL, Cell
from tests.support.kafka import KafkaCluster
from tests.support.kafka.jars import VERSIONS
from tests.support.kafka.java import end_group
from tests.support.steady_work import GO, JAVA, JS, LOG_LINES, start_program

NICER: Final = 7
ABORT_EVERY: Final = 3
"""Every third transaction of a client is aborted."""
_PYTHON: Final = (sys.executable, "-m")
COMMANDS: Final = {
    "librdkafka": (*_PYTHON, "tests.comparison.records.programs.with_librdkafka"),
    "kafka-python": (*_PYTHON, "tests.comparison.records.programs.with_kafka_python"),
    "old-kafka-python": (*_PYTHON, "tests.comparison.records.programs.with_old_kafka_python"),
    "aiokafka": (*_PYTHON, "tests.comparison.records.programs.with_aiokafka"),
    "kcat": (*_PYTHON, "tests.comparison.records.programs.with_kcat"),
    **{name: ("node", str(JS / "driven.mjs"), name) for name in ("kafkajs", "platformatic")},
    **{name: (str(GO / "build" / "clients"), "driven", name) for name in ("franz-go", "sarama", "kafka-go")},
}
"""All but Java. Those of Go and Node need `build_others`."""
JAVA_VERSIONS: Final = {"java": None, "old-java": VERSIONS[-1]}
"""The version of each Java library. None is the cluster's version."""


class LibraryError(Exception):
    """The process of a library has ended."""


def _lower_priority(pid: int) -> None:
    """Some libraries spin while no broker is there, and would keep the brokers from starting."""
    os.setpriority(os.PRIO_PGRP, pid, os.nice(0) + NICER)
    # Linux may share the processors among sessions first, see sched(7); each of these processes has its own.
    with contextlib.suppress(OSError):
        Path(f"/proc/{pid}/autogroup").write_text(str(NICER))


@final
class Library:
    """The process of one library; the end of its block kills it."""

    def __init__(self, kafka: KafkaCluster, name: str, *, has_low_priority: bool = True) -> None:
        self._name = name
        self._process: subprocess.Popen[str] = (
            kafka.start_java(JAVA / "DrivenClients.java", version=JAVA_VERSIONS[name])
            if name in JAVA_VERSIONS
            else start_program(*COMMANDS[name])
        )
        if has_low_priority:
            _lower_priority(self._process.pid)
        self._clients: dict[str, DrivenClient] = {}
        self._ordering = threading.Lock()
        self._log: deque[str] = deque(maxlen=LOG_LINES)
        self._readers = [
            threading.Thread(target=self._read_reports, name=f"reports of {name}"),
            threading.Thread(target=self._read_log, name=f"log of {name}"),
        ]
        for reader in self._readers:
            reader.start()

    def open(
        self,
        cell: Cell,
        name: str,
        bootstrap: str,
        ca_file: str | None,
        *,
        topics: Sequence[str] = (),
        options: Sequence[str] = (),
    ) -> "DrivenClient":
        """Returns a new client, which does not connect yet. Without `topics`, its name is its only topic."""
        client = self._clients[name] = DrivenClient(self, cell, name, topics or [name])
        self.order(name, "open", bootstrap, ca_file or "-", cell.mode, ",".join(client.topics), *options)
        return client

    def order(self, *words: object) -> None:
        """Sends a line, from any thread; raises as `check`."""
        self.check()
        with self._ordering:
            print(*words, file=self._process.stdin, flush=True)

    def check(self) -> None:
        """Raises LibraryError if the process has ended: its records would count as failed on both routes alike."""
        if self._process.poll() is not None:
            raise LibraryError(f"{self._name} ended with {self._process.returncode}:\n{self.log_tail()}")

    def log_tail(self) -> str:
        """Returns the last lines of its standard error."""
        return "".join(self._log.copy())

    def __enter__(self) -> Self:
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        end_group(self._process)
        for reader in self._readers:
            reader.join()
        self._process.__exit__(kind, error, trace)

    def _read_reports(self) -> None:
        for line in self._process.stdout or ():
            # The last line of a killed process may be cut off.
            if line.endswith("\n"):
                name, *report = line.split()
                self._clients[name].take(report)

    def _read_log(self) -> None:
        for line in self._process.stderr or ():
            self._log.append(line)


@final
class DrivenClient:
    """One client of a library, and what it has reported.

    Attributes:
        waited_s: for each acknowledged record, how long that took.
        errors: of each failed record.
        consumed: the records that its group got.
        joins: how often it has joined that group.
        is_gone: the order `poll` has ended.
        transactions: the records of each transaction.
        aborted: the records that it was told to abort.
    """

    def __init__(self, library: Library, cell: Cell, name: str, topics: Sequence[str]) -> None:
        self.library, self.cell, self.name, self.topics = library, cell, name, topics
        self.waited_s: dict[int, float] = {}
        self.errors: dict[int, str] = {}
        self.consumed: set[int] = set()
        self.joins = 0
        self.is_gone = False
        self.transactions: list[range] = []
        self.aborted: set[int] = set()
        self._sent_s: list[float] = []
        self._calls: dict[int, Future[str]] = {}
        self._call_numbers = itertools.count()
        self._closing = self._given_up = False

    @property
    def sent(self) -> int:
        """The number of records so far."""
        return len(self._sent_s)

    @property
    def settled(self) -> bool:
        """Whether every record so far is acknowledged or has failed."""
        return len(self.waited_s) + len(self.errors) >= self.sent

    def send(self, count: int, size: int) -> None:
        """Orders so many records of so many bytes. With the first, it also starts to consume if its cell does."""
        first = self.sent
        if first == 0 and self.cell.consumes and self.name in self.topics:
            self.library.order(self.name, "consume")
        self._sent_s += [time.monotonic()] * count
        if self.cell.mode == TRANSACTIONAL:
            self.transactions.append(range(first, first + count))
            if len(self.transactions) % ABORT_EVERY == 0:
                self.aborted.update(self.transactions[-1])
        self.library.order(self.name, "abort" if first in self.aborted else "send", first, count, size)

    def call(self, method: str, *arguments: str) -> Future[str]:
        """Orders a call, from any thread. The future's result is the call's error, which is empty after a success."""
        number = next(self._call_numbers)
        returned = self._calls[number] = Future()
        self.library.order(self.name, "call", number, method, *arguments)
        return returned

    def close(self) -> None:
        """Orders the producer to flush and close, unless that was done."""
        if not self._closing:
            self._closing = True
            self.library.order(self.name, "close")

    def give_up(self) -> None:
        """Counts no further acknowledgement: its record could come after the log was read, and seem lost."""
        self._given_up = True

    def take(self, report: list[str]) -> None:
        """Notes a report, without the name."""
        match report:
            case ["acknowledged", number]:
                if not self._given_up:
                    self.waited_s[int(number)] = time.monotonic() - self._sent_s[int(number)]
            case ["failed", number, *error]:
                self.errors[int(number)] = " ".join(error)
            case ["consumed", number]:
                self.consumed.add(int(number))
            case ["returned", number, *error]:
                self._calls.pop(int(number)).set_result(" ".join(error))
            case ["joined"]:
                self.joins += 1
            case ["gone"]:
                self.is_gone = True
            case _:
                raise LibraryError(f"{self.name} reports {report}")
