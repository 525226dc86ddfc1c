"""Topics by the clients that a factory creates, the same for all libraries.

As a program it is another application, which reads when it is told to; `Reader` runs it.
"""

import asyncio
import json
import subprocess
import sys
from contextlib import suppress
from types import TracebackType
from typing import Final, Self

import aiokafka.admin
import kafka.admin
import psutil
from confluent_kafka.admin import NewTopic

from tidegate import ConsistencyContext, ConsistencyContextStore, Factory
from tidegate.client_libraries import Library

LIBRARIES: Final[tuple[Library, ...]] = ("confluent-kafka", "kafka-python", "aiokafka")
TIMEOUT_S: Final = 60.0


def create_topic(factory: Factory, library: Library, name: str, options=None) -> None:
    """Creates a topic; returns when it is acknowledged."""
    match library:
        case "confluent-kafka":
            factory.admin(options).create_topics([NewTopic(name, 1)])[name].result(TIMEOUT_S)
        case "kafka-python":
            factory.admin(options, library="kafka-python").create_topics([kafka.admin.NewTopic(name, 1, 1)])
        case "aiokafka":
            asyncio.run(_create_with_aiokafka(factory, name, options))


def topics(factory: Factory, library: Library, options=None) -> set[str]:
    """Returns the topics that an admin client lists."""
    match library:
        case "confluent-kafka":
            return set(factory.admin(options).list_topics(timeout=TIMEOUT_S).topics)
        case "kafka-python":
            return set(factory.admin(options, library="kafka-python").list_topics())
        case "aiokafka":
            return asyncio.run(_topics_of_aiokafka(factory, options))


def sidecars(pid: int | None = None) -> list[int]:
    """Returns the sidecars that are children of this process, or of another."""
    found = []
    for child in psutil.Process(pid).children():
        with suppress(psutil.NoSuchProcess):
            if "tidegate.child_sidecar" in child.cmdline():
                found.append(child.pid)
    return found


async def _create_with_aiokafka(factory: Factory, name: str, options) -> None:
    admin = factory.admin(options, library="aiokafka")
    await admin.start()
    try:
        await admin.create_topics([aiokafka.admin.NewTopic(name, 1, 1)])
    finally:
        await admin.close()


async def _topics_of_aiokafka(factory: Factory, options) -> set[str]:
    admin = factory.admin(options, library="aiokafka")
    await admin.start()
    try:
        return set(await admin.list_topics())
    finally:
        await admin.close()


class Reader:
    """Another process, with a factory and a sidecar of its own."""

    def __init__(self, address: str, library: Library) -> None:
        """Starts it with these brokers, or a sidecar at `http://...`; it has read once when the constructor returns."""
        self._process = subprocess.Popen(
            [sys.executable, "-m", __name__, address, library],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            text=True,
        )
        self.topics()

    def topics(self, text: str = "") -> set[str]:
        """Returns the topics that it sees, after it has taken over this context, if there is one."""
        assert self._process.stdin is not None
        assert self._process.stdout is not None
        self._process.stdin.write(f"{text}\n")
        self._process.stdin.flush()
        return set(json.loads(self._process.stdout.readline()))

    def __enter__(self) -> Self:
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self._process.communicate(timeout=TIMEOUT_S)


def main(address: str, library: Library) -> None:
    """Responds to each line, an empty one or a context, with the topics."""
    store = ConsistencyContextStore()
    with Factory(store, sidecar=address) if "//" in address else Factory(store, address) as factory:
        for line in sys.stdin:
            if line.strip():
                store.store_latest(ConsistencyContext.parse(line))
            sys.stdout.write(json.dumps(sorted(topics(factory, library))) + "\n")
            sys.stdout.flush()


if __name__ == "__main__":
    main(sys.argv[1], sys.argv[2])  # type: ignore[arg-type]  # one of LIBRARIES
