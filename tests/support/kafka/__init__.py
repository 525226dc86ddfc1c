"""Real Apache Kafka for tests: jars, node properties, processes, and a relay that makes one broker lag.

Must not import Tidegate's own packages, which are tested with it. Start with `KafkaCluster`.

    starting a `cluster`   jars, class_archive, ports, properties, template, java
    while it runs          relay, offsets, coordinators
    sharing it             slot
    without KRaft          zookeeper
    failures               errors
"""

from tests.support.kafka.cluster import KafkaCluster
from tests.support.kafka.errors import KafkaHarnessError

__all__ = ["KafkaCluster", "KafkaHarnessError"]
