"""An application's own configuration, in each library's words, and what a factory makes of it."""

import ssl
from unittest import mock

CLASSES = {
    "confluent-kafka": "confluent_kafka.Producer",
    "kafka-python": "kafka.KafkaProducer",
    "aiokafka": "aiokafka.AIOKafkaProducer",
}


def security(ca_file, user="alice", password=None):
    """Returns librdkafka's properties for SASL_SSL, without brokers."""
    return {
        "security.protocol": "SASL_SSL",
        "ssl.ca.location": str(ca_file),
        "sasl.mechanism": "PLAIN",
        "sasl.username": user,
        "sasl.password": password or f"{user}-secret",
    }


def sasl_ssl(library, brokers, ca_file, user="alice", password=None):
    """Returns the options of a client that connects to the brokers with SASL_SSL."""
    if library == "confluent-kafka":
        return {"bootstrap.servers": brokers, **security(ca_file, user, password)}
    options = {
        "bootstrap_servers": brokers.split(","),
        "security_protocol": "SASL_SSL",
        "sasl_mechanism": "PLAIN",
        "sasl_plain_username": user,
        "sasl_plain_password": password or f"{user}-secret",
    }
    if library == "aiokafka":
        return options | {"ssl_context": ssl.create_default_context(cafile=ca_file)}
    return options | {"ssl_cafile": str(ca_file)}


def copy_of(factory, options, library="confluent-kafka"):
    """Returns the options that the library's producer gets."""
    with mock.patch(CLASSES[library]) as producer:
        factory.producer(options, library=library)
    return producer.call_args.args[0] if library == "confluent-kafka" else producer.call_args.kwargs
