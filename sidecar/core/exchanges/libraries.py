"""Lists the client libraries that get a gentler treatment while a topic is being deleted.

A library is listed only if a test on real Kafka shows that the treatment is safe for it (`tests/integration/writes`).
Every other client gets the treatment that is safe for all libraries.
"""

from typing import Final

from tidegate.codec.software import Software

RETRIES_EACH_PARTITION: Final = frozenset(
    {
        Software.JAVA,
        Software.LIBRDKAFKA,
        Software.CONFLUENT_KAFKA,
        Software.KAFKA_PYTHON,
        Software.AIOKAFKA,
        Software.FRANZ_GO,
        Software.SARAMA,
    }
)
"""The libraries that repeat only the failed partitions of a Produce request, so that a part of it can be refused.

kafkajs repeats the whole request, and takes back all its sequence numbers. It would duplicate and lose the records of
the part that the broker has accepted.
"""

OUTLASTS_MISSING_TOPIC: Final = frozenset({Software.JAVA, Software.KAFKA_PYTHON})
"""The libraries that keep their records and ask again while a topic is missing, so that `OpenDeletions` need not hold
their Metadata responses.

These responses must not be held either. An idempotent producer of these libraries asks for metadata on any connection,
and keeps sending until it has the response.
"""
