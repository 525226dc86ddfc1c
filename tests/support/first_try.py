"""A newcomer's first producer or consumer, at its library's default settings; each returns the error that it gets."""

import asyncio
import subprocess
from contextlib import closing

import aiokafka
import aiokafka.errors
import confluent_kafka
import kafka
import kafka.errors
import pytest

from tests.support.programs import program

TIMEOUT_S = 25
"""Less than any client waits by itself: librdkafka gives up a missing topic after 30 s."""


def kcat(bootstrap, topic, role):
    options = {"producer": ["-P", "-t", topic], "consumer": ["-C", "-t", topic], "group": ["-G", "group", topic]}[role]
    command = [program("kcat", "kcat"), "-b", bootstrap, *options]
    done = subprocess.run(command, input="one\ntwo\n", capture_output=True, text=True, timeout=TIMEOUT_S, check=False)
    assert done.returncode == 1
    return done.stderr


def with_confluent_kafka(bootstrap, topic, role):
    if role == "producer":
        errors = []
        producer = confluent_kafka.Producer({"bootstrap.servers": bootstrap})
        for value in (b"one", b"two"):
            producer.produce(topic, value, on_delivery=lambda error, _: errors.append(error))
        assert producer.flush(TIMEOUT_S) == 0
        return str(errors[-1])
    if role == "transaction":
        with pytest.raises(confluent_kafka.KafkaException) as raised:
            confluent_kafka.Producer({"bootstrap.servers": bootstrap, "transactional.id": "t"}).init_transactions(
                TIMEOUT_S
            )
        assert raised.value.args[0].fatal()
        return str(raised.value)
    with closing(confluent_kafka.Consumer({"bootstrap.servers": bootstrap, "group.id": "group"})) as consumer:
        consumer.subscribe([topic])
        return str(consumer.poll(TIMEOUT_S).error())


def with_kafka_python(bootstrap, topic, role):
    def attempt():
        if role == "producer":
            with closing(kafka.KafkaProducer(bootstrap_servers=bootstrap)) as producer:
                producer.send(topic, b"one").get(TIMEOUT_S)
            return
        group = "group" if role == "group" else None
        with closing(kafka.KafkaConsumer(topic, bootstrap_servers=bootstrap, group_id=group)) as consumer:
            consumer.poll(TIMEOUT_S * 1000)

    with pytest.raises(kafka.errors.KafkaError) as raised:
        attempt()
    return repr(raised.value)


def with_aiokafka(bootstrap, topic, role, **options):
    async def attempt():
        if role == "producer":
            async with aiokafka.AIOKafkaProducer(bootstrap_servers=bootstrap, **options) as producer:
                await producer.send_and_wait(topic, b"one")
            return
        consumer = aiokafka.AIOKafkaConsumer(
            topic, bootstrap_servers=bootstrap, group_id="group" if role == "group" else None, **options
        )
        try:
            await consumer.start()
            await consumer.getone()
        finally:
            await consumer.stop()

    with pytest.raises(aiokafka.errors.KafkaError) as raised:
        asyncio.run(asyncio.wait_for(attempt(), TIMEOUT_S))
    return repr(raised.value)
