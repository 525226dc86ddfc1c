"""The program of kcat, see `records/libraries.py`. It has one kcat process for each topic.

kcat reports a delivery only when it reads another record, or the end of its input. The report does not name the record,
so this program assumes that the reports of a topic come in the order of its records.
"""

import contextlib
import subprocess
import threading
import time
from collections import deque
from collections.abc import Mapping
from typing import Final

from tests.comparison.records.programs.orders import POLL_INTERVAL_S, Client, obey
from tests.comparison.records.programs.with_librdkafka import MODES, Admin, settings

READ_BYTES: Final = 1024
"""kcat reads its input in blocks of this size, and waits until a block is full. It skips empty lines."""


def kcat(properties: Mapping[str, object], *arguments: str) -> list[str]:
    """Returns a command line."""
    return ["kcat", *(f"-X{key}={value}" for key, value in properties.items()), *arguments]


class Kcat:
    """One kcat process, which produces to one topic."""

    def __init__(self, client: Client, topic: str) -> None:
        self._client = client
        self._unsettled: deque[int] = deque()
        command = kcat(settings(client) | MODES[client.mode], "-P", "-E", "-vv", "-t", topic)
        self._process = subprocess.Popen(command, stdin=subprocess.PIPE, stderr=subprocess.PIPE, bufsize=0)
        self._reader = threading.Thread(target=self._read_reports)
        self._reader.start()

    def send(self, number: int, value: bytes) -> None:
        self._unsettled.append(number)
        with contextlib.suppress(BrokenPipeError):
            self._process.stdin.write((value + b"\n").ljust(READ_BYTES, b"\n"))

    def close(self) -> None:
        self._process.stdin.close()
        self._reader.join()
        code = self._process.wait()
        for number in self._unsettled:
            self._client.settle(number, f"kcat has exited with {code}")

    def _read_reports(self) -> None:
        for line in self._process.stderr:
            if line.startswith(b"% Message delivered"):
                self._client.settle(self._unsettled.popleft())
            elif line.startswith(b"% Delivery failed"):
                self._client.settle(self._unsettled.popleft(), line)


class Producer:
    """See `orders.Producer`. It has no transactions."""

    def __init__(self, client: Client) -> None:
        self._client = client
        self._processes = {topic: Kcat(client, topic) for topic in client.topics}

    def send(self, number: int, value: bytes) -> None:
        self._processes[self._client.topic_of(number)].send(number, value)

    def close(self) -> None:
        for process in self._processes.values():
            process.close()


class Shared(Admin):
    """See `orders.Shared`. kcat has no admin calls, so librdkafka makes them. Each write has its own kcat process."""

    def __init__(self, client: Client) -> None:
        super().__init__(client)
        self._properties = settings(client) | MODES[client.mode]

    def write(self, topic: str) -> None:
        ended = subprocess.run(
            kcat(self._properties, "-P", "-t", topic), input=b"0\n", capture_output=True, check=False
        )
        if ended.returncode:
            raise RuntimeError(ended.stderr)


def consume(client: Client) -> None:
    """Consumes until kcat exits, which it does when its topic is missing."""
    command = kcat(settings(client) | {"auto.offset.reset": "earliest"}, "-E", "-u", "-G", client.name, client.name)
    with subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE) as process:
        for line in process.stdout:
            client.say("consumed", int(line))
    raise subprocess.CalledProcessError(process.returncode, command)


def poll(client: Client) -> None:
    """Returns when the topic is unknown."""
    while b"Unknown topic" not in subprocess.check_output(kcat(settings(client), "-L", "-t", client.name)):
        time.sleep(POLL_INTERVAL_S)


if __name__ == "__main__":
    obey(Producer, consume, poll, Shared)
