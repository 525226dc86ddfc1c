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
"""The libraries whose running producer keeps its records while its topic is missing for some seconds, so that the
automatic creation of the topic can be delayed.

sarama's producer gives up after 750 ms. kafka-go, which cannot be told from aiokafka, fails its records at once. So
does librdkafka, unless its producer is younger than 30 s.
"""

ONLY_CONSUMER_OUTLASTS: Final = frozenset({Software.CONFLUENT_KAFKA})
"""The libraries for which the automatic creation is delayed only on a connection that has fetched. A client of such a
library is either a consumer or a producer, and its producer fails the records of a missing topic.
"""
