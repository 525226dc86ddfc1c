"""The program of aiokafka, see `records/libraries.py`. All clients share one event loop."""

import asyncio
import contextlib
import threading
from collections.abc import Coroutine, Sequence
from typing import Any, Final

from aiokafka import AIOKafkaConsumer, AIOKafkaProducer, ConsumerRebalanceListener
from aiokafka.admin import AIOKafkaAdminClient, NewTopic
from aiokafka.errors import KafkaError, UnknownTopicOrPartitionError, for_code
from aiokafka.helpers import create_ssl_context

from tests.comparison.records.programs.orders import POLL_INTERVAL_S, Client, obey

LOOP: Final = asyncio.new_event_loop()


def run(work: Coroutine[Any, Any, Any]) -> Any:
    """Returns the result of a coroutine; called from the thread of a client."""
    return asyncio.run_coroutine_threadsafe(work, LOOP).result()


def settings(client: Client) -> dict[str, Any]:
    """Returns what producer and consumer have in common."""
    common = {"bootstrap_servers": client.bootstrap, "client_id": client.name}
    if client.ca_file is None:
        return common
    return common | {"security_protocol": "SSL", "ssl_context": create_ssl_context(cafile=client.ca_file)}


async def start_producer(client: Client) -> AIOKafkaProducer:
    modes: dict[str, dict[str, Any]] = {
        "acks=0": {"acks": 0},
        "acks=all": {"acks": "all"},
        "idempotent": {"enable_idempotence": True},
        "transactional": {"transactional_id": client.name},
    }
    producer = AIOKafkaProducer(**settings(client), **modes[client.mode])
    await producer.start()
    return producer


async def start_admin(client: Client) -> AIOKafkaAdminClient:
    admin = AIOKafkaAdminClient(**settings(client))
    await admin.start()
    return admin


class Producer:
    """See `orders.Producer`."""

    def __init__(self, client: Client) -> None:
        self._client = client
        self._producer = run(start_producer(client))

    def send(self, number: int, value: bytes) -> None:
        run(self._send(number, value))

    def transact(self, batches: Sequence[Sequence[bytes]], *, commit: bool) -> None:
        run(self._transact(batches, commit=commit))

    def close(self) -> None:
        run(self._producer.stop())

    async def _send(self, number: int, value: bytes) -> None:
        written = await self._producer.send(self._client.topic_of(number), value)
        written.add_done_callback(lambda done: self._client.settle(number, done.exception()))

    async def _transact(self, batches: Sequence[Sequence[bytes]], *, commit: bool) -> None:
        await self._producer.begin_transaction()
        for batch in batches:
            # The commit does not fail for a record that has.
            await asyncio.gather(*[await self._producer.send(self._client.name, value) for value in batch])
        if commit:
            await self._producer.commit_transaction()
        else:
            await self._producer.abort_transaction()


class Shared:
    """See `orders.Shared`. The admin client returns a topic's error, and does not raise it."""

    def __init__(self, client: Client) -> None:
        self._admin = run(start_admin(client))
        self._producer = run(start_producer(client))

    def create(self, topic: str) -> None:
        ((_, code, *_),) = run(self._admin.create_topics([NewTopic(topic, 1, 1)])).topic_errors
        if code:
            raise for_code(code)

    def write(self, topic: str) -> None:
        run(self._producer.send_and_wait(topic, b"0"))

    def delete(self, topic: str) -> None:
        ((_, code),) = run(self._admin.delete_topics([topic])).topic_error_codes
        if code:
            raise for_code(code)

    def disconnect(self) -> None:
        run(self._producer.stop())
        run(self._admin.close())


async def consume(client: Client) -> None:
    """Consumes for ever."""

    class Listener(ConsumerRebalanceListener):
        def on_partitions_revoked(self, revoked: object) -> None:
            pass

        def on_partitions_assigned(self, assigned: object) -> None:
            client.say("joined")

    consumer = AIOKafkaConsumer(**settings(client), group_id=client.name, auto_offset_reset="earliest")
    consumer.subscribe([client.name], listener=Listener())
    await consumer.start()
    while True:
        with contextlib.suppress(KafkaError):
            client.say("consumed", int((await consumer.getone()).value))


async def poll(client: Client) -> None:
    """Returns when the topic is unknown."""
    admin = await start_admin(client)
    while True:
        (topic,) = await admin.describe_topics([client.name])
        if topic["error_code"] == UnknownTopicOrPartitionError.errno:
            break
        await asyncio.sleep(POLL_INTERVAL_S)
    await admin.close()


if __name__ == "__main__":
    threading.Thread(target=LOOP.run_forever).start()
    obey(Producer, lambda client: run(consume(client)), lambda client: run(poll(client)), Shared)
