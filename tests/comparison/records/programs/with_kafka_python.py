"""The program of kafka-python, see `records/libraries.py`."""

import contextlib
import time
from collections.abc import Sequence
from typing import Any

from kafka import ConsumerRebalanceListener, KafkaAdminClient, KafkaConsumer, KafkaProducer
from kafka.errors import KafkaError, UnknownTopicOrPartitionError

from tests.comparison.records.programs.orders import POLL_INTERVAL_S, Client, obey


def settings(client: Client) -> dict[str, Any]:
    """Returns what producer and consumer have in common."""
    tls = {"security_protocol": "SSL", "ssl_cafile": client.ca_file} if client.ca_file else {}
    return {"bootstrap_servers": client.bootstrap.split(","), "client_id": client.name, **tls}


def new_producer(client: Client) -> KafkaProducer:
    modes: dict[str, dict[str, Any]] = {
        "acks=0": {"acks": 0, "enable_idempotence": False},
        "acks=all": {"acks": "all", "enable_idempotence": False},
        "idempotent": {"enable_idempotence": True},
        "transactional": {"transactional_id": client.name},
    }
    options = {"one-in-flight": {"max_in_flight_requests_per_connection": 1}, "no-retries": {"retries": 0}}
    return KafkaProducer(**settings(client), **modes[client.mode], **client.chosen(options))


class Producer:
    """See `orders.Producer`."""

    def __init__(self, client: Client) -> None:
        self._client = client
        self._producer = new_producer(client)
        if client.mode == "transactional":
            self._producer.init_transactions()

    def send(self, number: int, value: bytes) -> None:
        written = self._producer.send(self._client.topic_of(number), value)
        written.add_callback(lambda _: self._client.settle(number)).add_errback(self._client.settle, number)

    def transact(self, batches: Sequence[Sequence[bytes]], *, commit: bool) -> None:
        self._producer.begin_transaction()
        for batch in batches:
            for value in batch:
                self._producer.send(self._client.name, value)
            self._producer.flush()
        if commit:
            self._producer.commit_transaction()
        else:
            self._producer.abort_transaction()

    def close(self) -> None:
        self._producer.flush()
        self._producer.close()


class Shared:
    """See `orders.Shared`."""

    def __init__(self, client: Client) -> None:
        # By default, the sixth concurrent call to a broker fails with NodeNotReadyError, also without a sidecar.
        self._admin = KafkaAdminClient(**settings(client), max_in_flight_requests_per_connection=100)
        self._producer = new_producer(client)

    def create(self, topic: str) -> None:
        self._admin.create_topics({topic: {"num_partitions": 1, "replication_factor": 1}})

    def write(self, topic: str) -> None:
        self._producer.send(topic, b"0").get()

    def delete(self, topic: str) -> None:
        self._admin.delete_topics([topic])

    def disconnect(self) -> None:
        self._producer.close()
        self._admin.close()


def consume(client: Client) -> None:
    """Consumes for ever."""

    class Listener(ConsumerRebalanceListener):
        def on_partitions_revoked(self, revoked: object) -> None:
            pass

        def on_partitions_assigned(self, assigned: object) -> None:
            client.say("joined")

    consumer = KafkaConsumer(**settings(client), group_id=client.name, auto_offset_reset="earliest")
    consumer.subscribe([client.name], listener=Listener())
    while True:
        with contextlib.suppress(KafkaError):
            # Version 3.0.12 never takes up an assignment that arrives between two polls, so none ends during a join.
            for messages in consumer.poll(timeout_ms=3_600_000).values():
                for message in messages:
                    client.say("consumed", int(message.value))


def poll(client: Client) -> None:
    """Returns when the topic is unknown."""
    with contextlib.closing(KafkaAdminClient(**settings(client))) as admin:
        while admin.describe_topics([client.name])[0]["error_code"] != UnknownTopicOrPartitionError.errno:
            time.sleep(POLL_INTERVAL_S)


if __name__ == "__main__":
    obey(Producer, consume, poll, Shared)
