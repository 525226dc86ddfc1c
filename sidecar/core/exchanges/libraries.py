"""Lists the client libraries that get a gentler treatment while a topic is being deleted.

A library is listed only if a test on real Kafka shows that the treatment is safe for it (`tests/integration/writes`).
Every other client gets the treatment that is safe for all libraries.
"""

import re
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

_DEFAULT_CLIENT_IDS: Final = re.compile(r"kafka-python-producer-[0-9]+|sarama")
"""The default client ids of the producers of kafka-python 2 and older sarama, whose connections send no software name.

Java's ``producer-N`` is left out, because people give such an id to kafkajs too.
"""

OUTLASTS_MISSING_TOPIC: Final = frozenset({Software.JAVA, Software.KAFKA_PYTHON})
"""The libraries that keep their records and ask again while a topic is missing, so that `OpenDeletions` need not hold
their Metadata responses.

These responses must not be held either. An idempotent producer of these libraries asks for metadata on any connection,
and keeps sending until it has the response.
"""


def retries_each_partition(software: Software, client_id: str | None) -> bool:
    """Returns whether a producer is known to use a library in `RETRIES_EACH_PARTITION`."""
    if software is Software.UNNAMED:
        return _DEFAULT_CLIENT_IDS.fullmatch(client_id or "") is not None
    return software in RETRIES_EACH_PARTITION
