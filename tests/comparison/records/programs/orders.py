"""What the programs of the Python libraries share: they obey the orders that `records/libraries.py` describes."""

import os
import queue
import sys
import threading
import time
import traceback
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any, Final, Protocol, final

POLL_INTERVAL_S: Final = 0.05
_saying = threading.Lock()


@final
@dataclass(frozen=True, slots=True)
class Client:
    """The words of an order `open`, and the reports under that name."""

    name: str
    bootstrap: str
    ca_file: str | None
    mode: str
    topics: Sequence[str]
    options: Sequence[str]

    def topic_of(self, number: int) -> str:
        """Returns the topic of a record."""
        return self.topics[number % len(self.topics)]

    def chosen(self, settings: Mapping[str, Mapping[str, Any]]) -> dict[str, Any]:
        """Returns the settings that the client's options stand for. `settings` has those of each option."""
        return {key: value for option in self.options for key, value in settings.get(option, {}).items()}

    def say(self, *words: object) -> None:
        """Prints a report."""
        with _saying:
            sys.stdout.write(" ".join(map(str, (self.name, *words))) + "\n")
            sys.stdout.flush()

    def settle(self, number: int, error: object = None) -> None:
        """Reports what the library says about a record."""
        if error is None:
            self.say("acknowledged", number)
        else:
            self.say("failed", number, *repr(error).split())


class Producer(Protocol):
    """A producer of one library."""

    def send(self, number: int, value: bytes) -> None:
        """Hands a record to the library, which settles it later."""

    def transact(self, batches: Sequence[Sequence[bytes]], *, commit: bool) -> None:
        """Writes one batch after the other in a transaction, and commits or aborts it; raises if that fails."""

    def close(self) -> None:
        """Flushes and closes."""


class Shared(Protocol):
    """The admin client and the producer that all calls of a client share. Each method raises if it fails."""

    def create(self, topic: str) -> None: ...

    def write(self, topic: str) -> None: ...

    def delete(self, topic: str) -> None: ...

    def disconnect(self) -> None: ...


def obey(
    open_producer: Callable[[Client], Producer],
    consume: Callable[[Client], None],
    poll: Callable[[Client], None],
    connect: Callable[[Client], Shared],
) -> None:
    """Gives each client a thread for its orders; ends the process at the end of standard input."""
    queues: dict[str, queue.SimpleQueue[list[str]]] = {}
    clients: dict[str, Client] = {}
    shared: dict[str, Shared] = {}

    def call(client: Client, number: str, method: str, *arguments: str) -> None:
        try:
            if method == "connect":
                shared[client.name] = connect(client)
            else:
                getattr(shared[client.name], method)(*arguments)
        except Exception as error:  # noqa: BLE001 - whatever a library raises, the application's call has failed
            client.say("returned", number, *repr(error).split())
        else:
            client.say("returned", number)

    for line in sys.stdin:
        name, *order = line.split()
        if order[0] == "open":
            _, bootstrap, ca_file, mode, topics, *options = order
            client = Client(name, bootstrap, None if ca_file == "-" else ca_file, mode, topics.split(","), options)
            clients[name], queues[name] = client, queue.SimpleQueue()
            threading.Thread(target=_work, args=(client, queues[name], open_producer, consume)).start()
        elif order[0] == "call":
            threading.Thread(target=call, args=(clients[name], *order[1:])).start()
        elif order[0] == "poll":
            threading.Thread(target=_poll, args=(clients[name], poll)).start()
        else:
            queues[name].put(order)
    os._exit(0)


def _poll(client: Client, poll: Callable[[Client], None]) -> None:
    poll(client)
    client.say("gone")


def _consume(client: Client, consume: Callable[[Client], None]) -> None:
    while True:
        try:
            consume(client)
        except Exception:  # noqa: BLE001 - an application would be restarted, and join its group again
            traceback.print_exc()
            time.sleep(1)


def _work(
    client: Client,
    orders: "queue.SimpleQueue[list[str]]",
    open_producer: Callable[[Client], Producer],
    consume: Callable[[Client], None],
) -> None:
    producer = None
    while (order := orders.get())[0] != "close":
        if order[0] == "consume":
            threading.Thread(target=_consume, args=(client, consume)).start()
            continue
        first, count, size = map(int, order[1:])
        records = {number: str(number).encode().ljust(size) for number in range(first, first + count)}
        try:
            producer = producer or open_producer(client)
            if client.mode == "transactional":
                values = list(records.values())
                producer.transact([values[:1], values[1:]], commit=order[0] == "send")
            for number in list(records):
                if client.mode == "transactional":
                    client.settle(number)
                else:
                    producer.send(number, records[number])
                del records[number]
        except Exception as error:  # noqa: BLE001 - whatever a library raises, the application's records have failed
            for number in records:
                client.settle(number, error)
            if client.mode == "transactional":
                producer = None
    if producer is not None:
        producer.close()
