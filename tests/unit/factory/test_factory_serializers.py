"""Serializers and deserializers go to each library's own mechanism."""

from unittest import mock

import confluent_kafka
import pytest
from confluent_kafka.serialization import IntegerDeserializer, IntegerSerializer, StringDeserializer, StringSerializer

from tests.support.waiting import PATIENCE_S
from tidegate import ConsistencyContextStore, Factory

QUIET = {"log_level": 0}
GROUP = QUIET | {"group.id": "orders"}


@pytest.fixture
def factory():
    with Factory(ConsistencyContextStore.empty(), "127.0.0.1:9") as made:
        yield made


def test_plain_classes_without_serializers(factory):
    assert not isinstance(factory.producer(QUIET, None, None), confluent_kafka.SerializingProducer)
    assert not isinstance(factory.consumer(GROUP, None, None), confluent_kafka.DeserializingConsumer)


def test_one_serializer_selects_the_class(factory):
    assert isinstance(factory.producer(QUIET, StringSerializer()), confluent_kafka.SerializingProducer)
    options = QUIET | {"value.serializer": StringSerializer()}
    assert isinstance(factory.producer(options), confluent_kafka.SerializingProducer)
    assert isinstance(factory.consumer(GROUP, None, StringDeserializer()), confluent_kafka.DeserializingConsumer)


@pytest.mark.parametrize(
    ("library", "role", "name", "kind"),
    [
        ("kafka-python", "producer", "kafka.KafkaProducer", "serializer"),
        ("kafka-python", "consumer", "kafka.KafkaConsumer", "deserializer"),
        ("aiokafka", "producer", "aiokafka.AIOKafkaProducer", "serializer"),
        ("aiokafka", "consumer", "aiokafka.AIOKafkaConsumer", "deserializer"),
    ],
)
def test_other_libraries_get_keywords(factory, library, role, name, kind):
    with mock.patch(name) as client:
        getattr(factory, role)({}, str, bytes, library=library)
    client.assert_called_once_with(bootstrap_servers="127.0.0.1:9", **{f"key_{kind}": str, f"value_{kind}": bytes})


def test_two_serializers_for_one_part_are_refused(factory):
    with pytest.raises(ValueError, match=r"the options have key\.serializer already"):
        factory.producer({"key.serializer": StringSerializer()}, IntegerSerializer())


@pytest.mark.ci
def test_close_delivers_serialized_records():
    mocked = confluent_kafka.Producer({"test.mock.num.brokers": 1})
    (broker,) = mocked.list_topics("orders", timeout=PATIENCE_S).brokers.values()
    config = {"bootstrap.servers": f"{broker.host}:{broker.port}"}
    delivered = []
    with Factory(ConsistencyContextStore.empty()) as factory:
        producer = factory.producer(config | {"linger.ms": 60_000}, StringSerializer(), IntegerSerializer())
        producer.produce("orders", "key", 7, 0, lambda error, _record: delivered.append(error))
    assert delivered == [None]
    with Factory(ConsistencyContextStore.empty()) as factory:
        consumer = factory.consumer(config | GROUP, StringDeserializer(), IntegerDeserializer())
        consumer.assign([confluent_kafka.TopicPartition("orders", 0, 0)])
        record = consumer.poll(PATIENCE_S)
    assert (record.key(), record.value()) == ("key", 7)
