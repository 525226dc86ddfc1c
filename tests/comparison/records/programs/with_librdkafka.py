"""The program of librdkafka, see `records/libraries.py`."""

import threading
import time
from collections.abc import Sequence
from concurrent.futures import Future
from typing import Any, Final

import confluent_kafka
from confluent_kafka.admin import AdminClient, NewTopic

from tests.comparison.records.programs.orders import POLL_INTERVAL_S, Client, obey

POLL_S: Final = 0.2
MODES: Final[dict[str, dict[str, Any]]] = {
    "acks=0": {"acks": 0},
    "acks=all": {"acks": "all"},
    "idempotent": {"enable.idempotence": True},
}
OPTIONS: Final[dict[str, dict[str, Any]]] = {
    "creates-topics": {"allow.auto.create.topics": True},
    "one-in-flight": {"max.in.flight": 1},
    "no-retries": {"retries": 0},
}


def settings(client: Client) -> dict[str, Any]:
    """Returns what producer and consumer have in common."""
    tls = {"security.protocol": "SSL", "ssl.ca.location": client.ca_file} if client.ca_file else {}
    return {"bootstrap.servers": client.bootstrap, "client.id": client.name, **tls, **client.chosen(OPTIONS)}


class Producer:
    """See `orders.Producer`."""

    def __init__(self, client: Client) -> None:
        modes = MODES | {"transactional": {"transactional.id": client.name}}
        self._client = client
        self._producer = confluent_kafka.Producer(settings(client) | modes[client.mode])
        self._closing = threading.Event()
        self._polling = threading.Thread(target=self._poll)
        if client.mode == "transactional":
            self._producer.init_transactions()
        else:
            self._polling.start()

    def send(self, number: int, value: bytes) -> None:
        topic = self._client.topic_of(number)
        try:
            self._producer.produce(topic, value, on_delivery=lambda error, _: self._client.settle(number, error))
        except confluent_kafka.KafkaException as error:
            # The topic is missing, and the next record may be for another topic.
            self._client.settle(number, error)

    def write(self, topic: str) -> None:
        """Produces one record, and returns when it is acknowledged. Raises if the record fails."""
        delivered: Future[confluent_kafka.KafkaError | None] = Future()
        self._producer.produce(topic, b"0", on_delivery=lambda error, _: delivered.set_result(error))
        if error := delivered.result():
            raise confluent_kafka.KafkaException(error)

    def transact(self, batches: Sequence[Sequence[bytes]], *, commit: bool) -> None:
        self._producer.begin_transaction()
        for batch in batches:
            for value in batch:
                self._producer.produce(self._client.name, value)
            self._producer.flush()
        if commit:
            self._producer.commit_transaction()
        else:
            self._producer.abort_transaction()

    def close(self) -> None:
        self._closing.set()
        if self._polling.is_alive():
            self._polling.join()
        self._producer.flush()
        del self._producer

    def _poll(self) -> None:
        while not self._closing.is_set():
            self._producer.poll(POLL_S)


class Admin:
    """The half of `orders.Shared` that needs no producer."""

    def __init__(self, client: Client) -> None:
        self._admin = AdminClient(settings(client))

    def create(self, topic: str) -> None:
        self._admin.create_topics([NewTopic(topic, 1, 1)])[topic].result()

    def delete(self, topic: str) -> None:
        self._admin.delete_topics([topic])[topic].result()

    def disconnect(self) -> None:
        del self._admin


class Shared(Admin):
    """See `orders.Shared`."""

    def __init__(self, client: Client) -> None:
        super().__init__(client)
        self._producer = Producer(client)

    def write(self, topic: str) -> None:
        self._producer.write(topic)

    def disconnect(self) -> None:
        self._producer.close()
        super().disconnect()


def consume(client: Client) -> None:
    """Consumes for ever."""
    consumer = confluent_kafka.Consumer(settings(client) | {"group.id": client.name, "auto.offset.reset": "earliest"})
    consumer.subscribe([client.name], on_assign=lambda *_: client.say("joined"))
    while True:
        message = consumer.poll(1)
        if message is not None and message.error() is None:
            client.say("consumed", int(message.value()))


def poll(client: Client) -> None:
    """Returns when the topic is unknown. A producer's request allows automatic creation."""
    producer = confluent_kafka.Producer(settings(client))
    while (
        producer.list_topics(client.name).topics[client.name].error != confluent_kafka.KafkaError.UNKNOWN_TOPIC_OR_PART
    ):
        time.sleep(POLL_INTERVAL_S)


if __name__ == "__main__":
    obey(Producer, consume, poll, Shared)
