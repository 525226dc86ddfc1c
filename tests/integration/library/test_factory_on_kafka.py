"""An application's own configuration for SASL_SSL, with each library, on real Kafka with a late broker."""

import asyncio
import base64
import json
import time

import pytest
from confluent_kafka import TopicPartition
from confluent_kafka.admin import NewTopic
from confluent_kafka.serialization import StringDeserializer, StringSerializer

from tests.support.factory_clients import LIBRARIES, TIMEOUT_S, create_topic, topics
from tests.support.factory_options import sasl_ssl, security
from tests.support.leftovers import KAFKA_PYTHON
from tidegate import ConsistencyContextStore, Factory

pytestmark = [pytest.mark.kafka, *KAFKA_PYTHON]

LAG_MS = 600


def with_confluent_kafka(factory, config, topic):
    producer = factory.producer(config, StringSerializer(), StringSerializer())
    producer.produce(topic, "key", "value")
    assert producer.flush(TIMEOUT_S) == 0
    consumer = factory.consumer(config | {"group.id": topic}, StringDeserializer(), StringDeserializer())
    consumer.assign([TopicPartition(topic, 0, 0)])
    record = consumer.poll(TIMEOUT_S)
    return record.key(), record.value()


def with_kafka_python(factory, config, topic):
    factory.producer(config, str.encode, str.encode, library="kafka-python").send(topic, "value", "key").get(TIMEOUT_S)
    config = config | {"auto_offset_reset": "earliest", "consumer_timeout_ms": TIMEOUT_S * 1000}
    consumer = factory.consumer(config, bytes.decode, bytes.decode, library="kafka-python")
    consumer.subscribe([topic])
    record = next(consumer)
    return record.key, record.value


def with_aiokafka(factory, config, topic):
    async def round_trip():
        async with factory.producer(config, str.encode, str.encode, library="aiokafka") as producer:
            await producer.send_and_wait(topic, "value", "key")
        earliest = config | {"auto_offset_reset": "earliest"}
        consumer = factory.consumer(earliest, bytes.decode, bytes.decode, library="aiokafka")
        consumer.subscribe([topic])
        async with consumer:
            record = await asyncio.wait_for(consumer.getone(), TIMEOUT_S)
        return record.key, record.value

    return asyncio.run(round_trip())


ROUND_TRIPS = {"confluent-kafka": with_confluent_kafka, "kafka-python": with_kafka_python, "aiokafka": with_aiokafka}


@pytest.mark.parametrize("library", LIBRARIES)
@pytest.mark.filterwarnings("ignore:.*does not implement kafka.serializer:DeprecationWarning")
@pytest.mark.ci
def test_new_topic_can_be_used_at_once(kafka, topic_name, library):
    config = sasl_ssl(library, kafka.sasl_tls_bootstrap, kafka.authority.ca_file)
    # With all brokers late, it does not matter which of them a client asks.
    kafka.lag_everywhere(None)
    with Factory(ConsistencyContextStore.empty()) as direct:
        create_topic(direct, library, f"{topic_name}-direct", config)
        assert f"{topic_name}-direct" not in topics(direct, library, config)
    kafka.lag_everywhere(LAG_MS // 2)
    kafka.lag(LAG_MS)
    arguments = {"security": security(kafka.authority.ca_file)} if library == "aiokafka" else {}
    with Factory(ConsistencyContextStore(), **arguments) as factory:
        create_topic(factory, library, topic_name, config)
        assert topic_name in topics(factory, library, config)
        bobs = sasl_ssl(library, kafka.sasl_tls_bootstrap, kafka.authority.ca_file, "bob")
        assert ROUND_TRIPS[library](factory, bobs, topic_name) == ("key", "value")


def test_restricted_first_client_warns(guarded_kafka, caplog):
    config = sasl_ssl("confluent-kafka", guarded_kafka.sasl_tls_bootstrap, guarded_kafka.authority.ca_file, "bob")
    guarded_kafka.wait_caught_up(effective=True)
    with Factory(ConsistencyContextStore()) as factory:
        assert factory.admin(config).list_topics(timeout=TIMEOUT_S).brokers
    assert "lacks Describe on the cluster" in caplog.text
    assert "Factory(store, security=...)" in caplog.text


def test_client_keeps_its_token_callback(kafka):
    def unsigned_token(_config):
        expires_s = int(time.time()) + 3600
        parts = [json.dumps(part).encode() for part in ({"alg": "none"}, {"sub": "bob", "exp": expires_s})]
        return ".".join(base64.urlsafe_b64encode(part).decode().rstrip("=") for part in parts) + ".", expires_s

    config = {
        "bootstrap.servers": kafka.sasl_tls_bootstrap,
        "security.protocol": "SASL_SSL",
        "ssl.ca.location": str(kafka.authority.ca_file),
        "sasl.mechanism": "OAUTHBEARER",
        "oauth_cb": unsigned_token,
    }
    with Factory(ConsistencyContextStore(), security=security(kafka.authority.ca_file)) as factory:
        assert factory.producer(config).list_topics(timeout=TIMEOUT_S).cluster_id == kafka.cluster_id


def test_certificate_is_lent(kafka, topic_name):
    own = kafka.authority.sign("tidegate")
    config = {
        "bootstrap.servers": kafka.tls_bootstrap,
        "security.protocol": "SSL",
        "ssl.ca.location": str(kafka.authority.ca_file),
        "ssl.certificate.pem": own.cert_file.read_text(),
        "ssl.key.pem": own.key_file.read_text(),
    }
    with Factory(ConsistencyContextStore(), identity="sidecar") as factory:
        factory.admin(config).create_topics([NewTopic(topic_name, 1)])[topic_name].result(TIMEOUT_S)
        assert with_confluent_kafka(factory, config, topic_name) == ("key", "value")
